//! The state of an identity without its ids and dates, so that two tenants or a tenant and a file can be compared.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;
use tenancy::access_keys::KeySettings;
use tenancy::identity::{DISABLING_POLICY, StoredPolicy, canned};
use tenancy::policy::{Policy, PolicyKind};

use crate::holders::quotas_of;
use crate::{
    EntityKind, IamError, IamResult, ImportedKind, ImportedName, managed, providers, quotas,
    validation,
};

/// The entries of one tenant. Each follows those that it needs.
pub type IdentityStates = BTreeMap<ImportedName, IdentityState>;

/// The state of one entry.
#[derive(Clone, Debug)]
pub enum IdentityState {
    /// A policy, group, user, provider or role.
    Entity(Box<EntityState>),
    /// An access key.
    Key(KeyState),
}

/// An access key.
#[derive(Clone, Debug)]
pub struct KeyState {
    /// The name of its user; `None` for root.
    pub user: Option<String>,
    /// Its secret and settings.
    pub settings: KeySettings,
}

/// A managed policy, as its holders name it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum PolicyName {
    /// One of the tenant.
    Own(String),
    /// One that the program has built in.
    Canned(String),
}

/// An entity. A field that its kind lacks has its default.
#[derive(Clone, Debug, Default)]
pub struct EntityState {
    /// `None` stands for `/`.
    pub path: Option<String>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// Free text about a role or policy.
    pub description: Option<String>,
    /// The text in force of a policy, or the trust policy of a role.
    pub document: Option<String>,
    /// The attached policies.
    pub policies: BTreeSet<PolicyName>,
    /// The text of each inline policy, without the one that disables.
    pub inline: BTreeMap<String, String>,
    /// The permissions boundary.
    pub boundary: Option<PolicyName>,
    /// The groups of a user.
    pub groups: BTreeSet<String>,
    /// Set for a user or group that may do nothing.
    pub is_disabled: bool,
    /// The longest session of a role; `None` stands for an hour.
    pub max_session_seconds: Option<u32>,
    /// The audiences of a provider.
    pub client_ids: BTreeSet<String>,
    /// The fingerprints of a provider's certificates.
    pub thumbprints: BTreeSet<String>,
}

pub(super) const DEFAULT_SESSION_SECONDS: u32 = 3600;
/// The trust of a role between its creation and the end of a run.
pub(super) const TRUSTS_NONE: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}]}"#;

/// Whether two policies differ at most in their white space and in the order of their members.
pub fn is_same_policy(one: &str, other: &str) -> bool {
    let tree = |text: &str| serde_json::from_str::<Value>(&StoredPolicy::normalized(text)).ok();
    one == other || tree(one).is_some_and(|one| Some(one) == tree(other))
}

pub(super) fn is_same_option(one: Option<&str>, other: Option<&str>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => is_same_policy(one, other),
        _ => one == other,
    }
}

/// Whether `stored` is the translation `wanted` in the form of release 0.3, which has no `Id`.
pub(super) fn is_former_translation(stored: Option<&str>, wanted: Option<&str>) -> bool {
    let tree = |text: Option<&str>| serde_json::from_str::<Value>(text?).ok();
    let Some(Value::Object(mut wanted)) = tree(wanted) else { return false };
    wanted.remove("Id").is_some() && tree(stored) == Some(wanted.into())
}

impl From<EntityState> for IdentityState {
    fn from(entity: EntityState) -> Self {
        Self::Entity(Box::new(entity))
    }
}

impl IdentityState {
    /// Whether it is a role that a run has created and not yet given its trust.
    pub fn is_unfinished_role(&self) -> bool {
        matches!(self, Self::Entity(role) if role.is_unfinished_role())
    }

    /// Whether it is a user, group or key that may do nothing.
    pub fn is_disabled(&self) -> bool {
        match self {
            Self::Entity(entity) => entity.is_disabled,
            Self::Key(key) => key.settings.is_disabled == Some(true),
        }
    }

    /// The entries from which this one takes its rights.
    pub fn needs(&self) -> Vec<ImportedName> {
        let entity = match self {
            Self::Entity(entity) => entity,
            Self::Key(key) => {
                return key.user.iter().map(|name| ImportedKind::User.named(name)).collect();
            }
        };
        let mut needs = Vec::new();
        for policy in entity.policies.iter().chain(&entity.boundary) {
            if let PolicyName::Own(name) = policy {
                needs.push(ImportedKind::Policy.named(name));
            }
        }
        needs.extend(entity.groups.iter().map(|name| ImportedKind::Group.named(name)));
        needs
    }
}

impl EntityState {
    /// Its path.
    pub fn path(&self) -> &str {
        self.path.as_deref().unwrap_or("/")
    }

    /// A group like this one that neither allows nor denies its members anything.
    #[must_use]
    pub fn without_rights(&self) -> Self {
        Self { path: self.path.clone(), ..Self::default() }
    }

    pub(super) fn is_unfinished_role(&self) -> bool {
        self.document.as_deref() == Some(TRUSTS_NONE)
    }

    /// One of its canned policies that release 0.3 lacks.
    pub(super) fn policy_of_format_4(&self) -> Option<&'static str> {
        self.policies.iter().chain(&self.boundary).find_map(|policy| match policy {
            PolicyName::Canned(name) => {
                canned::find(name).filter(|it| it.needs_format_4()).map(|it| it.name)
            }
            PolicyName::Own(_) => None,
        })
    }

    pub(super) fn session_seconds(&self) -> u32 {
        self.max_session_seconds.unwrap_or(DEFAULT_SESSION_SECONDS)
    }

    pub(super) fn has_same_document(&self, other: &Self) -> bool {
        is_same_option(self.document.as_deref(), other.document.as_deref())
    }

    pub(super) fn has_same_inline(&self, other: &Self) -> bool {
        let mut pairs = self.inline.values().zip(other.inline.values());
        self.inline.keys().eq(other.inline.keys()) && pairs.all(|(a, b)| is_same_policy(a, b))
    }

    /// The names of the fields that differ.
    pub(super) fn differences(&self, other: &Self) -> Vec<&'static str> {
        let fields = [
            ("path", self.path() == other.path()),
            ("tags", self.tags == other.tags),
            ("description", self.description == other.description),
            ("document", self.has_same_document(other)),
            ("policies", self.policies == other.policies),
            ("inline_policies", self.has_same_inline(other)),
            ("boundary", self.boundary == other.boundary),
            ("groups", self.groups == other.groups),
            ("disabled", self.is_disabled == other.is_disabled),
            ("max_session_seconds", self.session_seconds() == other.session_seconds()),
            ("client_ids", self.client_ids == other.client_ids),
            ("thumbprints", self.thumbprints == other.thumbprints),
        ];
        fields.into_iter().filter(|(_, is_same)| !is_same).map(|(name, _)| name).collect()
    }

    /// This state with the fields of `stored` that MinIO does not have.
    pub(super) fn with_additions_of(&self, stored: &Self) -> Self {
        Self {
            path: stored.path.clone(),
            tags: stored.tags.clone(),
            description: stored.description.clone(),
            inline: stored.inline.clone(),
            boundary: stored.boundary.clone(),
            ..self.clone()
        }
    }

    /// Applies the rules of IAM's operations that need no look-up.
    pub(super) fn validate(&self, kind: EntityKind, name: &str) -> IamResult<()> {
        validation::path(self.path())?;
        validation::tags(&Vec::from_iter(self.tags.clone()))?;
        self.description.as_deref().map_or(Ok(()), validation::description)?;
        let document = self.document.as_deref().unwrap_or_default();
        match kind {
            EntityKind::Provider => {
                providers::validate_url(name)?;
                let client_ids = Vec::from_iter(self.client_ids.clone());
                return providers::validate_lists(
                    &client_ids,
                    &Vec::from_iter(self.thumbprints.clone()),
                );
            }
            EntityKind::Policy => managed::validate_document(document)?,
            EntityKind::Role => {
                validation::session_seconds(self.session_seconds())?;
                validation::size(quotas::TRUST_POLICY_SIZE, &[document])?;
                Policy::parse(document, PolicyKind::Trust)?.check_shared_issuers()?;
            }
            EntityKind::User | EntityKind::Group => {}
        }
        kind.validate_name(name)?;
        self.validate_rights(kind)
    }

    fn validate_rights(&self, kind: EntityKind) -> IamResult<()> {
        let (inline_size, attached) = quotas_of(kind);
        attached.check(self.policies.len())?;
        quotas::GROUPS_PER_USER.check(self.groups.len())?;
        validation::size(inline_size, &Vec::from_iter(self.inline.values().map(String::as_str)))?;
        for (name, text) in &self.inline {
            EntityKind::Policy.validate_name(name)?;
            if name == DISABLING_POLICY && kind != EntityKind::Role {
                let message = format!("The name {name} is reserved: set `disabled` instead.");
                return Err(IamError::InvalidInput(message));
            }
            Policy::parse(text, PolicyKind::Identity)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_layout_of_a_policy_is_no_difference() {
        let policy = r#"{"Statement":{"Sid":"a","Condition":{"Bool":{"k":false}}},"Version":"1"}"#;
        let spaced =
            r#"{ "Version": "1", "Statement": {"Condition": {"Bool": {"k": false}}, "Sid": "a"} }"#;
        assert!(is_same_policy(policy, spaced));
        for (old, new) in [("\"a\"", "\"b\""), ("\"k\":false", ""), ("false", "true")] {
            assert!(!is_same_policy(policy, &policy.replace(old, new)), "{old}");
        }
        assert!(!is_same_policy("{", "["));
    }
}
