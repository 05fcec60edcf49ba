//! Serves one accepted connection: the TLS handshake if the listener has one, then HTTP/1.1 or HTTP/2.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use runtime::Clock;
use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};

use super::handshake::handshake;
use super::repoll::repolled;
use super::stalled::IdleIo;
use super::transport::Transport;
use super::{BoxError, HYPER_MAX_HEADERS, Limits, TlsFacts, http2};

/// Bytes that an HTTP/1.1 connection reads or writes in one call, and may keep in memory in each direction.
const BUFFER_BYTES: usize = 64 << 10;
/// The same with large buffers, which move large bodies in fewer calls and still fit the processor's cache.
const LARGE_BUFFER_BYTES: usize = 256 << 10;
/// Only one in this many of the allowed connections gets large buffers, so they add less than a fifth to the memory of all.
const CONNECTIONS_PER_LARGE: usize = 16;
/// The age at which a connection of a full listener retires. A younger one may not have sent its first request yet.
const CROWDED_MAX_AGE: Duration = Duration::from_secs(2);

/// What all connections of a listener share.
pub(super) struct ConnectionServer {
    tls: Option<Arc<ServerConfig>>,
    /// One permit for each HTTP/1.1 connection that may have large buffers.
    large_buffers: Semaphore,
    /// One permit for each HTTP/2 request that may be open.
    streams: Arc<Semaphore>,
    limits: Limits,
    clock: Arc<dyn Clock>,
    /// Its sender is dropped when the drain begins.
    draining: watch::Receiver<()>,
    is_full: watch::Sender<bool>,
}

impl ConnectionServer {
    pub(super) fn new(
        tls: Option<Arc<ServerConfig>>,
        limits: Limits,
        clock: Arc<dyn Clock>,
        draining: watch::Receiver<()>,
    ) -> Self {
        let large_buffers = Semaphore::new(limits.max_connections / CONNECTIONS_PER_LARGE);
        let streams = Arc::new(Semaphore::new(limits.max_connections));
        let is_full = watch::Sender::new(false);
        Self { tls, large_buffers, streams, limits, clock, draining, is_full }
    }

    /// Reports whether further clients must wait in the operating system's queue.
    pub(super) fn set_full(&self, is_full: bool) {
        self.is_full.send_if_modified(|known| std::mem::replace(known, is_full) != is_full);
    }

    /// Serves `stream` until the client closes it, a limit ends it, or it is drained.
    pub(super) async fn serve<A, F, B>(&self, stream: TcpStream, answer: A) -> Result<(), BoxError>
    where
        A: Fn(Request<Incoming>, Option<TlsFacts>) -> F + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        stream.set_nodelay(true)?;
        let socket = IdleIo::new(stream, self.clock.clone(), self.limits.write_idle);
        // Both transports get one type of closure, so that the HTTP/1.1 server is compiled once.
        let answer_with = |facts: Option<TlsFacts>| move |request| answer(request, facts);
        let Some(tls) = &self.tls else {
            return self.serve_http1(Transport::Plain(socket), answer_with(None)).await;
        };
        // The TLS futures are boxed, so that a plain connection does not carry their size.
        let handshake = Box::pin(handshake(socket, tls.clone(), &*self.clock, &self.limits));
        let stream = tokio::select! {
            stream = handshake => stream?,
            () = self.drain_begins() => return Ok(()),
        };
        let answer = answer_with(TlsFacts::of(stream.get_ref().1));
        match stream.get_ref().1.alpn_protocol() {
            Some(b"h2") => self.serve_http2(Transport::Tls(stream), erased(answer)).await,
            None | Some(b"http/1.1" | b"http/1.0") => {
                self.serve_http1(Transport::Tls(stream), answer).await
            }
            // An ACME validation needs only the handshake.
            Some(_) => Ok(()),
        }
    }

    async fn serve_http1<A, F, B>(&self, transport: Transport, answer: A) -> Result<(), BoxError>
    where
        A: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let service = service_fn(move |request| {
            let answered = answer(request);
            async move { Ok::<_, Infallible>(answered.await) }
        });
        let large = self.large_buffers.try_acquire();
        let builder = self.http1(if large.is_ok() { LARGE_BUFFER_BYTES } else { BUFFER_BYTES });
        let mut connection = pin!(builder.serve_connection(TokioIo::new(transport), service));
        tokio::select! {
            biased;
            ended = repolled(connection.as_mut()) => return Ok(ended?),
            () = self.retirement() => {}
        }
        connection.as_mut().graceful_shutdown();
        Ok(connection.await?)
    }

    fn http1(&self, buffer_bytes: usize) -> http1::Builder {
        let mut builder = http1::Builder::new();
        builder
            .timer(TokioTimer::new())
            .header_read_timeout(self.limits.header_timeout)
            .max_header_size(self.limits.max_head_bytes)
            // Not `pipeline_flush`: it makes hyper copy every byte of a reply into one buffer.
            .max_buf_size(self.limits.max_head_bytes.max(buffer_bytes));
        if self.limits.max_headers != HYPER_MAX_HEADERS {
            builder.max_headers(self.limits.max_headers);
        }
        builder
    }

    async fn serve_http2(
        &self,
        transport: Transport,
        answer: http2::Answer,
    ) -> Result<(), BoxError> {
        let (clock, permits) = (self.clock.clone(), self.streams.clone());
        Box::pin(http2::serve(
            transport,
            answer,
            self.limits,
            clock,
            permits,
            Box::pin(self.retirement()),
        ))
        .await
    }

    /// Resolves when a connection that begins now must take no more requests.
    async fn retirement(&self) {
        let Some(age) = self.limits.max_age else { return self.drain_begins().await };
        let crowded = async {
            self.clock.sleep(CROWDED_MAX_AGE).await;
            drop(runtime::until(&mut self.is_full.subscribe(), |is_full| *is_full).await);
        };
        tokio::select! {
            biased;
            () = self.drain_begins() => {}
            () = self.clock.sleep(age) => {}
            () = crowded => {}
        }
    }

    async fn drain_begins(&self) {
        // No value is ever sent: this fails when the sender is dropped.
        let _ = self.draining.clone().changed().await;
    }
}

/// Hides the types of a face, so that the HTTP/2 server is compiled once for all faces.
fn erased<A, F, B>(answer: A) -> http2::Answer
where
    A: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    Box::new(move |request| {
        let answered = answer(request);
        Box::pin(async move { answered.await.map(|body| body.map_err(Into::into).boxed_unsync()) })
    })
}
