//! Clients whose pace a test decides, so that there is load for as long as it wants some, however fast the machine is.

use std::sync::atomic::AtomicU64;

use kv::interpose::{self, Interposed, Interposer};
use kv_testing::linear;
use tokio::sync::watch;

use super::*;

const OPERATIONS: u64 = 3000;
/// More than enough for some commits among them.
const PHASE_CALLS: u64 = 300;

/// Lets so many calls pass, and holds back the others: there is load for as long as a test wants it.
struct Paced {
    /// Calls that have passed or would like to.
    asked: AtomicU64,
    allowed: watch::Receiver<u64>,
}

impl Paced {
    async fn pass(&self) {
        let number = self.asked.fetch_add(1, Ordering::SeqCst);
        let mut allowed = self.allowed.clone();
        let _ = runtime::until(&mut allowed, |allowed| *allowed > number).await;
    }
}

#[async_trait::async_trait]
impl Interposer for Paced {
    async fn before(&self, _: interpose::Call<'_>) -> Result<(), KvError> {
        self.pass().await;
        Ok(())
    }

    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        self.pass().await;
        inner.commit(id, batch).await
    }
}

/// How many calls were allowed when a phase of a test began.
#[derive(Clone, Copy)]
pub(super) struct Phase(u64);

/// Clients at work.
pub(super) struct Clients {
    paced: Arc<Paced>,
    allow: watch::Sender<u64>,
    started: watch::Receiver<u64>,
    run: tokio::task::JoinHandle<linear::Summary>,
}

impl Clients {
    /// Some that come through all these doors of one store; their calls begin when they are allowed to.
    pub(super) fn start(stores: Vec<Arc<Raft>>, seed: u64) -> Self {
        let (allow, allowed) = watch::channel(0);
        let (progress, started) = watch::channel(0);
        let paced = Arc::new(Paced { asked: AtomicU64::new(0), allowed });
        let door = |store| Interposed::new(store, paced.clone()) as Arc<dyn Kv>;
        let doors = stores.into_iter().map(|store| door(store)).collect();
        let options = linear::Options {
            operations: OPERATIONS,
            // A call of the store ends by itself.
            patience: Duration::from_secs(300),
            lost_percent: 0,
            progress: Some(progress),
            ..linear::Options::new(seed)
        };
        Self { paced, allow, started, run: tokio::spawn(linear::run(doors, options)) }
    }

    /// A few calls more may begin. Of those that wait for one thing together no more than [`PHASE_CALLS`] do, however
    /// long it takes: the clients must not run out of operations before the test does.
    pub(super) fn some_more(&self, phase: Phase) {
        self.allow(phase.0 + PHASE_CALLS);
    }

    /// A few calls more may begin, and no more in all than `most`. Nor more than have asked: what clients do not use while
    /// the machine is slow, they would use up at once when it is fast again.
    fn allow(&self, most: u64) {
        let most = most.min(self.paced.asked.load(Ordering::SeqCst));
        self.allow.send_modify(|allowed| *allowed = (*allowed + 4).min(most).max(*allowed));
    }

    /// From here on the calls of another phase are counted.
    pub(super) fn phase(&self) -> Phase {
        Phase(*self.allow.borrow())
    }

    /// How many operations have begun.
    pub(super) fn begun(&self) -> u64 {
        *self.started.borrow()
    }

    /// Waits until so many operations have begun, or there are no more.
    pub(super) async fn reach(&self, count: u64) {
        until("the clients get on", async || {
            self.allow(u64::MAX);
            self.begun() >= count || self.run.is_finished()
        })
        .await;
    }

    /// What they saw is linearizable.
    pub(super) async fn end(self) -> linear::Summary {
        self.allow.send_replace(u64::MAX);
        self.run.await.expect("is linearizable")
    }

    /// What they saw is linearizable, and each call was answered within its deadline.
    pub(super) async fn all_answered(self) {
        let summary = self.end().await;
        assert_eq!((summary.refused, summary.unknown), (0, 0), "{summary:?}");
    }
}
