//! Calls over gRPC: one method for each service, a stream of messages both ways, on HTTP/2 over TLS.
//!
//! `framing` frames the messages; connections are hyper's, so that both transports share one TLS configuration and a peer is
//! known before its first request is read. Hosts that want to join are led away by the name that they ask for, to where
//! nothing else is answered, little is read and time is short. Not here: what the messages say.

mod framing;

use std::convert::Infallible;
use std::error::Error;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderValue, Request, Response, Uri, header};
use hyper::client::conn::http2 as client;
use hyper::server::conn::http2 as server;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::graceful::GracefulConnection;
use outbound::dial::connect_tcp;
use runtime::Clock;
use rustls::pki_types::ServerName;
use rustls::server::Acceptor;
use rustls::{ClientConfig, ServerConfig};
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use crate::address::NodeAddress;
use crate::identity::IdentityError;
use crate::limits::{
    CALL_BYTES_PER_SECOND, CONNECT_MAX, CONNECTION_WINDOW_BYTES, HANDSHAKES_MAX, HTTP2_FRAME_BYTES,
    JOIN_MAX, JOIN_MESSAGE_MAX_BYTES, JOINERS_MAX, KEEP_ALIVE, KEEP_ALIVE_ROUND_TRIPS,
    KEEP_ALIVE_TIMEOUT, MESSAGE_MAX_BYTES, REQUEST_WINDOW_BYTES, RESPONSE_WINDOW_BYTES,
    ROUND_TRIP_MAX, TLS_RECEIVE_BYTES, TLS_SEND_BYTES,
};
use crate::link::{
    Call, Connections, Dial, Link, LinkError, Message, Refusal, cut, unreached, within,
};
use crate::listen::Serving;
use crate::pieces::Pieces;
use crate::roster::Caller;
use crate::service::{JOIN, Service};
use crate::tls::{JOIN_NAME, Tls};

use framing::{MessageBody, MessageReader, STATUS};

/// Calls dropped of late that a connection bears. Whoever reads from several drives drops the slowest all day long, and
/// what protects a server from strangers there would cut off our own.
const DROPPED_CALLS: usize = 1 << 16;
/// As ALPN names HTTP/2.
const PROTOCOL: &[u8] = b"h2";
const CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/grpc");

type Socket = BufReader<TcpStream>;

/// The round trip of a connection, as its TLS handshake took it.
#[derive(Clone, Copy)]
struct RoundTrip(Duration);

impl RoundTrip {
    fn since(began: Duration, clock: &dyn Clock) -> Self {
        Self(clock.monotonic().saturating_sub(began).min(ROUND_TRIP_MAX))
    }

    fn ping_timeout(self) -> Duration {
        KEEP_ALIVE_TIMEOUT + self.0 * KEEP_ALIVE_ROUND_TRIPS
    }

    fn request_window_bytes(self) -> u32 {
        let in_flight = self.0.as_secs_f64() * f64::from(CALL_BYTES_PER_SECOND);
        (in_flight as u32).clamp(REQUEST_WINDOW_BYTES, RESPONSE_WINDOW_BYTES)
    }
}

/// The way to one node over gRPC.
pub(crate) struct GrpcLink {
    connections: Connections<Dialer>,
    uri: Uri,
}

impl GrpcLink {
    pub(crate) fn new(
        address: NodeAddress,
        name: ServerName<'static>,
        service: &str,
        mut config: ClientConfig,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, IdentityError> {
        let uri = format!("https://{}/{service}/Call", name.to_str());
        let uri = uri.parse().map_err(|_| IdentityError::Malformed("the node's name"))?;
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        let tls = TlsConnector::from(Arc::new(config));
        let dialer = Dialer { address, name, tls, clock: clock.clone() };
        Ok(Self { connections: Connections::new(dialer, clock), uri })
    }
}

/// Whose method `uri` names.
fn service_of(uri: &Uri) -> Option<&str> {
    uri.path().strip_prefix('/')?.strip_suffix("/Call")
}

struct Dialer {
    address: NodeAddress,
    name: ServerName<'static>,
    tls: TlsConnector,
    clock: Arc<dyn Clock>,
}

#[async_trait::async_trait]
impl Dial for Dialer {
    type Connection = client::SendRequest<MessageBody>;

    async fn dial(&self) -> Result<Self::Connection, LinkError> {
        let NodeAddress { host, port, .. } = &self.address;
        let tcp = connect_tcp((host.as_str(), *port), &*self.clock).await.map_err(unreached)?;
        let socket = Socket::with_capacity(TLS_RECEIVE_BYTES, tcp);
        let began = self.clock.monotonic();
        let mut stream = self.tls.connect(self.name.clone(), socket).await.map_err(unreached)?;
        let round_trip = RoundTrip::since(began, &*self.clock);
        stream.get_mut().1.set_buffer_limit(Some(TLS_SEND_BYTES));
        let (sender, connection) = client::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(RESPONSE_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(HTTP2_FRAME_BYTES)
            .keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(round_trip.ping_timeout())
            .keep_alive_while_idle(true)
            .max_concurrent_reset_streams(DROPPED_CALLS)
            .max_local_error_reset_streams(None)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(unreached)?;
        // Ends when the last handle is gone, or the connection.
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "a connection broke");
            }
        });
        Ok(sender)
    }

    fn is_open(connection: &Self::Connection) -> bool {
        !connection.is_closed()
    }
}

#[async_trait::async_trait]
impl Link for GrpcLink {
    async fn open(&self) -> Result<Box<dyn Call>, LinkError> {
        self.begin(self.connections.short().await?)
    }

    async fn open_bulk(&self) -> Result<Box<dyn Call>, LinkError> {
        self.begin(self.connections.bulk().await?)
    }
}

impl GrpcLink {
    fn begin(
        &self,
        mut connection: client::SendRequest<MessageBody>,
    ) -> Result<Box<dyn Call>, LinkError> {
        let (outgoing, messages) = mpsc::channel(1);
        let request = Request::post(self.uri.clone())
            .header(header::TE, "trailers")
            .header(header::CONTENT_TYPE, CONTENT_TYPE)
            .body(MessageBody::request(messages))
            .map_err(cut)?;
        let response = connection.send_request(request);
        let incoming = async move {
            let response = response.await.map_err(|error| match error.is_canceled() {
                // The connection had broken before the request was written.
                true => unreached(why(&error)),
                false => cut(why(&error)),
            })?;
            match response.headers().get(STATUS) {
                Some(status) => Err(refusal_of(status)),
                None => Ok(MessageReader::response(response.into_body())),
            }
        };
        let incoming = Incoming::Awaited(Box::pin(incoming));
        Ok(Box::new(GrpcCall { outgoing: Some(outgoing), incoming }))
    }
}

/// gRPC's codes PERMISSION_DENIED, UNAUTHENTICATED, FAILED_PRECONDITION and UNIMPLEMENTED.
fn status_of(refusal: Refusal) -> HeaderValue {
    HeaderValue::from_static(match refusal {
        Refusal::Banned => "7",
        Refusal::Outdated => "16",
        Refusal::UnknownKey => "9",
        Refusal::NotServed => "12",
    })
}

fn refusal_of(status: &HeaderValue) -> LinkError {
    let all = [Refusal::Banned, Refusal::Outdated, Refusal::UnknownKey, Refusal::NotServed];
    match all.into_iter().find(|refusal| status_of(*refusal) == *status) {
        Some(refusal) => LinkError::Refused(refusal),
        None => cut(format_args!("the gRPC status {status:?}")),
    }
}

/// hyper says what failed, and its source why.
fn why(error: &impl Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

/// Either end of a call.
struct GrpcCall {
    outgoing: Option<mpsc::Sender<Message>>,
    incoming: Incoming,
}

enum Incoming {
    /// A server's headers come with its first message, or when it ends.
    Awaited(BoxFuture<'static, Result<MessageReader, LinkError>>),
    Open(MessageReader),
    Failed(LinkError),
}

impl Incoming {
    /// Waits for the headers.
    async fn open(&mut self) {
        if let Self::Awaited(response) = self {
            *self = match response.await {
                Ok(stream) => Self::Open(stream),
                Err(error) => Self::Failed(error),
            };
        }
    }
}

#[async_trait::async_trait]
impl Call for GrpcCall {
    async fn send(&mut self, message: Message) -> Result<(), LinkError> {
        let closed = || LinkError::Cut("the other side has ended the call".to_owned());
        let outgoing = self.outgoing.as_ref().ok_or_else(closed)?;
        if outgoing.send(message).await.is_ok() {
            return Ok(());
        }
        // Whoever refuses the call has said so.
        self.incoming.open().await;
        match &self.incoming {
            Incoming::Failed(error @ LinkError::Refused(_)) => Err(error.clone()),
            _ => Err(closed()),
        }
    }

    fn finish(&mut self) {
        self.outgoing = None;
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, LinkError> {
        Ok(self.receive_pieces().await?.map(Pieces::into_bytes))
    }

    async fn receive_pieces(&mut self) -> Result<Option<Pieces>, LinkError> {
        self.incoming.open().await;
        match &mut self.incoming {
            Incoming::Open(stream) => stream.next().await,
            Incoming::Failed(error) => Err(error.clone()),
            Incoming::Awaited(_) => Ok(None),
        }
    }
}

/// Accepts connections and answers calls on them until the listener closes, and returns when all have ended. They end at
/// once when it is dropped.
pub(crate) async fn accept(listener: TcpListener, tls: Tls, serving: Serving) {
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let next = async || (handshakes.clone().acquire_owned().await.ok(), listener.accept().await);
    let door = Arc::new(Door::new(&tls, serving.clone()));
    let mut connections = JoinSet::new();
    loop {
        let (handshake, accepted) = tokio::select! {
            next = next() => next,
            Some(_) = connections.join_next() => continue,
            () = serving.closing() => break,
        };
        match accepted {
            Ok((tcp, _)) => {
                let door = door.clone();
                connections.spawn(async move {
                    if let Err(error) = door.enter(tcp, handshake).await {
                        tracing::debug!(%error, "a connection ended");
                    }
                });
            }
            Err(error) => {
                // Most often there are too many open files; those go away in time.
                tracing::warn!(%error, "could not accept a connection");
                serving.clock.sleep(ACCEPT_AGAIN).await;
            }
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// After a failed accept.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// Where nodes and hosts that want to join part.
struct Door {
    nodes: Arc<ServerConfig>,
    joining: Arc<ServerConfig>,
    joiners: Semaphore,
    serving: Serving,
}

impl Door {
    fn new(tls: &Tls, serving: Serving) -> Self {
        let speaking = |config: &ServerConfig| {
            let mut config = config.clone();
            config.alpn_protocols = vec![PROTOCOL.to_vec()];
            Arc::new(config)
        };
        let (nodes, joining) = (speaking(&tls.server), speaking(&tls.joining));
        Self { nodes, joining, joiners: Semaphore::new(JOINERS_MAX), serving }
    }

    async fn enter(
        &self,
        tcp: TcpStream,
        handshake: Option<OwnedSemaphorePermit>,
    ) -> Result<(), LinkError> {
        tcp.set_nodelay(true).map_err(cut)?;
        let clock = &*self.serving.clock;
        let shaken = async {
            let socket = Socket::with_capacity(TLS_RECEIVE_BYTES, tcp);
            let hello = LazyConfigAcceptor::new(Acceptor::default(), socket).await.map_err(cut)?;
            let began = clock.monotonic();
            let joins = hello.client_hello().server_name() == Some(JOIN_NAME);
            let full = |_| cut("too many hosts want to join at once");
            let joiner = joins.then(|| self.joiners.try_acquire().map_err(full)).transpose()?;
            let config = if joins { &self.joining } else { &self.nodes };
            let stream = hello.into_stream(config.clone()).await.map_err(cut)?;
            Ok::<_, LinkError>((stream, joiner, RoundTrip::since(began, clock)))
        };
        let (stream, joiner, round_trip) = within(clock, CONNECT_MAX, shaken).await?;
        drop(handshake);
        match joiner {
            Some(_place) => self.join(stream, round_trip).await,
            None => self.serve(stream, round_trip).await,
        }
    }

    async fn serve(
        &self,
        mut stream: TlsStream<Socket>,
        round_trip: RoundTrip,
    ) -> Result<(), LinkError> {
        stream.get_mut().1.set_buffer_limit(Some(TLS_SEND_BYTES));
        let certificates = stream.get_ref().1.peer_certificates();
        let caller = certificates.and_then(|it| Caller::new(it, self.serving.roster.clone()));
        let caller = caller.ok_or_else(|| cut("the certificate names no node"))?;
        let calls = self.serving.server.limits().calls_per_peer;
        let service = service_fn(|request: Request<hyper::body::Incoming>| {
            let service = service_of(request.uri()).and_then(Service::named);
            let answerer = service.ok_or(Refusal::NotServed);
            let answerer = answerer.and_then(|service| self.serving.answerer(&caller, service));
            let answer = answerer.map(|answerer| move |call| answerer.answer(call));
            ready(Ok::<_, Infallible>(respond(request, MESSAGE_MAX_BYTES, answer)))
        });
        let mut http = http2(round_trip);
        http.initial_stream_window_size(round_trip.request_window_bytes())
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(HTTP2_FRAME_BYTES)
            .max_concurrent_streams(calls)
            .max_pending_accept_reset_streams(DROPPED_CALLS)
            .max_local_error_reset_streams(None);
        tokio::select! {
            ended = self.to_its_end(http.serve_connection(TokioIo::new(stream), service)) => ended,
            refusal = self.serving.refused(&caller) => Err(LinkError::Refused(refusal)),
        }
    }

    async fn join(
        &self,
        stream: TlsStream<Socket>,
        round_trip: RoundTrip,
    ) -> Result<(), LinkError> {
        let server = self.serving.server.clone();
        let service = service_fn(move |request: Request<hyper::body::Incoming>| {
            let joins = service_of(request.uri()) == Some(JOIN);
            let join = if joins { server.joining() } else { Err(Refusal::NotServed) };
            let answer = join.map(|join| move |call| async move { join.join(call).await });
            ready(Ok::<_, Infallible>(respond(request, JOIN_MESSAGE_MAX_BYTES, answer)))
        });
        let mut http = http2(round_trip);
        http.initial_stream_window_size(JOIN_MESSAGE_MAX_BYTES as u32)
            .initial_connection_window_size(JOIN_MESSAGE_MAX_BYTES as u32)
            .max_concurrent_streams(1);
        tokio::select! {
            ended = self.to_its_end(http.serve_connection(TokioIo::new(stream), service)) => ended,
            () = self.serving.clock.sleep(JOIN_MAX) => Err(cut("a host took too long to join")),
        }
    }

    /// Serves `connection` until it ends, or until the calls have ended that were under way when the listener closed.
    async fn to_its_end(
        &self,
        connection: impl GracefulConnection<Error = hyper::Error>,
    ) -> Result<(), LinkError> {
        tokio::pin!(connection);
        tokio::select! {
            ended = &mut connection => return ended.map_err(|error| cut(why(&error))),
            () = self.serving.closing() => connection.as_mut().graceful_shutdown(),
        }
        connection.await.map_err(|error| cut(why(&error)))
    }
}

fn http2(round_trip: RoundTrip) -> server::Builder<TokioExecutor> {
    let mut http = server::Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new())
        .keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(round_trip.ping_timeout());
    http
}

/// Has `answer` answer the call that `request` begins, unless it is refused.
fn respond<F: Future<Output = ()> + Send + 'static>(
    request: Request<hyper::body::Incoming>,
    message_max_bytes: usize,
    answer: Result<impl FnOnce(Box<dyn Call>) -> F, Refusal>,
) -> Response<MessageBody> {
    let mut response = Response::new(MessageBody::default());
    response.headers_mut().insert(header::CONTENT_TYPE, CONTENT_TYPE);
    match answer {
        Ok(answer) => {
            let (outgoing, messages) = mpsc::channel(1);
            let reader = MessageReader::request(request.into_body(), message_max_bytes);
            let call = GrpcCall { outgoing: Some(outgoing), incoming: Incoming::Open(reader) };
            let mut answering = JoinSet::new();
            answering.spawn(answer(Box::new(call)));
            *response.body_mut() = MessageBody::response(messages, answering);
        }
        Err(refusal) => _ = response.headers_mut().insert(STATUS, status_of(refusal)),
    }
    response
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn refusals_keep_the_codes_of_version_0_3() {
        for (refusal, code) in [
            (Refusal::Banned, Code::PermissionDenied),
            (Refusal::Outdated, Code::Unauthenticated),
            (Refusal::NotServed, Code::Unimplemented),
        ] {
            assert_eq!(Code::from_bytes(status_of(refusal).as_bytes()), code);
        }
    }

    #[test]
    fn only_a_slow_line_gets_a_larger_window_and_a_longer_timeout() {
        let near = RoundTrip(Duration::from_millis(2));
        assert_eq!(near.request_window_bytes(), 2 << 20);
        assert!(near.ping_timeout() < Duration::from_millis(3100));
        let far = RoundTrip(Duration::from_millis(500));
        assert_eq!(far.request_window_bytes(), 8 << 20);
        assert_eq!(far.ping_timeout(), Duration::from_secs(7));
    }
}
