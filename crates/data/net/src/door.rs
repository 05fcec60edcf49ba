//! Accepts TCP connections, and sorts them by their TLS hello: gRPC of a node, a direct connection, or a host that wants to join.

use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt as _;
use rustls::ServerConfig;
use rustls::server::{Acceptor, ClientHello};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio_rustls::LazyConfigAcceptor;

use crate::grpc::RoundTrip;
use crate::limits::{ACCEPT_MAX, CONNECT_MAX, HANDSHAKES_MAX, JOINERS_MAX, TLS_SEND_BYTES};
use crate::link::{LinkError, cut, within};
use crate::listen::Serving;
use crate::peer_line::PeerLines;
use crate::roster::Caller;
use crate::service::Service;
use crate::tls::{JOIN_NAME, Tls};
use crate::{direct, grpc, tcp};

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

struct Door {
    nodes: Arc<ServerConfig>,
    joining: Arc<ServerConfig>,
    joiners: Arc<Semaphore>,
    direct_places: Arc<Semaphore>,
    lines: PeerLines,
    serving: Serving,
}

/// What a connection is for. Each permit counts it among those of its kind.
enum Purpose {
    Grpc,
    Direct(Service, OwnedSemaphorePermit),
    Join(OwnedSemaphorePermit),
}

fn speaking(config: &ServerConfig, protocol: &[u8]) -> Arc<ServerConfig> {
    let mut config = config.clone();
    config.alpn_protocols = vec![protocol.to_vec()];
    Arc::new(config)
}

impl Door {
    fn new(tls: &Tls, serving: Serving) -> Self {
        Self {
            nodes: speaking(&tls.server, grpc::PROTOCOL),
            joining: speaking(&tls.joining, grpc::PROTOCOL),
            joiners: Arc::new(Semaphore::new(JOINERS_MAX)),
            direct_places: Arc::new(Semaphore::new(serving.server.limits().direct_connections)),
            lines: tls.lines.clone(),
            serving,
        }
    }

    fn sort(&self, hello: &ClientHello<'_>) -> Result<(Purpose, Arc<ServerConfig>), LinkError> {
        if hello.server_name() == Some(JOIN_NAME) {
            let place = self.joiners.clone().try_acquire_owned();
            let place = place.map_err(|_| cut("too many hosts want to join at once"))?;
            return Ok((Purpose::Join(place), self.joining.clone()));
        }
        if let Some(protocol) = hello.alpn().and_then(|mut protocols| protocols.next())
            && let Some(service) = direct::service_of(protocol)
            && let Ok(place) = self.direct_places.clone().try_acquire_owned()
        {
            return Ok((Purpose::Direct(service, place), speaking(&self.nodes, protocol)));
        }
        // The handshake of a direct connection fails with this, as it does at version 0.4.
        Ok((Purpose::Grpc, self.nodes.clone()))
    }

    async fn enter(
        &self,
        tcp: TcpStream,
        handshake: Option<OwnedSemaphorePermit>,
    ) -> Result<(), LinkError> {
        tcp.set_nodelay(true).map_err(cut)?;
        let serving = &self.serving;
        let clock = &*serving.clock;
        let hello = LazyConfigAcceptor::new(Acceptor::default(), tcp::buffered(tcp));
        let hello = within(clock, CONNECT_MAX, hello.map_err(cut)).await?;
        let began = clock.monotonic();
        let (purpose, config) = self.sort(&hello.client_hello())?;
        let mut stream = within(clock, ACCEPT_MAX, hello.into_stream(config).map_err(cut)).await?;
        let round_trip = RoundTrip::since(began, clock);
        drop(handshake);
        let direct = match purpose {
            Purpose::Join(_place) => return grpc::server::join(stream, round_trip, serving).await,
            Purpose::Direct(service, place) => Some((service, place)),
            Purpose::Grpc => None,
        };
        stream.get_mut().1.set_buffer_limit(Some(TLS_SEND_BYTES));
        let certificates = stream.get_ref().1.peer_certificates();
        let caller = certificates.and_then(|it| Caller::new(it, serving.roster.clone()));
        let caller = caller.ok_or_else(|| cut("the certificate names no node"))?;
        let line = self.lines.to(caller.node());
        let served = async {
            match direct {
                Some((service, place)) => {
                    direct::serve(stream, place, &caller, service, &line, serving).await
                }
                None => grpc::server::serve(stream, round_trip, &caller, &line, serving).await,
            }
        };
        tokio::select! {
            ended = served => ended,
            refusal = serving.refused(&caller) => Err(LinkError::Refused(refusal)),
        }
    }
}
