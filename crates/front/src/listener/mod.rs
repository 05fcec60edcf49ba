//! Connections of clients: accepted up to a limit, served with hyper (HTTP/1.1), drained at the end. What is answered is for the faces to say.

mod stalled;

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use http_body::Body;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::GracefulShutdown;
use runtime::Clock;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use stalled::IdleIo;

/// Most headers of a request that hyper takes by default.
pub const HYPER_MAX_HEADERS: usize = 100;

/// How long to wait when the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Limits of a listener.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Connections at once; further ones are told so and closed.
    pub max_connections: usize,
    /// Longest head of a request in bytes.
    pub max_head_bytes: usize,
    /// Most headers of a request. With [`HYPER_MAX_HEADERS`] they take no memory on the heap.
    pub max_headers: usize,
    /// How long a client may take to send a request's head, and how long a connection may be idle.
    pub header_timeout: Duration,
    /// How long a client may read nothing of a reply.
    pub write_idle: Duration,
    /// How long requests under way may take to end after the shutdown began.
    pub drain: Duration,
}

/// Serves `listener` until `shutdown`, then drains: idle connections are closed at once, requests under way have [`Limits::drain`] to end.
/// `answer` answers each request; `too_many` is a whole reply for those who come when there are too many.
pub async fn serve<A, F, B>(
    listener: TcpListener,
    limits: Limits,
    clock: Arc<dyn Clock>,
    too_many: &'static [u8],
    answer: A,
    shutdown: impl Future<Output = ()>,
) where
    A: Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Send + 'static,
{
    let places = Arc::new(Semaphore::new(limits.max_connections));
    let graceful = GracefulShutdown::new();
    let mut connections = JoinSet::new();
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(limits.header_timeout)
        .max_header_size(limits.max_head_bytes)
        // Not `pipeline_flush`: it makes hyper copy every byte of a reply into one buffer.
        .max_buf_size(limits.max_head_bytes.max(64 * 1024));
    if limits.max_headers != HYPER_MAX_HEADERS {
        http.max_headers(limits.max_headers);
    }
    tokio::pin!(shutdown);
    loop {
        let stream = tokio::select! {
            biased;
            () = &mut shutdown => break,
            Some(_) = connections.join_next(), if !connections.is_empty() => continue,
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => stream,
                Err(error) => {
                    pause_after(&error, clock.as_ref()).await;
                    continue;
                }
            },
        };
        let Ok(place) = places.clone().try_acquire_owned() else {
            turn_away(&stream, too_many);
            continue;
        };
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "a connection was gone before it was served");
            continue;
        }
        let io = TokioIo::new(IdleIo::new(stream, clock.clone(), limits.write_idle));
        let answer = answer.clone();
        let service = service_fn(move |request| {
            let answered = answer(request);
            async move { Ok::<_, Infallible>(answered.await) }
        });
        let connection = graceful.watch(http.serve_connection(io, service));
        connections.spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "a connection ended badly");
            }
            drop(place);
        });
    }
    drop(listener);
    drain(graceful, connections, clock.as_ref(), limits.drain).await;
}

async fn drain(
    graceful: GracefulShutdown,
    mut connections: JoinSet<()>,
    clock: &dyn Clock,
    limit: Duration,
) {
    tokio::select! {
        () = graceful.shutdown() => {}
        () = clock.sleep(limit) => {
            tracing::warn!(connections = connections.len(), "requests were cut off at the end of the drain");
        }
    }
    connections.shutdown().await;
}

async fn pause_after(error: &io::Error, clock: &dyn Clock) {
    let passing = matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::Interrupted
    );
    if !passing {
        tracing::error!(%error, "a connection could not be accepted");
        clock.sleep(ACCEPT_PAUSE).await;
    }
}

/// Answers without reading anything, as far as the socket's buffer takes it.
fn turn_away(stream: &TcpStream, too_many: &[u8]) {
    let _ = stream.try_write(too_many);
}
