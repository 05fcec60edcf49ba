//! From spans of `tracing` to those of OTLP.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
use runtime::Runtime;
use tokio::sync::mpsc;
use tracing::Subscriber;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

use crate::caller::Caller;
use crate::message::{Attribute, ERROR, INTERNAL, SERVER, Span, Status, Value};
use crate::options::TraceSampler;

/// The field that only requests have.
const KIND: &str = "otel.kind";
/// Spans of one trace; further ones are not made. Long reads of large objects have that many.
const TRACE_SPANS_MAX: u32 = 1000;
/// Longer texts are cut: clients choose some of them.
const TEXT_MAX_BYTES: usize = 256;

/// Sees spans begin and end. To be added to a subscriber behind its [`Spans::filter`].
pub struct Spans {
    runtime: Runtime,
    sampler: TraceSampler,
    queue: mpsc::Sender<Span>,
    lost: Arc<AtomicU64>,
}

/// A span that has not ended.
struct Open {
    span: Span,
    caller: Option<Caller>,
    trace: Arc<Trace>,
}

/// What all spans of one trace share.
struct Trace {
    /// Wall-clock time when the monotonic clock was 0, in nanoseconds since 1970: a clock that is set meanwhile does not
    /// tear the trace apart.
    zero_unix_ns: u64,
    spans: AtomicU32,
}

impl Spans {
    pub(crate) fn new(
        runtime: Runtime,
        sampler: TraceSampler,
        queue: mpsc::Sender<Span>,
        lost: Arc<AtomicU64>,
    ) -> Self {
        Self { runtime, sampler, queue, lost }
    }

    /// What it has a use for.
    pub fn filter() -> Targets {
        Targets::new().with_target(runtime::SPANS, LevelFilter::INFO)
    }

    fn monotonic_ns(&self) -> u64 {
        self.runtime.clock.monotonic().as_nanos() as u64
    }

    /// The span of a request, if that is to be traced.
    fn request(&self, attributes: &Attributes<'_>) -> Option<Open> {
        attributes.metadata().fields().field(KIND)?;
        let id = self.runtime.entropy.u128();
        let wall_ns = self.runtime.clock.now().0.saturating_mul(1_000_000);
        let zero_unix_ns = wall_ns.saturating_sub(self.monotonic_ns());
        let trace = Arc::new(Trace { zero_unix_ns, spans: AtomicU32::new(1) });
        let mut open = self.open(attributes, trace, Bytes::copy_from_slice(&id.to_be_bytes()));
        if let Some(caller) = open.caller {
            open.span.trace_id = Bytes::copy_from_slice(&caller.trace.to_be_bytes());
            open.span.parent_span_id = Bytes::copy_from_slice(&caller.span.to_be_bytes());
        }
        let is_chosen = match open.caller {
            Some(caller) if self.sampler.is_parent_based => caller.is_sampled,
            caller => rank(caller.map_or(id, |caller| caller.trace)) < self.sampler.share,
        };
        is_chosen.then_some(open)
    }

    /// A span inside of another, unless the trace has too many.
    fn step(&self, attributes: &Attributes<'_>, parent: &Open) -> Option<Open> {
        let trace = parent.trace.clone();
        if trace.spans.fetch_add(1, Ordering::Relaxed) >= TRACE_SPANS_MAX {
            return None;
        }
        let mut open = self.open(attributes, trace, parent.span.trace_id.clone());
        open.span.parent_span_id = parent.span.span_id.clone();
        Some(open)
    }

    fn open(&self, attributes: &Attributes<'_>, trace: Arc<Trace>, trace_id: Bytes) -> Open {
        let id = self.runtime.entropy.nonzero_u64();
        let span = Span {
            trace_id,
            span_id: Bytes::copy_from_slice(&id.to_be_bytes()),
            name: attributes.metadata().name().to_owned(),
            kind: INTERNAL,
            start_unix_ns: trace.zero_unix_ns + self.monotonic_ns(),
            ..Span::default()
        };
        let mut open = Open { span, caller: None, trace };
        attributes.record(&mut open);
        open
    }
}

/// A number from 0 to below 1, from the last seven bytes of a trace's id, which are random. All machines therefore make
/// the same choice for one trace.
fn rank(trace: u128) -> f64 {
    let random = trace as u64 & ((1 << 56) - 1);
    // A float holds 53 bits exactly.
    (random >> 3) as f64 / 2_f64.powi(53)
}

impl<S: Subscriber + for<'s> LookupSpan<'s>> Layer<S> for Spans {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let Some(new) = context.span(id) else { return };
        let open = match new.parent() {
            Some(parent) => {
                parent.extensions().get::<Open>().and_then(|parent| self.step(attributes, parent))
            }
            None => self.request(attributes),
        };
        // Whatever is inside of a span without one has none either.
        if let Some(open) = open {
            new.extensions_mut().insert(open);
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        if let Some(open) = span.extensions_mut().get_mut::<Open>() {
            values.record(open);
        }
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        let open = context.span(&id).and_then(|span| span.extensions_mut().remove::<Open>());
        let Some(Open { mut span, trace, .. }) = open else { return };
        span.end_unix_ns = trace.zero_unix_ns + self.monotonic_ns();
        if self.queue.try_send(span).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Open {
    fn set(&mut self, field: &Field, value: Value) {
        let span = &mut self.span;
        match (field.name(), value) {
            (KIND, _) => span.kind = SERVER,
            ("otel.name", Value::Text(name)) => span.name = name,
            ("traceparent", Value::Text(text)) => self.caller = Caller::parse(&text),
            ("error", Value::Text(message)) => span.status = Some(Status { message, code: ERROR }),
            (key, value) => {
                // Each key is there once.
                span.attributes.retain(|attribute| attribute.key != key);
                span.attributes.push(Attribute::new(key, value));
            }
        }
    }
}

impl Visit for Open {
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.set(field, Value::Real(value));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.set(field, Value::Integer(value));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.set(field, Value::Integer(i64::try_from(value).unwrap_or(i64::MAX)));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.set(field, Value::Flag(value));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        let value = &value[..value.floor_char_boundary(TEXT_MAX_BYTES)];
        self.set(field, Value::Text(value.to_owned()));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}
