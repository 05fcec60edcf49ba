//! Runs a query within the memory that all queries share.
//!
//! A query learns its need only as it reads, and queries that waited while they held memory would deadlock. So a query
//! that finds too little releases all, waits for a larger part, and starts again. The same request on the same body gives
//! the same pieces of the result, so it skips those that it has sent.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use runtime::{Claimant, FairPermit, FairSemaphore};
use select::{SelectError, SelectMemory, SelectRequest, SelectSink, SelectSource};

/// A waiting query polls, because a claim in the semaphore's queue would keep the running ones from growing.
const PAUSE: Duration = Duration::from_millis(50);
/// Two minutes. The reply has begun by then, and clients do not retry a broken stream.
const PAUSES_MAX: u32 = 2400;

/// The shared memory, as far as one tenant may hold it.
#[derive(Clone)]
pub(super) struct QueryPool {
    pub(super) bytes: FairSemaphore,
    pub(super) claimant: Claimant,
}

/// The memory of one attempt.
struct QueryShare {
    pool: QueryPool,
    holding: Mutex<Holding>,
}

#[derive(Default)]
struct Holding {
    permits: Vec<FairPermit>,
    held_bytes: usize,
    /// Exceeds `held_bytes` after a refusal.
    needed_bytes: usize,
}

/// Counts pieces of the result, and drops those of earlier attempts.
struct ResumedSink<'s> {
    sink: &'s mut dyn SelectSink,
    sent: u64,
    to_skip: u64,
}

impl QueryPool {
    /// As [`select::run`]. `sleep` blocks the thread.
    pub(super) fn run(
        &self,
        request: &SelectRequest,
        source: Arc<dyn SelectSource>,
        sink: &mut dyn SelectSink,
        mut sleep: impl FnMut(Duration),
    ) -> Result<u64, SelectError> {
        let mut sink = ResumedSink { sink, sent: 0, to_skip: 0 };
        let share = Arc::new(QueryShare { pool: self.clone(), holding: Mutex::default() });
        loop {
            let outcome = select::run(request, source.clone(), share.clone(), &mut sink);
            let Some(needed_bytes) = share.release() else { return outcome };
            // The need will grow further, but a claim of all would have to wait until no other query runs.
            let bytes = (2 * needed_bytes).min(needed_bytes.midpoint(self.bytes.tenant_share()));
            let mut pauses = 0;
            while !share.hold(bytes) {
                if pauses == PAUSES_MAX || !sink.is_open() {
                    return outcome;
                }
                sleep(PAUSE);
                pauses += 1;
            }
            sink.to_skip = sink.sent;
        }
    }

    fn take(&self, bytes: usize) -> Option<FairPermit> {
        // The semaphore lets a tenant's first claim pass with less than it asks for.
        let mut permit = self.bytes.acquire(self.claimant, 1).now_or_never()?;
        permit.merge(self.bytes.acquire(self.claimant, bytes - 1).now_or_never()?);
        Some(permit)
    }
}

impl QueryShare {
    /// Returns whether it now holds `total_bytes`.
    fn hold(&self, total_bytes: usize) -> bool {
        let mut holding = self.holding.lock();
        if total_bytes > holding.held_bytes {
            let Some(permit) = self.pool.take(total_bytes - holding.held_bytes) else {
                return false;
            };
            holding.permits.push(permit);
            holding.held_bytes = total_bytes;
        }
        true
    }

    /// Returns the attempt's need, if it was refused.
    fn release(&self) -> Option<usize> {
        let holding = std::mem::take(&mut *self.holding.lock());
        (holding.needed_bytes > holding.held_bytes).then_some(holding.needed_bytes)
    }
}

impl SelectMemory for QueryShare {
    fn max_bytes(&self) -> u64 {
        self.pool.bytes.tenant_share() as u64
    }

    fn grant(&self, bytes: u64) -> bool {
        let needed_bytes = {
            let mut holding = self.holding.lock();
            holding.needed_bytes += bytes as usize;
            holding.needed_bytes
        };
        self.hold(needed_bytes)
    }
}

impl SelectSink for ResumedSink<'_> {
    fn write(&mut self, records: Vec<u8>) {
        if self.to_skip > 0 {
            self.to_skip -= 1;
        } else {
            self.sent += 1;
            self.sink.write(records);
        }
    }

    fn is_open(&self) -> bool {
        self.sink.is_open()
    }
}

#[cfg(test)]
mod tests {
    use select::{InputFormat, OutputFormat};
    use types::AccountId;

    use super::*;

    const MIB: usize = 1 << 20;

    fn pool_of(bytes: &FairSemaphore, tenant: u64) -> QueryPool {
        let claimant = Claimant::Tenant(AccountId::new(tenant).unwrap());
        QueryPool { bytes: bytes.clone(), claimant }
    }

    #[test]
    fn queries_together_stay_within_the_pool() {
        let bytes = FairSemaphore::new(100);
        let _held = pool_of(&bytes, 1).take(75).unwrap();
        assert!(pool_of(&bytes, 1).take(1).is_none());
        assert!(pool_of(&bytes, 2).take(26).is_none());
        assert!(pool_of(&bytes, 2).take(18).is_some());
    }

    #[test]
    fn a_query_waits_without_memory_and_sends_each_record_once() {
        // The records grow, so the query holds memory and has sent pieces when it lacks more.
        let record = |items: usize| format!("{{\"a\":[{}0]}}\n", "1234567,".repeat(items));
        let file = [20_000, 20_001, 1, 100_000, 2].map(record).concat().into_bytes();
        let request = SelectRequest {
            expression: "select * from S3Object".to_owned(),
            input: InputFormat::JsonLines,
            output: OutputFormat::Json("\n".to_owned()),
            range: None,
            now_ms: 0,
        };
        let pool = pool_of(&FairSemaphore::new(40 * MIB), 1);
        let mut rival = pool.take(26 * MIB);

        let mut partial = Vec::<u8>::new();
        let refused = pool.run(&request, Arc::new(file.clone()), &mut partial, |_| {});
        assert_eq!(refused.unwrap_err().code, "SlowDown");
        assert!(!partial.is_empty());

        let mut result = Vec::<u8>::new();
        let end_rival = |_: Duration| {
            assert_eq!(pool.bytes.available(), 14 * MIB);
            drop(rival.take());
        };
        pool.run(&request, Arc::new(file.clone()), &mut result, end_rival).unwrap();
        assert!(result == file);
        assert_eq!(pool.bytes.available(), 40 * MIB);
    }
}
