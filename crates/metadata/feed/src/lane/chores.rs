//! A lane's work that no entry causes: scans, probes, comparisons and the retries of parked entries.

use std::time::Duration;

use kv::KvError;

use super::{AttemptId, LaneOrder, LaneWork, RunningLane};
use crate::comparison::ComparisonState;
use crate::courier::RetriedPage;
use crate::parking::{ParkedEntry, ParkedStatus, ParkingClass};
use crate::records::{ConsumerState, ParkingMark};
use crate::schedule::{Chore, FIRST_PAUSE, RetryRound};
use crate::sink::ScanStep;

pub(super) enum ChoreEnd {
    Rescanned(Result<ScanStep, String>),
    Probed(Result<(), String>),
    Compared(Result<ScanStep, String>),
    Retried(RetryStart, Result<RetriedPage, KvError>),
}

pub(super) struct RetryStart {
    class: ParkingClass,
    at: Duration,
    /// The value of [`RunningLane::parkings`].
    parkings: u64,
}

impl LaneOrder {
    /// Completes the schedule from the stored records.
    pub(super) fn plan_chores(&mut self, state: &mut ConsumerState, parked: &ParkedStatus) {
        let store = &self.context.store;
        let now = store.runtime.clock.monotonic();
        let today = store.runtime.clock.now();
        // A crash after a parking, or a release that drops the mark, leaves entries without one.
        state.parking = ParkingMark::fitted(state.parking, parked, today);
        for class in ParkingClass::ALL.into_iter().filter(|class| parked.count(*class) > 0) {
            self.schedule.ensure(Chore::Retry(class), now);
        }
        if !self.subscription.rescans {
            return;
        }
        if state.rescan.is_some() {
            self.schedule.plan(Chore::Rescan, now);
        }
        let wait =
            if state.failure.is_some() { Duration::ZERO } else { store.tuning.probe_interval };
        self.schedule.plan(Chore::Probe, now + wait);
        if store.tuning.comparison_pause.is_zero() {
            state.comparison = None;
            return;
        }
        let comparison = state.comparison.get_or_insert_with(|| ComparisonState::new(today));
        let wait = comparison.wait(today, store.tuning.comparison_pause);
        self.schedule.ensure(Chore::Compare, now.saturating_add(wait));
    }
}

impl RunningLane {
    pub(super) fn start_chore(&mut self, chore: Chore) {
        let courier = self.courier.clone();
        match chore {
            Chore::Rescan => {
                let rescan = self.state.rescan.clone().unwrap_or_default();
                self.spawn(AttemptId::Rescan, async move {
                    let step =
                        async { courier.park_page(courier.sink.rescan(&rescan).await?).await };
                    LaneWork::Chore(ChoreEnd::Rescanned(step.await))
                });
            }
            // The deliveries test the receiver.
            Chore::Probe if self.has_backlog() => {
                self.attempts.remove(&AttemptId::Probe);
                self.repeat(chore, self.tuning.probe_interval);
            }
            Chore::Probe => {
                self.attempts.entry(AttemptId::Probe).or_default();
                self.spawn(AttemptId::Probe, async move {
                    LaneWork::Chore(ChoreEnd::Probed(courier.sink.probe().await))
                });
            }
            Chore::Compare if self.state.rescan.is_some() || self.state.failure.is_some() => {
                self.repeat(chore, self.tuning.retry_pause_max);
            }
            Chore::Compare => {
                let position = self.state.comparison.as_ref().map(|it| it.position.clone());
                let position = position.unwrap_or_default();
                self.tasks.spawn(async move {
                    let step =
                        async { courier.park_page(courier.sink.compare(&position).await?).await };
                    LaneWork::Chore(ChoreEnd::Compared(step.await))
                });
            }
            Chore::Retry(class) => {
                let rest = self.order.schedule.round(class).rest.clone();
                let start =
                    RetryStart { class, at: self.clock.monotonic(), parkings: self.parkings };
                self.tasks.spawn(async move {
                    LaneWork::Chore(ChoreEnd::Retried(start, courier.retry_page(class, rest).await))
                });
            }
        }
    }

    pub(super) fn finish_chore(&mut self, end: ChoreEnd) {
        match end {
            ChoreEnd::Rescanned(Ok(step)) => self.advance_rescan(step),
            ChoreEnd::Rescanned(Err(cause)) => {
                self.fail(AttemptId::Rescan, &cause);
                self.repeat(Chore::Rescan, Duration::ZERO);
            }
            ChoreEnd::Probed(Ok(())) => {
                self.succeed(AttemptId::Probe);
                self.repeat(Chore::Probe, self.tuning.probe_interval);
            }
            ChoreEnd::Probed(Err(cause)) => {
                self.fail(AttemptId::Probe, &cause);
                self.repeat(Chore::Probe, Duration::ZERO);
            }
            ChoreEnd::Compared(Ok(step)) => self.advance_comparison(step),
            ChoreEnd::Compared(Err(cause)) => {
                let owner = &self.order.record.name;
                tracing::warn!(
                    owner,
                    to = self.order.name,
                    cause,
                    "a comparison fails; it is retried"
                );
                self.repeat(Chore::Compare, self.tuning.probe_interval);
            }
            ChoreEnd::Retried(start, Ok(page)) => self.advance_retries(&start, &page),
            // The metadata store has failed, and reports that itself.
            ChoreEnd::Retried(start, Err(_)) => {
                self.repeat(Chore::Retry(start.class), self.tuning.retry_pause_max);
            }
        }
    }

    /// The mark commits with the cursor or the scan's position that passes the entry.
    pub(super) fn note_parked(&mut self, entry: &ParkedEntry) {
        if let Some(cause) = &entry.cause {
            let owner = &self.order.record.name;
            let key = &entry.work.key;
            tracing::warn!(
                owner,
                to = self.order.name,
                key,
                cause,
                "a change is parked; the others go on"
            );
        }
        self.parkings += 1;
        self.state.parking = Some(ParkingMark::with(self.state.parking, entry));
        self.order.schedule.ensure(Chore::Retry(entry.class), self.clock.monotonic() + FIRST_PAUSE);
    }

    /// Ends the wait for the next comparison.
    pub(super) fn compare_soon(&mut self) {
        if let Some(comparison) = &mut self.state.comparison {
            comparison.running.get_or_insert_default();
            let at = self.clock.monotonic() + self.tuning.comparison_page_pause;
            self.order.schedule.plan(Chore::Compare, at);
        }
    }

    fn repeat(&mut self, chore: Chore, pause: Duration) {
        self.order.schedule.finish(chore);
        self.order.schedule.plan(chore, self.clock.monotonic().saturating_add(pause));
    }

    fn advance_rescan(&mut self, step: ScanStep) {
        self.succeed(AttemptId::Rescan);
        step.failed.iter().for_each(|entry| self.note_parked(entry));
        if let Some((rescan, next)) = self.state.rescan.as_mut().zip(step.next) {
            rescan.position = next;
            rescan.done += step.tally.scanned;
            return self.repeat(Chore::Rescan, Duration::ZERO);
        }
        self.state.rescan = None;
        self.order.schedule.finish(Chore::Rescan);
        // The scan may have settled the doubts that health still names.
        let last = self.state.comparison.as_ref().and_then(|it| it.last.as_ref());
        if last.is_some_and(|last| last.in_doubt > 0) {
            self.compare_soon();
        }
    }

    fn advance_comparison(&mut self, step: ScanStep) {
        step.failed.iter().for_each(|entry| self.note_parked(entry));
        let pause = match step.next {
            Some(_) => self.tuning.comparison_page_pause,
            None => self.tuning.comparison_pause,
        };
        if let Some(comparison) = &mut self.state.comparison {
            comparison.advance(&step.tally, step.next, self.clock.now());
        }
        self.repeat(Chore::Compare, pause);
    }

    fn advance_retries(&mut self, start: &RetryStart, page: &RetriedPage) {
        let now = self.clock.monotonic();
        let schedule = &mut self.order.schedule;
        if page.counts.refused > 0 {
            schedule.ensure(Chore::Retry(ParkingClass::Refused), now + FIRST_PAUSE);
        }
        // The counts may lack an entry that was parked during the page.
        if start.parkings == self.parkings {
            self.state.parking =
                ParkingMark::fitted(self.state.parking, &page.counts, self.clock.now());
            if page.counts.count(start.class) == 0 {
                *schedule.round(start.class) = RetryRound::default();
                return schedule.finish(Chore::Retry(start.class));
            }
        }
        let took = now.saturating_sub(start.at);
        let pause = schedule.round(start.class).advance(start.class, page, took, &self.tuning);
        self.repeat(Chore::Retry(start.class), pause);
    }
}
