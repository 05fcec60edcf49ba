//! Traces, sent to a collector by OTLP, the protocol of OpenTelemetry, as protobuf over HTTP.
//!
//! [`Spans`] is a layer of `tracing-subscriber`. It sees the spans of target [`runtime::SPANS`] and hands each over to
//! the [`Exporter`] when it has ended. Nobody ever waits for that: a span for which there is no room, or that the
//! collector does not take, is lost, and the log says how many were.
//!
//! A trace begins with a span that has the field `otel.kind`: a request. What others do, such as background workers,
//! is not told. Some fields have a meaning, and all others are attributes:
//!
//! | field | meaning |
//! |---|---|
//! | `otel.kind` | the span is that of a request; any value |
//! | `otel.name` | the span's name, where it is known too late for the macro |
//! | `traceparent` | the caller's trace, as the header of that name has it; ignored when it is not valid |
//! | `error` | it failed, and why |
//!
//! Not here: which spans there are; metrics and logs.

mod caller;
mod endpoint;
mod exporter;
mod layer;
mod message;
mod options;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use outbound::OutboundClient;
use runtime::Runtime;
use tokio::sync::mpsc;

pub use endpoint::{Endpoint, EndpointError};
pub use exporter::{Exporter, Exporting, Service};
pub use layer::Spans;
pub use options::{ExportOptions, ExportPlan, OwnSettings, TraceSampler};

/// Spans that may wait to be sent, each of about a kilobyte at most.
const QUEUE_SPANS: usize = 8192;

/// The two ends of the way to the collector.
pub fn traces(
    options: ExportOptions,
    client: OutboundClient,
    runtime: Runtime,
) -> (Spans, Exporter) {
    let (queue, waiting) = mpsc::channel(QUEUE_SPANS);
    let lost = Arc::new(AtomicU64::new(0));
    let spans = Spans::new(runtime.clone(), options.sampler, queue, lost.clone());
    (spans, Exporter::new(options, client, waiting, lost, runtime))
}

#[cfg(test)]
mod tests;
