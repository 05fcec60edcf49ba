//! Rate limits by tenant: token buckets for requests and bytes, each of which holds one second's worth.
//!
//! A signed request uses its signer's allowance. Anonymous requests to a tenant's buckets share a second allowance of the
//! same size, so strangers cannot lock the owner out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tenancy::metering::RateLimit;
use types::AccountId;

/// A paced body moves in pieces of a second's bytes divided by this, so that many bodies at once all keep moving.
const PIECES_PER_SECOND: u64 = 64;
/// Further requests are refused while the bytes in debt need longer than this.
const BACKLOG_MAX: Duration = Duration::from_secs(2);
/// The longest pause within a body, well below the timeouts of clients. The debt stays.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The refusal of a request that exceeds a rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the tenant's rate limit is exceeded: retry later, or ask the operator for a higher limit")]
pub struct OverRate;

/// The rate limits on this machine. Clones share them.
#[derive(Clone, Default)]
pub struct RateLimits(Arc<RwLock<BTreeMap<AccountId, TenantAllowances>>>);

#[derive(Default)]
struct TenantAllowances {
    signed: Arc<RateAllowance>,
    anonymous: Arc<RateAllowance>,
}

impl RateLimits {
    /// Replaces all limits, also for the bodies that are being paced. It refills no allowance. A rate of 0 counts as 1.
    pub fn set(&self, limits: BTreeMap<AccountId, RateLimit>) {
        let mut tenants = self.0.write();
        for tenant in limits.keys() {
            tenants.entry(*tenant).or_default();
        }
        tenants.retain(|tenant, allowances| {
            let limit = limits.get(tenant).copied().unwrap_or_default();
            for allowance in [&allowances.signed, &allowances.anonymous] {
                allowance.requests.lock().set_rate(limit.requests);
                allowance.bytes.lock().set_rate(limit.bytes);
            }
            limit != RateLimit::default()
        });
    }

    pub(super) fn allowance(
        &self,
        tenant: AccountId,
        is_signed: bool,
    ) -> Option<Arc<RateAllowance>> {
        let tenants = self.0.read();
        let TenantAllowances { signed, anonymous } = tenants.get(&tenant)?;
        Some(if is_signed { signed } else { anonymous }.clone())
    }
}

/// The buckets of one party. Times are those of the monotonic clock.
#[derive(Default)]
pub(super) struct RateAllowance {
    requests: Mutex<TokenBucket>,
    bytes: Mutex<TokenBucket>,
}

impl RateAllowance {
    /// Counts a request. A refused one uses nothing.
    pub(super) fn take_request(&self, now: Duration) -> Result<(), OverRate> {
        let has_backlog = self.bytes.lock().wait_for(0, now) > BACKLOG_MAX;
        let mut requests = self.requests.lock();
        if has_backlog || !requests.wait_for(1, now).is_zero() {
            return Err(OverRate);
        }
        requests.take(1, now);
        Ok(())
    }

    /// Counts the further requests that an admitted one stands for. Later requests wait for this debt.
    pub(super) fn owe_requests(&self, count: u64, now: Duration) {
        self.requests.lock().take(count, now);
    }

    /// Counts bytes that have already arrived.
    pub(super) fn take_bytes(&self, len: u64, now: Duration) {
        self.bytes.lock().take(len, now);
    }

    /// Counts the next piece of `len` bytes, and returns its length and the pause before it.
    pub(super) fn take_piece(&self, len: usize, now: Duration) -> (usize, Duration) {
        let mut bytes = self.bytes.lock();
        let longest = bytes.rate.map_or(u64::MAX, |rate| rate.div_ceil(PIECES_PER_SECOND));
        let len = longest.min(len as u64);
        (len as usize, bytes.take(len, now))
    }
}

#[derive(Default)]
struct TokenBucket {
    /// Tokens a second, and the capacity; `None` is no limit.
    rate: Option<u64>,
    /// Tokens missing from a full bucket. Those beyond the capacity are debt.
    used: f64,
    refilled_at: Duration,
}

impl TokenBucket {
    fn set_rate(&mut self, rate: Option<u64>) {
        let rate = rate.map(|rate| rate.max(1));
        // A lower rate must not turn tokens that were allowed into a long debt.
        self.used *=
            self.rate.zip(rate).map_or(0.0, |(old, new)| (new as f64 / old as f64).min(1.0));
        self.rate = rate;
    }

    /// The time until the bucket has `tokens`, up to [`PAUSE_MAX`].
    fn wait_for(&mut self, tokens: u64, now: Duration) -> Duration {
        let Some(rate) = self.rate.map(|rate| rate as f64) else { return Duration::ZERO };
        let elapsed = now.saturating_sub(self.refilled_at);
        self.refilled_at += elapsed;
        self.used = (self.used - elapsed.as_secs_f64() * rate).max(0.0);
        let seconds = (self.used + tokens as f64 - rate) / rate;
        Duration::from_secs_f64(seconds.clamp(0.0, PAUSE_MAX.as_secs_f64()))
    }

    fn take(&mut self, tokens: u64, now: Duration) -> Duration {
        let wait = self.wait_for(tokens, now);
        self.used += tokens as f64;
        wait
    }
}
