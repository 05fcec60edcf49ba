//! A machine on a disk: a database of fjall with one keyspace, in which the machine's own records stand beside the
//! data, so that what a power cut leaves of unsynced batches is a prefix of them: of two keyspaces one could have been
//! written out without the other.
//!
//! **Files** in the replica's directory: `current`, which names the machine in use (`{"v":1,"machine":K}`) and is
//! replaced by a rename; `machine-K/fjall`, the library's files; `machine-K/persisted`, how far that machine was synced:
//! two slots of 4 KiB written in turn, each `UCPF`, version (4 bytes: 1), number of the write (8), log index plus one
//! (8, 0: none), and the xxh3-64 of these 24 bytes (8); the valid one with the higher number counts.
//!
//! Batches bypass the library's journal, because the raft log has them already. They become durable when their memtable
//! becomes a table; memtables are flushed in order and never end in the middle of a batch. A comparison with `persisted`
//! finds a machine that lacks what was durable.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use kv::engine::{Base as _, Headroom};
use kv::{Direction, Key, KeyRange, KvError, Page, Versioned};
use kv_fjall::reader::{Cursor, Show, Shown};
use kv_fjall::record::damaged;
use kv_fjall::{Durability, IfAbsent, Library, Settings, Space, View};
use parking_lot::Mutex;
use runtime::disk::{Disk, File};
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;
use types::Revision;

use super::record::{APPLIED_KEY, Applied};
use super::store::{Changes, MachinePlace, MachineStore, MachineView};

const CURRENT: &str = "current";
const CURRENT_NEW: &str = "current.new";
const CURRENT_VERSION: u32 = 1;
const MACHINE: &str = "machine-";
const LIBRARY: &str = "fjall";
const PERSISTED: &str = "persisted";
const SLOT_BYTES: u64 = 4096;
const MARK_LEN: usize = 32;
const MARK_MAGIC: [u8; 8] = *b"UCPF\0\0\0\x01";

/// How machines on a disk are opened.
#[derive(Clone, Debug)]
pub(super) struct DiskSettings {
    /// Memory for cached blocks, in bytes.
    pub(super) cache_bytes: u64,
    /// Size at which a memtable is written out, in bytes.
    pub(super) memtable_bytes: u64,
    /// Threads that write tables out and merge them.
    pub(super) threads: usize,
    /// Size of the tables of a machine that is made now, in bytes.
    pub(super) table_bytes: u64,
}

/// See [`MachinePlace`].
pub(super) struct DiskPlace {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) settings: DiskSettings,
}

fn failed(what: &str, path: &Path, error: &io::Error) -> KvError {
    let text = format!("cannot {what} {}: {error}", path.display());
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => KvError::Full(text),
        _ => KvError::Unavailable(text),
    }
}

/// Of `current`, what every version of it has.
#[derive(Deserialize)]
struct Version {
    v: u32,
}

/// The content of `current`.
#[derive(Serialize, Deserialize)]
struct Current {
    v: u32,
    machine: u64,
}

impl DiskPlace {
    fn machine(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{MACHINE}{number}"))
    }

    /// The number of the machine in use.
    fn current(&self) -> Result<Option<u64>, KvError> {
        let path = self.dir.join(CURRENT);
        let unreadable = |e: io::Error| failed("read", &path, &e);
        if !self.disk.exists(&path).map_err(unreadable)? {
            return Ok(None);
        }
        let file = self.disk.open(&path, false).map_err(unreadable)?;
        let mut bytes = vec![0; file.len().map_err(unreadable)?.min(SLOT_BYTES) as usize];
        file.read_exact_at(&mut bytes, 0).map_err(unreadable)?;
        let broken =
            |e: serde_json::Error| damaged(&format!("{} does not parse: {e}", path.display()));
        let Version { v } = serde_json::from_slice(&bytes).map_err(broken)?;
        // Nothing is wrong with it, and nothing of it is changed.
        if v > CURRENT_VERSION {
            return Err(KvError::Unavailable(format!(
                "{} is of version {v}, and this program knows only {CURRENT_VERSION}; use the newer program",
                path.display(),
            )));
        }
        let current: Current = serde_json::from_slice(&bytes).map_err(broken)?;
        Ok(Some(current.machine))
    }

    fn name_current(&self, number: u64) -> io::Result<()> {
        let (path, new) = (self.dir.join(CURRENT), self.dir.join(CURRENT_NEW));
        if self.disk.exists(&new)? {
            self.disk.remove(&new)?;
        }
        let mut text = serde_json::to_vec(&Current { v: CURRENT_VERSION, machine: number })?;
        text.push(b'\n');
        let file = self.disk.create(&new)?;
        file.write_at(&[IoSlice::new(&text)], 0)?;
        file.sync()?;
        self.disk.rename(&new, &path)?;
        self.disk.sync_dir(&self.dir)
    }

    /// Numbers of all machines that have a directory.
    fn numbers(&self) -> io::Result<Vec<u64>> {
        let number = |name: &str| name.strip_prefix(MACHINE)?.parse().ok();
        let entries = self.disk.list(&self.dir)?;
        Ok(entries.iter().filter_map(|entry| number(&entry.name)).collect())
    }

    fn remove_others(&self, current: Option<u64>) -> Result<(), KvError> {
        let gone = |e: io::Error| failed("clean up", &self.dir, &e);
        for number in self.numbers().map_err(gone)? {
            if Some(number) != current {
                remove_tree(&*self.disk, &self.machine(number)).map_err(gone)?;
            }
        }
        let new = self.dir.join(CURRENT_NEW);
        if self.disk.exists(&new).map_err(gone)? {
            self.disk.remove(&new).map_err(gone)?;
        }
        Ok(())
    }

    /// Refuses a replica in which something is missing: what is not there would be made anew, and empty. Changes
    /// nothing.
    fn check(&self, current: Option<u64>) -> Result<(), KvError> {
        let unreadable = |e: io::Error| failed("look at", &self.dir, &e);
        let refused = |what: String| {
            Err(damaged(&format!("{what} in {}; nothing was changed", self.dir.display())))
        };
        let numbers = self.numbers().map_err(unreadable)?;
        let Some(current) = current else {
            // Before the first machine is named it holds nothing that is durable, and there is no other.
            for number in numbers {
                let mark = Mark::read(&*self.disk, &self.machine(number)).map_err(unreadable)?;
                if number > 1 || mark.is_some_and(|mark| mark.floor.is_some()) {
                    return refused(format!("{MACHINE}{number} is there and {CURRENT} is missing"));
                }
            }
            return Ok(());
        };
        if !numbers.contains(&current) {
            return refused(format!("{CURRENT} names {MACHINE}{current}, which is missing"));
        }
        if !self.disk.exists(&self.machine(current).join(LIBRARY)).map_err(unreadable)? {
            return refused(format!("{MACHINE}{current}/{LIBRARY} is missing"));
        }
        // A machine is marked before it is named.
        match Mark::read(&*self.disk, &self.machine(current)).map_err(unreadable)? {
            Some(Mark { write: 1.., .. }) => Ok(()),
            Some(_) => refused(format!("{MACHINE}{current}/{PERSISTED} does not verify")),
            None => refused(format!("{MACHINE}{current}/{PERSISTED} is missing")),
        }
    }

    fn open_machine(&self, number: u64, if_absent: IfAbsent) -> Result<Arc<DiskStore>, KvError> {
        let dir = self.machine(number);
        let broken = |e: io::Error| failed("open", &dir, &e);
        let mark = match if_absent {
            IfAbsent::Create => {
                self.disk.create_dir_all(&dir).map_err(broken)?;
                Mark::open(&*self.disk, &dir).map_err(broken)?
            }
            IfAbsent::Refuse => {
                let mark = Mark::read(&*self.disk, &dir).map_err(broken)?;
                mark.ok_or_else(|| broken(io::ErrorKind::NotFound.into()))?
            }
        };
        let settings = Settings {
            if_absent,
            cache_bytes: self.settings.cache_bytes,
            threads: self.settings.threads,
            durability: Durability::OnPersist,
            keyspaces: &[("state", self.settings.memtable_bytes)],
            table_bytes: self.settings.table_bytes,
        };
        let (library, spaces) = Library::open(&self.disk, &dir.join(LIBRARY), &settings)?;
        let [space] = <[Space; 1]>::try_from(spaces)
            .map_err(|_| damaged("the library does not give what it was asked for"))?;
        let floor = mark.floor;
        let files =
            Arc::new(Files { disk: self.disk.clone(), dir, retired: AtomicBool::new(false) });
        let store = DiskStore { library, space, mark: Mutex::new(mark), number, files };
        let applied = store.get(APPLIED_KEY)?.map(|bytes| Applied::decode(&bytes)).transpose()?;
        let index = applied.and_then(|applied| applied.index());
        if index < floor {
            return Err(damaged(&format!(
                "{} ends with log entry {}, and entry {} was durable in it",
                store.files.dir.display(),
                index.map_or("none".to_owned(), |index| index.to_string()),
                floor.unwrap_or(0)
            )));
        }
        Ok(Arc::new(store))
    }
}

impl MachinePlace for DiskPlace {
    fn open(&self) -> Result<Arc<dyn MachineStore>, KvError> {
        let current = self.current()?;
        self.check(current)?;
        self.remove_others(current)?;
        if let Some(number) = current {
            return Ok(self.open_machine(number, IfAbsent::Refuse)?);
        }
        let first = self.stage()?;
        first.persist(&Applied::default())?;
        self.promote(&*first)?;
        Ok(first)
    }

    fn stage(&self) -> Result<Arc<dyn MachineStore>, KvError> {
        let numbers = self.numbers().map_err(|e| failed("list", &self.dir, &e))?;
        let number = numbers.into_iter().max().unwrap_or(0) + 1;
        let store = self.open_machine(number, IfAbsent::Create)?;
        store.retire(true);
        Ok(store)
    }

    fn promote(&self, staged: &dyn MachineStore) -> Result<(), KvError> {
        // First: when naming it fails, nobody can say which of the two is named, and the next open removes the other.
        staged.retire(false);
        self.name_current(staged.number())
            .map_err(|e| failed("name the machine in use in", &self.dir, &e))
    }
}

/// Removes a directory and all that is in it.
pub(in super::super) fn remove_tree(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    for entry in disk.list(dir)? {
        let path = dir.join(&entry.name);
        if entry.is_dir { remove_tree(disk, &path)? } else { disk.remove(&path)? }
    }
    disk.remove_dir(dir)
}

/// A machine's directory; removed with the last who uses it, once it is retired.
struct Files {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    retired: AtomicBool,
}

impl Drop for Files {
    fn drop(&mut self) {
        if !self.retired.load(Ordering::Relaxed) {
            return;
        }
        if let Err(error) = runtime::off_the_runtime(|| remove_tree(&*self.disk, &self.dir)) {
            // The next open tries again.
            tracing::debug!(dir = %self.dir.display(), %error, "a replaced machine is not removed");
        }
    }
}

/// The file that says how far the machine was synced.
struct Mark {
    file: Box<dyn File>,
    write: u64,
    floor: Option<u64>,
}

impl Mark {
    /// Opens it, or makes one that says nothing.
    fn open(disk: &dyn Disk, dir: &Path) -> io::Result<Self> {
        if let Some(mark) = Self::read(disk, dir)? {
            return Ok(mark);
        }
        let file = disk.create(&dir.join(PERSISTED))?;
        file.sync()?;
        disk.sync_dir(dir)?;
        Ok(Self { file, write: 0, floor: None })
    }

    /// Opens it; `None` when there is none.
    fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Self>> {
        let path = dir.join(PERSISTED);
        if !disk.exists(&path)? {
            return Ok(None);
        }
        let file = disk.open(&path, true)?;
        let mut newest = (0, None);
        for slot in 0..2 {
            let mut bytes = [0; MARK_LEN];
            match file.read_exact_at(&mut bytes, slot * SLOT_BYTES) {
                Ok(()) => newest = newest.max(Self::decode(&bytes).unwrap_or_default()),
                Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => {}
                Err(e) => return Err(e),
            }
        }
        let (write, floor) = newest;
        Ok(Some(Self { file, write, floor }))
    }

    fn set(&mut self, floor: Option<u64>) -> io::Result<()> {
        let bytes = Self::encode(self.write + 1, floor);
        self.file.write_at(&[IoSlice::new(&bytes)], (self.write + 1) % 2 * SLOT_BYTES)?;
        self.file.sync()?;
        (self.write, self.floor) = (self.write + 1, floor);
        Ok(())
    }

    fn encode(write: u64, floor: Option<u64>) -> [u8; MARK_LEN] {
        let mut bytes = [0; MARK_LEN];
        bytes[..8].copy_from_slice(&MARK_MAGIC);
        bytes[8..16].copy_from_slice(&write.to_be_bytes());
        bytes[16..24].copy_from_slice(&floor.map_or(0, |index| index + 1).to_be_bytes());
        let sum = XxHash3_64::oneshot(&bytes[..24]);
        bytes[24..].copy_from_slice(&sum.to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8; MARK_LEN]) -> Option<(u64, Option<u64>)> {
        let number = |at: usize| {
            let slice = bytes.get(at..at + 8)?;
            slice.try_into().ok().map(u64::from_be_bytes)
        };
        if bytes[..8] != MARK_MAGIC || number(24)? != XxHash3_64::oneshot(&bytes[..24]) {
            return None;
        }
        Some((number(8)?, number(16)?.checked_sub(1)))
    }
}

/// See [`MachineStore`]. The library goes before its files.
pub(super) struct DiskStore {
    space: Space,
    library: Library,
    mark: Mutex<Mark>,
    number: u64,
    files: Arc<Files>,
}

impl MachineStore for DiskStore {
    fn write(&self, changes: Changes) -> Result<(), KvError> {
        let mut batch = self.library.batch();
        batch.reserve(changes.len());
        for (key, value) in changes {
            match value {
                Some(value) => batch.insert(&self.space, key, value),
                None => batch.remove(&self.space, key),
            }
        }
        batch.commit()
    }

    fn view(&self, revision: Revision) -> Arc<dyn MachineView> {
        let view = self.library.view(&self.space, revision);
        Arc::new(DiskView { view, _files: self.files.clone() })
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.space.get(key)
    }

    fn persist(&self, applied: &Applied) -> Result<(), KvError> {
        let mut mark = self.mark.lock();
        self.library.persist()?;
        if mark.write == 0 || mark.floor < applied.index() {
            mark.set(applied.index()).map_err(|e| failed("mark as synced", &self.files.dir, &e))?;
        }
        Ok(())
    }

    fn disk_bytes(&self) -> u64 {
        self.library.disk_bytes().unwrap_or(0)
    }

    fn spare_bytes(&self) -> u64 {
        self.library.spare_bytes()
    }

    fn reclaim(&self, headroom: Headroom, refresh: &dyn Fn()) -> Result<(), KvError> {
        self.library.reclaim(headroom, refresh)
    }

    fn flush(&self) -> Result<(), KvError> {
        self.library.persist()
    }

    fn number(&self) -> u64 {
        self.number
    }

    fn retire(&self, retired: bool) {
        self.files.retired.store(retired, Ordering::Relaxed);
    }
}

/// See [`MachineView`]. The library goes before its files.
struct DiskView {
    view: Arc<View>,
    _files: Arc<Files>,
}

impl Shown for DiskView {
    fn revision(&self) -> Revision {
        Shown::revision(&*self.view)
    }

    fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.view.get(key)
    }

    fn cached(&self, key: &Key) -> Option<Option<Versioned>> {
        self.view.cached(key)
    }

    fn scan(&self, range: &KeyRange, limit: usize, direction: Direction) -> Result<Page, KvError> {
        self.view.scan(range, limit, direction)
    }

    fn cursor(&self, range: &KeyRange) -> Box<dyn Cursor> {
        self.view.cursor(range)
    }
}

impl MachineView for DiskView {
    fn peek(&self, key: &Key, limit: usize) -> Result<Option<(Revision, Option<Bytes>)>, KvError> {
        self.view.peek(key, limit)
    }

    fn keys<'a>(&'a self, range: &KeyRange) -> Box<dyn Iterator<Item = Result<Key, KvError>> + 'a> {
        Box::new(self.view.stored_keys(range))
    }

    fn walk(&self, start: &[u8], show: Show<'_>) -> Result<(), KvError> {
        self.view.walk(start, show)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_the_machine_in_use_is_golden() {
        let dir = tempfile::tempdir().expect("a directory");
        let settings = DiskSettings {
            cache_bytes: 1 << 20,
            memtable_bytes: 1 << 20,
            threads: 1,
            table_bytes: kv_fjall::TABLE_BYTES,
        };
        let place = DiskPlace {
            disk: Arc::new(runtime::disk::RealDisk),
            dir: dir.path().to_owned(),
            settings,
        };
        place.name_current(18).expect("names");
        let file = place.disk.open(&dir.path().join("current"), false).expect("opens");
        let bytes = file.read_vec(file.len().expect("a length") as usize, 0, true).expect("reads");
        assert_eq!(bytes, b"{\"v\":1,\"machine\":18}\n");
        assert_eq!(place.current().expect("reads"), Some(18));
    }

    #[test]
    fn the_mark_is_golden() {
        let bytes = Mark::encode(2, Some(0x0304));
        assert_eq!(bytes[..24], *b"UCPF\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\x03\x05");
        assert_eq!(Mark::decode(&bytes), Some((2, Some(0x0304))));
        for at in 0..MARK_LEN {
            let mut bytes = bytes;
            bytes[at] ^= 4;
            assert_eq!(Mark::decode(&bytes), None);
        }
    }
}
