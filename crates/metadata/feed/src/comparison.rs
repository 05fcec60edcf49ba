//! The progress of the slow scan that compares an owner's records with a receiver.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::UnixMillis;

use crate::records::shortened;

const DOUBTS_NAMED_MAX: usize = 10;

/// The comparisons of one consumer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComparisonState {
    /// The end of the last comparison, or the start of the wait for the first.
    pub ended_ms: UnixMillis,
    /// The result of the last comparison.
    pub last: Option<ScanTally>,
    /// The result so far of the one under way.
    pub running: Option<ScanTally>,
    /// The sink's own position; null at the start.
    pub(crate) position: Value,
}

/// The findings of a scan. Only a comparison has more than `scanned`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanTally {
    /// The records that it has passed.
    pub scanned: u64,
    /// Those that the receiver lacked, and has now.
    pub sent: u64,
    /// Those that differ at the receiver, perhaps on purpose. They were not sent.
    pub in_doubt: u64,
    /// Describes the first ten of those.
    pub doubts: Vec<String>,
}

impl ComparisonState {
    pub(crate) fn new(now: UnixMillis) -> Self {
        Self { ended_ms: now, last: None, running: None, position: Value::Null }
    }

    /// The time until the next page. An end in the far future is that of a wrong clock, and delays nothing.
    pub(crate) fn wait(&self, now: UnixMillis, pause: Duration) -> Duration {
        if self.running.is_some() {
            return Duration::ZERO;
        }
        pause.saturating_sub(Duration::from_millis(now.0.abs_diff(self.ended_ms.0)))
    }

    pub(crate) fn advance(&mut self, page: &ScanTally, next: Option<Value>, now: UnixMillis) {
        let tally = self.running.get_or_insert_default();
        tally.scanned += page.scanned;
        tally.sent += page.sent;
        tally.in_doubt += page.in_doubt;
        tally.doubts.extend(page.doubts.iter().map(|doubt| shortened(doubt)));
        tally.doubts.truncate(DOUBTS_NAMED_MAX);
        if next.is_none() {
            self.last = self.running.take();
            self.ended_ms = now;
        }
        self.position = next.unwrap_or_default();
    }
}
