//! Engines of several replicas in one process, on simulated and real disks.

mod ahead;
mod basics;
mod diverging;
mod faults;
mod faulty;
mod healing;
mod held;
mod histories;
mod imports;
mod leases;
mod load;
mod members;
mod powercut;
mod processes;
mod room;
mod stalls;
mod wires;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ::types::{BatchId, DriveId, NodeId, SessionId, UnixMillis};
use kv::{MemberState, MemberStatus};
use runtime::Runtime;
use runtime::disk::{RealDisk, SimDisk};

use super::machine::MemoryPlace;
use super::*;

const SESSION: SessionId = SessionId::new(1);

/// Places on disks of their own, with records in memory.
struct Bed {
    options: RaftOptions,
    disks: Vec<SimDisk>,
}

impl Bed {
    /// `count` places, all of them wanted.
    fn new(count: u64) -> Self {
        Self::with_room(count, 1 << 30)
    }

    /// As [`Self::new`], with so many bytes of room on each disk.
    fn with_room(count: u64, bytes: u64) -> Self {
        let disks: Vec<SimDisk> = (1..=count).map(|n| SimDisk::new(bytes, n)).collect();
        let place = |(n, disk): (usize, &SimDisk)| Place {
            drive: DriveId::new(n as u64 + 1),
            node: NodeId::new(1),
            dir: PathBuf::from("/node/meta/replica"),
            disk: Arc::new(disk.clone()),
        };
        let places = disks.iter().enumerate().map(place).collect();
        let mut options = RaftOptions::new("c", places, disks.len());
        for (n, place) in options.places.iter_mut().enumerate() {
            place.dir = PathBuf::from(format!("/node-{}/meta/replica", n + 1));
        }
        options.volatile = Some(Volatile::default());
        options.reserve_bytes = 0;
        // Small, so that a test waits for little; large enough for a machine that does other things meanwhile.
        options.heartbeat = Duration::from_millis(100);
        options.election = Duration::from_millis(500);
        Self { options, disks }
    }

    /// For tests in which a busy machine must neither change the leader nor stall a replica.
    fn steady(count: u64) -> Self {
        let mut bed = Self::new(count);
        bed.options.election = Duration::from_secs(3);
        bed.options.deadline = Duration::from_secs(80);
        bed
    }

    async fn create(&self) -> Arc<Raft> {
        Raft::create(self.options.clone(), Runtime::real()).await.expect("is made")
    }

    async fn open(&self) -> Arc<Raft> {
        Raft::open(self.options.clone(), Runtime::real()).await.expect("opens")
    }

    fn place(&self, number: usize) -> &Place {
        &self.options.places[number]
    }

    /// The number of the place on a drive.
    fn number(&self, drive: DriveId) -> usize {
        let found = self.options.places.iter().position(|place| place.drive == drive);
        found.expect("is a place")
    }

    /// The records of the replica at a place.
    fn records(&self, number: usize) -> MemoryPlace {
        let volatile = self.options.volatile.as_ref().expect("in memory");
        volatile.place(&self.place(number).dir)
    }

    /// The power of everything fails, and is there again.
    async fn power_cut(&self, store: &Raft, seed: u64) {
        self.disks.iter().enumerate().for_each(|(n, disk)| disk.crash(seed * 10 + n as u64));
        close(store).await;
        (0..self.disks.len()).for_each(|n| self.records(n).power_cut(seed * 10 + n as u64));
    }

    /// Somebody removes the directory of a replica.
    fn wipe(&self, number: usize) {
        self.disks[number].wipe(&self.place(number).dir);
        let volatile = self.options.volatile.as_ref().expect("in memory");
        volatile.forget(&self.place(number).dir);
    }
}

/// Places in directories of one temporary directory, with real files.
fn real(dir: &std::path::Path, count: u64) -> RaftOptions {
    let place = |n: u64| Place {
        drive: DriveId::new(n),
        node: NodeId::new(1),
        dir: dir.join(format!("node-{n}/meta/replica")),
        disk: Arc::new(RealDisk),
    };
    let mut options = RaftOptions::new("c", (1..=count).map(place).collect(), count as usize);
    options.reserve_bytes = 0;
    // Other tests keep the disk busy.
    options.deadline = Duration::from_secs(80);
    options
}

fn key(text: &str) -> Key {
    Key::control(text).expect("a path")
}

fn put(text: &str, value: &[u8]) -> Batch {
    let mut batch = Batch::default();
    batch.put(key(text), value.to_vec());
    batch
}

fn id(sequence: u64) -> BatchId {
    BatchId { session: SESSION, sequence }
}

async fn open_session(store: &Raft) {
    store.open_session(SESSION, "test", UnixMillis(1)).await.expect("a session");
}

async fn must(store: &Raft, sequence: u64, batch: Batch) -> Revision {
    match store.commit(id(sequence), batch).await {
        Ok(Outcome::Committed(revision)) => revision,
        other => panic!("{other:?}"),
    }
}

/// Repeats a batch until it is committed, for stores whose deadline is shorter than an election on a busy machine.
async fn insist(store: &Raft, sequence: u64, batch: Batch) -> Revision {
    let mut revision = None;
    until("the batch is committed", async || {
        match store.commit(id(sequence), batch.clone()).await {
            Ok(Outcome::Committed(at)) => revision = Some(at),
            Ok(Outcome::Unknown) | Err(KvError::Unavailable(_)) => {}
            other => panic!("{other:?}"),
        }
        revision.is_some()
    })
    .await;
    revision.expect("is committed")
}

async fn value(store: &Raft, text: &str) -> Option<Vec<u8>> {
    store.get(&key(text)).await.expect("answers").map(|found| found.value.to_vec())
}

/// Waits until `done` says so; fails after a time that no test needs.
async fn until(what: &str, mut done: impl AsyncFnMut() -> bool) {
    let clock = Runtime::real().clock;
    let begun = clock.monotonic();
    while !done().await {
        assert!(clock.monotonic() < begun + Duration::from_secs(90), "not in time: {what}");
        clock.sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until so many vote, all of them up, and nothing is about to change.
async fn settled(store: &Raft, voters: usize) {
    until("the replicas settle", async || {
        let Ok(status) = store.status().await else { return false };
        let up = |member: &MemberStatus| {
            matches!(member.state, MemberState::Leader | MemberState::Follower)
        };
        status.members.len() == voters
            && status.members.iter().all(up)
            && status.members.iter().any(|member| member.state == MemberState::Leader)
    })
    .await;
}

/// Who leads, as far as known.
fn leader(store: &Raft) -> Option<ReplicaId> {
    store.shared.leader.borrow().as_ref().map(|leader| leader.id)
}

/// The ids of all members, in order.
async fn ids(store: &Raft) -> Vec<String> {
    let status = store.status().await.expect("answers");
    let mut ids: Vec<String> = status.members.into_iter().map(|member| member.id).collect();
    ids.sort();
    ids
}

/// Waits until the replica `id` is no member.
async fn expelled(store: &Raft, id: impl ToString) {
    let id = id.to_string();
    until("the replica is removed", async || !ids(store).await.contains(&id)).await;
}

/// Waits until every open replica has applied and synced all that was acknowledged.
async fn all_durable(store: &Raft) {
    let newest = store.shared.fresh().await.expect("answers").applied();
    until("all logs are synced", async || {
        let durable = |replica: &Arc<Replica>| replica.durably_committed().map(|(index, _)| index);
        store.shared.open_replicas().iter().all(|replica| durable(replica) >= newest)
    })
    .await;
}

/// All replicas are there and hold the same. A comparison leaves out a replica that is late, and is then repeated.
async fn agree(store: &Raft, voters: usize) {
    settled(store, voters).await;
    until("all replicas are compared", async || {
        let compared = match store.compare_now().await {
            Err(KvError::Unavailable(_)) => return false,
            compared => compared.expect("compares"),
        };
        assert!(compared.differed.is_empty(), "{compared:?}");
        compared.compared.len() == voters
    })
    .await;
}

async fn close(store: &Raft) {
    store.close(Duration::from_secs(30)).await.expect("closes");
}
