//! A judged report in the form that operators read.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{DriveId, NodeId};

use super::assessment::{Status, assess};
use super::devices::DeviceFailure;
use super::redundancy::COUNTING;
use super::report::{
    DriveCondition, DriveReport, MemberReport, NodeCondition, NodeReport, ReplicaState, Report,
};

/// The health of a cluster with all its drives.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Health {
    /// The judgement.
    #[serde(flatten)]
    pub summary: HealthSummary,
    /// The nodes of the layout.
    pub nodes: Vec<NodeHealth>,
}

/// The judgement of a cluster's health.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct HealthSummary {
    /// The overall judgement.
    pub status: Status,
    /// The version of the program that answers.
    pub version: String,
    /// One sentence for each problem; empty when healthy.
    pub problems: Vec<String>,
    /// One sentence for each risk that follows from the operator's choices and does not affect `status`.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// One sentence for each notable fact that does not affect `status`.
    pub notes: Vec<String>,
    /// How many more drives may fail while all reads and writes still work.
    pub drives_may_be_lost_now: u32,
    /// How many more machines may fail while the others serve all reads and writes.
    #[serde(default)]
    pub machines_may_be_lost_now: u32,
    /// The same for zones. Machines without a zone share one.
    #[serde(default)]
    pub zones_may_be_lost_now: u32,
    /// Whether any one physical device may fail. `status` and the counts above take each drive as a device of its own.
    /// Absent before 0.5.
    pub device_failure: Option<DeviceFailure>,
    /// Set when data would be lost with a device that several drives share, or may share.
    pub device_warning: Option<String>,
    /// Versions of objects with too few shards on the drives that are present.
    #[serde(default)]
    pub unreadable_objects: u64,
    /// Data and parity shards of new objects of the standard class, such as `3+2`.
    pub geometry: String,
    /// Blobs that lack some of their shards.
    pub under_replicated: u64,
    /// Blobs with too few intact shards to be read.
    pub unrecoverable: u64,
    /// The metadata store.
    pub metadata: MetadataHealth,
    /// Backups and their holds; `null` until the metadata has answered.
    pub backups: Option<super::BackupHealth>,
    /// The object cache of the machine that answers; `null` if it is off.
    pub object_cache: Option<CacheHealth>,
}

/// The cache of hot objects.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CacheHealth {
    /// The memory that it uses.
    pub bytes: u64,
    /// Its share of the memory budget.
    pub limit_bytes: u64,
    /// The share of stripes that GETs took from it since the start, 0 to 100.
    pub hit_percent: u64,
}

/// The health of a node.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeHealth {
    /// The node's id.
    #[schemars(with = "String")]
    pub id: NodeId,
    /// `node-1`, `node-2` and so on, in the order of the layout.
    pub name: String,
    /// The combined condition of its drives.
    pub state: NodeCondition,
    /// Its drives.
    pub drives: Vec<DriveHealth>,
}

/// The health of a drive. The figures of a drive that is away are 0.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DriveHealth {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
    /// Its last known directory.
    pub path: String,
    /// Its condition.
    pub state: DriveCondition,
    /// Its problem and the remedy, if known.
    pub trouble: Option<String>,
    /// The size of its file system.
    pub capacity_bytes: u64,
    /// Free bytes of its file system.
    pub available_bytes: u64,
    /// Bytes that it accepts before it is full.
    pub room_bytes: u64,
    /// Bytes of live shards.
    pub used_bytes: u64,
    /// The number of live shards.
    pub shards: u64,
    /// Bytes of unreadable files that were set aside.
    pub quarantine_bytes: u64,
    /// The end of its last complete scrub, in milliseconds since 1970; `null` before the first.
    pub scrubbed_at_ms: Option<u64>,
}

/// A server that holds slices of the metadata.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct MetadataShard {
    /// Its name in MongoDB.
    pub name: String,
    /// The slices of data, from 0 to 15, of which it holds a part.
    pub slices: Vec<usize>,
    /// Whether it holds the control records.
    pub has_control: bool,
    /// The number of its records.
    pub records: u64,
    /// Their size on its disk.
    pub disk_bytes: u64,
    /// Why it does not answer.
    pub trouble: Option<String>,
}

impl From<kv::ShardStatus> for MetadataShard {
    fn from(
        kv::ShardStatus { name, mut slices, records, disk_bytes, trouble }: kv::ShardStatus,
    ) -> Self {
        let has_control = slices.pop_if(|slice| *slice == kv::Slices::DATA).is_some();
        Self { name, slices, has_control, records, disk_bytes, trouble }
    }
}

/// The health of the metadata store.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct MetadataHealth {
    /// Its shards, if it has slices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shards: Vec<MetadataShard>,
    /// The engine's name.
    pub engine: String,
    /// Copies of every record.
    pub replicas: u32,
    /// Whether the store answers.
    pub available: bool,
    /// Its size on disk.
    pub disk_bytes: u64,
    /// Its location, without a password.
    pub path: String,
    /// How many more drives may fail before the metadata is unavailable; `null` if it does not depend on drives.
    pub drives_may_be_lost_now: Option<u32>,
    /// The same for machines.
    pub machines_may_be_lost_now: Option<u32>,
    /// The same for zones.
    pub zones_may_be_lost_now: Option<u32>,
    /// Its replicas on drives.
    pub members: Vec<Replica>,
    /// Whether commits wait for slow drives; `null` without replicas or a leader, and if no tier or dedication tells
    /// the drives apart.
    pub speed: Option<super::CommitSpeed>,
    /// Set when the metadata has a single replica.
    pub warning: Option<String>,
}

/// A replica of the metadata.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Replica {
    /// Its drive and incarnation.
    pub id: String,
    /// The id of its drive.
    pub drive: String,
    /// Its part in the consensus.
    pub state: ReplicaState,
    /// The last log entry that it has applied, if known.
    pub applied: Option<u64>,
    /// Log entries by which it trails the leader, if known.
    pub lag: Option<u64>,
    /// Its size on disk, if known.
    pub disk_bytes: Option<u64>,
    /// Its problem, if known.
    pub trouble: Option<String>,
}

impl Health {
    /// Judges `report`; `version` is the program's.
    pub fn new(report: &Report, version: &str) -> Self {
        let nodes = report.nodes.iter().map(NodeHealth::from).collect();
        Self { summary: HealthSummary::new(report, version), nodes }
    }
}

impl HealthSummary {
    /// Whether the redundancy is unknown, because its count has not ended.
    pub fn is_counting(&self) -> bool {
        self.problems.iter().any(|problem| problem == COUNTING)
    }

    pub(crate) fn new(report: &Report, version: &str) -> Self {
        let (assessment, metadata) = (assess(report), &report.metadata);
        let of_metadata = assessment.metadata_may_be_lost;
        let objects::CacheMetrics { bytes, limit_bytes, hits, misses } = report.cache;
        let limited = |count| (count < u32::MAX).then_some(count);
        Self {
            status: assessment.status,
            version: version.to_owned(),
            problems: assessment.problems,
            warnings: assessment.warnings,
            notes: assessment.notes,
            drives_may_be_lost_now: assessment.may_be_lost.drives,
            machines_may_be_lost_now: assessment.may_be_lost.machines,
            zones_may_be_lost_now: assessment.may_be_lost.zones,
            device_failure: Some(assessment.devices.failure),
            device_warning: assessment.devices.warning,
            unreadable_objects: report.redundancy.unreadable_objects,
            geometry: report.redundancy.geometry.clone(),
            under_replicated: report.redundancy.under_replicated,
            unrecoverable: report.redundancy.unrecoverable,
            backups: report.backups.clone(),
            object_cache: (limit_bytes > 0).then(|| CacheHealth {
                bytes,
                limit_bytes,
                hit_percent: hits * 100 / (hits + misses).max(1),
            }),
            metadata: MetadataHealth {
                shards: metadata.shards.iter().cloned().map(MetadataShard::from).collect(),
                engine: metadata.engine.clone(),
                replicas: metadata.replicas,
                available: metadata.available,
                disk_bytes: metadata.disk_bytes,
                path: metadata.path.clone(),
                drives_may_be_lost_now: limited(of_metadata.drives),
                machines_may_be_lost_now: limited(of_metadata.machines),
                zones_may_be_lost_now: limited(of_metadata.zones),
                members: metadata.members.iter().cloned().map(Replica::from).collect(),
                speed: metadata.speed,
                warning: assessment.metadata_warning,
            },
        }
    }
}

impl From<&NodeReport> for NodeHealth {
    fn from(node: &NodeReport) -> Self {
        let drives = node.drives.iter().map(DriveHealth::from).collect();
        Self { id: node.id, name: node.name.clone(), state: node.condition(), drives }
    }
}

impl From<&DriveReport> for DriveHealth {
    fn from(drive: &DriveReport) -> Self {
        Self {
            id: drive.id,
            path: drive.path.clone(),
            state: drive.condition(),
            trouble: drive.trouble.clone(),
            capacity_bytes: drive.capacity_bytes,
            available_bytes: drive.available_bytes,
            room_bytes: drive.room_bytes,
            used_bytes: drive.used_bytes,
            shards: drive.shards,
            quarantine_bytes: drive.quarantine_bytes,
            scrubbed_at_ms: drive.scrubbed_at_ms,
        }
    }
}

impl From<MemberReport> for Replica {
    fn from(member: MemberReport) -> Self {
        let MemberReport { id, drive, state, applied, lag, disk_bytes, trouble, .. } = member;
        Self { id, drive, state, applied, lag, disk_bytes, trouble }
    }
}
