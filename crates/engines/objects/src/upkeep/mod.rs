//! What the background workers of the engine share: their options, and what they know of each other.
//!
//! The modules survey the stored blobs and rewrite old ones. Not here: `repair`, `scrub`, `collect` and `expiry`.

pub(crate) mod audit;
pub(crate) mod forecast;
mod held_losses;
mod margin;
pub(crate) mod recent;
pub(crate) mod reencode;
pub(crate) mod refills;
pub(crate) mod removed_names;
pub(crate) mod seal_backlog;
pub(crate) mod shares;
pub(crate) mod survey;
mod sweeps;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use blobs::VoidQueue;
use copy_verdict::CensusFacts;
use net::{DriveState, DriveStatus};
use parking_lot::Mutex;
use placement::{Drive, DriveRole};
use tokio::sync::Notify;
use types::DriveId;

use crate::engine::Engine;
use crate::metadata::scan::TokenIndex;
use crate::metadata::share::Share;
use crate::repair::{MoveDoubts, RepairMarks};
use crate::upkeep::held_losses::HeldLosses;
use crate::upkeep::margin::Margins;
use crate::upkeep::refills::Refills;
use crate::upkeep::shares::Shares;
use crate::upkeep::sweeps::SweepRequests;

/// The census of shards that health keeps in this process.
#[async_trait::async_trait]
pub trait CensusSource: Send + Sync {
    /// Holds the census against the drives as they are now.
    async fn census_facts(&self) -> CensusFacts;
}

/// The documented log target of repair.
const REPAIR_LOG: &str = "objects::repair";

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
    /// When a blob that only a hold keeps was last found to be lost.
    pub held_loss_at: Option<types::UnixMillis>,
}

impl RepairWaits {
    /// The waits of two machines together.
    pub fn plus(self, other: Self) -> Self {
        Self {
            repairs: self.repairs + other.repairs,
            postponed: self.postponed + other.postponed,
            moves: self.moves + other.moves,
            exposed: self.exposed + other.exposed,
            held: self.held.or(other.held),
            held_loss_at: self.held_loss_at.max(other.held_loss_at),
        }
    }
}

/// What the workers know of each other.
pub(crate) struct Shared {
    /// Blobs that this process repairs or encodes again now. That only saves work: another machine's scrub may file their new
    /// copies as garbage, but it raises the revision of the blob's record, so the repair conflicts.
    pub(crate) in_repair: RepairMarks,
    /// A repair task was filed, or those that wait may be worth another look.
    pub(crate) repair_filed: Notify,
    /// Where repair tasks wait.
    pub(crate) repairs: TokenIndex,
    pub(crate) shares: Shares,
    pub(crate) move_doubts: MoveDoubts,
    pub(crate) sweep: SweepRequests,
    /// Counts the changes of drives and shares, after which waiting tasks deserve a retry.
    pub(crate) wakes: AtomicU64,
    /// A pass over all blobs was asked for that brings them to where they should be.
    pub(crate) rebalance_asked: Notify,
    /// Set when a blob was seen that rebalancing should spread.
    pub(crate) saw_exposed: AtomicBool,
    pub(crate) waits: Mutex<RepairWaits>,
    pub(crate) held_losses: Mutex<HeldLosses>,
    /// A drive has come back, for which copies may have waited that are to move.
    pub(crate) drive_returned: Notify,
    /// Bytes that are left on drives that are being emptied, by the last pass that looked.
    pub(crate) draining: Mutex<BTreeMap<DriveId, u64>>,
    /// There are repairs that can be done now: nothing is moved meanwhile.
    pub(crate) repairing: AtomicBool,
    /// See [`Engine::is_adopting`].
    pub(crate) adopting: AtomicBool,
    /// See [`Engine::use_census`].
    pub(crate) census_source: Mutex<Option<Weak<dyn CensusSource>>>,
    /// A lost blob was replaced, so the next round of repair looks at the resting tasks too.
    pub(crate) has_refilled: AtomicBool,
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
            in_repair: RepairMarks::default(),
            repair_filed: Notify::new(),
            repairs: TokenIndex::default(),
            shares: Shares::default(),
            move_doubts: MoveDoubts::default(),
            sweep: SweepRequests::default(),
            wakes: AtomicU64::new(0),
            rebalance_asked: Notify::new(),
            saw_exposed: AtomicBool::new(false),
            waits: Mutex::default(),
            held_losses: Mutex::default(),
            drive_returned: Notify::new(),
            draining: Mutex::default(),
            repairing: AtomicBool::new(false),
            adopting: AtomicBool::new(false),
            census_source: Mutex::default(),
            has_refilled: AtomicBool::new(false),
            void,
            absences: Absences::default(),
            refills: Refills::default(),
            margins: Margins::default(),
        }
    }
}

/// Drives that are away or suspect, and since when this process has seen them so, on the monotonic clock.
#[derive(Default)]
pub(crate) struct Absences {
    since: Mutex<BTreeMap<DriveId, Absence>>,
}

#[derive(Clone, Copy)]
struct Absence {
    since: Duration,
    /// Whether it was reported as out.
    told: bool,
    was_suspect: bool,
}

/// What has changed since drives were last looked at.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    /// Drives that are there again.
    pub(crate) returned: Vec<DriveId>,
    /// One of them had failed calls, so it may have lost shards.
    pub(crate) returned_suspect: bool,
    /// One of them was away for so long that others have its copies by now.
    pub(crate) returned_late: bool,
    /// A drive has been away for so long that its copies are to be made again elsewhere.
    pub(crate) gone_out: bool,
}

impl Absence {
    fn new(since: Duration) -> Self {
        Self { since, told: false, was_suspect: false }
    }
}

impl Absences {
    /// The absent drives and those of them that are out, both ascending.
    fn lists(&self) -> (Vec<DriveId>, Vec<DriveId>) {
        let since = self.since.lock();
        let out = since.iter().filter(|(_, absence)| absence.told).map(|(drive, _)| *drive);
        (since.keys().copied().collect(), out.collect())
    }

    /// Takes over the leader's [`Self::lists`]. If this machine leads later, the waits continue.
    fn adopt(&self, away: &[DriveId], out: &[DriveId], now: Duration) {
        let mut since = self.since.lock();
        since.retain(|drive, _| away.contains(drive));
        for drive in away {
            since.entry(*drive).or_insert(Absence::new(now)).told = out.contains(drive);
        }
    }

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
                changes.returned.extend(absence.map(|_| *drive));
                changes.returned_suspect |= absence.is_some_and(|absence| absence.was_suspect);
                changes.returned_late |= absence.is_some_and(|absence| absence.told);
                continue;
            }
            let absence = since.entry(*drive).or_insert(Absence::new(now));
            absence.was_suspect |= *state == DriveState::Suspect;
            if !absence.told && now >= absence.since + out_after {
                absence.told = true;
                changes.gone_out = true;
            }
        }
        changes
    }

    fn is_out(&self, drive: DriveId, now: Duration, out_after: Duration) -> bool {
        let since = self.since.lock();
        since.get(&drive).is_some_and(|absence| absence.told || now >= absence.since + out_after)
    }
}

impl Engine {
    /// The blobs that wait in this machine's share, and on the leader those of rebalancing.
    pub fn repair_waits(&self) -> RepairWaits {
        let mut waits = *self.inner.upkeep.waits.lock();
        waits.held_loss_at = self.inner.upkeep.held_losses.lock().found_at;
        if self.share() == Share::NONE {
            (waits.repairs, waits.postponed) = (0, 0);
        }
        if !self.leads() {
            (waits.moves, waits.exposed, waits.held) = (0, 0, None);
        }
        waits
    }

    /// The unreadable blobs in this machine's share.
    pub(crate) fn unrecoverable(&self) -> u64 {
        let counted = self.inner.figures.unrecoverable.load(Ordering::Relaxed);
        if self.share() == Share::NONE { 0 } else { counted }
    }

    /// Follows the drives on the leader, and asks for the sweeps and passes that their changes need.
    pub(crate) fn watch_drives(&self, drives: &[(Drive, DriveStatus)]) {
        let (upkeep, now) = (&self.inner.upkeep, self.inner.runtime.clock.monotonic());
        let statuses: Vec<_> = drives.iter().map(|(drive, status)| (drive.id, *status)).collect();
        let states: Vec<_> = statuses.iter().map(|(id, status)| (*id, status.state)).collect();
        if upkeep.refills.observe(&statuses, now) {
            tracing::info!(target: REPAIR_LOG, "a drive is new or unverified, so a sweep looks for the shards that it lacks");
            self.sweep();
        }
        let changes = upkeep.absences.observe(&states, now, self.inner.options.out_after);
        let has_returned = !changes.returned.is_empty();
        // In format 3 a machine asks for a sweep itself if its drives may have changed while they were away.
        let is_doubted =
            changes.returned_suspect || changes.returned_late || !self.is_upkeep_shared();
        if changes.gone_out || (has_returned && is_doubted) {
            tracing::info!(target: REPAIR_LOG, ?changes, "drives have changed: all blobs are compared with what the drives have");
            self.sweep();
        } else if has_returned {
            upkeep.sweep.returned.lock().extend(&changes.returned);
            self.wake_repairs();
        }
        if has_returned {
            upkeep.drive_returned.notify_one();
        }
        if changes.returned_late {
            upkeep.rebalance_asked.notify_one();
        }
    }

    /// Tells rebalancing if it should spread this blob, and returns whether it should.
    pub fn note_spread(&self, blob: &object_records::BlobLocation) -> bool {
        let is_exposed = blob.is_exposed(&self.topology());
        if is_exposed {
            self.inner.upkeep.saw_exposed.store(true, Ordering::Release);
        }
        is_exposed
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
        inner.upkeep.absences.is_out(
            drive,
            inner.runtime.clock.monotonic(),
            inner.options.out_after,
        )
    }
}

#[cfg(test)]
mod tests {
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
        assert!(!absences.is_out(drive, second(14), second(10)));
        assert!(absences.is_out(drive, second(15), second(10)));
        assert_eq!(observe(DriveState::Away, 15), Changes { gone_out: true, ..nothing.clone() });
        assert_eq!(observe(DriveState::Away, 16), nothing);
        let back = Changes {
            returned: vec![drive],
            returned_suspect: true,
            returned_late: true,
            gone_out: false,
        };
        assert_eq!(observe(DriveState::Full, 17), back);
        assert!(!absences.is_out(drive, second(99), second(10)));
        assert_eq!(observe(DriveState::Up, 18), nothing);
    }
}
