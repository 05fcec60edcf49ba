//! Reads' index without a log write: one confirmation round among the replicas for all reads that wait for it.
//!
//! A read joins only a round that starts after it came; while one is under way, all that come wait for the next.

use std::future::Future;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::transport::ReadIndex;

/// Bounds the delay of a round while reads keep arriving.
const GATHER_YIELDS_MAX: usize = 3;

#[derive(Default)]
struct State {
    waiting: Vec<oneshot::Sender<ReadIndex>>,
    running: bool,
}

/// The rounds of one replica.
#[derive(Default)]
pub(super) struct Rounds(Mutex<State>);

impl Rounds {
    /// The answer of the next round that starts. `round` does one; it is called as long as somebody waits.
    pub(super) async fn join<F, Fut>(self: &Arc<Self>, round: F) -> ReadIndex
    where
        F: Fn() -> Fut + Send + 'static,
        Fut: Future<Output = ReadIndex> + Send + 'static,
    {
        let (sender, answer) = oneshot::channel();
        let starts = {
            let mut state = self.0.lock();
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
        Fut: Future<Output = ReadIndex>,
    {
        loop {
            self.gather().await;
            let joined = {
                let mut state = self.0.lock();
                if state.waiting.is_empty() {
                    state.running = false;
                    return;
                }
                std::mem::take(&mut state.waiting)
            };
            let answer = round().await;
            for sender in joined {
                // A reader that has gone does not want its answer.
                let _ = sender.send(answer.clone());
            }
        }
    }

    /// Lets other tasks run while that adds reads to the next round. A round costs as much as several reads.
    async fn gather(&self) {
        for _ in 0..GATHER_YIELDS_MAX {
            let before = self.0.lock().waiting.len();
            tokio::task::yield_now().await;
            if self.0.lock().waiting.len() == before {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[tokio::test]
    async fn reads_that_are_about_to_ask_share_a_round() {
        let (rounds, started) = (Arc::new(Rounds::default()), Arc::new(AtomicU64::new(0)));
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
        let (rounds, started) = (Arc::new(Rounds::default()), Arc::new(AtomicU64::new(0)));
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
        while rounds.0.lock().waiting.len() < 5 {
            tokio::task::yield_now().await;
        }
        go.send_replace(true);
        assert!(matches!(first.await, Ok(ReadIndex::At(0))));
        for read in later {
            assert!(matches!(read.await, Ok(ReadIndex::At(1))), "all share the second round");
        }
    }
}
