//! The runs of new keys by bucket, which let a PUT commit without a read.
//!
//! A PUT guards two records: its bucket and its key. During a [`NewKeyRun`] both reads are predictable: the bucket has its last
//! revision, and the key is absent.

use std::time::Duration;

use kv::NewKeyRun;
use parking_lot::Mutex;
use types::BucketId;

use crate::metadata::bucket_settings::BucketState;

/// Buckets that share a slot end each other's runs.
const SLOTS: usize = 256;

/// A run, and its bucket as the last commit found it.
type Slot = Option<(BucketState, NewKeyRun)>;

/// The current runs. Times are monotonic.
pub(crate) struct NewKeyRuns(Vec<Mutex<Slot>>);

impl Default for NewKeyRuns {
    fn default() -> Self {
        Self((0..SLOTS).map(|_| Mutex::default()).collect())
    }
}

impl NewKeyRuns {
    /// The last known revision of the bucket's record, if the next key is probably new.
    pub(crate) fn predict(&self, bucket: BucketId, now: Duration) -> Option<BucketState> {
        let (state, run) = (*self.slot(bucket).lock())?;
        (state.home.bucket() == bucket && run.predicts(now)).then_some(state)
    }

    /// Counts a new key whose commit found the bucket's record as `state`.
    pub(crate) fn extend(&self, state: BucketState, now: Duration) {
        let bucket = state.home.bucket();
        let mut slot = self.slot(bucket).lock();
        let before = slot.filter(|(last, _)| last.home.bucket() == bucket).map(|(_, run)| run);
        *slot = Some((state, before.unwrap_or_default().extended(now)));
    }

    /// Ends the bucket's run: a key existed, or a commit conflicted.
    pub(crate) fn end(&self, bucket: BucketId) {
        *self.slot(bucket).lock() = None;
    }

    fn slot(&self, bucket: BucketId) -> &Mutex<Slot> {
        &self.0[bucket.get() as usize % SLOTS]
    }
}
