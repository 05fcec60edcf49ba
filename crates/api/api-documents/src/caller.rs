//! Authenticates a request, admits it and receives its body.

use std::time::Duration;

use bytes::Bytes;
use front::signature::{Service, SignatureError, bearer_token, verify_token};
use front::{BodyError, Exchange, GuessPacer, IncomingBody, Share, decode_gzip, receive};
use http::request::Parts;
use tables::Failure;
use tenancy::account::Tenant;
use tenancy::{Principal, Refusal};

use crate::problem::Problem;
use crate::service::Shared;

/// Longest body: an item has at most 400 KB, and JSON may take six bytes for one.
const BODY_MAX_BYTES: usize = 3 << 20;
const BODY_WAIT: Duration = Duration::from_secs(60);

/// The authenticated sender of a request.
pub(crate) enum Caller {
    Tenant(Principal),
    Operator,
}

impl Caller {
    async fn admit(&self, exchange: &mut Exchange) -> Result<(), BodyError> {
        let tenant = match self {
            Self::Tenant(principal) => Some(principal.account),
            Self::Operator => None,
        };
        Ok(exchange.admit(tenant).await?)
    }
}

impl Shared {
    /// The caller and the decoded body. The body of an unknown key or token is not read.
    pub(crate) async fn receive(
        &self,
        head: &Parts,
        body: IncomingBody,
        exchange: &mut Exchange,
    ) -> Result<(Caller, Bytes, Share), Problem> {
        let (caller, received) = match bearer_token(&head.headers) {
            Some(token) => {
                let caller = self.bearer(token, &exchange.pacer()).await?;
                caller.admit(exchange).await?;
                let budget = self.memory.of(exchange.claimant());
                (caller, receive(body, BODY_MAX_BYTES, BODY_WAIT, &budget).await?)
            }
            None => {
                let (caller, received) = self.signer(head, body, &exchange.pacer()).await?;
                caller.admit(exchange).await?;
                (caller, received)
            }
        };
        let (body, held) = decode_gzip(
            &head.headers,
            received,
            BODY_MAX_BYTES,
            &self.decoding.of(exchange.claimant()),
        )
        .await?;
        Ok((caller, body, held))
    }

    async fn bearer(&self, token: &str, pacer: &GuessPacer) -> Result<Caller, Problem> {
        // A person may have chosen the operators' token, so even the right one waits after failures.
        if self.is_operator(token) {
            let key_id = token.rsplit_once('.').map_or("", |(id, _)| id);
            pacer.settle(key_id, false).await.map_err(|_| SignatureError::Throttled)?;
            return Ok(Caller::Operator);
        }
        match verify_token(&self.config.credentials, token, pacer).await {
            Ok(found) => Ok(Caller::Tenant(found.key.principal())),
            Err(SignatureError::UnknownKey) => Err(Problem::unauthorized("this token is unknown")),
            Err(error) => Err(error.into()),
        }
    }

    /// Receives the body, which the signature covers, and verifies the signature.
    async fn signer(
        &self,
        head: &Parts,
        body: IncomingBody,
        pacer: &GuessPacer,
    ) -> Result<(Caller, (Bytes, Share)), Problem> {
        let now = self.config.runtime.clock.now();
        let body = |tenant| async move {
            body.claim_connection(tenant).map_err(front::BodyError::Busy)?;
            receive(body, BODY_MAX_BYTES, BODY_WAIT, &self.memory.of(tenant))
                .await
                .map_err(Problem::from)
        };
        let signed = self.verifier.authenticate(head, Service::DYNAMODB, now, pacer, body);
        let (principal, received) = signed.await?;
        Ok((Caller::Tenant(principal), received))
    }

    /// The caller, if it is this tenant.
    pub(crate) async fn principal(
        &self,
        caller: Caller,
        tenant: &str,
    ) -> Result<Principal, Problem> {
        let Caller::Tenant(principal) = caller else {
            let message = "operators make and remove tenants; what a tenant has is its own";
            return Err(Problem::denied(message));
        };
        let tenant: Tenant =
            tenant.parse().map_err(|error| Problem::invalid(&format!("{error}")))?;
        self.config.gate.is_tenant(&principal, &tenant).await?;
        Ok(principal)
    }
}

impl From<SignatureError> for Problem {
    fn from(error: SignatureError) -> Self {
        Self::unauthorized(&match error {
            SignatureError::Throttled => {
                let status = http::StatusCode::TOO_MANY_REQUESTS;
                return Self::new(status, "throttled", error.to_string());
            }
            SignatureError::NoKeyring => {
                let status = http::StatusCode::SERVICE_UNAVAILABLE;
                return Self::new(status, "unavailable", error.to_string());
            }
            SignatureError::ExpiredToken => "this session token has expired".to_owned(),
            SignatureError::UnknownKey => "this access key is unknown".to_owned(),
            _ => format!("{error} (or show a token: Authorization: Bearer TOKEN)"),
        })
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotPrimary(refusal) => {
                let (status, code) = front::code_of(refusal.kind());
                Self::new(status, code, refusal.to_string())
            }
            Refusal::Kv(error) => Failure::from(error).into(),
            Refusal::AccessDenied | Refusal::NoSuchBucket => Self::denied(&refusal.to_string()),
        }
    }
}
