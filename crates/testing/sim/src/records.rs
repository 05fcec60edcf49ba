//! The way of one gateway to the metadata store, which may be slow, away, and lose calls and replies. And what a store may do
//! wrong, to see that it is noticed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::interpose::{Call, Interposer};
use kv::memory::Memory;
use kv::{Batch, Guard, Kv, KvError, Outcome, SessionInfo};
use parking_lot::Mutex;
use types::{BatchId, SessionId, UnixMillis};

use crate::Weakness;
use crate::env::Env;

const DELAY_MAX: Duration = Duration::from_millis(4);
/// How long a call waits for an answer that does not come.
const PATIENCE: Duration = Duration::from_secs(1);
/// The session that a store uses which cannot tell batches apart.
pub(crate) const SPARE: SessionId = SessionId::new(u64::MAX);

/// See the module.
pub(crate) struct Wire {
    env: Arc<Env>,
    store: Arc<Memory>,
    weakness: Weakness,
    spare: Arc<AtomicU64>,
    trouble: Mutex<Trouble>,
}

/// What is wrong with the way.
#[derive(Clone, Copy, Default)]
pub(crate) struct Trouble {
    /// Nothing arrives.
    pub(crate) is_cut: bool,
    /// Of a thousand commits, those whose call or reply is lost.
    pub(crate) loses: u64,
}

impl Wire {
    /// `spare` counts the batches of [`SPARE`] in the whole cluster.
    pub(crate) fn new(
        env: Arc<Env>,
        store: Arc<Memory>,
        weakness: Weakness,
        spare: Arc<AtomicU64>,
    ) -> Arc<Self> {
        Arc::new(Self { env, store, weakness, spare, trouble: Mutex::default() })
    }

    /// What is wrong from now on.
    pub(crate) fn set(&self, trouble: Trouble) {
        *self.trouble.lock() = trouble;
    }

    fn trouble(&self) -> Trouble {
        *self.trouble.lock()
    }

    /// What becomes of a batch on the way to a store with a weakness.
    fn weaken(&self, id: BatchId, mut batch: Batch) -> (BatchId, Batch) {
        let holds = |guard: &Guard| match guard {
            Guard::Revision(..) => self.weakness != Weakness::ForgottenRevisions,
            Guard::Absent(_) | Guard::Exists(_) | Guard::EmptyRange(_) | Guard::AtMost(..) => true,
        };
        batch.guards.retain(holds);
        if self.weakness != Weakness::RepeatedBatches {
            return (id, batch);
        }
        let sequence = self.spare.fetch_add(1, Ordering::Relaxed) + 1;
        (BatchId { session: SPARE, sequence }, batch)
    }
}

/// Records that the cluster uses this format, as the start of a new cluster does. The gateways then seal all bodies.
pub(crate) async fn use_format(store: &Memory, format: u32) {
    let session = SessionId::new(u64::MAX - 1);
    store.open_session(session, "founder", UnixMillis(0)).await.expect("a session");
    let mut batch = Batch::default();
    batch.put(
        kv::control::VERSION.key(&[]).expect("a key"),
        format!(r#"{{"v":1,"uses":{format}}}"#),
    );
    store.commit(BatchId { session, sequence: 1 }, batch).await.expect("a commit");
    store.end_session(session).await.expect("ended");
}

fn cut() -> KvError {
    KvError::Unavailable("nobody answers".to_owned())
}

#[async_trait::async_trait]
impl Interposer for Wire {
    async fn before(&self, _: Call<'_>) -> Result<(), KvError> {
        if self.trouble().is_cut {
            self.env.time.sleep(PATIENCE).await;
            return Err(cut());
        }
        self.env.dawdle(DELAY_MAX).await;
        Ok(())
    }

    async fn commit(&self, _: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        let (env, trouble) = (&self.env, self.trouble());
        let (writes, is_lost) = (batch.writes.len(), env.dice.happens(trouble.loses));
        if trouble.is_cut || (is_lost && env.dice.happens(500)) {
            env.time.sleep(PATIENCE).await;
            return Ok(Outcome::Unknown);
        }
        let (id, batch) = self.weaken(id, batch);
        let (time, store) = (env.time.clone(), self.store.clone());
        let (there, work) = (env.dice.upto(DELAY_MAX), env.begin());
        // It is on its way: whether its sender lives does not matter any more.
        let answer = env.spawn(async move {
            let _work = work;
            time.sleep(there).await;
            store.commit(id, batch).await
        });
        let Ok(Some(outcome)) = answer.await else { return Err(cut()) };
        env.note(format_args!("{id:?}: {writes} writes: {outcome:?}"));
        env.dawdle(DELAY_MAX).await;
        if is_lost || self.trouble().is_cut {
            env.time.sleep(PATIENCE).await;
            return Ok(Outcome::Unknown);
        }
        outcome
    }

    async fn sessions(&self, inner: &dyn Kv) -> Result<Vec<SessionInfo>, KvError> {
        let mut sessions = inner.sessions().await?;
        if self.weakness == Weakness::ForgottenReads {
            let now = inner.revision().await?;
            sessions.iter_mut().for_each(|session| session.oldest_read = now);
        }
        Ok(sessions)
    }
}
