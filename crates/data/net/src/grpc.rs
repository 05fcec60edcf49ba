//! Calls over gRPC: one method for each service, a stream of messages both ways, on HTTP/2 over TLS.
//!
//! This is the caller's side, and `server` the other. `framing` frames the messages; connections are hyper's, so that both
//! transports share one TLS configuration and a peer is known before its first request is read. Bulk takes a direct connection
//! where it can (`direct.rs`). Not here: what the messages say.

mod framing;
pub(crate) mod server;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderValue, Request, Uri, header};
use hyper::client::conn::http2 as client;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use runtime::Clock;
use tokio::sync::{Semaphore, mpsc};

use crate::direct::DirectPool;
use crate::identity::IdentityError;
use crate::limits::{
    CALL_BYTES_PER_SECOND, CONNECTION_WINDOW_BYTES, HTTP2_FRAME_BYTES, KEEP_ALIVE,
    KEEP_ALIVE_ROUND_TRIPS, REQUEST_WINDOW_BYTES, RESPONSE_WINDOW_BYTES, ROUND_TRIP_MAX,
    SILENT_MAX, STARVED_MAX_SECONDS,
};
use crate::link::{Call, Connections, Dial, Link, LinkError, Message, Refusal, cut, unreached};
use crate::peer_line::{PeerLine, SocketKind};
use crate::pieces::Pieces;
use crate::shared_call::ConnectionLoad;
use crate::silence::{shows_life, until_silent};
use crate::socket::{SocketMeter, Traffic};
use crate::tcp::TcpDialer;

use framing::{MessageBody, MessageReader, STATUS};

/// Calls dropped of late that a connection bears. Whoever reads from several drives drops the slowest all day long, and
/// what protects a server from strangers there would cut off our own.
const DROPPED_CALLS: usize = 1 << 16;
/// As ALPN names HTTP/2.
pub(crate) const PROTOCOL: &[u8] = b"h2";
const CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/grpc");
/// hyper only sends the pings. [`RoundTrip::until_silent`] judges the connection.
const PING_TIMEOUT: Duration = Duration::from_secs(86_400);

/// The round trip of a connection, as its TLS handshake took it.
#[derive(Clone, Copy)]
pub(crate) struct RoundTrip(Duration);

impl RoundTrip {
    pub(crate) fn since(began: Duration, clock: &dyn Clock) -> Self {
        Self(clock.monotonic().saturating_sub(began).min(ROUND_TRIP_MAX))
    }

    fn silence_max(self) -> Duration {
        SILENT_MAX + self.0 * KEEP_ALIVE_ROUND_TRIPS
    }

    /// Counts `socket` as a part of `line`, and returns when it has shown no life for too long. `each_look` runs about once a
    /// second.
    async fn until_silent(
        self,
        socket: &SocketMeter,
        line: &PeerLine,
        clock: &Arc<dyn Clock>,
        each_look: impl Fn(),
    ) {
        let silence_max = self.silence_max();
        line.add(socket.clone(), SocketKind::Grpc { silence_max }, clock);
        let mut last = Traffic::default();
        let mut quiet_seconds = 0;
        let has_progressed = || {
            each_look();
            let now = socket.traffic().unwrap_or(last);
            let is_alive = shows_life(std::mem::replace(&mut last, now), now);
            quiet_seconds = if is_alive { 0 } else { quiet_seconds + 1 };
            is_alive || (quiet_seconds <= STARVED_MAX_SECONDS && line.is_busy())
        };
        until_silent(&**clock, silence_max, has_progressed).await;
    }

    fn request_window_bytes(self) -> u32 {
        let in_flight = self.0.as_secs_f64() * f64::from(CALL_BYTES_PER_SECOND);
        (in_flight as u32).clamp(REQUEST_WINDOW_BYTES, RESPONSE_WINDOW_BYTES)
    }
}

/// The way to one node over gRPC.
pub(crate) struct GrpcLink {
    connections: Connections<Dialer>,
    direct: Arc<DirectPool>,
    line: PeerLine,
    uri: Uri,
}

impl GrpcLink {
    /// `direct_places` limits the direct connections of this process.
    pub(crate) fn new(
        tcp: &TcpDialer,
        service: &str,
        direct_places: Arc<Semaphore>,
    ) -> Result<Self, IdentityError> {
        let uri = format!("https://{}/{service}/Call", tcp.name.to_str());
        let uri = uri.parse().map_err(|_| IdentityError::Malformed("the node's name"))?;
        let direct = DirectPool::new(tcp, service, direct_places);
        let dialer = Dialer { tcp: tcp.speaking(PROTOCOL.to_vec()), direct: direct.clone() };
        let connections = Connections::new(dialer, tcp.clock.clone());
        Ok(Self { connections, direct, line: tcp.line.clone(), uri })
    }
}

#[derive(Clone)]
struct Dialer {
    tcp: TcpDialer,
    direct: Arc<DirectPool>,
}

#[derive(Clone)]
struct GrpcConnection {
    sender: client::SendRequest<MessageBody>,
    load: Arc<ConnectionLoad>,
}

#[async_trait::async_trait]
impl Dial for Dialer {
    type Connection = GrpcConnection;

    async fn dial(&self) -> Result<GrpcConnection, LinkError> {
        let clock = self.tcp.clock.clone();
        let tcp = self.tcp.connect().await?;
        let began = clock.monotonic();
        let stream = self.tcp.shake_hands(tcp).await?;
        let round_trip = RoundTrip::since(began, &*clock);
        let socket = stream.get_ref().0.get_ref().meter();
        let (sender, connection) = client::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(RESPONSE_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(HTTP2_FRAME_BYTES)
            .keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(PING_TIMEOUT)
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
        tokio::spawn(self.clone().cut_when_silent(socket.clone(), round_trip));
        Ok(GrpcConnection {
            sender,
            load: ConnectionLoad::new(move || socket.traffic().unwrap_or_default()),
        })
    }

    fn is_open(connection: &GrpcConnection) -> bool {
        !connection.sender.is_closed()
    }
}

impl Dialer {
    /// Watches a caller's connection until it has ended.
    async fn cut_when_silent(self, socket: SocketMeter, round_trip: RoundTrip) {
        let TcpDialer { line, clock, .. } = &self.tcp;
        round_trip.until_silent(&socket, line, clock, || self.direct.expire()).await;
        if !socket.is_gone() {
            tracing::debug!("a silent connection is closed");
            socket.cut();
        }
    }
}

#[async_trait::async_trait]
impl Link for GrpcLink {
    async fn open(&self) -> Result<Box<dyn Call>, LinkError> {
        self.begin(self.connections.short().await?.sender)
    }

    async fn open_brief(&self) -> Result<Box<dyn Call>, LinkError> {
        let sender = self.connections.short().await?.sender;
        self.direct.open_if_idle().map_or_else(|| self.begin(sender), Ok)
    }

    async fn open_bulk(&self) -> Result<Box<dyn Call>, LinkError> {
        // The pings of this connection keep the line alive while a direct one waits for a client or a drive.
        self.connections.short().await?;
        if let Some(call) = self.direct.open().await {
            return Ok(call);
        }
        let GrpcConnection { sender, load } = self.connections.bulk().await?;
        Ok(load.meter(self.begin(sender)?))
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
            .body(MessageBody::request(messages).over(self.line.clone()))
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
        assert!(near.silence_max() < Duration::from_millis(5100));
        let far = RoundTrip(Duration::from_millis(500));
        assert_eq!(far.request_window_bytes(), 8 << 20);
        assert_eq!(far.silence_max(), Duration::from_secs(9));
    }
}
