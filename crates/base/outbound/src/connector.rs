//! Opens the connections of a pool: the guard, then the proxy, then TLS.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::rt::TokioIo;
use runtime::{Clock, timeout};
use rustix::net::sockopt::set_tcp_user_timeout;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tower_service::Service;

use crate::connection::{ConnectionFacts, PooledStream};
use crate::dial::{connect_tcp, first_to_answer};
use crate::proxy::ChosenProxy;
use crate::wire::TlsClient;
use crate::{Endpoint, OutboundError, OutboundGuard, ProxyRules, with_causes};

/// The pool finishes an attempt in the background when its call has found another connection.
const CONNECT_MAX: Duration = Duration::from_secs(20);
/// The kernel closes a connection whose peer takes no bytes for this long, also after its call has ended.
const UNREAD_MAX_MS: u32 = 120_000;

#[derive(Clone)]
pub(crate) struct GuardedConnector {
    pub(crate) guard: Arc<OutboundGuard>,
    pub(crate) tls: TlsClient,
    pub(crate) proxies: ProxyRules,
    pub(crate) clock: Arc<dyn Clock>,
    /// The number of the next connection.
    pub(crate) opened: Arc<AtomicU64>,
    /// One permit for each connection that may return to the pool.
    pub(crate) places: Arc<Semaphore>,
}

impl GuardedConnector {
    async fn open(&self, uri: &Uri, target: &Endpoint) -> Result<PooledStream, OutboundError> {
        let failed = |error| OutboundError::Failed(target.clone(), error);
        let proxy = self.proxies.choose(uri, target);
        let tcp = match &proxy {
            Some(proxy) => self.through(proxy, target).await?,
            None => self.guard.connect(target, &*self.clock).await?,
        };
        // Some sandboxes lack the option, and each call has its own deadline.
        let _ = set_tcp_user_timeout(&tcp, UNREAD_MAX_MS);
        let stream = match target.is_tls {
            true => self.tls.start(&target.host, tcp).await.map_err(failed)?,
            false => Box::new(tcp),
        };
        let number = self.opened.fetch_add(1, Ordering::Relaxed);
        Ok(PooledStream {
            stream: TokioIo::new(stream),
            facts: ConnectionFacts { number, wrote_at: Arc::default() },
            is_forwarded: proxy.is_some() && !target.is_tls,
            place: self.places.clone().try_acquire_owned().ok(),
            clock: self.clock.clone(),
        })
    }

    /// The proxy learns the name only of an exempt target: it could resolve any other to a forbidden address.
    async fn through(
        &self,
        proxy: &ChosenProxy,
        target: &Endpoint,
    ) -> Result<TcpStream, OutboundError> {
        let (clock, at) = (&*self.clock, &proxy.endpoint);
        let connected = if !self.guard.exempts(target) {
            let checked = self.guard.resolve(target).await?;
            first_to_answer(checked, clock, |address| tunnel(proxy, address.to_string())).await
        } else if target.is_tls {
            tunnel(proxy, target.to_string()).await
        } else {
            connect_tcp((at.host.as_str(), at.port), clock).await
        };
        connected.map_err(|error| {
            let error = io::Error::other(format!("proxy {at}: {error}"));
            OutboundError::Unreachable(target.clone(), error)
        })
    }
}

async fn tunnel(proxy: &ChosenProxy, authority: String) -> io::Result<TcpStream> {
    let uri = |authority: String| format!("http://{authority}").parse().map_err(io::Error::other);
    let mut tcp = HttpConnector::new();
    tcp.set_nodelay(true);
    let mut tunnel = Tunnel::new(uri(proxy.endpoint.to_string())?, tcp);
    if let Some(authorization) = &proxy.authorization {
        tunnel = tunnel.with_auth(authorization.clone());
    }
    let opened = tunnel.call(uri(authority)?).await;
    opened.map(TokioIo::into_inner).map_err(|error| with_causes(&error))
}

impl Service<Uri> for GuardedConnector {
    type Response = PooledStream;
    type Error = OutboundError;
    type Future = BoxFuture<'static, Result<PooledStream, OutboundError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), OutboundError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let this = self.clone();
        Box::pin(async move {
            let target = Endpoint::of_uri(&uri)?;
            let opened =
                timeout(&*this.clock, CONNECT_MAX, Box::pin(this.open(&uri, &target))).await;
            opened.unwrap_or(Err(OutboundError::TimedOut(target)))
        })
    }
}
