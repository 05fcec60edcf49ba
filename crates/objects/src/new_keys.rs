//! Predicts that a PUT creates its key, so that it can commit without a read.
//!
//! A PUT guards two records: its bucket and its key. While a bucket receives a steady run of new keys, both reads are
//! predictable: the bucket has its last revision, and the key is absent. The guards verify a prediction as they verify a read,
//! so a wrong one costs one refused commit and changes no result.

use std::time::Duration;

use parking_lot::Mutex;
use types::BucketId;

use crate::bucket_settings::BucketState;

/// New keys in a row that start the prediction. A refused commit costs more than a read, so buckets with frequent overwrites must
/// not reach it.
const RUN_MIN: u32 = 16;
/// A run ends after this pause. When the metadata store is down, a read fails sooner than a commit and leaves no outcome unknown.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// Buckets that share a slot end each other's runs.
const SLOTS: usize = 256;

/// The current runs of new keys, by bucket. Times are monotonic.
pub(crate) struct NewKeyRuns(Vec<Mutex<Option<Run>>>);

#[derive(Clone, Copy)]
struct Run {
    bucket: BucketState,
    keys: u32,
    last_commit: Duration,
}

impl Run {
    fn continues(&self, bucket: BucketId, now: Duration) -> bool {
        self.bucket.home.bucket() == bucket && now.saturating_sub(self.last_commit) <= PAUSE_MAX
    }
}

impl Default for NewKeyRuns {
    fn default() -> Self {
        Self((0..SLOTS).map(|_| Mutex::default()).collect())
    }
}

impl NewKeyRuns {
    /// The last known revision of the bucket's record, if the next key is probably new.
    pub(crate) fn predict(&self, bucket: BucketId, now: Duration) -> Option<BucketState> {
        let run = (*self.slot(bucket).lock())?;
        (run.continues(bucket, now) && run.keys >= RUN_MIN).then_some(run.bucket)
    }

    /// Counts a new key whose commit found the bucket's record at `revision`.
    pub(crate) fn extend(&self, state: BucketState, now: Duration) {
        let bucket = state.home.bucket();
        let mut slot = self.slot(bucket).lock();
        let before = slot.filter(|run| run.continues(bucket, now)).map_or(0, |run| run.keys);
        *slot = Some(Run { bucket: state, keys: before.saturating_add(1), last_commit: now });
    }

    /// Ends the bucket's run: a key existed, or a commit conflicted.
    pub(crate) fn end(&self, bucket: BucketId) {
        *self.slot(bucket).lock() = None;
    }

    fn slot(&self, bucket: BucketId) -> &Mutex<Option<Run>> {
        &self.0[bucket.get() as usize % SLOTS]
    }
}
