//! The client against servers on loopback that the tests start.
#![allow(clippy::disallowed_methods, reason = "tests prepare files")]

mod pool;
mod proxies;
mod webhooks;

use std::sync::Arc;
use std::time::Duration;

use runtime::RealClock;
use runtime::disk::RealDisk;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivateKeyDer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::*;

const LIMITS: CallLimits = CallLimits { deadline: Duration::from_secs(60), reply_max_bytes: 4 };
const EMPTY: &str = "HTTP/1.1 204 X\r\n\r\n";
/// A name to the client, which the system resolves to 127.0.0.1 without DNS.
const LOOPBACK_NAME: &str = "0x7f000001";

/// A server, its URL, and options that list it.
async fn listed_server(scheme: &str) -> (TcpListener, TargetUrl, OutboundOptions) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let url = format!("{scheme}://{address}/keys?secret").parse().expect("a URL");
    let allowed = vec![address.parse().expect("a host")];
    (listener, url, OutboundOptions { allowed, ..OutboundOptions::default() })
}

fn client(options: &OutboundOptions) -> OutboundClient {
    OutboundClient::new(options, &RealDisk, Arc::new(RealClock::new())).expect("valid options")
}

/// A server for `name`, and its certificate.
fn tls_server(name: &str) -> (TlsAcceptor, String) {
    let made = rcgen::generate_simple_self_signed([name.to_owned()]).expect("a certificate");
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(Arc::new(default_provider()));
    let config = config.with_safe_default_protocol_versions().expect("versions");
    let config = config.with_no_client_auth().with_single_cert(vec![made.cert.der().clone()], key);
    (Arc::new(config.expect("a key")).into(), made.cert.pem())
}

async fn accept(listener: &TcpListener) -> TcpStream {
    let accepted = runtime::timeout(&RealClock::new(), LIMITS.deadline, listener.accept()).await;
    accepted.expect("in time").expect("a connection").0
}

async fn read_until(mut stream: impl OutboundStream, end: &str) -> String {
    let mut read = Vec::new();
    while !read.ends_with(end.as_bytes()) {
        assert_ne!(stream.read_buf(&mut read).await.expect("a request"), 0);
    }
    String::from_utf8(read).expect("text")
}

/// Returns the head of the request.
async fn exchange(mut stream: impl OutboundStream, reply: &str) -> String {
    let head = read_until(&mut stream, "\r\n\r\n").await;
    stream.write_all(reply.as_bytes()).await.expect("written");
    stream.flush().await.expect("flushed");
    head
}

async fn answer(stream: impl OutboundStream, reply: &str) {
    assert!(exchange(stream, reply).await.starts_with("GET /keys?secret HTTP/1.1\r\n"));
}

#[tokio::test]
async fn replies_are_bounded_and_redirects_are_not_followed() {
    let (listener, url, options) = listed_server("http").await;
    let client = client(&options);
    let call = async |reply: &str| {
        let serve = async { answer(listener.accept().await.expect("a connection").0, reply).await };
        tokio::join!(client.get(&url, LIMITS), serve).0
    };
    let moved = call(
        "HTTP/1.1 302 X\r\nconnection: close\r\nlocation: /b\r\ncontent-length: 4\r\n\r\nfour",
    )
    .await;
    let moved = moved.expect("a reply");
    assert_eq!((moved.status.as_u16(), &moved.body[..]), (302, &b"four"[..]));
    let long = call("HTTP/1.1 200 X\r\ncontent-length: 5\r\n\r\nfive!").await;
    let error = long.expect_err("too long").to_string();
    assert!(error.contains("limit") && !error.contains("secret"), "{error}");

    let brief = CallLimits { deadline: Duration::from_millis(10), ..LIMITS };
    assert!(matches!(client.get(&url, brief).await, Err(OutboundError::TimedOut(_))));
}

#[tokio::test]
async fn a_server_that_is_not_listed_gets_no_connection() {
    let (listener, url, _) = listed_server("https").await;
    let refused = client(&OutboundOptions::default()).get(&url, LIMITS).await;
    assert!(matches!(refused, Err(OutboundError::ForbiddenAddress(..))));
    assert!(listener.into_std().expect("a socket").accept().is_err());
}

#[tokio::test]
async fn a_listed_server_still_needs_a_trusted_certificate() {
    let (listener, url, mut options) = listed_server("https").await;
    let (acceptor, pem) = tls_server("127.0.0.1");
    let call = async |client: OutboundClient| {
        let serve = async {
            let (stream, _) = listener.accept().await.expect("a connection");
            if let Ok(stream) = acceptor.accept(stream).await {
                answer(stream, "HTTP/1.1 204 X\r\n\r\n").await;
            }
        };
        tokio::join!(client.get(&url, LIMITS), serve).0
    };
    assert!(matches!(call(client(&options)).await, Err(OutboundError::Failed(..))));

    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), pem).expect("written");
    options.ca_file = Some(file.path().to_owned());
    assert_eq!(call(client(&options)).await.expect("trusted").status, 204);
}
