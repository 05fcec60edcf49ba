//! The content of a session token. No record exists for a session: the gate derives its rights from this and from the current identities.

use serde::{Deserialize, Serialize};
use types::{AccessKeyId, AccountId, UnixMillis};

use super::{PolicyRef, SessionTerms};
use crate::policy::EntityId;

/// The longest life of any session: 36 hours.
pub const SESSION_MAX_SECONDS: u32 = 129_600;

/// A temporary identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The source of its rights.
    pub origin: SessionOrigin,
    /// The generation of the origin's key, which [`crate::access_keys::AccessKeys::issue_session`] sets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_generation: Option<u64>,
    /// The caller that assumed the role, or the first role of the chain. Version 0.3 did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assumed_by: Option<RoleCaller>,
    /// Whether it is a login of the console, which stands for its origin in IAM too. STS never issues one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_login: bool,
    /// The start of its life.
    pub issued_at: UnixMillis,
    /// The end of its life.
    pub expires_at: UnixMillis,
    /// `None` leaves the origin's rights as they are.
    pub policies: Option<SessionPolicies>,
    /// Session tags, which override those of the user or role.
    pub tags: Vec<(String, String)>,
    /// Further condition keys; see [`crate::policy::Subject::claims`].
    pub claims: Vec<(String, String)>,
}

impl Session {
    pub(crate) fn terms(&self) -> SessionTerms {
        // A condition on temporary keys must treat a login like the key or user that it stands for.
        let is_stand_in = self.is_login
            && matches!(self.origin, SessionOrigin::Key(_) | SessionOrigin::Password { .. });
        SessionTerms {
            policies: self.policies.clone(),
            tags: self.tags.clone(),
            claims: self.claims.clone(),
            token_issued_at_ms: (!is_stand_in).then_some(self.issued_at),
            assumed_by: self.assumed_by.clone(),
        }
    }
}

/// The caller behind a role's session. Disabling it stops the session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RoleCaller {
    /// A user of IAM.
    User(UserRef),
    /// A user of the directory, which is disabled through one of its groups.
    Directory {
        /// The tenant of the groups.
        account: AccountId,
        /// The groups.
        groups: Vec<EntityId>,
    },
    /// A root or a web identity, which cannot be disabled.
    Other,
}

/// The user behind a role's session. It may belong to any tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRef {
    /// Its tenant.
    pub account: AccountId,
    /// Its id.
    pub id: EntityId,
    /// The last revocation of its role sessions before this one began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_revocation: Option<UnixMillis>,
}

/// The source of a session's rights. The session ends when its source is deleted or disabled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SessionOrigin {
    /// AssumeRole and AssumeRoleWithWebIdentity.
    Role {
        /// The role.
        role: EntityId,
        /// The session's name.
        name: String,
    },
    /// GetSessionToken, and AssumeRole without a role: the owner of this key.
    Key(SourceKey),
    /// GetFederationToken: a named guest of the owner of this key.
    Federated {
        /// The key that asked.
        key: SourceKey,
        /// The guest's name.
        name: String,
    },
    /// AssumeRoleWithLDAPIdentity: a user of the directory, with the policies of these groups.
    Directory {
        /// The user's name.
        name: String,
        /// The tenant's groups that the user's groups mapped to.
        groups: Vec<EntityId>,
    },
    /// Format 3: a user who has signed in to the console with a password.
    Password {
        /// The user.
        user: EntityId,
        /// The salt of that password. The next password has another, which ends the session.
        salt: String,
    },
}

impl SessionOrigin {
    /// The long-term key whose rights the session derives from.
    pub fn source_key(&self) -> Option<&SourceKey> {
        match self {
            Self::Key(key) | Self::Federated { key, .. } => Some(key),
            Self::Role { .. } | Self::Directory { .. } | Self::Password { .. } => None,
        }
    }
}

/// The long-term key that asked for a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceKey {
    /// A key of the configuration. The code that opens the token checks that it is still there.
    Configured(AccessKeyId),
    /// A key of the records. The gate checks that it is still enabled.
    Recorded(AccessKeyId),
}

/// The policies that narrow a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionPolicies {
    /// The text of the inline policy.
    pub inline: Option<String>,
    /// The managed policies.
    pub attached: Vec<PolicyRef>,
}
