//! Views of a store at one revision, and snapshots, which give a view a bounded life.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kv::engine::PAGE_BYTES;
use kv::{Direction, Entry, Key, KeyRange, KvError, Page, Reader, Step, Versioned};
use parking_lot::Mutex;
use runtime::Clock;
use types::{Revision, limits};

use super::reads::{Extent, ReadPool};
use crate::Slice;
use crate::record::{decode_value, stored_key};

/// What a visit calls.
pub type Visitor<'a> = &'a mut (dyn for<'b> FnMut(&'b [u8], &'b [u8], Revision) -> Step + Send);

/// What is shown keys in order, with what is stored under them, as long as it says so.
pub type Show<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// A key, and what is stored under it.
pub type Stored = (Slice, Slice);

/// What is stored, as of one revision: the blocking twin of [`Reader`].
pub trait Shown: Send + Sync + 'static {
    /// That revision.
    fn revision(&self) -> Revision;

    /// See [`Reader::get`].
    fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError>;

    /// The result of [`Self::get`] if it is in memory. Never blocks, so an async task may call it.
    fn cached(&self, _key: &Key) -> Option<Option<Versioned>> {
        None
    }

    /// [`Self::cached`] for each key; `None` if any key misses.
    fn all_cached(&self, keys: &[Key]) -> Option<Vec<Option<Versioned>>> {
        keys.iter().map(|key| self.cached(key)).collect()
    }

    /// See [`Reader::scan`].
    fn scan(&self, range: &KeyRange, limit: usize, direction: Direction) -> Result<Page, KvError>;

    /// The entries of a range. Reads nothing yet.
    fn cursor(&self, range: &KeyRange) -> Box<dyn Cursor>;
}

/// Iterates over entries in ascending order.
pub trait Cursor: Send {
    /// Reads the next entry.
    fn next(&mut self) -> Option<Result<Stored, KvError>>;

    /// Continues with `rest`, which lies ahead. Does not block.
    fn seek(&mut self, rest: KeyRange);
}

/// The page that the first of these stored entries make.
pub fn page<K: AsRef<[u8]>, V: AsRef<[u8]>>(
    items: impl Iterator<Item = Result<(K, V), KvError>>,
    limit: usize,
) -> Result<Page, KvError> {
    let limit = limit.clamp(1, limits::KV_SCAN_MAX_ENTRIES);
    let mut page = Page::default();
    let mut bytes = 0;
    for item in items {
        if page.entries.len() >= limit || bytes >= PAGE_BYTES {
            page.more = true;
            break;
        }
        let (key, stored) = item?;
        let Versioned { value, revision } = decode_value(stored.as_ref())?;
        bytes += value.len();
        page.entries.push(Entry { key: stored_key(key.as_ref())?, value, revision });
    }
    Ok(page)
}

/// A snapshot's view, until it expires.
struct Slot<V: ?Sized> {
    view: Mutex<Option<Arc<V>>>,
    /// On the monotonic clock.
    deadline: Duration,
}

/// By deadline, and by a number that tells those of one deadline apart.
type SlotKey = (Duration, u64);
type Slots<V> = Mutex<BTreeMap<SlotKey, Weak<Slot<V>>>>;

/// All open snapshots.
pub struct Snapshots<V: ?Sized> {
    slots: Arc<Slots<V>>,
    opened: AtomicU64,
    reads: ReadPool,
}

impl<V: ?Sized> Snapshots<V> {
    /// An empty set whose snapshots read through `reads`.
    pub fn new(reads: ReadPool) -> Self {
        Self { slots: Arc::default(), opened: AtomicU64::new(0), reads }
    }
}

impl<V: Shown + ?Sized> Snapshots<V> {
    /// A reader of `view` that lives as long as said.
    pub fn open(&self, view: Arc<V>, clock: Arc<dyn Clock>, life: Duration) -> SnapshotReader<V> {
        let now = clock.monotonic();
        self.expire(now);
        let revision = view.revision();
        let slot = Arc::new(Slot { view: Mutex::new(Some(view)), deadline: now + life });
        let key = (slot.deadline, self.opened.fetch_add(1, Ordering::Relaxed));
        self.slots.lock().insert(key, Arc::downgrade(&slot));
        let (slots, reads) = (self.slots.clone(), self.reads.clone());
        SnapshotReader { slots, key, slot, clock, revision, reads }
    }

    /// Lets go of what has expired, whether or not its reader still exists.
    pub fn expire(&self, now: Duration) {
        let mut gone = Vec::new();
        {
            let mut slots = self.slots.lock();
            while let Some(oldest) = slots.first_entry()
                && oldest.key().0 <= now
            {
                gone.extend(oldest.remove().upgrade());
            }
        }
        gone.iter().for_each(|slot| slot.clear());
    }

    /// Lets go of all.
    pub fn clear(&self) {
        let slots = std::mem::take(&mut *self.slots.lock());
        slots.into_values().filter_map(|slot| slot.upgrade()).for_each(|slot| slot.clear());
    }
}

impl<V: ?Sized> Slot<V> {
    /// Lets go of the view. With the last one files may be closed and removed: nothing is locked meanwhile.
    fn clear(&self) {
        let view = self.view.lock().take();
        drop(view);
    }
}

/// See [`Reader`].
pub struct SnapshotReader<V: ?Sized> {
    slots: Arc<Slots<V>>,
    key: SlotKey,
    slot: Arc<Slot<V>>,
    clock: Arc<dyn Clock>,
    revision: Revision,
    reads: ReadPool,
}

impl<V: ?Sized> Drop for SnapshotReader<V> {
    fn drop(&mut self) {
        self.slots.lock().remove(&self.key);
    }
}

impl<V: Shown + ?Sized> SnapshotReader<V> {
    /// What it reads, as long as it has not expired.
    pub fn view(&self) -> Result<Arc<V>, KvError> {
        if self.clock.monotonic() >= self.slot.deadline {
            self.slot.clear();
        }
        self.slot.view.lock().clone().ok_or(KvError::SnapshotExpired)
    }
}

#[async_trait::async_trait]
impl<V: Shown + ?Sized> Reader for SnapshotReader<V> {
    fn revision(&self) -> Revision {
        self.revision
    }

    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        let view = self.view()?;
        if let Some(found) = view.cached(key) {
            return Ok(found);
        }
        let key = key.clone();
        self.reads.read(Extent::Keys, move || view.get(&key)).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        let view = self.view()?;
        if let Some(found) = view.all_cached(keys) {
            return Ok(found);
        }
        let keys = keys.to_vec();
        self.reads.read(Extent::Keys, move || keys.iter().map(|key| view.get(key)).collect()).await
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        let (view, range) = (self.view()?, range.clone());
        self.reads.read(Extent::Range, move || view.scan(&range, limit, direction)).await
    }

    async fn visit(
        &self,
        range: &KeyRange,
        visitor: &mut (dyn for<'a> FnMut(&'a [u8], &'a [u8], Revision) -> Step + Send),
    ) -> Result<(), KvError> {
        let view = self.view()?;
        self.reads.visit(&*view, range, visitor).await
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;

    use super::*;

    /// A view that says, when it goes, whether the slots are locked.
    struct Watched {
        slots: Arc<Slots<Self>>,
        told: std::sync::mpsc::Sender<bool>,
    }

    impl Drop for Watched {
        fn drop(&mut self) {
            let _ = self.told.send(self.slots.is_locked());
        }
    }

    impl Shown for Watched {
        fn revision(&self) -> Revision {
            Revision(1)
        }

        fn get(&self, _: &Key) -> Result<Option<Versioned>, KvError> {
            Ok(None)
        }

        fn scan(&self, _: &KeyRange, _: usize, _: Direction) -> Result<Page, KvError> {
            Ok(Page::default())
        }

        fn cursor(&self, _: &KeyRange) -> Box<dyn Cursor> {
            unreachable!("nothing is visited")
        }
    }

    #[test]
    fn a_snapshot_goes_with_its_reader_or_its_time_and_nothing_is_locked_meanwhile() {
        let (told, gone) = std::sync::mpsc::channel();
        let clock = Arc::new(SimClock::default());
        let snapshots = Snapshots::<Watched>::new(ReadPool::new(clock.clone()));
        let open = |life: u64| {
            let view = Watched { slots: snapshots.slots.clone(), told: told.clone() };
            snapshots.open(Arc::new(view), clock.clone(), Duration::from_secs(life))
        };
        let (long, short, other) = (open(100), open(10), open(20));
        let key = Key::control("/k").expect("a key");
        assert_eq!(snapshots.slots.lock().len(), 3);
        drop(open(50));
        assert_eq!(gone.try_iter().collect::<Vec<_>>(), [false], "it went with its reader");
        assert_eq!(snapshots.slots.lock().len(), 3);
        clock.advance(Duration::from_secs(10));
        snapshots.expire(clock.monotonic());
        assert_eq!(gone.try_iter().collect::<Vec<_>>(), [false], "its time was over");
        assert!(matches!(short.view().map(drop), Err(KvError::SnapshotExpired)));
        clock.advance(Duration::from_secs(10));
        assert!(matches!(other.view().map(drop), Err(KvError::SnapshotExpired)));
        assert_eq!(gone.try_iter().collect::<Vec<_>>(), [false], "its reader saw the time");
        assert!(long.view().expect("lives").get(&key).expect("reads").is_none());
        snapshots.clear();
        assert_eq!(gone.try_iter().collect::<Vec<_>>(), [false], "all went");
        drop((long, short, other));
        assert!(snapshots.slots.lock().is_empty());
        assert!(gone.try_recv().is_err());
    }
}
