//! What a file descriptor names, and the threads and tasks that wait for it.

use std::collections::BTreeMap;
use std::task::Waker;

use crate::disk::Inode;
use crate::kernel::Kernel;
use crate::net::{DatagramSocket, Listener, SocketPlace, StreamEnd};
use crate::process::{OutputStream, ThreadId};
use crate::{DiskId, MachineId};

/// The number of an error of Linux.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Errno(pub(crate) i32);

/// Numbers are never used again, so a stale one names nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ObjectId(usize);

/// An open file description.
pub(crate) struct OpenObject {
    pub(crate) kind: ObjectKind,
    pub(crate) machine: MachineId,
    /// The flags of `F_GETFL`.
    pub(crate) flags: i32,
    pub(crate) descriptors: u32,
    pub(crate) threads: Vec<ThreadId>,
    pub(crate) tasks: Vec<Waker>,
    pub(crate) watches: Vec<PollerWatch>,
}

pub(crate) enum ObjectKind {
    File(OpenFile),
    /// A program or a library of the real machine.
    RealFile {
        file: std::fs::File,
        position: u64,
    },
    Null,
    Random,
    Output(OutputStream),
    /// An eventfd.
    Counter(u64),
    Poller(Poller),
    /// A stream socket that neither listens nor is connected.
    Unconnected {
        family: i32,
        bound: Option<SocketPlace>,
    },
    Listener(Listener),
    Stream(StreamEnd),
    Datagram(DatagramSocket),
}

pub(crate) struct OpenFile {
    pub(crate) disk: DiskId,
    pub(crate) generation: u64,
    pub(crate) inode: Inode,
    /// Its path on the machine when it was opened.
    pub(crate) path: String,
    pub(crate) position: u64,
    /// The last name that a listing of this directory has returned.
    pub(crate) listed: String,
}

/// An epoll instance. All its interests are edge-triggered.
#[derive(Default)]
pub(crate) struct Poller {
    pub(crate) interests: BTreeMap<i32, PollerInterest>,
    /// The descriptors whose objects have changed since they were last reported.
    pub(crate) changed: Vec<i32>,
}

#[derive(Clone, Copy)]
pub(crate) struct PollerInterest {
    pub(crate) object: ObjectId,
    pub(crate) event: libc::epoll_event,
}

/// An interest, as its object knows it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct PollerWatch {
    pub(crate) poller: ObjectId,
    pub(crate) descriptor: i32,
}

#[derive(Default)]
pub(crate) struct ObjectTable(Vec<Option<Box<OpenObject>>>);

impl ObjectTable {
    pub(crate) fn add(&mut self, machine: MachineId, kind: ObjectKind, flags: i32) -> ObjectId {
        let object = OpenObject {
            kind,
            machine,
            flags,
            descriptors: 1,
            threads: Vec::new(),
            tasks: Vec::new(),
            watches: Vec::new(),
        };
        self.0.push(Some(Box::new(object)));
        ObjectId(self.0.len() - 1)
    }

    pub(crate) fn get(&mut self, id: ObjectId) -> Option<&mut OpenObject> {
        self.0[id.0].as_deref_mut()
    }
}

impl std::ops::Index<ObjectId> for ObjectTable {
    type Output = OpenObject;

    fn index(&self, id: ObjectId) -> &OpenObject {
        self.0[id.0].as_deref().expect("a descriptor keeps its object open")
    }
}

impl std::ops::IndexMut<ObjectId> for ObjectTable {
    fn index_mut(&mut self, id: ObjectId) -> &mut OpenObject {
        self.get(id).expect("a descriptor keeps its object open")
    }
}

impl Kernel {
    /// Wakes all that wait for the object, which may have been closed.
    pub(crate) fn notify(&mut self, id: ObjectId) {
        let Some(object) = self.objects.get(id) else { return };
        let threads = std::mem::take(&mut object.threads);
        let tasks = std::mem::take(&mut object.tasks);
        for at in 0..object.watches.len() {
            let PollerWatch { poller, descriptor } = self.objects[id].watches[at];
            let Some(ObjectKind::Poller(it)) = self.objects.get(poller).map(|it| &mut it.kind)
            else {
                continue;
            };
            if !it.changed.contains(&descriptor) {
                it.changed.push(descriptor);
            }
            self.notify(poller);
        }
        threads.into_iter().for_each(|thread| self.wake(thread));
        tasks.into_iter().for_each(|task| self.wake_task(task));
    }

    /// The events of epoll that hold for an object now.
    pub(crate) fn readiness(&self, id: ObjectId) -> i32 {
        let readable = |has_input: bool| if has_input { libc::EPOLLIN } else { 0 };
        match &self.objects[id].kind {
            ObjectKind::Counter(count) => readable(*count > 0) | libc::EPOLLOUT,
            ObjectKind::Listener(listener) => readable(!listener.backlog.is_empty()),
            ObjectKind::Datagram(socket) => readable(!socket.inbox.is_empty()) | libc::EPOLLOUT,
            ObjectKind::Stream(end) => self.network.readiness(*end),
            ObjectKind::Poller(_) | ObjectKind::Unconnected { .. } => 0,
            _ => libc::EPOLLIN | libc::EPOLLOUT,
        }
    }

    /// Drops one descriptor of an object, and with the last one the object.
    pub(crate) fn close(&mut self, id: ObjectId) {
        self.objects[id].descriptors -= 1;
        let Some(object) = self.objects.0[id.0].take_if(|it| it.descriptors == 0) else { return };
        match object.kind {
            ObjectKind::File(file) => {
                let disk = &mut self.disks[file.disk.0];
                if disk.generation == file.generation {
                    disk.locks.retain(|_, holder| *holder != id);
                    disk.tree.release(file.inode);
                }
            }
            ObjectKind::Listener(listener) => {
                self.network.bound.remove(&listener.endpoint);
                listener.backlog.into_iter().for_each(|waiting| self.close(waiting));
            }
            ObjectKind::Unconnected { bound: Some(endpoint), .. }
            | ObjectKind::Datagram(DatagramSocket { endpoint: Some(endpoint), .. }) => {
                self.network.bound.remove(&endpoint);
            }
            ObjectKind::Stream(end) => self.close_stream(end),
            _ => {}
        }
    }
}
