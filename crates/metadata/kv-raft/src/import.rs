//! Filling a store: the records go through the log like everything else, in proposals of a bounded size.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ::types::Revision;
use kv::engine::begin_again;
use kv::{Event, Import, KvError, SessionInfo};

use super::proposal::Proposal;
use super::shared::Shared;

/// What one proposal may hold.
const CHUNK_BYTES: usize = 1 << 20;
const CHUNK_EVENTS: usize = 4096;

/// See [`kv::Import`].
pub(super) struct RaftImport {
    shared: Arc<Shared>,
}

impl RaftImport {
    /// Begins, if nothing was ever written.
    pub(super) async fn begin(shared: Arc<Shared>) -> Result<Self, KvError> {
        let replica = shared.fresh().await?;
        let is_new =
            replica.machine.revision()? == Revision(0) && replica.machine.sessions()?.is_empty();
        if !is_new || shared.importing.swap(true, Ordering::Relaxed) {
            return Err(KvError::Unavailable(
                "the metadata store was written before, and is not filled from another: use new directories".to_owned(),
            ));
        }
        Ok(Self { shared })
    }

    async fn propose(&self, proposal: Proposal) -> Result<(), KvError> {
        let done =
            self.shared.replicate(proposal.encode(), self.shared.setup.options.deadline).await;
        let outcome = match done {
            Ok(done) => done.answers.into_iter().try_for_each(|answer| answer.map(drop)),
            Err(failed) => Err(failed.error),
        };
        outcome.map_err(|error| begin_again(error, "the metadata store"))
    }
}

#[async_trait::async_trait]
impl Import for RaftImport {
    async fn apply(&mut self, events: Vec<Event>) -> Result<(), KvError> {
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        for event in events {
            bytes +=
                event.key.as_bytes().len() + event.value.as_ref().map_or(0, |value| value.len());
            chunk.push(event);
            if chunk.len() >= CHUNK_EVENTS || bytes >= CHUNK_BYTES {
                self.propose(Proposal::Import(std::mem::take(&mut chunk))).await?;
                bytes = 0;
            }
        }
        if chunk.is_empty() {
            return Ok(());
        }
        self.propose(Proposal::Import(chunk)).await
    }

    async fn finish(
        self: Box<Self>,
        revision: Revision,
        sessions: Vec<SessionInfo>,
    ) -> Result<(), KvError> {
        self.propose(Proposal::Imported { revision, sessions }).await?;
        self.shared.importing.store(false, Ordering::Relaxed);
        Ok(())
    }
}
