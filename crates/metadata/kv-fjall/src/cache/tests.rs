//! A hit equals the view's own read, whatever the order of fills and commits.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use kv::{Direction, Key, KeyRange, Reader as _};
use parking_lot::RwLock;
use runtime::SimClock;
use runtime::disk::{Disk, RealDisk};
use types::Revision;

use super::*;
use crate::reader::{Shown as _, Snapshots};
use crate::reads::ReadPool;
use crate::record::encode_value;
use crate::{Durability, Library, Settings, Space, TABLE_BYTES, View};

struct Store {
    space: Space,
    library: Library,
    _dir: tempfile::TempDir,
}

impl Store {
    fn open() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let settings = Settings {
            if_absent: crate::IfAbsent::Create,
            cache_bytes: 1 << 20,
            threads: 1,
            durability: Durability::OnPersist,
            keyspaces: &[("data", 1 << 20)],
            table_bytes: TABLE_BYTES,
        };
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let (library, mut spaces) = Library::open(&disk, dir.path(), &settings).expect("opens");
        Self { space: spaces.remove(0), library, _dir: dir }
    }

    /// Puts or deletes `key` at `revision`, and returns the next view.
    fn write(&self, revision: u64, key: &Key, is_put: bool) -> Arc<View> {
        let mut batch = self.library.batch();
        if is_put {
            batch.insert(&self.space, key.as_bytes(), encode_value(Revision(revision), b"v"));
        } else {
            batch.remove(&self.space, key.as_bytes());
        }
        batch.commit().expect("commits");
        self.library.view(&self.space, Revision(revision))
    }
}

fn key(name: &str) -> Key {
    Key::control(name).expect("a path")
}

fn value(revision: u64) -> Option<Versioned> {
    Some(Versioned { value: Bytes::from_static(b"v"), revision: Revision(revision) })
}

/// Reads as the engines do: the cache first, then the files.
fn read(view: &crate::View, key: &Key) -> Option<Versioned> {
    view.cached(key).unwrap_or_else(|| view.get(key).expect("reads"))
}

#[test]
fn a_result_stays_until_its_key_changes() {
    let (store, a, b) = (Store::open(), key("/a"), key("/b"));
    let first = store.write(1, &a, true);
    assert_eq!(first.cached(&a), None);
    assert_eq!(read(&first, &a), value(1));
    assert_eq!(read(&first, &b), None);
    assert_eq!((first.cached(&a), first.cached(&b)), (Some(value(1)), Some(None)));
    let second = store.write(2, &b, true);
    assert_eq!((second.cached(&a), second.cached(&b)), (Some(value(1)), None));
    let third = store.write(3, &a, false);
    assert_eq!(read(&third, &a), None);
}

#[test]
fn a_read_that_a_commit_overtakes_is_not_stored() {
    let (store, a) = (Store::open(), key("/a"));
    let (old, new) = (store.write(1, &a, true), store.write(2, &a, true));
    assert_eq!(read(&old, &a), value(1));
    assert_eq!(new.cached(&a), None);
    assert_eq!(read(&new, &a), value(2));
}

#[test]
fn an_old_view_neither_sees_nor_replaces_a_newer_result() {
    let (store, a) = (Store::open(), key("/a"));
    let (old, new) = (store.write(1, &a, true), store.write(2, &a, false));
    assert_eq!(read(&new, &a), None);
    assert_eq!(read(&old, &a), value(1));
    assert_eq!(new.cached(&a), Some(None));
}

#[test]
fn point_reads_agree_with_scans_while_a_writer_runs() {
    const WRITES: u64 = 2000;
    let (store, a) = (Store::open(), key("/a"));
    let newest = RwLock::new(store.write(1, &a, true));
    let read = || loop {
        let view = newest.read().clone();
        let found = read(&view, &a);
        let page = view.scan(&KeyRange::prefix(&a), 1, Direction::Forward).expect("scans");
        assert_eq!(found.map(|found| found.revision), page.entries.first().map(|e| e.revision));
        if view.revision() == Revision(WRITES) {
            return;
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(read);
        scope.spawn(read);
        for revision in 2..=WRITES {
            let view = store.write(revision, &a, revision % 3 != 0);
            *newest.write() = view;
        }
    });
}

#[test]
fn a_snapshot_answers_hits_without_the_read_pool() {
    let (store, keys) = (Store::open(), [key("/a"), key("/b")]);
    let view = store.write(1, &keys[0], true);
    view.get(&keys[0]).expect("reads");
    assert_eq!(view.all_cached(&keys), None);
    view.get(&keys[1]).expect("reads");
    let clock = Arc::new(SimClock::default());
    let snapshots = Snapshots::new(ReadPool::new(clock.clone()));
    let reader = snapshots.open(view, clock, Duration::from_secs(1));
    let one = reader.get(&keys[0]).now_or_never().expect("is ready");
    assert_eq!(one.expect("reads"), value(1));
    let both = reader.multi_get(&keys).now_or_never().expect("is ready");
    assert_eq!(both.expect("reads"), [value(1), None]);
}

#[test]
fn a_full_cache_keeps_its_bound_and_its_hot_keys() {
    const CAPACITY_BYTES: usize = 256 << 10;
    let cache = PointCache::new(CAPACITY_BYTES);
    cache.fill(0, b"hot", value(1));
    for number in 0..20_000_u32 {
        assert_eq!(cache.get(0, b"hot"), Some(value(1)));
        cache.fill(0, &number.to_be_bytes(), value(1));
        assert!(cache.shards.iter().all(|shard| shard.lock().bytes <= CAPACITY_BYTES / SHARDS));
    }
    for shard in &cache.shards {
        let shard = shard.lock();
        assert_eq!(shard.bytes, shard.entries.values().map(CachedRead::bytes).sum::<usize>());
    }
    let large = Versioned { value: vec![0; CAPACITY_BYTES / SHARDS].into(), revision: Revision(1) };
    cache.fill(0, b"large", Some(large));
    assert_eq!(cache.get(0, b"large"), None);
}
