//! One machine's estimate of a tenant's use, and its decision on growth. Pure.
//!
//! The estimate is a reading of the counters plus what this machine has admitted since the reading ended, so no write
//! counts twice. A reading misses writes that are being committed; the reading before it covers them.
//!
//! The bound: a machine never admits more than the room that it last read. The overshoot is thus at most what the other
//! machines admitted since that reading, plus the writes that were being committed during it.

use std::time::Duration;

use tenancy::metering::{Growth, Quota, QuotaExceeded, QuotaLimit};

/// The age at which a reading no longer justifies all of its room.
pub(crate) const STALE_AFTER: Duration = Duration::from_secs(15);
/// A stale reading's room is divided by this. Clients do not retry a refusal, so refusing all growth would fail
/// tenants that are far below their quota after each outage of the metadata.
const STALE_DIVISOR: u64 = 10;

#[derive(Clone, Copy, Debug)]
struct Reading {
    used: Growth,
    admitted: Growth,
    began_at: Duration,
}

/// Times are monotonic.
#[derive(Debug, Default)]
pub(crate) struct Allowance {
    pub(crate) quota: Quota,
    latest: Option<Reading>,
    previous: Option<Reading>,
}

impl Allowance {
    /// Records a reading that has just ended.
    pub(crate) fn record(&mut self, used: Growth, began_at: Duration) {
        self.previous =
            self.latest.replace(Reading { used, admitted: Growth::default(), began_at });
    }

    pub(crate) fn is_stale(&self, now: Duration) -> bool {
        self.latest.is_none_or(|latest| now.saturating_sub(latest.began_at) > STALE_AFTER)
    }

    pub(crate) fn check(&self, growth: Growth, now: Duration) -> Result<(), QuotaExceeded> {
        let exceeded = |limit: Option<u64>, unit: fn(Growth) -> u64| {
            limit.filter(|limit| unit(growth) > self.room(*limit, unit, now))
        };
        let bytes = exceeded(self.quota.bytes, |it| it.bytes).map(QuotaLimit::Bytes);
        let objects = exceeded(self.quota.objects, |it| it.objects).map(QuotaLimit::Objects);
        bytes.or(objects).map_or(Ok(()), |limit| Err(QuotaExceeded { is_tenants: true, limit }))
    }

    pub(crate) fn take(&mut self, growth: Growth, now: Duration) -> Result<(), QuotaExceeded> {
        self.check(growth, now)?;
        self.count(growth, u64::saturating_add);
        Ok(())
    }

    pub(crate) fn give_back(&mut self, growth: Growth) {
        self.count(growth, u64::saturating_sub);
    }

    fn count(&mut self, growth: Growth, apply: fn(u64, u64) -> u64) {
        for Reading { admitted, .. } in self.latest.iter_mut().chain(&mut self.previous) {
            admitted.bytes = apply(admitted.bytes, growth.bytes);
            admitted.objects = apply(admitted.objects, growth.objects);
        }
    }

    /// Without a reading there is no room.
    fn room(&self, limit: u64, unit: fn(Growth) -> u64, now: Duration) -> u64 {
        let left = |reading: Reading, divisor: u64| {
            (limit.saturating_sub(unit(reading.used)) / divisor)
                .saturating_sub(unit(reading.admitted))
        };
        let divisor = if self.is_stale(now) { STALE_DIVISOR } else { 1 };
        let room = self.latest.map_or(0, |latest| left(latest, divisor));
        self.previous.map_or(room, |previous| room.min(left(previous, 1)))
    }
}
