//! Gives each report its turns on a task of its own, so that a hanging sink delays no other.

use std::collections::BTreeMap;
use std::time::Duration;

use runtime::{Backoff, Progress, Worker};
use tokio::task::JoinSet;

use crate::handle::Reports;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

/// Delivers all reports.
pub struct ReportWorker {
    reports: Reports,
    /// By the report's id.
    lanes: BTreeMap<u64, ReportLane>,
}

#[derive(Default)]
struct ReportLane {
    /// At most one task, which ends when the lane is dropped.
    turn: JoinSet<bool>,
    failures: u32,
    /// On the monotonic clock.
    retry_at: Duration,
}

impl ReportWorker {
    /// For the reports of a cluster.
    pub fn new(reports: Reports) -> Self {
        Self { reports, lanes: BTreeMap::new() }
    }
}

impl ReportLane {
    /// Collects a finished turn, and says whether the next may begin.
    fn is_free(&mut self, now: Duration) -> bool {
        match self.turn.try_join_next() {
            Some(Ok(true)) => self.failures = 0,
            Some(_) => {
                self.retry_at = now + BACKOFF.nth_pause(self.failures);
                self.failures = self.failures.saturating_add(1);
            }
            None => {}
        }
        self.turn.is_empty() && now >= self.retry_at
    }
}

#[async_trait::async_trait]
impl Worker for ReportWorker {
    fn name(&self) -> &'static str {
        "reports"
    }

    fn about(&self) -> &'static str {
        "Delivers the usage, costs and load of each closed hour to the sinks of reports."
    }

    fn round_asked(&mut self) {
        self.lanes.values_mut().for_each(|lane| lane.retry_at = Duration::ZERO);
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let listed = self.reports.list().await.map_err(|error| error.to_string())?;
        self.lanes.retain(|id, _| listed.iter().any(|report| report.id == *id));
        if listed.is_empty() {
            return Ok(Progress::Idle(POLL_INTERVAL));
        }
        let closed = self.reports.usage.closed().await.map_err(|error| error.to_string())?;
        let now = self.reports.runtime.clock.monotonic();
        for report in listed {
            let lane = self.lanes.entry(report.id).or_default();
            if lane.is_free(now) && !report.pending(&closed).is_empty() {
                lane.turn.spawn(self.reports.clone().take_turn(report));
            }
        }
        Ok(Progress::Idle(POLL_INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_pause_doubles_up_to_five_minutes() {
        let pauses =
            [0, 1, 8, 9, u32::MAX].map(|failures| super::BACKOFF.nth_pause(failures).as_secs());
        assert_eq!(pauses, [1, 2, 256, 300, 300]);
    }
}
