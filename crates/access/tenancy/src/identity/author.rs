//! The stored identity of a [`crate::Author`]. It refers to users, roles and groups by id, because names can return.

use serde::{Deserialize, Serialize};
use types::{AccessKeyId, UnixMillis};

use super::{RoleCaller, SessionPolicies};
use crate::policy::EntityId;

/// The source of an author's rights, and everything that narrowed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthorIdentity {
    pub(crate) holder: RightsHolder,
    pub(crate) key: Option<AuthorKey>,
    /// The name that GetFederationToken gave the holder's guest.
    pub(crate) guest: Option<String>,
    pub(crate) session: Option<SessionTerms>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RightsHolder {
    Root,
    User(EntityId),
    Role { role: EntityId, name: String },
    Directory { name: String, groups: Vec<EntityId> },
}

/// The recorded key that signed the request, or that asked for its session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AuthorKey {
    pub(crate) id: AccessKeyId,
    /// Tells the key from a later one with the same chosen id.
    pub(crate) created_at_ms: UnixMillis,
    pub(crate) has_policy: bool,
}

/// The parts of a session that decisions read, apart from its origin and its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionTerms {
    pub(crate) policies: Option<SessionPolicies>,
    pub(crate) tags: Vec<(String, String)>,
    pub(crate) claims: Vec<(String, String)>,
    pub(crate) token_issued_at_ms: Option<UnixMillis>,
    pub(crate) assumed_by: Option<RoleCaller>,
}
