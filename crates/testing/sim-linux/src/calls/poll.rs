//! epoll and poll.

use std::time::Duration;

use super::{Call, Reply, Stop, fail};
use crate::object::{Errno, ObjectId, ObjectKind, Poller, PollerInterest, PollerWatch};

const ALWAYS_REPORTED: i32 = libc::EPOLLERR | libc::EPOLLHUP;

/// A negative time has no limit.
fn limit(ms: i32) -> Option<Duration> {
    u64::try_from(ms).ok().map(Duration::from_millis)
}

impl Call<'_> {
    fn poller(&mut self, id: ObjectId) -> Result<&mut Poller, Errno> {
        match &mut self.kernel.objects[id].kind {
            ObjectKind::Poller(poller) => Ok(poller),
            _ => Err(Errno(libc::EINVAL)),
        }
    }

    pub(super) fn watch(
        &mut self,
        poller: u64,
        operation: i32,
        descriptor: i32,
        event: u64,
    ) -> Reply {
        let poller = self.object(poller)?;
        let object = self.object(descriptor as u64)?;
        let watch = PollerWatch { poller, descriptor };
        self.kernel.objects[object].watches.retain(|other| *other != watch);
        if operation == libc::EPOLL_CTL_DEL {
            let removed = self.poller(poller)?.interests.remove(&descriptor);
            return if removed.is_some() { Ok(0) } else { fail(libc::ENOENT) };
        }
        let event: libc::epoll_event = self.memory.read(event);
        assert!(event.events as i32 & libc::EPOLLET != 0, "level-triggered epoll has no model");
        self.poller(poller)?.interests.insert(descriptor, PollerInterest { object, event });
        self.kernel.objects[object].watches.push(watch);
        self.kernel.notify(object);
        Ok(0)
    }

    pub(super) fn await_events(&mut self, poller: u64, events: u64, most: u64, ms: i32) -> Reply {
        let poller = self.object(poller)?;
        let mut count = 0;
        while count < u64::from(most as u32) {
            let state = self.poller(poller)?;
            let Some(descriptor) = state.changed.pop() else { break };
            let Some(PollerInterest { object, mut event }) =
                state.interests.get(&descriptor).copied()
            else {
                continue;
            };
            if self.kernel.objects.get(object).is_none() {
                continue;
            }
            event.events =
                (self.kernel.readiness(object) & (event.events as i32 | ALWAYS_REPORTED)) as u32;
            if event.events != 0 {
                self.memory.write(events + count * size_of_val(&event) as u64, event);
                count += 1;
            }
        }
        if count > 0 || self.has_waited(limit(ms)) {
            return Ok(count);
        }
        let waiters = &mut self.kernel.objects[poller].threads;
        if !waiters.contains(&self.thread) {
            waiters.push(self.thread);
        }
        Err(Stop::Blocked)
    }

    /// The events of poll have the values of epoll's.
    pub(super) fn poll(&mut self, entries: u64, count: u64, ms: i32) -> Reply {
        let mut ready = 0;
        let mut objects = Vec::new();
        for place in (entries..).step_by(size_of::<libc::pollfd>()).take(count as usize) {
            let mut entry: libc::pollfd = self.memory.read(place);
            let object = self.object(entry.fd as u64)?;
            entry.revents =
                self.kernel.readiness(object) as i16 & (entry.events | ALWAYS_REPORTED as i16);
            self.memory.write(place, entry);
            ready += u64::from(entry.revents != 0);
            objects.push(object);
        }
        if ready > 0 || self.has_waited(limit(ms)) {
            return Ok(ready);
        }
        for object in objects {
            self.kernel.objects[object].threads.push(self.thread);
        }
        Err(Stop::Blocked)
    }
}
