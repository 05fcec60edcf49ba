//! Translates between the identities of a file and the states that [`iam::reconcile`] takes, and plans with a dry run of it.

use std::collections::BTreeMap;

use control::setup::{SetupAction, SetupChange};
use iam::reconcile::{
    EntityState, EntryChange, IdentityReconciler, IdentityState, IdentityStates, ImportSource,
    KeyState, PolicyName, ReconcileTerms,
};
use iam::{Actor, ImportedKind, ImportedName};
use setup_file::{
    FieldPath, GroupSetup, KeySetup, PlainValue, PolicyDocument, PolicySetup, ProviderSetup,
    RoleSetup, SecretValue, TenantSetup, UserSetup,
};
use tenancy::Secret;
use tenancy::access_keys::KeySettings;
use tenancy::identity::canned;
use tenancy::policy::PolicyKind;
use types::{AccountId, UnixMillis};

use crate::accounts::AccountNumbers;
use crate::failure::StepResult;
use crate::plan::{FileTenant, PlannedIdentities, SetupPlanner};

const CANNED_ARN: &str = "arn:aws:iam::aws:policy/";
const UNRESOLVED: &str = "the server reads no file or variable for a client: send the value";

/// The states that one tenant of a file declares.
struct DeclaredStates<'a> {
    setup: &'a TenantSetup,
    numbers: AccountNumbers,
    states: IdentityStates,
    paths: BTreeMap<ImportedName, FieldPath>,
    faults: Vec<(FieldPath, String)>,
}

/// The states of an exported tenant's identities, for the tenant `account` of this cluster.
pub(crate) fn portable_identities(
    setup: &TenantSetup,
    account: AccountId,
) -> Result<IdentityStates, String> {
    let numbers = AccountNumbers { own: account, root: account };
    let declared = DeclaredStates::of(setup, &FieldPath::default(), numbers);
    match declared.faults.first() {
        Some((path, cause)) => Err(format!("{path}: {cause}")),
        None => Ok(declared.states),
    }
}

/// The states of a tenant that may have faults, without the faulty values.
pub(crate) fn well_formed_identities(
    setup: &TenantSetup,
    numbers: AccountNumbers,
) -> IdentityStates {
    DeclaredStates::of(setup, &FieldPath::default(), numbers).states
}

pub(crate) fn texts(tags: &BTreeMap<String, PlainValue>) -> BTreeMap<String, String> {
    tags.iter().map(|(key, value)| (key.clone(), value.0.clone())).collect()
}

pub(crate) fn plain_values(tags: BTreeMap<String, String>) -> BTreeMap<String, PlainValue> {
    tags.into_iter().map(|(key, value)| (key, PlainValue(value))).collect()
}

fn canned_name(name: &str) -> Option<&'static str> {
    canned::ALL.iter().map(|it| it.name).find(|it| it.eq_ignore_ascii_case(name))
}

fn nonempty(text: &Option<String>) -> Option<String> {
    text.clone().filter(|text| !text.is_empty())
}

impl<'a> DeclaredStates<'a> {
    fn of(setup: &'a TenantSetup, top: &FieldPath, numbers: AccountNumbers) -> Self {
        let mut all = Self {
            setup,
            numbers,
            states: BTreeMap::new(),
            paths: BTreeMap::new(),
            faults: Vec::new(),
        };
        for (name, policy) in &setup.policies {
            let state = EntityState {
                document: Some(numbers.fill_policy(&policy.document)),
                description: nonempty(&policy.description),
                path: policy.path.clone(),
                tags: texts(&policy.tags),
                ..EntityState::default()
            };
            all.add(
                ImportedKind::Policy.named(name),
                top.join("policies").join(name),
                state.into(),
            );
        }
        for (name, group) in &setup.groups {
            let path = top.join("groups").join(name);
            let rights = all.rights(&path, &group.policies, &group.inline_policies, None);
            let state =
                EntityState { is_disabled: group.disabled, path: group.path.clone(), ..rights };
            all.add(ImportedKind::Group.named(name), path, state.into());
        }
        for (name, user) in &setup.users {
            all.add_user(top.join("users").join(name), name, user);
        }
        for (url, provider) in &setup.providers {
            let state = EntityState {
                client_ids: provider.client_ids.iter().cloned().collect(),
                thumbprints: provider.thumbprints.iter().cloned().collect(),
                tags: texts(&provider.tags),
                ..EntityState::default()
            };
            all.add(
                ImportedKind::Provider.named(url),
                top.join("providers").join(url),
                state.into(),
            );
        }
        for (name, role) in &setup.roles {
            all.add_role(top.join("roles").join(name), name, role);
        }
        all.add_keys(top, None, &setup.keys);
        all
    }

    fn add(&mut self, entry: ImportedName, path: FieldPath, state: IdentityState) {
        let former = self.states.get(&entry);
        if former.is_some() {
            self.faults
                .push((path.clone(), format!("the file has this {} twice", entry.kind.word())));
        }
        // The file is refused then, but its revocation counts.
        if !former.is_some_and(IdentityState::is_disabled) {
            self.states.insert(entry.clone(), state);
        }
        self.paths.insert(entry, path);
    }

    fn add_user(&mut self, path: FieldPath, name: &str, user: &UserSetup) {
        let state = EntityState {
            groups: user.groups.iter().cloned().collect(),
            is_disabled: user.disabled,
            path: user.path.clone(),
            tags: texts(&user.tags),
            ..self.rights(&path, &user.policies, &user.inline_policies, user.boundary.as_deref())
        };
        self.add_keys(&path, Some(name), &user.keys);
        self.add(ImportedKind::User.named(name), path, state.into());
    }

    fn add_role(&mut self, path: FieldPath, name: &str, role: &RoleSetup) {
        let state = EntityState {
            document: Some(self.numbers.fill_policy(&role.trust)),
            max_session_seconds: role.max_session_seconds,
            description: nonempty(&role.description),
            path: role.path.clone(),
            tags: texts(&role.tags),
            ..self.rights(&path, &role.policies, &role.inline_policies, role.boundary.as_deref())
        };
        self.add(ImportedKind::Role.named(name), path, state.into());
    }

    fn rights(
        &mut self,
        path: &FieldPath,
        policies: &[String],
        inline: &BTreeMap<String, PolicyDocument>,
        boundary: Option<&str>,
    ) -> EntityState {
        let mut state = EntityState::default();
        for (index, name) in policies.iter().enumerate() {
            state.policies.extend(self.policy_name(path.join("policies").join(index), name));
        }
        state.boundary = boundary.and_then(|name| self.policy_name(path.join("boundary"), name));
        for (name, document) in inline {
            state.inline.insert(name.clone(), self.numbers.fill_policy(document));
        }
        state
    }

    /// A canned name means the tenant's own policy only if the file declares that. A user who may create policies could
    /// otherwise put its own in place of `readonly`.
    fn policy_name(&mut self, path: FieldPath, text: &str) -> Option<PolicyName> {
        let text = self.numbers.fill(text);
        let canned = |name| canned_name(name).map(|name| PolicyName::Canned(name.to_owned()));
        let own_arn = format!("arn:aws:iam::{}:policy/", self.numbers.own);
        let found = if let Some(name) = text.strip_prefix(CANNED_ARN) {
            canned(name)
        } else if text.starts_with("arn:") {
            let name = text.strip_prefix(&own_arn).and_then(|rest| rest.rsplit('/').next());
            name.map(|name| PolicyName::Own(name.to_owned()))
        } else {
            let is_declared = self.setup.policies.contains_key(&text);
            canned(&text).filter(|_| !is_declared).or_else(|| Some(PolicyName::Own(text.clone())))
        };
        if found.is_none() {
            self.faults
                .push((path, "this is neither a canned policy nor one of the tenant".to_owned()));
        }
        found
    }

    fn add_keys(&mut self, holder: &FieldPath, user: Option<&str>, keys: &[KeySetup]) {
        for (index, key) in keys.iter().enumerate() {
            let path = holder.join("keys").join(index);
            let Some(id) = key.id.text() else {
                self.faults.push((path, UNRESOLVED.to_owned()));
                continue;
            };
            let state =
                KeyState { user: user.map(str::to_owned), settings: self.settings(&path, key) };
            self.add(ImportedKind::Key.named(id), path, IdentityState::Key(state));
        }
    }

    /// A faulty value is left open, so that the key's revocations still apply.
    fn settings(&mut self, path: &FieldPath, key: &KeySetup) -> KeySettings {
        let secret = key.secret.as_ref().map(SecretValue::text);
        if secret == Some(None) {
            self.faults.push((path.clone(), UNRESOLVED.to_owned()));
        }
        let expires_at = match key.expires.as_deref() {
            None => Some(None),
            Some(text) => UnixMillis::parse_rfc3339(text).map(Some),
        };
        if expires_at.is_none() {
            let cause = "`expires` is a time with its zone, such as 2030-01-01T00:00:00Z";
            self.faults.push((path.clone(), cause.to_owned()));
        }
        KeySettings {
            secret: secret.flatten().map(Secret::new),
            label: Some(key.label.clone().unwrap_or_default()),
            is_disabled: Some(key.disabled),
            policy: Some(key.policy.as_ref().map(|it| self.numbers.fill_policy(it))),
            expires_at,
        }
    }
}

/// The ARN by which a policy names a user or a role.
pub(crate) fn principal_arn(
    account: AccountId,
    entry: &ImportedName,
    state: &IdentityState,
) -> Option<String> {
    let IdentityState::Entity(entity) = state else { return None };
    let is_principal = matches!(entry.kind, ImportedKind::User | ImportedKind::Role);
    is_principal.then(|| {
        format!("arn:aws:iam::{account}:{}{}{}", entry.kind.word(), entity.path(), entry.name)
    })
}

/// The report of a change to an entry; `None` stands for its removal.
pub(crate) fn change_of(
    tenant: &Option<String>,
    entry: &ImportedName,
    change: Option<&EntryChange>,
) -> SetupChange {
    let mut fields = Vec::new();
    let action = match change {
        None => SetupAction::Remove,
        Some(EntryChange::Created) => SetupAction::Create,
        Some(EntryChange::Restored) => SetupAction::Restore,
        Some(EntryChange::Changed(names)) => {
            let is_trust = |name: &str| entry.kind == ImportedKind::Role && name == "document";
            fields
                .extend(names.iter().map(|it| if is_trust(it) { "trust" } else { it }.to_owned()));
            SetupAction::Change
        }
    };
    let kind = entry.kind.word().to_owned();
    SetupChange { action, tenant: tenant.clone(), kind, name: entry.name.clone(), fields }
}

impl SetupPlanner<'_> {
    pub(crate) async fn identities(
        &mut self,
        tenant: &FileTenant<'_>,
    ) -> StepResult<PlannedIdentities> {
        let account = tenant.account();
        let declared = DeclaredStates::of(tenant.setup, &tenant.path, tenant.numbers);
        declared.faults.iter().for_each(|(path, cause)| self.refuse(path, cause));
        let actor = Actor::Operator(account);
        let terms =
            ReconcileTerms { source: ImportSource::SetupFile, rule: self.terms.rule, is_dry: true };
        let mut rehearsal = match tenant.exists {
            true => IdentityReconciler::open(&self.control.iam, actor, terms).await?,
            false => IdentityReconciler::of_new_tenant(&self.control.iam, actor),
        };
        rehearsal.prepare_all(&declared.states).await?;
        let outcome = &rehearsal.outcome;
        for ((entry, state), path) in declared.states.iter().zip(declared.paths.values()) {
            if entry.kind == ImportedKind::Key {
                self.claim(path, "key", &entry.name);
            }
            // A fault that follows from another one would only hide that.
            if let Some(cause) = outcome.refused.get(entry)
                && rehearsal.refused_need(state).is_none()
            {
                self.refuse(path, cause);
            }
            if outcome.written.contains_key(entry) || outcome.refused.contains_key(entry) {
                self.new_principals.extend(principal_arn(account, entry, state));
            }
        }
        for (entry, reason) in &outcome.kept {
            self.keep(&tenant.subject(entry.kind.word(), &entry.name, true), reason);
        }
        let surplus = self.surplus(tenant, &declared.states).await?;
        let written = outcome.written.iter().map(|(entry, change)| (entry, Some(change)));
        let changes = written.chain(surplus.iter().map(|(entry, _)| (entry, None)));
        let switched = changes.clone().filter(|(entry, change)| {
            entry.kind == ImportedKind::Group || matches!(change, Some(EntryChange::Changed(_)))
        });
        let switched = switched.map(|(entry, _)| entry.kind).collect();
        let changes =
            changes.map(|(entry, change)| change_of(&tenant.label, entry, change)).collect();
        Ok(PlannedIdentities {
            label: tenant.label.clone(),
            account,
            wanted: declared.states,
            surplus,
            changes,
            switched,
            is_closed: tenant.is_closed,
        })
    }

    /// Runs after the identities of all tenants are planned, because a role may trust any of them.
    pub(crate) async fn check_trusts(
        &mut self,
        tenant: &FileTenant<'_>,
        planned: &PlannedIdentities,
    ) -> StepResult<()> {
        let written = planned.changes.iter().filter(|it| it.kind == ImportedKind::Role.word());
        let written = Vec::from_iter(written.map(|change| &change.name));
        for (name, role) in &tenant.setup.roles {
            if written.contains(&name) || (self.terms.prunes && self.plan.faults.is_empty()) {
                let path = tenant.path.join("roles").join(name).join("trust");
                self.check_policy(
                    &path,
                    &tenant.numbers.fill_policy(&role.trust),
                    PolicyKind::Trust,
                )
                .await?;
            }
        }
        Ok(())
    }
}

/// Adds exported states to a tenant of a file. Each key follows its user.
pub(crate) fn export(states: IdentityStates, numbers: AccountNumbers, setup: &mut TenantSetup) {
    for (ImportedName { kind, name }, state) in states {
        match state {
            IdentityState::Entity(entity) => export_entity(kind, name, *entity, numbers, setup),
            IdentityState::Key(KeyState { user, settings }) => {
                let key = KeySetup {
                    id: SecretValue::Text(name),
                    secret: settings.secret.map(|it| SecretValue::Text(it.expose().to_owned())),
                    label: nonempty(&settings.label),
                    disabled: settings.is_disabled == Some(true),
                    policy: settings.policy.flatten().map(|text| numbers.portable_policy(&text)),
                    // A time beyond the calendar never comes.
                    expires: settings.expires_at.flatten().and_then(UnixMillis::to_rfc3339_millis),
                };
                match user {
                    Some(user) => setup.users.entry(user).or_default().keys.push(key),
                    None => setup.keys.push(key),
                }
            }
        }
    }
}

fn export_entity(
    kind: ImportedKind,
    name: String,
    entity: EntityState,
    numbers: AccountNumbers,
    setup: &mut TenantSetup,
) {
    let policy_name = |policy: PolicyName| match policy {
        PolicyName::Canned(name) if setup.policies.contains_key(&name) => {
            format!("{CANNED_ARN}{name}")
        }
        PolicyName::Canned(name) | PolicyName::Own(name) => name,
    };
    let EntityState { path, description, max_session_seconds, is_disabled: disabled, .. } = entity;
    let policies = entity.policies.into_iter().map(policy_name).collect();
    let boundary = entity.boundary.map(policy_name);
    let inline = entity.inline.into_iter();
    let inline_policies =
        inline.map(|(name, text)| (name, numbers.portable_policy(&text))).collect();
    let document = numbers.portable_policy(&entity.document.unwrap_or_default());
    let tags = plain_values(entity.tags);
    match kind {
        ImportedKind::Policy => {
            setup.policies.insert(name, PolicySetup { document, description, path, tags });
        }
        ImportedKind::Group => {
            setup.groups.insert(name, GroupSetup { policies, inline_policies, disabled, path });
        }
        ImportedKind::User => {
            let groups = Vec::from_iter(entity.groups);
            let user = UserSetup {
                policies,
                inline_policies,
                groups,
                boundary,
                disabled,
                keys: Vec::new(),
                path,
                tags,
            };
            setup.users.insert(name, user);
        }
        ImportedKind::Provider => {
            let client_ids = Vec::from_iter(entity.client_ids);
            let thumbprints = Vec::from_iter(entity.thumbprints);
            setup.providers.insert(name, ProviderSetup { client_ids, thumbprints, tags });
        }
        ImportedKind::Role => {
            let role = RoleSetup {
                trust: document,
                policies,
                inline_policies,
                boundary,
                max_session_seconds,
                description,
                path,
                tags,
            };
            setup.roles.insert(name, role);
        }
        ImportedKind::Export | ImportedKind::Key => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_canned_name_means_an_own_policy_only_if_the_file_declares_it() {
        let account = "111111111111".parse().unwrap();
        let names = |policies: &[&str]| {
            let declared = json!({ "admin": { "document": {} } });
            let setup = json!({ "policies": declared, "users": { "u": { "policies": policies } } });
            let mut states = portable_identities(&serde_json::from_value(setup).unwrap(), account)?;
            match states.remove(&ImportedKind::User.named("u")) {
                Some(IdentityState::Entity(user)) => Ok(Vec::from_iter(user.policies)),
                _ => Err(String::new()),
            }
        };
        let own = |name: &str| Ok(vec![PolicyName::Own(name.to_owned())]);
        let canned = |name: &str| Ok(vec![PolicyName::Canned(name.to_owned())]);
        assert_eq!(names(&["readonly"]), canned("readonly"));
        assert_eq!(names(&["admin"]), own("admin"));
        assert_eq!(names(&["arn:aws:iam::aws:policy/admin"]), canned("admin"));
        assert_eq!(names(&["arn:aws:iam::${account}:policy/a/readonly"]), own("readonly"));
        assert!(names(&["arn:aws:iam::222222222222:policy/admin"]).is_err());
    }

    #[test]
    fn the_server_resolves_no_secret() {
        let setup = json!({ "keys": [{ "id": "abc", "secret": { "file": "secret.txt" } }] });
        let states = portable_identities(
            &serde_json::from_value(setup).unwrap(),
            "111111111111".parse().unwrap(),
        );
        assert!(states.unwrap_err().contains(UNRESOLVED));
    }
}
