//! UDP.

use std::collections::VecDeque;
use std::net::SocketAddrV4;
use std::time::Duration;

use super::{LineRoute, SocketPlace};
use crate::MachineId;
use crate::cpu::clock;
use crate::kernel::{Kernel, TimedEvent};
use crate::object::ObjectKind;

/// A line drops the packets that would wait longer for it.
const QUEUE_TIME: Duration = Duration::from_millis(200);
/// A socket drops the packets beyond these.
const INBOX_PACKETS: usize = 4096;

#[derive(Default)]
pub(crate) struct DatagramSocket {
    pub(crate) endpoint: Option<SocketPlace>,
    pub(crate) inbox: VecDeque<Datagram>,
    /// The address of `connect`.
    pub(crate) peer: Option<SocketAddrV4>,
}

pub(crate) struct Datagram {
    route: LineRoute,
    pub(crate) from: SocketAddrV4,
    to_port: u16,
    pub(crate) bytes: Vec<u8>,
}

impl Kernel {
    pub(crate) fn send_datagram(
        &mut self,
        from: MachineId,
        from_port: u16,
        to: SocketAddrV4,
        bytes: Vec<u8>,
    ) {
        let Some(machine) = self.machine_at(from, *to.ip()) else { return };
        let route = LineRoute { from, to: machine };
        if self.network.busy_until.get(&route).is_some_and(|it| *it > clock::now() + QUEUE_TIME) {
            return;
        }
        let arrival = self.arrival(route, bytes.len());
        let from = SocketAddrV4::new(self.machines[from.0].address, from_port);
        let datagram = Datagram { route, from, to_port: to.port(), bytes };
        self.timers.set(arrival, TimedEvent::Datagram(datagram));
    }

    pub(crate) fn deliver_datagram(&mut self, datagram: Datagram) {
        let route = datagram.route;
        // A caller sends from a free port to a fixed one.
        let is_call = datagram.to_port < super::FIRST_FREE_PORT;
        let line = self.network.line(route);
        let is_filtered = is_call && line.drops_calls;
        if self.is_lost(route) || is_filtered || line.is_too_large(datagram.bytes.len()) {
            return;
        }
        let endpoint = SocketPlace::Udp(route.to, datagram.to_port);
        let Some(id) = self.network.bound.get(&endpoint).copied() else { return };
        if let ObjectKind::Datagram(socket) = &mut self.objects[id].kind
            && socket.inbox.len() < INBOX_PACKETS
        {
            socket.inbox.push_back(datagram);
            self.notify(id);
        }
    }
}
