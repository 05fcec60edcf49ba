//! The errors of IAM's operations. Where AWS has the same error, the message has its words.

use kv::KvError;
use tenancy::access_keys::AccessKeyError;
use tenancy::identity::StorePolicyError;
use tenancy::policy::PolicyError;
use tenancy::site::NotPrimary;
use types::ErrorKind;

/// The reason for which an operation changed nothing.
#[derive(Debug, thiserror::Error)]
pub enum IamError {
    /// The caller may not do this. The message is the same whether or not the entity exists.
    #[error("{0}")]
    Denied(String),
    /// The caller is a session of GetSessionToken or GetFederationToken.
    #[error(
        "The security token included in the request is invalid: sessions of GetSessionToken and GetFederationToken cannot call IAM."
    )]
    SessionRefused,
    /// The entity, policy, version or key does not exist.
    #[error("{0}")]
    NoSuchEntity(String),
    /// The name is taken.
    #[error("{0}")]
    AlreadyExists(String),
    /// The entity has dependents.
    #[error("{0}")]
    DeleteConflict(String),
    /// The change would exceed one of [`crate::quotas`].
    #[error("{0}")]
    LimitExceeded(String),
    /// A value has the wrong length, range or characters.
    #[error("{0}")]
    Validation(String),
    /// The values are well-formed but unusable.
    #[error("{0}")]
    InvalidInput(String),
    /// A policy cannot be parsed, or names a principal that does not exist.
    #[error(transparent)]
    MalformedPolicy(#[from] PolicyError),
    /// The cluster still uses format 1.
    #[error("Users, roles and policies need format 2: run `undercroft upgrade finalize` first.")]
    NeedsFormat2,
    /// The cluster still uses format 2.
    #[error(
        "Passwords, operators and chosen keys need format 3: run `undercroft upgrade finalize` first."
    )]
    NeedsFormat3,
    /// A new password is too short or too long.
    #[error("{0}")]
    PasswordPolicy(String),
    /// The old password of a change is wrong.
    #[error("The old password was incorrect.")]
    WrongPassword,
    /// The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// The store failed.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl IamError {
    /// The caller's next step.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Denied(_) | Self::SessionRefused | Self::WrongPassword => ErrorKind::Denied,
            Self::NoSuchEntity(_) => ErrorKind::NotFound,
            Self::AlreadyExists(_)
            | Self::DeleteConflict(_)
            | Self::LimitExceeded(_)
            | Self::NeedsFormat2
            | Self::NeedsFormat3 => ErrorKind::Conflict,
            Self::Validation(_)
            | Self::PasswordPolicy(_)
            | Self::InvalidInput(_)
            | Self::MalformedPolicy(_) => ErrorKind::Invalid,
            Self::Unavailable(_) => ErrorKind::Unavailable,
            Self::Kv(error) => error.kind(),
        }
    }
}

impl From<kv::Contended> for IamError {
    fn from(_: kv::Contended) -> Self {
        Self::Unavailable(
            "Other requests keep changing this tenant's identities: try again.".into(),
        )
    }
}

impl From<NotPrimary> for IamError {
    fn from(refusal: NotPrimary) -> Self {
        let message = refusal.to_string();
        if refusal.is_temporary() { Self::Unavailable(message) } else { Self::Denied(message) }
    }
}

impl From<StorePolicyError> for IamError {
    fn from(error: StorePolicyError) -> Self {
        match error {
            StorePolicyError::Invalid(error) => error.into(),
            StorePolicyError::Kv(error) => error.into(),
        }
    }
}

impl From<AccessKeyError> for IamError {
    fn from(error: AccessKeyError) -> Self {
        match error {
            AccessKeyError::Unknown(id) => Self::no_key(id.as_str()),
            AccessKeyError::NoAccount(_) => Self::NoSuchEntity(error.to_string()),
            AccessKeyError::Unusable(_) => Self::Validation(error.to_string()),
            AccessKeyError::Taken(_) => Self::AlreadyExists(error.to_string()),
            AccessKeyError::NoKeyring | AccessKeyError::Contended => {
                Self::Unavailable(error.to_string())
            }
            AccessKeyError::Kv(error) => error.into(),
        }
    }
}

impl IamError {
    pub(crate) fn no_key(id: &str) -> Self {
        Self::NoSuchEntity(format!("The Access Key with id {id} cannot be found."))
    }
}
