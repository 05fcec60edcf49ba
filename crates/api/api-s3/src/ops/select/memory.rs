//! One query's part of the memory that all queries share.
//!
//! A query learns its need only as it reads, and queries that wait while they hold memory would block each other. So a
//! query whose reply has not begun yields at once, with a 503 that clients retry. Only one that is under way waits.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use runtime::{Claimant, Clock, FairPermit, FairSemaphore};
use select::SelectMemory;
use tokio::runtime::Handle;

pub(super) struct QueryShare {
    /// In bytes.
    pool: FairSemaphore,
    claimant: Claimant,
    clock: Arc<dyn Clock>,
    runtime: Handle,
    wait: Mutex<Option<Duration>>,
    permits: Mutex<Vec<FairPermit>>,
}

impl QueryShare {
    pub(super) fn new(pool: FairSemaphore, claimant: Claimant, clock: Arc<dyn Clock>) -> Self {
        let runtime = Handle::current();
        Self { pool, claimant, clock, runtime, wait: Mutex::default(), permits: Mutex::default() }
    }

    pub(super) fn allow_waiting(&self, limit: Duration) {
        *self.wait.lock() = Some(limit);
    }

    async fn acquire(&self, bytes: usize) -> FairPermit {
        // The semaphore lets a tenant's first claim pass with less than it asks for.
        let mut permit = self.pool.acquire(self.claimant, 1).await;
        permit.merge(self.pool.acquire(self.claimant, bytes.saturating_sub(1)).await);
        permit
    }
}

impl SelectMemory for QueryShare {
    fn max_bytes(&self) -> u64 {
        self.pool.tenant_share() as u64
    }

    fn grant(&self, bytes: u64) -> bool {
        let claim = self.acquire(bytes as usize);
        let wait = *self.wait.lock();
        let permit = match wait {
            Some(limit) => self.runtime.block_on(runtime::timeout(&*self.clock, limit, claim)),
            None => claim.now_or_never(),
        };
        let Some(permit) = permit else { return false };
        self.permits.lock().push(permit);
        true
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;
    use types::AccountId;

    use super::*;

    fn query(pool: &FairSemaphore, tenant: u64) -> QueryShare {
        let claimant = Claimant::Tenant(AccountId::new(tenant).unwrap());
        QueryShare::new(pool.clone(), claimant, Arc::new(SimClock::default()))
    }

    #[tokio::test]
    async fn queries_together_stay_within_the_pool() {
        let pool = FairSemaphore::new(100);
        let first = query(&pool, 1);
        assert!(first.grant(first.max_bytes()));
        assert!(!query(&pool, 1).grant(1));
        assert!(!query(&pool, 2).grant(26));
        assert!(query(&pool, 2).grant(18));
        drop(first);
        assert_eq!(pool.available(), 100);
    }

    #[tokio::test]
    async fn a_query_under_way_waits_and_goes_before_new_ones() {
        let pool = FairSemaphore::new(100);
        let first = query(&pool, 1);
        assert!(first.grant(50));
        let second = query(&pool, 1);
        second.allow_waiting(Duration::from_secs(5));
        let granted = tokio::task::spawn_blocking(move || second.grant(50));
        while pool.waiting(first.claimant) == 0 && !granted.is_finished() {
            tokio::task::yield_now().await;
        }
        assert!(!query(&pool, 1).grant(1));
        drop(first);
        assert!(granted.await.unwrap());
    }
}
