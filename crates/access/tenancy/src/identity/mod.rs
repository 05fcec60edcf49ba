//! The records of a tenant's identities: users, groups, roles and managed policies, and the sessions that derive from them.
//!
//! The revision of a tenant's own record is its *identity revision*. Every change to an identity or a key rewrites that record
//! ([`IdentityRevision`]), and the gate reads it with each request, so no cached permission outlives a change.
//!
//! Not here: the rules of IAM's operations, which the crate `iam` has.

mod author;
pub mod canned;
mod entities;
mod operator;
mod provider;
mod revision;
mod revocation;
mod session;
mod shown_policy;
mod stored_policy;

pub use author::AuthorIdentity;
pub(crate) use author::{AuthorKey, RightsHolder, SessionTerms};
pub use entities::{
    DISABLING_DOCUMENT, DISABLING_POLICY, Entity, EntityHead, Group, LoginProfile, ManagedPolicy,
    NameEntry, PolicyRef, PolicySet, PolicyVersion, Role, User, find, find_named, name_in_key,
    name_key, record_key,
};
pub use operator::operator_key;
pub use provider::OidcProvider;
pub use revision::{IdentityRevision, join_changes};
pub use revocation::revoke_role_sessions;
pub use session::{
    RoleCaller, SESSION_MAX_SECONDS, Session, SessionOrigin, SessionPolicies, SourceKey, UserRef,
};
pub use stored_policy::{StorePolicyError, StoredPolicy};
