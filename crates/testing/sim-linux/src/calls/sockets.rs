//! Sockets of IPv4 and of Unix.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use super::{Call, HERE, Reply, Stop, USER, fail};
use crate::cpu::Plain as _;
use crate::disk::NodeKind;
use crate::machine::DiskPath;
use crate::net::{DatagramSocket, Listener, SocketPlace, StreamOption};
use crate::object::{Errno, ObjectId, ObjectKind};

const BUFFER_BYTES: i32 = 16 << 20;

fn flags_of(kind: i32) -> i32 {
    libc::O_RDWR | (kind & libc::SOCK_NONBLOCK)
}

impl Call<'_> {
    pub(super) fn socket(&mut self, family: i32, kind: i32) -> Reply {
        let socket = match (family, kind & !(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC)) {
            (libc::AF_INET | libc::AF_UNIX, libc::SOCK_STREAM) => {
                ObjectKind::Unconnected { family, bound: None }
            }
            (libc::AF_INET, libc::SOCK_DGRAM) => ObjectKind::Datagram(DatagramSocket::default()),
            _ => return fail(libc::EAFNOSUPPORT),
        };
        self.add(socket, flags_of(kind))
    }

    /// UDP has no offloading. Only the options that end a connection change anything in the model.
    pub(super) fn set_option(
        &mut self,
        descriptor: u64,
        level: i32,
        name: i32,
        place: u64,
    ) -> Reply {
        if level == libc::SOL_UDP {
            return fail(libc::ENOPROTOOPT);
        }
        let id = self.object(descriptor)?;
        let ObjectKind::Stream(end) = self.kernel.objects[id].kind else { return Ok(0) };
        let option = match (level, name) {
            (libc::SOL_SOCKET, libc::SO_LINGER)
                if self.memory.read::<[i32; 2]>(place) == [1, 0] =>
            {
                StreamOption::ResetOnClose
            }
            (libc::SOL_TCP, libc::TCP_KEEPIDLE) => {
                StreamOption::ProbeEvery(Duration::from_secs(self.memory.read::<u32>(place).into()))
            }
            (libc::SOL_TCP, libc::TCP_USER_TIMEOUT) => {
                let millis = self.memory.read::<u32>(place);
                StreamOption::SendTimeout(Duration::from_millis(millis.into()))
            }
            _ => return Ok(0),
        };
        self.kernel.set_stream_option(end, option);
        Ok(0)
    }

    pub(super) fn socket_pair(&mut self, kind: i32, place: u64) -> Reply {
        let objects = [(); 2]
            .map(|()| self.kernel.objects.add(self.machine, ObjectKind::Null, flags_of(kind)));
        self.kernel.connect_pair(objects);
        let descriptors = objects.map(|object| self.install(object) as i32);
        self.memory.write(place, descriptors);
        Ok(0)
    }

    fn internet_address(&self, place: u64) -> SocketAddrV4 {
        let address: libc::sockaddr_in = self.memory.read(place);
        let host = Ipv4Addr::from(u32::from_be(address.sin_addr.s_addr));
        SocketAddrV4::new(host, u16::from_be(address.sin_port))
    }

    fn file_address(&mut self, place: u64) -> Result<DiskPath, Errno> {
        let path = self.absolute(HERE, place + size_of::<libc::sa_family_t>() as u64)?;
        Ok(self.kernel.machines[self.machine.0].locate(&path))
    }

    /// Port 0 stands for a Unix socket without a name.
    fn write_address(&mut self, address: SocketAddrV4, place: u64, len_place: u64) -> Reply {
        if place == 0 {
            return Ok(0);
        }
        if address.port() == 0 {
            self.memory.write(place, libc::AF_UNIX as u16);
            self.memory.write(len_place, size_of::<u16>() as u32);
            return Ok(0);
        }
        let mut written = libc::sockaddr_in::zeroed();
        written.sin_family = libc::AF_INET as u16;
        written.sin_port = address.port().to_be();
        written.sin_addr.s_addr = address.ip().to_bits().to_be();
        self.memory.write(place, written);
        self.memory.write(len_place, size_of_val(&written) as u32);
        Ok(0)
    }

    fn port_of(&mut self, place: u64) -> u16 {
        match self.internet_address(place).port() {
            0 => self.kernel.free_port(self.machine),
            port => port,
        }
    }

    pub(super) fn bind(&mut self, descriptor: u64, address: u64) -> Reply {
        let id = self.object(descriptor)?;
        let endpoint = match self.kernel.objects[id].kind {
            ObjectKind::Unconnected { family: libc::AF_UNIX, .. } => {
                let path = self.file_address(address)?;
                match self.create(&path, NodeKind::Socket, 0o777) {
                    Err(Stop::Failed(Errno(libc::EEXIST))) => return fail(libc::EADDRINUSE),
                    created => SocketPlace::File(path.disk, created?),
                }
            }
            ObjectKind::Unconnected { .. } => SocketPlace::Tcp(self.machine, self.port_of(address)),
            ObjectKind::Datagram(_) => SocketPlace::Udp(self.machine, self.port_of(address)),
            _ => return fail(libc::EINVAL),
        };
        if *self.kernel.network.bound.entry(endpoint).or_insert(id) != id {
            return fail(libc::EADDRINUSE);
        }
        if let ObjectKind::Unconnected { bound, .. }
        | ObjectKind::Datagram(DatagramSocket { endpoint: bound, .. }) =
            &mut self.kernel.objects[id].kind
        {
            *bound = Some(endpoint);
        }
        Ok(0)
    }

    pub(super) fn listen(&mut self, descriptor: u64) -> Reply {
        let id = self.object(descriptor)?;
        let kind = &mut self.kernel.objects[id].kind;
        let ObjectKind::Unconnected { bound: Some(endpoint), .. } = *kind else {
            return fail(libc::EINVAL);
        };
        *kind = ObjectKind::Listener(Listener { endpoint, backlog: VecDeque::new() });
        Ok(0)
    }

    pub(super) fn accept(
        &mut self,
        descriptor: u64,
        place: u64,
        len_place: u64,
        kind: i32,
    ) -> Reply {
        let id = self.object(descriptor)?;
        let ObjectKind::Listener(listener) = &mut self.kernel.objects[id].kind else {
            return fail(libc::EINVAL);
        };
        let Some(accepted) = listener.backlog.pop_front() else { return self.wait_for(id) };
        self.kernel.objects[accepted].flags = flags_of(kind);
        let descriptor = self.install(accepted);
        if let ObjectKind::Stream(end) = self.kernel.objects[accepted].kind {
            self.write_address(self.kernel.network.peer_address(end), place, len_place)?;
        }
        Ok(descriptor)
    }

    pub(super) fn connect(&mut self, descriptor: u64, address: u64) -> Reply {
        let id = self.object(descriptor)?;
        let to = self.internet_address(address);
        match &mut self.kernel.objects[id].kind {
            ObjectKind::Unconnected { family: libc::AF_UNIX, .. } => {
                let path = self.file_address(address)?;
                let endpoint = SocketPlace::File(path.disk, self.find(&path)?);
                let accepted = self.kernel.queue_call(endpoint).ok_or(Errno(libc::ECONNREFUSED))?;
                self.kernel.connect_pair([id, accepted]);
                Ok(0)
            }
            ObjectKind::Unconnected { .. } => {
                self.kernel.connect(id, to)?;
                self.await_connection(id)
            }
            ObjectKind::Stream(_) => self.await_connection(id),
            ObjectKind::Datagram(socket) => {
                socket.peer = Some(to);
                Ok(0)
            }
            _ => fail(libc::EINVAL),
        }
    }

    fn await_connection(&mut self, id: ObjectId) -> Reply {
        match self.stream_state(id) {
            Ok(()) => Ok(0),
            Err(Errno(libc::EAGAIN)) => match self.wait_for(id) {
                Err(Stop::Failed(_)) => fail(libc::EINPROGRESS),
                blocked => blocked,
            },
            Err(error) => Err(error.into()),
        }
    }

    fn stream_state(&self, id: ObjectId) -> Result<(), Errno> {
        match self.kernel.objects[id].kind {
            ObjectKind::Stream(end) => self.kernel.network.check_open(end),
            _ => Ok(()),
        }
    }

    pub(super) fn shut_down(&mut self, descriptor: u64, directions: i32) -> Reply {
        let id = self.object(descriptor)?;
        let ObjectKind::Stream(end) = self.kernel.objects[id].kind else {
            return fail(libc::ENOTCONN);
        };
        if directions != libc::SHUT_RD {
            self.kernel.shut_down(end);
        }
        Ok(0)
    }

    pub(super) fn own_address(&mut self, descriptor: u64, place: u64, len_place: u64) -> Reply {
        let id = self.object(descriptor)?;
        let endpoint = match &self.kernel.objects[id].kind {
            ObjectKind::Stream(end) => {
                return self.write_address(self.kernel.network.address(*end), place, len_place);
            }
            ObjectKind::Listener(listener) => Some(listener.endpoint),
            ObjectKind::Unconnected { bound, .. } => *bound,
            ObjectKind::Datagram(socket) => socket.endpoint,
            _ => return fail(libc::ENOTSOCK),
        };
        let port = match endpoint {
            Some(SocketPlace::Tcp(_, port) | SocketPlace::Udp(_, port)) => port,
            Some(SocketPlace::File(..)) | None => 0,
        };
        let address = SocketAddrV4::new(self.kernel.machines[self.machine.0].address, port);
        self.write_address(address, place, len_place)
    }

    pub(super) fn peer_address(&mut self, descriptor: u64, place: u64, len_place: u64) -> Reply {
        let id = self.object(descriptor)?;
        match self.kernel.objects[id].kind {
            ObjectKind::Stream(end) if self.stream_state(id).is_ok() => {
                self.write_address(self.kernel.network.peer_address(end), place, len_place)
            }
            _ => fail(libc::ENOTCONN),
        }
    }

    pub(super) fn option(
        &mut self,
        descriptor: u64,
        name: i32,
        place: u64,
        len_place: u64,
    ) -> Reply {
        let id = self.object(descriptor)?;
        let value = match name {
            libc::SO_PEERCRED => {
                self.memory.write(place, libc::ucred { pid: 0, uid: USER, gid: USER });
                return Ok(0);
            }
            libc::SO_ERROR => match self.stream_state(id) {
                Ok(()) | Err(Errno(libc::EAGAIN)) => 0,
                Err(Errno(error)) => error,
            },
            libc::SO_RCVBUF | libc::SO_SNDBUF => BUFFER_BYTES,
            _ => return fail(libc::ENOPROTOOPT),
        };
        self.memory.write(place, value);
        self.memory.write(len_place, size_of_val(&value) as u32);
        Ok(0)
    }

    pub(super) fn receive(&mut self, descriptor: u64, buffer: &mut [u8], flags: i32) -> Reply {
        let id = self.object(descriptor)?;
        match self.kernel.objects[id].kind {
            ObjectKind::Stream(end) if flags & libc::MSG_PEEK != 0 => {
                let peeked = self.kernel.network.peek(end, buffer);
                self.or_wait(id, peeked)
            }
            _ => self.read(descriptor, &mut [buffer], None),
        }
    }

    pub(super) fn send_message(&mut self, descriptor: u64, message: u64) -> Reply {
        let id = self.object(descriptor)?;
        let message: libc::msghdr = self.memory.read(message);
        let buffers = self.vectors(message.msg_iov as u64, message.msg_iovlen as u64);
        let ObjectKind::Datagram(socket) = &self.kernel.objects[id].kind else {
            return self.write(descriptor, buffers, None);
        };
        let Some(SocketPlace::Udp(_, port)) = socket.endpoint else { return fail(libc::EINVAL) };
        let to = match message.msg_name as u64 {
            0 => socket.peer.ok_or(Errno(libc::EDESTADDRREQ))?,
            name => self.internet_address(name),
        };
        let bytes = buffers.concat();
        let len = bytes.len() as u64;
        self.kernel.send_datagram(self.machine, port, to, bytes);
        Ok(len)
    }

    pub(super) fn receive_messages(&mut self, descriptor: u64, messages: u64, most: u64) -> Reply {
        let id = self.object(descriptor)?;
        let mut count = 0;
        for place in (messages..).step_by(size_of::<libc::mmsghdr>()).take(most as u32 as usize) {
            let ObjectKind::Datagram(socket) = &mut self.kernel.objects[id].kind else {
                return fail(libc::EINVAL);
            };
            let Some(datagram) = socket.inbox.pop_front() else { break };
            let mut message: libc::mmsghdr = self.memory.read(place);
            let buffer = self.vectors(message.msg_hdr.msg_iov as u64, 1).remove(0);
            let len = buffer.len().min(datagram.bytes.len());
            buffer[..len].copy_from_slice(&datagram.bytes[..len]);
            message.msg_len = len as u32;
            message.msg_hdr.msg_controllen = 0;
            message.msg_hdr.msg_flags = 0;
            self.memory.write(place, message);
            let len_place = place + std::mem::offset_of!(libc::msghdr, msg_namelen) as u64;
            self.write_address(datagram.from, message.msg_hdr.msg_name as u64, len_place)?;
            count += 1;
        }
        if count == 0 { self.wait_for(id) } else { Ok(count) }
    }
}
