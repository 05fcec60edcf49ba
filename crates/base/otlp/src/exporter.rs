//! From ended spans to the collector: in batches, which are retried after the failures that OTLP calls transient.
//! <https://opentelemetry.io/docs/specs/otlp/#failures-1>

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, StatusCode};
use outbound::{CallLimits, OutboundClient, OutboundError};
use prost::Message as _;
use runtime::{Backoff, Clock, Runtime};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use types::UnixMillis;

use crate::message::{
    Attribute, Export, ExportReply, Resource, ResourceSpans, ScopeSpans, Span, Value,
};
use crate::options::ExportOptions;

/// Spans that are sent together.
const BATCH_SPANS: usize = 512;
/// How long a span waits for others.
const BATCH_WAIT: Duration = Duration::from_secs(2);
const REPLY_MAX_BYTES: usize = 64 * 1024;
/// Attempts for one batch. Later spans wait meanwhile, and are lost once their queue is full.
const ATTEMPTS: u32 = 5;
const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(8));
/// The longest `Retry-After` that is obeyed in full.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);
/// How long the last spans may take at the end.
const FINISH_MAX: Duration = Duration::from_secs(2);
/// Losses are logged at most this often.
const TELL_EVERY: Duration = Duration::from_secs(60);

/// Who has made the spans.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// `service.name`.
    pub name: &'static str,
    /// `service.version`.
    pub version: &'static str,
    /// `service.instance.id`, where there are several.
    pub instance: Option<String>,
}

/// Sends spans, once it has been started.
pub struct Exporter {
    options: ExportOptions,
    client: OutboundClient,
    waiting: mpsc::Receiver<Span>,
    pub(crate) lost: Arc<AtomicU64>,
    runtime: Runtime,
    resource: Resource,
    /// When losses may be logged again.
    tell_at: Duration,
}

/// An [`Exporter`] at work.
pub struct Exporting {
    /// Dropping it stops the exporter.
    stop: watch::Sender<()>,
    task: JoinHandle<()>,
    clock: Arc<dyn Clock>,
}

/// Why the collector has not taken a whole batch.
#[derive(Debug, thiserror::Error)]
enum PostError {
    #[error(transparent)]
    Unanswered(OutboundError),
    #[error("{0} (the port must serve OTLP over HTTP, not gRPC)")]
    Broken(OutboundError),
    #[error("it answered {status}")]
    Refused { status: StatusCode, retry_after: Option<Duration> },
    #[error("it rejected a part: {reason:?}")]
    Partial { spans: u64, reason: String },
}

impl PostError {
    fn is_transient(&self) -> bool {
        match self {
            Self::Unanswered(error) | Self::Broken(error) => !error.is_refusal(),
            Self::Refused { status, .. } => matches!(status.as_u16(), 429 | 502..=504),
            Self::Partial { .. } => false,
        }
    }
}

impl Exporter {
    pub(crate) fn new(
        options: ExportOptions,
        client: OutboundClient,
        waiting: mpsc::Receiver<Span>,
        lost: Arc<AtomicU64>,
        runtime: Runtime,
    ) -> Self {
        let resource = Resource::default();
        Self { options, client, waiting, lost, runtime, resource, tell_at: Duration::ZERO }
    }

    /// Begins to send, on the runtime of the caller. Spans that ended before wait already.
    pub fn start(mut self, service: Service) -> Exporting {
        let Service { name, version, instance } = service;
        let mut texts = BTreeMap::from([("service.name", name), ("service.version", version)]);
        texts.extend(instance.as_deref().map(|id| ("service.instance.id", id)));
        texts.extend(self.options.resource.iter().map(|(key, text)| (&**key, &**text)));
        let attribute =
            |(key, text): (&str, &str)| Attribute::new(key, Value::Text(text.to_owned()));
        self.resource = Resource { attributes: texts.into_iter().map(attribute).collect() };
        tracing::info!(endpoint = %self.options.endpoint, "requests are traced");
        let (stop, stopped) = watch::channel(());
        let clock = self.runtime.clock.clone();
        Exporting { stop, task: tokio::spawn(self.run(stopped)), clock }
    }

    async fn run(mut self, mut stopped: watch::Receiver<()>) {
        while self.gather(&mut stopped).await {}
        // What is left.
        self.waiting.close();
        let mut batch = Vec::new();
        while self.waiting.recv_many(&mut batch, BATCH_SPANS).await > 0 {
            self.send(std::mem::take(&mut batch), &mut stopped).await;
        }
    }

    /// Sends a batch when it is full or old enough. Whether there is more to come.
    async fn gather(&mut self, stopped: &mut watch::Receiver<()>) -> bool {
        let mut batch = Vec::new();
        let mut due = self.runtime.clock.sleep(BATCH_WAIT);
        let goes_on = loop {
            let room = BATCH_SPANS - batch.len();
            tokio::select! {
                biased;
                _ = stopped.changed() => break false,
                () = &mut due => break true,
                taken = self.waiting.recv_many(&mut batch, room) => {
                    if taken == 0 || batch.len() == BATCH_SPANS {
                        break taken > 0;
                    }
                }
            }
        };
        drop(due);
        if !batch.is_empty() {
            self.send(batch, stopped).await;
        }
        goes_on
    }

    async fn send(&mut self, spans: Vec<Span>, stopped: &mut watch::Receiver<()>) {
        let count = spans.len() as u64;
        let resource = Some(self.resource.clone());
        let spans = ResourceSpans { resource, scopes: vec![ScopeSpans { spans }] };
        let body = Export { resources: vec![spans] }.encode_to_vec();
        let posted = self.deliver(body, stopped).await;
        let lost = match &posted {
            Ok(()) => 0,
            Err(PostError::Partial { spans, .. }) => count.min(*spans),
            Err(_) => count,
        };
        self.lost.fetch_add(lost, Ordering::Relaxed);
        let now = self.runtime.clock.monotonic();
        if now >= self.tell_at && self.lost.load(Ordering::Relaxed) > 0 {
            self.tell_at = now + TELL_EVERY;
            let spans = self.lost.swap(0, Ordering::Relaxed);
            let endpoint = &self.options.endpoint;
            match posted {
                Ok(()) => {
                    tracing::warn!(spans, %endpoint, "traces were lost: there are more than the collector takes")
                }
                Err(why) => {
                    tracing::warn!(spans, %endpoint, %why, "traces are lost: the collector does not take them")
                }
            }
        }
    }

    /// Posts a batch until it is taken, refused for good or out of attempts. A server that stops waits for no retry.
    async fn deliver(
        &self,
        plain: Vec<u8>,
        stopped: &mut watch::Receiver<()>,
    ) -> Result<(), PostError> {
        let (headers, body) = self.request(plain);
        let mut pauses = RETRY_PAUSES;
        for _ in 1..ATTEMPTS {
            let error = match self.post(headers.clone(), body.clone()).await {
                Err(error) if error.is_transient() => error,
                settled => return settled,
            };
            let pause = match error {
                PostError::Refused { retry_after: Some(pause), .. } => pause.min(RETRY_AFTER_MAX),
                _ => pauses.next_jittered(&*self.runtime.entropy),
            };
            tokio::select! {
                biased;
                _ = stopped.changed() => return Err(error),
                () = self.runtime.clock.sleep(pause) => {}
            }
        }
        self.post(headers, body).await
    }

    fn request(&self, plain: Vec<u8>) -> (HeaderMap, Bytes) {
        let mut headers = self.options.headers.clone();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        let compressed = self.options.is_compressed.then(|| gzip(&plain)).and_then(Result::ok);
        if compressed.is_some() {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        (headers, compressed.unwrap_or(plain).into())
    }

    async fn post(&self, headers: HeaderMap, body: Bytes) -> Result<(), PostError> {
        let limits =
            CallLimits { deadline: self.options.timeout, reply_max_bytes: REPLY_MAX_BYTES };
        let reply = match self.client.post(&self.options.endpoint.0, headers, body, limits).await {
            Ok(reply) => reply,
            Err(error @ OutboundError::Failed(..)) => return Err(PostError::Broken(error)),
            Err(error) => return Err(PostError::Unanswered(error)),
        };
        if !reply.status.is_success() {
            let retry_after = retry_after(&reply.headers, self.runtime.clock.now());
            return Err(PostError::Refused { status: reply.status, retry_after });
        }
        let partial = ExportReply::decode(reply.body).ok().and_then(|reply| reply.partial);
        match partial.filter(|partial| partial.rejected_spans > 0) {
            Some(partial) => Err(PostError::Partial {
                spans: partial.rejected_spans.unsigned_abs(),
                reason: partial.reason,
            }),
            None => Ok(()),
        }
    }
}

fn gzip(plain: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(plain)?;
    encoder.finish()
}

/// The header has a number of seconds or a date.
fn retry_after(headers: &HeaderMap, now: UnixMillis) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let until = |date: UnixMillis| Duration::from_millis(date.0.saturating_sub(now.0));
    text.parse()
        .ok()
        .map(Duration::from_secs)
        .or_else(|| UnixMillis::parse_rfc2822(text).map(until))
}

impl Exporting {
    /// Sends what has ended by now, for at most two seconds.
    pub async fn finish(self) {
        let Self { stop, mut task, clock } = self;
        drop(stop);
        tokio::select! {
            _ = &mut task => {}
            () = clock.sleep(FINISH_MAX) => {
                task.abort();
                tracing::warn!("the collector was too slow for the last traces");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        let pause = |text: &'static str| {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, HeaderValue::from_static(text))]);
            retry_after(&headers, UnixMillis(60_000)).map(|pause| pause.as_secs())
        };
        assert_eq!(pause("7"), Some(7));
        assert_eq!(pause("Thu, 01 Jan 1970 00:01:30 GMT"), Some(30));
        assert_eq!(pause("Thu, 01 Jan 1970 00:00:30 GMT"), Some(0));
        assert_eq!(pause("soon"), None);
    }
}
