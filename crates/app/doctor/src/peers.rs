//! The other nodes: whether their names resolve, their ports accept connections, and the running server gets answers from them.

use std::collections::BTreeMap;
use std::net::ToSocketAddrs as _;
use std::sync::Arc;

use control::topology::nodes::ListedNode;
use futures::future::join_all;
use host::home::{HomePaths, MachineFiles};
use host::node::{CERTIFICATE_ADVICE, NodeFiles, Reach, certificate_fault};
use membership::nodes::NodeState;
use net::{NodeAddress, Transport, Validity};
use outbound::dial::connect_tcp;
use runtime::RealClock;
use runtime::disk::RealDisk;
use types::UnixMillis;

use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic::Nodes;
use crate::server::ServerFacts;

/// The contents of this machine's `node.json`.
#[derive(Default)]
pub(crate) struct RecordedNode {
    pub(crate) reach: Option<Reach>,
    peers: Vec<NodeAddress>,
    pub(crate) certificate: Option<Validity>,
    /// The reason why the file or the node's certificate is unusable.
    pub(crate) damage: Option<DoctorFinding>,
}

#[derive(Debug, PartialEq, Eq)]
enum PeerContact {
    Accepts,
    /// The name resolves. Only a node's certificate gets an answer over QUIC.
    Untested,
    Unresolved(String),
    Refused(String),
    Late,
}

pub(crate) struct PeerFacts {
    url: String,
    contact: PeerContact,
    /// The running server's verdict.
    is_up: Option<bool>,
}

/// Empty on a machine that is no node, or whose metadata directory hangs.
pub(crate) async fn recorded(paths: HomePaths, limit: TimeLimit) -> RecordedNode {
    let read = move || NodeFiles(MachineFiles::load(Arc::new(RealDisk), paths)?).read();
    match limit.blocking(read).await {
        Some(Ok(Some((facts, identity)))) => {
            let peers = facts.addresses().into_values().collect();
            let certificate = Some(identity.validity());
            RecordedNode { reach: Some(facts.reach()), peers, certificate, damage: None }
        }
        Some(Err(error)) => {
            let advice = "run this as the server's user; if the file is damaged, delete it, and a start takes the copy on a drive";
            RecordedNode {
                damage: Some(Nodes.error(format!("{error:#}"), advice)),
                ..RecordedNode::default()
            }
        }
        Some(Ok(None)) | None => RecordedNode::default(),
    }
}

pub(crate) async fn gather(
    named: &[NodeAddress],
    local: &[&Reach],
    node: &RecordedNode,
    server: &ServerFacts,
    limit: TimeLimit,
) -> Vec<PeerFacts> {
    let known = named.iter().chain(&node.peers);
    let mut peers: BTreeMap<_, _> = known.map(|url| (url.to_string(), None)).collect();
    if let ServerFacts::Running { answer: Ok(answer), .. } = server {
        let is_gone = |listed: &&ListedNode| {
            matches!(listed.node.state, NodeState::Banned | NodeState::Removed)
        };
        // A new node may have the address of a removed one.
        for url in answer.nodes.iter().filter(is_gone).flat_map(|listed| &listed.node.urls) {
            peers.remove(url);
        }
        let members = answer.nodes.iter().filter(|listed| !is_gone(listed));
        peers
            .extend(members.filter_map(|listed| {
                Some((listed.node.urls.first()?.clone(), Some(listed.is_up)))
            }));
    }
    for own in local.iter().copied().chain(&node.reach) {
        peers.remove(&own.url.to_string());
    }
    join_all(peers.into_iter().map(|(url, is_up)| async move {
        let contact = limit.wait(contact(&url, limit)).await.unwrap_or(PeerContact::Late);
        PeerFacts { url, contact, is_up }
    }))
    .await
}

async fn contact(url: &str, limit: TimeLimit) -> PeerContact {
    let address = match url.parse::<NodeAddress>() {
        Ok(address) => address,
        Err(error) => return PeerContact::Unresolved(error.to_string()),
    };
    let target = (address.host.clone(), address.port);
    let Some(resolved) = limit.blocking(move || target.to_socket_addrs()).await else {
        return PeerContact::Late;
    };
    match resolved {
        Err(error) => PeerContact::Unresolved(error.to_string()),
        Ok(_) if address.transport == Transport::Quic => PeerContact::Untested,
        Ok(found) => match connect_tcp(found.as_slice(), &RealClock::new()).await {
            Ok(_) => PeerContact::Accepts,
            Err(error) => PeerContact::Refused(error.to_string()),
        },
    }
}

/// A finding if this node's certificate is outside its dates. That does not prevent a start.
pub(crate) fn judge_certificate(validity: Validity, now: UnixMillis) -> Option<DoctorFinding> {
    Some(Nodes.warning(certificate_fault(validity, now)?, CERTIFICATE_ADVICE))
}

pub(crate) fn judge(PeerFacts { url, contact, is_up }: &PeerFacts) -> DoctorFinding {
    let start = "start the server on that machine, and open its port in the firewalls";
    match (is_up, contact) {
        (Some(true), _) => Nodes.ok(format!("{url} answers the running server")),
        (_, PeerContact::Unresolved(reason)) => {
            Nodes.error(format!("{url} does not resolve: {reason}"), "correct the name, or add it to DNS")
        }
        (_, PeerContact::Refused(reason)) => Nodes.warning(format!("{url} cannot be reached: {reason}"), start),
        (_, PeerContact::Late) | (Some(false), PeerContact::Untested) => {
            Nodes.warning(format!("{url} does not answer"), start)
        }
        (Some(false), PeerContact::Accepts) => Nodes.warning(
            format!("{url} accepts connections, but does not answer the running server"),
            "read the log on that machine: it may be starting, frozen, or a member of another cluster",
        ),
        (None, PeerContact::Accepts) => Nodes.ok(format!("{url} accepts connections")),
        (None, PeerContact::Untested) => Nodes.note(
            format!("{url} resolves; only a running server can test QUIC"),
            "run this again while the server runs",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::PeerContact::{Accepts, Late, Refused, Unresolved, Untested};
    use super::*;
    use crate::FindingLevel as Level;

    #[tokio::test]
    async fn a_listening_port_accepts_and_a_closed_one_refuses() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("bound");
        let open = listener.local_addr().expect("an address");
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("bound");
        let closed = socket.local_addr().expect("an address");
        let limit = TimeLimit(std::time::Duration::from_secs(60));
        assert_eq!(contact(&format!("grpc://{open}"), limit).await, Accepts);
        assert_eq!(contact(&format!("quic://{open}"), limit).await, Untested);
        assert!(matches!(contact(&format!("grpc://{closed}"), limit).await, Refused(_)));
    }

    #[test]
    fn each_contact_has_its_finding() {
        for (is_up, contact, level, words) in [
            (Some(true), Untested, Level::Ok, "answers"),
            (None, Accepts, Level::Ok, "accepts"),
            (None, Untested, Level::Note, "QUIC"),
            (Some(false), Untested, Level::Warning, "does not answer"),
            (Some(false), Accepts, Level::Warning, "another cluster"),
            (None, Refused("refused".into()), Level::Warning, "firewalls"),
            (None, Late, Level::Warning, "does not answer"),
            (None, Unresolved("unknown".into()), Level::Error, "DNS"),
        ] {
            judge(&PeerFacts { url: "grpc://a:1".into(), contact, is_up }).assert_is(level, words);
        }
    }
}
