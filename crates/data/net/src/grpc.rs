//! Calls over gRPC: one method for each service, a stream of messages both ways, on HTTP/2 over TLS.
//!
//! tonic frames the messages; connections are hyper's, so that both transports share one TLS configuration and a peer is
//! known before its first request is read. Hosts that want to join are led away by the name that they ask for, to where
//! nothing else is answered, little is read and time is short. Not here: what the messages say.

use std::convert::Infallible;
use std::error::Error;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use http::{Request, Response, Uri, header};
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
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBody, EncodeBuf, Encoder};
use tonic::server::{Grpc, StreamingService};
use tonic::{Code, Status, Streaming};

use crate::address::NodeAddress;
use crate::identity::IdentityError;
use crate::limits::{
    CONNECT_MAX, CONNECTION_WINDOW_BYTES, HANDSHAKES_MAX, HTTP2_FRAME_BYTES, JOIN_MAX,
    JOIN_MESSAGE_MAX_BYTES, JOINERS_MAX, KEEP_ALIVE, KEEP_ALIVE_TIMEOUT, MESSAGE_MAX_BYTES,
    STREAM_WINDOW_BYTES,
};
use crate::link::{Call, Dial, Link, LinkError, Message, Refusal, Reused, cut, unreached, within};
use crate::listen::Serving;
use crate::roster::Caller;
use crate::service::{JOIN, Service};
use crate::tls::{JOIN_NAME, Tls};

/// Calls dropped of late that a connection bears. Whoever reads from several drives drops the slowest all day long, and
/// what protects a server from strangers there would cut off our own.
const DROPPED_CALLS: usize = 1 << 16;
/// As ALPN names HTTP/2.
const PROTOCOL: &[u8] = b"h2";

/// The way to one node over gRPC.
pub(crate) struct GrpcLink {
    connection: Reused<Dialer>,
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
        Ok(Self { connection: Reused::new(dialer, clock), uri })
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
    type Connection = client::SendRequest<Body>;

    async fn dial(&self) -> Result<Self::Connection, LinkError> {
        let NodeAddress { host, port, .. } = &self.address;
        let tcp = connect_tcp((host.as_str(), *port), &*self.clock).await.map_err(unreached)?;
        let stream = self.tls.connect(self.name.clone(), tcp).await.map_err(unreached)?;
        let (sender, connection) = client::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(HTTP2_FRAME_BYTES)
            .keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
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
        let mut connection = self.connection.get().await?;
        let (outgoing, messages) = mpsc::channel(1);
        let body = EncodeBody::new_client(Pieces, outgoing_stream(messages), None, None);
        let request = Request::post(self.uri.clone())
            .header(header::TE, "trailers")
            .header(header::CONTENT_TYPE, "application/grpc")
            .body(Body::new(body))
            .map_err(cut)?;
        let response = connection.send_request(request);
        let incoming = async move {
            let response = response.await.map_err(|error| match error.is_canceled() {
                // The connection had broken before the request was written.
                true => unreached(why(&error)),
                false => cut(why(&error)),
            })?;
            let status = response.status();
            if let Some(refusal) = Status::from_header_map(response.headers()) {
                return Err(match refusal.code() {
                    Code::PermissionDenied => LinkError::Refused(Refusal::Banned),
                    Code::Unauthenticated => LinkError::Refused(Refusal::Outdated),
                    Code::Unimplemented => LinkError::Refused(Refusal::NotServed),
                    _ => cut(refusal),
                });
            }
            let (body, max) = (response.into_body(), Some(MESSAGE_MAX_BYTES));
            Ok(Streaming::new_response(Pieces, body, status, None, max))
        };
        let incoming = Incoming::Awaited(Box::pin(incoming));
        Ok(Box::new(GrpcCall { outgoing: Some(outgoing), incoming }))
    }
}

/// hyper says what failed, and its source why.
fn why(error: &hyper::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

/// Either end of a call.
struct GrpcCall {
    outgoing: Option<mpsc::Sender<Message>>,
    incoming: Incoming,
}

enum Incoming {
    /// A server's headers come with its first message, or when it ends.
    Awaited(BoxFuture<'static, Result<Streaming<Bytes>, LinkError>>),
    Open(Streaming<Bytes>),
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
        self.incoming.open().await;
        match &mut self.incoming {
            Incoming::Open(stream) => stream.message().await.map_err(cut),
            Incoming::Failed(error) => Err(error.clone()),
            Incoming::Awaited(_) => Ok(None),
        }
    }
}

fn outgoing_stream(
    mut messages: mpsc::Receiver<Message>,
) -> impl stream::Stream<Item = Result<Message, Status>> + Send + 'static {
    stream::poll_fn(move |context| messages.poll_recv(context).map(|message| message.map(Ok)))
}

/// Passes messages through as they are.
#[derive(Clone, Copy)]
struct Pieces;

impl Codec for Pieces {
    type Encode = Message;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for Pieces {
    type Item = Message;
    type Error = Status;

    fn encode(&mut self, message: Message, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.len_bytes());
        message.pieces.into_iter().for_each(|piece| buffer.put(piece));
        Ok(())
    }
}

impl Decoder for Pieces {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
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
        let shaken = async {
            let hello = LazyConfigAcceptor::new(Acceptor::default(), tcp).await.map_err(cut)?;
            let joins = hello.client_hello().server_name() == Some(JOIN_NAME);
            let full = |_| cut("too many hosts want to join at once");
            let joiner = joins.then(|| self.joiners.try_acquire().map_err(full)).transpose()?;
            let config = if joins { &self.joining } else { &self.nodes };
            let stream = hello.into_stream(config.clone()).await.map_err(cut)?;
            Ok::<_, LinkError>((stream, joiner))
        };
        let (stream, joiner) = within(&*self.serving.clock, CONNECT_MAX, shaken).await?;
        drop(handshake);
        match joiner {
            Some(_place) => self.join(stream).await,
            None => self.serve(stream).await,
        }
    }

    async fn serve(&self, stream: TlsStream<TcpStream>) -> Result<(), LinkError> {
        let certificates = stream.get_ref().1.peer_certificates();
        let certificate = certificates.and_then(|chain| chain.first());
        let caller = certificate.and_then(|it| Caller::new(it, self.serving.roster.clone()));
        let caller = caller.ok_or_else(|| cut("the certificate names no node"))?;
        let calls = self.serving.server.limits().calls_per_peer;
        let service = service_fn(|request: Request<hyper::body::Incoming>| {
            let service = service_of(request.uri()).and_then(Service::named);
            let answerer = service.ok_or(Refusal::NotServed);
            let answerer = answerer.and_then(|service| self.serving.answerer(&caller, service));
            let answer = answerer.map(|answerer| move |call| answerer.clone().answer(call));
            respond(request, MESSAGE_MAX_BYTES, answer)
        });
        let mut http = http2();
        http.initial_stream_window_size(STREAM_WINDOW_BYTES)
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

    async fn join(&self, stream: TlsStream<TcpStream>) -> Result<(), LinkError> {
        let server = self.serving.server.clone();
        let service = service_fn(move |request: Request<hyper::body::Incoming>| {
            let joins = service_of(request.uri()) == Some(JOIN);
            let join = if joins { server.joining() } else { Err(Refusal::NotServed) };
            let answer = join.map(|join| {
                move |call| {
                    let join = join.clone();
                    async move { join.join(call).await }
                }
            });
            respond(request, JOIN_MESSAGE_MAX_BYTES, answer)
        });
        let mut http = http2();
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

fn http2() -> server::Builder<TokioExecutor> {
    let mut http = server::Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new())
        .keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
    http
}

/// Has `answer` answer the call that `request` begins, unless it is refused.
async fn respond<A, F>(
    request: Request<hyper::body::Incoming>,
    message_max_bytes: usize,
    answer: Result<A, Refusal>,
) -> Result<Response<Body>, Infallible>
where
    A: Fn(Box<dyn Call>) -> F + Send,
    F: Future<Output = ()> + Send + 'static,
{
    let mut grpc = Grpc::new(Pieces).max_decoding_message_size(message_max_bytes);
    let refusal = match answer {
        Ok(answer) => return Ok(grpc.streaming(Answers(answer), request).await),
        Err(refusal) => refusal,
    };
    let code = match refusal {
        Refusal::Banned => Code::PermissionDenied,
        Refusal::Outdated => Code::Unauthenticated,
        Refusal::NotServed => Code::Unimplemented,
    };
    Ok(Status::new(code, refusal.to_string()).into_http())
}

/// Answers one call.
struct Answers<A>(A);

impl<A, F> StreamingService<Bytes> for Answers<A>
where
    A: Fn(Box<dyn Call>) -> F + Send,
    F: Future<Output = ()> + Send + 'static,
{
    type Response = Message;
    type ResponseStream = BoxStream<'static, Result<Message, Status>>;
    type Future = Ready<Result<tonic::Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: tonic::Request<Streaming<Bytes>>) -> Self::Future {
        let (outgoing, mut messages) = mpsc::channel(1);
        let incoming = Incoming::Open(request.into_inner());
        let mut task = JoinSet::new();
        task.spawn(self.0(Box::new(GrpcCall { outgoing: Some(outgoing), incoming })));
        let answers = stream::poll_fn(move |context| {
            // hyper drops the answers when the peer has dropped the call, and the task goes with them.
            let _task = &task;
            messages.poll_recv(context).map(|message| message.map(Ok))
        });
        ready(Ok(tonic::Response::new(Box::pin(answers))))
    }
}
