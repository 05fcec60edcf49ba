//! Predicts that a write creates its key, so that it can commit without a read.
//!
//! The batch's guards verify a prediction as they verify a read, so a wrong one costs one refused commit and changes no result.

use std::time::Duration;

/// New keys in a row that start the prediction. A refused commit costs more than a read, so frequent overwrites must not reach it.
const RUN_MIN: u32 = 16;
/// A run ends after this pause. When the store is down, a read fails sooner than a commit and leaves no outcome unknown.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The latest writes to a bucket or a table that each created their key. Times are monotonic. The default is no run: the owner
/// returns to it when a key existed or a commit conflicted.
#[derive(Clone, Copy, Debug, Default)]
pub struct NewKeyRun {
    keys: u32,
    last_commit: Duration,
}

impl NewKeyRun {
    /// Whether the next key is probably new.
    pub fn predicts(self, now: Duration) -> bool {
        self.keys_at(now) >= RUN_MIN
    }

    /// The run after the commit of one more new key.
    #[must_use]
    pub fn extended(self, now: Duration) -> Self {
        Self { keys: self.keys_at(now).saturating_add(1), last_commit: now }
    }

    fn keys_at(self, now: Duration) -> u32 {
        if now.saturating_sub(self.last_commit) <= PAUSE_MAX { self.keys } else { 0 }
    }
}
