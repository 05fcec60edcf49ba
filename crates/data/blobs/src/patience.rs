//! How long a step of a write waits for the shards that are behind the others.
//!
//! A drive that hangs must not hold up writes, so the waits are short. But on a busy narrow line every shard is slow, and TCP
//! shares the line unevenly. So a wait starts again while the shards behind are still being delivered.

use std::time::Duration;

use net::{DeliveryMeter, ShardId};
use types::DriveId;

use crate::drives::GRACE;

/// No step waits longer than this for progress, however few shards have taken it.
pub(crate) const STEP_MAX: Duration = Duration::from_secs(60);
/// How long a step waits for progress towards a write quorum once enough shards have taken it to read the blob.
pub(crate) const QUORUM_MAX: Duration = Duration::from_secs(20);
/// A write waits for shards beyond its quorum at most this many times as long as it has waited for quorums.
const LAGGARD_FACTOR: u32 = 4;

/// The shards that have not finished a step.
#[derive(Default)]
pub(crate) struct Laggards(Vec<Laggard>);

struct Laggard {
    id: ShardId,
    drive: DriveId,
    delivery: Option<DeliveryMeter>,
}

impl Laggards {
    pub(crate) fn add(&mut self, id: ShardId, drive: DriveId, mut delivery: Option<DeliveryMeter>) {
        if let Some(delivery) = &mut delivery {
            delivery.advance();
        }
        self.0.push(Laggard { id, drive, delivery });
    }

    pub(crate) fn remove(&mut self, id: ShardId) {
        self.0.retain(|laggard| laggard.id != id);
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = (ShardId, DriveId)> {
        self.0.iter().map(|laggard| (laggard.id, laggard.drive))
    }

    /// The most bytes that one of them has delivered since the last look, or since the step began.
    fn advance(&mut self) -> u64 {
        let meters = self.0.iter_mut().filter_map(|laggard| laggard.delivery.as_mut());
        meters.map(DeliveryMeter::advance).max().unwrap_or(0)
    }

    /// Whether a step that lacks its quorum should wait once more.
    pub(crate) fn are_worth_another_wait(&mut self) -> bool {
        let meters = self.0.iter_mut().filter_map(|laggard| laggard.delivery.as_mut());
        let mut has_any_progressed = false;
        // Every meter takes its look, so that none counts these bytes for a later wait.
        for meter in meters {
            has_any_progressed |= meter.has_progressed();
        }
        has_any_progressed
    }
}

/// The time that one write may still spend on shards beyond its quorum.
#[derive(Default)]
pub(crate) struct LaggardAllowance(Duration);

impl LaggardAllowance {
    /// Notes that a step has `waited` for its quorum.
    pub(crate) fn earn(&mut self, waited: Duration) {
        self.0 += waited * LAGGARD_FACTOR;
    }

    /// A further grace for `laggards`, if they move and the write has been slow anyway.
    pub(crate) fn extend(&mut self, laggards: &mut Laggards) -> Option<Duration> {
        let rest = self.0.checked_sub(GRACE).filter(|_| laggards.advance() > 0)?;
        self.0 = rest;
        Some(GRACE)
    }
}
