//! The login of a browser: a temporary key in a cookie that scripts cannot read.

use serde::Serialize;
use tenancy::{AccessKey, Secret};
use types::UnixMillis;

use crate::problem::Problem;
use crate::visit::Visit;

/// A verified login.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) key: AccessKey,
    pub(crate) token: Secret,
    pub(crate) who: SignedInUser,
}

/// The value `who` of templates.
#[derive(Clone, Serialize)]
pub(crate) struct SignedInUser {
    /// A short name, such as `root` or `alice`.
    pub(crate) name: String,
    pub(crate) arn: String,
    /// The name of the IAM user; `None` for root, roles and LDAP.
    pub(crate) user: Option<String>,
    /// The tenant's name, or else its account id.
    pub(crate) tenant: String,
    pub(crate) account: String,
    pub(crate) is_operator: bool,
    pub(crate) expires_at: UnixMillis,
}

/// Returns `None` without a cookie, and for a login that has ended.
pub(crate) async fn recognise(_visit: &Visit) -> Result<Option<Login>, Problem> {
    Ok(None)
}
