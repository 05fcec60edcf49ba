//! TCP and Unix streams, as far as a program can tell: order, back-pressure, resets, and the pauses of retransmission.

use std::collections::VecDeque;
use std::io::Read as _;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use super::{LineRoute, Network, SocketPlace};
use crate::MachineId;
use crate::cpu::clock;
use crate::kernel::{Kernel, TimedEvent};
use crate::object::{Errno, ObjectId, ObjectKind};

/// The most bytes that a sender may be ahead of its reader.
const WINDOW_BYTES: usize = 512 << 10;
/// The most bytes that arrive at once.
const SEGMENT_BYTES: usize = 64 << 10;
/// The segments that a sender gets through while their acknowledgements are lost.
const UNACKNOWLEDGED_MAX: u32 = 10;
/// Linux's defaults.
const RETRY_MIN: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(120);
const CONNECT_RETRY_MIN: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(127);
const SEND_TIMEOUT: Duration = Duration::from_secs(924);

const CALLER: usize = 0;
const CALLED: usize = 1;

/// Names one end of a connection.
#[derive(Clone, Copy)]
pub(crate) struct StreamEnd {
    connection: usize,
    side: usize,
}

/// What a program may change of one end.
#[derive(Clone, Copy)]
pub(crate) enum StreamOption {
    /// `close` discards the unsent bytes.
    ResetOnClose,
    /// An idle end checks that its peer still knows the connection.
    ProbeEvery(Duration),
    SendTimeout(Duration),
}

pub(super) struct Connection {
    ends: [EndState; 2],
}

struct EndState {
    machine: MachineId,
    address: SocketAddrV4,
    /// `None` before the call is accepted, and after `close`.
    object: Option<ObjectId>,
    is_open: bool,
    error: Option<Errno>,
    inbox: VecDeque<u8>,
    has_received_end: bool,
    has_sent_end: bool,
    /// While it has segments, an [`TimedEvent::Deliver`] is set.
    outbox: VecDeque<Segment>,
    outbox_bytes: usize,
    /// Set when a write has found the window full.
    waits_for_room: bool,
    /// Set when its machine has lost power, so that it sends nothing again.
    has_vanished: bool,
    stalled_since: Option<Duration>,
    unacknowledged: u32,
    resets_on_close: bool,
    send_timeout: Duration,
}

struct Segment {
    arrival: Duration,
    payload: Payload,
}

enum Payload {
    Call,
    Accept,
    Data(Vec<u8>),
    Probe,
    End,
    Reset,
}

impl StreamEnd {
    fn peer(self) -> Self {
        Self { side: 1 - self.side, ..self }
    }
}

impl EndState {
    fn new(machine: MachineId, address: SocketAddrV4) -> Self {
        Self {
            machine,
            address,
            object: None,
            is_open: false,
            error: None,
            inbox: VecDeque::new(),
            has_received_end: false,
            has_sent_end: false,
            outbox: VecDeque::new(),
            outbox_bytes: 0,
            waits_for_room: false,
            has_vanished: false,
            stalled_since: None,
            unacknowledged: 0,
            resets_on_close: false,
            send_timeout: SEND_TIMEOUT,
        }
    }
}

impl Network {
    fn end(&self, end: StreamEnd) -> &EndState {
        &self.connections[end.connection].ends[end.side]
    }

    fn end_mut(&mut self, end: StreamEnd) -> &mut EndState {
        &mut self.connections[end.connection].ends[end.side]
    }

    fn route(&self, sender: StreamEnd) -> LineRoute {
        LineRoute { from: self.end(sender).machine, to: self.end(sender.peer()).machine }
    }

    fn room(&self, sender: StreamEnd) -> usize {
        WINDOW_BYTES
            .saturating_sub(self.end(sender).outbox_bytes + self.end(sender.peer()).inbox.len())
    }

    pub(crate) fn address(&self, end: StreamEnd) -> SocketAddrV4 {
        self.end(end).address
    }

    pub(crate) fn peer_address(&self, end: StreamEnd) -> SocketAddrV4 {
        self.address(end.peer())
    }

    pub(crate) fn unacknowledged_bytes(&self, sender: StreamEnd) -> usize {
        self.end(sender).outbox_bytes
    }

    /// Fails with `EAGAIN` while the call is under way.
    pub(crate) fn check_open(&self, end: StreamEnd) -> Result<(), Errno> {
        match self.end(end) {
            EndState { error: Some(error), .. } => Err(*error),
            EndState { is_open: false, .. } => Err(Errno(libc::EAGAIN)),
            _ => Ok(()),
        }
    }

    pub(crate) fn readiness(&self, end: StreamEnd) -> i32 {
        let state = self.end(end);
        let ended = libc::EPOLLIN | libc::EPOLLRDHUP;
        let events = [
            (state.error.is_some(), ended | libc::EPOLLOUT | libc::EPOLLERR | libc::EPOLLHUP),
            (state.has_received_end, ended),
            (!state.inbox.is_empty(), libc::EPOLLIN),
            (state.is_open && self.room(end) > 0, libc::EPOLLOUT),
        ];
        events.into_iter().filter(|(holds, _)| *holds).fold(0, |all, (_, events)| all | events)
    }

    /// Copies from the inbox. Returns 0 at the end of the stream, and fails with `EAGAIN` if nothing has arrived.
    pub(crate) fn peek(&self, end: StreamEnd, buffer: &mut [u8]) -> Result<usize, Errno> {
        let state = self.end(end);
        if state.inbox.is_empty() && !state.has_received_end {
            return Err(state.error.unwrap_or(Errno(libc::EAGAIN)));
        }
        let len = buffer.len().min(state.inbox.len());
        let (front, back) = state.inbox.as_slices();
        front.chain(back).read_exact(&mut buffer[..len]).expect("the inbox has that much");
        Ok(len)
    }

    /// The machine has lost power: its peers learn of that only when they send.
    pub(crate) fn vanish(&mut self, machine: MachineId) {
        let ends = self.connections.iter_mut().flat_map(|connection| &mut connection.ends);
        for end in ends.filter(|end| end.machine == machine) {
            end.has_vanished = true;
        }
    }
}

impl Kernel {
    fn add_connection(&mut self, ends: [EndState; 2]) -> StreamEnd {
        self.network.connections.push(Connection { ends });
        StreamEnd { connection: self.network.connections.len() - 1, side: CALLER }
    }

    fn attach(&mut self, end: StreamEnd, object: ObjectId) {
        self.objects[object].kind = ObjectKind::Stream(end);
        self.network.end_mut(end).object = Some(object);
    }

    /// Begins to connect the socket `object` to a TCP port.
    pub(crate) fn connect(&mut self, object: ObjectId, to: SocketAddrV4) -> Result<(), Errno> {
        let to = self.network.tunnels.get(&to).copied().unwrap_or(to);
        let from = self.objects[object].machine;
        let called = self.machine_at(from, *to.ip()).ok_or(Errno(libc::ENETUNREACH))?;
        let host = if called == from { *to.ip() } else { self.machines[from.0].address };
        let address = SocketAddrV4::new(host, self.free_port(from));
        let caller = self.add_connection([EndState::new(from, address), EndState::new(called, to)]);
        self.attach(caller, object);
        self.transmit(caller, Payload::Call);
        Ok(())
    }

    /// Connects two sockets of one machine at once.
    pub(crate) fn connect_pair(&mut self, objects: [ObjectId; 2]) {
        let machine = self.objects[objects[CALLER]].machine;
        let address = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
        let end = || EndState { is_open: true, ..EndState::new(machine, address) };
        let caller = self.add_connection([end(), end()]);
        self.attach(caller, objects[CALLER]);
        self.attach(caller.peer(), objects[CALLED]);
    }

    /// Queues a new socket at the listener on `endpoint`, if there is one. The caller connects it.
    pub(crate) fn queue_call(&mut self, endpoint: SocketPlace) -> Option<ObjectId> {
        let id = *self.network.bound.get(&endpoint)?;
        let ObjectKind::Listener(_) = self.objects[id].kind else { return None };
        let accepted = self.objects.add(self.objects[id].machine, ObjectKind::Null, libc::O_RDWR);
        if let ObjectKind::Listener(listener) = &mut self.objects[id].kind {
            listener.backlog.push_back(accepted);
        }
        self.notify(id);
        Some(accepted)
    }

    /// Fails with `EAGAIN` if there is no room.
    pub(crate) fn send(&mut self, end: StreamEnd, buffers: &[&[u8]]) -> Result<usize, Errno> {
        self.network.check_open(end)?;
        if self.network.end(end).has_sent_end {
            return Err(Errno(libc::EPIPE));
        }
        let wanted: usize = buffers.iter().map(|buffer| buffer.len()).sum();
        let len = wanted.min(self.network.room(end));
        self.network.end_mut(end).waits_for_room |= len < wanted;
        if len == 0 && wanted > 0 {
            return Err(Errno(libc::EAGAIN));
        }
        let mut rest = buffers.iter().copied();
        let mut buffer: &[u8] = &[];
        for start in (0..len).step_by(SEGMENT_BYTES) {
            let size = SEGMENT_BYTES.min(len - start);
            let mut bytes = Vec::with_capacity(size);
            while bytes.len() < size {
                if buffer.is_empty() {
                    buffer = rest.next().expect("the buffers have `wanted` bytes");
                }
                let (part, later) = buffer.split_at(buffer.len().min(size - bytes.len()));
                bytes.extend_from_slice(part);
                buffer = later;
            }
            self.transmit(end, Payload::Data(bytes));
        }
        Ok(len)
    }

    /// As [`Network::peek`], and removes the bytes.
    pub(crate) fn receive(&mut self, end: StreamEnd, buffer: &mut [u8]) -> Result<usize, Errno> {
        let len = self.network.peek(end, buffer)?;
        self.network.end_mut(end).inbox.drain(..len);
        let sender = end.peer();
        if self.network.end(sender).waits_for_room && self.network.room(sender) >= WINDOW_BYTES / 4
        {
            self.network.end_mut(sender).waits_for_room = false;
            self.notify_end(sender);
        }
        Ok(len)
    }

    pub(crate) fn shut_down(&mut self, end: StreamEnd) {
        if !std::mem::replace(&mut self.network.end_mut(end).has_sent_end, true) {
            self.transmit(end, Payload::End);
        }
    }

    pub(crate) fn close_stream(&mut self, end: StreamEnd) {
        let state = self.network.end_mut(end);
        state.object = None;
        if state.resets_on_close {
            // The first segment has its timer, and counts as being on the line.
            state.outbox.truncate(1);
            state.outbox_bytes = state.outbox.iter().map(|segment| segment.payload.len()).sum();
        }
        if std::mem::take(&mut state.inbox).is_empty() && !state.resets_on_close {
            self.shut_down(end);
        } else {
            self.transmit(end, Payload::Reset);
        }
    }

    pub(crate) fn set_stream_option(&mut self, end: StreamEnd, option: StreamOption) {
        let state = self.network.end_mut(end);
        match option {
            StreamOption::ResetOnClose => state.resets_on_close = true,
            StreamOption::SendTimeout(limit) => state.send_timeout = limit,
            StreamOption::ProbeEvery(every) => {
                self.timers.set(clock::now() + every, TimedEvent::Probe(end, every));
            }
        }
    }

    /// TCP's keep-alive, for as long as the socket is open.
    pub(crate) fn probe(&mut self, sender: StreamEnd, every: Duration) {
        let state = self.network.end(sender);
        if state.object.is_none() || state.error.is_some() || state.has_vanished {
            return;
        }
        if state.outbox.is_empty() {
            self.transmit(sender, Payload::Probe);
        }
        self.timers.set(clock::now() + every, TimedEvent::Probe(sender, every));
    }

    fn notify_end(&mut self, end: StreamEnd) {
        if let Some(object) = self.network.end(end).object {
            self.notify(object);
        }
    }

    fn transmit(&mut self, sender: StreamEnd, payload: Payload) {
        let route = self.network.route(sender);
        let state = self.network.end(sender);
        if !self.machines[route.from.0].is_on || state.error.is_some() {
            return;
        }
        let len = payload.len();
        let arrival = self.arrival(route, len);
        let state = self.network.end_mut(sender);
        state.outbox_bytes += len;
        state.outbox.push_back(Segment { arrival, payload });
        if state.outbox.len() == 1 {
            self.timers.set(arrival, TimedEvent::Deliver(sender));
        }
    }

    /// Tries to deliver the first segment of an outbox.
    pub(crate) fn deliver(&mut self, sender: StreamEnd) {
        if self.network.end(sender).outbox.is_empty() {
            return;
        }
        if !self.passes(sender) {
            return self.retry(sender);
        }
        let state = self.network.end_mut(sender);
        state.stalled_since = None;
        let segment = state.outbox.pop_front().expect("it is not empty");
        state.outbox_bytes -= segment.payload.len();
        if let Some(next) = state.outbox.front() {
            self.timers.set(next.arrival, TimedEvent::Deliver(sender));
        }
        self.arrive(sender.peer(), segment.payload);
    }

    fn passes(&mut self, sender: StreamEnd) -> bool {
        let route = self.network.route(sender);
        let call = self.network.route(StreamEnd { side: CALLER, ..sender });
        if self.is_lost(route) || self.network.line(call).drops_calls {
            return false;
        }
        let next = self.network.end(sender).outbox.front();
        if next.is_some_and(|next| self.network.line(route).is_too_large(next.payload.len())) {
            return false;
        }
        let is_acknowledged = !self.is_lost(route.back());
        let state = self.network.end_mut(sender);
        state.unacknowledged = if is_acknowledged { 0 } else { state.unacknowledged + 1 };
        state.unacknowledged <= UNACKNOWLEDGED_MAX
    }

    fn retry(&mut self, sender: StreamEnd) {
        let now = clock::now();
        let state = self.network.end_mut(sender);
        let stalled = now - *state.stalled_since.get_or_insert(now);
        let first_pause = if state.is_open { RETRY_MIN } else { CONNECT_RETRY_MIN };
        let limit = if state.is_open { state.send_timeout } else { CONNECT_TIMEOUT };
        if state.has_vanished {
            state.outbox.clear();
        } else if stalled >= limit {
            self.fail(sender, Errno(libc::ETIMEDOUT));
        } else {
            // Each pause is twice the previous one.
            let pause = RETRY_MAX.min(stalled + first_pause).min(limit - stalled);
            self.timers.set(now + pause, TimedEvent::Deliver(sender));
        }
    }

    fn fail(&mut self, end: StreamEnd, error: Errno) {
        let state = self.network.end_mut(end);
        state.error.get_or_insert(error);
        state.outbox.clear();
        state.outbox_bytes = 0;
        self.notify_end(end);
    }

    fn arrive(&mut self, end: StreamEnd, payload: Payload) {
        let state = self.network.end_mut(end);
        match payload {
            Payload::Call => return self.answer_call(end),
            Payload::Reset if state.is_open => self.fail(end, Errno(libc::ECONNRESET)),
            Payload::Reset => self.fail(end, Errno(libc::ECONNREFUSED)),
            Payload::End => state.has_received_end = true,
            _ if state.object.is_none() || state.error.is_some() => self.reset(end),
            Payload::Probe => return,
            Payload::Accept => state.is_open = true,
            Payload::Data(bytes) => state.inbox.extend(&bytes),
        }
        self.notify_end(end);
    }

    /// Answers a segment for a socket that no longer exists.
    fn reset(&mut self, end: StreamEnd) {
        let state = self.network.end_mut(end);
        if state.object.is_none() {
            state.error = None;
        }
        self.transmit(end, Payload::Reset);
    }

    fn answer_call(&mut self, end: StreamEnd) {
        let state = self.network.end_mut(end);
        // The call may have waited through a power cut.
        state.has_vanished = false;
        let endpoint = SocketPlace::Tcp(state.machine, state.address.port());
        let Some(accepted) = self.queue_call(endpoint) else { return self.reset(end) };
        self.attach(end, accepted);
        self.network.end_mut(end).is_open = true;
        self.transmit(end, Payload::Accept);
    }
}

impl Payload {
    fn len(&self) -> usize {
        if let Self::Data(bytes) = self { bytes.len() } else { 0 }
    }
}
