//! The store, as a process without records has it.

use std::sync::Arc;
use std::time::Duration;

use runtime::Runtime;
use types::{BatchId, NodeId, Revision, SessionId, UnixMillis, limits};

use super::calls::{RemoteOptions, Shared};
use super::message::{Answer, KEYS_MAX, Question};
use super::mismatched;
use super::reader::RemoteReader;
use super::watcher::RemoteWatcher;
use crate::engine::{Demand, Done};
use crate::forgotten::is_forgotten;
use crate::line::Peers;
use crate::{
    Batch, Direction, Import, Key, KeyRange, Kv, KvError, KvStatus, Outcome, Page, Reader,
    SessionInfo, Versioned, Watcher,
};

/// The records that other nodes hold. Closing it ends its calls, and not the store; so does dropping it.
pub struct Client {
    shared: Arc<Shared>,
    /// Until this time of the monotonic clock, reads name no floor.
    floorless_until: parking_lot::Mutex<Duration>,
}

/// A node that refuses a floor may be of version 0.2; the next one is sent after this time.
const FLOORLESS_FOR: Duration = Duration::from_secs(10);

impl Client {
    /// Asks these nodes, over lines that [`super::answer`] is at the other end of. Nothing is asked before the first
    /// call, and no node need be there yet.
    pub fn new(
        peers: Arc<dyn Peers>,
        nodes: Vec<NodeId>,
        runtime: Runtime,
        options: RemoteOptions,
    ) -> Arc<Self> {
        let shared = Shared::new(peers, runtime, options);
        shared.set_nodes(nodes);
        Arc::new(Self { shared: Arc::new(shared), floorless_until: Duration::ZERO.into() })
    }

    /// Asks these nodes from now on, also on behalf of calls that are waiting.
    pub fn set_nodes(&self, nodes: Vec<NodeId>) {
        self.shared.set_nodes(nodes);
    }

    /// Whether there is anybody to ask.
    pub fn knows_nodes(&self) -> bool {
        self.shared.knows_nodes()
    }

    async fn ask(&self, question: Question) -> Result<Answer, KvError> {
        self.shared.ask(&question, self.shared.deadline()).await.map(|(answer, _)| answer)
    }

    /// More records than are asked for at once, of one revision all the same.
    async fn many(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        let deadline = self.shared.deadline();
        loop {
            match self.snapshot().await?.multi_get(keys).await {
                Err(KvError::SnapshotExpired)
                    if self.shared.runtime.clock.monotonic() < deadline => {}
                found => return found,
            }
        }
    }

    async fn sessions_by(&self, deadline: Duration) -> Result<Vec<SessionInfo>, KvError> {
        match self.shared.ask(&Question::Sessions, deadline).await? {
            (Answer::Sessions(sessions), _) => Ok(sessions),
            _ => Err(mismatched()),
        }
    }

    /// Has a session changed. "Unavailable" may be said by a node that cannot answer now, and then the next one is
    /// asked; or of a session that is not as it must be. Only a look at the sessions tells.
    async fn change(&self, demand: Demand, deadline: Duration) -> Result<Done, KvError> {
        let mut call = self.shared.call(&Question::Change(demand.clone()), deadline);
        while let Some((answer, _)) = call.next().await {
            let refusal = match answer {
                Ok(Answer::Done(done)) => return Ok(done),
                Ok(_) => return Err(mismatched()),
                Err(refusal @ KvError::Unavailable(_)) => refusal,
                Err(error) => return Err(error),
            };
            let Ok(sessions) = self.sessions_by(deadline).await else { continue };
            let known = |id| sessions.iter().find(|session| session.id == id);
            match &demand {
                Demand::OpenSession { id, label, now } => match known(*id) {
                    // It was free before: an attempt whose answer was lost has opened it.
                    Some(session)
                        if call.is_doubtful
                            && (&session.label, session.opened_at) == (label, *now) =>
                    {
                        return Ok(Done::Unit);
                    }
                    Some(_) => return Err(refusal),
                    None if is_forgotten(self, *id).await.unwrap_or(false) => return Err(refusal),
                    None => {}
                },
                Demand::ReportOldestRead { id, .. } | Demand::EndSession { id } => {
                    if known(*id).is_none() {
                        return Err(refusal);
                    }
                }
                Demand::Commit { .. } => {}
            }
        }
        Err(call.unavailable())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.shared.closed.send_replace(true);
    }
}

#[async_trait::async_trait]
impl Kv for Client {
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        let found = self.multi_get(std::slice::from_ref(key)).await?;
        found.into_iter().next().ok_or_else(mismatched)
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        if keys.len() > KEYS_MAX {
            return self.many(keys).await;
        }
        match self.ask(Question::Get(keys.to_vec())).await? {
            Answer::Found(found) if found.len() == keys.len() => Ok(found),
            _ => Err(mismatched()),
        }
    }

    async fn multi_get_from(
        &self,
        keys: &[Key],
        floor: crate::ReadFloor,
    ) -> Result<(Vec<Option<Versioned>>, crate::ReadFloor), KvError> {
        let (now, deadline) = (self.shared.runtime.clock.monotonic(), self.shared.deadline());
        if keys.len() > KEYS_MAX || now < *self.floorless_until.lock() {
            return Ok((self.multi_get(keys).await?, crate::ReadFloor::default()));
        }
        let mut call = self.shared.call(&Question::GetFrom(floor, keys.to_vec()), deadline);
        let answer = match call.next().await.ok_or_else(|| call.unavailable())?.0 {
            Err(KvError::Unavailable(_)) => {
                *self.floorless_until.lock() = now + FLOORLESS_FOR;
                self.shared.ask(&Question::Get(keys.to_vec()), deadline).await?.0
            }
            answer => answer?,
        };
        match answer {
            Answer::FoundFrom(floor, found) if found.len() == keys.len() => Ok((found, floor)),
            Answer::Found(found) if found.len() == keys.len() => {
                Ok((found, crate::ReadFloor::default()))
            }
            _ => Err(mismatched()),
        }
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

    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError> {
        Ok(Box::new(RemoteReader::open(&self.shared, None).await?))
    }

    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn Reader>, KvError> {
        Ok(Box::new(RemoteReader::open(&self.shared, Some(life)).await?))
    }

    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        Err(KvError::Unavailable(
            "the records are on other nodes: the store is filled there".to_owned(),
        ))
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        batch.check_limits()?;
        let question = Question::Change(Demand::Commit { id, batch });
        let mut call = self.shared.call(&question, self.shared.deadline());
        let error = loop {
            match call.next().await {
                Some((Ok(Answer::Done(Done::Outcome(outcome))), _)) => {
                    self.shared.recent.lock().note(id, outcome);
                    return Ok(outcome);
                }
                Some((Err(KvError::Unavailable(_)), _)) => {}
                Some((Err(error), _)) => break error,
                Some((Ok(_), _)) => {
                    call.is_doubtful = true;
                    break mismatched();
                }
                None => break call.unavailable(),
            }
        };
        // With it the doubt is noted. Nothing remembers a refusal: an earlier attempt may yet be carried out.
        drop(call);
        self.shared.recent.lock().known(id, error)
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError> {
        Ok(Box::new(RemoteWatcher::open(&self.shared, prefix, after).await?))
    }

    /// One that fails may have been opened all the same, as with every engine: nothing was written under it then.
    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        let deadline = self.shared.deadline();
        // So that one which is there later, after an answer was lost, is known to be this one.
        if self.sessions_by(deadline).await?.iter().any(|session| session.id == id) {
            return Err(KvError::Unavailable(format!("the session id {id} is taken")));
        }
        self.change(Demand::OpenSession { id, label: label.to_owned(), now }, deadline)
            .await?
            .unit()
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        let demand = Demand::ReportOldestRead { id, oldest };
        self.change(demand, self.shared.deadline()).await?.unit()
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        self.change(Demand::EndSession { id }, self.shared.deadline()).await?.revision()
    }

    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        self.sessions_by(self.shared.deadline()).await
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        match self.ask(Question::Revision).await? {
            Answer::Revision(revision) => Ok(revision),
            _ => Err(mismatched()),
        }
    }

    /// What the node that is asked says of itself and the others.
    async fn status(&self) -> Result<KvStatus, KvError> {
        match self.ask(Question::Status).await? {
            Answer::Status(status) => Ok(status),
            _ => Err(mismatched()),
        }
    }

    async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        self.shared.closed.send_replace(true);
        let mut under_way = self.shared.under_way.subscribe();
        let ended =
            self.shared.within(deadline, runtime::until(&mut under_way, |calls| *calls == 0)).await;
        match ended {
            Some(_) => Ok(()),
            None => Err(KvError::Unavailable(
                "still waiting for the answers of other nodes when the deadline passed".to_owned(),
            )),
        }
    }
}
