//! STS: decides who gets which session, and has its token sealed. A session has no record.
//!
//! A session stores only its origin and its narrowing, and the gate derives its rights on each request. So nothing here grants a right
//! that a later change to a policy cannot take back.

mod directory;
mod error;
pub(crate) mod logins;
mod own_rights;
mod request;
mod roles;

use federation::Federation;
pub use federation::{LdapError, OidcError};
use tenancy::audit::RefusingRule;
use tenancy::identity::{
    Entity as _, ManagedPolicy, PolicyRef, RoleCaller, Session, SessionOrigin, SessionPolicies,
    canned, find_named,
};
use tenancy::policy::Subject;
use tenancy::{Principal, RequestContext, SessionKey, formats};
use types::{AccountId, UnixMillis};

pub use self::error::StsError;
pub use self::logins::{LoginError, LoginState};
pub use self::request::{RoleRequest, SessionRequest, SessionTags};
pub use self::roles::WebSession;
use crate::{Iam, confinement};

/// A new session.
#[derive(Debug)]
pub struct IssuedSession {
    /// Its key and token.
    pub credentials: SessionKey,
    /// The end of its life.
    pub expires_at: UnixMillis,
    /// Its identity, as policies see it.
    pub subject: Subject,
}

impl IssuedSession {
    /// The source identity, if the session has one.
    pub fn source_identity(&self) -> Option<&str> {
        roles::claim(&self.subject.claims, roles::SOURCE_IDENTITY).next()
    }
}

/// The parts of a session that depend on the operation.
struct SessionDraft {
    account: AccountId,
    origin: SessionOrigin,
    seconds: u32,
    tags: Vec<(String, String)>,
    claims: Vec<(String, String)>,
    assumed_by: Option<RoleCaller>,
    /// Cuts `seconds` short.
    ends_by: Option<UnixMillis>,
}

impl SessionDraft {
    fn new(account: AccountId, origin: SessionOrigin, seconds: u32) -> Self {
        Self {
            account,
            origin,
            seconds,
            tags: Vec::new(),
            claims: Vec::new(),
            assumed_by: None,
            ends_by: None,
        }
    }
}

impl Iam {
    /// GetCallerIdentity, which needs no permission.
    ///
    /// # Errors
    /// The caller's key, user or role was revoked, its user is disabled, or it has expired.
    #[runtime::boxed]
    pub async fn caller_identity(&self, caller: &Principal) -> Result<Subject, StsError> {
        let subject = self.gate.subject(caller, self.runtime.clock.now()).await;
        subject.map_err(|refusal| StsError::of(refusal, StsError::Revoked))
    }

    /// Reports to the audit log that `action` has issued this session.
    pub fn report_session(&self, issued: &IssuedSession, action: &str, context: &RequestContext) {
        self.gate.report_session((&issued.credentials.key, &issued.subject), action, context);
    }

    /// Reports to the audit log that `action` has ended with [`StsError::Revoked`].
    #[runtime::boxed]
    pub async fn report_revoked(&self, caller: &Principal, action: &str, context: &RequestContext) {
        self.gate.report_refusal(caller, context, action, "*", RefusingRule::Revoked).await;
    }

    fn federation(&self) -> Result<&Federation, StsError> {
        let message = "This server has no source of federated identities";
        self.federation.as_deref().ok_or_else(|| StsError::AccessDenied(message.to_owned()))
    }

    /// Issues a session that the caller has been authorised for.
    async fn issue(
        &self,
        SessionDraft { account, origin, seconds, tags, claims, assumed_by, ends_by }: SessionDraft,
        request: &SessionRequest,
    ) -> Result<IssuedSession, StsError> {
        if !formats::is_format_2(&*self.kv).await? {
            return Err(StsError::NeedsFormat2);
        }
        let mut policies = SessionPolicies { inline: request.policy.clone(), attached: Vec::new() };
        for arn in &request.policy_arns {
            policies.attached.push(self.session_policy(account, arn).await?);
        }
        let policies = request.is_narrowed().then_some(policies);
        let issued_at = self.runtime.clock.now();
        let expires_at = UnixMillis((issued_at.seconds() + u64::from(seconds)) * 1000);
        let limits = [confinement::claimed_expiry(&claims), ends_by];
        let expires_at = limits.into_iter().flatten().fold(expires_at, Ord::min);
        let session = Session {
            key_generation: None,
            assumed_by,
            is_login: request.is_login,
            origin,
            issued_at,
            expires_at,
            policies,
            tags,
            claims,
        };
        let credentials = self.access_keys.issue_session(account, session).await??;
        let subject = self.caller_identity(&credentials.key.principal()).await?;
        Ok(IssuedSession { credentials, expires_at, subject })
    }

    async fn session_policy(&self, account: AccountId, arn: &str) -> Result<PolicyRef, StsError> {
        let name = arn.rsplit('/').next().unwrap_or_default();
        if let Some(policy) = canned::find(name).filter(|policy| policy.arn() == arn) {
            if policy.needs_format_4() && !formats::is_format_4(&*self.kv).await? {
                return Err(StsError::Validation(crate::transaction::needs_format_4(name)));
            }
            return Ok(PolicyRef::Canned(name.to_owned()));
        }
        match find_named::<ManagedPolicy>(&*self.kv, account, name).await? {
            Some(policy) if policy.arn(account) == arn => Ok(PolicyRef::Managed(policy.head.id)),
            _ => Err(StsError::Validation(format!(
                "PolicyArns names {arn}, which is no policy of the session's account"
            ))),
        }
    }
}
