//! The server's side of gRPC: answers the calls on a connection of a node, or of a host that wants to join.

use std::convert::Infallible;
use std::future::ready;

use http::{Request, Response, Uri, header};
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::graceful::GracefulConnection;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_rustls::server::TlsStream;

use super::framing::{MessageBody, MessageReader, STATUS};
use super::{
    CONTENT_TYPE, DROPPED_CALLS, GrpcCall, Incoming, PING_TIMEOUT, RoundTrip, status_of, why,
};
use crate::limits::{
    CONNECTION_WINDOW_BYTES, HTTP2_FRAME_BYTES, JOIN_MAX, JOIN_MESSAGE_MAX_BYTES, KEEP_ALIVE,
    MESSAGE_MAX_BYTES,
};
use crate::link::{Call, LinkError, Refusal, cut};
use crate::listen::Serving;
use crate::peer_line::PeerLine;
use crate::roster::Caller;
use crate::service::{JOIN, Service};
use crate::socket::SocketMeter;
use crate::tcp::BufferedSocket;

/// Answers the calls of a node.
pub(crate) async fn serve(
    stream: TlsStream<BufferedSocket>,
    round_trip: RoundTrip,
    caller: &Caller,
    line: &PeerLine,
    serving: &Serving,
) -> Result<(), LinkError> {
    let service = service_fn(|request: Request<hyper::body::Incoming>| {
        let service = service_of(request.uri()).and_then(Service::named);
        let answerer = service.ok_or(Refusal::NotServed);
        let answerer = answerer.and_then(|service| serving.answerer(caller, service));
        let answer = answerer.map(|answerer| move |call| answerer.answer(call));
        ready(Ok::<_, Infallible>(respond(request, MESSAGE_MAX_BYTES, answer)))
    });
    let mut http = http2();
    http.initial_stream_window_size(round_trip.request_window_bytes())
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(HTTP2_FRAME_BYTES)
        .max_concurrent_streams(serving.server.limits().calls_per_peer)
        .max_pending_accept_reset_streams(DROPPED_CALLS)
        .max_local_error_reset_streams(None);
    let socket = stream.get_ref().0.get_ref().meter();
    let connection = http.serve_connection(TokioIo::new(stream), service);
    to_its_end(connection, &socket, round_trip, line, serving).await
}

/// Answers a host that wants to join. Nothing else is answered here, little is read and time is short.
pub(crate) async fn join(
    stream: TlsStream<BufferedSocket>,
    round_trip: RoundTrip,
    serving: &Serving,
) -> Result<(), LinkError> {
    let server = serving.server.clone();
    let service = service_fn(move |request: Request<hyper::body::Incoming>| {
        let joins = service_of(request.uri()) == Some(JOIN);
        let join = if joins { server.joining() } else { Err(Refusal::NotServed) };
        let answer = join.map(|join| move |call| async move { join.join(call).await });
        ready(Ok::<_, Infallible>(respond(request, JOIN_MESSAGE_MAX_BYTES, answer)))
    });
    let mut http = http2();
    http.initial_stream_window_size(JOIN_MESSAGE_MAX_BYTES as u32)
        .initial_connection_window_size(JOIN_MESSAGE_MAX_BYTES as u32)
        .max_concurrent_streams(1);
    let socket = stream.get_ref().0.get_ref().meter();
    let connection = http.serve_connection(TokioIo::new(stream), service);
    // A host that is no node yet has no other connection.
    let line = PeerLine::default();
    tokio::select! {
        ended = to_its_end(connection, &socket, round_trip, &line, serving) => ended,
        () = serving.clock.sleep(JOIN_MAX) => Err(cut("a host took too long to join")),
    }
}

/// Whose method `uri` names.
fn service_of(uri: &Uri) -> Option<&str> {
    uri.path().strip_prefix('/')?.strip_suffix("/Call")
}

/// Serves `connection` until it ends or falls silent, or until the calls have ended that were under way when the listener closed.
async fn to_its_end(
    connection: impl GracefulConnection<Error = hyper::Error>,
    socket: &SocketMeter,
    round_trip: RoundTrip,
    line: &PeerLine,
    serving: &Serving,
) -> Result<(), LinkError> {
    let served = async {
        tokio::pin!(connection);
        tokio::select! {
            ended = &mut connection => return ended,
            () = serving.closing() => connection.as_mut().graceful_shutdown(),
        }
        connection.await
    };
    tokio::select! {
        biased;
        ended = served => ended.map_err(|error| cut(why(&error))),
        () = round_trip.until_silent(socket, line, &serving.clock, || {}) => Err(cut("nothing arrives")),
    }
}

fn http2() -> Builder<TokioExecutor> {
    let mut http = Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new()).keep_alive_interval(KEEP_ALIVE).keep_alive_timeout(PING_TIMEOUT);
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
