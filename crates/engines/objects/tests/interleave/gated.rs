//! A key-value store each of whose calls waits at the desk. Reads of a snapshot do not: whenever they come, they see
//! the same.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kv::interpose::{self, Interposed, Interposer};
use kv::{Batch, Guard, Kv, KvError, Outcome, SessionInfo};
use types::{BatchId, SessionId, UnixMillis};

use crate::desk::{Call, Desk, Fate};

/// What a store does wrong, to see that the scenes notice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Weakness {
    /// Nothing.
    #[default]
    None,
    /// Guards of records that must still be what was read hold always.
    Revision,
    /// Guards of ranges that must be empty hold always.
    EmptyRange,
    /// A batch that is repeated is another batch.
    Repeats,
    /// A session never ends for its own batches.
    NoFence,
    /// It forgets which reads are open.
    OpenReads,
}

/// See the module.
pub struct Gated {
    desk: Arc<Desk>,
    weakness: Weakness,
    /// A session that nobody ends, and its next sequence.
    spare: (SessionId, AtomicU64),
}

impl Gated {
    /// A store over `inner` whose calls wait at `desk`.
    pub async fn over(inner: Arc<dyn Kv>, desk: Arc<Desk>, weakness: Weakness) -> Arc<Interposed> {
        let spare = SessionId::new(u64::MAX);
        if matches!(weakness, Weakness::Repeats | Weakness::NoFence) {
            inner.open_session(spare, "spare", UnixMillis(0)).await.expect("opened");
        }
        let gated = Self { desk, weakness, spare: (spare, AtomicU64::new(1)) };
        Interposed::new(inner, Arc::new(gated))
    }

    async fn commit_now(
        &self,
        inner: &dyn Kv,
        id: BatchId,
        mut batch: Batch,
    ) -> Result<Outcome, KvError> {
        let keeps = |guard: &Guard| match guard {
            Guard::Revision(..) => self.weakness != Weakness::Revision,
            Guard::EmptyRange(_) => self.weakness != Weakness::EmptyRange,
            Guard::Absent(_) | Guard::Exists(_) | Guard::AtMost(..) => true,
        };
        batch.guards.retain(keeps);
        if !matches!(self.weakness, Weakness::Repeats | Weakness::NoFence) {
            return inner.commit(id, batch).await;
        }
        let sequence = self.spare.1.fetch_add(1, Ordering::Relaxed);
        inner.commit(BatchId { session: self.spare.0, sequence }, batch).await
    }
}

#[async_trait::async_trait]
impl Interposer for Gated {
    async fn before(&self, call: interpose::Call<'_>) -> Result<(), KvError> {
        let call = match call {
            interpose::Call::Get(_) | interpose::Call::MultiGet(_) => Call::Get,
            interpose::Call::Scan => Call::Scan,
            interpose::Call::Snapshot => Call::Snapshot,
            interpose::Call::ReportOldestRead => Call::Report,
            interpose::Call::EndSession => Call::EndSession,
            interpose::Call::Sessions => Call::Sessions,
            interpose::Call::Revision => Call::Revision,
            interpose::Call::Import
            | interpose::Call::Watch
            | interpose::Call::OpenSession
            | interpose::Call::Status
            | interpose::Call::Close => return Ok(()),
        };
        self.desk.point(call).await;
        Ok(())
    }

    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        match self.desk.point(Call::Commit).await {
            Fate::Go => self.commit_now(inner, id, batch).await,
            Fate::LoseReply => {
                self.commit_now(inner, id, batch).await?;
                Ok(Outcome::Unknown)
            }
            Fate::LoseCall => Ok(Outcome::Unknown),
        }
    }

    async fn sessions(&self, inner: &dyn Kv) -> Result<Vec<SessionInfo>, KvError> {
        let mut sessions = inner.sessions().await?;
        if self.weakness == Weakness::OpenReads {
            let now = inner.revision().await?;
            sessions.iter_mut().for_each(|session| session.oldest_read = now);
        }
        Ok(sessions)
    }
}
