//! Two routes of our own, through which `undercroft mirror --users` moves a tenant's identities between clusters.
//!
//! The identities have the form of a set-up file. They hold secrets, so both bodies are encrypted like those of mc.

use std::collections::{BTreeMap, BTreeSet};

use control::setup::{ExportSecrets, identity_states};
use iam::reconcile::{
    EntryChange, IdentityReconciler, IdentityState, IdentityStates, ImportSource, KeySecrets,
    ReconcileOutcome,
};
use iam::{ImportedKind, ImportedName};
use minio_forms::identities::{
    GROUPS, IdentityTransfer, ImportProblem, ImportResult, KEYS, POLICIES, PROVIDERS, ROLES, USERS,
};
use setup_file::{TenantSetup, tests_account, tests_caller_id};

use super::import::terms_of;
use crate::call::{AdminCall, AdminReply, parse_json};
use crate::error::{AdminError, AdminResult};

const UNBOUND: &str = "a condition of its policy names callers by an id or an account number that only the source has, \
    so it is not copied, and an earlier copy stays as it is: test a whole ARN with aws:PrincipalArn instead";

/// No tenant can read its secrets again, so this needs an operator. The operation writes the audit record.
pub(super) async fn export(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    call.require_operator().await?;
    let account = call.principal.account;
    let request = ExportSecrets { tenant: Some(account.to_string()), only_identities: true };
    let mut export = call.operate(request).await?;
    let transfer = IdentityTransfer {
        source: format!("{}:{account}", export.cluster),
        identities: export.file.tenants.pop_first().map_or(export.file.root, |(_, tenant)| tenant),
        notes: export.notes,
    };
    call.seal(AdminReply::json(&transfer)).await
}

pub(super) async fn import(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let source = ImportSource::Undercroft(call.required("source")?.to_owned());
    let terms = terms_of(call, source.clone())?;
    // This authorises the caller, before it costs the derivation of a key.
    let mut reconciler = IdentityReconciler::open(call.iam(), call.actor.clone(), terms).await?;
    let transfer: IdentityTransfer<TenantSetup> = parse_json(&call.open().await?)?;
    let account = call.principal.account;
    let mut wanted = identity_states(call.control(), &transfer.identities, account)
        .map_err(|refusal| AdminError::of_kind(refusal.kind, &refusal))?;
    let mut stored = call.iam().export(account, KeySecrets::Omitted).await?.states;
    let held = match call.query.get("hold-back") {
        Some("true") => new_access(&wanted, &stored),
        _ => BTreeSet::new(),
    };
    let former = transfer.source.rsplit(':').next().filter(|it| *it != account.to_string());
    let unbound = wanted.iter().filter(|(_, state)| names_source(state, former));
    let unbound = Vec::from_iter(unbound.map(|(entry, _)| entry.clone()));
    let disabled = wanted.iter().filter(|it| stored.contains_key(it.0) && is_disabled_key(it.1));
    let disabled = Vec::from_iter(disabled.map(|(entry, _)| entry.clone()));
    stored.retain(|entry, _| !wanted.contains_key(entry));
    let mut result = ImportResult { knows_modes: true, ..ImportResult::default() };
    // A change of this key would lock the mirror out halfway.
    let own_key = ImportedKind::Key.named(call.principal.access_key.as_str());
    stored.remove(&own_key);
    if wanted.remove(&own_key).is_some() {
        remark(
            &mut result.adapted,
            &own_key,
            "it stays as it is, because the mirror signs with it",
        );
    }
    // A revocation must not wait for its user, so it precedes the refusals, which spread to all that needs them.
    for entry in disabled.iter().filter(|_| !unbound.is_empty()) {
        if let Some(state) = wanted.remove(entry) {
            reconciler.put(entry, &state).await?;
        }
    }
    for entry in &unbound {
        if wanted.remove(entry).is_some() {
            reconciler.refuse(entry, UNBOUND);
        }
    }
    // A role that is held back is created without its trust, so that policies can name it.
    wanted.retain(|entry, _| entry.kind == ImportedKind::Role || !held.contains(entry));
    reconciler.prepare_all(&wanted).await?;
    reconciler.commit_changes().await?;
    held.iter().for_each(|entry| reconciler.hold_back(entry));
    reconciler.admit().await?;
    report(&reconciler.outcome, &mut result);
    for (entry, state) in &stored {
        let is_copy = source.is_own(reconciler.marks().get(entry));
        list(&mut result.only_here, entry);
        if is_copy && grants_access(call, entry, state, &stored) {
            list(&mut result.withdrawn, entry);
        }
    }
    Ok(AdminReply::json(&result))
}

fn is_disabled_key(state: &IdentityState) -> bool {
    matches!(state, IdentityState::Key(key) if key.settings.is_disabled == Some(true))
}

/// Whether a policy of the entry would miss the callers that it means. `former` is the source's account, if it differs.
fn names_source(state: &IdentityState, former: Option<&str>) -> bool {
    let texts = match state {
        IdentityState::Key(key) => Vec::from_iter(key.settings.policy.iter().flatten()),
        IdentityState::Entity(it) => Vec::from_iter(it.document.iter().chain(it.inline.values())),
    };
    texts.into_iter().filter_map(|text| serde_json::from_str(text).ok()).any(|policy| {
        tests_caller_id(&policy) || former.is_some_and(|number| tests_account(&policy, number))
    })
}

/// The keys and roles through which no client can act yet. The mirror holds them back while a bucket lacks its policy.
fn new_access(wanted: &IdentityStates, stored: &IdentityStates) -> BTreeSet<ImportedName> {
    let is_new = |entry: &&ImportedName| {
        matches!(entry.kind, ImportedKind::Key | ImportedKind::Role)
            && stored.get(*entry).is_none_or(IdentityState::is_unfinished_role)
    };
    wanted.keys().filter(is_new).cloned().collect()
}

fn report(outcome: &ReconcileOutcome, result: &mut ImportResult) {
    for (entry, change) in &outcome.written {
        list(&mut result.added, entry);
        if *change != EntryChange::Created {
            list(&mut result.replaced, entry);
        }
    }
    outcome.kept.iter().for_each(|(entry, reason)| remark(&mut result.kept, entry, reason));
    outcome.refused.iter().for_each(|(entry, cause)| remark(&mut result.failed, entry, cause));
}

/// Whether a client can still act through an entry that the source lacks. `surplus` has all such entries.
fn grants_access(
    call: &AdminCall<'_>,
    entry: &ImportedName,
    state: &IdentityState,
    surplus: &IdentityStates,
) -> bool {
    match state {
        IdentityState::Key(key) => {
            let expiry = key.settings.expires_at.flatten();
            let has_expired = expiry.is_some_and(|end| end <= call.context.time);
            // A user that the source lacks stands for its keys.
            let has_surplus_user = state.needs().iter().any(|user| surplus.contains_key(user));
            key.settings.is_disabled != Some(true) && !has_expired && !has_surplus_user
        }
        IdentityState::Entity(entity) => {
            !entity.is_disabled && !matches!(entry.kind, ImportedKind::Policy | ImportedKind::Group)
        }
    }
}

fn kind_of(entry: &ImportedName) -> String {
    let word = match entry.kind {
        ImportedKind::Policy => POLICIES,
        ImportedKind::Group => GROUPS,
        ImportedKind::User => USERS,
        ImportedKind::Provider => PROVIDERS,
        ImportedKind::Role => ROLES,
        ImportedKind::Key | ImportedKind::Export => KEYS,
    };
    word.to_owned()
}

fn list(names: &mut BTreeMap<String, Vec<String>>, entry: &ImportedName) {
    names.entry(kind_of(entry)).or_default().push(entry.name.clone());
}

fn remark(all: &mut BTreeMap<String, Vec<ImportProblem>>, entry: &ImportedName, message: &str) {
    let problem = ImportProblem { name: entry.name.clone(), message: message.to_owned() };
    all.entry(kind_of(entry)).or_default().push(problem);
}
