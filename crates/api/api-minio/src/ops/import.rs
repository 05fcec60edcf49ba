//! `mc admin cluster iam import`, which `undercroft mirror` calls too. It can be repeated, and changes only what differs.
//!
//! A user or group is disabled while it changes, and stays so if one of its policies or groups is missing: that one
//! may have held a deny.
//!
//! Two parameters are ours. `dry-run` changes nothing, and `root` is the name of the source's root user.

use std::collections::{BTreeMap, BTreeSet};

use iam::{EntityKind, KeyWrite};
use minio_forms::identities::{
    ExportedKey, ExportedUser, IdentityExport, ImportProblem, ImportResult, PolicyMapping,
    is_enabled, policy_names,
};
use minio_forms::policy::BUILT_IN;
use serde_json::Value;
use tenancy::Secret;
use tenancy::access_keys::KeySettings;
use types::ErrorKind;

use super::{keys, users};
use crate::call::{AdminCall, AdminReply, parse_expiry};
use crate::error::{AdminError, AdminResult};
use crate::identities::{self, text_of, translate};

const POLICIES: &str = "policies";
const USERS: &str = "users";
const GROUPS: &str = "groups";
const KEYS: &str = "serviceAccounts";

struct IdentityImport<'a> {
    call: &'a AdminCall<'a>,
    export: &'a IdentityExport,
    is_dry: bool,
    result: ImportResult,
    /// The entries that were refused, with their kinds.
    refused: BTreeSet<(&'static str, &'a str)>,
}

/// The wanted state of a user or a group.
struct WantedHolder<'a> {
    kind: EntityKind,
    name: &'a str,
    policies: Vec<&'a str>,
    groups: Vec<&'a str>,
    is_enabled: bool,
}

pub(super) async fn run(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    if !keys::is_root(call).await? {
        return Err(AdminError::of_kind(
            ErrorKind::Denied,
            &"Only a key of the tenant's root may import identities",
        ));
    }
    let export = runtime::off_the_runtime(|| IdentityExport::from_zip(&call.body));
    let export = &export
        .map_err(|error| AdminError::invalid(format!("The archive cannot be read: {error}")))?;
    let is_dry = call.query.get("dry-run") == Some("true");
    let mut import = IdentityImport {
        call,
        export,
        is_dry,
        result: ImportResult::default(),
        refused: BTreeSet::new(),
    };
    for (name, document) in &export.policies {
        let outcome = Box::pin(import.policy(name, document)).await;
        import.note(POLICIES, name, outcome)?;
    }
    for (name, group) in &export.groups {
        let (policies, is_enabled) =
            (mapped(&export.group_mappings, name), is_enabled(&group.status));
        let wanted = WantedHolder {
            kind: EntityKind::Group,
            name,
            policies,
            groups: Vec::new(),
            is_enabled,
        };
        let outcome = Box::pin(import.holder(wanted)).await;
        import.note(GROUPS, name, outcome)?;
    }
    for (name, user) in &export.users {
        let outcome = Box::pin(import.user(name, user)).await;
        import.note(USERS, name, outcome)?;
    }
    for (id, key) in &export.svcaccts {
        let outcome = Box::pin(import.key(id, key)).await;
        import.note(KEYS, id, outcome)?;
    }
    for name in export.stsuser_mappings.keys() {
        import.problem(
            USERS,
            name,
            "it is a user of LDAP, and those get their rights from groups here".to_owned(),
        );
    }
    for name in export.group_mappings.keys().filter(|name| !export.groups.contains_key(*name)) {
        import.problem(
            GROUPS,
            name,
            "it is a group of LDAP: create it with `undercroft group create`".to_owned(),
        );
    }
    Box::pin(import.find_others()).await?;
    Ok(AdminReply::json(&import.result))
}

fn mapped<'a>(mappings: &'a BTreeMap<String, PolicyMapping>, name: &str) -> Vec<&'a str> {
    mappings.get(name).map(|it| policy_names(&it.policy)).unwrap_or_default()
}

fn is_same(stored: &[String], wanted: &[&str]) -> bool {
    BTreeSet::from_iter(stored.iter().map(String::as_str))
        == BTreeSet::from_iter(wanted.iter().copied())
}

impl<'a> IdentityImport<'a> {
    /// Records whether an entry has changed. A failure that is not about the entry ends the import.
    fn note(
        &mut self,
        kind: &'static str,
        name: &'a str,
        outcome: AdminResult<bool>,
    ) -> AdminResult<()> {
        match outcome {
            Ok(false) => {}
            Ok(true) => self.result.added.entry(kind.to_owned()).or_default().push(name.to_owned()),
            Err(error) if error.is_invalid() => {
                self.refused.insert((kind, name));
                self.problem(kind, name, error.message);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn problem(&mut self, kind: &str, name: &str, message: String) {
        self.result
            .failed
            .entry(kind.to_owned())
            .or_default()
            .push(ImportProblem { name: name.to_owned(), message });
    }

    fn key_write(&self) -> KeyWrite {
        if self.is_dry { KeyWrite::Compare } else { KeyWrite::Put }
    }

    async fn policy(&mut self, name: &str, document: &Value) -> AdminResult<bool> {
        let mappings =
            self.export.user_mappings.values().chain(self.export.group_mappings.values());
        if BUILT_IN.contains(&name)
            && !mappings.flat_map(|it| policy_names(&it.policy)).any(|it| it == name)
        {
            return Ok(false);
        }
        let translated = translate(document)?;
        translated.narrowings.iter().for_each(|it| self.problem(POLICIES, name, it.clone()));
        let (text, stored) =
            (translated.into_identity_text(), self.call.find(EntityKind::Policy, name).await?);
        let differs = stored.as_ref().and_then(text_of) != Some(&text);
        if differs && !self.is_dry {
            self.call.put_policy(name, text).await?;
        }
        Ok(differs)
    }

    async fn holder(&mut self, mut wanted: WantedHolder<'a>) -> AdminResult<bool> {
        let (call, WantedHolder { kind, name, .. }) = (self.call, &wanted);
        let (kind, name, is_user) = (*kind, *name, *kind == EntityKind::User);
        // MinIO ignores the name of a policy that does not exist.
        wanted
            .policies
            .retain(|it| self.export.policies.contains_key(*it) || BUILT_IN.contains(it));
        let needs = wanted
            .policies
            .iter()
            .map(|it| (POLICIES, *it))
            .chain(wanted.groups.iter().map(|it| (GROUPS, *it)));
        if let Some((_, missing)) = needs.into_iter().find(|it| self.refused.contains(it)) {
            self.problem(
                if is_user { USERS } else { GROUPS },
                name,
                format!("it is disabled, because {missing} was refused"),
            );
            (wanted.policies, wanted.groups, wanted.is_enabled) = (Vec::new(), Vec::new(), false);
        }
        if let Some(stored) = call.find(kind, name).await? {
            let groups = if is_user { call.group_names(name).await? } else { Vec::new() };
            let has_policies = is_same(&call.attached_names(kind, name).await?, &wanted.policies);
            if has_policies
                && is_same(&groups, &wanted.groups)
                && identities::is_enabled(&stored) == wanted.is_enabled
            {
                return Ok(false);
            }
        }
        if self.is_dry {
            return Ok(true);
        }
        call.set_enabled(&call.ensure(kind, name).await?, false).await?;
        call.set_policies(kind, name, &wanted.policies).await?;
        if is_user {
            for group in call
                .group_names(name)
                .await?
                .iter()
                .filter(|it| !wanted.groups.contains(&it.as_str()))
            {
                call.iam().remove_member(&call.actor, group, name).await?;
            }
            for group in &wanted.groups {
                call.iam().add_member(&call.actor, group, name).await?;
            }
        }
        call.set_enabled(&call.get(kind, name).await?, wanted.is_enabled).await?;
        Ok(true)
    }

    async fn user(&mut self, name: &'a str, user: &ExportedUser) -> AdminResult<bool> {
        users::check(self.call, name, user)?;
        let groups = self
            .export
            .groups
            .iter()
            .filter(|(_, it)| it.members.iter().flatten().any(|it| it == name));
        let (groups, policies) = (
            groups.map(|(name, _)| name.as_str()).collect(),
            mapped(&self.export.user_mappings, name),
        );
        let wanted = WantedHolder {
            kind: EntityKind::User,
            name,
            policies,
            groups,
            is_enabled: is_enabled(&user.status),
        };
        let has_changed = self.holder(wanted).await?;
        if has_changed && self.is_dry {
            return Ok(true);
        }
        let has_new_key = users::put_key(self.call, name, user, self.key_write()).await?;
        Ok(has_changed || has_new_key)
    }

    async fn key(&mut self, id: &str, key: &ExportedKey) -> AdminResult<bool> {
        let (call, parent) = (self.call, key.parent.as_str());
        let is_root = Some(parent) == call.query.nonempty("root")
            || parent == call.principal.access_key.as_str();
        let user = match self.export.users.contains_key(parent) {
            true if self.refused.contains(&(USERS, parent)) => {
                return Err(AdminError::invalid(format!("its user {parent} was refused")));
            }
            true if self.is_dry && call.find(EntityKind::User, parent).await?.is_none() => {
                return Ok(true);
            }
            true => Some(parent),
            false if is_root => None,
            false => {
                return Err(AdminError::invalid(format!(
                    "it belongs to {parent}, which is no user. If that was root, give the target a root key of that id"
                )));
            }
        };
        let (policy, narrowings) = keys::own_policy(&key.session_policy)?;
        narrowings.into_iter().for_each(|it| self.problem(KEYS, id, it));
        let settings = KeySettings {
            secret: Some(Secret::new(&key.secret_key)),
            label: Some(key.name.clone()),
            is_disabled: Some(!is_enabled(&key.status)),
            policy: Some(policy),
            expires_at: Some(key.expiration.as_deref().map(parse_expiry).transpose()?.flatten()),
        };
        Ok(call.iam().put_key(&call.actor, (user, id), &settings, self.key_write()).await?)
    }

    /// Names the users and service accounts that the source lacks, or has removed since an earlier import.
    async fn find_others(&mut self) -> AdminResult<()> {
        let (call, export) = (self.call, self.export);
        for user in call.all(EntityKind::User).await? {
            let name = &user.head().name;
            let (kind, others) = match export.users.contains_key(name) {
                false => (USERS, vec![name.clone()]),
                true => {
                    let all = call
                        .iam()
                        .list_keys(&call.actor, Some(name))
                        .await?
                        .into_iter()
                        .filter(keys::is_service_account);
                    (
                        KEYS,
                        all.map(|it| it.key.id.to_string())
                            .filter(|id| !export.svcaccts.contains_key(id))
                            .collect(),
                    )
                }
            };
            if !others.is_empty() {
                self.result.only_here.entry(kind.to_owned()).or_default().extend(others);
            }
        }
        Ok(())
    }
}
