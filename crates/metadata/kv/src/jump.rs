//! The jump of the revision that follows a restore.
//!
//! A store that was set back would give out the revisions of its lost history again, and clients hold those: in the
//! sequence numbers, event ids and iterators of streams, the receipts of queues, the sequencers of events and the
//! revisions of tables' policies. So the first commit after a restore jumps over the lost history. The other cure, an
//! epoch inside each such number, would change its form, which 0.3 could not read, and each new feature would have to
//! remember it. Ids of versions, uploads, snapshots, jobs and backups are random or carry the time, and need no cure.
//!
//! Nothing in the store tells how far the lost history went, and two restores of one backup begin alike. So the revision
//! jumps to the time in microseconds. No store keeps up a million revisions a second, so the clock is ahead of every
//! history, and each restore lands above the one before. Such revisions fit the signed 64 bits of the databases, and
//! the 53 bits of a JSON number.
//!
//! If the clock is visibly wrong, the revision leaps by a fixed distance instead. One case remains: the clock went back
//! between two restores, and the second store knows nothing of the first. Its revisions are then lower than those of the
//! lost history, though they almost surely repeat none.

use types::{Revision, UnixMillis};

use crate::{Batch, Guard, Key};

/// No record has this key: see [`Batch::jump_above`].
const MARK: &str = "/revision-jump";
/// A clock is wrong if it shows a time before 2020, or one that a JSON number cannot hold.
const PLAUSIBLE_MICROS: std::ops::Range<u64> = 1_577_836_800_000_000..1 << 53;
/// More revisions than a history loses, and few enough that the clock passes them within two days.
const LEAP: u64 = 1 << 36;

/// A revision above all that a store gave out before it was set back to `restored`.
pub fn above_lost_history(restored: Revision, now: UnixMillis) -> Revision {
    let clock = now.0.saturating_mul(1000);
    if PLAUSIBLE_MICROS.contains(&clock) && clock > restored.0 {
        return Revision(clock);
    }
    tracing::warn!(
        "this machine's clock is wrong, or was wrong at an earlier restore: set it before the next restore, or the \
         sequence numbers of streams may fall"
    );
    // Even a wrong clock runs, and so keeps two restores of one backup apart.
    Revision(restored.0 + LEAP + clock % LEAP)
}

impl Batch {
    /// Gives this commit and all later ones, in every slice, a revision above `floor`.
    ///
    /// The mark is a guard that always holds, so every log can carry it. A replica of 0.3 would apply it without the
    /// jump. Commit it only while the store's replicas are stopped or in this process.
    pub fn jump_above(&mut self, floor: Revision) -> &mut Self {
        let floor = i64::try_from(floor.0).unwrap_or(i64::MAX);
        self.guards.extend(Key::control(MARK).ok().map(|mark| Guard::AtMost(mark, floor)));
        self
    }

    /// The floor of [`Self::jump_above`].
    pub fn jump(&self) -> Option<Revision> {
        self.guards.iter().find_map(|guard| match guard {
            Guard::AtMost(key, floor) if key.as_bytes() == MARK.as_bytes() => {
                u64::try_from(*floor).ok().map(Revision)
            }
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;
    /// What a very busy store uses in a second.
    const BUSY: u64 = 500_000;

    fn restore(backup: u64, at_ms: u64) -> u64 {
        above_lost_history(Revision(backup), UnixMillis(at_ms)).0
    }

    #[test]
    fn each_restore_lands_above_the_history_before_it_whichever_backup_it_takes() {
        let first = restore(70, NOW_MS);
        let of_later_backup = restore(first + 5, NOW_MS + 1000);
        let of_first_backup_again = restore(70, NOW_MS + 2000);
        assert!(first > 1 << 50, "{first}");
        assert!(of_later_backup > first + BUSY);
        assert!(of_first_backup_again > of_later_backup + BUSY);
        assert!(of_first_backup_again < 1 << 53);
    }

    #[test]
    fn a_wrong_clock_still_leaps_and_keeps_two_restores_apart() {
        let restored_before = restore(70, NOW_MS);
        let wrong_clocks = [
            (70, 0),
            (70, NOW_MS * 1000),
            (restored_before, 60_000),
            (restored_before, NOW_MS - 86_400_000),
        ];
        for (backup, at_ms) in wrong_clocks {
            let first = restore(backup, at_ms);
            let second = restore(backup, at_ms + 1000);
            assert!(first > backup + 86_400 * BUSY, "{backup} at {at_ms}");
            assert!(second > first + BUSY, "{backup} at {at_ms}");
            assert!(second < 1 << 53, "{backup} at {at_ms}");
        }
    }
}
