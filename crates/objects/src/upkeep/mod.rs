//! What the background workers of the engine share: their options, and what they know of each other.
//!
//! The modules survey the stored blobs and rewrite old ones. Not here: `repair`, `scrub`, `collect` and `expiry`.

pub(crate) mod audit;
pub(crate) mod forecast;
mod margin;
pub(crate) mod recent;
mod reencode;
pub(crate) mod refills;
pub(crate) mod seal_backlog;
pub(crate) mod survey;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use blobs::VoidQueue;
use net::DriveState;
use parking_lot::Mutex;
use placement::DriveRole;
use tokio::sync::Notify;
use types::{BlobId, DriveId};

use crate::engine::Engine;
use crate::metadata::scan::TokenIndex;
use crate::upkeep::margin::Margins;
use crate::upkeep::refills::Refills;

/// How the background workers behave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpkeepOptions {
    /// In which time every frame of every drive is verified once.
    pub scrub_pass: Duration,
    /// How long a drive may be away before its copies are made again elsewhere.
    pub out_after: Duration,
    /// The length of a day in lifecycle rules and restores. Only tests shorten it.
    pub day: Duration,
}

impl Default for UpkeepOptions {
    fn default() -> Self {
        const DAY: Duration = Duration::from_secs(24 * 3600);
        Self { scrub_pass: 14 * DAY, out_after: Duration::from_secs(600), day: DAY }
    }
}

/// Blobs that repair and rebalancing could not help in their last rounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct RepairWaits {
    /// They lack shards, or have a narrower geometry than they should.
    pub repairs: u64,
    /// They are wider than the layout, and wait for a new drive before they give up parity.
    pub postponed: u64,
    /// They must leave a draining drive, or be spread over machines or zones.
    pub moves: u64,
    /// The running pass has yet to spread them.
    pub exposed: u64,
    /// Badly spread blobs that only a hold keeps, and when they were counted.
    pub held: Option<(u64, types::UnixMillis)>,
}

/// What the workers know of each other.
pub(crate) struct Shared {
    /// Blobs that are being repaired or encoded again now: copies of them that no record names yet are not orphans.
    in_repair: Mutex<HashSet<BlobId>>,
    /// A repair task was filed, or those that wait may be worth another look.
    pub(crate) repair_filed: Notify,
    /// Where repair tasks wait.
    pub(crate) repairs: TokenIndex,
    /// A pass over all blob records was asked for.
    pub(crate) sweep_asked: Notify,
    /// How often a pass was asked for.
    pub(crate) sweeps: AtomicU64,
    /// A pass over all blobs was asked for that brings them to where they should be.
    pub(crate) rebalance_asked: Notify,
    /// Set when a blob was seen that rebalancing should spread.
    pub(crate) saw_exposed: AtomicBool,
    pub(crate) waits: Mutex<RepairWaits>,
    /// A drive has come back, for which copies may have waited that are to move.
    pub(crate) drive_returned: Notify,
    /// Bytes that are left on drives that are being emptied, by the last pass that looked.
    pub(crate) draining: Mutex<BTreeMap<DriveId, u64>>,
    /// There are repairs that can be done now: nothing is moved meanwhile.
    pub(crate) repairing: AtomicBool,
    /// See [`Engine::is_adopting`].
    pub(crate) adopting: AtomicBool,
    /// Copies to be deleted, because no record will ever name them.
    pub(crate) void: Arc<VoidQueue>,
    /// Drives that are not as they should be, and since when.
    pub(crate) absences: Absences,
    /// Drives that were made again empty, and lack shards.
    pub(crate) refills: Refills,
    /// What the most endangered blob bears.
    pub(crate) margins: Margins,
}

impl Shared {
    pub(crate) fn new(void: Arc<VoidQueue>) -> Self {
        Self {
            in_repair: Mutex::default(),
            repair_filed: Notify::new(),
            repairs: TokenIndex::default(),
            sweep_asked: Notify::new(),
            sweeps: AtomicU64::new(0),
            rebalance_asked: Notify::new(),
            saw_exposed: AtomicBool::new(false),
            waits: Mutex::default(),
            drive_returned: Notify::new(),
            draining: Mutex::default(),
            repairing: AtomicBool::new(false),
            adopting: AtomicBool::new(false),
            void,
            absences: Absences::default(),
            refills: Refills::default(),
            margins: Margins::default(),
        }
    }

    /// Marks `blob` as being repaired; `None` when it is already.
    pub(crate) fn begin_repair(&self, blob: BlobId) -> Option<InRepair<'_>> {
        let is_first = self.in_repair.lock().insert(blob);
        // Made only if it counts: when one is dropped, the blob is not marked any more.
        is_first.then(|| InRepair { shared: self, blob })
    }

    /// Whether `blob` is being repaired or encoded again now.
    pub(crate) fn is_in_repair(&self, blob: BlobId) -> bool {
        self.in_repair.lock().contains(&blob)
    }
}

/// A blob that is being repaired; no longer when this is dropped.
pub(crate) struct InRepair<'a> {
    shared: &'a Shared,
    blob: BlobId,
}

impl Drop for InRepair<'_> {
    fn drop(&mut self) {
        self.shared.in_repair.lock().remove(&self.blob);
    }
}

/// Drives that are away or suspect, and since when this process has seen them so, on the monotonic clock.
#[derive(Default)]
pub(crate) struct Absences {
    since: Mutex<HashMap<DriveId, Absence>>,
}

#[derive(Clone, Copy)]
struct Absence {
    since: Duration,
    /// Whether somebody was told that it is out.
    told: bool,
}

/// What has changed since drives were last looked at.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    /// A drive is there again.
    pub(crate) returned: bool,
    /// And that was away for so long that others have its copies by now.
    pub(crate) returned_late: bool,
    /// A drive has been away for so long that its copies are to be made again elsewhere.
    pub(crate) gone_out: bool,
}

impl Absences {
    /// Takes note of how the drives are now.
    pub(crate) fn observe(
        &self,
        states: &[(DriveId, DriveState)],
        now: Duration,
        out_after: Duration,
    ) -> Changes {
        let (mut since, mut changes) = (self.since.lock(), Changes::default());
        // One that left the layout and joins it again begins anew.
        since.retain(|known, _| states.iter().any(|(drive, _)| drive == known));
        for (drive, state) in states {
            if matches!(state, DriveState::Up | DriveState::Full) {
                let absence = since.remove(drive);
                changes.returned |= absence.is_some();
                changes.returned_late |= absence.is_some_and(|absence| absence.told);
                continue;
            }
            let absence = since.entry(*drive).or_insert(Absence { since: now, told: false });
            if !absence.told && now >= absence.since + out_after {
                absence.told = true;
                changes.gone_out = true;
            }
        }
        changes
    }

    /// How long this drive has been away or suspect; `None` when it is not.
    pub(crate) fn length(&self, drive: DriveId, now: Duration) -> Option<Duration> {
        self.since.lock().get(&drive).map(|absence| now.saturating_sub(absence.since))
    }
}

impl Engine {
    /// Asks for a pass over all blob records, which files repair tasks for copies that are not where they should
    /// be: a drive has come back, or has been replaced by an empty one. Tasks that wait are looked at again.
    pub fn sweep(&self) {
        let shared = &self.inner.upkeep;
        shared.sweeps.fetch_add(1, Ordering::AcqRel);
        shared.sweep_asked.notify_one();
        shared.repair_filed.notify_one();
    }

    /// What this process's workers wait with. Current only on the node with the upkeep lease.
    pub fn repair_waits(&self) -> RepairWaits {
        *self.inner.upkeep.waits.lock()
    }

    /// Tells rebalancing if it should spread this blob.
    pub(crate) fn note_spread(&self, blob: &object_records::BlobLocation) {
        if blob.is_exposed(&self.topology()) {
            self.inner.upkeep.saw_exposed.store(true, Ordering::Release);
        }
    }

    /// Whether the copies on `drive` count as lost for good: it is not in the layout, or out of it, or has been away
    /// or suspect for too long. A pass over all blob records files them as missing.
    pub(crate) fn is_out(&self, drive: DriveId) -> bool {
        let inner = &self.inner;
        let role = self.topology().layout.drive(drive).map(|drive| drive.state);
        match role {
            None | Some(DriveRole::Out) => return true,
            Some(DriveRole::Disabled) => return false,
            Some(DriveRole::Active | DriveRole::Draining | DriveRole::Metadata) => {}
        }
        let now = inner.runtime.clock.monotonic();
        let away = inner.upkeep.absences.length(drive, now);
        away.is_some_and(|away| away >= inner.options.out_after)
    }
}

#[cfg(test)]
mod tests {
    use types::SessionId;

    use super::*;

    #[test]
    fn a_drive_is_out_once_and_returns_once() {
        let (absences, drive) = (Absences::default(), DriveId::new(1));
        let second = Duration::from_secs;
        let observe = |state, at| absences.observe(&[(drive, state)], second(at), second(10));
        let nothing = Changes::default();
        assert_eq!(observe(DriveState::Up, 0), nothing);
        assert_eq!(observe(DriveState::Away, 5), nothing);
        assert_eq!(observe(DriveState::Suspect, 14), nothing);
        assert_eq!(absences.length(drive, second(14)), Some(second(9)));
        assert_eq!(observe(DriveState::Away, 15), Changes { gone_out: true, ..nothing });
        assert_eq!(observe(DriveState::Away, 16), nothing);
        let back = Changes { returned: true, returned_late: true, ..nothing };
        assert_eq!(observe(DriveState::Full, 17), back);
        assert_eq!(absences.length(drive, second(17)), None);
        assert_eq!(observe(DriveState::Up, 18), nothing);
    }

    #[test]
    fn a_blob_is_repaired_by_one_at_a_time() {
        let shared = Shared::new(Arc::default());
        let blob = BlobId { session: SessionId::new(1), sequence: 2 };
        let first = shared.begin_repair(blob);
        assert!(first.is_some() && shared.begin_repair(blob).is_none());
        assert!(shared.is_in_repair(blob), "whoever came second has ended the work of the first");
        drop(first);
        assert!(shared.begin_repair(blob).is_some());
    }
}
