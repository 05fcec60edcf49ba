//! Moves shards for a rebalancing pass, on all machines that hold ranges.
//!
//! The leader reads the records and plans the moves. Each machine takes a batch whenever it has finished the last, so a slow
//! one takes fewer. It checks the blob's record again and commits under its revision, so a stale or repeated order is harmless.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use object_records::blob::Blob;
use object_records::{BlobLocation, Home, Record as _};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use types::{BucketId, DriveId, NodeId, UnixMillis};

use super::SMALL_BYTES;
use super::new_copies::Doubt;
use super::rebuild_blob::{Mended, Ready};
use crate::engine::Engine;
use crate::error::Failure;

/// A machine that takes longer to answer an empty order gets no batch.
const PROBE_PATIENCE: Duration = Duration::from_secs(2);
/// The interval at which the leader checks that a working machine still holds ranges.
const LOOK: Duration = Duration::from_secs(1);

/// The moves of one blob.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MoveOrder {
    bucket: u64,
    /// A blob record with the location that the plan assumed.
    record: Vec<u8>,
    shards: Vec<(u8, DriveId)>,
}

/// A machine's answer to orders.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MoveReport {
    /// It has repairs to do, so no machine should move shards.
    is_repairing: bool,
    outcomes: Vec<MoveOutcome>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MoveOutcome {
    /// Bytes of shards that were written and committed.
    Moved(u64),
    /// The blob was collected.
    Gone,
    /// The blob has changed or needs repair first, or the outcome is unknown.
    Later,
    /// No drive took a copy.
    Failed,
}

/// Commits of moves whose outcome is unknown.
#[derive(Default)]
pub(crate) struct MoveDoubts(Mutex<Vec<Doubt>>);

impl MoveOrder {
    pub(super) fn new(home: Home, seen: &BlobLocation, shards: &[(u8, DriveId)]) -> Self {
        let record = Blob { location: seen.clone(), created_at: UnixMillis(0) }.encode().to_vec();
        Self { bucket: home.bucket().get(), record, shards: shards.to_vec() }
    }
}

impl Engine {
    /// Carries out `orders`: several for small blobs, or one for a large blob. Without orders it only reports.
    ///
    /// # Errors
    /// Those of the metadata store; some shards may have moved.
    #[runtime::boxed]
    pub async fn move_shards(&self, orders: &[MoveOrder]) -> Result<MoveReport, Failure> {
        let upkeep = &self.inner.upkeep;
        let check = async |order: &MoveOrder| {
            let seen = Blob::decode(&order.record)?.location;
            self.ready_to_move(Home::of(BucketId::new(order.bucket)), &seen, &order.shards).await
        };
        let checks: Vec<_> = orders.iter().map(check).collect();
        let (mut outcomes, mut places, mut jobs) = (Vec::new(), Vec::new(), Vec::new());
        for (place, ready) in try_join_all(checks).await?.into_iter().enumerate() {
            let is_gone = matches!(ready, Ready::Gone);
            outcomes.push(if is_gone { MoveOutcome::Gone } else { MoveOutcome::Later });
            if let Ready::Now(job) = ready {
                places.push(place);
                jobs.push(*job);
            }
        }
        let doubts = &upkeep.move_doubts.0;
        let mended = match &jobs[..] {
            [job] if job.blob.location.len > SMALL_BYTES => self.mend_large(&jobs, doubts).await,
            jobs => self.mend_small(jobs, doubts).await,
        };
        for (place, mended) in places.into_iter().zip(mended) {
            outcomes[place] = match mended? {
                Mended::Yes { bytes, .. } => MoveOutcome::Moved(bytes),
                Mended::Again | Mended::Lost => MoveOutcome::Later,
                Mended::No => MoveOutcome::Failed,
            };
        }
        let moved = outcomes.iter().map(|outcome| match outcome {
            MoveOutcome::Moved(bytes) => *bytes,
            _ => 0,
        });
        self.inner.figures.moved_bytes.fetch_add(moved.sum(), Ordering::Relaxed);
        let is_repairing = upkeep.repairing.load(Ordering::Acquire) || self.is_adopting();
        Ok(MoveReport { is_repairing, outcomes })
    }

    pub(crate) async fn settle_moves(&self) -> Result<(), Failure> {
        self.settle(&self.inner.upkeep.move_doubts.0).await
    }

    /// The other machines that take orders now; `None` while one of them repairs.
    pub(super) async fn movers(&self) -> Option<Vec<NodeId>> {
        let (clock, nodes) = (&*self.inner.runtime.clock, self.other_holders());
        let probe = |node: NodeId| runtime::timeout(clock, PROBE_PATIENCE, self.order(node, &[]));
        let reports = join_all(nodes.clone().into_iter().map(probe)).await;
        let mut movers = Vec::new();
        for (node, report) in nodes.into_iter().zip(reports) {
            match report.flatten() {
                Some(report) if report.is_repairing => return None,
                Some(_) => movers.push(node),
                None => {}
            }
        }
        Some(movers)
    }

    /// Has this machine and the `movers` carry out the batches. Returns one outcome for each order.
    pub(super) async fn move_batches(
        &self,
        movers: &[NodeId],
        batches: &[Vec<MoveOrder>],
    ) -> Result<Vec<MoveOutcome>, Failure> {
        let unknown = |batch: &Vec<MoveOrder>| vec![MoveOutcome::Later; batch.len()];
        let outcomes = Mutex::new(batches.iter().map(unknown).collect::<Vec<_>>());
        let left = Mutex::new(0..batches.len());
        let next = || left.lock().next();
        let (next, results) = (&next, &outcomes);
        let work = |mover: Option<NodeId>| async move {
            while let Some(place) = next() {
                let batch = &batches[place];
                let report = match mover {
                    Some(node) => self.order(node, batch).await,
                    None => Some(self.move_shards(batch).await?),
                };
                let Some(report) = report.filter(|it| it.outcomes.len() == batch.len()) else {
                    break;
                };
                results.lock()[place] = report.outcomes;
            }
            Ok::<(), Failure>(())
        };
        let mut all = vec![work(None)];
        for node in movers {
            all.push(work(Some(*node)));
        }
        join_all(all).await.into_iter().collect::<Result<(), _>>()?;
        Ok(outcomes.into_inner().concat())
    }

    /// A large blob may take minutes, so only the loss of its ranges ends the wait for a machine.
    async fn order(&self, node: NodeId, orders: &[MoveOrder]) -> Option<MoveReport> {
        let peers = self.inner.upkeep.shares.peers.get()?;
        let is_lost = async {
            while self.other_holders().contains(&node) && self.leads() {
                self.inner.runtime.clock.sleep(LOOK).await;
            }
        };
        tokio::select! {
            biased;
            report = peers.order(node, orders) => report,
            () = is_lost => None,
        }
    }
}
