//! Snapshots: a line for each, whose other end holds the real one for as long.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use types::{Revision, limits};

use super::calls::{NodeLine, Shared};
use super::message::{Answer, KEYS_MAX, Question};
use super::{exchange, mismatched};
use crate::{Direction, Key, KeyRange, KvError, Page, Reader, Versioned};

/// A question of the snapshot, and where its answer goes.
type Asked = (Bytes, oneshot::Sender<Result<Answer, KvError>>);

/// See [`Reader`]. When its line is dead, so is the snapshot: it has expired.
pub(super) struct RemoteReader {
    revision: Revision,
    questions: mpsc::Sender<Asked>,
}

impl RemoteReader {
    pub(super) async fn open(
        shared: &Arc<Shared>,
        life: Option<Duration>,
    ) -> Result<Self, KvError> {
        let answer = shared.ask(&Question::Snapshot(life), shared.deadline()).await?;
        let (Answer::Revision(revision), line) = answer else { return Err(mismatched()) };
        let (questions, asked) = mpsc::channel(1);
        tokio::spawn(hold(shared.clone(), line, asked));
        Ok(Self { revision, questions })
    }

    async fn ask(&self, question: Question) -> Result<Answer, KvError> {
        let (reply, answer) = oneshot::channel();
        let sent = self.questions.send((question.encode(), reply)).await;
        sent.map_err(|_| KvError::SnapshotExpired)?;
        answer.await.map_err(|_| KvError::SnapshotExpired)?
    }
}

/// Has the line until the reader is dropped. The callers have not: one that gives up would leave an answer behind for the
/// next. When the snapshot is lost, the next call goes to another node, because this one's replica may be stalled.
async fn hold(shared: Arc<Shared>, to: NodeLine, mut asked: mpsc::Receiver<Asked>) {
    let NodeLine { node, mut line } = to;
    loop {
        let next = tokio::select! {
            next = asked.recv() => next,
            () = shared.closing() => return,
        };
        let Some((question, reply)) = next else { return };
        let answer = shared.within(shared.options.deadline, exchange(&mut *line, question)).await;
        match answer.unwrap_or_else(|| Err("it did not answer in time".to_owned())) {
            Ok(Err(KvError::SnapshotExpired)) => return shared.pass_over(node),
            Ok(answer) => {
                // A caller that has gone does not want its answer.
                let _ = reply.send(answer);
            }
            Err(why) => {
                tracing::debug!(%node, why, "a snapshot on another node is lost");
                return shared.pass_over(node);
            }
        }
    }
}

#[async_trait::async_trait]
impl Reader for RemoteReader {
    fn revision(&self) -> Revision {
        self.revision
    }

    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        let found = self.multi_get(std::slice::from_ref(key)).await?;
        found.into_iter().next().ok_or_else(mismatched)
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        let mut all = Vec::new();
        for some in keys.chunks(KEYS_MAX) {
            match self.ask(Question::Get(some.to_vec())).await? {
                Answer::Found(found) if found.len() == some.len() => all.extend(found),
                _ => return Err(mismatched()),
            }
        }
        Ok(all)
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        let limit = limit.clamp(1, limits::KV_SCAN_MAX_ENTRIES);
        match self.ask(Question::Scan(range.clone(), limit, direction)).await? {
            Answer::Page(page) => Ok(page),
            _ => Err(mismatched()),
        }
    }
}
