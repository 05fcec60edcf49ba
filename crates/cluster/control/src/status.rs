//! The status of the whole cluster. It answers within a second, also while the metadata is unavailable.

use std::collections::BTreeMap;
use std::convert::Infallible;

use host::node::{NodeStatus, WorkerActivity, WorkerStatus};
use membership::nodes::Node;
use net::DriveState;
use objects::UPKEEP_RANGES;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{DriveId, NodeId};

use crate::handles::{Control, Membership};
use crate::health::{DeviceFailure, HealthSummary, PATIENCE, Report, Status};
use crate::jobs::JobInfo;
use crate::operation::{Operation, Progress};
use crate::space::RawSpace;
use crate::throttled_tables;
use crate::topology::drives::{self, DriveInfo};
use crate::topology::nodes::{self, ListedNode};
use crate::topology::upgrade;
use crate::words::counted;

/// The worker that empties draining drives.
const REBALANCE: &str = "rebalance";

/// Shows the health of the whole cluster and the progress of repair and rebalancing.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetStatus;

/// The status of a cluster.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// The judgement of `GET /health`.
    #[serde(flatten)]
    pub health: HealthSummary,
    /// The machines; empty on a server without peers.
    pub nodes: Vec<ListedNode>,
    /// All drives.
    pub drives: Vec<DriveInfo>,
    /// The drives that are being emptied.
    #[serde(default)]
    pub draining: Vec<DrainProgress>,
    /// The workers of the node that holds the upkeep lease.
    pub work: Vec<WorkerStatus>,
    /// The machines that repair and collect; empty on a server without peers.
    #[serde(default)]
    pub shares: Vec<UpkeepShare>,
    /// The running jobs.
    #[serde(default)]
    pub jobs: Vec<JobInfo>,
    /// The uses of the raw space; absent before 0.3.
    pub space: Option<RawSpace>,
    /// Whether the S3 address serves DynamoDB too; `null` on a store without tables, or if the switch cannot be read.
    pub is_one_address: Option<bool>,
    /// The cluster's id; absent before 0.5.
    pub cluster: Option<String>,
    /// The metadata directory of the server that answers; absent before 0.5.
    pub answered_from: Option<String>,
}

impl ClusterStatus {
    /// An estimate of the space for objects of the default class; `None` if the server reports no space.
    pub fn usable_space_in_words(&self) -> Option<String> {
        Some(self.space.as_ref()?.usable_in_words(self.health.geometry.parse().ok()?))
    }

    /// The fault tolerance, as it completes "The cluster …". It names machines and zones only if there are several.
    pub fn tolerance_in_words(&self) -> String {
        let Self { health, nodes, .. } = self;
        let has_zones = nodes.windows(2).any(|pair| pair[0].node.zone != pair[1].node.zone);
        let mut kinds = vec![(health.drives_may_be_lost_now, "drive")];
        kinds.extend((nodes.len() > 1).then_some((health.machines_may_be_lost_now, "machine")));
        kinds.extend(has_zones.then_some((health.zones_may_be_lost_now, "zone")));
        let mut tolerated = Vec::new();
        let mut fatal = Vec::new();
        for (count, kind) in kinds {
            match count {
                0 => fatal.push(kind),
                _ => tolerated.push(counted(count, kind, &format!("{kind}s"))),
            }
        }
        let tolerated = tolerated.join(" or ");
        let fatal = fatal.join(" or ");
        if tolerated.is_empty() {
            let further = if health.status == Status::Healthy { "" } else { "further " };
            return format!("tolerates no {further}{fatal} failure");
        }
        if let Some(doubt) = self.device_doubt() {
            return format!("{doubt}, although it has redundancy for {tolerated}");
        }
        if fatal.is_empty() {
            return format!("tolerates the failure of {tolerated}");
        }
        format!("tolerates the failure of {tolerated}, but not of a {fatal}")
    }

    fn device_doubt(&self) -> Option<&'static str> {
        match self.health.device_failure? {
            DeviceFailure::Tolerated => None,
            DeviceFailure::NotTolerated => Some("tolerates no device failure"),
            DeviceFailure::Unknown => Some("may not tolerate a device failure"),
        }
    }
}

/// A machine's part in repair and collection.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct UpkeepShare {
    /// The node's id.
    #[schemars(with = "String")]
    pub node: NodeId,
    /// Its host name.
    pub name: String,
    /// Its part of all blobs, from 0 to 100.
    pub percent: f64,
    /// Blobs of its part that it cannot repair now.
    pub waiting_blobs: u64,
    /// Its worker `repair`.
    pub repair: WorkerStatus,
}

/// The progress of emptying a drive.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DrainProgress {
    /// The drive's id.
    #[schemars(with = "String")]
    pub drive: DriveId,
    /// Bytes still to move; `null` until they are counted.
    pub left_bytes: Option<u64>,
    /// The remaining time at the current rate; `null` while no data moves.
    pub time_left_ms: Option<u64>,
    /// Whether a metadata replica on the drive has yet to move.
    #[serde(default)]
    pub has_replica: bool,
}

impl Operation for GetStatus {
    const NAME: &'static str = "status";
    type Reply = ClusterStatus;
    type Error = Infallible;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (report, statuses, recorded, pending_upgrade, is_one_address) = tokio::join!(
            control.health.report(),
            control.node_statuses(),
            last_known_nodes(control),
            upgrade::pending_note(control),
            is_one_address(control)
        );
        let mut health = HealthSummary::new(&report, control.version);
        health.notes.extend(pending_upgrade);
        let drives = drives::listed(control, &report);
        health.notes.extend(drives.iter().filter_map(DriveInfo::replacement_warning));
        let nodes = nodes::listed(recorded, &statuses);
        let shares = shares(&nodes, &statuses);
        // A server without peers is not among `statuses`.
        let own = control.node_status.status();
        let throttled = statuses.values().chain([&own]).flat_map(|it| &it.throttled_tables);
        health.notes.extend(throttled_tables::notes(throttled));
        let on_duty = statuses.into_values().find(|status| status.has_duty).unwrap_or(own);
        Ok(ClusterStatus {
            health,
            nodes,
            drives,
            draining: draining(control, &on_duty, &report),
            work: on_duty.workers,
            shares,
            jobs: report.jobs,
            space: Some(report.space),
            is_one_address,
            cluster: Some(control.store.cluster.clone()),
            answered_from: Some(control.machine.meta.display().to_string()),
        })
    }
}

fn shares(nodes: &[ListedNode], statuses: &BTreeMap<NodeId, NodeStatus>) -> Vec<UpkeepShare> {
    let share = |(id, status): (&NodeId, &NodeStatus)| {
        let listed = nodes.iter().find(|listed| listed.node.id == *id);
        Some(UpkeepShare {
            node: *id,
            name: listed.map(|listed| listed.node.name.clone()).unwrap_or_default(),
            percent: (1000.0 * status.ranges as f64 / UPKEEP_RANGES as f64).round() / 10.0,
            waiting_blobs: status.waits.repairs + status.waits.postponed,
            repair: status.workers.iter().find(|worker| worker.name == "repair")?.clone(),
        })
    };
    statuses.iter().filter(|(_, status)| status.ranges > 0).filter_map(share).collect()
}

async fn is_one_address(control: &Control) -> Option<bool> {
    let is_on = control.one_address.as_ref()?.is_on();
    runtime::timeout(&*control.runtime.clock, PATIENCE, is_on).await?.ok()
}

async fn last_known_nodes(control: &Control) -> Vec<Node> {
    let Some(Membership { records, last_nodes, .. }) = &control.membership else {
        return Vec::new();
    };
    let records = records.clone();
    let list = async move { membership::nodes::list(&records).await.ok() };
    last_nodes.try_ask(PATIENCE, list).await.value().unwrap_or_default()
}

/// Only the node that plans the moves knows how much is left.
fn draining(control: &Control, on_duty: &NodeStatus, report: &Report) -> Vec<DrainProgress> {
    let mover = on_duty.workers.iter().find(|worker| worker.name == REBALANCE);
    let mover = mover.filter(|worker| worker.state == WorkerActivity::Running);
    let rate = mover.map(|worker| worker.rate_per_second).filter(|rate| *rate > 0.0);
    let progress = |drive: DriveId| {
        let left_bytes = on_duty.draining.get(&drive).copied();
        let time_left_ms =
            left_bytes.zip(rate).map(|(left, rate)| (left as f64 / rate * 1000.0) as u64);
        // Learners count, as they do for `drive remove`. A replica on a drive that answers may only be unheard.
        let answers = report.drives().any(|it| it.id == drive && it.state != DriveState::Away);
        let mut members = report.metadata.members.iter();
        let has_replica = members.any(|it| it.drive == drive.to_string() && (it.is_up || answers));
        DrainProgress { drive, left_bytes, time_left_ms, has_replica }
    };
    control.engine.draining().into_keys().map(progress).collect()
}
