//! The library's own suite, and what it does not ask.

use std::io;
use std::path::Path;
use std::sync::Arc;

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use openraft::storage::{
    EntryResponder, RaftLogStorage, RaftLogStorageExt as _, RaftSnapshotBuilder, RaftStateMachine,
    Snapshot, SnapshotMeta,
};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{EntryPayload, OptionalSend, RaftLogReader, StorageError};
use parking_lot::Mutex;
use runtime::Runtime;
use runtime::disk::{Disk, SimDisk};

use super::super::{Log, LogOptions, LogStore, stamp};
use super::model::{DIR, SMALL};
use crate::ids::ReplicaId;
use crate::types::{Answers, Entry, LogId, Payload, StoredMembership, TypeConfig, Vote};

type Meta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;
type Taken = openraft::type_config::alias::SnapshotOf<TypeConfig, ()>;

/// A state machine that only knows how far it is.
#[derive(Clone, Default)]
struct Machine(Arc<Mutex<Progress>>);

#[derive(Default)]
struct Progress {
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshot: Option<Meta>,
}

impl RaftSnapshotBuilder<TypeConfig> for Machine {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> Result<Taken, io::Error> {
        let mut progress = self.0.lock();
        let last_membership = progress.membership.clone();
        let meta = SnapshotMeta { last_log_id: progress.applied, last_membership };
        progress.snapshot = Some(meta.clone());
        Ok(Snapshot { meta, snapshot: () })
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let progress = self.0.lock();
        Ok((progress.applied, progress.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let mut progress = self.0.lock();
            progress.applied = Some(entry.log_id);
            if let EntryPayload::Membership(membership) = entry.payload {
                progress.membership = StoredMembership::new(Some(entry.log_id), membership);
            }
            if let Some(responder) = responder {
                responder.send(Answers::default());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &Meta, (): ()) -> Result<(), io::Error> {
        let mut progress = self.0.lock();
        progress.applied = meta.last_log_id;
        progress.membership = meta.last_membership.clone();
        progress.snapshot = Some(meta.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Taken>, io::Error> {
        let meta = self.0.lock().snapshot.clone();
        Ok(meta.map(|meta| Snapshot { meta, snapshot: () }))
    }
}

fn made(options: LogOptions) -> (SimDisk, LogStore) {
    let disk = SimDisk::new(64 << 20, 1);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let stamp = stamp("cluster", ReplicaId::from(7));
    let log = Log::create(shared, &Runtime::simulated(1), Path::new(DIR), stamp, options);
    (disk, LogStore::new(Arc::new(log.expect("created"))))
}

/// What is on the disk, with small options.
fn opened(disk: &SimDisk) -> LogStore {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let stamp = stamp("cluster", ReplicaId::from(7));
    let log = Log::open(shared, &Runtime::simulated(1), Path::new(DIR), stamp, SMALL);
    LogStore::new(Arc::new(log.expect("opened")))
}

struct Builder(LogOptions);

impl StoreBuilder<TypeConfig, LogStore, Machine, SimDisk> for Builder {
    async fn build(&self) -> Result<(SimDisk, LogStore, Machine), StorageError<TypeConfig>> {
        let (disk, store) = made(self.0);
        Ok((disk, store, Machine::default()))
    }
}

#[tokio::test]
async fn the_library_s_suite_passes_from_memory() {
    Suite::test_all(Builder(LogOptions::default())).await.expect("passes");
}

#[tokio::test]
async fn the_library_s_suite_passes_from_files() {
    let options = LogOptions { segment_bytes: 700, recent_bytes: 0, sparse_bytes: 200, ..SMALL };
    Suite::test_all(Builder(options)).await.expect("passes");
}

fn normal(index: u64, len: usize) -> Entry {
    let id = LogId { leader_id: Vote::new(3, ReplicaId::from(9)).leader_id, index };
    let payload = EntryPayload::Normal(Payload(vec![index as u8; len].into()));
    Entry { log_id: id, payload }
}

async fn append(store: &mut LogStore, entries: Vec<Entry>) -> io::Result<()> {
    store.blocking_append(entries).await.map_err(|error| io::Error::other(error.to_string()))
}

/// More than the log keeps in memory, and more than one message holds.
#[tokio::test]
async fn a_long_way_to_catch_up_is_sent_and_applied_in_parts() {
    let (_disk, mut store) = made(LogOptions { segment_bytes: 9 << 20, ..SMALL });
    store.save_vote(&Vote::new(3, ReplicaId::from(9))).await.expect("saved");
    for n in 0..24 {
        append(&mut store, vec![normal(n, 1 << 20)]).await.expect("durable");
    }
    let message = store.limited_get_log_entries(2, 24).await.expect("readable");
    assert_eq!(message, (2..6).map(|n| normal(n, 1 << 20)).collect::<Vec<_>>());
    let same_log = store.clone();
    let mut payloads = crate::log::PayloadReader::new(&same_log, 23);
    let mut stream = store.entries_stream(3..=22).await;
    for n in 3..=22 {
        let entry = stream.next().await.expect("more").expect("readable");
        assert_eq!(entry, normal(n, 0));
        assert_eq!(payloads.complete(entry).await.expect("readable"), normal(n, 1 << 20));
    }
    assert!(stream.next().await.is_none());
    let mut of_another_leader = normal(5, 0);
    of_another_leader.log_id.leader_id.term += 1;
    assert!(payloads.complete(of_another_leader).await.is_err());
}

#[tokio::test]
async fn votes_and_ids_come_back_whole_after_a_start() {
    let (disk, mut store) = made(SMALL);
    let vote = Vote::new_committed(3, ReplicaId::from(9));
    store.save_vote(&vote).await.expect("saved");
    append(&mut store, vec![normal(0, 10), normal(1, 10)]).await.expect("durable");
    store.save_committed(Some(normal(0, 1).log_id)).await.expect("taken");
    append(&mut store, vec![normal(2, 10)]).await.expect("durable");
    disk.crash(1);
    drop(store);
    let mut store = opened(&disk);
    assert_eq!(store.read_vote().await.expect("read"), Some(vote));
    assert_eq!(store.read_committed().await.expect("read"), Some(normal(0, 1).log_id));
    let found = store.try_get_log_entries(..).await.expect("readable");
    assert_eq!(found, (0..3).map(|n| normal(n, 10)).collect::<Vec<_>>());
}

/// What was applied of the entries that replace it may be on the disk before they are: were it still in the log, the
/// two would contradict each other.
#[tokio::test]
async fn what_was_cut_off_is_gone_for_good_before_anything_else_is_done() {
    for seed in 0..20 {
        let (disk, mut store) = made(SMALL);
        store.save_vote(&Vote::new(3, ReplicaId::from(9))).await.expect("saved");
        append(&mut store, (0..4).map(|n| normal(n, 10)).collect()).await.expect("durable");
        disk.stall(Some(runtime::disk::Call::Sync));
        let mut cut = Box::pin(store.truncate_after(Some(normal(1, 0).log_id)));
        assert!(futures::poll!(cut.as_mut()).is_pending(), "nothing else is done meanwhile");
        disk.wake();
        cut.await.expect("is cut");
        disk.crash(seed);
        drop(store);
        let mut store = opened(&disk);
        let found = store.try_get_log_entries(..).await.expect("readable");
        assert_eq!(found, (0..2).map(|n| normal(n, 10)).collect::<Vec<_>>(), "seed {seed}");
    }
}

#[tokio::test]
async fn a_failed_disk_is_told_to_all_and_by_its_kind() {
    let (disk, mut store) = made(SMALL);
    let fault = runtime::disk::Fault {
        call: Some(runtime::disk::Call::Sync),
        after: 0,
        error: io::ErrorKind::StorageFull,
        forever: false,
    };
    disk.inject(fault);
    let failed = append(&mut store, vec![normal(0, 10)]).await.expect_err("failed");
    assert!(failed.to_string().contains("full"), "{failed}");
    let failed = store.save_vote(&Vote::new(3, ReplicaId::from(9))).await.expect_err("for ever");
    assert_eq!(failed.kind(), io::ErrorKind::StorageFull);
}
