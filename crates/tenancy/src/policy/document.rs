//! SKELETON: the policy helper replaces this file and keeps the signatures.

use std::collections::BTreeMap;

use types::{AccountId, BucketName};

use super::{ConditionKey, EntityId};

/// The place of a policy, which decides the elements that it must and may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyKind<'a> {
    /// An identity, boundary or session policy, or an operator's limit: no `Principal`, any well-formed action.
    Identity,
    /// The policy of this bucket.
    Bucket(&'a BucketName),
    /// The resource policy of a table.
    Table,
    /// The trust policy of a role: `Principal`, no `Resource`.
    Trust,
}

/// The reason and the place for which a policy was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message} (at {place})")]
pub struct PolicyError {
    /// AWS's sentence, such as "Policy has invalid action".
    pub message: String,
    /// A path such as `Statement[1].Action[0]`, or a line and column.
    pub place: String,
}

/// A principal that a policy names, and that must exist when the policy is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NamedPrincipal {
    /// An account, by number or by the ARN of its root; also the account of a session's ARN.
    Account(AccountId),
    /// A user or a role.
    Entity {
        /// The ARN as the policy spells it.
        arn: String,
        /// The account in the ARN.
        account: AccountId,
        /// A role, or else a user.
        is_role: bool,
        /// The last part of the ARN.
        name: String,
    },
}

/// A parsed policy.
#[derive(Clone, Debug)]
pub struct Policy {}

impl Policy {
    /// Parses and validates.
    ///
    /// # Errors
    /// [`PolicyError`].
    pub fn parse(_text: &str, _kind: PolicyKind<'_>) -> Result<Self, PolicyError> {
        Ok(Self {})
    }

    /// Denies everything to everyone. It stands in for a stored policy that cannot be read.
    pub fn deny_all() -> Self {
        Self {}
    }

    /// The principals that the policy names.
    pub fn principals(&self) -> Vec<NamedPrincipal> {
        Vec::new()
    }

    /// Ties the ARNs of users and roles to ids, so that a new entity of the same name inherits no allow.
    #[must_use]
    pub fn bind(self, _ids: &BTreeMap<String, EntityId>) -> Self {
        self
    }

    /// Whether the policy grants public access, by the rules of AWS's public access block.
    pub fn is_public(&self) -> bool {
        false
    }

    /// Every key that the conditions and variables read.
    pub fn condition_keys(&self) -> Vec<&ConditionKey> {
        Vec::new()
    }
}
