//! Gossip between several nodes, over gRPC on the loopback interface.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net::{
    Authority, Facts, Gossip, Link, Listener, Membership, NodeAddress, NodeStatus, ServeLimits,
    Server, Service, Tls, Transport,
};
use runtime::Runtime;
use types::NodeId;

const DAY: Duration = Duration::from_secs(86_400);

fn id(node: u64) -> NodeId {
    NodeId::new(node)
}

/// A cluster's authority, and where its nodes are.
struct Cluster {
    authority: Authority,
    addresses: Arc<Mutex<BTreeMap<NodeId, NodeAddress>>>,
    runtime: Runtime,
}

/// By where they lead.
type Links = BTreeMap<NodeId, (NodeAddress, Arc<dyn Link>)>;

/// What a node knows of the cluster when it starts.
struct Knows {
    nodes: Vec<NodeId>,
    /// Nodes that it has no way to.
    cut_off: Vec<NodeId>,
    addresses: Arc<Mutex<BTreeMap<NodeId, NodeAddress>>>,
    tls: Tls,
    runtime: Runtime,
    links: Mutex<Links>,
}

impl Membership for Knows {
    fn nodes(&self) -> Vec<NodeId> {
        self.nodes.clone()
    }

    fn admits(&self, _: NodeId) -> bool {
        true
    }

    fn link(&self, node: NodeId) -> Option<Arc<dyn Link>> {
        if self.cut_off.contains(&node) {
            return None;
        }
        let address = self.addresses.lock().expect("whole").get(&node)?.clone();
        let mut links = self.links.lock().expect("whole");
        if let Some((_, link)) = links.get(&node).filter(|(at, _)| *at == address) {
            return Some(link.clone());
        }
        let clock = self.runtime.clock.clone();
        let link = net::link(address.clone(), node, Service::Gossip, &self.tls, clock).ok()?;
        links.insert(node, (address, link.clone()));
        Some(link)
    }
}

struct Node {
    gossip: Gossip,
    _listener: Listener,
}

impl Cluster {
    fn new() -> Self {
        let authority = Authority::create("c1").expect("made");
        Self { authority, addresses: Arc::default(), runtime: Runtime::real() }
    }

    /// Starts `node`, which knows `nodes` and has no way to `cut_off`.
    async fn start(&self, node: u64, incarnation: u64, nodes: &[u64], cut_off: &[u64]) -> Node {
        let clock = self.runtime.clock.clone();
        let identity = self.authority.issue(id(node), DAY, clock.now()).expect("issued");
        let tls = identity.tls(clock.clone()).expect("usable");
        let knows = Knows {
            nodes: nodes.iter().copied().map(id).collect(),
            cut_off: cut_off.iter().copied().map(id).collect(),
            addresses: self.addresses.clone(),
            tls: tls.clone(),
            runtime: self.runtime.clone(),
            links: Mutex::default(),
        };
        let facts = Facts::new([("start".to_owned(), format!("{node}.{incarnation}"))].into());
        let facts = facts.expect("few");
        let runtime = self.runtime.clone();
        let gossip = Gossip::start(id(node), incarnation, facts, Arc::new(knows), runtime);
        let server = Server::new(ServeLimits::default(), Arc::new(|_| true));
        let server = server.with(Service::Gossip, gossip.answer());
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let listener = Listener::bind(address, &tls, clock, Arc::new(server)).await;
        let listener = listener.expect("listening");
        let (host, port) = ("127.0.0.1".to_owned(), listener.address().port());
        let address = NodeAddress { transport: Transport::Grpc, host, port };
        self.addresses.lock().expect("whole").insert(id(node), address);
        Node { gossip, _listener: listener }
    }
}

impl Node {
    /// Returns when what is known of `node` is as `wanted`. Meanwhile `check` sees everything.
    async fn sees(
        &self,
        node: u64,
        wanted: impl Fn(&NodeStatus) -> bool,
        check: impl Fn(&BTreeMap<NodeId, NodeStatus>),
    ) {
        let mut changes = self.gossip.changes();
        let seen = async {
            loop {
                let view = self.gossip.view();
                check(&view);
                if view.get(&id(node)).is_some_and(&wanted) {
                    return;
                }
                changes.changed().await.expect("it speaks");
            }
        };
        let patience = Duration::from_secs(60);
        tokio::time::timeout(patience, seen).await.expect("seen within a minute");
    }
}

fn says(start: &str) -> impl Fn(&NodeStatus) -> bool {
    move |status| status.is_alive && status.facts["start"] == start
}

#[tokio::test]
async fn all_know_who_joins_dies_and_returns() {
    let cluster = Cluster::new();
    let mut nodes = BTreeMap::new();
    for node in 1..=4 {
        // Each has heard of the first one only.
        nodes.insert(node, cluster.start(node, 1, &[1], &[]).await);
    }
    for node in nodes.values() {
        for other in 1..=4 {
            node.sees(other, says(&format!("{other}.1")), |_| ()).await;
        }
    }
    drop(nodes.remove(&3));
    for node in nodes.values() {
        let others_live = |view: &BTreeMap<NodeId, NodeStatus>| {
            assert!([1, 2, 4].iter().all(|node| view[&id(*node)].is_alive), "{view:?}");
        };
        node.sees(3, |status| !status.is_alive, others_live).await;
    }
    nodes.insert(3, cluster.start(3, 2, &[4], &[]).await);
    for node in nodes.values() {
        node.sees(3, says("3.2"), |_| ()).await;
    }
}

#[tokio::test]
async fn who_cannot_be_reached_is_heard_of() {
    let cluster = Cluster::new();
    let first = cluster.start(1, 1, &[2], &[3]).await;
    let _second = cluster.start(2, 1, &[], &[]).await;
    let third = cluster.start(3, 1, &[2], &[1]).await;
    first.sees(3, says("3.1"), |_| ()).await;
    third.sees(1, says("1.1"), |_| ()).await;
}

#[tokio::test]
async fn a_stranger_is_neither_heard_nor_answered() {
    let cluster = Cluster::new();
    let first = cluster.start(1, 1, &[2], &[]).await;
    let elsewhere = Cluster { authority: Authority::create("c1").expect("made"), ..Cluster::new() };
    let addresses = cluster.addresses.clone();
    let stranger = Cluster { addresses, ..elsewhere }.start(3, 1, &[1], &[]).await;
    let _second = cluster.start(2, 1, &[1], &[]).await;
    // The stranger has had as many rounds as the second node, and more.
    first.sees(2, says("2.1"), |view| assert!(!view.contains_key(&id(3)))).await;
    let seen = stranger.gossip.view();
    assert_eq!(seen[&id(1)].silent_for, None, "{seen:?}");
}
