//! The logins of the console: sessions that have exactly the rights of the key or user that signed in.
//!
//! Only signing out writes a record, `/ended-logins/{expiry}/{key}`. The gate does not read it, so links that a login has shared go on.

use federation::{SignOnProvider, WebToken};
use kv::{Batch, Direction, Key, KeyRange, KvError, Write, commit_known, control};
use runtime::Claimant;
use serde::Serialize;
use tenancy::account::{self, Tenant};
use tenancy::identity::{self, Session, SessionOrigin, User, find_named, operator_key};
use tenancy::policy::{KeyValues, Subject, SubjectKind};
use tenancy::{CredentialKind, Principal, RequestContext, formats};
use types::{AccountId, TenantName, UnixMillis};

use super::own_rights::source_key;
use super::request::HOUR_SECONDS;
use super::{IssuedSession, RoleRequest, SessionDraft, SessionRequest, StsError};
use crate::{Actor, Iam, IamError};

const LOGIN_SECONDS: u32 = 12 * HOUR_SECONDS;
/// Each sign-out deletes up to this many records of logins that have expired since.
const SWEPT_AT_ONCE: usize = 16;

/// A password gave no login.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// The client must not learn which of the three is wrong.
    #[error("the tenant, user or password is wrong")]
    Rejected,
    /// The password is right, and its user must choose another.
    #[error("the user must choose a new password")]
    NeedsReset,
    /// The new password is refused, or the server is busy.
    #[error(transparent)]
    Iam(#[from] IamError),
    /// The session was not issued.
    #[error(transparent)]
    Sts(#[from] StsError),
}

impl From<KvError> for LoginError {
    fn from(error: KvError) -> Self {
        Self::Iam(error.into())
    }
}

/// A login that has not ended.
#[derive(Clone, Debug)]
pub struct LoginState {
    /// Its identity as of now.
    pub subject: Subject,
    /// The name of its tenant.
    pub tenant: Option<TenantName>,
    /// Whether its root, user or role, or one of its groups, is an operator.
    pub is_operator: bool,
    /// Whether its user has a password.
    pub has_password: bool,
    /// The end of its life.
    pub expires_at: UnixMillis,
}

#[derive(Serialize)]
struct EndedLogin {
    v: u32,
}

fn request() -> SessionRequest {
    SessionRequest { duration_seconds: Some(LOGIN_SECONDS), is_login: true, ..Default::default() }
}

fn login_of(principal: &Principal) -> Option<&Session> {
    let CredentialKind::Temporary(session) = &principal.credential else { return None };
    session.is_login.then_some(&**session)
}

fn sortable(time: UnixMillis) -> String {
    format!("{:020}", time.0)
}

fn ended_key(principal: &Principal, login: &Session) -> Result<Key, KvError> {
    Ok(control::ENDED_LOGIN.key(&[&sortable(login.expires_at), &principal.access_key])?)
}

/// A claim as the name of a role's session.
fn session_name(claim: &str) -> String {
    let fit =
        |it: char| if it.is_ascii_alphanumeric() || "+=,.@_-".contains(it) { it } else { '-' };
    format!("{:-<2}", claim.chars().map(fit).take(64).collect::<String>())
}

impl Iam {
    /// Whether the operator has configured an LDAP directory.
    pub fn has_directory(&self) -> bool {
        self.federation.as_ref().is_some_and(|federation| federation.ldap.is_some())
    }

    /// The OIDC provider that the operator has configured for the console.
    pub fn sign_on_provider(&self) -> Option<&SignOnProvider> {
        self.federation.as_deref().and_then(|federation| federation.sign_on.as_ref())
    }

    /// A login for a long-term key whose secret the caller has verified.
    #[runtime::boxed]
    pub async fn login_with_key(&self, key: &Principal) -> Result<IssuedSession, StsError> {
        let origin = SessionOrigin::Key(source_key(key, "the console")?);
        if self.is_limited(key).await? {
            let message = "A key with a policy or an expiry of its own cannot sign in.";
            return Err(StsError::AccessDenied(message.to_owned()));
        }
        self.issue(SessionDraft::new(key.account, origin, LOGIN_SECONDS), &request()).await
    }

    /// A login for a user's password. `replacement` counts only if the password needs a reset. The caller paces the attempts.
    #[runtime::boxed]
    pub async fn login_with_password(
        &self,
        (tenant, name): (&Tenant, &str),
        password: &str,
        replacement: Option<&str>,
    ) -> Result<IssuedSession, LoginError> {
        let account = match tenant {
            Tenant::Number(number) => Some(*number),
            Tenant::Name(name) => account::named(&*self.kv, name).await?,
        };
        let user = match account {
            Some(account) => find_named::<User>(&*self.kv, account, name).await?,
            None => None,
        };
        let profile = user.as_ref().and_then(|user| user.password.as_ref());
        let is_right = self.hasher.is_right(Claimant::Anonymous, profile, password).await?;
        let (Some(account), Some(user), Some(profile), true) = (account, &user, profile, is_right)
        else {
            return Err(LoginError::Rejected);
        };
        let origin =
            SessionOrigin::Password { user: user.head.id.clone(), salt: profile.salt.clone() };
        // This refuses a disabled user, before it can replace its password.
        let issued =
            self.issue(SessionDraft::new(account, origin, LOGIN_SECONDS), &request()).await?;
        if profile.needs_reset {
            let new = replacement.ok_or(LoginError::NeedsReset)?;
            self.replace_password(&Actor::Operator(account), user, password, new).await?;
            return Box::pin(self.login_with_password((tenant, name), new, None)).await;
        }
        Ok(issued)
    }

    /// A login for a user of the directory. The caller paces the attempts.
    #[runtime::boxed]
    pub async fn login_with_directory(
        &self,
        name: &str,
        password: &str,
    ) -> Result<IssuedSession, StsError> {
        self.assume_role_with_ldap_identity(name, password, &request()).await
    }

    /// A login as the first of `roles` that trusts an ID token.
    #[runtime::boxed]
    pub async fn login_with_token(
        &self,
        circumstances: (&RequestContext, &KeyValues),
        token: &str,
        roles: &[String],
    ) -> Result<IssuedSession, StsError> {
        let parsed = WebToken::parse(token)?;
        let name =
            ["preferred_username", "email", "sub"].into_iter().find_map(|it| parsed.text(it));
        for role in roles {
            let asked = RoleRequest {
                role_arn: Some(role.clone()),
                session_name: Some(session_name(name.unwrap_or_default())),
                session: request(),
                ..RoleRequest::default()
            };
            match self.assume_role_with_web_identity(circumstances, token, asked).await {
                Err(StsError::AccessDenied(_)) => {}
                other => return other.map(|session| session.issued),
            }
        }
        let message = "No role of the console accepts you. Ask an operator for access.";
        Err(StsError::AccessDenied(message.to_owned()))
    }

    /// `None` for a key that is no login, and for a login that has ended.
    #[runtime::boxed]
    pub async fn login_state(&self, principal: &Principal) -> Result<Option<LoginState>, IamError> {
        let Some(login) = login_of(principal) else { return Ok(None) };
        let subject = match self.caller_identity(principal).await {
            Ok(subject) => subject,
            Err(StsError::Kv(error)) => return Err(error.into()),
            Err(_) => return Ok(None),
        };
        let (operator_keys, has_password) =
            self.operator_keys(principal.account, Some(&login.origin), &subject).await?;
        let keys = [vec![ended_key(principal, login)?], operator_keys].concat();
        let mut found = self.kv.multi_get(&keys).await?.into_iter();
        if found.next().flatten().is_some() {
            return Ok(None);
        }
        let is_operator = found.any(|record| record.is_some());
        let tenant = account::find(&*self.kv, principal.account).await?;
        let (tenant, expires_at) = (tenant.and_then(|(it, _)| it.name), login.expires_at);
        Ok(Some(LoginState { subject, tenant, is_operator, has_password, expires_at }))
    }

    /// Whether a long-term key without limits belongs to an operator. The root of `trusted` counts as one.
    #[runtime::boxed]
    pub async fn is_operator(
        &self,
        key: &Principal,
        trusted: Option<AccountId>,
    ) -> Result<bool, IamError> {
        if matches!(key.credential, CredentialKind::Temporary(_)) || self.is_limited(key).await? {
            return Ok(false);
        }
        let subject = match self.caller_identity(key).await {
            Ok(subject) => subject,
            Err(StsError::Kv(error)) => return Err(error.into()),
            Err(_) => return Ok(false),
        };
        if subject.kind == SubjectKind::Root && trusted == Some(key.account) {
            return Ok(true);
        }
        let (keys, _) = self.operator_keys(key.account, None, &subject).await?;
        Ok(!keys.is_empty() && self.kv.multi_get(&keys).await?.iter().any(Option::is_some))
    }

    /// The records of which one makes a login an operator's, and whether its user has a password.
    async fn operator_keys(
        &self,
        account: AccountId,
        origin: Option<&SessionOrigin>,
        subject: &Subject,
    ) -> Result<(Vec<Key>, bool), KvError> {
        let (ids, has_password) = match (&subject.kind, origin) {
            (SubjectKind::Root, _) => return Ok((vec![operator_key(account, None)?], false)),
            (SubjectKind::User(user), _) => {
                let user = identity::find::<User>(&*self.kv, account, &user.id).await?;
                let of = |it: User| ([it.groups, vec![it.head.id]].concat(), it.password.is_some());
                user.map(of).unwrap_or_default()
            }
            (_, Some(SessionOrigin::Role { role, .. })) => (vec![role.clone()], false),
            (_, Some(SessionOrigin::Directory { groups, .. })) => (groups.clone(), false),
            _ => (Vec::new(), false),
        };
        let keys = ids.iter().map(|id| operator_key(account, Some(id)));
        Ok((keys.collect::<Result<_, _>>()?, has_password))
    }

    /// Ends a login on all machines. Before format 3 it does nothing.
    #[runtime::boxed]
    pub async fn end_login(&self, principal: &Principal) -> Result<(), IamError> {
        let Some(login) = login_of(principal) else { return Ok(()) };
        if !formats::is_format_3(&*self.kv).await? {
            return Ok(());
        }
        let prefix = |parts: &[&dyn std::fmt::Display]| control::ENDED_LOGIN.prefix(parts);
        let all = KeyRange::prefix(&prefix(&[]).map_err(KvError::from)?);
        let now = prefix(&[&sortable(self.runtime.clock.certain())]).map_err(KvError::from)?;
        let mut batch = Batch::default();
        let oldest = self.kv.scan(&all, SWEPT_AT_ONCE, Direction::Forward).await?.entries;
        let own = ended_key(principal, login)?;
        for expired in oldest.into_iter().filter(|entry| entry.key < now && entry.key != own) {
            batch.write(Write::Delete(expired.key));
        }
        batch.put(own, control::encode(&EndedLogin { v: control::FORMAT_VERSION })?);
        let committed = commit_known(&*self.kv, (self.writer)(), batch).await?;
        committed.map(drop).ok_or_else(|| kv::Contended.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_claim_gives_a_valid_session_name() {
        for (claim, name) in [("ada@example.com", "ada@example.com"), ("7", "7-"), ("a/ü*", "a---")]
        {
            assert_eq!(session_name(claim), name);
        }
        assert_eq!(session_name(&"x".repeat(255)).len(), 64);
    }
}
