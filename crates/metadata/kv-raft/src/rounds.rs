//! Reads' index without a log write: one confirmation round among the replicas for all reads that wait for it.
//!
//! A read joins only a round that starts after it came. While one is under way, all that come wait for the next, which
//! starts when that one ends or has lasted a few milliseconds. So rounds overlap on a slow line, and not on a fast one.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use runtime::Clock;
use tokio::sync::oneshot;

use super::transport::ReadIndex;

/// Bounds the delay of a round while reads keep arriving.
const GATHER_YIELDS_MAX: usize = 3;
/// A round delays the next one by at most this much for each round under way. That keeps their number small when the
/// answers stop: about 30 after two seconds.
const OVERLAP_AFTER: Duration = Duration::from_millis(5);

#[derive(Default)]
struct State {
    waiting: Vec<oneshot::Sender<ReadIndex>>,
    running: bool,
}

/// The rounds of one replica.
pub(super) struct Rounds {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    under_way: AtomicU32,
}

impl Rounds {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, state: Mutex::default(), under_way: AtomicU32::new(0) }
    }

    /// The answer of the next round that starts. `round` does one; it is called as long as somebody waits.
    pub(super) async fn join<F, Fut>(self: &Arc<Self>, round: F) -> ReadIndex
    where
        F: Fn() -> Fut + Send + 'static,
        Fut: Future<Output = ReadIndex> + Send + 'static,
    {
        let (sender, answer) = oneshot::channel();
        let starts = {
            let mut state = self.state.lock();
            state.waiting.push(sender);
            !std::mem::replace(&mut state.running, true)
        };
        if starts {
            tokio::spawn(self.clone().run(round));
        }
        answer.await.unwrap_or_else(|_| ReadIndex::NotHere("the replica has stopped".to_owned()))
    }

    async fn run<F, Fut>(self: Arc<Self>, round: F)
    where
        F: Fn() -> Fut,
        Fut: Future<Output = ReadIndex> + Send + 'static,
    {
        loop {
            self.gather().await;
            let joined = {
                let mut state = self.state.lock();
                if state.waiting.is_empty() {
                    state.running = false;
                    return;
                }
                std::mem::take(&mut state.waiting)
            };
            let patience = OVERLAP_AFTER * (self.under_way.fetch_add(1, Ordering::Relaxed) + 1);
            let mut finishing = Box::pin(self.clone().finish(round(), joined));
            if runtime::timeout(&*self.clock, patience, &mut finishing).await.is_none() {
                tokio::spawn(finishing);
            }
        }
    }

    async fn finish(
        self: Arc<Self>,
        round: impl Future<Output = ReadIndex>,
        joined: Vec<oneshot::Sender<ReadIndex>>,
    ) {
        let answer = round.await;
        self.under_way.fetch_sub(1, Ordering::Relaxed);
        for sender in joined {
            // A reader that has gone does not want its answer.
            let _ = sender.send(answer.clone());
        }
    }

    /// Lets other tasks run while that adds reads to the next round. A round costs as much as several reads.
    async fn gather(&self) {
        for _ in 0..GATHER_YIELDS_MAX {
            let before = self.state.lock().waiting.len();
            tokio::task::yield_now().await;
            if self.state.lock().waiting.len() == before {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use runtime::SimClock;

    use super::*;

    #[tokio::test]
    async fn a_slow_round_does_not_hold_up_the_next() {
        let clock = Arc::new(SimClock::default());
        let rounds = Arc::new(Rounds::new(clock.clone()));
        let started = Arc::new(AtomicU64::new(0));
        let counter = started.clone();
        let round = move || {
            let number = counter.fetch_add(1, Ordering::SeqCst);
            async move {
                if number == 0 {
                    std::future::pending::<()>().await;
                }
                ReadIndex::At(number)
            }
        };
        let second = async {
            while started.load(Ordering::SeqCst) == 0 {
                tokio::task::yield_now().await;
            }
            let mut read = std::pin::pin!(rounds.join(round.clone()));
            assert!(futures::poll!(&mut read).is_pending());
            clock.advance(OVERLAP_AFTER);
            read.await
        };
        tokio::select! {
            first = rounds.join(round.clone()) => panic!("{first:?}"),
            second = second => assert!(matches!(second, ReadIndex::At(1))),
        }
    }

    #[tokio::test]
    async fn reads_that_are_about_to_ask_share_a_round() {
        let rounds = Arc::new(Rounds::new(Arc::new(SimClock::default())));
        let started = Arc::new(AtomicU64::new(0));
        let read = async |yields| {
            for _ in 0..yields {
                tokio::task::yield_now().await;
            }
            let started = started.clone();
            let number = move || started.fetch_add(1, Ordering::SeqCst);
            rounds.join(move || std::future::ready(ReadIndex::At(number()))).await
        };
        let answers = futures::join!(read(0), read(1));
        assert!(matches!(answers, (ReadIndex::At(0), ReadIndex::At(0))));
    }

    #[tokio::test]
    async fn a_read_joins_only_a_round_that_starts_after_it() {
        let rounds = Arc::new(Rounds::new(Arc::new(SimClock::default())));
        let started = Arc::new(AtomicU64::new(0));
        let (go, gate) = tokio::sync::watch::channel(false);
        let join = || {
            let (rounds, started, gate) = (rounds.clone(), started.clone(), gate.clone());
            tokio::spawn(async move {
                let round = move || {
                    let number = started.fetch_add(1, Ordering::SeqCst);
                    let mut gate = gate.clone();
                    async move {
                        let _ = runtime::until(&mut gate, |open| *open).await;
                        ReadIndex::At(number)
                    }
                };
                rounds.join(round).await
            })
        };
        let first = join();
        while started.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let later: Vec<_> = (0..5).map(|_| join()).collect();
        while rounds.state.lock().waiting.len() < 5 {
            tokio::task::yield_now().await;
        }
        go.send_replace(true);
        assert!(matches!(first.await, Ok(ReadIndex::At(0))));
        for read in later {
            assert!(matches!(read.await, Ok(ReadIndex::At(1))), "all share the second round");
        }
    }
}
