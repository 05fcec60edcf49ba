//! Drives that were lost and made again, empty. Each counts as lost until one whole sweep has found nothing missing on it.
//!
//! The mark lies with the drive ([`net::DriveStatus::refill`]), so that restarts and other machines know it. Here is when
//! a sweep may end it. A write that was under way when the drive was lost may have counted on shards that went with it,
//! and be recorded only behind a sweep: so a sweep counts that began long enough after the drive was made again, or that
//! began when no such writer was left.
//!
//! Not here: finding what is missing (`scrub/sweep`), and making it again (`repair`).

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use net::{DriveState, DriveStatus};
use parking_lot::Mutex;
use runtime::Backoff;
use types::{DriveId, RefillId};

/// A write that takes longer checks its own copies after its commit (`Engine::recheck_slow_write`).
pub(crate) const SETTLED_AFTER: Duration = Duration::from_secs(15);
/// When another sweep looks again, after one that has found something missing.
const AGAIN_MIN: Duration = Duration::from_secs(1);
/// How long a sweep that is due waits for repair.
const REPAIR_FIRST: Duration = Duration::from_secs(60);
/// The pause doubles up to this.
const AGAIN_MAX: Duration = Duration::from_secs(600);

/// See the module.
#[derive(Default)]
pub(crate) struct Refills(Mutex<State>);

#[derive(Default)]
struct State {
    /// Drives that wait for their refill.
    waiting: HashMap<DriveId, Waiting>,
    /// When the next sweep looks after them, on the monotonic clock.
    next: Duration,
    pause: Duration,
}

#[derive(Clone, Copy)]
struct Waiting {
    refill: RefillId,
    /// From then on, on the monotonic clock, a sweep that begins counts.
    settled_at: Duration,
}

/// What one sweep can say of drives that wait for their refill.
#[derive(Default)]
pub(crate) struct Verdict {
    /// Those that it may find whole.
    candidates: HashMap<DriveId, RefillId>,
    lacking: HashSet<DriveId>,
}

impl Refills {
    /// At the start of an engine: these drives were made again before it, and no writer session of before is open.
    pub(crate) fn begin_settled(&self, statuses: &[(DriveId, DriveStatus)]) {
        let refills = statuses.iter().filter_map(|(drive, status)| Some((*drive, status.refill?)));
        let settled_at = Duration::ZERO;
        let waiting = refills.map(|(drive, refill)| (drive, Waiting { refill, settled_at }));
        self.0.lock().waiting.extend(waiting);
    }

    /// Takes note of how the drives are. Whether one has been made again that was not known.
    pub(crate) fn observe(&self, statuses: &[(DriveId, DriveStatus)], now: Duration) -> bool {
        let (mut state, mut is_new) = (self.0.lock(), false);
        for (drive, status) in statuses {
            match status.refill {
                Some(refill) => {
                    let known = state.waiting.get(drive).filter(|known| known.refill == refill);
                    if known.is_none() {
                        let settled_at = now + SETTLED_AFTER;
                        state.waiting.insert(*drive, Waiting { refill, settled_at });
                        is_new = true;
                    }
                }
                // One that is away still waits, if it comes back as it is.
                None if status.state == DriveState::Away => {}
                None => drop(state.waiting.remove(drive)),
            }
        }
        state.waiting.retain(|drive, _| statuses.iter().any(|(known, _)| known == drive));
        if is_new {
            (state.next, state.pause) = (now, AGAIN_MIN);
        }
        is_new
    }

    /// Whether a sweep should look after drives that wait. While repair has work there is little hope, so it is left to
    /// that for a while.
    pub(crate) fn wants_sweep(&self, now: Duration, is_repairing: bool) -> bool {
        let state = self.0.lock();
        let patience = if is_repairing { REPAIR_FIRST } else { Duration::ZERO };
        !state.waiting.is_empty() && now >= state.next + patience
    }

    /// A sweep begins.
    pub(crate) fn begin(&self, now: Duration) -> Verdict {
        let state = self.0.lock();
        let settled = state.waiting.iter().filter(|(_, waiting)| waiting.settled_at <= now);
        let candidates = settled.map(|(drive, waiting)| (*drive, waiting.refill)).collect();
        Verdict { candidates, lacking: HashSet::new() }
    }

    /// A sweep has ended that took so long. The next one begins when it can verify a further drive, or else after a pause.
    pub(crate) fn end(&self, now: Duration, took: Duration) {
        let mut state = self.0.lock();
        let began = now.saturating_sub(took);
        let settled = || state.waiting.values().map(|waiting| waiting.settled_at);
        let next_settled = settled().filter(|at| *at > began).min();
        // A sweep that came too early for all drives says nothing against them, so it does not lengthen the pause.
        let has_counted = settled().any(|at| at <= began);
        let again = has_counted.then(|| now + state.pause.clamp(AGAIN_MIN, AGAIN_MAX));
        let next = again.into_iter().chain(next_settled).min().unwrap_or(now);
        state.next = next.max(now + took);
        if has_counted {
            state.pause = Backoff::new(AGAIN_MIN, AGAIN_MAX).pause_after(state.pause);
        }
    }
}

impl Verdict {
    /// Something that records name is not on this drive, or the drive could not be asked.
    pub(crate) fn lacks(&mut self, drive: DriveId) {
        if self.candidates.contains_key(&drive) {
            self.lacking.insert(drive);
        }
    }

    /// The refills that are done, once the sweep has seen all records.
    pub(crate) fn done(self) -> impl Iterator<Item = (DriveId, RefillId)> {
        let Self { candidates, lacking } = self;
        candidates.into_iter().filter(move |(drive, _)| !lacking.contains(drive))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DRIVE: DriveId = DriveId::new(1);

    fn status(refill: Option<u64>, state: DriveState) -> [(DriveId, DriveStatus); 1] {
        let refill = refill.map(RefillId::new);
        let status = DriveStatus { state, refill, ..DriveStatus::AWAY };
        [(DRIVE, status)]
    }

    fn done(verdict: Verdict) -> Vec<u64> {
        verdict.done().map(|(_, refill)| refill.get()).collect()
    }

    #[test]
    fn only_a_sweep_that_began_after_former_writes_counts() {
        let (refills, second) = (Refills::default(), Duration::from_secs);
        assert!(!refills.observe(&status(None, DriveState::Up), second(0)));
        assert!(!refills.wants_sweep(second(0), false));
        assert!(refills.observe(&status(Some(7), DriveState::Up), second(1)));
        assert!(refills.wants_sweep(second(1), false), "what is missing is found at once");
        assert!(done(refills.begin(second(1))).is_empty());
        refills.end(second(2), second(1));
        assert!(!refills.wants_sweep(second(15), false) && refills.wants_sweep(second(16), false));
        assert!(!refills.wants_sweep(second(16), true) && refills.wants_sweep(second(76), true));
        let mut verdict = refills.begin(second(16));
        verdict.lacks(DRIVE);
        assert!(done(verdict).is_empty());
        refills.end(second(17), second(1));
        assert!(refills.wants_sweep(second(19), false));
        assert_eq!(done(refills.begin(second(19))), [7]);
        // Lost once more: nothing that was found before counts.
        assert!(!refills.observe(&status(None, DriveState::Away), second(20)));
        assert!(refills.observe(&status(Some(8), DriveState::Up), second(21)));
        assert!(done(refills.begin(second(22))).is_empty());
        assert!(!refills.observe(&status(None, DriveState::Up), second(40)));
        assert!(!refills.wants_sweep(second(99), false));
    }

    #[test]
    fn other_sweeps_do_not_delay_the_first_that_counts() {
        let refills = Refills::default();
        let second = Duration::from_secs;
        let mut statuses = status(Some(7), DriveState::Up).to_vec();
        refills.observe(&statuses, second(0));
        for now in 1..10 {
            refills.end(second(now), Duration::ZERO);
        }
        assert!(!refills.wants_sweep(second(14), false) && refills.wants_sweep(second(15), false));

        // Neither do those that keep finding another drive incomplete.
        statuses.push((DriveId::new(2), statuses[0].1));
        refills.observe(&statuses, second(100));
        for now in 101..110 {
            refills.end(second(now), Duration::ZERO);
        }
        assert!(
            !refills.wants_sweep(second(114), false) && refills.wants_sweep(second(115), false)
        );
    }

    #[test]
    fn without_former_writers_the_first_sweep_counts() {
        let refills = Refills::default();
        refills.begin_settled(&status(Some(7), DriveState::Up));
        assert!(refills.wants_sweep(Duration::ZERO, false));
        assert_eq!(done(refills.begin(Duration::ZERO)), [7]);
    }
}
