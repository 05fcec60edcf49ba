//! A parsed policy.

use std::collections::{BTreeMap, BTreeSet};

use super::effort::Effort;
use super::keys::KnowledgeLevel;
use super::principal::PolicyPrincipal;
use super::statement::{ElementList, PolicyStatement};
use super::{
    AccessRequest, ConditionKey, EntityId, NamedPrincipal, PolicyError, PolicyKind, implied, parse,
    public,
};

/// A parsed policy.
#[derive(Clone, Debug)]
pub struct Policy {
    pub(super) statements: Vec<PolicyStatement>,
    /// Set if its allows imply the further rights that they do in MinIO.
    pub(super) is_of_minio: bool,
}

impl Policy {
    /// Parses and validates.
    ///
    /// # Errors
    /// [`PolicyError`].
    pub fn parse(text: &str, kind: PolicyKind<'_>) -> Result<Self, PolicyError> {
        let statements = parse::statements(text, kind)?;
        Ok(Self { statements, is_of_minio: implied::has_minio_id(text) })
    }

    /// Whether release 0.4 cannot parse it, and would therefore deny everything.
    pub fn needs_format_5(&self) -> bool {
        self.statements.iter().any(|statement| statement.has_loose_resource)
    }

    /// Denies everything to everyone. It stands in for a stored policy that cannot be read.
    pub fn deny_all() -> Self {
        let statement = PolicyStatement {
            sid: Some("UnreadablePolicy".to_owned()),
            is_allow: false,
            actions: ElementList::everything(),
            resources: ElementList::everything(),
            resources_need: KnowledgeLevel::Caller,
            has_loose_resource: false,
            principals: None,
            conditions: Vec::new(),
        };
        Self { statements: vec![statement], is_of_minio: false }
    }

    /// The principals that the policy names, each once.
    pub fn principals(&self) -> Vec<NamedPrincipal> {
        let lists = self.statements.iter().filter_map(|statement| statement.principals.as_ref());
        let mut distinct = Vec::new();
        for named in lists.flat_map(|list| &list.items).filter_map(PolicyPrincipal::named) {
            if !distinct.contains(&named) {
                distinct.push(named);
            }
        }
        distinct
    }

    /// The resources of the statements that allow, with the request's variables resolved and `*` for each wildcard.
    pub(crate) fn allowed_resources(&self, request: &AccessRequest<'_>) -> Vec<String> {
        let effort = Effort::default();
        let allowing = self.statements.iter().filter(|it| it.is_allow && !it.resources.is_negated);
        let patterns = allowing.flat_map(|statement| &statement.resources.items);
        patterns.filter_map(|pattern| pattern.outline(request, &effort)).collect()
    }

    /// Ties the ARNs of users and roles to ids, so that a new entity of the same name inherits no allow.
    #[must_use]
    pub fn bind(mut self, ids: &BTreeMap<String, EntityId>) -> Self {
        let lists = self.statements.iter_mut().filter_map(|it| it.principals.as_mut());
        lists.flat_map(|list| &mut list.items).for_each(|principal| principal.bind(ids));
        self
    }

    /// Whether the policy grants public access, by the rules of AWS's public access block.
    pub fn is_public(&self) -> bool {
        self.statements.iter().any(public::is_public)
    }

    /// The keys that the policy reads and that no request to this server has, as the policy spells them.
    pub fn unsupplied_keys(&self) -> BTreeSet<&str> {
        let keys = self.statements.iter().flat_map(PolicyStatement::keys);
        keys.filter(|key| !key.is_supplied()).map(|key| key.name.spelled()).collect()
    }

    /// Every key that the conditions and variables read.
    pub fn condition_keys(&self) -> Vec<&ConditionKey> {
        self.statements.iter().flat_map(PolicyStatement::keys).map(|key| &key.name).collect()
    }
}
