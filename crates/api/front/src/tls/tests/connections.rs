//! A TLS listener on loopback, with a simulated clock for its time limits.

use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Empty, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use runtime::disk::SimDisk;
use runtime::{Clock as _, RealClock, SimClock};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::self_signed_options;
use crate::listener::{HYPER_MAX_HEADERS, Limits, Listener, Peer, serve};
use crate::tls::files::SmallFiles;
use crate::tls::{PreferredHttp, Tls};

const LIMITS: Limits = Limits {
    max_connections: 2,
    queues_excess: false,
    max_age: None,
    max_head_bytes: 16 * 1024,
    max_headers: HYPER_MAX_HEADERS,
    header_timeout: Duration::from_secs(600),
    write_idle: Duration::from_secs(60),
    drain: Duration::from_secs(8),
};

const WINDOW_BYTES: u32 = 4;

struct Server {
    address: SocketAddr,
    clock: Arc<SimClock>,
    roots: RootCertStore,
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<()>,
}

fn echo(request: &Request<Incoming>, peer: Peer) -> Response<Full<Bytes>> {
    let (host, uri) = (&request.headers()["host"], request.uri());
    Response::new(format!("{host:?} {uri} {} {}", peer.address.ip(), peer.is_tls).into())
}

impl Server {
    async fn start() -> Self {
        Self::with_limits(LIMITS).await
    }

    async fn with_limits(limits: Limits) -> Self {
        // The client checks the certificate against the real time.
        let (disk, real) = (Arc::new(SimDisk::new(1 << 24, 1)), Arc::new(RealClock::new()));
        let tls = Tls::load(self_signed_options(&["127.0.0.1"]), disk.clone(), real.clone()).await;
        let tls = tls.expect("loaded");
        tls.start().await.expect("started");
        let ca_file = tls.self_signed_ca_file().expect("a CA");
        let own: Arc<dyn runtime::disk::Disk> = disk.clone();
        let ca = SmallFiles::new(disk, Arc::new(own), real).read(&ca_file).await.expect("written");
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(&ca).expect("PEM")).expect("a root");
        let listener = Listener::bind(
            ([127, 0, 0, 1], 0).into(),
            Some(tls.server_config(PreferredHttp::Http1)),
        )
        .await;
        let listener = listener.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (clock, (stop, stopped)) = (Arc::new(SimClock::default()), oneshot::channel::<()>());
        let answer = |request, peer| ready(echo(&request, peer));
        let stopped = async { stopped.await.unwrap_or_default() };
        let task = tokio::spawn(serve(listener, limits, clock.clone(), b"", answer, stopped));
        Self { address, clock, roots, stop: Some(stop), task }
    }

    async fn tcp(&self) -> TcpStream {
        TcpStream::connect(self.address).await.expect("connected")
    }

    async fn tls(&self, protocol: &str) -> std::io::Result<TlsStream<TcpStream>> {
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let config = config.with_safe_default_protocol_versions().expect("versions");
        let mut config = config.with_root_certificates(self.roots.clone()).with_no_client_auth();
        config.alpn_protocols = vec![protocol.into()];
        TlsConnector::from(Arc::new(config))
            .connect(self.address.ip().into(), self.tcp().await)
            .await
    }

    /// A client that grants so little credit that it stalls every reply that it does not read, and the task of its connection.
    async fn http2(&self) -> (SendRequest<Empty<Bytes>>, JoinHandle<hyper::Result<()>>) {
        let io = TokioIo::new(self.tls("h2").await.expect("a handshake"));
        let mut builder = Builder::new(TokioExecutor::new());
        let handshake = builder.initial_stream_window_size(WINDOW_BYTES).handshake(io);
        let (sender, connection) = handshake.await.expect("HTTP/2");
        (sender, tokio::spawn(connection))
    }

    /// Advances the clock until `event` happens, and returns the simulated time.
    async fn time_of<T>(&self, event: impl Future<Output = T>) -> Duration {
        let tick = async {
            loop {
                RealClock::new().sleep(Duration::from_millis(1)).await;
                self.clock.advance(Duration::from_secs(1));
            }
        };
        tokio::select! {
            _ = event => self.clock.monotonic(),
            () = tick => unreachable!(),
        }
    }
}

fn request(method: Method) -> Request<Empty<Bytes>> {
    let request = Request::builder().method(method).uri("https://s3.test/key?a=b");
    request.body(Empty::new()).expect("a request")
}

async fn text_until_closed(mut stream: impl AsyncRead + Unpin) -> String {
    let mut bytes = Vec::new();
    // A reset ends the text as a close does.
    let _ = stream.read_to_end(&mut bytes).await;
    String::from_utf8_lossy(&bytes).into_owned()
}

#[tokio::test]
async fn both_versions_of_http_look_alike_to_a_face() {
    const ECHO: &str = "\"s3.test\" /key?a=b 127.0.0.1 true";
    let server = Server::start().await;
    let mut http1 = server.tls("http/1.1").await.expect("a handshake");
    let head = b"GET /key?a=b HTTP/1.1\r\nhost: s3.test\r\nconnection: close\r\n\r\n";
    http1.write_all(head).await.expect("sent");
    assert!(text_until_closed(http1).await.ends_with(ECHO));
    let (mut sender, _connection) = server.http2().await;
    for (method, expected) in [(Method::GET, ECHO), (Method::HEAD, "")] {
        let reply = sender.send_request(request(method)).await.expect("a reply");
        assert_eq!(reply.into_body().collect().await.expect("a body").to_bytes(), expected);
    }
}

#[tokio::test]
async fn plain_http_gets_an_explanation() {
    let server = Server::start().await;
    let mut client = server.tcp().await;
    client.write_all(b"GET / HTTP/1.1\r\nhost: s3.test\r\n\r\n").await.expect("sent");
    let reply = text_until_closed(client).await;
    assert!(reply.starts_with("HTTP/1.1 400 ") && reply.contains("Use https://"), "{reply}");
}

#[tokio::test]
async fn silent_clients_count_as_connections_until_the_handshake_deadline() {
    let server = Server::start().await;
    let first = server.tcp().await;
    let _second = server.tls("http/1.1").await.expect("the first client does not block accept");
    assert!(server.tls("http/1.1").await.is_err(), "a third connection exceeds the limit");
    assert!(server.time_of(text_until_closed(first)).await >= Duration::from_secs(10));
    server.tls("http/1.1").await.expect("the first connection's permit is free again");
}

#[tokio::test]
async fn an_http2_client_cannot_hold_a_connection_by_silence_or_by_stalling_a_reply() {
    let server = Server::start().await;
    let (mut sender, connection) = server.http2().await;
    let unread = sender.send_request(request(Method::GET)).await.expect("a head");
    assert!(server.time_of(connection).await >= LIMITS.write_idle);
    assert!(unread.into_body().collect().await.is_err());

    let server = Server::start().await;
    let silent = server.tls("h2").await.expect("a handshake");
    assert!(server.time_of(text_until_closed(silent)).await >= LIMITS.header_timeout);
}

#[tokio::test]
async fn a_drain_finishes_http2_replies_and_drops_handshakes() {
    let mut server = Server::start().await;
    let silent = server.tcp().await;
    let (mut sender, _connection) = server.http2().await;
    let unread = sender.send_request(request(Method::GET)).await.expect("a head");
    server.stop = None;
    assert_eq!(text_until_closed(silent).await, "");
    assert!(unread.into_body().collect().await.expect("the rest").to_bytes().ends_with(b"true"));
    server.task.await.expect("the drain ends while the clock stands still");
}

#[tokio::test]
async fn open_streams_are_limited_over_all_connections() {
    let server = Server::start().await;
    let ((mut first, _one), (mut second, _other)) = (server.http2().await, server.http2().await);
    let read_later = first.send_request(request(Method::GET)).await.expect("a head");
    let _unread = first.send_request(request(Method::GET)).await.expect("a head");
    assert_eq!(second.send_request(request(Method::GET)).await.expect("a head").status(), 503);
    read_later.into_body().collect().await.expect("a body");
    assert_eq!(second.send_request(request(Method::GET)).await.expect("a head").status(), 200);
}

#[tokio::test]
async fn a_queued_client_gets_its_turn_when_a_connection_is_old() {
    let age = Duration::from_secs(20);
    let limits = Limits { max_connections: 1, queues_excess: true, max_age: Some(age), ..LIMITS };
    let server = Server::with_limits(limits).await;
    let mut first = server.tls("http/1.1").await.expect("a handshake");
    first.write_all(b"GET / HTTP/1.1\r\nhost: s3.test\r\n\r\n").await.expect("sent");
    first.read_u8().await.expect("a reply");
    let mut queued = server.tcp().await;
    queued.write_all(b"GET / HTTP/1.1\r\n\r\n").await.expect("sent");
    server.clock.advance(age);
    assert!(text_until_closed(first).await.ends_with("true"));
    assert!(text_until_closed(queued).await.starts_with("HTTP/1.1 400 "));
}
