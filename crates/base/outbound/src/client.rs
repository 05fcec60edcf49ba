//! The client.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use runtime::disk::Disk;
use runtime::{Clock, timeout};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::pool::ConnectionPool;
use crate::wire::TlsClient;
use crate::{
    Endpoint, OutboundError, OutboundGuard, OutboundOptions, ProxyRules, ReplyBody, RequestBody,
    TargetUrl,
};

/// A whole reply of any status.
#[derive(Clone, Debug)]
pub struct HttpReply {
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

/// The bounds of one call.
#[derive(Clone, Copy, Debug)]
pub struct CallLimits {
    /// The time from the resolution of the name to the reply's last byte.
    pub deadline: Duration,
    /// The largest body of a reply.
    pub reply_max_bytes: usize,
}

/// A connection, with or without TLS.
pub trait OutboundStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> OutboundStream for T {}

/// An HTTP/1.1 client. Clones share its pool of connections.
#[derive(Clone)]
pub struct OutboundClient(pub(crate) Arc<ConnectionPool>);

impl OutboundClient {
    /// A guarded client. Reads the trusted certificates, and contacts no server.
    ///
    /// # Errors
    /// When the operator's file of certificates or a proxy's URL cannot be used.
    pub fn new(
        options: &OutboundOptions,
        disk: &dyn Disk,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        let guard = OutboundGuard::new(options.allowed.clone());
        Ok(Self(Arc::new(ConnectionPool::new(
            guard,
            options.tls(disk)?,
            options.proxies()?,
            clock,
        ))))
    }

    /// A client that reaches any address. Never give it a URL that a tenant has named.
    pub fn unguarded(tls: TlsClient, proxies: ProxyRules, clock: Arc<dyn Clock>) -> Self {
        Self(Arc::new(ConnectionPool::new(OutboundGuard::open(), tls, proxies, clock)))
    }

    /// A client with `guard` and a larger pool of its own, for a service that makes many calls at once.
    #[must_use]
    pub fn for_service(&self, guard: OutboundGuard) -> Self {
        let it = self.0.connector.clone();
        Self(Arc::new(ConnectionPool::sized(guard, it.tls, it.proxies, it.clock, 4)))
    }

    /// A client with the same authorities and proxies, for addresses that only the process's own environment names.
    #[must_use]
    pub fn without_guard(&self) -> Self {
        self.for_service(OutboundGuard::open())
    }

    /// The guard alone.
    pub fn guard(&self) -> &OutboundGuard {
        &self.0.connector.guard
    }

    /// The TLS client alone, with the certificates that the operator trusts.
    pub fn tls(&self) -> &TlsClient {
        &self.0.connector.tls
    }

    /// Connects through the guard and no proxy, with TLS if `endpoint` asks for it. The caller sets the deadline.
    ///
    /// # Errors
    /// [`OutboundError`].
    pub async fn connect(
        &self,
        endpoint: &Endpoint,
    ) -> Result<Box<dyn OutboundStream>, OutboundError> {
        let stream = self.guard().connect(endpoint, &*self.0.connector.clock).await?;
        if endpoint.is_tls { self.start_tls(endpoint, stream).await } else { Ok(Box::new(stream)) }
    }

    /// Starts TLS on a connection of the guard, as after LDAP's StartTLS.
    ///
    /// # Errors
    /// [`OutboundError::Failed`].
    #[runtime::boxed]
    pub async fn start_tls(
        &self,
        endpoint: &Endpoint,
        stream: TcpStream,
    ) -> Result<Box<dyn OutboundStream>, OutboundError> {
        let started = self.0.connector.tls.start(&endpoint.host, stream).await;
        started.map_err(|error| OutboundError::Failed(endpoint.clone(), error))
    }

    /// Sends a GET. A redirect is a reply like any other.
    ///
    /// # Errors
    /// [`OutboundError`].
    #[runtime::boxed]
    pub async fn get(
        &self,
        url: &TargetUrl,
        limits: CallLimits,
    ) -> Result<HttpReply, OutboundError> {
        self.call(url.request(Method::GET, RequestBody::Repeatable(Bytes::new())), limits).await
    }

    /// Sends a POST that is safe to repeat.
    ///
    /// # Errors
    /// [`OutboundError`].
    #[runtime::boxed]
    pub async fn post(
        &self,
        url: &TargetUrl,
        headers: HeaderMap,
        body: Bytes,
        limits: CallLimits,
    ) -> Result<HttpReply, OutboundError> {
        let mut request = url.request(Method::POST, RequestBody::Repeatable(body));
        *request.headers_mut() = headers;
        self.call(request, limits).await
    }

    /// Sends a request that has a whole URL, and reads the whole reply.
    ///
    /// # Errors
    /// [`OutboundError`].
    pub fn call(
        &self,
        request: Request<RequestBody>,
        limits: CallLimits,
    ) -> BoxFuture<'_, Result<HttpReply, OutboundError>> {
        Box::pin(async move {
            let target = Endpoint::of_uri(request.uri())?;
            let sent = self.send(request, limits.deadline);
            let work = async {
                let (head, body) = sent.await?.into_parts();
                let body = body.read_all(limits.reply_max_bytes).await?;
                Ok(HttpReply { status: head.status, headers: head.headers, body })
            };
            let done = timeout(&*self.0.connector.clock, limits.deadline, work).await;
            done.unwrap_or(Err(OutboundError::TimedOut(target)))
        })
    }

    /// Sends a request that has a whole URL, and streams the reply. The call may last as long as bytes move.
    ///
    /// # Errors
    /// [`OutboundError::TimedOut`] when no byte moves for `silence_max`, or another [`OutboundError`].
    pub fn send(
        &self,
        request: Request<RequestBody>,
        silence_max: Duration,
    ) -> BoxFuture<'_, Result<Response<ReplyBody>, OutboundError>> {
        Box::pin(self.0.send(request, silence_max))
    }
}
