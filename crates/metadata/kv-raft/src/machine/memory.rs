//! A machine in memory, for tests and simulation. What a disk would keep is kept beside what is written: at a power
//! cut ([`MemoryPlace::power_cut`]) what was written since the last persist is there up to some batch, and not behind.
//! It can be made to fail as a disk does ([`Faults`]).

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

#[cfg(test)]
use runtime::{Entropy as _, SimEntropy};
use types::Revision;

use super::record::{APPLIED_KEY, Applied};
use super::store::{Changes, MachinePlace, MachineStore, MachineView};
use kv::{Direction, Key, KeyRange, KvError, Page, Versioned};
use kv_fjall::reader::{Cursor, Show, Shown, Stored, page};
use kv_fjall::record::{damaged, decode_value, split_value, stored_key};

/// What a key was from a batch on; `None`: absent.
struct Version {
    batch: u64,
    value: Option<Bytes>,
}

/// What is written, with what the open views still show.
#[derive(Default)]
struct Versions {
    /// Oldest first.
    keys: BTreeMap<Vec<u8>, Vec<Version>>,
    /// Batches so far.
    batch: u64,
    /// Batches that a view shows, by how many do.
    held: BTreeMap<u64, usize>,
}

impl Versions {
    fn write(&mut self, changes: &Changes) {
        self.batch += 1;
        for (key, value) in changes {
            let version =
                Version { batch: self.batch, value: value.clone().map(Bytes::from_owner) };
            let versions = self.keys.entry(key.to_vec()).or_default();
            versions.push(version);
            prune(versions, &self.held);
            if versions.is_empty() {
                self.keys.remove(&**key);
            }
        }
    }

    fn at(&self, batch: u64, key: &[u8]) -> Option<Bytes> {
        shown(self.keys.get(key)?, batch)
    }
}

fn shown(versions: &[Version], batch: u64) -> Option<Bytes> {
    versions.iter().rev().find(|version| version.batch <= batch)?.value.clone()
}

/// Drops what no view shows and what is not the newest.
fn prune(versions: &mut Vec<Version>, held: &BTreeMap<u64, usize>) {
    let ends: Vec<u64> = versions.iter().skip(1).map(|next| next.batch).collect();
    let mut ends = ends.into_iter();
    versions.retain(|version| match ends.next() {
        Some(end) => end > version.batch && held.range(version.batch..end).next().is_some(),
        None => true,
    });
    let gone = versions.iter().take_while(|version| version.value.is_none()).count();
    versions.drain(..gone);
}

/// What fails, for tests.
#[derive(Clone, Default)]
pub(crate) struct Faults {
    /// Keys whose records do not verify.
    pub(crate) unreadable: BTreeSet<Vec<u8>>,
    /// Whether batches are refused.
    pub(crate) writes: bool,
    /// Whether syncs are.
    pub(crate) persists: bool,
}

impl Faults {
    fn read(&self, key: &[u8]) -> Result<(), KvError> {
        if self.unreadable.contains(key) { Err(damaged("a block does not verify")) } else { Ok(()) }
    }

    fn call(fails: bool) -> Result<(), KvError> {
        if fails { Err(KvError::Unavailable("the disk fails".to_owned())) } else { Ok(()) }
    }
}

/// What one store holds, and what a power cut would leave of it.
#[derive(Default)]
struct Content {
    faults: Faults,
    /// Held while the disk hangs.
    gate: Arc<Mutex<()>>,
    versions: Versions,
    durable: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Written and not persisted, oldest first.
    tail: Vec<Changes>,
    /// What the last persist had behind it.
    floor: Option<u64>,
}

impl Content {
    fn settle(&mut self, batches: usize) {
        for (key, value) in self.tail.drain(..batches).flatten() {
            match value {
                Some(value) => drop(self.durable.insert(key.to_vec(), value.to_vec())),
                None => drop(self.durable.remove(&*key)),
            }
        }
    }
}

type Shared = Arc<Mutex<Content>>;

/// What is stored, for a call that takes the disk: it waits as long as that hangs.
fn on_disk(content: &Shared) -> MutexGuard<'_, Content> {
    let gate = content.lock().gate.clone();
    drop(gate.lock());
    content.lock()
}

/// Where a machine in memory is: what outlives the process that is simulated. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct MemoryPlace(Arc<Mutex<Kept>>);

#[derive(Default)]
struct Kept {
    current: Option<(u64, Shared)>,
    newest: u64,
}

impl MemoryPlace {
    /// The power fails: of what was written since the last persist, as many batches are there as the seed says. The
    /// machine that was open must not be used any more.
    #[cfg(test)]
    pub(crate) fn power_cut(&self, seed: u64) {
        let mut kept = self.0.lock();
        let Some((number, content)) = kept.current.take() else { return };
        let mut content = content.lock();
        let left = SimEntropy::new(seed).nonzero_u64() % (content.tail.len() as u64 + 1);
        content.settle(left as usize);
        let durable = std::mem::take(&mut content.durable);
        let changes = durable.iter().map(|(key, value)| (key.into(), Some(value.into())));
        let mut versions = Versions::default();
        versions.write(&changes.collect());
        let (faults, floor) = (Faults::default(), content.floor);
        let after = Content { faults, versions, durable, floor, ..Content::default() };
        kept.current = Some((number, Arc::new(Mutex::new(after))));
    }

    /// From here on the store in use fails so.
    #[cfg(test)]
    pub(crate) fn set_faults(&self, faults: Faults) {
        if let Some((_, content)) = &self.0.lock().current {
            content.lock().faults = faults;
        }
    }

    /// From here on every call to the store in use hangs, until what this gives is dropped.
    #[cfg(test)]
    pub(crate) fn hang(&self) -> std::sync::mpsc::Sender<()> {
        let (_, content) = self.0.lock().current.clone().expect("there is a store");
        let gate = content.lock().gate.clone();
        let (release, released) = std::sync::mpsc::channel();
        let (told, is_held) = std::sync::mpsc::channel();
        let holds = move || {
            let _held = gate.lock();
            let _ = told.send(());
            let _ = released.recv();
        };
        runtime::spawn_thread("hangs", holds).expect("a thread").detach();
        is_held.recv().expect("it hangs");
        release
    }

    /// What is stored under a key is something else from here on, and no batch has made it so.
    #[cfg(test)]
    pub(crate) fn tamper(&self, key: &[u8], stored: kv_fjall::Slice) {
        if let Some((_, content)) = &self.0.lock().current {
            content.lock().versions.write(&vec![(key.into(), Some(stored))]);
        }
    }
}

impl MachinePlace for MemoryPlace {
    fn open(&self) -> Result<Arc<dyn MachineStore>, KvError> {
        let mut kept = self.0.lock();
        if kept.current.is_none() {
            kept.newest += 1;
            kept.current = Some((kept.newest, Shared::default()));
        }
        let Some((number, content)) = kept.current.clone() else {
            return Err(damaged("there is no store"));
        };
        let store = MemoryStore { content, number };
        store.check_floor()?;
        Ok(Arc::new(store))
    }

    fn stage(&self) -> Result<Arc<dyn MachineStore>, KvError> {
        let mut kept = self.0.lock();
        kept.newest += 1;
        Ok(Arc::new(MemoryStore { content: Shared::default(), number: kept.newest }))
    }

    fn promote(&self, staged: &dyn MachineStore) -> Result<(), KvError> {
        let staged = staged.as_memory().ok_or_else(|| damaged("the store is none of memory"))?;
        self.0.lock().current = Some((staged.number, staged.content.clone()));
        Ok(())
    }
}

/// See [`MachineStore`].
pub(super) struct MemoryStore {
    content: Shared,
    number: u64,
}

impl MemoryStore {
    fn check_floor(&self) -> Result<(), KvError> {
        let floor = self.content.lock().floor;
        let applied = self.get(APPLIED_KEY)?.map(|bytes| Applied::decode(&bytes)).transpose()?;
        if applied.and_then(|applied| applied.index()) < floor {
            return Err(damaged("the machine lacks entries that it had made durable"));
        }
        Ok(())
    }
}

impl MachineStore for MemoryStore {
    fn write(&self, changes: Changes) -> Result<(), KvError> {
        let mut content = on_disk(&self.content);
        Faults::call(content.faults.writes)?;
        content.versions.write(&changes);
        content.tail.push(changes);
        Ok(())
    }

    fn view(&self, revision: Revision) -> Arc<dyn MachineView> {
        let mut content = self.content.lock();
        let batch = content.versions.batch;
        *content.versions.held.entry(batch).or_default() += 1;
        Arc::new(MemoryView { content: self.content.clone(), batch, revision })
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        let content = on_disk(&self.content);
        content.faults.read(key)?;
        Ok(content.versions.at(content.versions.batch, key).map(|value| value.to_vec()))
    }

    fn persist(&self, applied: &Applied) -> Result<(), KvError> {
        let mut content = on_disk(&self.content);
        Faults::call(content.faults.persists)?;
        let batches = content.tail.len();
        content.settle(batches);
        content.floor = content.floor.max(applied.index());
        Ok(())
    }

    fn disk_bytes(&self) -> u64 {
        let content = self.content.lock();
        let newest = |versions: &Vec<Version>| versions.last()?.value.as_ref().map(Bytes::len);
        let keys = content.versions.keys.iter();
        keys.map(|(key, versions)| (key.len() + newest(versions).unwrap_or(0)) as u64).sum()
    }

    fn number(&self) -> u64 {
        self.number
    }

    fn retire(&self, _retired: bool) {}

    fn as_memory(&self) -> Option<&MemoryStore> {
        Some(self)
    }
}

struct MemoryView {
    content: Shared,
    batch: u64,
    revision: Revision,
}

impl Drop for MemoryView {
    fn drop(&mut self) {
        let held = &mut self.content.lock().versions.held;
        if let Some(count) = held.get_mut(&self.batch) {
            *count -= 1;
            if *count == 0 {
                held.remove(&self.batch);
            }
        }
    }
}

impl MemoryView {
    /// The entries of a range, in either direction, as long as `show` says so.
    fn each(
        &self,
        range: (Bound<&[u8]>, Bound<&[u8]>),
        direction: Direction,
        show: &mut dyn FnMut(&[u8], Bytes) -> ControlFlow<()>,
    ) -> Result<(), KvError> {
        let content = on_disk(&self.content);
        let mut keys = content.versions.keys.range::<[u8], _>(range);
        loop {
            let next = match direction {
                Direction::Forward => keys.next(),
                Direction::Backward => keys.next_back(),
            };
            let Some((key, versions)) = next else { return Ok(()) };
            let Some(value) = shown(versions, self.batch) else { continue };
            content.faults.read(key)?;
            if show(key, value).is_break() {
                return Ok(());
            }
        }
    }

    /// At most so many entries of a range.
    fn some(
        &self,
        range: &KeyRange,
        direction: Direction,
        limit: usize,
    ) -> Vec<Result<(Vec<u8>, Bytes), KvError>> {
        let mut found = Vec::new();
        let bounds =
            (Bound::Included(range.start().as_bytes()), Bound::Excluded(range.end().as_bytes()));
        let read = self.each(bounds, direction, &mut |key, value| {
            if found.len() >= limit {
                return ControlFlow::Break(());
            }
            found.push(Ok((key.to_vec(), value)));
            ControlFlow::Continue(())
        });
        found.extend(read.err().map(Err));
        found
    }

    fn stored(&self, key: &Key) -> Result<Option<Bytes>, KvError> {
        let content = on_disk(&self.content);
        content.faults.read(key.as_bytes())?;
        Ok(content.versions.at(self.batch, key.as_bytes()))
    }
}

impl Shown for MemoryView {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.stored(key)?.map(|stored| decode_value(&stored)).transpose()
    }

    fn scan(&self, range: &KeyRange, limit: usize, direction: Direction) -> Result<Page, KvError> {
        page(self.some(range, direction, limit.saturating_add(1)).into_iter(), limit)
    }

    fn cursor(&self, range: &KeyRange) -> Box<dyn Cursor> {
        Box::new(Entries(self.some(range, Direction::Forward, usize::MAX).into_iter().peekable()))
    }
}

type Entry = Result<(Vec<u8>, Bytes), KvError>;

/// See [`Cursor`].
struct Entries(Peekable<std::vec::IntoIter<Entry>>);

impl Cursor for Entries {
    fn next(&mut self) -> Option<Result<Stored, KvError>> {
        let entry = self.0.next()?;
        Some(entry.map(|(key, stored)| (key.into(), stored.to_vec().into())))
    }

    fn seek(&mut self, rest: KeyRange) {
        let is_before =
            |entry: &Entry| entry.as_ref().is_ok_and(|(key, _)| **key < *rest.start().as_bytes());
        while self.0.next_if(is_before).is_some() {}
    }
}

impl MachineView for MemoryView {
    fn peek(&self, key: &Key, limit: usize) -> Result<Option<(Revision, Option<Bytes>)>, KvError> {
        let Some(stored) = self.stored(key)? else { return Ok(None) };
        let (revision, value) = split_value(&stored)?;
        let short = value.len() <= limit;
        Ok(Some((revision, short.then(|| Bytes::copy_from_slice(value)))))
    }

    fn keys<'a>(&'a self, range: &KeyRange) -> Box<dyn Iterator<Item = Result<Key, KvError>> + 'a> {
        let found = self.some(range, Direction::Forward, usize::MAX);
        Box::new(found.into_iter().map(|entry| stored_key(&entry?.0)))
    }

    fn walk(&self, start: &[u8], show: Show<'_>) -> Result<(), KvError> {
        let range = (Bound::Included(start), Bound::Unbounded);
        self.each(range, Direction::Forward, &mut |key, value| show(key, &value))
    }
}
