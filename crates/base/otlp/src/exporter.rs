//! From ended spans to the collector: in batches, which are dropped after a failure.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, StatusCode};
use outbound::{CallLimits, OutboundClient, OutboundError};
use prost::Message as _;
use runtime::Clock;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::endpoint::Endpoint;
use crate::message::{Attribute, Export, Resource, ResourceSpans, ScopeSpans, Span, Value};

/// Spans that are sent together.
const BATCH_SPANS: usize = 512;
/// How long a span waits for others.
const BATCH_WAIT: Duration = Duration::from_secs(2);
const POST_LIMITS: CallLimits =
    CallLimits { deadline: Duration::from_secs(5), reply_max_bytes: 64 * 1024 };
/// How long the last spans may take at the end.
const FINISH_MAX: Duration = Duration::from_secs(2);
/// Losses are told at most this often.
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
    endpoint: Endpoint,
    client: OutboundClient,
    waiting: mpsc::Receiver<Span>,
    pub(crate) lost: Arc<AtomicU64>,
    clock: Arc<dyn Clock>,
    resource: Resource,
    /// When losses may be told again.
    tell_at: Duration,
}

/// An [`Exporter`] at work.
pub struct Exporting {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
    clock: Arc<dyn Clock>,
}

/// Why the collector has not taken a batch.
#[derive(Debug, thiserror::Error)]
enum PostError {
    #[error(transparent)]
    Unanswered(OutboundError),
    #[error("{0} (the port must serve OTLP over HTTP, not gRPC)")]
    Broken(OutboundError),
    #[error("it answered {0}")]
    Refused(StatusCode),
}

impl Exporter {
    pub(crate) fn new(
        endpoint: Endpoint,
        client: OutboundClient,
        waiting: mpsc::Receiver<Span>,
        lost: Arc<AtomicU64>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let (resource, tell_at) = (Resource::default(), Duration::ZERO);
        Self { endpoint, client, waiting, lost, clock, resource, tell_at }
    }

    /// Begins to send, on the runtime of the caller. Spans that ended before wait already.
    pub fn start(mut self, service: Service) -> Exporting {
        let Service { name, version, instance } = service;
        let texts = [("service.name", name), ("service.version", version)];
        let texts =
            texts.into_iter().chain(instance.as_deref().map(|id| ("service.instance.id", id)));
        let attribute =
            |(key, text): (&str, &str)| Attribute::new(key, Value::Text(text.to_owned()));
        self.resource = Resource { attributes: texts.map(attribute).collect() };
        tracing::info!(endpoint = %self.endpoint, "requests are traced");
        let ((stop, stopped), clock) = (oneshot::channel(), self.clock.clone());
        Exporting { stop, task: tokio::spawn(self.run(stopped)), clock }
    }

    async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        while self.gather(&mut stopped).await {}
        // What is left.
        self.waiting.close();
        let mut batch = Vec::new();
        while self.waiting.recv_many(&mut batch, BATCH_SPANS).await > 0 {
            self.send(std::mem::take(&mut batch)).await;
        }
    }

    /// Sends a batch when it is full or old enough. Whether there is more to come.
    async fn gather(&mut self, stopped: &mut oneshot::Receiver<()>) -> bool {
        let mut batch = Vec::new();
        let mut due = self.clock.sleep(BATCH_WAIT);
        let goes_on = loop {
            let room = BATCH_SPANS - batch.len();
            tokio::select! {
                biased;
                _ = &mut *stopped => break false,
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
            self.send(batch).await;
        }
        goes_on
    }

    async fn send(&mut self, spans: Vec<Span>) {
        let count = spans.len() as u64;
        let resource = Some(self.resource.clone());
        let spans = ResourceSpans { resource, scopes: vec![ScopeSpans { spans }] };
        let body = Export { resources: vec![spans] }.encode_to_vec();
        let posted = self.post(body.into()).await;
        if posted.is_err() {
            self.lost.fetch_add(count, Ordering::Relaxed);
        }
        let now = self.clock.monotonic();
        if now >= self.tell_at && self.lost.load(Ordering::Relaxed) > 0 {
            self.tell_at = now + TELL_EVERY;
            let (spans, endpoint) = (self.lost.swap(0, Ordering::Relaxed), &self.endpoint);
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

    async fn post(&self, body: Bytes) -> Result<(), PostError> {
        let headers = HeaderMap::from_iter([(
            CONTENT_TYPE,
            HeaderValue::from_static("application/x-protobuf"),
        )]);
        match self.client.post(&self.endpoint.0, headers, body, POST_LIMITS).await {
            Ok(reply) if reply.status.is_success() => Ok(()),
            Ok(reply) => Err(PostError::Refused(reply.status)),
            Err(error @ OutboundError::Failed(..)) => Err(PostError::Broken(error)),
            Err(error) => Err(PostError::Unanswered(error)),
        }
    }
}

impl Exporting {
    /// Sends what has ended by now, for at most two seconds.
    pub async fn finish(self) {
        let Self { stop, mut task, clock } = self;
        // A task that has ended does not listen.
        let _ = stop.send(());
        tokio::select! {
            _ = &mut task => {}
            () = clock.sleep(FINISH_MAX) => {
                task.abort();
                tracing::warn!("the collector was too slow for the last traces");
            }
        }
    }
}
