//! The configuration of the face, and the inputs of one operation.

use std::sync::Arc;

use futures::future::BoxFuture;
use iam::{Actor, Iam};
use runtime::Runtime;
use tenancy::policy::KeyValues;
use tenancy::{Credentials, Principal, RequestContext};

use crate::error::{ApiError, ApiResult};
use crate::params::Params;
use crate::xml::Xml;

/// The handles and settings of the IAM and STS face.
pub struct IamConfig {
    /// The identity engine.
    pub iam: Iam,
    /// The access keys that may sign.
    pub credentials: Credentials,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// The region that the last use of a key reports. Requests may be signed for any region.
    pub region: String,
    /// The base domains of S3's virtual-host style. An unsigned request to a bucket's host belongs to S3.
    pub domains: Vec<String>,
    /// MinIO's dialect: AssumeRole ignores a `RoleArn` that is not of the caller's tenant or another one here.
    pub ignores_foreign_roles: bool,
}

/// An admitted request.
pub(crate) struct Call {
    pub(crate) config: Arc<IamConfig>,
    pub(crate) operation: &'static str,
    /// `None` only for an unsigned operation.
    pub(crate) principal: Option<Principal>,
    pub(crate) context: RequestContext,
    /// The condition keys of its headers.
    pub(crate) client: KeyValues,
    pub(crate) params: Params,
    /// For the operations that check a password or a token themselves.
    pub(crate) pacer: front::GuessPacer,
}

impl Call {
    pub(crate) fn principal(&self) -> ApiResult<&Principal> {
        self.principal.as_ref().ok_or_else(ApiError::unsigned)
    }

    pub(crate) fn actor(&self) -> ApiResult<Actor> {
        Ok(Actor::Signed {
            principal: self.principal()?.clone(),
            context: self.context,
            client: self.client.clone(),
        })
    }

    pub(crate) fn iam(&self) -> &Iam {
        &self.config.iam
    }
}

/// Runs an operation, and returns the content of its result.
pub(crate) type Handler = for<'a> fn(&'a Call) -> BoxFuture<'a, ApiResult<Xml>>;

/// An entry in a service's list of operations.
pub(crate) struct Operation {
    pub(crate) name: &'static str,
    pub(crate) needs_signature: bool,
    pub(crate) run: Handler,
}

impl Operation {
    pub(crate) const fn signed(name: &'static str, run: Handler) -> Self {
        Self { name, needs_signature: true, run }
    }

    /// An operation whose parameters carry the caller's proof.
    pub(crate) const fn unsigned(name: &'static str, run: Handler) -> Self {
        Self { name, needs_signature: false, run }
    }
}
