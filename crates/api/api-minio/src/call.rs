//! An authenticated request: its parameters, its body, and the forms of its reply.

use bytes::Bytes;
use control::{Control, Operation};
use front::signature::Query;
use http::StatusCode;
use http::request::Parts;
use iam::Actor;
use minio_forms::sealed::{self, BodyCipher, RANDOM_BYTES};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tenancy::action::iam::IamAction;
use tenancy::audit::RefusingRule;
use tenancy::{Principal, RequestContext, Secret};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use types::{ErrorKind, UnixMillis};

use crate::error::{AdminError, AdminResult};
use crate::face::MinioAdminFace;

pub(crate) struct AdminCall<'a> {
    pub(crate) face: &'a MinioAdminFace,
    pub(crate) head: &'a Parts,
    pub(crate) query: Query,
    pub(crate) body: Bytes,
    pub(crate) principal: Principal,
    pub(crate) context: RequestContext,
    pub(crate) actor: Actor,
}

pub(crate) struct AdminReply {
    pub(crate) status: StatusCode,
    pub(crate) body: Vec<u8>,
}

impl AdminReply {
    pub(crate) const DONE: Self = Self { status: StatusCode::OK, body: Vec::new() };
    pub(crate) const NO_CONTENT: Self = Self { status: StatusCode::NO_CONTENT, body: Vec::new() };

    pub(crate) fn json(value: &impl Serialize) -> Self {
        Self { status: StatusCode::OK, body: serde_json::to_vec(value).unwrap_or_default() }
    }
}

/// The message quotes no value, which may be a secret.
pub(crate) fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> AdminResult<T> {
    let text = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    serde_json::from_slice(text).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        AdminError::invalid(format!(
            "The body is not the expected JSON in UTF-8: see line {line}, column {column}"
        ))
    })
}

pub(crate) fn time_text(at: UnixMillis) -> String {
    at.to_rfc3339().unwrap_or_default()
}

/// MinIO writes a date up to 1970 for a key that never expires.
pub(crate) fn parse_expiry(text: &str) -> AdminResult<Option<UnixMillis>> {
    let time = OffsetDateTime::parse(text, &Rfc3339)
        .map_err(|_| AdminError::invalid("The expiry is no time in RFC 3339"))?;
    Ok(u64::try_from(time.unix_timestamp())
        .ok()
        .filter(|seconds| *seconds > 0)
        .map(|it| UnixMillis(it * 1000)))
}

impl AdminCall<'_> {
    pub(crate) fn control(&self) -> &Control {
        &self.face.config.control
    }

    pub(crate) fn required(&self, name: &str) -> AdminResult<&str> {
        self.query
            .nonempty(name)
            .ok_or_else(|| AdminError::invalid(format!("The parameter {name} is missing")))
    }

    /// Decrypts the body, if the caller may do `action` to itself: a stranger must not cost a derivation.
    pub(crate) async fn open_json<T: DeserializeOwned>(&self, action: IamAction) -> AdminResult<T> {
        self.control().iam.read_holder(&self.actor, action, None).await?;
        parse_json(&self.open().await?)
    }

    /// The caller has been authorised.
    pub(crate) async fn open(&self) -> AdminResult<Vec<u8>> {
        let (secret, _turn) = (self.secret()?, self.face.derivations.acquire().await);
        let plain = runtime::off_the_runtime(|| sealed::open(secret.expose(), &self.body));
        plain.ok_or_else(|| {
            AdminError::invalid("The body is not encrypted under the caller's secret")
        })
    }

    /// Encrypts a reply, with the cheap cipher if the request shows that the client has it.
    pub(crate) async fn seal(
        &self,
        AdminReply { status, body }: AdminReply,
    ) -> AdminResult<AdminReply> {
        let cipher = BodyCipher::of(&self.body)
            .filter(|it| *it == BodyCipher::Pbkdf2Aes)
            .unwrap_or(BodyCipher::ArgonAes);
        let (secret, mut random, _turn) =
            (self.secret()?, [0; RANDOM_BYTES], self.face.derivations.acquire().await);
        self.control().runtime.entropy.fill(&mut random);
        let body =
            runtime::off_the_runtime(|| sealed::seal(cipher, secret.expose(), &random, &body));
        Ok(AdminReply {
            status,
            body: body.ok_or_else(|| AdminError::of_kind(ErrorKind::Internal, &"no cipher"))?,
        })
    }

    fn secret(&self) -> AdminResult<Secret> {
        let (keys, id) = (&self.face.config.credentials, self.principal.access_key.as_str());
        let token = self.head.headers.get("x-amz-security-token").and_then(|it| it.to_str().ok());
        let key = keys.find(id).or_else(|| keys.find_session(id, token?, self.context.time).ok());
        Ok(key
            .ok_or_else(|| AdminError::of_kind(ErrorKind::Denied, &"The key has been revoked"))?
            .secret)
    }

    /// Refuses a caller who does not operate the cluster.
    pub(crate) async fn require_operator(&self) -> AdminResult<()> {
        let trusted = self.face.config.root_is_operator.then_some(self.control().root_account());
        if self.control().iam.is_operator(&self.principal, trusted).await? {
            return Ok(());
        }
        let operation = self.head.uri.path().rsplit('/').next().unwrap_or_default();
        let action = format!("admin:{operation}");
        let gate = &self.control().gate;
        gate.report_refusal(&self.principal, &self.context, &action, "*", RefusingRule::NoOperator)
            .await;
        let message = "Only an operator may do this: `undercroft operator add --user NAME` names one. With `--dialect minio`, root is one";
        Err(AdminError::of_kind(ErrorKind::Denied, &message))
    }

    /// Runs an operator's operation under the caller's name. The caller has passed [`Self::require_operator`].
    pub(crate) async fn operate<O: Operation>(&self, operation: O) -> AdminResult<O::Reply> {
        let operator = format!("key {}", self.principal.access_key);
        let reply =
            self.control().run_audited(Box::new(operation), &operator, self.context, &|_| {}).await;
        let reply = reply.map_err(|refusal| AdminError::of_kind(refusal.kind, &refusal))?;
        serde_json::from_value(reply)
            .map_err(|error| AdminError::of_kind(ErrorKind::Internal, &error))
    }
}
