//! The most read objects. A machine counts with Misra and Gries's algorithm; summaries merge as in Space-Saving.
//!
//! Each count is a lower bound and carries its greatest error.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use types::AccountId;

use crate::sizes::json_len;

const LOCKS: usize = 16;
const COUNTERS_PER_LOCK: usize = 64;
const SUMMARY_MAX_BYTES: usize = 64 * 1024;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ObjectName(pub(crate) AccountId, pub(crate) String, pub(crate) String);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReadCount {
    /// Owner, bucket and key.
    pub(crate) name: ObjectName,
    pub(crate) min: u64,
    pub(crate) max: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopReads {
    pub(crate) objects: Vec<ReadCount>,
    /// No other object has more reads.
    pub(crate) others_max: u64,
}

/// The reads since the last [`Self::take`].
#[derive(Default)]
pub(crate) struct ReadCounters([Mutex<CounterGroup>; LOCKS]);

#[derive(Default)]
struct CounterGroup {
    /// By the name's hash.
    counts: Vec<(u64, ReadCount)>,
    others_max: u64,
}

impl ReadCounters {
    pub(crate) fn add(&self, hash: u64, name: impl FnOnce() -> ObjectName) {
        let mut group = self.0[hash as usize % LOCKS].lock();
        let CounterGroup { counts, others_max } = &mut *group;
        if let Some((_, count)) = counts.iter_mut().find(|(known, _)| *known == hash) {
            (count.min, count.max) = (count.min + 1, count.max + 1);
        } else if counts.len() < COUNTERS_PER_LOCK {
            counts.push((hash, ReadCount { name: name(), min: 1, max: *others_max + 1 }));
        } else {
            *others_max += 1;
            counts.retain(|(_, count)| count.max > *others_max);
        }
    }

    pub(crate) fn take(&self) -> TopReads {
        let mut top = TopReads::default();
        for group in &self.0 {
            let group = std::mem::take(&mut *group.lock());
            top.others_max = top.others_max.max(group.others_max);
            top.objects.extend(group.counts.into_iter().map(|(_, count)| count));
        }
        top
    }
}

impl TopReads {
    pub(crate) fn merge(&mut self, other: &Self) {
        let mut added: BTreeMap<_, _> =
            other.objects.iter().map(|it| (&it.name, (it.min, it.max))).collect();
        for count in &mut self.objects {
            let (min, max) = added.remove(&count.name).unwrap_or((0, other.others_max));
            (count.min, count.max) = (count.min + min, count.max + max);
        }
        for (name, (min, max)) in added {
            self.objects.push(ReadCount { name: name.clone(), min, max: max + self.others_max });
        }
        self.others_max += other.others_max;
        self.objects.sort_by_key(|count| Reverse((count.max, count.min)));
        let mut bytes = 0;
        self.objects.retain(|count| {
            bytes += json_len(count) + 1;
            if bytes > SUMMARY_MAX_BYTES {
                self.others_max = self.others_max.max(count.max);
            }
            bytes <= SUMMARY_MAX_BYTES
        });
    }

    /// Halves all counts once for each day, rounding down.
    pub(crate) fn age(&mut self, days: u16) {
        let aged = |reads: u64| reads.checked_shr(days.into()).unwrap_or(0);
        self.others_max = aged(self.others_max);
        self.objects.retain_mut(|count| {
            (count.min, count.max) = (aged(count.min), aged(count.max));
            count.max > 0
        });
    }
}
