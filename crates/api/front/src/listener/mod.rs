//! Accepts client connections up to a limit, serves them with hyper, and drains them at shutdown.
//!
//! A plain listener speaks HTTP/1.1. A TLS listener speaks HTTP/1.1 or HTTP/2, as ALPN selects.
//! Not here: which certificate a client gets (`tls`), and what a request is answered with (the faces).

mod connection;
mod handshake;
mod http2;
mod repoll;
mod stalled;
mod stream_watch;
mod tls_facts;
mod transport;

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use hyper::body::Incoming;
use runtime::Clock;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use connection::ConnectionServer;
pub use tls_facts::TlsFacts;

/// Most headers of a request that hyper takes by default.
pub const HYPER_MAX_HEADERS: usize = 100;

/// How long to wait when the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A bound socket, with or without TLS.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    tls: Option<Arc<ServerConfig>>,
}

impl From<TcpListener> for Listener {
    fn from(socket: TcpListener) -> Self {
        Self { socket, tls: None }
    }
}

impl Listener {
    /// Binds `address`; port 0 picks a free one. With `tls`, every connection must begin with a handshake.
    ///
    /// # Errors
    /// When the address is in use or does not belong to this machine.
    pub async fn bind(address: SocketAddr, tls: Option<Arc<ServerConfig>>) -> io::Result<Self> {
        Ok(Self { socket: TcpListener::bind(address).await?, tls })
    }

    /// The bound address, with the port that was picked.
    ///
    /// # Errors
    /// When the operating system does not report it.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Whether clients must use TLS.
    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }
}

/// The other end of a connection: a client, or a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its address. An IPv4 client of an IPv6 socket has its IPv4 address here.
    pub address: SocketAddr,
    /// Whether this connection uses TLS.
    pub is_tls: bool,
    /// The result of its handshake.
    pub tls: Option<TlsFacts>,
}

/// Limits of a listener.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Connections at once, including those in a TLS handshake. Also the most HTTP/2 requests at once, over all connections.
    pub max_connections: usize,
    /// Whether connections beyond the limit wait in the operating system's queue. Otherwise they are refused.
    pub queues_excess: bool,
    /// The age at which a connection takes no more requests, so that waiting clients get their turn. While the listener is
    /// full, connections retire after two seconds.
    pub max_age: Option<Duration>,
    /// Longest head of a request in bytes.
    pub max_head_bytes: usize,
    /// Most headers of an HTTP/1.1 request. With [`HYPER_MAX_HEADERS`] they take no memory on the heap.
    pub max_headers: usize,
    /// How long a client may take to send a request's head, and how long a connection may be idle.
    pub header_timeout: Duration,
    /// How long a client may read nothing of a reply.
    pub write_idle: Duration,
    /// How long running requests may take to end after the shutdown began.
    pub drain: Duration,
}

/// Serves `listener` until `shutdown`, then drains: idle connections close, and running requests have [`Limits::drain`] to end.
///
/// `answer` answers each request. It sees an HTTP/2 request in the form of HTTP/1.1: a path as the URI, and a `Host` header.
/// No header announces an HTTP/2 body of undeclared length.
///
/// `too_many` is the whole HTTP/1.1 reply for a plain connection that is refused. A TLS connection that is refused is closed
/// without a reply, which would cost a handshake.
pub async fn serve<A, F, B>(
    listener: Listener,
    limits: Limits,
    clock: Arc<dyn Clock>,
    too_many: &'static [u8],
    answer: A,
    shutdown: impl Future<Output = ()>,
) where
    A: Fn(Request<Incoming>, Peer) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let Listener { socket, tls } = listener;
    let is_tls = tls.is_some();
    let permits = Arc::new(Semaphore::new(limits.max_connections));
    let (begin_drain, draining) = watch::channel(());
    let server = Arc::new(ConnectionServer::new(tls, limits, clock.clone(), draining));
    let mut connections = JoinSet::new();
    tokio::pin!(shutdown);
    loop {
        let is_accepting = !limits.queues_excess || connections.len() < limits.max_connections;
        server.set_full(!is_accepting);
        let (stream, address) = tokio::select! {
            biased;
            () = &mut shutdown => break,
            Some(_) = connections.join_next(), if !connections.is_empty() => continue,
            accepted = socket.accept(), if is_accepting => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    pause_after(&error, clock.as_ref()).await;
                    continue;
                }
            },
        };
        let Ok(permit) = permits.clone().try_acquire_owned() else {
            if !is_tls {
                refuse(stream, too_many);
            }
            continue;
        };
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let (server, answer) = (server.clone(), answer.clone());
        let answer = move |request, tls| answer(request, Peer { address, is_tls, tls });
        connections.spawn(async move {
            if let Err(error) = server.serve(stream, answer).await {
                tracing::debug!(%error, peer = %address, "a connection failed");
            }
            drop(permit);
        });
    }
    drop((socket, begin_drain));
    drain(connections, clock.as_ref(), limits.drain).await;
}

async fn drain(mut connections: JoinSet<()>, clock: &dyn Clock, limit: Duration) {
    let all_ended = async { while connections.join_next().await.is_some() {} };
    if runtime::timeout(clock, limit, all_ended).await.is_none() {
        let connections = connections.len();
        tracing::warn!(connections, "requests were cut off at the end of the drain");
    }
    connections.shutdown().await;
}

async fn pause_after(error: &io::Error, clock: &dyn Clock) {
    let is_transient = matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::Interrupted
    );
    if !is_transient {
        tracing::error!(%error, "a connection could not be accepted");
        clock.sleep(ACCEPT_PAUSE).await;
    }
}

/// Writes as much of `reply` as the socket's buffer takes, and reads nothing.
fn refuse(stream: TcpStream, reply: &[u8]) {
    // The socket stays non-blocking. A client that is already gone needs no reply.
    let _ = stream.into_std().and_then(|mut stream| stream.write(reply));
}
