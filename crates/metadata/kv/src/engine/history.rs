//! The newest changes, kept in memory for watchers; bounded by [`HISTORY_EVENTS`] and [`HISTORY_BYTES`].

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;
use types::Revision;

use crate::{Event, Key, KvError, Watcher};

/// Most events kept.
const HISTORY_EVENTS: usize = 65_536;
/// Most bytes of keys and values kept.
const HISTORY_BYTES: usize = 8 << 20;
/// A watcher's page ends with the revision that reaches this many events.
const PAGE_EVENTS: usize = 1024;

/// All changes of one revision, in key order.
pub struct Change {
    /// The revision of the batch.
    pub revision: Revision,
    /// Its changes, in key order.
    pub events: Vec<Event>,
}

impl Change {
    fn bytes(&self) -> usize {
        let value = |event: &Event| event.value.as_ref().map_or(0, |value| value.len());
        self.events.iter().map(|event| event.key.as_bytes().len() + value(event)).sum()
    }
}

struct Ring {
    changes: VecDeque<Change>,
    events: usize,
    bytes: usize,
    /// All changes behind this revision are here.
    floor: Revision,
    newest: Revision,
    is_closed: bool,
    watchers: Vec<Weak<WatcherPlace>>,
}

/// Where one watcher stands.
struct WatcherPlace {
    prefix: Key,
    /// It has got all events up to this revision. Changes only under the lock of the [`Ring`].
    reached: AtomicU64,
    bell: Notify,
}

impl WatcherPlace {
    fn reached(&self) -> Revision {
        Revision(self.reached.load(Ordering::Relaxed))
    }

    fn advance(&self, revision: Revision) {
        self.reached.fetch_max(revision.0, Ordering::Relaxed);
    }

    fn events_in<'a>(&self, change: &'a Change) -> impl Iterator<Item = &'a Event> {
        let prefix = self.prefix.as_bytes();
        change.events.iter().filter(move |event| event.key.as_bytes().starts_with(prefix))
    }
}

impl Ring {
    fn watchers(&self) -> impl Iterator<Item = Arc<WatcherPlace>> {
        self.watchers.iter().filter_map(Weak::upgrade)
    }

    fn wake_all(&self) {
        self.watchers().for_each(|watcher| watcher.bell.notify_one());
    }

    /// The next events of `watcher`, which moves past them.
    fn read(&self, watcher: &WatcherPlace) -> Result<Vec<Event>, KvError> {
        let after = watcher.reached();
        if after < self.floor {
            return Err(KvError::Compacted(self.floor));
        }
        let mut found = Vec::new();
        let first = self.changes.partition_point(|change| change.revision <= after);
        for change in self.changes.iter().skip(first) {
            found.extend(watcher.events_in(change).cloned());
            if found.len() >= PAGE_EVENTS {
                watcher.advance(change.revision);
                return Ok(found);
            }
        }
        watcher.advance(self.newest);
        Ok(found)
    }
}

/// The ring and its watchers.
pub struct History {
    ring: Mutex<Ring>,
}

impl History {
    /// Empty, from `newest` on.
    pub fn new(newest: Revision) -> Arc<Self> {
        let ring = Ring {
            changes: VecDeque::new(),
            events: 0,
            bytes: 0,
            floor: newest,
            newest,
            is_closed: false,
            watchers: Vec::new(),
        };
        Arc::new(Self { ring: Mutex::new(ring) })
    }

    /// Adds changes, oldest first, and drops the oldest of all beyond the bounds.
    pub fn push(&self, changes: Vec<Change>) {
        let Some(newest) = changes.last().map(|change| change.revision) else { return };
        let mut ring = self.ring.lock();
        // Most commits concern no watcher. Its task would be woken just ahead of the commit's caller, and delay that.
        for watcher in ring.watchers() {
            let is_concerned = changes.iter().any(|it| watcher.events_in(it).next().is_some());
            if is_concerned || watcher.reached() < ring.newest {
                watcher.bell.notify_one();
            } else {
                watcher.advance(newest);
            }
        }
        for change in changes {
            // Batches without writes have nothing to show, and would not count towards the bounds.
            if change.events.is_empty() {
                continue;
            }
            ring.events += change.events.len();
            ring.bytes += change.bytes();
            ring.changes.push_back(change);
        }
        while ring.events > HISTORY_EVENTS || ring.bytes > HISTORY_BYTES {
            let Some(oldest) = ring.changes.pop_front() else { break };
            ring.events -= oldest.events.len();
            ring.bytes -= oldest.bytes();
            ring.floor = oldest.revision;
        }
        ring.newest = newest;
    }

    /// Forgets all: the store was filled and now stands at `newest`. Watchers of before are told so.
    pub fn restart(&self, newest: Revision) {
        let mut ring = self.ring.lock();
        ring.changes.clear();
        (ring.events, ring.bytes) = (0, 0);
        (ring.floor, ring.newest) = (newest, newest);
        ring.wake_all();
    }

    /// The revision that it stands at.
    pub fn newest(&self) -> Revision {
        self.ring.lock().newest
    }

    /// Tells all watchers that no more will come.
    pub fn close(&self) {
        let mut ring = self.ring.lock();
        ring.is_closed = true;
        ring.wake_all();
    }

    /// A watcher of what lies under `prefix` behind `after`.
    pub fn watch(
        self: &Arc<Self>,
        prefix: &Key,
        after: Revision,
    ) -> Result<HistoryWatcher, KvError> {
        let mut ring = self.ring.lock();
        if after < ring.floor {
            return Err(KvError::Compacted(ring.floor));
        }
        let reached = AtomicU64::new(after.0);
        let place = Arc::new(WatcherPlace { prefix: prefix.clone(), reached, bell: Notify::new() });
        ring.watchers.retain(|watcher| watcher.strong_count() > 0);
        ring.watchers.push(Arc::downgrade(&place));
        Ok(HistoryWatcher { history: self.clone(), place })
    }
}

/// See [`Watcher`].
pub struct HistoryWatcher {
    history: Arc<History>,
    place: Arc<WatcherPlace>,
}

impl HistoryWatcher {
    /// Up to which revision it has given all that there is.
    pub fn reached(&self) -> Revision {
        self.place.reached()
    }
}

#[async_trait::async_trait]
impl Watcher for HistoryWatcher {
    async fn next(&mut self) -> Result<ControlFlow<(), Vec<Event>>, KvError> {
        loop {
            {
                let ring = self.history.ring.lock();
                let events = ring.read(&self.place)?;
                if !events.is_empty() {
                    return Ok(ControlFlow::Continue(events));
                }
                if ring.is_closed {
                    return Ok(ControlFlow::Break(()));
                }
            }
            // A bell that rang meanwhile is remembered.
            self.place.bell.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Wake, Waker};

    use bytes::Bytes;

    use super::*;

    #[derive(Default)]
    struct WakeCount(AtomicU64);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn change(revision: u64, path: &str, value_len: usize) -> Change {
        let event = Event {
            key: Key::control(path).expect("a key"),
            value: Some(Bytes::from(vec![0; value_len])),
            revision: Revision(revision),
        };
        Change { revision: Revision(revision), events: vec![event] }
    }

    #[tokio::test]
    async fn a_watcher_that_falls_behind_is_told_so() {
        let history = History::new(Revision(4));
        let prefix = Key::control("/a").expect("a key");
        assert!(matches!(
            history.watch(&prefix, Revision(3)),
            Err(KvError::Compacted(Revision(4)))
        ));
        let mut watcher = history.watch(&prefix, Revision(4)).expect("is kept");
        history.push(vec![change(5, "/a1", 1), change(6, "/b", 1)]);
        let ControlFlow::Continue(events) = watcher.next().await.expect("events") else {
            panic!("still open")
        };
        assert_eq!(events.len(), 1);
        history.push((7..=26).map(|n| change(n, "/a2", HISTORY_BYTES / 10)).collect());
        assert!(matches!(watcher.next().await, Err(KvError::Compacted(_))));
        history.close();
        let mut late = history.watch(&prefix, Revision(26)).expect("is kept");
        assert!(matches!(late.next().await, Ok(ControlFlow::Break(()))));
    }

    #[test]
    fn changes_of_other_keys_neither_wake_a_watcher_nor_leave_it_behind() {
        let history = History::new(Revision(0));
        let prefix = Key::control("/a").expect("a key");
        let mut watcher = history.watch(&prefix, Revision(0)).expect("is kept");
        let wakes = Arc::new(WakeCount::default());
        let waker = Waker::from(wakes.clone());
        let mut context = Context::from_waker(&waker);
        let mut next = watcher.next();
        assert!(next.as_mut().poll(&mut context).is_pending());
        (1..=20).for_each(|n| history.push(vec![change(n, "/b", HISTORY_BYTES / 10)]));
        assert_eq!(wakes.0.load(Ordering::Relaxed), 0);

        history.push(vec![change(21, "/b", 1), change(22, "/a", 1)]);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        // This one must not move it past the event that it has not read.
        history.push(vec![change(23, "/b", 1)]);
        let Poll::Ready(Ok(ControlFlow::Continue(events))) = next.as_mut().poll(&mut context)
        else {
            panic!("no events")
        };
        assert_eq!(events.iter().map(|event| event.revision).collect::<Vec<_>>(), [Revision(22)]);
        drop(next);
        assert_eq!(watcher.reached(), Revision(23));
    }
}
