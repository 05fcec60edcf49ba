//! The face behind the front's pipeline: signature, admission, operation, and the frame of replies.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use front::signature::Verifier;
use front::{Api, Budget, Exchange, Face, IncomingBody, ReplyBody, receive};
use futures::future::BoxFuture;
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{Request, Response, StatusCode};

use crate::call::{Call, IamConfig, Operation};
use crate::error::{ApiError, ApiResult, Code};
use crate::params::Params;
use crate::routing::{self, APIS, QueryApi};
use crate::xml::Xml;

/// The longest policy, with every byte percent-encoded, fits.
const SIGNED_BODY_MAX_BYTES: usize = 256 << 10;
/// A web identity token of 20,000 characters and a session policy fit.
const UNSIGNED_BODY_MAX_BYTES: usize = 64 << 10;
/// The memory for signed bodies, and as much again for unsigned ones.
const BUDGET_BYTES: usize = 16 << 20;
const BODY_WAIT: Duration = Duration::from_secs(20);
const MEMORY_WAIT: Duration = Duration::from_secs(5);

/// The IAM and STS face.
pub struct IamFace {
    config: Arc<IamConfig>,
    verifier: Verifier,
    signed_bodies: Budget,
    /// Separate, so that clients without a key cannot take the memory of those with one.
    unsigned_bodies: Budget,
}

impl Face for IamFace {
    fn api(&self) -> Api {
        Api::Iam
    }

    fn claims(&self, head: &Parts) -> bool {
        routing::is_ours(head, &self.config.domains)
    }

    fn answer<'a>(
        &'a self,
        request: Request<IncomingBody>,
        exchange: &'a mut Exchange,
    ) -> BoxFuture<'a, Response<ReplyBody>> {
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let (id, mut api) = (exchange.info().id, QueryApi::of_signature(&head));
            let (status, root, xml) = match self.run(&head, body, exchange, &mut api).await {
                Ok((operation, result)) => {
                    let xml = Xml::default()
                        .nest(&format!("{operation}Result"), |xml| xml.append(&result))
                        .nest("ResponseMetadata", |xml| xml.text("RequestId", id));
                    (StatusCode::OK, operation, xml)
                }
                Err(error) => {
                    exchange.set_error_code(error.code.name());
                    (error.code.status(), "Error", error_xml(&error).text("RequestId", id))
                }
            };
            let namespace = api.unwrap_or(&APIS[0]).namespace();
            reply(status, xml.finish(&format!("{root}Response"), &namespace))
        })
    }
}

impl IamFace {
    /// Over that configuration.
    pub fn new(config: IamConfig) -> Self {
        let clock = &config.runtime.clock;
        let budget = || Budget::new(BUDGET_BYTES, clock.clone(), MEMORY_WAIT);
        Self {
            verifier: Verifier::new(config.credentials.clone()),
            signed_bodies: budget(),
            unsigned_bodies: budget(),
            config: Arc::new(config),
        }
    }

    /// Returns the operation's name and result. `api` is the one that the request is signed for; an unsigned operation sets it.
    async fn run(
        &self,
        head: &Parts,
        body: IncomingBody,
        exchange: &mut Exchange,
        api: &mut Option<&'static QueryApi>,
    ) -> ApiResult<(&'static str, Xml)> {
        exchange.mark_checked();
        let context = exchange.info().context(self.config.runtime.clock.now());
        let (principal, (form, _memory)) = match api {
            Some(api) => {
                let pacer = exchange.pacer();
                let body = |tenant| async move {
                    body.claim_connection(tenant).map_err(front::BodyError::Busy)?;
                    let budget = &self.signed_bodies.of(tenant);
                    ApiResult::Ok(receive(body, SIGNED_BODY_MAX_BYTES, BODY_WAIT, budget).await?)
                };
                let signed =
                    self.verifier.authenticate(head, api.service, context.time, &pacer, body);
                signed.await.map(|(principal, received)| (Some(principal), received))?
            }
            None => {
                let budget = &self.unsigned_bodies;
                (None, receive(body, UNSIGNED_BODY_MAX_BYTES, BODY_WAIT, budget).await?)
            }
        };
        let params = Params::parse(head.uri.query(), &form)?;
        drop(form);
        let operation = find_operation(&params, api)?;
        exchange.set_operation(operation.name);
        match &principal {
            Some(principal) => exchange.admit(Some(principal.account)).await?,
            None if operation.needs_signature => return Err(ApiError::unsigned()),
            None => exchange.admit_anonymous().await?,
        }
        crate::unbuilt::check(operation.name, &params)?;
        let config = self.config.clone();
        let call = Call {
            config,
            operation: operation.name,
            principal,
            context,
            client: front::client_keys(&head.headers),
            params,
            pacer: exchange.pacer(),
        };
        Ok((operation.name, (operation.run)(&call).await?))
    }
}

fn find_operation(
    params: &Params,
    api: &mut Option<&'static QueryApi>,
) -> ApiResult<&'static Operation> {
    if params.get("X-Amz-Signature").is_some() {
        let message = "Presigned requests to IAM and STS are not implemented: sign the headers.";
        return Err(ApiError::new(Code::NotImplemented, message));
    }
    let missing = || ApiError::new(Code::MissingAction, "The request has no parameter Action.");
    let name = params.get("Action").ok_or_else(missing)?;
    let owner = QueryApi::of_operation(name);
    *api = api.or(owner);
    let api = api.ok_or_else(ApiError::unsigned)?;
    let service = api.service.name();
    let version = params.get("Version").unwrap_or(api.version);
    match api.operation(name) {
        Some(operation) if version == api.version => Ok(operation),
        None if owner.is_none() => Err(ApiError::new(
            Code::NotImplemented,
            format!("{service}:{name} is not implemented."),
        )),
        _ => Err(ApiError::new(
            Code::InvalidAction,
            format!("Could not find operation {name} for version {version} of {service}."),
        )),
    }
}

fn error_xml(ApiError { code, message }: &ApiError) -> Xml {
    let party = if code.status().is_server_error() { "Receiver" } else { "Sender" };
    Xml::default().nest("Error", |xml| {
        xml.text("Type", party).text("Code", code.name()).text("Message", message)
    })
}

fn reply(status: StatusCode, document: String) -> Response<ReplyBody> {
    let mut reply = Response::new(ReplyBody::Bytes(Bytes::from(document)));
    *reply.status_mut() = status;
    let headers = reply.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/xml"));
    // A GET can return secrets.
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    reply
}
