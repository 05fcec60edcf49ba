//! The threads that compute the MD5 of all bodies under way, several bodies in one pass.
//!
//! A worker is one of tokio's blocking threads. It runs the rounds that [`Md5Queue`] chooses and ends when there is none, so a
//! slow client holds no thread. A request runs its last round itself: a small body never changes threads, and the first of several
//! to finish hashes the others too.

use std::future::poll_fn;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use runtime::Clock;

use super::md5_queue::{DUE_BYTES, Md5Queue, Md5Round, ROUND_BYTES, StreamId};

/// A batch that is worth waking a thread.
const WAKE_BYTES: usize = 2 * ROUND_BYTES;
/// Above this backlog a request waits until [`DUE_BYTES`] are left.
const BACKLOG_MAX_BYTES: usize = 2 * DUE_BYTES;
/// The bytes of a large body rest for at most two periods.
const SWEEP_PERIOD: Duration = Duration::from_millis(25);

/// The MD5 workers of one engine. Clones share them.
#[derive(Clone)]
pub struct Md5Pool(Arc<Mutex<PoolState>>);

struct PoolState {
    queue: Md5Queue,
    clock: Arc<dyn Clock>,
    spare_threads: usize,
    /// Set from the spawn of a worker until it has chosen its first round.
    is_starting: bool,
    is_sweeping: bool,
}

impl Md5Pool {
    /// Uses at most half of the cores: receiving, encoding and writing the same bytes takes the other half.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let queue = Md5Queue::new(md5_lanes::lanes(), md5_lanes::full_speed_lanes());
        Self::with_queue(clock, cores.div_ceil(2), queue)
    }

    fn with_queue(clock: Arc<dyn Clock>, spare_threads: usize, queue: Md5Queue) -> Self {
        let state =
            PoolState { queue, clock, spare_threads, is_starting: false, is_sweeping: false };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Opens a stream for a body of `len_bytes`. The length only tells when to stop waiting for other streams.
    pub(super) fn open(&self, len_bytes: u64) -> Md5Stream {
        let id = self.0.lock().queue.open();
        let is_large = len_bytes > ROUND_BYTES as u64;
        Md5Stream { pool: self.clone(), id, left_bytes: is_large.then_some(len_bytes) }
    }

    /// Releases the lock, and starts a worker if the queue needs one. Every change of the queue ends here.
    fn dispatch(&self, mut state: MutexGuard<'_, PoolState>) {
        if state.is_starting || state.spare_threads == 0 || !state.queue.has_work(WAKE_BYTES) {
            return;
        }
        state.is_starting = true;
        state.spare_threads -= 1;
        drop(state);
        let pool = self.clone();
        tokio::task::spawn_blocking(move || pool.work());
    }

    /// Sweeps the queue until it has no backlog.
    async fn sweep(self, clock: Arc<dyn Clock>) {
        let mut is_sweeping = true;
        while is_sweeping {
            clock.sleep(SWEEP_PERIOD).await;
            let mut state = self.0.lock();
            is_sweeping = state.queue.sweep();
            state.is_sweeping = is_sweeping;
            self.dispatch(state);
        }
    }

    fn work(&self) {
        let mut state = self.0.lock();
        state.is_starting = false;
        let mut wakers = Vec::new();
        loop {
            let spare_threads = state.spare_threads;
            let Some(mut round) = state.queue.take_round(spare_threads) else { break };
            self.dispatch(state);
            wakers.into_iter().for_each(Waker::wake);
            run_or_abort(&mut round);
            state = self.0.lock();
            wakers = state.queue.put_back(round);
        }
        state.spare_threads += 1;
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Other requests wait for the round, so a panic ends the process instead of leaving them to hang.
fn run_or_abort(round: &mut Md5Round) {
    runtime::run_essential(|| round.run());
}

/// The MD5 of one body. Dropping it releases its backlog, but for the bytes in a running round.
pub(super) struct Md5Stream {
    pool: Md5Pool,
    id: StreamId,
    /// Bytes to come of a large body. Its end is hashed while the drives sync; a small body rests until it is settled.
    left_bytes: Option<u64>,
}

impl Md5Stream {
    /// Queues the next bytes, and waits while the backlog is too long.
    pub(super) async fn update(&mut self, bytes: Bytes) {
        if self.push(bytes) > BACKLOG_MAX_BYTES {
            self.shrink_to(DUE_BYTES).await;
        }
    }

    /// Waits until all bytes are hashed and released. Cancelling it loses nothing.
    pub(super) async fn settle(&mut self) {
        self.shrink_to(0).await;
    }

    /// The digest of all bytes.
    pub(super) async fn finish(mut self) -> [u8; 16] {
        self.settle().await;
        let state = self.pool.0.lock().queue.close(self.id);
        state.expect("no round has a stream without backlog").finish()
    }

    fn push(&mut self, bytes: Bytes) -> usize {
        self.left_bytes = self.left_bytes.map(|left| left.saturating_sub(bytes.len() as u64));
        let mut state = self.pool.0.lock();
        let backlog_bytes = state.queue.push(self.id, bytes);
        if self.left_bytes == Some(0) {
            state.queue.hurry(self.id);
        }
        let needs_sweeper =
            self.left_bytes.is_some() && !std::mem::replace(&mut state.is_sweeping, true);
        let clock = needs_sweeper.then(|| state.clock.clone());
        self.pool.dispatch(state);
        if let Some(clock) = clock {
            tokio::spawn(self.pool.clone().sweep(clock));
        }
        backlog_bytes
    }

    async fn shrink_to(&self, limit_bytes: usize) {
        poll_fn(|context| self.poll_within(limit_bytes, context.waker())).await;
    }

    fn poll_within(&self, limit_bytes: usize, waker: &Waker) -> Poll<()> {
        let mut state = self.pool.0.lock();
        let mut wakers = Vec::new();
        if limit_bytes == 0
            && let Some(mut round) = state.queue.take_last_round(self.id)
        {
            MutexGuard::unlocked(&mut state, || run_or_abort(&mut round));
            wakers = state.queue.put_back(round);
        }
        let is_within = state.queue.is_within(self.id, limit_bytes, waker);
        self.pool.dispatch(state);
        wakers.into_iter().for_each(Waker::wake);
        if is_within { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Md5Stream {
    fn drop(&mut self) {
        // The remaining streams need no worker now: none has become due, and each looks again at its next bytes.
        self.pool.0.lock().queue.close(self.id);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use md5::Digest as _;

    use runtime::SimClock;

    use super::*;

    /// A pool whose clock stands still, so that no sweep hides a lost wake-up.
    fn still_pool(threads: usize, lanes: usize, full_speed_lanes: usize) -> Md5Pool {
        let queue = Md5Queue::new(lanes, full_speed_lanes);
        Md5Pool::with_queue(Arc::new(SimClock::default()), threads, queue)
    }

    fn pattern(len: usize) -> Bytes {
        let period: Vec<u8> = (0..10_007_u32).map(|at| ((at * at) >> 5) as u8).collect();
        Bytes::from(period.repeat(len / period.len() + 1)).slice(..len)
    }

    async fn hash(pool: Md5Pool, body: Bytes, number: usize) {
        let mut stream = pool.open(body.len() as u64);
        let piece_bytes = [65_536, 7_919, 1_000_003][number % 3];
        for (index, piece) in body.chunks(piece_bytes).enumerate() {
            stream.update(body.slice_ref(piece)).await;
            match (number % 5, index % 7) {
                (1, 3) => stream.settle().await,
                (2, 3) => _ = stream.settle().now_or_never(),
                (3, _) => tokio::task::yield_now().await,
                (4, 6) => return,
                _ => {}
            }
        }
        assert_eq!(stream.finish().await, md5::Md5::digest(&body)[..], "body {number}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 3)]
    async fn concurrent_bodies_get_their_digests_while_others_stall_or_vanish() {
        let bytes = pattern(BACKLOG_MAX_BYTES + DUE_BYTES);
        for (threads, lanes, full_speed_lanes) in [(1, 2, 1), (3, 8, 1), (2, 8, 8)] {
            let pool = still_pool(threads, lanes, full_speed_lanes);
            let mut stalled = pool.open(u64::MAX);
            stalled.update(bytes.slice(..100)).await;
            let lens = [bytes.len() - 99, 0, 9_000, 65_536, ROUND_BYTES + 1, 700_001, 2_500_000];
            let tasks = (0..21).map(|number| {
                let body = bytes.slice(number..number + lens[number % lens.len()]);
                tokio::spawn(hash(pool.clone(), body, number))
            });
            futures::future::try_join_all(tasks).await.expect("the right digests");
            assert_eq!(stalled.finish().await, md5::Md5::digest(&bytes[..100])[..]);
        }
    }

    #[tokio::test]
    async fn the_backlog_is_bounded_and_a_dropped_stream_releases_it() {
        let (pool, piece) = (still_pool(0, 8, 1), Bytes::from(vec![0; 1 << 20]));
        let mut stream = pool.open(u64::MAX);
        let taken = (0..100).take_while(|_| stream.update(piece.clone()).now_or_never().is_some());
        assert_eq!(taken.count() * piece.len(), BACKLOG_MAX_BYTES);
        assert!(!piece.is_unique());
        drop(stream);
        assert!(piece.is_unique());
    }

    #[tokio::test]
    async fn one_small_body_hashes_the_others_without_a_thread() {
        let pool = still_pool(0, 8, 1);
        let (mut first, mut second) = (pool.open(9_000), pool.open(9_000));
        let piece = Bytes::from(vec![2; 9_000]);
        first.update(vec![1; 9_000].into()).await;
        second.update(piece.clone()).await;
        assert_eq!(first.finish().await, md5::Md5::digest([1; 9_000])[..]);
        assert!(piece.is_unique());
        assert_eq!(second.finish().await, md5::Md5::digest(&piece)[..]);
    }

    #[tokio::test]
    async fn a_paused_stream_releases_its_bytes_each_time() {
        let clock = runtime::Runtime::real().clock;
        let mut stream = Md5Pool::new(clock.clone()).open(u64::MAX);
        let piece = Bytes::from(vec![0; 1_000]);
        for _ in 0..2 {
            stream.update(piece.clone()).await;
            let deadline = clock.monotonic() + Duration::from_secs(60);
            while !piece.is_unique() || stream.pool.0.lock().is_sweeping {
                assert!(clock.monotonic() < deadline, "the bytes rest, or the sweeps go on");
                clock.sleep(SWEEP_PERIOD).await;
            }
        }
    }

    #[tokio::test]
    async fn a_settled_stream_holds_no_bytes() {
        let piece = Bytes::from(vec![0; 3 * ROUND_BYTES + 1]);
        let mut stream = still_pool(1, 8, 1).open(u64::MAX);
        stream.update(piece.clone()).await;
        stream.settle().await;
        assert!(piece.is_unique());
    }
}
