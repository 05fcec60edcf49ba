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

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use outbound::OutboundClient;
use runtime::Runtime;
use tokio::sync::mpsc;

pub use endpoint::{Endpoint, EndpointError};
pub use exporter::{Exporter, Exporting, Service};
pub use layer::Spans;

/// Spans that may wait to be sent, each of about a kilobyte at most.
const QUEUE_SPANS: usize = 8192;

/// The two ends of the way to the collector at `endpoint`. Of the requests whose callers do not say whether they are to
/// be traced, `share` are (0 is none, 1 is all).
pub fn traces(
    endpoint: Endpoint,
    client: OutboundClient,
    share: f64,
    runtime: Runtime,
) -> (Spans, Exporter) {
    let (queue, waiting) = mpsc::channel(QUEUE_SPANS);
    let lost = Arc::new(AtomicU64::new(0));
    let exporter = Exporter::new(endpoint, client, waiting, lost.clone(), runtime.clock.clone());
    (Spans::new(runtime, share, queue, lost), exporter)
}

#[cfg(test)]
mod tests;
