//! Calls over QUIC: a bidirectional stream for each, messages behind their length (four bytes, big-endian).
//!
//! The end of a QUIC connection may swallow what was sent last. Nothing relies on that: every call ends with an answer, and
//! a missing one is an error. Not here: what the messages say.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use outbound::dial::first_to_answer;
use quinn::congestion::CubicConfig;
use quinn::crypto::rustls::{HandshakeData, QuicClientConfig, QuicServerConfig};
use quinn::{
    ClientConfig, Connection, Endpoint, EndpointConfig, MtuDiscoveryConfig, ReadError,
    ReadExactError, RecvStream, SendStream, ServerConfig, TokioRuntime, TransportConfig, VarInt,
    WriteError,
};
use runtime::Clock;
use rustix::net::sockopt::{set_socket_recv_buffer_size, set_socket_send_buffer_size};
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use crate::address::NodeAddress;
use crate::identity::{IdentityError, unusable};
use crate::limits::{
    ACCEPT_MAX, CONNECTION_WINDOW_BYTES, DATAGRAM_MAX_BYTES, HANDSHAKES_MAX, KEEP_ALIVE,
    MESSAGE_MAX_BYTES, REQUEST_WINDOW_BYTES, RESPONSE_WINDOW_BYTES, SILENT_MAX,
    SOCKET_BUFFER_BYTES,
};
use crate::link::{
    Call, Connections, Dial, Link, LinkError, Message, Refusal, cut, unreached, within,
};
use crate::listen::Serving;
use crate::roster::Caller;
use crate::serve::{Answerer, Server};
use crate::service::Service;
use crate::shared_call::ConnectionLoad;
use crate::silence::until_silent;
use crate::socket::Traffic;
use crate::tls::Tls;

/// Why a server ends a stream on which a call was to begin. Dropped calls end with 0.
const BANNED: VarInt = VarInt::from_u32(1);
const NOT_SERVED: VarInt = VarInt::from_u32(2);
const CLOSING: VarInt = VarInt::from_u32(3);
const OUTDATED: VarInt = VarInt::from_u32(4);
/// Why either side closes a connection on which nothing arrives.
const SILENT: VarInt = VarInt::from_u32(5);
const UNKNOWN_KEY: VarInt = VarInt::from_u32(6);

/// The way to one node over QUIC.
pub(crate) struct QuicLink {
    connections: Connections<Dialer>,
}

impl QuicLink {
    pub(crate) fn new(
        address: NodeAddress,
        name: ServerName<'static>,
        service: Service,
        mut config: rustls::ClientConfig,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, IdentityError> {
        config.alpn_protocols = vec![service.name().into()];
        let config = QuicClientConfig::try_from(config).map_err(unusable)?;
        let mut config = ClientConfig::new(Arc::new(config));
        config.transport_config(Arc::new(transport(0, RESPONSE_WINDOW_BYTES)));
        let dialer = Dialer { address, name, config, clock: clock.clone() };
        Ok(Self { connections: Connections::new(dialer, clock) })
    }
}

struct Dialer {
    address: NodeAddress,
    name: ServerName<'static>,
    config: ClientConfig,
    clock: Arc<dyn Clock>,
}

impl Dialer {
    async fn connect(&self, to: SocketAddr) -> io::Result<Connection> {
        let from = match to {
            SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
            SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
        };
        // A socket for each connection; it goes with it.
        let endpoint = endpoint(from, None)?;
        let connecting = endpoint.connect_with(self.config.clone(), to, &self.name.to_str());
        Ok(connecting.map_err(io::Error::other)?.await?)
    }
}

/// A connection that this process has made.
#[derive(Clone)]
struct Dialed {
    connection: Connection,
    load: Arc<ConnectionLoad>,
    /// The task of [`close_when_silent`]. It ends with the last clone, because it would keep the connection open.
    _watch: Arc<JoinSet<()>>,
}

/// Closes `connection` once nothing arrives on it any more.
async fn close_when_silent(connection: &Connection, clock: &dyn Clock) {
    let received = || connection.stats().udp_rx.datagrams;
    let mut known = received();
    // Twice the usual idle timeout, so that a slow line keeps the longer one that it needs.
    until_silent(clock, 2 * SILENT_MAX, || std::mem::replace(&mut known, received()) != known)
        .await;
    if connection.close_reason().is_none() {
        tracing::debug!(peer = %connection.remote_address(), "a silent connection is closed");
        connection.close(SILENT, b"nothing arrives");
    }
}

#[async_trait::async_trait]
impl Dial for Dialer {
    type Connection = Dialed;

    async fn dial(&self) -> Result<Dialed, LinkError> {
        let NodeAddress { host, port, .. } = &self.address;
        let found = tokio::net::lookup_host((host.as_str(), *port)).await;
        let found = found.map_err(unreached)?.collect();
        let connected = first_to_answer(found, &*self.clock, |to| self.connect(to)).await;
        let connection = connected.map_err(unreached)?;
        let watched = connection.clone();
        let clock = self.clock.clone();
        let mut watch = JoinSet::new();
        watch.spawn(async move { close_when_silent(&watched, &*clock).await });
        let counted = connection.clone();
        let load = ConnectionLoad::new(move || {
            let stats = counted.stats();
            let delivered = stats.udp_tx.bytes.saturating_sub(stats.path.lost_bytes);
            // QUIC's calls take turns packet by packet, so none waits behind a backlog.
            Traffic { received: stats.udp_rx.bytes, delivered, backlog: 0 }
        });
        Ok(Dialed { connection, load, _watch: Arc::new(watch) })
    }

    fn is_open(dialed: &Dialed) -> bool {
        dialed.connection.close_reason().is_none()
    }
}

#[async_trait::async_trait]
impl Link for QuicLink {
    async fn open(&self) -> Result<Box<dyn Call>, LinkError> {
        begin(&self.connections.short().await?.connection).await
    }

    async fn open_bulk(&self) -> Result<Box<dyn Call>, LinkError> {
        let dialed = self.connections.bulk().await?;
        Ok(dialed.load.meter(begin(&dialed.connection).await?))
    }
}

async fn begin(connection: &Connection) -> Result<Box<dyn Call>, LinkError> {
    let (outgoing, incoming) = connection.open_bi().await.map_err(unreached)?;
    Ok(Box::new(QuicCall { outgoing, incoming }))
}

/// Either end of a call. Dropping it finishes one stream and stops the other.
struct QuicCall {
    outgoing: SendStream,
    incoming: RecvStream,
}

#[async_trait::async_trait]
impl Call for QuicCall {
    async fn send(&mut self, message: Message) -> Result<(), LinkError> {
        let len = (message.len_bytes() as u32).to_be_bytes();
        let mut pieces = message.pieces;
        pieces.insert(0, Bytes::copy_from_slice(&len));
        self.outgoing.write_all_chunks(&mut pieces).await.map_err(unsent)
    }

    fn finish(&mut self) {
        // Fails when the other side has ended the call, which the next answer tells.
        let _ = self.outgoing.finish();
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, LinkError> {
        let mut len = [0; 4];
        match self.incoming.read_exact(&mut len).await {
            Ok(()) => {}
            Err(ReadExactError::FinishedEarly(0)) => return Ok(None),
            Err(ReadExactError::FinishedEarly(_)) => return Err(cut("a message ends too early")),
            Err(ReadExactError::ReadError(error)) => return Err(unheard(error)),
        }
        let len = u32::from_be_bytes(len) as usize;
        if len > MESSAGE_MAX_BYTES {
            return Err(cut(format_args!("a message of {len} bytes, more than may be")));
        }
        let mut message = BytesMut::with_capacity(len);
        while message.len() < len {
            let chunk = self.incoming.read_chunk(len - message.len(), true).await;
            let chunk = chunk.map_err(unheard)?;
            let chunk = chunk.ok_or_else(|| cut("a message ends too early"))?;
            message.extend_from_slice(&chunk.bytes);
        }
        Ok(Some(message.freeze()))
    }
}

fn unsent(error: WriteError) -> LinkError {
    match error {
        WriteError::Stopped(code) => ended(code),
        WriteError::ConnectionLost(why) => cut(why),
        _ => cut(error),
    }
}

fn unheard(error: ReadError) -> LinkError {
    match error {
        ReadError::Reset(code) => ended(code),
        ReadError::ConnectionLost(why) => cut(why),
        _ => cut(error),
    }
}

/// Why the other side has ended a stream, by its code.
fn ended(code: VarInt) -> LinkError {
    match code {
        BANNED => LinkError::Refused(Refusal::Banned),
        OUTDATED => LinkError::Refused(Refusal::Outdated),
        UNKNOWN_KEY => LinkError::Refused(Refusal::UnknownKey),
        NOT_SERVED => LinkError::Refused(Refusal::NotServed),
        CLOSING => unreached("the node is about to end"),
        _ => cut("the other side has ended the call"),
    }
}

/// How both sides transport; the other one may begin so many calls, and be `window_bytes` ahead in each.
fn transport(calls: u32, window_bytes: u32) -> TransportConfig {
    let mut mtu = MtuDiscoveryConfig::default();
    mtu.upper_bound(DATAGRAM_MAX_BYTES);
    // Ten packets, as usual, but of our size: the default is less than two of them, and then a probe for the longest
    // packet holds back even the news that a connection is closed.
    let mut congestion = CubicConfig::default();
    congestion.initial_window(10 * u64::from(DATAGRAM_MAX_BYTES));
    let mut config = TransportConfig::default();
    config
        .max_concurrent_bidi_streams(calls.into())
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .stream_receive_window(window_bytes.into())
        .receive_window(CONNECTION_WINDOW_BYTES.into())
        .keep_alive_interval(Some(KEEP_ALIVE))
        .max_idle_timeout(SILENT_MAX.try_into().ok())
        .congestion_controller_factory(Arc::new(congestion))
        .mtu_discovery_config(Some(mtu));
    config
}

fn endpoint(address: SocketAddr, server: Option<ServerConfig>) -> io::Result<Endpoint> {
    let socket = UdpSocket::bind(address)?;
    // The system may grant less, which costs speed and nothing else.
    let _ = set_socket_recv_buffer_size(&socket, SOCKET_BUFFER_BYTES);
    let _ = set_socket_send_buffer_size(&socket, SOCKET_BUFFER_BYTES);
    let mut config = EndpointConfig::default();
    config.max_udp_payload_size(DATAGRAM_MAX_BYTES).map_err(io::Error::other)?;
    Endpoint::new(config, server, socket, Arc::new(TokioRuntime))
}

/// Listens on `address` for connections that [`accept`] takes.
pub(crate) fn listen(address: SocketAddr, tls: &Tls, server: &Server) -> io::Result<Endpoint> {
    let mut config = (*tls.server).clone();
    config.alpn_protocols = Service::names().map(Into::into).collect();
    let config = QuicServerConfig::try_from(config).map_err(io::Error::other)?;
    let mut config = ServerConfig::with_crypto(Arc::new(config));
    let calls = server.limits().calls_per_peer;
    config.transport_config(Arc::new(transport(calls, REQUEST_WINDOW_BYTES)));
    endpoint(address, Some(config))
}

/// Accepts connections and answers calls on them until the listener closes, and returns when all have ended. They end at
/// once when it is dropped.
pub(crate) async fn accept(endpoint: Endpoint, serving: Serving) {
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let next = async || (handshakes.clone().acquire_owned().await.ok(), endpoint.accept().await);
    let mut connections = JoinSet::new();
    loop {
        let (handshake, incoming) = tokio::select! {
            next = next() => next,
            Some(_) = connections.join_next() => continue,
            () = serving.closing() => break,
        };
        let Some(incoming) = incoming else { return };
        let serving = serving.clone();
        connections.spawn(async move {
            if let Err(error) = connection(incoming, handshake, serving).await {
                tracing::debug!(%error, "a connection ended");
            }
        });
    }
    let refused = async {
        while let Some(incoming) = endpoint.accept().await {
            incoming.refuse();
        }
    };
    let ended = async {
        while connections.join_next().await.is_some() {}
        endpoint.wait_idle().await;
    };
    tokio::select! {
        () = refused => {}
        () = ended => {}
    }
}

async fn connection(
    incoming: quinn::Incoming,
    handshake: Option<OwnedSemaphorePermit>,
    serving: Serving,
) -> Result<(), LinkError> {
    let connected = async { incoming.await.map_err(cut) };
    let connection = within(&*serving.clock, ACCEPT_MAX, connected).await?;
    drop(handshake);
    let caller =
        caller(&connection, &serving).ok_or_else(|| cut("the certificate names no node"))?;
    let service = service(&connection).ok_or_else(|| cut("an unknown service"))?;
    tokio::select! {
        served = serve(&connection, &caller, service, &serving) => served,
        refusal = serving.refused(&caller) => Err(LinkError::Refused(refusal)),
        () = close_when_silent(&connection, &*serving.clock) => Err(cut("nothing arrives")),
    }
}

async fn serve(
    connection: &Connection,
    caller: &Caller,
    service: Service,
    serving: &Serving,
) -> Result<(), LinkError> {
    let mut calls = JoinSet::new();
    loop {
        let streams = tokio::select! {
            streams = connection.accept_bi() => streams.map_err(cut)?,
            Some(_) = calls.join_next() => continue,
            () = serving.closing() => break,
        };
        match serving.answerer(caller, service) {
            Ok(answerer) => _ = calls.spawn(answer(streams, answerer)),
            Err(Refusal::Banned) => refuse(streams, BANNED),
            Err(Refusal::Outdated) => refuse(streams, OUTDATED),
            Err(Refusal::UnknownKey) => refuse(streams, UNKNOWN_KEY),
            Err(Refusal::NotServed) => refuse(streams, NOT_SERVED),
        }
    }
    let refused = async {
        loop {
            match connection.accept_bi().await {
                Ok(streams) => refuse(streams, CLOSING),
                Err(error) => return Err(cut(error)),
            }
        }
    };
    let ended = async { while calls.join_next().await.is_some() {} };
    tokio::select! {
        broken = refused => broken,
        () = ended => Ok(()),
    }
}

async fn answer((outgoing, incoming): (SendStream, RecvStream), answerer: Answerer) {
    let stopped = outgoing.stopped();
    tokio::pin!(stopped);
    tokio::select! {
        () = answerer.answer(Box::new(QuicCall { outgoing, incoming })) => {}
        _ = &mut stopped => return,
    }
    // The last answer is still on its way, and would be lost with the connection.
    let _ = stopped.await;
}

fn refuse((mut outgoing, mut incoming): (SendStream, RecvStream), code: VarInt) {
    // Fails when the other side has given up already.
    let _ = outgoing.reset(code);
    let _ = incoming.stop(code);
}

fn caller(connection: &Connection, serving: &Serving) -> Option<Caller> {
    let identity = connection.peer_identity()?;
    let chain = identity.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    Caller::new(&chain, serving.roster.clone())
}

fn service(connection: &Connection) -> Option<Service> {
    let handshake = connection.handshake_data()?.downcast::<HandshakeData>().ok()?;
    Service::named(std::str::from_utf8(&handshake.protocol?).ok()?)
}
