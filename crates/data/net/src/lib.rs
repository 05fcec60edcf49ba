//! How nodes reach each other, and the drives of each other.
//!
//! A [`Link`] carries calls for one [`Service`] of a node over gRPC or QUIC; a [`Server`] answers them. With gRPC, shards take
//! *direct connections*, which have TLS but no HTTP/2. Each node shows a certificate of the cluster's own authority; a host that has
//! none can do nothing but ask for one ([`join_link`]). By [`Gossip`] they know who of them is alive.
//!
//! Shards travel by a [`ShardTransport`]. In one process that is a direct call that copies nothing ([`LocalTransport`]); between
//! machines it is a service as any other ([`RemoteTransport`], answered by a [`ShardServer`]). [`Routes`] knows which way leads
//! to which drive. Engines see [`ShardTransport`] and never a drive's store; what they need of its vocabulary is re-exported here.

mod address;
mod authority;
mod bundle;
mod carrier;
mod ciphers;
pub mod conformance;
mod direct;
mod door;
mod fingerprint;
mod gossip;
mod grpc;
mod identity;
pub mod interpose;
mod landing;
mod limits;
mod link;
mod listen;
mod local;
mod peer_line;
mod pieces;
mod quic;
mod remote;
mod roster;
mod routes;
mod serve;
mod service;
mod shard_server;
mod shared_call;
mod silence;
mod socket;
mod succession;
mod tcp;
mod tls;
mod wire;

use std::sync::Arc;

use runtime::Clock;
use rustls::pki_types::ServerName;
use tokio::sync::Semaphore;
use types::NodeId;

use tcp::TcpDialer;

pub use address::{InvalidAddress, NodeAddress, Transport};
pub use authority::Authority;
pub use carrier::{ShardTransport, ShardWriter};
pub use fingerprint::{Fingerprint, InvalidFingerprint};
pub use gossip::{Facts, Gossip, Membership, NodeStatus, PeerReach, TooManyFacts};
pub use identity::{Identity, IdentityError, PendingKey, Validity};
pub use landing::FrameLanding;
pub use limits::{Deadlines, ServeLimits};
pub use link::{Call, DeliveryMeter, Link, LinkError, Message, Refusal};
pub use listen::Listener;
pub use local::LocalTransport;
pub use pieces::Pieces;
pub use remote::RemoteTransport;
pub use roster::{KeyRule, Members};
pub use routes::{RouteTable, Routes};
pub use serve::{Admits, Answer, Join, Server};
pub use service::Service;
pub use shard_server::ShardServer;
pub use shards::{
    Compacted, CopyEvidence, DriveState, DriveStatus, Frame, FramePool, FrameRun, Presence,
    ReadSource, ScrubBudget, ScrubSlice, Scrubbed, ShardError, ShardHeader, ShardId, frame,
};
pub use tls::Tls;

/// The way to `service` of `node`, which must prove to be that one, on connections of its own. Nothing is connected before
/// the first call.
pub fn link(
    address: NodeAddress,
    node: NodeId,
    service: Service,
    tls: &Tls,
    clock: Arc<dyn Clock>,
) -> Result<Arc<dyn Link>, IdentityError> {
    let name = identity::server_name(node)?;
    let config = match service {
        Service::KeyNotices => (*tls.notifying).clone(),
        _ => (*tls.client).clone(),
    };
    Ok(match address.transport {
        Transport::Grpc => {
            let tcp = TcpDialer {
                address,
                name,
                config: Arc::new(config),
                clock,
                line: tls.lines.to(node),
            };
            Arc::new(grpc::GrpcLink::new(&tcp, service.name(), tls.direct_places.clone())?)
        }
        Transport::Quic => Arc::new(quic::QuicLink::new(address, name, service, config, clock)?),
    })
}

/// The way to where a host without a certificate may ask for one ([`Join`]), at any node of the cluster whose authority has
/// this fingerprint. It leads over TCP, whatever the transport of `address`.
pub fn join_link(
    address: NodeAddress,
    authority: Fingerprint,
    clock: Arc<dyn Clock>,
) -> Result<Arc<dyn Link>, IdentityError> {
    link_for_joining(address, Some(authority), clock)
}

/// Like [`join_link`], but to any server that answers at `address`. The caller must authenticate the replies itself, and send no secret.
pub fn unverified_join_link(
    address: NodeAddress,
    clock: Arc<dyn Clock>,
) -> Result<Arc<dyn Link>, IdentityError> {
    link_for_joining(address, None, clock)
}

fn link_for_joining(
    address: NodeAddress,
    authority: Option<Fingerprint>,
    clock: Arc<dyn Clock>,
) -> Result<Arc<dyn Link>, IdentityError> {
    let name = ServerName::try_from(tls::JOIN_NAME).map_err(identity::unusable)?;
    let config = Arc::new(tls::joiner(authority, clock.clone())?);
    let tcp = TcpDialer { address, name, config, clock, line: Default::default() };
    Ok(Arc::new(grpc::GrpcLink::new(&tcp, service::JOIN, Arc::new(Semaphore::new(0)))?))
}
