//! Where other nodes reach this one.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quinn::Endpoint;
use runtime::Clock;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use types::NodeId;

use crate::authority::Authority;
use crate::limits::{ADMISSION_EVERY, ServeLimits};
use crate::link::Refusal;
use crate::roster::{Caller, Occasion, Roster};
use crate::serve::{Answerer, Join, Server};
use crate::service::Service;
use crate::tls::Tls;
use crate::{door, quic};

/// Ports that are tried when any will do: one that is free for TCP may be taken for UDP.
const TRIES: usize = 16;
/// No client checks it.
const THROWAWAY_LIFE: Duration = Duration::from_secs(86_400);

/// Accepts connections of other nodes. Dropping it ends them all, and the calls on them.
pub struct Listener {
    address: SocketAddr,
    clock: Arc<dyn Clock>,
    closing: watch::Sender<bool>,
    accepting: JoinSet<()>,
}

impl Listener {
    /// Listens on `address` for both transports: TCP and UDP, under the same port number. Hosts that want to join come by
    /// TCP.
    pub async fn bind(
        address: SocketAddr,
        tls: &Tls,
        clock: Arc<dyn Clock>,
        server: Arc<Server>,
    ) -> io::Result<Self> {
        let mut tries = if address.port() == 0 { TRIES } else { 1 };
        let (tcp, udp) = loop {
            tries -= 1;
            let tcp = TcpListener::bind(address).await?;
            match quic::listen(tcp.local_addr()?, tls, &server) {
                Ok(udp) => break (tcp, udp),
                Err(error) if error.kind() == io::ErrorKind::AddrInUse && tries > 0 => {}
                Err(error) => return Err(error),
            }
        };
        let address = tcp.local_addr()?;
        let closing = watch::Sender::new(false);
        let serving = Serving {
            clock: clock.clone(),
            server,
            roster: tls.roster.clone(),
            closing: closing.subscribe(),
        };
        let accepting = accept(tcp, udp, tls.clone(), serving);
        Ok(Self { address, clock, closing, accepting })
    }

    /// Listens for a host that is no node yet: on TCP, for `join` alone, with a throwaway certificate that only
    /// [`crate::unverified_join_link`] accepts.
    pub async fn for_joining(
        address: SocketAddr,
        clock: Arc<dyn Clock>,
        join: Arc<dyn Join>,
    ) -> io::Result<Self> {
        let tls = Authority::create("none")
            .and_then(|authority| authority.issue(NodeId::new(1), THROWAWAY_LIFE, clock.now()))
            .and_then(|identity| identity.tls(clock.clone()))
            .map_err(io::Error::other)?;
        let server = Server::new(ServeLimits::default(), Arc::new(|_| false)).with_join(join);
        let tcp = TcpListener::bind(address).await?;
        let (address, closing) = (tcp.local_addr()?, watch::Sender::new(false));
        let serving = Serving {
            clock: clock.clone(),
            server: Arc::new(server),
            roster: tls.roster.clone(),
            closing: closing.subscribe(),
        };
        let mut accepting = JoinSet::new();
        accepting.spawn(door::accept(tcp, tls, serving));
        Ok(Self { address, clock, closing, accepting })
    }

    /// Where it listens; the port is the one that was found when 0 was asked for.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Takes no more calls, and returns when those under way have ended and their answers have arrived. What has not ended
    /// after `patience` is cut off; whether nothing was.
    pub async fn close(mut self, patience: Duration) -> bool {
        self.closing.send_replace(true);
        let ended = async { while self.accepting.join_next().await.is_some() {} };
        tokio::select! {
            () = ended => true,
            () = self.clock.sleep(patience) => false,
        }
    }
}

fn accept(tcp: TcpListener, udp: Endpoint, tls: Tls, serving: Serving) -> JoinSet<()> {
    let mut accepting = JoinSet::new();
    accepting.spawn(door::accept(tcp, tls, serving.clone()));
    accepting.spawn(quic::accept(udp, serving));
    accepting
}

/// What both transports serve with.
#[derive(Clone)]
pub(crate) struct Serving {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) server: Arc<Server>,
    pub(crate) roster: Arc<Roster>,
    closing: watch::Receiver<bool>,
}

impl Serving {
    /// Returns when no more calls are taken.
    pub(crate) async fn closing(&self) {
        // Fails when the listener is gone, and with it whoever waits here.
        let _ = runtime::until(&mut self.closing.clone(), |closing| *closing).await;
    }

    /// Who answers a call of `caller`.
    pub(crate) fn answerer(&self, caller: &Caller, service: Service) -> Result<Answerer, Refusal> {
        self.admit(caller, Occasion::NewCall)?;
        self.server.answerer(caller.node(), service)
    }

    /// Waits until `caller` is refused. It sleeps first, so that a refusal can reach the caller before the connection closes.
    pub(crate) async fn refused(&self, caller: &Caller) -> Refusal {
        loop {
            self.clock.sleep(ADMISSION_EVERY).await;
            if let Err(refusal) = self.admit(caller, Occasion::OpenConnection) {
                return refusal;
            }
        }
    }

    /// A ban comes first: a removed node must hear that, and not that its certificate is old.
    fn admit(&self, caller: &Caller, occasion: Occasion) -> Result<(), Refusal> {
        if !self.server.admits(caller.node()) {
            return Err(Refusal::Banned);
        }
        caller.check(occasion)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use runtime::RealClock;
    use rustls::pki_types::ServerName;

    use super::*;
    use crate::grpc::GrpcLink;
    use crate::link::{Call, Link, LinkError};
    use crate::tcp::TcpDialer;
    use crate::tls::{JOIN_NAME, joiner};
    use crate::{Answer, NodeAddress, Transport};

    #[derive(Default)]
    struct Counts(AtomicUsize);

    #[async_trait::async_trait]
    impl Answer for Counts {
        async fn answer(&self, _: NodeId, _: Box<dyn Call>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[async_trait::async_trait]
    impl Join for Counts {
        async fn join(&self, _: Box<dyn Call>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    async fn heard(link: &dyn Link) -> LinkError {
        match link.open().await {
            Ok(mut call) => call.receive().await.expect_err("refused"),
            Err(error) => error,
        }
    }

    #[tokio::test]
    async fn who_joins_reaches_nothing_else() {
        let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
        let (authority, day) =
            (Authority::create("c1").expect("made"), Duration::from_secs(86_400));
        let identity = authority.issue(NodeId::new(2), day, clock.now()).expect("issued");
        let tls = identity.tls(clock.clone()).expect("usable");
        let counts = Arc::new(Counts::default());
        let server = Server::new(ServeLimits::default(), Arc::new(|_| true));
        let server = server.with(Service::Cluster, counts.clone()).with_join(counts.clone());
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let listener = Listener::bind(address, &tls, clock.clone(), Arc::new(server)).await;
        let port = listener.as_ref().expect("listening").address().port();

        let to = |transport| NodeAddress { transport, host: "127.0.0.1".to_owned(), port };
        let name = ServerName::try_from(JOIN_NAME).expect("a name");
        let config =
            joiner(Some(authority.fingerprint().expect("one")), clock.clone()).expect("usable");
        let (grpc, quic) = (to(Transport::Grpc), to(Transport::Quic));
        let service = Service::Cluster.name();
        let link = |name, service| {
            let config = Arc::new(config.clone());
            let line = Default::default();
            let tcp = TcpDialer { address: grpc.clone(), name, config, clock: clock.clone(), line };
            GrpcLink::new(&tcp, service, tls.direct_places.clone())
        };
        let refused = heard(&link(name.clone(), service).expect("a link")).await;
        assert_eq!(refused, LinkError::Refused(Refusal::NotServed));
        // By the name of a node it comes to where certificates are asked for.
        let node = crate::identity::server_name(NodeId::new(2)).expect("a name");
        for service in [service, crate::service::JOIN] {
            let refused = heard(&link(node.clone(), service).expect("a link")).await;
            assert!(!matches!(refused, LinkError::Refused(_)), "{refused}");
        }
        let link = quic::QuicLink::new(quic, name, Service::Cluster, config.clone(), clock.clone());
        let refused = heard(&link.expect("a link")).await.to_string();
        assert!(refused.contains("certificate"), "{refused}");
        assert_eq!(counts.0.load(Ordering::SeqCst), 0);
    }
}
