//! `/space`: the last count of the shards' uses, and a week of hourly samples. The record needs format 3.

use kv::control::{self, FORMAT_VERSION, SPACE};
use kv::{Kv, KvError};
use objects::BlobWeights;
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

const HOUR_S: u64 = 3600;
const DAY_S: u64 = 24 * HOUR_S;
const WINDOW_S: u64 = 7 * DAY_S;
/// A forecast needs this many samples. They span at least a day, so they include a nightly load.
const SAMPLES_MIN: usize = 25;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SpaceRecord {
    v: u32,
    pub(super) weights: Option<BlobWeights>,
    /// Unix seconds and occupied bytes, oldest first and at least an hour apart.
    samples: Vec<(u64, u64)>,
    /// Follows from the samples. It is stored so that reports need not compute it.
    pub(super) growth_bytes_per_day: Option<i64>,
}

impl Default for SpaceRecord {
    fn default() -> Self {
        Self { v: FORMAT_VERSION, weights: None, samples: Vec::new(), growth_bytes_per_day: None }
    }
}

impl SpaceRecord {
    pub(crate) async fn read(kv: &dyn Kv) -> Result<(Self, Option<Revision>), KvError> {
        let (record, revision) = control::read::<Self>(kv, &SPACE.key(&[])?).await?.unzip();
        Ok((record.unwrap_or_default(), revision))
    }

    /// Changes nothing within an hour of the last sample. A clock that jumps only drops samples.
    pub(super) fn sample(&mut self, now: UnixMillis, occupied_bytes: Option<u64>) {
        let now = now.seconds();
        if self.samples.last().is_some_and(|(at, _)| at.abs_diff(now) < HOUR_S) {
            return;
        }
        self.samples.retain(|(at, _)| (HOUR_S..WINDOW_S).contains(&now.saturating_sub(*at)));
        self.samples.extend(occupied_bytes.map(|bytes| (now, bytes)));
        self.growth_bytes_per_day = self.growth();
    }

    /// The median growth over a day. A single import or an added drive changes few days, and so not the median.
    fn growth(&self) -> Option<i64> {
        let slope = |day: &[(u64, u64)]| {
            let (&(began, before), &(ended, after)) = (day.first()?, day.last()?);
            let grown = (i128::from(after) - i128::from(before)) * i128::from(DAY_S);
            i64::try_from(grown.checked_div(ended.saturating_sub(began).into())?).ok()
        };
        let mut slopes: Vec<i64> = self.samples.windows(SAMPLES_MIN).filter_map(slope).collect();
        slopes.sort_unstable();
        slopes.get(slopes.len() / 2).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(hour: u64) -> UnixMillis {
        UnixMillis((100_000 + hour) * HOUR_S * 1000)
    }

    fn history(hours: u64, occupied: fn(u64) -> u64) -> SpaceRecord {
        let mut record = SpaceRecord::default();
        (0..=hours).for_each(|hour| record.sample(at(hour), Some(occupied(hour))));
        record
    }

    #[test]
    fn growth_needs_a_day_and_ignores_a_single_import() {
        let growth = |hours, occupied| history(hours, occupied).growth_bytes_per_day;
        assert_eq!(growth(23, |hour| hour * 10), None);
        assert_eq!(growth(24, |hour| hour * 10), Some(240));
        assert_eq!(growth(99, |hour| 5000 - hour), Some(-24));
        assert_eq!(growth(99, |hour| hour / 24 * 700), Some(700));
        assert_eq!(growth(99, |hour| hour + hour / 50 * 1_000_000), Some(24));
    }

    #[test]
    fn the_history_is_bounded_and_restarts_after_a_jump_of_the_clock() {
        let week = history(400, |hour| hour);
        assert_eq!(week.samples.len(), 168);
        let sampled = |now| {
            let mut record = week.clone();
            record.sample(now, Some(1));
            record
        };
        assert_eq!(sampled(UnixMillis(at(401).0 - 1)), week);
        for record in [sampled(at(0)), sampled(at(90_000))] {
            assert_eq!((record.samples.len(), record.growth_bytes_per_day), (1, None));
        }
    }
}
