//! The gate's report of each decision. The crate `audit` writes the reports down.

use types::{AccessKeyId, AccountId};

use crate::policy::{Reason, RequestContext, Subject};

/// One final decision. It holds no secret.
#[derive(Clone, Copy, Debug)]
pub struct AuditEvent<'a> {
    /// The caller; `None` when its key or role was revoked.
    pub subject: Option<&'a Subject>,
    /// The key that signed.
    pub access_key: Option<&'a AccessKeyId>,
    /// The action's name.
    pub action: &'a str,
    /// The resource's ARN.
    pub resource: &'a str,
    /// The account that owns the resource.
    pub owner: AccountId,
    /// The request's id, source and time.
    pub context: &'a RequestContext,
    /// The decision.
    pub is_allowed: bool,
    /// Its cause.
    pub reason: Reason<'a>,
}

/// The receiver of a gate's decisions.
pub trait AuditSink: Send + Sync + 'static {
    /// Takes one decision on the request's thread, and must not wait.
    fn record(&self, event: &AuditEvent<'_>);
}
