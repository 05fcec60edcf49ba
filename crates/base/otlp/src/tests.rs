//! From spans to a collector and back: what arrives, and what happens when nobody takes it.

use std::time::Duration;

use outbound::{OutboundClient, ProxyRules, TrustedRoots};
use prost::Message as _;
use runtime::{Runtime, SPANS};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tracing::info_span;
use tracing_subscriber::Layer as _;
use tracing_subscriber::layer::SubscriberExt as _;

use crate::message::{AnyValue, ERROR, Export, INTERNAL, SERVER, Span, Value};
use crate::{ExportOptions, Exporter, Service, Spans, TraceSampler};

const SERVICE: Service = Service { name: "undercroft", version: "1", instance: None };
const SAMPLED: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const NOT_SAMPLED: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00";

fn traces(options: ExportOptions, runtime: Runtime) -> (Spans, Exporter) {
    let tls = TrustedRoots::empty().into_client().expect("TLS");
    let client = OutboundClient::unguarded(tls, ProxyRules::default(), runtime.clock.clone());
    crate::traces(options, client, runtime)
}

async fn collector() -> (TcpListener, ExportOptions) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    (listener, ExportOptions::new(format!("http://{address}").parse().expect("an endpoint")))
}

/// Takes one batch.
async fn take(listener: &TcpListener) -> Export {
    let (mut stream, _) = listener.accept().await.expect("a connection");
    let (head, body) = read(&mut stream).await;
    assert!(head.starts_with("POST /v1/traces HTTP/1.1\r\n"), "{head}");
    assert!(head.contains("content-type: application/x-protobuf\r\n"), "{head}");
    stream
        .write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
        .await
        .expect("answered");
    Export::decode(body.as_slice()).expect("OTLP")
}

async fn read(stream: &mut TcpStream) -> (String, Vec<u8>) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.expect("a head"));
    }
    let head = String::from_utf8(head).expect("text");
    let len = head.split("content-length: ").nth(1).and_then(|rest| rest.split('\r').next());
    let mut body = vec![0; len.and_then(|len| len.parse().ok()).expect("a length")];
    stream.read_exact(&mut body).await.expect("a body");
    (head, body)
}

fn request(traceparent: Option<&str>) {
    let request = info_span!(target: SPANS, "request", otel.kind = "server", otel.name = "GetObject", traceparent, status = 7);
    request.in_scope(|| {
        let step = info_span!(target: SPANS, "step", error = tracing::field::Empty);
        step.record("error", "it broke");
        request.record("status", 503);
        // Not for traces.
        tracing::info_span!("other").in_scope(|| drop(info_span!(target: SPANS, "inner")));
    });
}

/// What `requests` told, when `share` of them is traced.
async fn told(share: f64, requests: impl FnOnce()) -> Vec<Span> {
    sampled(TraceSampler { share, is_parent_based: true }, requests).await
}

async fn sampled(sampler: TraceSampler, requests: impl FnOnce()) -> Vec<Span> {
    let (listener, options) = collector().await;
    let (spans, exporter) = traces(ExportOptions { sampler, ..options }, Runtime::real());
    collect(spans, requests);
    let exporting = exporter.start(SERVICE);
    let mut exports = Vec::new();
    let takes = async {
        loop {
            exports.push(take(&listener).await);
        }
    };
    tokio::select! {
        () = takes => {}
        () = exporting.finish() => {}
    }
    let resources = exports.into_iter().flat_map(|export: Export| export.resources);
    let scopes = resources.flat_map(|spans| {
        let names = spans.resource.expect("who it is").attributes.into_iter().map(|a| a.key);
        assert_eq!(names.collect::<Vec<_>>(), ["service.name", "service.version"]);
        spans.scopes
    });
    scopes.flat_map(|scope| scope.spans).collect()
}

fn collect(spans: Spans, requests: impl FnOnce()) {
    let subscriber = tracing_subscriber::registry().with(spans.with_filter(Spans::filter()));
    tracing::subscriber::with_default(subscriber, requests);
}

#[tokio::test]
async fn a_request_and_its_steps_arrive() {
    let spans = told(1.0, || {
        drop(info_span!(target: SPANS, "of a worker"));
        request(None);
    });
    let spans = spans.await;
    let names: Vec<_> = spans.iter().map(|span| span.name.as_str()).collect();
    assert_eq!(names, ["inner", "step", "GetObject"]);
    let root = &spans[2];
    assert_eq!((root.kind, root.trace_id.len(), root.span_id.len()), (SERVER, 16, 8));
    assert!(root.parent_span_id.is_empty() && root.status.is_none());
    let [status] = root.attributes.as_slice() else { panic!("{:?}", root.attributes) };
    assert_eq!(status.value, Some(AnyValue { value: Some(Value::Integer(503)) }));
    for step in &spans[..2] {
        assert_eq!((&step.trace_id, &step.parent_span_id), (&root.trace_id, &root.span_id));
        assert!(step.span_id != root.span_id && step.kind == INTERNAL);
        assert!(root.start_unix_ns <= step.start_unix_ns && step.end_unix_ns <= root.end_unix_ns);
    }
    let failed = spans[1].status.clone().expect("it failed");
    assert_eq!((failed.code, failed.message.as_str()), (ERROR, "it broke"));
}

#[tokio::test]
async fn callers_decide_for_their_traces_and_the_share_for_all_others() {
    let spans = told(0.0, || {
        request(None);
        request(Some(NOT_SAMPLED));
        request(Some("00-not-valid-01"));
        request(Some(SAMPLED));
    });
    let spans = spans.await;
    assert_eq!(spans.len(), 3);
    for span in &spans {
        assert_eq!(span.trace_id.first_chunk(), Some(&0x0af7_6519_u32.to_be_bytes()));
    }
    assert_eq!(spans[2].parent_span_id.as_ref(), 0xb7ad_6b71_6920_3331_u64.to_be_bytes());
}

#[tokio::test]
async fn one_request_cannot_fill_everything() {
    let spans = told(1.0, || {
        let request =
            info_span!(target: SPANS, "request", otel.kind = "server", long = "é".repeat(300));
        request.in_scope(|| (0..5000).for_each(|_| drop(info_span!(target: SPANS, "step"))));
    });
    let spans = spans.await;
    assert_eq!(spans.len(), 1000);
    let request = spans.last().expect("the request");
    let long = Value::Text("é".repeat(128));
    assert_eq!(request.attributes[0].value, Some(AnyValue { value: Some(long) }));
}

#[tokio::test]
async fn a_collector_that_is_away_or_silent_holds_nobody_up() {
    let (silent, options) = collector().await;
    let clock = std::sync::Arc::new(runtime::SimClock::default());
    let simulated = Runtime { clock: clock.clone(), ..Runtime::simulated(1) };
    let (spans, exporter) = traces(options, simulated);
    collect(spans, || (0..5000).for_each(|_| request(None)));
    let lost = exporter.lost.clone();
    assert_eq!(lost.load(std::sync::atomic::Ordering::Relaxed), 3 * 5000 - 8192);
    let exporting = exporter.start(SERVICE);
    // It takes the first batch and says nothing.
    let (_connection, _) = silent.accept().await.expect("a connection");
    let end = tokio::spawn(exporting.finish());
    while !end.is_finished() {
        clock.advance(Duration::from_millis(100));
        tokio::task::yield_now().await;
    }

    let (listener, options) = collector().await;
    drop(listener);
    let (spans, exporter): (Spans, Exporter) = traces(options, Runtime::real());
    collect(spans, || request(None));
    exporter.start(SERVICE).finish().await;
}

#[tokio::test]
async fn a_sampler_without_a_parent_overrules_the_caller() {
    let count = async |share, traceparent| {
        let sampler = TraceSampler { share, is_parent_based: false };
        sampled(sampler, || request(Some(traceparent))).await.len()
    };
    assert_eq!(count(0.0, SAMPLED).await, 0);
    assert_eq!(count(1.0, NOT_SAMPLED).await, 3);
    // The last seven bytes of this trace's id begin with 0x48, which is 0.28 of their range.
    assert_eq!(count(0.28, SAMPLED).await, 0);
    assert_eq!(count(0.29, NOT_SAMPLED).await, 3);
}

/// An exporter with one full batch of requests and one more request, so that the first batch leaves at once.
fn with_two_batches(options: ExportOptions) -> crate::Exporting {
    let (spans, exporter) = traces(options, Runtime::real());
    let bare = || drop(info_span!(target: SPANS, "request", otel.kind = "server"));
    collect(spans, || (0..513).for_each(|_| bare()));
    exporter.start(SERVICE)
}

/// Takes one request, answers with `status` or hangs up, and returns the request's head and body.
async fn answer(listener: &TcpListener, status: Option<u16>) -> (String, Vec<u8>) {
    let (mut stream, _) = listener.accept().await.expect("a connection");
    let request = read(&mut stream).await;
    if let Some(status) = status {
        let rest = "retry-after: 0\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
        let reply = format!("HTTP/1.1 {status} X\r\n{rest}");
        stream.write_all(reply.as_bytes()).await.expect("answered");
    }
    request
}

#[tokio::test]
async fn only_a_transient_failure_repeats_a_batch() {
    let transient = [Some(429), Some(502), Some(503), Some(504), None];
    for status in transient.into_iter().chain([Some(200), Some(400), Some(500)]) {
        let (listener, options) = collector().await;
        let _exporting = with_two_batches(options);
        let (_, first) = answer(&listener, status).await;
        let (_, second) = answer(&listener, Some(200)).await;
        assert_eq!(first == second, transient.contains(&status), "{status:?}");
    }
}

#[tokio::test]
async fn a_batch_has_five_attempts() {
    let (listener, options) = collector().await;
    let _exporting = with_two_batches(options);
    let (_, first) = answer(&listener, Some(503)).await;
    for attempt in 2..=6 {
        assert_eq!(answer(&listener, Some(503)).await.1 == first, attempt <= 5, "{attempt}");
    }
}

#[tokio::test]
async fn headers_compression_and_attributes_reach_the_collector() {
    let (listener, mut options) = collector().await;
    options.headers.insert("x-key", http::HeaderValue::from_static("k"));
    options.is_compressed = true;
    options.resource.insert("service.name".to_owned(), "store".to_owned());
    let _exporting = with_two_batches(options);
    let (head, body) = answer(&listener, Some(200)).await;
    assert!(head.contains("x-key: k\r\n") && head.contains("content-encoding: gzip\r\n"), "{head}");
    let mut plain = Vec::new();
    let mut decoder = flate2::read::GzDecoder::new(body.as_slice());
    std::io::copy(&mut decoder, &mut plain).expect("gzip");
    let mut export = Export::decode(plain.as_slice()).expect("OTLP");
    let attributes = export.resources.remove(0).resource.expect("a resource").attributes;
    let text = |key, text: &str| crate::message::Attribute::new(key, Value::Text(text.to_owned()));
    assert_eq!(attributes, [text("service.name", "store"), text("service.version", "1")]);
}
