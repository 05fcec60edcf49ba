//! The network: the lines between machines, and the sockets on them.

mod datagram;
mod stream;

use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

pub(crate) use datagram::{Datagram, DatagramSocket};
use stream::Connection;
pub(crate) use stream::{StreamEnd, StreamOption};

use crate::cpu::clock;
use crate::disk::Inode;
use crate::kernel::Kernel;
use crate::object::ObjectId;
use crate::{DiskId, MachineId};

const FIRST_FREE_PORT: u16 = 32768;
/// What a packet can carry on a line that drops large ones.
const TUNNEL_PAYLOAD_BYTES: usize = 1350;

/// One direction of the path between two machines.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct NetworkLine {
    /// A packet takes between this time and twice as long.
    pub latency: Duration,
    /// Shared by all connections.
    pub bytes_per_second: u64,
    /// The probability that a packet is lost. A stream sends it again, with TCP's pauses.
    pub loss: f64,
    /// Whether a firewall drops the connections that begin in this direction. Those of the other side still work.
    pub drops_calls: bool,
    /// Whether full packets vanish without a notice, as where the MTU is smaller than both machines believe.
    pub drops_large_packets: bool,
}

impl NetworkLine {
    /// A sound line within a rack.
    pub const LOCAL: Self = Self {
        latency: Duration::from_micros(50),
        bytes_per_second: 1 << 30,
        loss: 0.0,
        drops_calls: false,
        drops_large_packets: false,
    };

    fn is_too_large(&self, payload_bytes: usize) -> bool {
        self.drops_large_packets && payload_bytes > TUNNEL_PAYLOAD_BYTES
    }
}

/// What a socket can be bound to. A port serves all addresses of its machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SocketPlace {
    Tcp(MachineId, u16),
    Udp(MachineId, u16),
    File(DiskId, Inode),
}

pub(crate) struct Listener {
    pub(crate) endpoint: SocketPlace,
    pub(crate) backlog: VecDeque<ObjectId>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LineRoute {
    pub(crate) from: MachineId,
    pub(crate) to: MachineId,
}

#[derive(Default)]
pub(crate) struct Network {
    pub(crate) lines: BTreeMap<LineRoute, NetworkLine>,
    pub(crate) bound: BTreeMap<SocketPlace, ObjectId>,
    /// The time at which a line has sent all that it was given.
    busy_until: BTreeMap<LineRoute, Duration>,
    connections: Vec<Connection>,
    /// The address that a TCP connection reaches in place of the one that it calls.
    pub(crate) tunnels: BTreeMap<SocketAddrV4, SocketAddrV4>,
}

impl LineRoute {
    fn back(self) -> Self {
        Self { from: self.to, to: self.from }
    }
}

impl Network {
    fn line(&self, route: LineRoute) -> NetworkLine {
        self.lines.get(&route).copied().unwrap_or(NetworkLine::LOCAL)
    }

    /// A line that was narrow does not delay what follows its change.
    pub(crate) fn set_line(&mut self, route: LineRoute, line: NetworkLine) {
        self.lines.insert(route, line);
        self.busy_until.remove(&route);
    }
}

impl Kernel {
    /// The machine that `from` reaches at `address`.
    pub(crate) fn machine_at(&self, from: MachineId, address: Ipv4Addr) -> Option<MachineId> {
        if address.is_loopback() || address.is_unspecified() {
            return Some(from);
        }
        self.machines.iter().position(|machine| machine.address == address).map(MachineId)
    }

    pub(crate) fn free_port(&mut self, machine: MachineId) -> u16 {
        let last = &mut self.machines[machine.0].last_port;
        *last = last.wrapping_add(1).max(FIRST_FREE_PORT);
        *last
    }

    /// Occupies the line with `len` bytes, and returns the time at which they arrive.
    fn arrival(&mut self, route: LineRoute, len: usize) -> Duration {
        let line = self.network.line(route);
        let busy_until = self.network.busy_until.entry(route).or_default();
        let sending = Duration::from_nanos(len as u64 * 1_000_000_000 / line.bytes_per_second);
        *busy_until = clock::now().max(*busy_until) + sending;
        *busy_until + line.latency + self.dice.up_to(line.latency)
    }

    fn is_lost(&self, route: LineRoute) -> bool {
        !self.machines[route.to.0].is_on || self.dice.happens(self.network.line(route).loss)
    }
}
