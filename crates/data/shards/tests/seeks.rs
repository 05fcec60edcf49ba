//! What a start, a sweep and a range cost a spinning disk, counted in calls.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::common::*;
use parking_lot::{Mutex, RwLock};
use runtime::Runtime;
use runtime::disk::{Call, Disk, Interposed, Interposer, RealDisk, SimDisk};
use shards::{Presence, ShardError, ShardHeader, Store, StoreOptions};
use tokio::sync::Notify;

const LARGE_BYTES: u64 = 1 << 20;
/// The length of the files that [`plant`] makes.
const PLANTED_BYTES: usize = 100;

/// Records all calls. While `gate` is locked, it holds up those for the stamp of the file `held`.
#[derive(Default)]
struct CallLog {
    calls: Mutex<Vec<(Call, PathBuf)>>,
    held: PathBuf,
    gate: RwLock<()>,
    at_gate: Notify,
}

impl Interposer for CallLog {
    fn intercept<T>(
        &self,
        call: Call,
        path: &Path,
        inner: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        self.calls.lock().push((call, path.to_owned()));
        if call == Call::Stamp && path == self.held {
            self.at_gate.notify_one();
            drop(self.gate.read());
        }
        inner()
    }
}

impl CallLog {
    /// The calls of one kind on paths that end with `suffix`.
    fn count(&self, call: Call, suffix: &str) -> usize {
        let calls = self.calls.lock();
        let paths = calls.iter().filter(|(made, _)| *made == call).map(|(_, path)| path);
        paths.filter(|path| path.to_string_lossy().ends_with(suffix)).count()
    }
}

/// No threads, and a segment for each record.
fn inline_options() -> StoreOptions {
    StoreOptions { read_threads: 0, write_threads: 0, segment_records: 1, ..options() }
}

fn open_logged(disk: &SimDisk) -> (Arc<Store>, Arc<CallLog>) {
    let log = Arc::new(CallLog::default());
    let disk = Interposed::new(disk.clone(), log.clone());
    let store = Store::open(disk, Runtime::simulated(1), Path::new(DIR), inline_options());
    (store.expect("opened"), log)
}

/// Makes files with the names of large shards, as a version without checkpoints leaves them. Their bytes are no shards.
fn plant(disk: &SimDisk, count: u64) -> Vec<ShardHeader> {
    let headers: Vec<_> = (0..count).map(|number| shard(1, number, LARGE_BYTES)).collect();
    for path in headers.iter().map(large_path) {
        disk.create_dir_all(path.parent().expect("a parent")).expect("made");
        let file = disk.create(&path).expect("created");
        file.write_at(&[IoSlice::new(&[0; PLANTED_BYTES])], 0).expect("written");
    }
    headers
}

/// The opens, reads and listings of a start on a drive with `files` segments and as many large shards.
async fn start_cost(files: u64, is_killed: bool) -> [usize; 3] {
    let disk = sim_drive(64 << 20, 1);
    let planted = plant(&disk, files);
    let (store, _) = open_logged(&disk);
    for number in 0..files {
        put(&store, &shard(2, 2 * number, 10)).await.expect("committed");
    }
    put(&store, &shard(1, 4000, LARGE_BYTES)).await.expect("committed");
    assert_eq!(store.delete(planted[0].id).await, Ok(true));
    let before = store.status();
    if !is_killed {
        store.close().await;
    }
    drop(store);

    let (store, log) = open_logged(&disk);
    let after = store.status();
    assert_eq!((after.shards, after.used_bytes), (2 * files, before.used_bytes));
    assert_eq!(log.count(Call::Read, "checkpoint.tmp"), 1);
    assert_eq!(log.count(Call::Stamp, ".shard"), 0);
    [Call::Open, Call::Read, Call::List].map(|call| log.count(call, ""))
}

#[tokio::test]
async fn a_start_opens_and_reads_no_more_at_a_hundred_times_the_files() {
    for is_killed in [false, true] {
        assert_eq!(start_cost(200, is_killed).await, start_cost(2, is_killed).await);
    }
}

#[tokio::test]
async fn neither_holes_nor_a_lost_checkpoint_make_later_starts_read_segments() {
    let disk = sim_drive(64 << 20, 1);
    let store = open(&disk, 1).expect("opened");
    let headers: Vec<_> = (0..12).map(|number| shard(1, number, 20_000)).collect();
    for header in &headers {
        put(&store, header).await.expect("committed");
    }
    for header in headers.iter().step_by(2) {
        assert_eq!(store.delete(header.id).await, Ok(true));
    }
    store.close().await;
    let opened_segments = || open_logged(&disk).1.count(Call::Open, ".seg");
    assert_eq!(opened_segments(), 0);
    disk.remove(Path::new(CHECKPOINT)).expect("removed");
    assert_eq!([opened_segments(), opened_segments()], [4, 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[allow(clippy::await_holding_lock, reason = "the lock holds up a thread of the store")]
async fn large_shards_come_and_go_while_their_directory_is_counted() {
    let disk = sim_drive(64 << 20, 1);
    let planted = plant(&disk, 5);
    let log = Arc::new(CallLog { held: large_path(&planted[2]), ..CallLog::default() });
    let shut = log.gate.write();
    let watched = Interposed::new(disk.clone(), log.clone());
    let store = Store::open(watched, Runtime::simulated(1), Path::new(DIR), options());
    let store = store.expect("opened");
    log.at_gate.notified().await;
    let added = shard(1, 9, LARGE_BYTES);
    put(&store, &added).await.expect("committed");
    // The count has measured one of these, and not the other.
    for gone in [planted[0], planted[4]] {
        assert_eq!(store.delete(gone.id).await, Ok(true));
    }
    drop(shut);
    store.counted().await;
    let bytes = 3 * PLANTED_BYTES as u64 + disk.stamp(&large_path(&added)).expect("there").len;
    assert_eq!((store.status().shards, store.status().used_bytes), (4, bytes));
    store.close().await;
    let (store, log) = open_logged(&disk);
    assert_eq!((store.status().shards, store.status().used_bytes), (4, bytes));
    assert_eq!(log.count(Call::Stamp, ".shard"), 0);
}

#[tokio::test]
async fn listed_copies_are_found_without_a_header() {
    let disk = sim_drive(64 << 20, 1);
    let planted = plant(&disk, 50);
    let (store, log) = open_logged(&disk);
    let small = shard(2, 1, 10);
    put(&store, &small).await.expect("committed");
    disk.remove(&large_path(&planted[1])).expect("removed");
    for large in [2, 50] {
        log.calls.lock().clear();
        let ids = planted[..large].iter().chain([&small]).map(|header| header.id).collect();
        let mut expected = vec![Presence::Whole; large + 1];
        expected[1] = Presence::Absent;
        assert_eq!(store.listed(ids).await, Ok(expected));
        assert_eq!(log.count(Call::Read, ""), 0);
        assert_eq!(log.count(Call::Open, ""), 1, "an open confirms the absence");
        assert_eq!(log.count(Call::List, ""), usize::from(large == 50));
    }
}

#[tokio::test]
async fn a_range_reads_the_header_only_at_the_ends_of_its_shard() {
    let disk = sim_drive(64 << 20, 1);
    let header = shard(1, 1, LARGE_BYTES + 5);
    put(&open_logged(&disk).0, &header).await.expect("committed");
    let all = frames(&header);
    for (first, reads) in [(0, 2), (1, 1), (14, 1), (15, 2)] {
        let (store, log) = open_logged(&disk);
        let read = store.read(header.id, first as u64, 2).await.expect("frames");
        assert!(read == all[first..first + 2], "from frame {first}");
        assert_eq!(log.count(Call::Read, ".shard"), reads, "from frame {first}");
    }

    // Without the header, another shard's file fails by its frames, and a cut one by its length.
    let other = shard(1, 2, LARGE_BYTES + 5);
    let path = large_path(&other);
    disk.rename(&large_path(&header), &path).expect("renamed");
    disk.open(&path, true).and_then(|file| file.set_len(500_000)).expect("cut");
    let (store, _) = open_logged(&disk);
    assert!(!store.read(other.id, 3, 1).await.expect("frames")[0].verifies(&other.id, 3));
    assert!(matches!(store.read(other.id, 7, 1).await, Err(ShardError::Corrupt { .. })));
}

#[tokio::test]
async fn only_shards_that_are_written_together_are_preallocated_and_they_leave_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    Store::format(Arc::new(RealDisk), dir.path(), &identity()).expect("formatted");
    let log = Arc::new(CallLog::default());
    let disk = Interposed::new(RealDisk, log.clone());
    let store = Store::open(disk, Runtime::real(), dir.path(), inline_options()).expect("opened");
    let preallocations =
        || log.count(Call::Preallocate, "") - log.count(Call::Preallocate, "checkpoint.tmp");
    put(&store, &shard(1, 1, 2 * LARGE_BYTES)).await.expect("committed");
    assert_eq!(preallocations(), 0);

    let stalled = shard(1, 2, 20 * LARGE_BYTES);
    let mut sink = store.create(stalled).expect("begun");
    let finished = shard(1, 3, 2 * LARGE_BYTES);
    let mut other = store.create(finished).expect("begun");
    sink.write(frames(&stalled)[..2].to_vec()).await.expect("accepted");
    other.write(frames(&finished)).await.expect("accepted");
    other.commit().await.expect("committed");
    assert_whole(&store, &finished).await;
    assert_eq!(preallocations(), 2);
    let used = |name: &str| RealDisk.used(&dir.path().join(name)).expect("known");
    assert!(used("temp") < 9 * LARGE_BYTES, "an upload that sends little holds little");
    drop(sink);
    assert!(used("temp") < LARGE_BYTES && used("files") < 5 * LARGE_BYTES);
}
