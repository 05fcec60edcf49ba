//! Which drives there are, which of them a new blob goes to, and how it is cut for them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use erasure::Geometry;
use net::ShardTransport;
use parking_lot::{Mutex, RwLock};
use placement::DriveTier;
use runtime::Clock;
use types::{BlobId, DriveId};

use crate::error::StoreError;
use crate::states::{DriveStates, Known};
use crate::topology::Topology;

/// Once enough shards have taken a step, the others have this long to follow, or are left behind.
pub(crate) const GRACE: Duration = Duration::from_secs(2);
/// The same for drives that were left behind a moment ago.
const SHORT_GRACE: Duration = Duration::from_millis(50);
/// How long that moment is.
const STRAGGLER_FOR: Duration = Duration::from_secs(10);
/// The whole grace grows by this many round trips: a step first drains what the line holds.
const GRACE_ROUND_TRIPS: u32 = 4;

/// A storage class's demands on a blob. The blob keeps them, whatever becomes of the class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlobSpec {
    /// The geometry; `None` follows the number of drives.
    pub geometry: Option<Geometry>,
    /// The tier whose drives placement prefers.
    pub tier: DriveTier,
}

/// The drives of the layout that counts and their states.
pub(crate) struct Drives {
    clock: Arc<dyn Clock>,
    topology: RwLock<Arc<Topology>>,
    states: Arc<DriveStates>,
    /// Drives that did not come along within the whole grace, and until when (on the monotonic clock) nobody
    /// waits so long for them again.
    stragglers: Mutex<HashMap<DriveId, Duration>>,
}

/// Where a blob goes. Asking again for a replacement takes what has failed meanwhile into account.
pub(crate) struct Choice {
    /// How it is cut.
    pub(crate) geometry: Geometry,
    /// One drive for each shard, by index.
    pub(crate) drives: Vec<DriveId>,
    blob: BlobId,
    tier: DriveTier,
    topology: Arc<Topology>,
    up: Arc<HashSet<DriveId>>,
}

impl Drives {
    pub(crate) fn new(
        carrier: Arc<dyn ShardTransport>,
        clock: Arc<dyn Clock>,
        topology: Topology,
    ) -> Self {
        Self {
            states: DriveStates::new(carrier, clock.clone()),
            clock,
            topology: RwLock::new(Arc::new(topology)),
            stragglers: Mutex::default(),
        }
    }

    /// What counts now. Whoever looks more than once in one operation keeps what is handed out.
    pub(crate) fn topology(&self) -> Arc<Topology> {
        self.topology.read().clone()
    }

    /// Puts `next` in the place of what counts, unless that is of a later epoch: what counted before.
    pub(crate) fn replace_topology(&self, next: Topology) -> Option<Arc<Topology>> {
        let mut topology = self.topology.write();
        let is_old = next.layout.epoch < topology.layout.epoch;
        (!is_old).then(|| std::mem::replace(&mut *topology, Arc::new(next)))
    }

    /// The drives for a new blob of which this geometry was `asked`, none of them in `failed`.
    ///
    /// # Errors
    /// [`StoreError::Full`] or [`StoreError::TooFewDrives`].
    pub(crate) async fn choose(
        &self,
        blob: BlobId,
        asked: BlobSpec,
        failed: &HashSet<DriveId>,
    ) -> Result<Choice, StoreError> {
        let known = self.states.recent(self.topology()).await;
        if let Ok(choice) = Self::choose_among(known, blob, asked, failed) {
            return Ok(choice);
        }
        // Drives may have come back since their last answers.
        Self::choose_among(self.states.confirmed(self.topology()).await, blob, asked, failed)
    }

    fn choose_among(
        known: Known,
        blob: BlobId,
        asked: BlobSpec,
        failed: &HashSet<DriveId>,
    ) -> Result<Choice, StoreError> {
        let (topology, layout) = (&known.topology, &known.topology.layout);
        let usable = |drive| known.up.contains(&drive) && !failed.contains(&drive);
        let Some(geometry) = topology.writable(asked, usable) else {
            let would_fit = topology.fitting(asked, layout.room(usable) + known.full).is_some();
            return Err(if would_fit { StoreError::Full } else { StoreError::TooFewDrives });
        };
        let drives = topology.place(layout.group_of(blob), geometry, asked.tier, usable);
        Ok(Choice {
            geometry,
            drives,
            blob,
            tier: asked.tier,
            topology: known.topology,
            up: known.up,
        })
    }

    /// The next best drive for a shard of a blob whose drive failed: neither `failed` nor `used`.
    pub(crate) fn replacement(
        &self,
        choice: &Choice,
        failed: &HashSet<DriveId>,
        used: &HashSet<DriveId>,
    ) -> Option<DriveId> {
        let usable = |drive| choice.up.contains(&drive) && !failed.contains(&drive);
        let group = choice.topology.layout.group_of(choice.blob);
        let order = choice.topology.place(group, choice.geometry, choice.tier, usable);
        order.into_iter().find(|drive| !used.contains(drive))
    }

    /// Whether a blob of which this was `asked` can be cut for the drives that are left without those that `failed`.
    pub(crate) fn can_narrow(
        &self,
        choice: &Choice,
        asked: BlobSpec,
        failed: &HashSet<DriveId>,
    ) -> bool {
        let usable = |drive| choice.up.contains(&drive) && !failed.contains(&drive);
        let room = choice.topology.layout.room(usable);
        choice.topology.fitting(asked, room).is_some()
    }

    /// Makes the next choice ask all drives again: one of them was not as it was thought to be.
    pub(crate) fn forget(&self) {
        self.states.forget();
    }

    /// The last measured round trips to `drives`; zero where none is known. Starts probes if they are old.
    pub(crate) fn round_trips(&self, drives: &[DriveId]) -> Vec<Duration> {
        self.states.measure(&self.topology());
        drives.iter().map(|drive| self.states.round_trip(*drive)).collect()
    }

    /// How long to wait for these drives, now that enough others are done, which `took` so long.
    pub(crate) fn grace(&self, drives: impl Iterator<Item = DriveId>, took: Duration) -> Duration {
        let (stragglers, now) = (self.stragglers.lock(), self.clock.monotonic());
        let is_straggler = |drive| stragglers.get(&drive).is_some_and(|&until| now < until);
        let grace_of = |drive| match is_straggler(drive) {
            true => SHORT_GRACE + self.states.round_trip(drive),
            false => GRACE + took + GRACE_ROUND_TRIPS * self.states.round_trip(drive),
        };
        drives.map(grace_of).max().unwrap_or(SHORT_GRACE)
    }

    /// This drive was left behind after a step that had begun `ago`; only who had the whole grace counts.
    pub(crate) fn left_behind(&self, drive: DriveId, ago: Duration) {
        if ago >= GRACE {
            let until = self.clock.monotonic() + STRAGGLER_FOR;
            self.stragglers.lock().insert(drive, until);
        }
    }

    /// This drive has made a shard durable in time.
    pub(crate) fn came_along(&self, drive: DriveId) {
        self.stragglers.lock().remove(&drive);
    }
}
