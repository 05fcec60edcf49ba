//! A caller as policies see it.

use std::fmt;

use runtime::Entropy;
use serde::{Deserialize, Serialize};
use types::{AccountId, UnixMillis};

/// The id of a user, group, role or managed policy. Unlike a name, it is never reused.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EntityId(String);

impl EntityId {
    /// A new id of 21 characters, of which `prefix` gives the first four.
    pub fn random(prefix: &str, entropy: &dyn Entropy) -> Self {
        Self(format!("{prefix}{}", crate::random::capitals(entropy, 17)))
    }

    /// The id of the built-in policy of this name.
    pub fn of_canned_policy(name: &str) -> Self {
        Self(format!("ANPA{:0<17}", name.to_ascii_uppercase()))
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for EntityId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The names of a user or a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntityName {
    /// Its unique id.
    pub id: EntityId,
    /// Its name, without the path.
    pub name: String,
    /// `arn:aws:iam::ACCOUNT:user/PATH/NAME`, or the same with `role`.
    pub arn: String,
}

/// The kinds of callers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubjectKind {
    /// A request without a signature.
    Anonymous,
    /// A part of the server that acts under a service principal, such as `logging.s3.amazonaws.com`.
    Service(&'static str),
    /// The holder of a token of the OIDC provider with this ARN. Only trust policies see it.
    WebIdentity(String),
    /// The root of an account, or a session that it narrowed.
    Root,
    /// A user, or a session that it narrowed.
    User(EntityName),
    /// A session of a role.
    RoleSession {
        /// The role.
        role: EntityName,
        /// The session's name.
        name: String,
    },
    /// A session of GetFederationToken or of an LDAP user.
    Federated {
        /// The federated user's name.
        name: String,
        /// The user that asked for the token; `None` for root and for LDAP.
        issuer: Option<EntityName>,
        /// Whether root asked for the token.
        is_of_root: bool,
    },
}

/// A caller with everything that a condition may ask about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// `None` for anonymous callers, services and web identities.
    pub account: Option<AccountId>,
    /// Its kind and names.
    pub kind: SubjectKind,
    /// `aws:PrincipalTag`: the tags of the user or role, overridden by those of the session.
    pub tags: Vec<(String, String)>,
    /// `aws:TokenIssueTime`; only sessions have it.
    pub token_issued_at: Option<UnixMillis>,
    /// Further condition keys of a session, such as `idp.example.com:sub` and `aws:SourceIdentity`. A key may repeat.
    pub claims: Vec<(String, String)>,
}

impl Subject {
    /// A subject without tags or session.
    pub fn new(account: Option<AccountId>, kind: SubjectKind) -> Self {
        Self { account, kind, tags: Vec::new(), token_issued_at: None, claims: Vec::new() }
    }

    /// `aws:userid`, and the `UserId` of GetCallerIdentity.
    pub fn user_id(&self) -> String {
        let account = self.account_text();
        match &self.kind {
            SubjectKind::Root => account,
            SubjectKind::User(user) => user.id.to_string(),
            SubjectKind::RoleSession { role, name } => format!("{}:{name}", role.id),
            SubjectKind::Federated { name, .. } => format!("{account}:{name}"),
            SubjectKind::Anonymous | SubjectKind::Service(_) | SubjectKind::WebIdentity(_) => {
                self.to_string()
            }
        }
    }

    fn account_text(&self) -> String {
        self.account.map(|account| account.to_string()).unwrap_or_default()
    }
}

/// The caller's ARN, as GetCallerIdentity and the audit log show it.
impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            SubjectKind::Anonymous => f.write_str("anonymous"),
            SubjectKind::Service(name) => f.write_str(name),
            SubjectKind::WebIdentity(provider) => f.write_str(provider),
            SubjectKind::Root => write!(f, "arn:aws:iam::{}:root", self.account_text()),
            SubjectKind::User(user) => f.write_str(&user.arn),
            SubjectKind::RoleSession { role, name } => {
                write!(f, "arn:aws:sts::{}:assumed-role/{}/{name}", self.account_text(), role.name)
            }
            SubjectKind::Federated { name, .. } => {
                write!(f, "arn:aws:sts::{}:federated-user/{name}", self.account_text())
            }
        }
    }
}
