//! The reports of decisions, failed authentications and operators' changes. The crate `audit` writes the reports down.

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

/// A rule that refuses a request without a decision of the gate, or after its allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusingRule {
    /// The caller is revoked, disabled or expired, and the call needs no permission.
    Revoked,
    /// The action would let a credential escape its policy or its expiry.
    LimitedKey,
    /// The action is for operators.
    NoOperator,
    /// The resource belongs to this tenant, and no policy can grant the action to another.
    OtherTenant(types::AccountId),
}

impl RefusingRule {
    pub(crate) fn reason(self) -> Reason<'static> {
        Reason::Rule(match self {
            Self::Revoked => "the key, user or role was revoked or disabled",
            Self::LimitedKey => "a key with limits cannot issue or change credentials",
            Self::NoOperator => "the caller is no operator",
            Self::OtherTenant(_) => "no policy can grant this action to another tenant",
        })
    }
}

/// A request whose sender did not prove its identity.
#[derive(Clone, Copy, Debug)]
pub struct AuthenticationFailure<'a> {
    /// The API, such as `s3`.
    pub service: &'a str,
    /// The operation, as far as the request showed it.
    pub operation: &'a str,
    /// The key that the request named, if it exists. The name of an unknown key may be a misplaced secret.
    pub access_key: Option<&'a AccessKeyId>,
    /// The code of the error in the reply.
    pub code: &'a str,
    /// The request's id, source and time.
    pub context: &'a RequestContext,
}

/// An operator's attempt to change the cluster.
#[derive(Clone, Copy, Debug)]
pub struct ChangeEvent<'a> {
    /// The operator's credential or channel, such as `admin-token` or `control-socket`.
    pub operator: &'a str,
    /// The operation's name.
    pub operation: &'a str,
    /// The names that it acts on; never a secret or a whole request.
    pub target: &'a str,
    /// The request's id, source and time.
    pub context: &'a RequestContext,
    /// The code of its error; `None` when it succeeded.
    pub error: Option<&'a str>,
}

/// The receiver of the reports. Each method runs on the request's thread, and must not wait.
pub trait AuditSink: Send + Sync + 'static {
    /// Takes one decision of the gate.
    fn record(&self, event: &AuditEvent<'_>);

    /// Takes one failed authentication.
    fn record_failure(&self, _failure: &AuthenticationFailure<'_>) {}

    /// Takes one change by an operator.
    fn record_change(&self, _change: &ChangeEvent<'_>) {}
}
