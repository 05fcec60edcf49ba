//! The facts about a cluster's health, without a judgement.

use std::collections::{BTreeMap, BTreeSet};

use host::devices::MachineDevices;
use kv::{MemberState, MemberStatus};
use net::DriveState;
use runtime::WorkerState;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{DriveId, NodeId};

use super::keyring::KeyringReport;
use super::machines::MachinesReport;
use super::redundancy::RedundancyReport;
use crate::jobs::JobInfo;
use crate::space::RawSpace;

/// Produces a report for each request. It never fails: it reports a part that does not answer as away or unavailable.
#[async_trait::async_trait]
pub trait HealthSource: Send + Sync + 'static {
    /// The current facts.
    async fn report(&self) -> Report;
}

/// Background workers by name.
pub type WorkerReports = BTreeMap<&'static str, WorkerState>;

/// Everything that health and metrics are made of.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Report {
    /// The nodes of the layout, in a stable order.
    pub nodes: Vec<NodeReport>,
    /// The drives whose role is not to take new data.
    pub inactive_drives: BTreeSet<DriveId>,
    /// The devices under the drives of each node that has answered.
    pub devices: BTreeMap<NodeId, MachineDevices>,
    /// The metadata store.
    pub metadata: MetadataReport,
    /// What the data can bear.
    pub redundancy: RedundancyReport,
    /// `None` on a server that other machines cannot join.
    pub machines: Option<MachinesReport>,
    /// The keyring and its copies.
    pub keyring: KeyringReport,
    /// Backups and their holds; `None` until the metadata has answered.
    pub backups: Option<super::BackupHealth>,
    /// The uses of the raw space.
    pub space: RawSpace,
    /// The running jobs.
    pub jobs: Vec<JobInfo>,
    /// The problems that the registered checks found.
    pub problems: Vec<String>,
    /// Sentences that are good to know and no problem.
    pub notes: Vec<String>,
    /// The background workers.
    pub workers: WorkerReports,
    /// Objects in all buckets, when it is known cheaply.
    pub objects: Option<u64>,
    /// The object cache of this process.
    pub cache: objects::CacheMetrics,
    /// Counters of the process, by full metric name.
    pub counters: Vec<(&'static str, u64)>,
    /// Gauges of the process, by full metric name.
    pub gauges: Vec<(&'static str, u64)>,
}

impl Report {
    /// The drives of all nodes.
    pub fn drives(&self) -> impl Iterator<Item = &DriveReport> {
        self.nodes.iter().flat_map(|node| &node.drives)
    }

    pub(super) fn add_cache(&mut self, cache: objects::CacheMetrics) {
        self.cache = cache;
        self.counters.push(("undercroft_object_cache_hits_total", cache.hits));
        self.counters.push(("undercroft_object_cache_misses_total", cache.misses));
        self.gauges.push(("undercroft_object_cache_bytes", cache.bytes));
        self.gauges.push(("undercroft_object_cache_limit_bytes", cache.limit_bytes));
    }
}

/// A node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeReport {
    /// Its id.
    pub id: NodeId,
    /// What people call it.
    pub name: String,
    /// Its drives, in a stable order.
    pub drives: Vec<DriveReport>,
}

impl NodeReport {
    /// Up with all its drives up, down with all away, degraded in between.
    pub fn condition(&self) -> NodeCondition {
        let is_well = |drive: &DriveReport| drive.condition() == DriveCondition::Up;
        if self.drives.iter().all(is_well) {
            NodeCondition::Up
        } else if self.drives.iter().all(|drive| drive.state == DriveState::Away) {
            NodeCondition::Down
        } else {
            NodeCondition::Degraded
        }
    }
}

/// The combined condition of a node's drives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NodeCondition {
    /// All its drives are up.
    Up,
    /// Some of its drives are not up.
    Degraded,
    /// All its drives are away.
    Down,
}

/// A drive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriveReport {
    /// Its id.
    pub id: DriveId,
    /// Where it is, or was when it was last seen.
    pub path: String,
    /// How it is.
    pub state: DriveState,
    /// Whether it may lack shards that records name on it, because it was replaced or is unverified: it counts as lost.
    pub is_refilling: bool,
    /// Whether it has not answered just now: the rest is what was last known of it.
    pub is_silent: bool,
    /// Why it is not as it should be, and what can be done, without a full stop; `None` when nothing is known.
    pub trouble: Option<String>,
    /// Size of its file system in bytes; 0 when away.
    pub capacity_bytes: u64,
    /// Bytes of that file system still free; 0 when away.
    pub available_bytes: u64,
    /// Bytes that it takes before it is full; 0 when away.
    pub room_bytes: u64,
    /// Bytes that are missing for what it has refused for want of room; 0 when it refuses nothing.
    pub missing_bytes: u64,
    /// Bytes that live shards take; 0 when away.
    pub used_bytes: u64,
    /// Live shards; 0 when away.
    pub shards: u64,
    /// Bytes that could not be understood and are kept for people.
    pub quarantine_bytes: u64,
    /// The end of its last complete scrub, in milliseconds since 1970; `None` before the first.
    pub scrubbed_at_ms: Option<u64>,
}

impl DriveReport {
    /// Its condition as operators see it.
    pub fn condition(&self) -> DriveCondition {
        match self.state {
            DriveState::Up | DriveState::Full if self.is_refilling => DriveCondition::Refilling,
            // A drive that refuses objects is full, even if smaller ones would fit.
            DriveState::Up if self.missing_bytes == 0 => DriveCondition::Up,
            DriveState::Up | DriveState::Full => DriveCondition::Full,
            DriveState::Suspect => DriveCondition::Suspect,
            DriveState::Away => DriveCondition::Away,
        }
    }

    /// Whether it will be full soon: the operator should add drives or delete data.
    pub fn is_nearly_full(&self) -> bool {
        const ROOM_BYTES: u64 = 1 << 30;
        let part = |of: u64| self.capacity_bytes / of;
        self.state == DriveState::Up && self.room_bytes < part(50).max(ROOM_BYTES).min(part(20))
    }
}

/// The condition of a drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DriveCondition {
    /// It reads and writes.
    Up,
    /// A write or sync failed: it serves reads and takes no new shards.
    Suspect,
    /// It has no room: it serves reads and deletes.
    Full,
    /// It is absent.
    Away,
    /// It reads and writes, but may lack shards: it was recreated empty, or awaits a sweep after a crash or an absence.
    Refilling,
}

impl DriveCondition {
    /// Every condition with its word in JSON and in metrics.
    pub const ALL: [(Self, &str); 5] = [
        (Self::Up, "up"),
        (Self::Suspect, "suspect"),
        (Self::Full, "full"),
        (Self::Away, "away"),
        (Self::Refilling, "refilling"),
    ];
}

/// The metadata store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataReport {
    /// Name of its engine.
    pub engine: String,
    /// Copies of every record.
    pub replicas: u32,
    /// Whether this process can read from it.
    pub available: bool,
    /// Bytes on disk.
    pub disk_bytes: u64,
    /// Where it is.
    pub path: String,
    /// Whether it is in an outside store, whose durability this process cannot judge.
    pub is_outside: bool,
    /// Whether it is a single store inside of a drive, and lost with that.
    pub is_in_a_drive: bool,
    /// Replicas that there are to be, where it has its own.
    pub wanted: u32,
    /// Its replicas, where it has its own.
    pub members: Vec<MemberReport>,
    /// Whether its commits wait for slow drives; `None` if that is unknown.
    pub speed: Option<super::CommitSpeed>,
    /// Its shards, where it has slices.
    pub shards: Vec<kv::ShardStatus>,
    /// Why a single store is not as it should be, without a full stop; `None` when all is well.
    pub trouble: Option<String>,
    /// See [`kv::KvStatus::refuses_writes`].
    pub refuses_writes: bool,
    /// Risks in the set-up of an outside store.
    pub warnings: Vec<String>,
}

impl MetadataReport {
    /// Whether most of its replicas answer, where it has its own: without them it does not.
    pub fn has_majority(&self) -> bool {
        let (voters, up) = self.voters();
        voters == 0 || up > voters / 2
    }

    /// Whether all records can be read: it answers, and so does each shard that holds some.
    pub fn is_readable(&self) -> bool {
        let is_missed =
            |shard: &kv::ShardStatus| shard.trouble.is_some() && !shard.slices.is_empty();
        self.available && !self.shards.iter().any(is_missed)
    }

    /// The bytes that it takes on the drives that are present.
    pub(super) fn bytes_on_drives(&self) -> u64 {
        let present = self.members.iter().filter(|member| member.is_up);
        let of_replicas: u64 = present.filter_map(|member| member.disk_bytes).sum();
        if self.members.is_empty() && self.is_in_a_drive { self.disk_bytes } else { of_replicas }
    }

    /// Replicas that count for a majority, and those of them that answer.
    fn voters(&self) -> (u32, u32) {
        let count = |is: fn(&MemberReport) -> bool| {
            u32::try_from(self.members.iter().filter(|member| is(member)).count()).unwrap_or(0)
        };
        (count(|member| member.is_voter), count(|member| member.is_voter && member.is_up))
    }
}

/// A replica of the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberReport {
    /// Its id.
    pub id: String,
    /// The drive that it is on.
    pub drive: String,
    /// Its part in the consensus.
    pub state: ReplicaState,
    /// Whether it counts for a majority.
    pub is_voter: bool,
    /// Whether it answers.
    pub is_up: bool,
    /// Whether its disk has too little room for new objects and items.
    pub is_out_of_room: bool,
    /// The last log entry that it has applied, if that is known.
    pub applied: Option<u64>,
    /// Log entries that it lacks, if that is known.
    pub lag: Option<u64>,
    /// Bytes on its disk, if that is known.
    pub disk_bytes: Option<u64>,
    /// Why it is not as it should be, without a full stop; `None` when nothing is known.
    pub trouble: Option<String>,
}

impl From<&MemberStatus> for MemberReport {
    fn from(status: &MemberStatus) -> Self {
        let state = match status.state {
            MemberState::Leader => ReplicaState::Leader,
            MemberState::Follower => ReplicaState::Follower,
            MemberState::Candidate => ReplicaState::Candidate,
            MemberState::Learner => ReplicaState::Learner,
            MemberState::Down => ReplicaState::Down,
        };
        Self {
            id: status.id.clone(),
            drive: status.drive.to_string(),
            state,
            is_voter: state != ReplicaState::Learner,
            is_up: state != ReplicaState::Down,
            is_out_of_room: status.is_out_of_room(),
            applied: status.applied,
            lag: status.lag,
            disk_bytes: status.disk_bytes,
            trouble: status.trouble.clone(),
        }
    }
}

/// A replica's part in the consensus.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    /// It orders the commits.
    Leader,
    /// It votes and follows the leader.
    Follower,
    /// It stands for election.
    Candidate,
    /// It catches up and does not vote yet.
    Learner,
    /// It does not answer.
    #[default]
    Down,
}
