//! How a replicated engine is opened, and where its replicas are.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kv::line::Peers;
use parking_lot::Mutex;
use runtime::disk::Disk;
use types::{DriveId, NodeId};

use super::identity::{self, Found};
use super::ids::HistoryId;
use super::machine::{self, MemoryPlace};

/// Where a replica is or may be: at most one on a drive.
#[derive(Clone)]
pub struct Place {
    /// The drive.
    pub drive: DriveId,
    /// The node (host) that the drive is in.
    pub node: NodeId,
    /// The replica's own directory; nothing else is in it. What is set aside goes beside it.
    pub dir: PathBuf,
    /// The disk that the directory is on.
    pub disk: Arc<dyn Disk>,
}

/// A drive of the cluster that may have a replica, in whatever process it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// The drive.
    pub drive: DriveId,
    /// The node (host) that it is in: replicas are spread over nodes.
    pub node: NodeId,
    /// What fails together, such as a rack; replicas are spread over zones before nodes. May be empty.
    pub zone: String,
    /// The drive's speed, 0 for the fastest. Among equally spread drives, replicas and the leader take the lowest rank.
    pub speed_rank: u8,
    /// Set while an operator has disabled the drive. It keeps its replica, and gets one only if the number of replicas or
    /// their spread needs it.
    pub is_disabled: bool,
}

impl Site {
    /// That of a place of this process, in no zone.
    pub(super) fn of(place: &Place) -> Self {
        Self {
            drive: place.drive,
            node: place.node,
            zone: String::new(),
            speed_rank: 0,
            is_disabled: false,
        }
    }
}

/// Records of replicas in memory, by directory, as a disk would keep them between two opens.
#[derive(Clone, Default)]
pub struct Volatile(Arc<Mutex<HashMap<PathBuf, MemoryPlace>>>);

impl Volatile {
    /// The records of the replica in this directory.
    pub(super) fn place(&self, dir: &Path) -> MemoryPlace {
        self.0.lock().entry(dir.to_owned()).or_default().clone()
    }

    /// There are none any more.
    pub(super) fn forget(&self, dir: &Path) {
        self.0.lock().remove(dir);
    }
}

/// How a [`super::Raft`] is opened.
#[derive(Clone)]
pub struct RaftOptions {
    /// The cluster's id; a replica of another one is refused.
    pub cluster: String,
    /// The history that replicas must be part of, if it is remembered: replicas of another one are refused. Without it
    /// those that are there must agree.
    pub history: Option<HistoryId>,
    /// All places of this process, with or without a replica.
    pub places: Vec<Place>,
    /// Voters wanted, an odd number: the supervisor goes there and stays there as places allow.
    pub wanted: usize,
    /// Keeps the replicas' records in memory (tests and simulation); their logs are on their disks all the same.
    pub volatile: Option<Volatile>,
    /// The way to replicas of other processes; without it all are in this one.
    pub peers: Option<Arc<dyn Peers>>,
    /// How long a call waits for a leader and a majority before it fails.
    pub deadline: Duration,
    /// How long a drive of another process may say nothing before its replica is replaced, if another drive can have one.
    pub replace_after: Duration,
    /// How often a leader lets itself be heard.
    pub heartbeat: Duration,
    /// A follower that hears nothing for this long asks for votes; the real time is up to twice this.
    pub election: Duration,
    /// Memory for cached blocks of each replica, in bytes. Cached point reads take half as much in addition.
    pub cache_bytes: u64,
    /// Size at which a replica's memtable is written out, in bytes.
    pub memtable_bytes: u64,
    /// Log entries after which a replica takes a snapshot and lets most of them go.
    pub snapshot_entries: u64,
    /// Least bytes of log entries that are kept for a replica that is being sent a snapshot, which needs them next. For a
    /// large store it is as many bytes as that has, while there is room.
    pub held_bytes: u64,
    /// Commits that may wait at once; more are refused as unavailable.
    pub queue_batches: usize,
    /// Bytes of commits that may wait at once.
    pub queue_bytes: usize,
    /// Size of the tables of a replica that is made now, in bytes. A merge takes up to about sixteen of them.
    pub table_bytes: u64,
    /// Least room on a replica's file system, in bytes, below which only batches that make the store smaller are taken;
    /// below a quarter of it none are. Where large replicas are, more is kept: what merges of the tables of all of them
    /// may need. The worst file system of the best majority counts. 0: none is kept.
    pub reserve_bytes: u64,
    /// Life of a snapshot on the monotonic clock.
    pub snapshot_life: Duration,
    /// How often replicas are compared with each other, counted anew from each start: whoever starts the process more
    /// often than that compares by hand ([`super::Raft::compare_now`]).
    pub compare_every: Duration,
    /// How long the newest replica that was set aside at a place is kept.
    pub keep_aside: Duration,
    /// Whether this process plans the membership when the leader is in it. Its places are then all that there are, unless
    /// [`super::Raft::set_sites`] says more.
    pub supervises: bool,
    /// Whether a lost replica's place gets a new one by itself. Without it (`serve`), a place that had one is left
    /// alone when it is empty, for an unmounted disk looks just like it, until it is given anew
    /// ([`super::Raft::replace`]).
    pub heals: bool,
    /// Whether a place's drive is there. The supervisor asks just before it creates a directory, which must not go into
    /// an empty mount point. It may block.
    pub is_mounted: fn(&Place) -> bool,
}

impl RaftOptions {
    /// The defaults, for these places.
    pub fn new(cluster: impl Into<String>, places: Vec<Place>, wanted: usize) -> Self {
        Self {
            cluster: cluster.into(),
            history: None,
            places,
            wanted,
            volatile: None,
            peers: None,
            deadline: Duration::from_secs(10),
            replace_after: Duration::from_secs(600),
            heartbeat: Duration::from_millis(200),
            election: Duration::from_secs(1),
            cache_bytes: 32 << 20,
            memtable_bytes: 32 << 20,
            table_bytes: kv_fjall::TABLE_BYTES,
            snapshot_entries: machine::SNAPSHOT_EVERY_ENTRIES,
            held_bytes: machine::HELD_BYTES,
            queue_batches: 4096,
            queue_bytes: 64 << 20,
            reserve_bytes: 256 << 20,
            snapshot_life: Duration::from_secs(300),
            compare_every: Duration::from_secs(24 * 3600),
            keep_aside: Duration::from_secs(7 * 24 * 3600),
            supervises: true,
            heals: true,
            is_mounted: |_| true,
        }
    }

    /// With limits that a few dozen commits reach, so that tests see snapshots, flushes and merges.
    pub fn with_small_limits(self) -> Self {
        Self { snapshot_entries: 60, memtable_bytes: 64 << 10, table_bytes: 128 << 10, ..self }
    }
}

/// What a place holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Surveyed {
    /// Its drive.
    pub drive: DriveId,
    /// The replica's directory.
    pub dir: PathBuf,
    /// What is in it.
    pub found: Found,
}

/// Reads the identities at these places; opens and changes nothing.
pub(super) fn survey(cluster: Option<&str>, places: &[Place]) -> Vec<Surveyed> {
    let look = |place: &Place| Surveyed {
        drive: place.drive,
        dir: place.dir.clone(),
        found: match cluster {
            Some(cluster) => identity::read_at(place, cluster, None),
            None => identity::read(&*place.disk, &place.dir),
        },
    };
    places.iter().map(look).collect()
}
