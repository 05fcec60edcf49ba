//! Reads and writes one entry of an import.
//!
//! Fingerprints are stored: a change to what goes into them makes every imported entry count as changed here.

use std::collections::BTreeSet;

use iam::{EntityKind, IamError, KeyWrite};
use serde_json::json;
use tenancy::identity::DISABLING_POLICY;

use super::fit::digest_of;
use super::merge::StoredEntry;
use super::wanted::{WantedHolder, WantedKey, WantedState, built_in_text};
use crate::call::AdminCall;
use crate::error::{AdminError, AdminResult};
use crate::identities::{is_enabled, text_of};

pub(super) async fn read(
    call: &AdminCall<'_>,
    name: &str,
    wanted: &WantedState,
) -> AdminResult<Option<StoredEntry>> {
    match wanted {
        WantedState::Policy(text) => read_policy(call, name, text).await,
        WantedState::Holder(holder) => read_holder(call, name, holder).await,
        WantedState::Key(key) => read_key(call, name, key).await,
    }
}

pub(super) async fn write(
    call: &AdminCall<'_>,
    name: &str,
    wanted: &WantedState,
) -> AdminResult<()> {
    match wanted {
        WantedState::Policy(text) => call.put_policy(name, text.clone()).await.map(drop),
        WantedState::Holder(holder) => write_holder(call, name, holder).await,
        WantedState::Key(key) => put_key(call, name, key, KeyWrite::Put).await.map(drop),
    }
}

async fn read_policy(
    call: &AdminCall<'_>,
    name: &str,
    wanted: &str,
) -> AdminResult<Option<StoredEntry>> {
    let Some(policy) = call.find(EntityKind::Policy, name).await? else { return Ok(None) };
    let text = text_of(&policy).unwrap_or_default();
    Ok(Some(StoredEntry {
        fingerprint: digest_of(&json!([policy.head().id, text]).to_string()),
        is_equal: text == wanted,
        is_default: built_in_text(name).is_some_and(|default| default == text),
        ..StoredEntry::default()
    }))
}

async fn read_holder(
    call: &AdminCall<'_>,
    name: &str,
    wanted: &WantedHolder,
) -> AdminResult<Option<StoredEntry>> {
    let holder = match call.iam().get(&call.actor, wanted.kind.named(name)).await {
        Err(IamError::NoSuchEntity(_)) => return Ok(None),
        found => found?,
    };
    if holder.head().name != name {
        return Err(AdminError::invalid(format!(
            "its name differs only in case from {}",
            holder.head().name
        )));
    }
    let policies = BTreeSet::from_iter(call.attached_names(wanted.kind, name).await?);
    let mut groups = BTreeSet::new();
    if wanted.kind == EntityKind::User {
        groups.extend(call.group_names(name).await?);
    }
    let is_enabled = is_enabled(&holder);
    let has_inline = holder
        .record
        .policies()
        .is_some_and(|set| set.inline.keys().any(|it| it != DISABLING_POLICY));
    Ok(Some(StoredEntry {
        fingerprint: digest_of(
            &json!([holder.head().id, policies, groups, is_enabled]).to_string(),
        ),
        is_equal: policies == wanted.policies
            && groups == wanted.groups
            && is_enabled == wanted.is_enabled,
        is_inert: !is_enabled || (policies.is_empty() && groups.is_empty()),
        is_default: false,
        has_additions: has_inline || holder.boundary_arn.is_some(),
    }))
}

/// The holder is disabled meanwhile, so it can lose its old policies first, and stays within its quotas.
async fn write_holder(call: &AdminCall<'_>, name: &str, wanted: &WantedHolder) -> AdminResult<()> {
    let kind = wanted.kind;
    call.set_enabled(&call.ensure(kind, name).await?, false).await?;
    for (policy, arn) in call.attached(kind, name).await? {
        if !wanted.policies.contains(&policy) {
            call.iam().detach(&call.actor, kind.named(name), &arn).await?;
        }
    }
    let policies = Vec::from_iter(wanted.policies.iter().map(String::as_str));
    call.set_policies(kind, name, &policies).await?;
    if kind == EntityKind::User {
        let groups = BTreeSet::from_iter(call.group_names(name).await?);
        for group in &groups - &wanted.groups {
            call.iam().remove_member(&call.actor, &group, name).await?;
        }
        for group in &wanted.groups - &groups {
            call.iam().add_member(&call.actor, &group, name).await?;
        }
    }
    call.set_enabled(&call.get(kind, name).await?, wanted.is_enabled).await
}

async fn read_key(
    call: &AdminCall<'_>,
    id: &str,
    wanted: &WantedKey,
) -> AdminResult<Option<StoredEntry>> {
    // The comparison also refuses a key that could not be created, so a dry run names it.
    let differs = match put_key(call, id, wanted, KeyWrite::Compare).await {
        Err(error) if error.is_missing() => true,
        compared => compared?,
    };
    let key = match call.iam().key_last_use(&call.actor, id).await {
        Err(IamError::NoSuchEntity(_)) => return Ok(None),
        found => found?.0.key,
    };
    Ok(Some(StoredEntry {
        // The generation stands for the secret, whose digest would let a reader of a backup guess it.
        fingerprint: digest_of(&json!([key.generation, key.is_disabled]).to_string()),
        is_equal: !differs,
        ..StoredEntry::default()
    }))
}

async fn put_key(
    call: &AdminCall<'_>,
    id: &str,
    key: &WantedKey,
    write: KeyWrite,
) -> AdminResult<bool> {
    Ok(call.iam().put_key(&call.actor, (key.user.as_deref(), id), &key.settings, write).await?)
}
