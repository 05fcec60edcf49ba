//! Sends a request on a kept or a new connection, and waits for the head of its reply.
//!
//! A pool belongs to one guard, which never changes, so every kept connection has passed it.

use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_LENGTH, PROXY_AUTHORIZATION, USER_AGENT};
use http::{HeaderValue, Method, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{Either, Full};
use hyper::body::{Body as _, Incoming};
use hyper_util::client::legacy::connect::capture_connection;
use hyper_util::client::legacy::{Client, Error};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use runtime::{Clock, timeout};
use tokio::sync::Semaphore;

use crate::connection::ConnectionFacts;
use crate::connector::GuardedConnector;
use crate::wire::TlsClient;
use crate::{
    Endpoint, OutboundError, OutboundGuard, ProxyRules, ReplyBody, RequestBody, with_causes,
};

/// Connections that a client keeps in all. Tenants choose the number of servers.
pub(crate) const KEPT_MAX: usize = 64;
const KEPT_PER_SERVER_MAX: usize = 16;
/// Shorter than the time after which firewalls drop a connection in silence.
const IDLE_MAX: Duration = Duration::from_secs(15);

type WireBody = Either<Full<Bytes>, UnsyncBoxBody<Bytes, io::Error>>;

pub(crate) struct ConnectionPool {
    pub(crate) connector: GuardedConnector,
    reusing: Client<GuardedConnector, WireBody>,
    fresh: Client<GuardedConnector, WireBody>,
}

struct FailedAttempt {
    error: OutboundError,
    /// Set when a connection broke that was older than the attempt.
    was_stale: bool,
}

impl ConnectionPool {
    pub(crate) fn new(
        guard: OutboundGuard,
        tls: TlsClient,
        proxies: ProxyRules,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self::sized(guard, tls, proxies, clock, 1)
    }

    /// A pool that keeps `factor` times the usual number of connections.
    pub(crate) fn sized(
        guard: OutboundGuard,
        tls: TlsClient,
        proxies: ProxyRules,
        clock: Arc<dyn Clock>,
        factor: usize,
    ) -> Self {
        let (guard, places) = (Arc::new(guard), Arc::new(Semaphore::new(factor * KEPT_MAX)));
        let connector =
            GuardedConnector { guard, tls, proxies, clock, opened: Arc::default(), places };
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_MAX);
        let [reusing, fresh] = [factor * KEPT_PER_SERVER_MAX, 0]
            .map(|kept| builder.pool_max_idle_per_host(kept).build(connector.clone()));
        Self { connector, reusing, fresh }
    }

    pub(crate) async fn send(
        &self,
        request: Request<RequestBody>,
        silence_max: Duration,
    ) -> Result<Response<ReplyBody>, OutboundError> {
        let (head, body) = request.into_parts();
        let target = Endpoint::of_uri(&head.uri)?;
        let attempt = |client, body| {
            self.attempt(client, Request::from_parts(head.clone(), body), &target, silence_max)
        };
        let sent = match body {
            RequestBody::Streamed(body) => attempt(&self.fresh, Either::Right(body)).await,
            RequestBody::Repeatable(bytes) => {
                let body = || Either::Left(Full::new(bytes.clone()));
                match attempt(&self.reusing, body()).await {
                    Err(failed) if failed.was_stale => attempt(&self.fresh, body()).await,
                    sent => sent,
                }
            }
        };
        let (reply, clock) = (sent.map_err(|failed| failed.error)?, self.connector.clock.clone());
        Ok(reply.map(|incoming| ReplyBody { incoming, target, silence_max, clock }))
    }

    async fn attempt(
        &self,
        client: &Client<GuardedConnector, WireBody>,
        mut request: Request<WireBody>,
        target: &Endpoint,
        silence_max: Duration,
    ) -> Result<Response<Incoming>, FailedAttempt> {
        self.add_headers(&mut request, target);
        let (clock, captured) = (&*self.connector.clock, capture_connection(&mut request));
        let first_new = self.connector.opened.load(Ordering::Relaxed);
        let (mut reply, mut patience) = (client.request(request), silence_max);
        while !patience.is_zero() {
            let ended = timeout(clock, patience, &mut reply).await;
            let facts = ConnectionFacts::of(&captured);
            if let Some(ended) = ended {
                let was_stale = facts.is_some_and(|facts| facts.number < first_new);
                return ended
                    .map_err(|error| FailedAttempt { error: explain(&error, target), was_stale });
            }
            let silence =
                facts.map(|facts| clock.monotonic().saturating_sub(*facts.wrote_at.lock()));
            patience = silence_max.saturating_sub(silence.unwrap_or(silence_max));
        }
        Err(FailedAttempt { error: OutboundError::TimedOut(target.clone()), was_stale: false })
    }

    fn add_headers(&self, request: &mut Request<WireBody>, target: &Endpoint) {
        // Inside a tunnel the target would read the proxy's credentials.
        let proxy = self.connector.proxies.choose(request.uri(), target).filter(|_| !target.is_tls);
        // hyper omits the length of an empty body, and many servers then answer 411.
        let needs_zero = matches!(*request.method(), Method::PUT | Method::POST)
            && request.body().is_end_stream();
        let headers = request.headers_mut();
        headers.entry(USER_AGENT).or_insert(HeaderValue::from_static("undercroft"));
        headers.entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));
        headers.extend(needs_zero.then(|| (CONTENT_LENGTH, HeaderValue::from(0))));
        headers.extend(proxy.and_then(|proxy| Some((PROXY_AUTHORIZATION, proxy.authorization?))));
    }
}

/// The library only lends the connector's error, so this copies it.
fn explain(error: &Error, target: &Endpoint) -> OutboundError {
    use OutboundError::{Failed, ForbiddenAddress, Malformed, NotEncrypted, TimedOut, Unreachable};
    let (cause, target) = (error.source().unwrap_or(error), target.clone());
    let copy = |error: &io::Error| io::Error::new(error.kind(), error.to_string());
    match cause.downcast_ref() {
        Some(Malformed(error)) => Malformed(*error),
        Some(NotEncrypted(_)) => NotEncrypted(target),
        Some(ForbiddenAddress(_, kind)) => ForbiddenAddress(target, kind),
        Some(Unreachable(_, error)) => Unreachable(target, copy(error)),
        Some(Failed(_, error)) => Failed(target, copy(error)),
        Some(TimedOut(_)) => TimedOut(target),
        None => Failed(target, with_causes(cause)),
    }
}
