//! The errors of STS.

use federation::{LdapError, OidcError};
use kv::KvError;
use tenancy::policy::PolicyError;
use tenancy::{IssueError, Refusal};

/// A session was not issued.
#[derive(Debug, thiserror::Error)]
pub enum StsError {
    /// A parameter is outside its limits.
    #[error("{0}")]
    Validation(String),
    /// The session policy cannot be parsed.
    #[error(transparent)]
    MalformedPolicy(#[from] PolicyError),
    /// The caller may not have this session.
    #[error("{0}")]
    AccessDenied(String),
    /// The caller's key, user or role was revoked, or its user is disabled.
    #[error("The security token included in the request is invalid.")]
    Revoked,
    /// The tenant has no provider with this URL.
    #[error("No OpenIDConnect provider found in your account for {0}")]
    UnknownProvider(String),
    /// The web identity token proves nothing.
    #[error(transparent)]
    Oidc(#[from] OidcError),
    /// The directory did not accept the user.
    #[error(transparent)]
    Ldap(#[from] LdapError),
    /// The token cannot be sealed.
    #[error(transparent)]
    Issue(#[from] IssueError),
    /// A program of format 1 would refuse the token.
    #[error(
        "Temporary keys need format 2: when all machines run this version, run `undercroft upgrade finalize`"
    )]
    NeedsFormat2,
    /// The store did not answer.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl StsError {
    /// `denial`, unless the gate could not decide.
    pub(super) fn of(refusal: Refusal, denial: Self) -> Self {
        match refusal {
            Refusal::Kv(error) => Self::Kv(error),
            _ => denial,
        }
    }
}
