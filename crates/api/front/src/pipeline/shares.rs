//! Fair shares of a busy server.
//!
//! The runtime serves ready connections in rounds, so a tenant with 64 connections would get 16 times as much as one with 4.
//! Here a tenant that has recently had more than the average takes turns: in each round it starts only one request, or moves
//! one piece of a body, for each thread. The other tenants do not wait.
//!
//! A turn is a yield to the scheduler, and has no timer. With nothing else to run it ends at once, so the server never idles
//! while a request waits. It ends before the work begins, so a stalled body or drive holds none.
//!
//! Turns do not reach the queues behind the runtime. So while another tenant writes, the small writes of a tenant that is ahead
//! also pass its [`WriteLimit`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use runtime::Claimant;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::write_limit::WriteLimit;

/// This many bytes of a body count as much as a request.
pub(super) const UNIT_BYTES: usize = 32 << 10;
/// Past work counts half after this time.
const HALF_LIFE_MS: u128 = 250;
/// A tenant counts as a writer for this long after a small write.
const WRITER_FOR: Duration = Duration::from_secs(1);

/// The recent work of the active tenants.
#[derive(Default)]
pub(super) struct FairShares(Mutex<RecentWork>);

#[derive(Default)]
struct RecentWork {
    period: u128,
    total: u64,
    tenants: BTreeMap<Claimant, TenantWork>,
    /// The last small write of a tenant that was not ahead.
    modest_write: Option<ModestWrite>,
}

#[derive(Clone, Copy)]
struct ModestWrite {
    claimant: Claimant,
    at: Duration,
}

struct TenantWork {
    units: u64,
    turns: Arc<Semaphore>,
    writes: Option<Arc<WriteLimit>>,
}

/// The wait of a tenant that is ahead.
pub(super) struct TenantTurn(Arc<Semaphore>);

impl FairShares {
    /// Counts `units` of work, and returns the turn that the work must wait for.
    pub(super) fn count(
        &self,
        claimant: Claimant,
        units: u64,
        now: Duration,
    ) -> Option<TenantTurn> {
        let recent = &mut *self.0.lock();
        recent.decay(now.as_millis() / HALF_LIFE_MS);
        let active = recent.tenants.len() as u64;
        let work = recent.tenants.entry(claimant).or_insert_with(|| {
            let threads = Handle::try_current().map_or(1, |it| it.metrics().num_workers());
            TenantWork { units: 0, turns: Arc::new(Semaphore::new(threads)), writes: None }
        });
        // A request does not pass those of its tenant that already wait.
        let must_wait = work.units * active > recent.total
            || (active > 1 && work.turns.available_permits() == 0);
        work.units += units;
        recent.total += units;
        must_wait.then(|| TenantTurn(work.turns.clone()))
    }

    /// The limit that a small write must pass, if any. The write must have been counted.
    pub(super) fn write_limit(&self, claimant: Claimant, now: Duration) -> Option<Arc<WriteLimit>> {
        let recent = &mut *self.0.lock();
        let active = recent.tenants.len() as u64;
        let work = recent.tenants.get_mut(&claimant)?;
        if work.units * active <= recent.total {
            // The gate has not decided yet, and a request without a key must not slow a tenant down.
            if claimant != Claimant::Anonymous {
                recent.modest_write = Some(ModestWrite { claimant, at: now });
            }
            return None;
        }
        let other = recent.modest_write?;
        (other.claimant != claimant && now < other.at + WRITER_FOR)
            .then(|| work.writes.get_or_insert_with(|| Arc::new(WriteLimit::new())).clone())
    }
}

impl RecentWork {
    fn decay(&mut self, period: u128) {
        if period <= self.period {
            return;
        }
        let halvings = (period - self.period).min(63);
        self.tenants.retain(|_, work| {
            work.units >>= halvings;
            work.units > 0
        });
        self.total = self.tenants.values().map(|work| work.units).sum();
        self.period = period;
    }
}

impl TenantTurn {
    /// The caller must poll this until it ends, or drop it.
    pub(super) async fn wait(self) {
        let _turn = self.0.acquire().await;
        tokio::task::yield_now().await;
    }
}
