//! The addresses to listen at: free, held by the running server, or held by another process.
//!
//! The test binds a socket for a moment, and neither listens nor connects.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};

use host::node::Reach;
use membership::nodes::Role;
use net::Transport;
use tokio::net::TcpSocket;

use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic::Ports;
use crate::server::ServerFacts;

/// An address at which the server is to listen.
#[derive(Clone, Debug)]
pub struct ListenerPort {
    /// The flag that sets it.
    pub flag: String,
    /// The address.
    pub address: SocketAddr,
    /// Whether a start fails without it.
    pub is_required: bool,
    /// Whether only a machine with the role `gateway` listens at it.
    pub is_for_clients: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum PortState {
    Free,
    HeldByServer,
    HeldByOther,
    /// The port is in use, and this user cannot see the sockets of the server.
    HeldByUnknown,
    Refused(ErrorKind),
}

pub(crate) struct PortFacts {
    port: ListenerPort,
    state: PortState,
}

pub(crate) async fn gather(
    ports: &[ListenerPort],
    reach: Option<&Reach>,
    server: &ServerFacts,
    limit: TimeLimit,
) -> Vec<PortFacts> {
    let held = match (server, server.process()) {
        (ServerFacts::Stopped, _) => Some(BTreeSet::new()),
        (_, Some(id)) => limit.blocking(move || ports_of(id).ok()).await.flatten(),
        (_, None) => None,
    };
    let is_gateway = reach.is_none_or(|reach| reach.roles.contains(&Role::Gateway));
    let ports = ports.iter().filter(|port| is_gateway || !port.is_for_clients);
    let for_nodes = reach.map(|reach| {
        let flag = "--node-url".to_owned();
        let address = reach.listen();
        let port = ListenerPort { flag, address, is_required: true, is_for_clients: false };
        (port, reach.url.transport == Transport::Quic)
    });
    let all = ports.map(|port| (port.clone(), false)).chain(for_nodes);
    all.map(|(port, is_udp)| PortFacts { state: state(port.address, is_udp, held.as_ref()), port })
        .collect()
}

/// `held` has the ports of the running server, if they are known.
fn state(address: SocketAddr, is_udp: bool, held: Option<&BTreeSet<u16>>) -> PortState {
    let bind_tcp = || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)
    };
    let bound = if is_udp { UdpSocket::bind(address).map(drop) } else { bind_tcp() };
    match (bound.map_err(|error| error.kind()), held) {
        (Ok(()), _) => PortState::Free,
        (Err(_), Some(held)) if held.contains(&address.port()) => PortState::HeldByServer,
        (Err(ErrorKind::AddrInUse), Some(_)) => PortState::HeldByOther,
        (Err(ErrorKind::AddrInUse), None) => PortState::HeldByUnknown,
        (Err(kind), _) => PortState::Refused(kind),
    }
}

/// The local ports of the sockets that a process has open.
fn ports_of(process: u32) -> io::Result<BTreeSet<u16>> {
    let inode = |entry: io::Result<std::fs::DirEntry>| {
        let target = entry.ok()?.path().read_link().ok()?;
        Some(target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.to_owned())
    };
    let inodes: BTreeSet<_> =
        std::fs::read_dir(format!("/proc/{process}/fd"))?.filter_map(inode).collect();
    // Every server has sockets, so their absence means that the links are hidden from this user.
    if inodes.is_empty() {
        return Err(ErrorKind::PermissionDenied.into());
    }
    let table =
        |name| std::fs::read_to_string(format!("/proc/self/net/{name}")).unwrap_or_default();
    let tables = ["tcp", "tcp6", "udp", "udp6"].map(table).concat();
    let port = |row: &str| {
        let mut columns = row.split_whitespace();
        let (local, inode) = (columns.nth(1)?, columns.nth(7)?);
        u16::from_str_radix(local.rsplit_once(':')?.1, 16).ok().filter(|_| inodes.contains(inode))
    };
    Ok(tables.lines().filter_map(port).collect())
}

pub(crate) fn judge(PortFacts { port, state }: &PortFacts) -> DoctorFinding {
    let ListenerPort { flag, address, is_required, .. } = port;
    let name = format!("{address} ({flag})");
    let find = format!("`ss -ltunp 'sport = {}'` names the process", address.port());
    let (problem, advice) = match state {
        PortState::Free => return Ports.ok(format!("{name} is free")),
        PortState::HeldByServer => {
            return Ports.ok(format!("the running server listens at {name}"));
        }
        PortState::HeldByUnknown => {
            return Ports.note(format!("{name} is in use, perhaps by the running server"), find);
        }
        PortState::HeldByOther => (
            "is in use by another program, or by a server that is still starting".to_owned(),
            format!(
                "{find}; if it is this server, its log says what it waits for; otherwise stop it, or change {flag}"
            ),
        ),
        PortState::Refused(ErrorKind::PermissionDenied) => (
            "needs a privilege that this user lacks".to_owned(),
            format!("give the server CAP_NET_BIND_SERVICE, or use a port from 1024 on in {flag}"),
        ),
        PortState::Refused(kind) => {
            (format!("cannot be used: {kind}"), format!("give {flag} an address of this machine"))
        }
    };
    match is_required {
        true => Ports.error(format!("{name} {problem}"), advice),
        false => Ports
            .warning(format!("{name} {problem}; a start goes on without this listener"), advice),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::FindingLevel as Level;

    #[test]
    fn a_port_in_use_is_traced_to_the_server() {
        let (tcp, udp) = (TcpListener::bind("127.0.0.1:0"), UdpSocket::bind("127.0.0.1:0"));
        let (tcp, udp) = (tcp.expect("bound"), udp.expect("bound"));
        let own = ports_of(std::process::id()).expect("listed");
        let none = BTreeSet::new();
        for (address, is_udp) in [(tcp.local_addr(), false), (udp.local_addr(), true)] {
            let state = |held| state(*address.as_ref().expect("an address"), is_udp, held);
            assert_eq!(state(Some(&own)), PortState::HeldByServer);
            assert_eq!(state(Some(&none)), PortState::HeldByOther);
            assert_eq!(state(None), PortState::HeldByUnknown);
        }
        assert_eq!(state(([127, 0, 0, 1], 0).into(), false, None), PortState::Free);
    }

    #[test]
    fn each_state_of_a_port_has_its_finding() {
        for (state, is_required, level, words) in [
            (PortState::Free, true, Level::Ok, "is free"),
            (PortState::HeldByServer, true, Level::Ok, "running server"),
            (PortState::HeldByUnknown, true, Level::Note, "perhaps"),
            (PortState::HeldByOther, true, Level::Error, "change --s3-listen"),
            (PortState::HeldByOther, false, Level::Warning, "without this listener"),
            (
                PortState::Refused(ErrorKind::PermissionDenied),
                true,
                Level::Error,
                "CAP_NET_BIND_SERVICE",
            ),
            (
                PortState::Refused(ErrorKind::AddrNotAvailable),
                true,
                Level::Error,
                "of this machine",
            ),
        ] {
            let address = ([127, 0, 0, 1], 80).into();
            let port = ListenerPort {
                flag: "--s3-listen".into(),
                address,
                is_required,
                is_for_clients: true,
            };
            judge(&PortFacts { port, state }).assert_is(level, words);
        }
    }
}
