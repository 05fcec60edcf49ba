//! Sessions of roles: AssumeRole and AssumeRoleWithWebIdentity. The gate decides on the role's trust policy.

use federation::WebToken;
use tenancy::action::Action;
use tenancy::action::sts::{AssumeRole, AssumeRoleWithWebIdentity, SetSourceIdentity, TagSession};
use tenancy::identity::{
    Entity as _, OidcProvider, Role, RoleCaller, Session, SessionOrigin, UserRef, find_named,
};
use tenancy::policy::{KeyValues, Subject, SubjectKind};
use tenancy::{Caller, CredentialKind, IamResource, Principal, RequestContext, Requester};
use types::AccountId;

use super::request::{HOUR_SECONDS, check_name, require};
use super::{IssuedSession, RoleRequest, SessionDraft, StsError};
use crate::Iam;

/// The claim with a session's source identity.
pub(super) const SOURCE_IDENTITY: &str = "aws:SourceIdentity";
/// The claim with the keys of a session's transitive tags.
const TRANSITIVE_KEYS: &str = "undercroft:TransitiveTagKeys";
/// The trust policy sees all claims of a web identity. The session keeps these, because its token has little room.
const KEPT_CLAIMS: [&str; 5] = ["sub", "aud", "amr", "email", "preferred_username"];
/// AWS's SDKs insist on a `RoleArn`, so MinIO's users send these placeholders. No mistyped ARN of a role begins like them.
const PLACEHOLDER_ARNS: [&str; 2] = ["arn:xxx:", "arn:x:"];
const ROLE_MAX_SECONDS: u32 = 12 * HOUR_SECONDS;

/// A session that a web identity has got.
#[derive(Debug)]
pub struct WebSession {
    /// The session.
    pub issued: IssuedSession,
    /// The token's `sub`.
    pub subject: String,
    /// The client id that the token is for.
    pub audience: String,
    /// The token's `iss`.
    pub issuer: String,
}

impl Iam {
    /// Whether the account in an ARN is a tenant here.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn is_arn_of_tenant(&self, arn: &str) -> Result<bool, StsError> {
        let Some(account) = arn.split(':').nth(4).and_then(|it| it.parse().ok()) else {
            return Ok(false);
        };
        Ok(tenancy::account::find(&*self.kv, account).await?.is_some())
    }

    /// AssumeRole. Without a role, the session has the caller's own rights, narrowed by the session policies.
    ///
    /// # Errors
    /// [`StsError`].
    #[runtime::boxed]
    pub async fn assume_role(
        &self,
        (caller, context, client): (&Principal, &RequestContext, &KeyValues),
        mut request: RoleRequest,
    ) -> Result<IssuedSession, StsError> {
        let is_placeholder = |arn: &str| PLACEHOLDER_ARNS.iter().any(|it| arn.starts_with(it));
        if request.role_arn.as_deref().is_none_or(is_placeholder) {
            return self.narrow(caller, &request).await;
        }
        let mut is_chained = false;
        if let CredentialKind::Temporary(session) = &caller.credential {
            is_chained = match session.origin {
                SessionOrigin::Key(_) | SessionOrigin::Password { .. } => false,
                SessionOrigin::Role { .. } | SessionOrigin::Directory { .. } => true,
                SessionOrigin::Federated { .. } => {
                    let message = "A federated user cannot call AssumeRole";
                    return Err(StsError::AccessDenied(message.to_owned()));
                }
            };
            inherit(session, &mut request)?;
        }
        let mut draft = self
            .draft_role_session::<AssumeRole>(caller.into(), (context, client), &request)
            .await?;
        require(!is_chained || draft.seconds <= HOUR_SECONDS, || {
            "The requested DurationSeconds exceeds the 1 hour session limit for roles assumed by role chaining.".to_owned()
        })?;
        draft.assumed_by = self.role_caller(caller).await?;
        if let (None, CredentialKind::Temporary(session)) = (&draft.assumed_by, &caller.credential)
        {
            // Its user is unknown and may be disabled, so it must not renew itself.
            draft.ends_by = Some(session.expires_at);
        }
        draft.claims.extend(self.confining_claims(caller).await?);
        self.issue(draft, &request.session).await
    }

    /// The caller, or the one that began its chain of roles. It is unknown if version 0.3 issued a session of the chain.
    async fn role_caller(&self, caller: &Principal) -> Result<Option<RoleCaller>, StsError> {
        let subject = self.caller_identity(caller).await?;
        Ok(match (subject.kind, &caller.credential) {
            (SubjectKind::User(user), _) => {
                let user = UserRef::read(&*self.kv, caller.account, user.id).await?;
                // The read may have seen the revocation of a user that was deleted meanwhile.
                self.caller_identity(caller).await?;
                Some(RoleCaller::User(user))
            }
            (_, CredentialKind::Temporary(session)) => match &session.origin {
                SessionOrigin::Role { .. } => session.assumed_by.clone(),
                SessionOrigin::Directory { groups, .. } => {
                    Some(RoleCaller::Directory { account: caller.account, groups: groups.clone() })
                }
                _ => Some(RoleCaller::Other),
            },
            _ => Some(RoleCaller::Other),
        })
    }

    /// AssumeRoleWithWebIdentity. The provider must be one of the role's tenant. Tags and source identity come from the token alone.
    ///
    /// # Errors
    /// [`StsError`].
    #[runtime::boxed]
    pub async fn assume_role_with_web_identity(
        &self,
        (context, client): (&RequestContext, &KeyValues),
        token: &str,
        mut request: RoleRequest,
    ) -> Result<WebSession, StsError> {
        let (account, ..) = parse_role_arn(&request)?;
        let token = WebToken::parse(token)?;
        let issuer = token.issuer().to_owned();
        let Some(provider) = OidcProvider::find(&*self.kv, account, &issuer).await? else {
            return Err(StsError::UnknownProvider(issuer.chars().take(255).collect()));
        };
        let oidc = &self.federation()?.oidc;
        let identity =
            oidc.verify(&token, &provider.url, &provider.client_ids, context.time).await?;
        (request.tags.pairs, request.tags.transitive_keys) =
            (identity.tags, identity.transitive_keys);
        request.source_identity = identity.source_identity;

        // AWS keeps a final `/` of the provider's URL in the keys. A condition that omits it must match too.
        let (arn, name) = (provider.arn(account), provider.head.name.as_str());
        let mut prefixes = vec![name, name.trim_end_matches('/')];
        prefixes.dedup();
        let keys = |is_wanted: fn(&str) -> bool| -> Vec<(String, String)> {
            let wanted = identity.claims.iter().filter(|(name, _)| is_wanted(name));
            let named = wanted.flat_map(|(name, value)| {
                prefixes.iter().map(move |prefix| (format!("{prefix}:{name}"), value.clone()))
            });
            named.chain([("aws:FederatedProvider".to_owned(), arn.clone())]).collect()
        };
        let holder = Subject::new(None, SubjectKind::WebIdentity(arn.clone()));
        let holder = Subject { claims: keys(|_| true), ..holder };
        let caller = Caller::Unsigned(Some(&holder));
        let mut draft = self
            .draft_role_session::<AssumeRoleWithWebIdentity>(caller, (context, client), &request)
            .await?;
        draft.claims.extend(keys(|name| KEPT_CLAIMS.contains(&name)));
        let issued = self.issue(draft, &request.session).await?;
        Ok(WebSession { issued, subject: identity.subject, audience: identity.audience, issuer })
    }

    /// Validates the request and authorises it as `A`. A missing role is denied like one that does not trust the caller.
    async fn draft_role_session<A: Action<Resource = IamResource>>(
        &self,
        caller: Caller<'_>,
        (context, client): (&RequestContext, &KeyValues),
        request: &RoleRequest,
    ) -> Result<SessionDraft, StsError> {
        let (owner, arn, role_name) = parse_role_arn(request)?;
        let seconds = request.session.validate(HOUR_SECONDS, ROLE_MAX_SECONDS)?;
        request.tags.validate()?;
        let mut keys = request.tags.condition_keys().with(client);
        let name = request.session_name.clone().unwrap_or_default();
        for (parameter, value, max_chars, more) in [
            ("RoleSessionName", Some(&name), 64, ""),
            ("SourceIdentity", request.source_identity.as_ref(), 64, ""),
            ("ExternalId", request.external_id.as_ref(), 1224, ":/"),
        ] {
            let Some(value) = value else { continue };
            check_name(parameter, value, max_chars, more)?;
            keys.push(&format!("sts:{parameter}"), value);
        }
        let role = find_named::<Role>(&*self.kv, owner, role_name).await?;
        let role = role.filter(|role| role.arn(owner) == arn);
        for (key, value) in role.iter().flat_map(|role| &role.head.tags) {
            keys.push(&format!("aws:ResourceTag/{key}"), value);
            keys.push(&format!("iam:ResourceTag/{key}"), value);
        }
        let trust = role.as_ref().map(|role| role.trust.clone());
        let resource = IamResource { owner, arn: arn.to_owned(), trust };
        let requester = Requester { caller, context, keys: &keys, acl_use: None };
        self.require_action::<A>(requester, &resource).await?;
        let role = role.ok_or_else(|| denial(A::NAME, arn))?;
        if !request.tags.pairs.is_empty() {
            self.require_action::<TagSession>(requester, &resource).await?;
        }
        if request.source_identity.is_some() {
            self.require_action::<SetSourceIdentity>(requester, &resource).await?;
        }
        let seconds = if request.session.is_login { role.max_session_seconds } else { seconds };
        require(seconds <= role.max_session_seconds, || {
            "The requested DurationSeconds exceeds the MaxSessionDuration set for this role."
                .to_owned()
        })?;
        let source = request.source_identity.iter().map(|value| (SOURCE_IDENTITY, value));
        let transitive = request.tags.transitive_keys.iter().map(|key| (TRANSITIVE_KEYS, key));
        let claims =
            source.chain(transitive).map(|(name, it)| (name.to_owned(), it.clone())).collect();
        let origin = SessionOrigin::Role { role: role.head.id, name };
        Ok(SessionDraft {
            account: owner,
            origin,
            seconds,
            tags: request.tags.pairs.clone(),
            claims,
            assumed_by: Some(RoleCaller::Other),
            ends_by: None,
        })
    }

    pub(super) async fn require_action<A: Action<Resource = IamResource>>(
        &self,
        requester: Requester<'_>,
        resource: &IamResource,
    ) -> Result<(), StsError> {
        let proof = Box::pin(self.gate.authorize_request::<A>(requester, resource.clone())).await;
        proof.map(drop).map_err(|refusal| StsError::of(refusal, denial(A::NAME, &resource.arn)))
    }
}

fn denial(action: &str, arn: &str) -> StsError {
    StsError::AccessDenied(format!(
        "The caller is not authorized to perform: {action} on resource: {arn}"
    ))
}

/// The account, the whole ARN, and the role's name.
fn parse_role_arn(request: &RoleRequest) -> Result<(AccountId, &str, &str), StsError> {
    let parsed = request.role_arn.as_deref().filter(|arn| arn.len() <= 2048).and_then(|arn| {
        let (account, path) = arn.strip_prefix("arn:aws:iam::")?.split_once(":role/")?;
        Some((account.parse().ok()?, arn, path.rsplit('/').next()?))
    });
    let message = "RoleArn must be the ARN of a role: arn:aws:iam::ACCOUNT:role/NAME";
    parsed.ok_or_else(|| StsError::Validation(message.to_owned()))
}

/// Adds the calling session's source identity and transitive tags, which a chained session cannot shed or change.
fn inherit(session: &Session, request: &mut RoleRequest) -> Result<(), StsError> {
    if let Some(inherited) = claim(&session.claims, SOURCE_IDENTITY).next() {
        require(request.source_identity.as_ref().is_none_or(|asked| asked == inherited), || {
            "The source identity is already set for this assume role session".to_owned()
        })?;
        request.source_identity = Some(inherited.to_owned());
    }
    for tag in &session.tags {
        if claim(&session.claims, TRANSITIVE_KEYS)
            .any(|key| key.to_lowercase() == tag.0.to_lowercase())
        {
            request.tags.pairs.push(tag.clone());
            request.tags.transitive_keys.push(tag.0.clone());
        }
    }
    Ok(())
}

/// The values of one claim.
pub(super) fn claim<'a>(
    claims: &'a [(String, String)],
    name: &'a str,
) -> impl Iterator<Item = &'a str> {
    claims.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
}
