//! Calls that may block on a disk, kept off the threads of the asynchronous runtime.
//!
//! No such call may run on a runtime thread, however many threads there are: a blocked thread keeps the tasks that have
//! yielded on it, which no other thread can steal, and it may be the one that should poll sockets and timers.
//!
//! On a runtime of one thread (simulations), and outside of any runtime, calls run inline.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

use crate::Clock;

/// Bounds the memory of calls that queue behind a hung disk.
const QUEUE_MAX: usize = 1 << 16;
/// A call that takes this long has waited for the disk, so the calls behind it get another thread.
const SLOW_CALL: Duration = Duration::from_micros(100);

/// Runs `work` on this thread after moving the thread's other tasks elsewhere. If `work` hangs, so does the calling task;
/// a caller that must be able to give up uses a [`BlockingPool`].
pub fn off_the_runtime<T>(work: impl FnOnce() -> T) -> T {
    if is_multi_threaded() { tokio::task::block_in_place(work) } else { work() }
}

fn is_multi_threaded() -> bool {
    Handle::try_current().is_ok_and(|handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// The call did not run, because the pool's queue is full.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many calls wait for the disk")]
pub struct PoolFull;

/// A bounded number of threads for the calls to one disk. Clones share them.
///
/// A caller abandons a call by dropping its future: a running call goes on, a queued one is skipped. A panic in a call
/// resumes in its caller.
#[derive(Clone)]
pub struct BlockingPool(Arc<Inner>);

struct Inner {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

type Job = Box<dyn FnOnce() + Send>;

struct State {
    queue: VecDeque<Job>,
    /// For each thread, the monotonic time at which its current call began; `None` for an unused slot.
    slots: Vec<Option<Duration>>,
    /// Set while a [`Batch`] exists.
    is_batching: bool,
}

impl BlockingPool {
    /// A pool that runs at most `threads` calls at a time. With one thread, calls run in order.
    pub fn new(clock: Arc<dyn Clock>, threads: usize) -> Self {
        let state =
            State { queue: VecDeque::new(), slots: vec![None; threads], is_batching: false };
        Self(Arc::new(Inner { clock, state: Mutex::new(state) }))
    }

    /// Runs `call` as soon as a thread is free.
    ///
    /// # Errors
    /// See [`PoolFull`].
    pub async fn run<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PoolFull> {
        self.submit(call, Self::add_thread).await
    }

    /// Runs a `call` that usually takes less time than waking a thread. The calls of all tasks that are ready to run share
    /// one wake-up.
    ///
    /// # Errors
    /// See [`PoolFull`].
    pub async fn run_batched<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PoolFull> {
        self.submit(call, Self::open_batch).await
    }

    /// Drops a value whose destructor may block, without waiting for that.
    pub fn discard(&self, value: impl Send + 'static) {
        if is_multi_threaded() {
            self.0.state.lock().queue.push_back(Box::new(move || drop(value)));
            self.open_batch();
        }
    }

    /// Whether a call has been running for at least `limit`.
    pub fn is_late(&self, limit: Duration) -> bool {
        let oldest = self.0.state.lock().slots.iter().flatten().min().copied();
        oldest.is_some_and(|began| began + limit <= self.0.clock.monotonic())
    }

    async fn submit<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
        wake: fn(&Self),
    ) -> Result<T, PoolFull> {
        if !is_multi_threaded() {
            return Ok(call());
        }
        let (reply, result) = oneshot::channel();
        self.enqueue(Box::new(move || {
            if !reply.is_closed() {
                // The caller may give up meanwhile.
                let _ = reply.send(catch_unwind(AssertUnwindSafe(call)));
            }
        }))?;
        wake(self);
        let result = result.await.map_err(|_| PoolFull)?;
        Ok(result.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    fn enqueue(&self, job: Job) -> Result<(), PoolFull> {
        let mut state = self.0.state.lock();
        if state.queue.len() >= QUEUE_MAX {
            return Err(PoolFull);
        }
        state.queue.push_back(job);
        Ok(())
    }

    fn open_batch(&self) {
        if std::mem::replace(&mut self.0.state.lock().is_batching, true) {
            return;
        }
        let batch = Batch(self.clone(), Handle::current());
        tokio::spawn(async move {
            tokio::task::yield_now().await;
            drop(batch);
        });
    }

    /// Starts another thread if calls are queued and a slot is free.
    fn add_thread(&self) {
        let mut state = self.0.state.lock();
        let free = state.slots.iter().position(Option::is_none);
        let Some(slot) = free.filter(|_| !state.queue.is_empty()) else { return };
        state.slots[slot] = Some(self.0.clock.monotonic());
        drop(state);
        let pool = self.clone();
        tokio::task::spawn_blocking(move || pool.drain(slot));
    }

    /// Runs queued calls until there are none.
    fn drain(&self, slot: usize) {
        let mut began = self.0.clock.monotonic();
        while let Some(job) = self.next_job(slot, began) {
            // A destructor may panic too, and a lost slot would strand the queue.
            let _ = crate::catch_panic(job);
            let ended = self.0.clock.monotonic();
            if ended - began >= SLOW_CALL {
                self.add_thread();
            }
            began = ended;
        }
    }

    fn next_job(&self, slot: usize, now: Duration) -> Option<Job> {
        let mut state = self.0.state.lock();
        let job = state.queue.pop_front();
        state.slots[slot] = job.is_some().then_some(now);
        job
    }
}

/// Calls that wait for one wake-up. Dropping it wakes a thread, so a cancelled task strands none of them.
struct Batch(BlockingPool, Handle);

impl Drop for Batch {
    fn drop(&mut self) {
        let Self(pool, runtime) = self;
        let _entered = runtime.enter();
        pool.0.state.lock().is_batching = false;
        pool.add_thread();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc;

    use super::*;
    use crate::SimClock;

    const SECOND: Duration = Duration::from_secs(1);

    /// Starts a call that hangs until the returned sender is dropped.
    async fn hang(pool: &BlockingPool) -> mpsc::Sender<()> {
        let ((release, released), (report, began)) = (mpsc::channel(), oneshot::channel());
        let call = move || (report.send(()), released.recv());
        tokio::select! {
            _ = pool.run_batched(call) => panic!("the call does not hang"),
            _ = began => release,
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn hung_calls_block_neither_the_runtime_nor_free_threads() {
        let clock = Arc::new(SimClock::default());
        let pool = BlockingPool::new(clock.clone(), 3);
        let _hung = [hang(&pool).await, hang(&pool).await];
        let call = |number: u32| {
            let pool = pool.clone();
            tokio::spawn(async move { pool.run_batched(move || number).await })
        };
        for (number, task) in (0..).zip((0..500).map(call).collect::<Vec<_>>()) {
            assert_eq!(task.await.expect("no panic"), Ok(number));
        }
        assert!(!pool.is_late(SECOND));
        clock.advance(SECOND);
        assert!(pool.is_late(SECOND));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn abandoned_calls_are_bounded_and_skipped() {
        let pool = BlockingPool::new(Arc::new(SimClock::default()), 1);
        let (hung, has_run) = (hang(&pool).await, Arc::new(AtomicBool::new(false)));
        for _ in 0..QUEUE_MAX {
            let has_run = has_run.clone();
            tokio::select! {
                biased;
                _ = pool.run(move || has_run.store(true, Ordering::Relaxed)) => panic!("no thread is free"),
                () = std::future::ready(()) => {}
            }
        }
        assert_eq!(pool.run(|| ()).await, Err(PoolFull));
        drop(hung);
        while pool.run(|| ()).await.is_err() {}
        assert!(!has_run.load(Ordering::Relaxed));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_panic_reaches_the_caller_and_costs_no_thread() {
        let pool = BlockingPool::new(Arc::new(SimClock::default()), 1);
        let same = pool.clone();
        let caller = tokio::spawn(async move { same.run::<()>(|| panic!("in the call")).await });
        assert!(caller.await.is_err_and(|error| error.is_panic()));
        assert_eq!(pool.run(|| 1).await, Ok(1));
    }

    #[tokio::test]
    async fn a_runtime_of_one_thread_runs_calls_inline() {
        let pool = BlockingPool::new(Arc::new(SimClock::default()), 1);
        let thread = || std::thread::current().id();
        assert_eq!(pool.run_batched(thread).await, Ok(thread()));
    }
}
