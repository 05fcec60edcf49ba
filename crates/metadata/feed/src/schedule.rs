//! The times at which a consumer has work that no entry causes. The worker keeps them while the consumer has no lane.
//!
//! They lie on the monotonic clock and are not stored: after a restart, all parked entries are retried at once.

use std::collections::BTreeMap;
use std::time::Duration;

use kv::KeyRange;
use runtime::Backoff;

use crate::courier::RetriedPage;
use crate::parking::ParkingClass;
use crate::tuning::FeedTuning;

/// The pause before the first retry of a parked entry.
pub(crate) const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// After a page of retries that all failed, the round rests this many times as long as the page took.
const PAGE_REST: u32 = 4;
/// The same between two rounds of stalled entries, once the pauses have grown.
const STALLED_REST: u32 = 10;
/// The same for refused entries. A receiver may refuse a long body only at its end.
const REFUSED_REST: u32 = 100;

/// Work that no entry causes. At most one task does each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Chore {
    Rescan,
    Probe,
    Compare,
    Retry(ParkingClass),
}

#[derive(Default)]
pub(crate) struct ChoreSchedule {
    /// `None` while the chore runs.
    due_at: BTreeMap<Chore, Option<Duration>>,
    rounds: [RetryRound; ParkingClass::ALL.len()],
}

/// One pass over the parked entries of a class.
#[derive(Default)]
pub(crate) struct RetryRound {
    /// The entries that it has not reached; `None` at its start.
    pub(crate) rest: Option<KeyRange>,
    spent: Duration,
    /// The pause that has preceded it.
    pause: Duration,
}

impl ChoreSchedule {
    /// Plans a chore, unless it runs or is planned for an earlier time.
    pub(crate) fn plan(&mut self, chore: Chore, at: Duration) {
        let planned = self.due_at.entry(chore).or_insert(Some(at));
        *planned = planned.map(|planned| planned.min(at));
    }

    /// Plans a chore, unless it runs or is planned.
    pub(crate) fn ensure(&mut self, chore: Chore, at: Duration) {
        self.due_at.entry(chore).or_insert(Some(at));
    }

    /// A chore that is due. It runs until [`Self::finish`].
    pub(crate) fn take_due(&mut self, now: Duration) -> Option<Chore> {
        let (chore, at) = self.due_at.iter_mut().find(|(_, at)| at.is_some_and(|at| at <= now))?;
        *at = None;
        Some(*chore)
    }

    pub(crate) fn finish(&mut self, chore: Chore) {
        self.due_at.remove(&chore);
    }

    pub(crate) fn is_due(&self, now: Duration) -> bool {
        self.due_at.values().flatten().any(|at| *at <= now)
    }

    pub(crate) fn round(&mut self, class: ParkingClass) -> &mut RetryRound {
        &mut self.rounds[class as usize]
    }
}

impl RetryRound {
    /// Notes a page that `took` so long. Returns the pause before the next.
    pub(crate) fn advance(
        &mut self,
        class: ParkingClass,
        page: &RetriedPage,
        took: Duration,
        tuning: &FeedTuning,
    ) -> Duration {
        let (limit, rest_factor) = match class {
            ParkingClass::Stalled => (tuning.retry_pause_max, STALLED_REST),
            ParkingClass::Refused => (tuning.refused_pause_max, REFUSED_REST),
        };
        self.rest.clone_from(&page.rest);
        self.spent += took;
        if page.has_progress && class == ParkingClass::Stalled {
            self.pause = Duration::ZERO;
        }
        if self.rest.is_some() {
            return if page.has_progress { Duration::ZERO } else { limit.min(took * PAGE_REST) };
        }
        let spent = std::mem::take(&mut self.spent);
        let limit = (spent * rest_factor).clamp(limit, limit * tuning.stretch_max);
        self.pause = Backoff::new(FIRST_PAUSE, limit).pause_after(self.pause);
        self.pause
    }
}
