//! Operations on the identities of a tenant, one module a noun. They run through the crate `iam`, like the calls of the IAM API, with
//! the operator as the actor.

/// Defines operations on one tenant's identities. Each gets the field `tenant`, has `name` in its path, and runs its own `perform`.
macro_rules! tenant_operations {
    ($($(#[$doc:meta])* $operation:ident($name:literal) -> $reply:ty {
        $($(#[$attribute:meta])* $field:ident: $kind:ty,)*
    })*) => {$(
        $(#[$doc])*
        #[derive(Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        pub struct $operation {
            $($(#[$attribute])* pub $field: $kind,)*
            /// The tenant's name or account number; the root account by default.
            pub tenant: Option<String>,
        }

        impl crate::Operation for $operation {
            const NAME: &'static str = $name;
            const PATH_FIELD: &'static str = "name";
            type Reply = $reply;
            type Error = super::IdentityError;

            async fn run(
                self,
                control: &crate::Control,
                _: &crate::Progress,
            ) -> Result<Self::Reply, Self::Error> {
                let scope = super::TenantScope::open(control, self.tenant.as_deref()).await?;
                Box::pin(self.perform(scope)).await
            }
        }
    )*};
}

mod actions;
pub mod attachments;
pub mod explain;
pub mod groups;
pub mod keys;
pub mod operators;
pub mod policies;
pub mod providers;
pub mod roles;
mod scope;
pub mod trust;
pub mod users;
pub mod warnings;

use iam::IamError;
use kv::KvError;
use types::ErrorKind;

pub(crate) use scope::TenantScope;
pub use scope::{IdentityInfo, RemovedIdentity};

use crate::operation::OperationError;
use crate::tenants::TenantsError;

/// An operation on identities failed.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The tenant was not found.
    #[error(transparent)]
    Tenant(#[from] TenantsError),
    /// A rule of IAM refused it.
    #[error(transparent)]
    Iam(#[from] IamError),
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
    /// An argument is wrong.
    #[error("{0}")]
    Invalid(String),
    /// An argument names something that does not exist.
    #[error("{0}")]
    Unknown(String),
    /// Something else must be removed first.
    #[error("{0}")]
    InUse(String),
}

impl OperationError for IdentityError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Tenant(error) => error.kind(),
            Self::Iam(error) => error.kind(),
            Self::Store(error) => error.kind(),
            Self::Invalid(_) => ErrorKind::Invalid,
            Self::Unknown(_) => ErrorKind::NotFound,
            Self::InUse(_) => ErrorKind::Conflict,
        }
    }
}

type IdentityResult<T> = Result<T, IdentityError>;
