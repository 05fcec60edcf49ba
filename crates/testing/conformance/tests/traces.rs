//! Traces as a collector gets them from the real process.
#![allow(clippy::disallowed_methods)] // A test has threads of its own.

use std::collections::HashSet;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};

use conformance::{Launch, ROOT, Scratch, Server, undercroft};
use prost::Message;

/// What is looked at of `ExportTraceServiceRequest`, and of what is in it.
#[derive(Clone, PartialEq, Message)]
struct Export {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceSpans>,
}

#[derive(Clone, PartialEq, Message)]
struct ResourceSpans {
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeSpans>,
}

#[derive(Clone, PartialEq, Message)]
struct ScopeSpans {
    #[prost(message, repeated, tag = "2")]
    spans: Vec<Span>,
}

#[derive(Clone, PartialEq, Message)]
struct Span {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    span_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    parent_span_id: Vec<u8>,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<Attribute>,
}

#[derive(Clone, PartialEq, Message)]
struct Attribute {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<Value>,
}

#[derive(Clone, PartialEq, Message)]
struct Value {
    #[prost(string, tag = "1")]
    text: String,
    #[prost(int64, tag = "3")]
    integer: i64,
}

impl Span {
    fn value(&self, key: &str) -> Value {
        let found = self.attributes.iter().find(|attribute| attribute.key == key);
        found.and_then(|found| found.value.clone()).unwrap_or_default()
    }
}

/// A collector, and what it has taken.
fn collector() -> (String, Receiver<Span>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
    let (taken, spans) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let (export, mut stream) = take(stream.expect("a connection"));
            let scopes = export.resources.into_iter().flat_map(|resource| resource.scopes);
            scopes.flat_map(|scope| scope.spans).for_each(|span| taken.send(span).expect("wanted"));
            stream
                .write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
                .expect("answered");
        }
    });
    (endpoint, spans)
}

fn take(stream: TcpStream) -> (Export, TcpStream) {
    let mut reader = BufReader::new(stream);
    let mut len = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).expect("a head");
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            len = value.trim().parse().expect("a length");
        }
        if line.trim().is_empty() {
            break;
        }
    }
    let mut body = vec![0; len];
    reader.read_exact(&mut body).expect("a body");
    (Export::decode(body.as_slice()).expect("OTLP"), reader.into_inner())
}

/// Puts two objects and reads them.
fn put_and_get(server: &Server, scratch: &Scratch) {
    let args = ["bench", "s3", "--endpoint", server.s3(), "--bucket", "traced", "--op", "get"];
    let how = ["--size=1MiB", "--objects=2", "--concurrency=1", "--duration=100ms"];
    let id = format!("--access-key-id={}", ROOT.access_key_id);
    let secret = format!("--secret-access-key={}", ROOT.secret_access_key);
    undercroft(scratch, &[&args[..], &how, &[&id, &secret]].concat()).succeeded();
}

/// A request of nobody, with a trace of its own; it is refused.
fn ask_in_a_trace(server: &Server, traceparent: &str) {
    let mut stream = TcpStream::connect(server.s3().trim_start_matches("http://")).expect("there");
    let head = format!("GET / HTTP/1.1\r\nhost: localhost\r\ntraceparent: {traceparent}\r\n");
    write!(stream, "{head}connection: close\r\n\r\n").expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("answered");
    assert!(answer.starts_with("HTTP/1.1 403"), "{answer}");
}

#[test]
fn a_put_and_a_get_tell_where_their_time_went() {
    let scratch = Scratch::new();
    let (endpoint, spans) = collector();
    let launch = Launch::dev(&scratch).arg(format!("--otlp-endpoint={endpoint}"));
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    put_and_get(&server, &scratch);
    let (trace, caller) = ("0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331");
    ask_in_a_trace(&server, &format!("00-{trace}-{caller}-01"));
    // The last ones are sent at the end.
    server.stop();
    let spans: Vec<Span> = spans.try_iter().collect();

    for (operation, step, drives) in
        [("PutObject", "shard.write", 5), ("GetObject", "shard.read", 3)]
    {
        let request = spans.iter().find(|span| span.name == operation).expect(operation);
        assert_eq!(request.value("aws.s3.bucket").text, "traced");
        assert_eq!(request.value("http.response.status_code").integer, 200);
        assert_eq!(request.value("aws.request_id").text.len(), 16);
        let inside = |span: &&Span| {
            span.trace_id == request.trace_id && span.parent_span_id == request.span_id
        };
        let steps: Vec<&Span> = spans.iter().filter(inside).collect();
        let shards = steps.iter().filter(|span| span.name == step);
        let on: HashSet<String> = shards.map(|span| span.value("drive").text).collect();
        // Late drives are read around.
        assert!(on.len() >= drives && !on.contains(""), "{steps:#?}");
        assert!(steps.iter().any(|span| span.name == "metadata.read"), "{steps:#?}");
        let commits = steps.iter().any(|span| span.name == "metadata.commit");
        assert_eq!(commits, operation == "PutObject", "{steps:#?}");
    }
    let hex = types::hex::encode;
    let refused = spans.iter().find(|span| hex(&span.trace_id) == trace).expect("the caller's");
    assert_eq!(hex(&refused.parent_span_id), caller);
    assert_eq!(refused.value("http.response.status_code").integer, 403);
}

#[test]
fn proxy_variables_count_only_when_turned_on() {
    let (scratch, (proxy, spans)) = (Scratch::new(), collector());
    let unusable = || Launch::dev(&scratch).env("http_proxy", "socks5://user:hidden@proxy.invalid");
    unusable().start().unwrap_or_else(|refused| panic!("{}", refused.said)).stop();
    let Err(refused) = unusable().arg("--outbound-use-proxy").start() else { panic!("it started") };
    let said = refused.said;
    assert!(said.contains("HTTP_PROXY must") && !said.contains("hidden"), "{said}");

    let launch = Launch::dev(&scratch).env("http_proxy", &proxy).arg("--outbound-use-proxy");
    let server = launch.arg("--otlp-endpoint=http://collector.invalid").start();
    let server = server.unwrap_or_else(|refused| panic!("{}", refused.said));
    ask_in_a_trace(&server, "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01");
    spans.recv_timeout(std::time::Duration::from_secs(60)).expect("a span through the proxy");
    server.stop();
}

#[test]
fn the_variables_of_opentelemetry_reach_the_exporter() {
    let scratch = Scratch::new();
    let (endpoint, spans) = collector();
    let launch = Launch::one_drive(&scratch)
        .env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &format!("{endpoint}/v1/traces"))
        .env("OTEL_TRACES_SAMPLER", "always_on");
    for (is_disabled, words) in
        [(true, "OTEL_SDK_DISABLED is true"), (false, "requests are traced")]
    {
        let server = launch.clone().env("OTEL_SDK_DISABLED", &is_disabled.to_string()).start();
        let server = server.unwrap_or_else(|refused| panic!("{}", refused.said));
        server.await_log(words);
        // This sampler overrules a caller that does not record its trace.
        ask_in_a_trace(&server, "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00");
        server.stop();
        assert_eq!(spans.try_iter().next().is_none(), is_disabled);
    }
}
