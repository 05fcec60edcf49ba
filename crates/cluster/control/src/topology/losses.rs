//! Questions to ask before a machine or a drive goes: whether the others serve everything, and which objects it takes along.

use std::collections::BTreeSet;
use std::time::Duration;

use net::DriveState;
use objects::{DriveOutage, Failure, ObjectCount};
use placement::DriveDomains;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{DriveId, NodeId};

use crate::handles::Control;
use crate::health::Report;
use crate::operation::{Operation, Progress};
use crate::topology::drives::{self, DrivesError};
use crate::topology::layout::LayoutChangeError;
use crate::topology::nodes::{NodesError, drives_of};
use crate::topology::quorum;
use crate::words::counted;

/// How long an answer waits for a running census.
const CENSUS_WAIT: Duration = Duration::from_secs(5);
const CENSUS_POLL: Duration = Duration::from_millis(200);

/// Says whether the cluster keeps serving all reads and writes if a machine stops now.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct OkToStop {
    /// The node's id. The command line defaults to the machine that receives the request.
    #[schemars(with = "String")]
    pub id: Option<NodeId>,
}

/// Counts the objects that depend on a machine. Reads all blob records and changes nothing.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CountNodeLoss {
    /// The node's id.
    #[schemars(with = "String")]
    pub id: NodeId,
}

/// Counts the objects that depend on a drive. Reads all blob records and changes nothing.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CountDriveLoss {
    /// The drive's id.
    #[schemars(with = "String")]
    pub id: DriveId,
}

/// Whether a machine may stop.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StopVerdict {
    /// Set if it may.
    pub ok_to_stop: bool,
    /// One sentence for each reason why it may not.
    pub reasons: Vec<String>,
}

/// The cost of giving up some drives. Each version of an object counts as one object.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DataLoss {
    /// Objects with a shard on these drives.
    pub affected_objects: u64,
    /// Those of them that the other drives that are present cannot serve.
    pub unreadable_objects: u64,
    /// Those that stay unreadable even if all other drives return.
    pub lost_objects: u64,
    /// The unreadable ones that are readable with these drives, and that wait for repair or for another drive.
    pub savable_objects: u64,
    /// Unfinished multipart uploads that lose a part.
    #[serde(default)]
    pub lost_uploads: u64,
    /// Set if too few of the metadata's replicas are known to run on the other drives.
    #[serde(default)]
    pub endangers_quorum: bool,
}

impl DataLoss {
    /// Whether nothing depends on the drives.
    pub fn is_harmless(&self) -> bool {
        self.affected_objects + self.lost_uploads == 0 && !self.endangers_quorum
    }

    /// The count in sentences.
    pub fn in_words(&self) -> String {
        let Self { affected_objects: affected, lost_objects: lost, .. } = *self;
        let mut text = match (affected, lost) {
            (0, _) => "No object has a shard there.".to_owned(),
            (_, 0) => format!(
                "No object is lost. {} shards there, and so less redundancy until repair rebuilds those shards.",
                counted(affected, "object has", "objects have")
            ),
            _ => format!(
                "This permanently loses {}, because too few shards remain on the other drives. {} repair.",
                counted(lost, "object", "objects"),
                counted(affected.saturating_sub(lost), "other object needs", "other objects need")
            ),
        };
        let waiting = self.unreadable_objects.saturating_sub(lost);
        if waiting > 0 {
            text += &format!(" {waiting} of them cannot be read until other drives return.");
        }
        if self.lost_uploads > 0 {
            let uploads =
                counted(self.lost_uploads, "unfinished upload loses", "unfinished uploads lose");
            text += &format!(" {uploads} parts, which their clients must send again.");
        }
        if self.endangers_quorum {
            text += " The metadata could lose its quorum or its only copy, and all requests would then fail.";
        }
        text
    }
}

impl Operation for OkToStop {
    const NAME: &'static str = "ok_to_stop";
    type Reply = StopVerdict;
    type Error = NodesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let report = counted_report(control).await;
        if let Some(id) = self.id.filter(|id| report.nodes.iter().all(|node| node.id != *id)) {
            membership::nodes::get(&control.membership()?.records, id).await?;
        }
        let reasons = report.reasons_not_to_stop(self.id);
        Ok(StopVerdict { ok_to_stop: reasons.is_empty(), reasons })
    }
}

impl Operation for CountNodeLoss {
    const NAME: &'static str = "node_loss";
    type Reply = DataLoss;
    type Error = NodesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        membership::nodes::get(&control.membership()?.records, self.id).await?;
        Ok(count(control, &drives_of(control, self.id).await?)
            .await
            .map_err(LayoutChangeError::from)?)
    }
}

impl Operation for CountDriveLoss {
    const NAME: &'static str = "drive_loss";
    type Reply = DataLoss;
    type Error = DrivesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let id = drives::find(control, self.id).await?.id;
        Ok(count(control, &[id]).await.map_err(LayoutChangeError::from)?)
    }
}

/// A report, after a short wait for the census if one is running.
pub(crate) async fn counted_report(control: &Control) -> Report {
    let clock = &control.runtime.clock;
    let deadline = clock.monotonic() + CENSUS_WAIT;
    loop {
        let report = control.health.report().await;
        if !report.redundancy.is_uncounted || clock.monotonic() >= deadline {
            return report;
        }
        clock.sleep(CENSUS_POLL).await;
    }
}

/// Counts from the blob records, not from the census.
///
/// # Errors
/// Those of the metadata store.
pub async fn count(control: &Control, going: &[DriveId]) -> Result<DataLoss, Failure> {
    if going.is_empty() {
        return Ok(DataLoss::default());
    }
    let (engine, report) = (&control.engine, control.health.report().await);
    let domains = DriveDomains::of(&engine.layout());
    let endangers_quorum = control.store.drive_among(going).is_some()
        || quorum::depends_on(&control.kv.status().await?, &engine.layout(), going);
    let going: BTreeSet<DriveId> = going.iter().copied().collect();
    let mut now = DriveOutage::default();
    for drive in report.drives() {
        let is_late = drive.is_silent && !going.contains(&drive.id);
        now.away.extend((drive.state == DriveState::Away || is_late).then_some(drive.id));
        now.refilling.extend(drive.is_refilling.then_some(drive.id));
    }
    let others = &(&now.away | &now.refilling) - &going;
    let after = DriveOutage { away: &now.away | &going, ..now.clone() };
    let at_best = DriveOutage { away: going.clone(), ..now.clone() };
    let [mut affected, mut unreadable, mut lost, mut savable] = <[ObjectCount; 4]>::default();
    let mut from = None;
    loop {
        let (blobs, next) = engine.live_blobs(from.as_ref()).await?;
        for blob in &blobs {
            if !blob.location.copies.iter().any(|copy| going.contains(&copy.drive)) {
                continue;
            }
            affected.add(blob);
            if engine.is_readable(blob, &domains, &after).await {
                continue;
            }
            unreadable.add(blob);
            if !engine.is_readable(blob, &domains, &at_best).await {
                lost.add(blob);
            }
            let spare = domains.spare(&blob.group(&domains), &others);
            let waits = blob.has_task || spare < Some(blob.location.geometry.parity());
            if waits && engine.is_readable(blob, &domains, &now).await {
                savable.add(blob);
            }
        }
        from = next;
        if from.is_none() {
            return Ok(DataLoss {
                affected_objects: affected.total(),
                unreadable_objects: unreadable.total(),
                lost_objects: lost.total(),
                savable_objects: savable.total(),
                lost_uploads: lost.uploads(),
                endangers_quorum,
            });
        }
    }
}
