//! Remembers the latest misses, to tell a repeated read from a first one.
//!
//! A read repeats another only if their bytes overlap. A download in ranges touches some stripes several times, and reads no
//! byte twice.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, UnitWeighter};

use super::StripeKey;

#[derive(Clone)]
struct StripeMiss {
    /// Spans all ranges that were read of the stripe.
    span: Range<u64>,
    /// The log's `missed_bytes` after the last of them.
    at_bytes: u64,
}

pub(super) struct DemandLog {
    latest: Cache<StripeKey, StripeMiss>,
    missed_bytes: AtomicU64,
}

impl DemandLog {
    /// A log of the last `stripes` stripes.
    pub(super) fn new(stripes: u64) -> Self {
        // Without a hot part and ghosts, the library evicts in the order of arrival.
        let options = OptionsBuilder::new()
            .hot_allocation(0.0)
            .ghost_allocation(0.0)
            .estimated_items_capacity(stripes as usize)
            .weight_capacity(stripes)
            .build()
            .expect("both capacities are set");
        let lifecycle = DefaultLifecycle::default();
        let latest = Cache::with_options(options, UnitWeighter, Default::default(), lifecycle);
        Self { latest, missed_bytes: AtomicU64::new(0) }
    }

    /// Records a miss of `wanted` in a stripe of `weight` bytes. If it repeats a read, returns the weight of the misses between.
    pub(super) fn record(&self, key: StripeKey, wanted: Range<u64>, weight: u64) -> Option<u64> {
        let now = self.missed_bytes.fetch_add(weight, Ordering::Relaxed);
        let (span, distance) = match self.latest.peek(&key) {
            Some(StripeMiss { span, at_bytes }) => {
                let overlaps = wanted.start < span.end && span.start < wanted.end;
                let span = span.start.min(wanted.start)..span.end.max(wanted.end);
                (span, overlaps.then(|| now.saturating_sub(at_bytes)))
            }
            None => (wanted, None),
        };
        self.latest.insert(key, StripeMiss { span, at_bytes: now + weight });
        distance
    }
}
