//! Prepares the start of an ephemeral gateway: a machine without drives that joins as a new node at each start.
//!
//! Such a gateway never returns under a former id, so the cluster removes its node once the process is gone
//! ([`crate::node::DepartedGateways`]). The join itself is that of any empty machine ([`crate::forming`]).

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::future::join_all;
use net::NodeAddress;
use runtime::Clock;
use runtime::disk::Disk;
use tokio::net::{UdpSocket, lookup_host};

use crate::home::{CERTIFICATE, COPY, FACTS, HomePaths, KEYS, MARKER, RESTORE_NOTE, lies_in};
use crate::node::{Facts, Reach};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const LOOKUP_PAUSE: Duration = Duration::from_secs(1);
const REMIND_AFTER: Duration = Duration::from_secs(60);

/// Removes the identity that a former start has left in the metadata directory. Never removes a keyring. Blocks.
///
/// # Errors
/// When the directory belongs to a permanent member, or the disk fails.
pub fn discard_identity(disk: &dyn Disk, paths: &HomePaths) -> anyhow::Result<()> {
    let Some(facts) = Facts::at_rest(disk, &paths.home, &[])? else { return Ok(()) };
    ensure!(
        facts.is_ephemeral,
        "{} belongs to node {}, a permanent member of its cluster. Nothing was changed. Give --ephemeral an empty \
         directory as --meta",
        paths.home.display(),
        facts.node
    );
    // `node.json` goes last, so that the next start completes a removal that was cut short.
    for name in [COPY, MARKER, RESTORE_NOTE, KEYS, CERTIFICATE, FACTS] {
        let path = paths.home.join(name);
        if paths.operator_files.iter().any(|own| lies_in(&path, own)) {
            continue;
        }
        let removed = match disk.remove(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => disk.sync_dir(&paths.home),
        };
        removed.with_context(|| format!("cannot remove {}", path.display()))?;
    }
    Ok(())
}

/// Replaces an unspecified host in this machine's URL with the local address that leads to one of `peers`: the replicas
/// of a container share their settings. Waits without limit until a name resolves.
#[runtime::boxed]
pub async fn complete_url(reach: &mut Reach, peers: &[NodeAddress], clock: &dyn Clock) {
    if !reach.url.host.parse().is_ok_and(|host: IpAddr| host.is_unspecified()) {
        return;
    }
    let listen = reach.listen();
    let mut remind_at = Duration::ZERO;
    loop {
        let look = |peer| runtime::timeout(clock, LOOKUP_TIMEOUT, source_address(peer, listen));
        let found = join_all(peers.iter().map(look)).await;
        if let Some(own) = found.into_iter().flatten().flatten().next() {
            reach.url.host = own.to_string();
            reach.listen = Some(listen);
            return;
        }
        if clock.monotonic() >= remind_at {
            remind_at = clock.monotonic() + REMIND_AFTER;
            tracing::warn!(
                "waiting for the cluster: no name of --join resolves to an address that {listen} can reach"
            );
        }
        clock.sleep(LOOKUP_PAUSE).await;
    }
}

/// The local address of packets to `peer`, in a family that `listen` serves. Connecting a UDP socket sends nothing.
async fn source_address(peer: &NodeAddress, listen: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((listen.ip(), 0)).await.ok()?;
    for address in lookup_host((peer.host.as_str(), peer.port)).await.ok()? {
        if socket.connect(address).await.is_ok() {
            // A socket on `[::]` reaches IPv4 peers through a mapped address.
            return Some(socket.local_addr().ok()?.ip().to_canonical());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use membership::nodes::Role;
    use runtime::RealClock;
    use runtime::disk::SimDisk;
    use types::NodeId;

    use super::*;
    use crate::home::KEYRING;
    use crate::small_file::write_file;

    fn gateway_at(url: &str) -> Reach {
        Reach {
            url: url.parse().expect("a URL"),
            listen: None,
            zone: String::new(),
            roles: [Role::Gateway].into(),
            is_ephemeral: true,
        }
    }

    /// The files that remain of a node with `reach`, and whether the start may go on.
    fn after_discarding(reach: &Reach) -> (Vec<String>, bool) {
        let disk = SimDisk::new(1 << 20, 1);
        let home = Path::new("/meta");
        let facts = serde_json::to_vec(&Facts::new("c1", NodeId::new(7), reach)).expect("JSON");
        for name in [FACTS, CERTIFICATE, KEYRING, KEYS] {
            write_file(&disk, home, name, &facts).expect("written");
        }
        let operator_files = vec![home.join(KEYS)];
        let paths = HomePaths { home: home.to_owned(), operator_files, ..HomePaths::default() };
        let is_accepted = discard_identity(&disk, &paths).is_ok();
        let entries = disk.list(home).expect("listed");
        let mut names: Vec<String> = entries.into_iter().map(|entry| entry.name).collect();
        names.sort();
        (names, is_accepted)
    }

    #[test]
    fn only_an_ephemeral_identity_is_discarded() {
        let ephemeral = gateway_at("grpc://gateway:7400");
        let (names, is_accepted) = after_discarding(&ephemeral);
        assert!(is_accepted);
        assert_eq!(names, [KEYS, KEYRING]);

        let (names, is_accepted) = after_discarding(&Reach { is_ephemeral: false, ..ephemeral });
        assert!(!is_accepted);
        assert_eq!(names, [KEYS, KEYRING, FACTS, CERTIFICATE]);
    }

    #[tokio::test]
    async fn an_unspecified_host_becomes_the_address_that_leads_to_the_peers() {
        let peers = ["grpc://[::1]:1", "grpc://127.0.0.1:1"].map(|url| url.parse().expect("a URL"));
        for (given, completed) in [
            ("grpc://0.0.0.0:7400", "grpc://127.0.0.1:7400"),
            ("quic://gateway:7400", "quic://gateway:7400"),
        ] {
            let mut reach = gateway_at(given);
            complete_url(&mut reach, &peers, &RealClock::new()).await;
            assert_eq!(reach.url.to_string(), completed);
            assert_eq!(reach.listen().to_string(), "0.0.0.0:7400");
        }
    }
}
