//! The face behind the front's pipeline: signature, admission, operation, and the frame of replies.

use std::time::Duration;

use events::Events;
use front::signature::{Service, Verifier};
use front::{Api, Budget, Exchange, Face, IncomingBody, ReplyBody, receive};
use futures::future::BoxFuture;
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use serde_json::{Value, json};
use tenancy::{Credentials, Gate};
use tokio::sync::watch;
use types::AccountId;

use crate::call::EventCall;
use crate::error::{ApiError, ApiResult, NO_OPERATION, clip};
use crate::{query, sns, sqs};

/// JSON may take six bytes for each byte of a message, as in `\u003c`.
const SEND_BODY_MAX_BYTES: usize = 7 << 20;
/// For a policy and tags.
const SETTINGS_BODY_MAX_BYTES: usize = 256 << 10;
/// For all other requests. A shorter reply takes nothing from the budget.
const SMALL_BODY_MAX_BYTES: usize = 32 << 10;
/// A parsed value takes many times the bytes of its text. The largest batch has about 500.
const JSON_VALUES_MAX: usize = 2048;
const BUDGET_BYTES: usize = 16 << 20;
const WAIT: Duration = Duration::from_secs(10);
const TARGET: &str = "x-amz-target";

/// Answers the requests that are signed for the services `sqs` and `sns`.
pub struct EventsFace {
    events: Events,
    gate: Gate,
    stopped: watch::Receiver<bool>,
    verifier: Verifier,
    bodies: Budget,
}

impl Face for EventsFace {
    /// Like IAM's requests, these concern a whole tenant, so they share its logs and metrics.
    fn api(&self) -> Api {
        Api::Iam
    }

    fn claims(&self, head: &Parts) -> bool {
        signed_service(head).is_some()
    }

    /// Every request has a signature. The S3 address answers the preflights of SQS together with those of DynamoDB.
    fn allows_any_origin(&self) -> bool {
        true
    }

    fn answer<'a>(
        &'a self,
        request: Request<IncomingBody>,
        exchange: &'a mut Exchange,
    ) -> BoxFuture<'a, Response<ReplyBody>> {
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let service = signed_service(&head).unwrap_or(Service::SQS);
            let answer = self.run(&head, body, service, exchange).await;
            let mut reply = Response::new(ReplyBody::Empty);
            if let Err(error) = &answer {
                exchange.set_error_code(error.code);
                let code = HeaderValue::from_str(&format!("{};{}", error.code, error.fault()));
                reply.headers_mut().extend(
                    code.ok().map(|it| (http::HeaderName::from_static("x-amzn-query-error"), it)),
                );
            }
            *reply.status_mut() =
                answer.as_ref().map_or_else(|error| error.status, |_| StatusCode::OK);
            let (media_type, text) = match answer {
                _ if !head.headers.contains_key(TARGET) => {
                    ("text/xml", query::reply(service, &answer, exchange.info().id.as_str()))
                }
                Ok((_, output)) => ("application/x-amz-json-1.0", output.to_string()),
                Err(error) => {
                    let shape = format!("com.amazonaws.sqs#{}", error.shape());
                    (
                        "application/x-amz-json-1.0",
                        json!({ "__type": shape, "message": error.message }).to_string(),
                    )
                }
            };
            reply.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
            // A GET of a presigned URL sends or receives, so no cache may answer its repetition.
            if head.method == Method::GET {
                let no_store = HeaderValue::from_static("no-store");
                reply.headers_mut().insert(header::CACHE_CONTROL, no_store);
            }
            *reply.body_mut() = reply_body(text, &self.bodies.of(exchange.claimant())).await;
            reply
        })
    }
}

impl EventsFace {
    /// Long polls end when `stopped` turns true.
    pub fn new(
        events: Events,
        gate: Gate,
        credentials: Credentials,
        stopped: watch::Receiver<bool>,
    ) -> Self {
        let bodies = Budget::new(BUDGET_BYTES, events.feeds.runtime.clock.clone(), WAIT);
        Self { events, gate, stopped, verifier: Verifier::new(credentials), bodies }
    }

    /// Returns the operation's name and output.
    async fn run(
        &self,
        head: &Parts,
        body: IncomingBody,
        service: Service,
        exchange: &mut Exchange,
    ) -> ApiResult<(&'static str, Value)> {
        exchange.mark_checked();
        let (context, pacer) =
            (exchange.info().context(self.events.feeds.runtime.clock.now()), exchange.pacer());
        let body = |tenant| async move {
            body.claim_connection(tenant).map_err(front::BodyError::Busy)?;
            let budget = self.bodies.of(tenant);
            ApiResult::Ok(receive(body, SEND_BODY_MAX_BYTES, WAIT, &budget).await?)
        };
        let (principal, (body, memory)) =
            self.verifier.authenticate(head, service, context.time, &pacer, body).await?;
        let (name, input) = read_input(head, &body)?;
        if body.len() > body_max_bytes(&name) {
            return Err(front::BodyError::TooLong.into());
        }
        // A long poll keeps its small input for a long time, and must not keep the memory from senders.
        let _memory = (body.len() > SMALL_BODY_MAX_BYTES).then_some(memory);
        drop(body);
        let operation = find_operation(service, &name)?;
        exchange.set_operation(operation);
        exchange.admit(Some(principal.account)).await?;
        let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let host = host.or(head.uri.authority().map(|it| it.as_str())).unwrap_or_default();
        // Some SDKs connect to a queue's URL. It goes only to this caller and grants nothing, so any proxy is believed.
        let is_behind_tls = head.headers.get("x-forwarded-proto").is_some_and(|it| it == "https");
        let origin = format!(
            "{}://{host}",
            if context.is_secure || is_behind_tls { "https" } else { "http" }
        );
        let (events, gate, stopped, keys) =
            (&self.events, &self.gate, &self.stopped, front::client_keys(&head.headers));
        let trace_header = front::trace_header(&head.headers);
        let call = EventCall {
            events,
            gate,
            stopped,
            principal,
            context,
            keys,
            origin,
            trace_header,
            input,
        };
        let output = match service {
            Service::SQS => Box::pin(sqs::run(&call, operation, exchange)).await?,
            _ => Box::pin(sns::run(&call, operation)).await?,
        };
        Ok((operation, output))
    }
}

fn signed_service(head: &Parts) -> Option<Service> {
    let is_signed = |it: &Service| it.is_named_by(&head.headers) || it.is_presigned_by(head);
    [Service::SQS, Service::SNS].into_iter().find(is_signed)
}

/// All operations of SQS are built, so another name is a mistake.
fn find_operation(service: Service, name: &str) -> ApiResult<&'static str> {
    let find = |operations: &[&'static str]| operations.iter().copied().find(|it| *it == name);
    if service == Service::SQS {
        return find(sqs::OPERATIONS).ok_or_else(|| ApiError::invalid_action(name));
    }
    find(sns::OPERATIONS).ok_or_else(|| {
        let built = sns::OPERATIONS.join(", ");
        let message = format!("{} is not implemented. The operations are: {built}.", clip(name));
        ApiError::not_implemented(message)
    })
}

/// A long reply holds memory of `budget`, because its client may read slowly. Its messages count as received already, so
/// the client gets them even if no memory comes free.
async fn reply_body(text: String, budget: &Budget) -> ReplyBody {
    if text.len() <= SMALL_BODY_MAX_BYTES {
        return ReplyBody::Bytes(text.into());
    }
    let memory = budget.reserve(text.len()).await.unwrap_or_default();
    ReplyBody::Bytes(memory.attach(text))
}

fn body_max_bytes(operation: &str) -> usize {
    match operation {
        "SendMessage" | "SendMessageBatch" => SEND_BODY_MAX_BYTES,
        "CreateQueue" | "SetQueueAttributes" | "TagQueue" => SETTINGS_BODY_MAX_BYTES,
        _ => SMALL_BODY_MAX_BYTES,
    }
}

/// An upper bound of the values in a JSON text, less one.
fn count_values(json: &[u8]) -> usize {
    let mut count = 0;
    let mut is_in_text = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => is_in_text = !is_in_text,
            b',' | b'[' | b'{' if !is_in_text => count += 1,
            _ => {}
        }
    }
    count
}

/// The operation's name and input, in either protocol.
fn read_input(head: &Parts, body: &[u8]) -> ApiResult<(String, Value)> {
    let Some(target) = head.headers.get(TARGET) else { return read_form(head, body) };
    let name = target.to_str().unwrap_or_default().trim_start_matches("AmazonSQS.");
    if count_values(body) > JSON_VALUES_MAX {
        return Err(ApiError::invalid(format!("A request has at most {JSON_VALUES_MAX} values.")));
    }
    let input = serde_json::from_slice(body).ok().filter(Value::is_object);
    Ok((
        name.to_owned(),
        input.ok_or_else(|| ApiError::invalid("The body must be a JSON object."))?,
    ))
}

fn read_form(head: &Parts, body: &[u8]) -> ApiResult<(String, Value)> {
    let mut input = query::input(head.uri.query().unwrap_or_default().as_bytes(), body)?;
    let Some(name) = input["Action"].as_str().map(str::to_owned) else {
        let error = ApiError::new(NO_OPERATION, "The request has no Action.");
        return Err(error.with_status(StatusCode::NOT_FOUND));
    };
    let path = head.uri.path();
    let account = path.trim_matches('/').split_once('/').map(|(account, _)| account);
    let is_queue_url = account.is_some_and(|account| account.parse::<AccountId>().is_ok());
    if is_queue_url && matches!(name.as_str(), "CreateQueue" | "ListQueues") {
        return Err(ApiError::invalid_action(&name));
    }
    // Older clients post to the queue's URL.
    if input["QueueUrl"].is_null() && path != "/" {
        input["QueueUrl"] = path.into();
    }
    Ok((name, input))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use runtime::SimClock;

    use super::*;

    #[tokio::test]
    async fn received_messages_are_sent_although_slow_readers_hold_all_memory() {
        let clock = Arc::new(SimClock::default());
        let text = "x".repeat(64 << 10);
        let budget = Budget::new(text.len(), clock.clone(), WAIT);
        let _unread = reply_body(text.clone(), &budget).await;
        let mut waiting = std::pin::pin!(reply_body(text.clone(), &budget));
        assert!(futures::poll!(&mut waiting).is_pending());
        clock.advance(WAIT);
        assert!(matches!(waiting.await, ReplyBody::Bytes(sent) if sent == text));
    }
}
