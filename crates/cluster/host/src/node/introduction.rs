//! Peers that the operator names for a start.
//!
//! Before it has read the metadata, a machine cannot tell a new member from one that has joined and was banned since, so
//! it refuses all that it does not know. If all that it knows have left, it needs the operator's word for another.

use std::str::FromStr;

use net::NodeAddress;
use types::NodeId;

use super::Node;

/// A member of the cluster, written as `ID=URL`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IntroducedPeer {
    id: NodeId,
    url: NodeAddress,
}

/// Text that is no [`IntroducedPeer`].
#[derive(Debug, thiserror::Error)]
#[error("{0}; write ID=URL, with the id and the URL that `undercroft node list` shows")]
pub struct InvalidPeer(String);

impl FromStr for IntroducedPeer {
    type Err = InvalidPeer;

    fn from_str(text: &str) -> Result<Self, InvalidPeer> {
        let (id, url) = text.split_once('=').ok_or(InvalidPeer("it has no `=`".to_owned()))?;
        let id = NodeId::from_str(id).map_err(|error| InvalidPeer(error.to_string()))?;
        let url = NodeAddress::from_str(url).map_err(|error| InvalidPeer(error.to_string()))?;
        Ok(Self { id, url })
    }
}

impl Node {
    /// Admits and calls `peers` too, until the records say which machines there are. Call it before the metadata opens.
    pub fn introduce(&self, peers: &[IntroducedPeer]) {
        for IntroducedPeer { id, url } in peers.iter().filter(|it| Some(it.id) != self.id()) {
            if !self.directory.introduce(*id, url.clone()) {
                tracing::warn!(node = %id, "--peer names a machine that was banned or removed, and is ignored");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_needs_its_id_and_its_url() {
        let peer: IntroducedPeer = "00000000000000ff=quic://host:7400".parse().expect("is valid");
        assert_eq!(peer.id, NodeId::new(255));
        assert_eq!(peer.url.to_string(), "quic://host:7400");
        for text in ["quic://host:7400", "ff=quic://host:7400", "00000000000000ff=host", ""] {
            let error = IntroducedPeer::from_str(text).expect_err(text);
            assert!(error.to_string().contains("write ID=URL"), "{error}");
        }
    }
}
