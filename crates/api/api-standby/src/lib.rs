//! The face at the S3 address that answers the other site of a pair.
//!
//! It verifies a call's head before it reads the body, and reads bodies within a budget. Not here: the form of signatures and the
//! meaning of calls (crate `standby`).

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use front::signature::{SignatureError, paced};
use front::{Api, Budget, Exchange, Face, IncomingBody, ReplyBody, Share};
use futures::future::BoxFuture;
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{Method, Request, Response};
use iam::Iam;
use runtime::Clock;
use standby::{
    CALL_HEADER, CallHead, CallKind, CallReply, LinkError, LocalSite, PATH_PREFIX,
    SIGNATURE_HEADER, SigningKey,
};
use tenancy::access_keys::AccessKeys;
use tenancy::audit::ChangeEvent;
use tenancy::{AccessKey, CredentialKind, Credentials, Gate};
use types::AccountId;

/// Bodies up to this size have a budget of their own, so that no heartbeat or revocation waits behind objects.
const SMALL_BODY_BYTES: usize = 256 << 10;
const SMALL_BUDGET_BYTES: usize = 8 << 20;
const MEMORY_WAIT: Duration = Duration::from_secs(10);
/// The largest body takes this long on a line of about 0.5 Mbit/s.
const BODY_WAIT: Duration = Duration::from_secs(300);

/// The handles of a [`StandbyFace`].
pub struct StandbyFaceConfig {
    /// Answers the calls.
    pub site: LocalSite,
    /// The keys that may sign an offer.
    pub credentials: Credentials,
    /// Knows their holders and limits.
    pub access_keys: AccessKeys,
    /// Gives the tenant whose root may make this cluster a standby, if it is an operator.
    pub root_account: Box<dyn Fn() -> AccountId + Send + Sync>,
    /// Knows the operators.
    pub iam: Iam,
    /// Whether the first tenant's root is an operator without a record, as in `dev`.
    pub root_is_operator: bool,
    /// Has the audit log.
    pub gate: Gate,
    /// The time of waits.
    pub clock: Arc<dyn Clock>,
    /// The memory for large bodies.
    pub memory_bytes: usize,
}

/// Answers the requests that have the header and the path of a call between sites.
pub struct StandbyFace {
    config: StandbyFaceConfig,
    small_bodies: Budget,
    large_bodies: Budget,
}

impl Face for StandbyFace {
    /// No tenant makes these requests, so they stay out of the figures of S3.
    fn api(&self) -> Api {
        Api::Admin
    }

    fn claims(&self, head: &Parts) -> bool {
        head.method == Method::POST
            && head.uri.path().starts_with(PATH_PREFIX)
            && head.headers.contains_key(CALL_HEADER)
    }

    /// The sites call each other every second.
    fn is_probe(&self, head: &Parts) -> bool {
        CallHead::parse(head.uri.path(), &head.headers)
            .is_some_and(|it| it.kind() == CallKind::Paired)
    }

    fn answer<'a>(
        &'a self,
        request: Request<IncomingBody>,
        exchange: &'a mut Exchange,
    ) -> BoxFuture<'a, Response<ReplyBody>> {
        Box::pin(async move {
            let (head, body) = request.into_parts();
            exchange.set_operation("SiteCall");
            exchange.exempt_from_usage();
            let reply = self.run(&head, body, exchange).await;
            response(reply.unwrap_or_else(|error| CallReply::unsigned(&error)))
        })
    }
}

impl StandbyFace {
    /// Over these handles.
    pub fn new(config: StandbyFaceConfig) -> Self {
        let budget = |bytes| Budget::new(bytes, config.clock.clone(), MEMORY_WAIT);
        let small_bodies = budget(SMALL_BUDGET_BYTES);
        let large_bodies = budget(config.memory_bytes);
        Self { config, small_bodies, large_bodies }
    }

    /// An error is the answer to a caller that has proved nothing.
    async fn run(
        &self,
        head: &Parts,
        body: IncomingBody,
        exchange: &mut Exchange,
    ) -> Result<CallReply, LinkError> {
        let malformed = || LinkError::Refused("the call is malformed or too long".to_owned());
        let call = CallHead::parse(head.uri.path(), &head.headers).ok_or_else(malformed)?;
        exchange.mark_checked();
        let site = &self.config.site;
        match call.kind() {
            CallKind::Identify => Ok(site.identify(&call)),
            CallKind::Offer => self.answer_offer(&call, body, exchange).await,
            CallKind::Paired => {
                let body_len = call.body_len();
                let call = site.verify(call).await?;
                let answer = async {
                    let (body, _memory) = self.receive(body, body_len).await?;
                    site.answer(&call, body).await
                };
                Ok(call.reply(answer.await))
            }
        }
    }

    async fn receive(&self, body: IncomingBody, len: usize) -> Result<(Bytes, Share), LinkError> {
        let budget = if len <= SMALL_BODY_BYTES { &self.small_bodies } else { &self.large_bodies };
        let received = front::receive(body, len, BODY_WAIT, budget).await;
        received.map_err(|error| LinkError::Unreachable(error.to_string()))
    }

    async fn answer_offer(
        &self,
        call: &CallHead,
        body: IncomingBody,
        exchange: &mut Exchange,
    ) -> Result<CallReply, LinkError> {
        exchange.set_operation("SiteOffer");
        let key = self.authenticate(call, exchange).await?;
        let answer = async {
            self.require_operator(&key).await?;
            let (body, _memory) = self.receive(body, call.body_len().min(SMALL_BODY_BYTES)).await?;
            self.config.site.answer_offer(call, body).await
        };
        let answer = answer.await;
        self.config.gate.report_change(&ChangeEvent {
            operator: key.id.as_str(),
            operation: "become_standby",
            target: &format!("primary={}", call.cluster()),
            context: &exchange.info().context(self.config.clock.now()),
            error: answer.as_ref().err().map(|error| format!("{:?}", error.kind())).as_deref(),
        });
        Ok(call.reply(&signing_key(&key), answer))
    }

    /// Guesses are slowed like those at S3.
    async fn authenticate(
        &self,
        call: &CallHead,
        exchange: &mut Exchange,
    ) -> Result<AccessKey, LinkError> {
        let verdict = match self.config.credentials.find(call.signer()) {
            None => Err(SignatureError::UnknownKey),
            Some(key) if call.is_signed_by(&signing_key(&key)) => Ok((key.principal(), key)),
            Some(_) => Err(SignatureError::Mismatch),
        };
        let pacer = exchange.pacer();
        match paced(&pacer, call.signer(), verdict, |(principal, _)| principal).await {
            Ok((_, key)) => Ok(key),
            Err(error @ SignatureError::Throttled) => {
                Err(LinkError::Unreachable(error.to_string()))
            }
            Err(_) => {
                exchange.set_error_code("AccessDenied");
                let cause =
                    "it does not know this key: `undercroft key create --root` there makes one";
                Err(LinkError::Refused(cause.to_owned()))
            }
        }
    }

    /// The primary gets all power over this cluster, so the root of a mere tenant is not enough.
    async fn require_operator(&self, key: &AccessKey) -> Result<(), LinkError> {
        let unknown = |error: &dyn Error| LinkError::Unreachable(error.to_string());
        let root_account = (self.config.root_account)();
        let is_root = if key.kind == CredentialKind::Configured {
            true
        } else {
            let found = self.config.access_keys.find(&key.id).await.map_err(|it| unknown(&it))?;
            found.is_some_and(|it| it.user.is_none() && !it.is_disabled && !it.limits.exist())
        };
        if !is_root || key.account != root_account {
            let cause =
                "the key must belong to the root of its first tenant, and have no policy or expiry";
            return Err(LinkError::Refused(cause.to_owned()));
        }
        let trusted = self.config.root_is_operator.then_some(root_account);
        let is_operator = self.config.iam.is_operator(&key.principal(), trusted).await;
        if is_operator.map_err(|it| unknown(&it))? {
            return Ok(());
        }
        let cause = "its root is no operator: run `undercroft operator add --root` there";
        Err(LinkError::Refused(cause.to_owned()))
    }
}

fn signing_key(key: &AccessKey) -> SigningKey {
    SigningKey::new(key.secret.expose().as_bytes())
}

fn response(CallReply { status, signature, body }: CallReply) -> Response<ReplyBody> {
    let mut response = Response::new(ReplyBody::Bytes(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(signature) = signature.and_then(|it| HeaderValue::from_str(&it).ok()) {
        headers.insert(SIGNATURE_HEADER, signature);
    }
    response
}
