//! The operations of STS (<https://docs.aws.amazon.com/STS/latest/APIReference/>), and MinIO's AssumeRoleWithLDAPIdentity.

use iam::sts::{
    IssuedSession, LdapError, OidcError, RoleRequest, SessionRequest, SessionTags, StsError,
};
use tenancy::IssueError;
use tenancy::metering::Resource;

use crate::call::{Call, Operation};
use crate::error::{ApiError, ApiResult, Code};
use crate::params::Params;
use crate::xml::Xml;

pub(crate) const OPERATIONS: &[Operation] = &[
    Operation::signed("AssumeRole", |call| Box::pin(assume_role(call))),
    Operation::unsigned("AssumeRoleWithLDAPIdentity", |call| Box::pin(with_ldap_identity(call))),
    Operation::unsigned("AssumeRoleWithWebIdentity", |call| Box::pin(with_web_identity(call))),
    Operation::signed("GetCallerIdentity", |call| Box::pin(get_caller_identity(call))),
    Operation::signed("GetFederationToken", |call| Box::pin(get_federation_token(call))),
    Operation::signed("GetSessionToken", |call| Box::pin(get_session_token(call))),
];

/// A call that needs no permission refuses a revoked or disabled caller without a decision, so this reports it.
async fn audited<T>(call: &Call, answer: Result<T, StsError>) -> ApiResult<T> {
    if matches!(answer, Err(StsError::Revoked)) {
        let action = format!("sts:{}", call.operation);
        call.iam().report_revoked(call.principal()?, &action, &call.context).await;
    }
    Ok(answer?)
}

async fn get_caller_identity(call: &Call) -> ApiResult<Xml> {
    let caller = call.principal()?;
    let subject = audited(call, call.iam().caller_identity(caller).await).await?;
    let xml = Xml::default().text("Arn", &subject).text("UserId", subject.user_id());
    Ok(xml.text("Account", caller.account))
}

async fn get_session_token(call: &Call) -> ApiResult<Xml> {
    refuse_mfa(&call.params)?;
    if session_request(&call.params)?.is_narrowed() {
        let message = "GetSessionToken takes no policy: call AssumeRole without a RoleArn.";
        return Err(ApiError::new(Code::ValidationError, message));
    }
    let seconds = call.params.number("DurationSeconds")?;
    let answer = call.iam().session_token(call.principal()?, seconds).await;
    Ok(deliver(call, &audited(call, answer).await?))
}

async fn get_federation_token(call: &Call) -> ApiResult<Xml> {
    let (caller, name) =
        ((call.principal()?, &call.context, &call.client), call.params.required("Name")?);
    let tags = SessionTags { pairs: call.params.tags()?, transitive_keys: Vec::new() };
    let request = session_request(&call.params)?;
    let answer = call.iam().federation_token(caller, name, tags, &request).await;
    let issued = audited(call, answer).await?;
    Ok(describe(deliver(call, &issued), &issued, ["FederatedUser", "FederatedUserId"]))
}

async fn assume_role(call: &Call) -> ApiResult<Xml> {
    let params = &call.params;
    refuse_mfa(params)?;
    let mut request = RoleRequest {
        external_id: given(params, "ExternalId"),
        source_identity: given(params, "SourceIdentity"),
        tags: SessionTags {
            pairs: params.tags()?,
            transitive_keys: params.list("TransitiveTagKeys"),
        },
        ..role_request(params)?
    };
    if call.config.ignores_foreign_roles
        && let Some(arn) = &request.role_arn
        && !call.iam().is_arn_of_tenant(arn).await?
    {
        request.role_arn = None;
    }
    let answer =
        call.iam().assume_role((call.principal()?, &call.context, &call.client), request).await;
    let issued = audited(call, answer).await?;
    Ok(describe(deliver(call, &issued), &issued, ROLE_USER))
}

async fn with_web_identity(call: &Call) -> ApiResult<Xml> {
    let (params, context) = (&call.params, (&call.context, &call.client));
    let (role, token) = (params.required("RoleArn")?, params.required("WebIdentityToken")?);
    let assumed =
        call.iam().assume_role_with_web_identity(context, token, role_request(params)?).await;
    let is_unproven = matches!(
        assumed,
        Err(StsError::Oidc(OidcError::Invalid(_)) | StsError::UnknownProvider(_))
    );
    // A provider's signature cannot be guessed, so a valid token never waits.
    if is_unproven {
        call.pacer.settle(role, true).await.map_err(|_| throttled())?;
    }
    let session = assumed?;
    Ok(describe(deliver(call, &session.issued), &session.issued, ROLE_USER)
        .text("SubjectFromWebIdentityToken", &session.subject)
        .text("Audience", &session.audience)
        .text("Provider", &session.issuer))
}

async fn with_ldap_identity(call: &Call) -> ApiResult<Xml> {
    let params = &call.params;
    let (name, password) = (params.required("LDAPUsername")?, params.required("LDAPPassword")?);
    let request = session_request(params)?;
    // A directory ignores case and spaces, so they must not buy further attempts.
    let letters = name.chars().filter(|it| it.is_alphanumeric()).flat_map(char::to_lowercase);
    let user: String = "ldap:".chars().chain(letters).collect();
    let attempt = call.pacer.begin_password(&user).await.map_err(|_| throttled())?;
    let issued = call.iam().assume_role_with_ldap_identity(name, password, &request).await;
    match &issued {
        Ok(_) => attempt.refund(),
        Err(StsError::Ldap(LdapError::Rejected)) => call.pacer.note_failure(None),
        Err(_) => {}
    }
    Ok(deliver(call, &issued?))
}

/// MinIO's clients send some parameters empty.
fn given(params: &Params, name: &str) -> Option<String> {
    params.get(name).filter(|value| !value.is_empty()).map(str::to_owned)
}

/// An empty `Policy` stays, and is refused: to drop it would widen the session.
fn session_request(params: &Params) -> ApiResult<SessionRequest> {
    Ok(SessionRequest {
        duration_seconds: params.number("DurationSeconds")?,
        policy: params.get("Policy").map(str::to_owned),
        policy_arns: params.member_fields("PolicyArns", "arn"),
        is_login: false,
    })
}

fn role_request(params: &Params) -> ApiResult<RoleRequest> {
    Ok(RoleRequest {
        role_arn: given(params, "RoleArn"),
        session_name: given(params, "RoleSessionName"),
        session: session_request(params)?,
        ..RoleRequest::default()
    })
}

fn refuse_mfa(params: &Params) -> ApiResult<()> {
    if given(params, "SerialNumber").or(given(params, "TokenCode")).is_none() {
        return Ok(());
    }
    let message = "MultiFactorAuthentication failed: this server has no MFA devices.";
    Err(ApiError::new(Code::AccessDenied, message))
}

fn throttled() -> ApiError {
    front::signature::SignatureError::Throttled.into()
}

/// Reports the session to the audit log, charges an unsigned request to its tenant, and writes its credentials.
fn deliver(call: &Call, issued: &IssuedSession) -> Xml {
    call.iam().report_session(issued, &format!("sts:{}", call.operation), &call.context);
    let credentials = &issued.credentials;
    if call.principal.is_none() {
        front::charge(credentials.key.account, Resource::Tenant);
    }
    Xml::default().nest("Credentials", |xml| {
        xml.text("AccessKeyId", &credentials.key.id)
            .text("SecretAccessKey", credentials.key.secret.expose())
            .text("SessionToken", credentials.token.expose())
            .time("Expiration", issued.expires_at)
    })
}

const ROLE_USER: [&str; 2] = ["AssumedRoleUser", "AssumedRoleId"];

/// Adds the session's identity under these names of the element and its id.
fn describe(xml: Xml, issued: &IssuedSession, [user, id]: [&str; 2]) -> Xml {
    xml.nest(user, |xml| xml.text("Arn", &issued.subject).text(id, issued.subject.user_id()))
        .text("PackedPolicySize", issued.credentials.packed_percent())
        .optional("SourceIdentity", issued.source_identity())
}

impl From<StsError> for ApiError {
    fn from(error: StsError) -> Self {
        let code = match &error {
            StsError::Validation(_) => Code::ValidationError,
            StsError::MalformedPolicy(_) => Code::MalformedPolicyDocument,
            StsError::AccessDenied(_) | StsError::Ldap(LdapError::Rejected) => Code::AccessDenied,
            StsError::Revoked => Code::InvalidClientTokenId,
            StsError::UnknownProvider(_) | StsError::Oidc(OidcError::Invalid(_)) => {
                Code::InvalidIdentityToken
            }
            StsError::Oidc(OidcError::Expired) => Code::ExpiredTokenException,
            StsError::Oidc(OidcError::Unreachable(_))
            | StsError::Ldap(LdapError::Unavailable | LdapError::Settings(_)) => {
                Code::IDPCommunicationError
            }
            StsError::Issue(IssueError::TooLarge(_)) => Code::PackedPolicyTooLarge,
            StsError::Issue(IssueError::NoKeyring) => Code::ServiceUnavailable,
            StsError::NeedsFormat2 => Code::NotImplemented,
            StsError::Kv(error) => return Self::of_store(error.kind(), error),
        };
        Self::new(code, error)
    }
}
