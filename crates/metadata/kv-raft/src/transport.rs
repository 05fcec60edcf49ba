//! What replicas ask each other, and how it gets there.
//!
//! All messages are plain data. [`LocalTransport`] hands them to replicas of this process and copies nothing; those of
//! others are reached by `remote/`. An [`Unreached`] ask may have been carried out all the same.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use kv::KvError;
use kv::engine::Done;
use openraft::raft::AppendError;
use parking_lot::RwLock;
use tokio::sync::{mpsc, oneshot};

use super::ids::{ReplicaId, ReplicaNode};
use super::machine::RangeHash;
use super::types::{LeaderId, LogId, Payload, TypeConfig, Vote};

pub(crate) type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
pub(crate) type AppendResult = openraft::raft::AppendResult<TypeConfig>;
pub(crate) type VoteRequest = openraft::raft::VoteRequest<TypeConfig>;
pub(crate) type VoteAnswer = openraft::raft::VoteResponse<TypeConfig>;
pub(crate) type TransferRequest = openraft::raft::TransferLeaderRequest<TypeConfig>;
pub(crate) type TransferAnswer = openraft::raft::TransferLeaderResponse<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// What a replica is asked.
#[derive(Clone)]
pub(crate) enum Ask {
    /// By the leader: to append entries, or just to hear from it.
    Append(AppendRequest),
    /// By a candidate.
    Vote(VoteRequest),
    /// By one that would like to be a candidate.
    PreVote(VoteRequest),
    /// By a leader that would like to be relieved.
    Transfer(TransferRequest),
    /// To put a proposal into the log; only the leader does.
    Propose(Payload),
    /// Up to which entry a read that begins now must see; only a leader that takes writes says.
    ReadIndex,
    /// The same of any leader, by a process that has seen these witnesses since its reads began.
    WitnessedIndex(Witnesses),
    /// By the leader: which of these replicas are in this process and still follow it.
    Witness(Witnesses),
    /// For the hashes of what it holds as of this entry, which is yet to come.
    Hash(u64),
}

/// What it answers, in the order of [`Ask`].
pub(crate) enum Told {
    Append(AppendAnswer),
    Vote(VoteAnswer),
    Transfer(TransferAnswer),
    Proposed(Proposed),
    ReadIndex(ReadIndex),
    Witnessed(Witnesses),
    Hashes(Vec<RangeHash>),
}

/// A follower's answer to an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendAnswer {
    /// Its log durably matches the leader's up to the end of the request.
    Success,
    /// The same, but only up to this entry. The wire has a form for it, and no release sends it.
    PartialSuccess(Option<LogId>),
    /// Its log lacks the entry before the request. The wire carries no hint, so the leader bisects for the last common entry.
    Conflict,
    /// It has a higher vote than the leader.
    HigherVote(Vote),
}

impl From<AppendResult> for AppendAnswer {
    /// The library takes a request whole or not at all.
    fn from(result: AppendResult) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendAnswer {
    /// The library's form, for a request that follows the entry `prev` and ends with `last`.
    pub(crate) fn into_result(
        self,
        prev: Option<LogId>,
        last: Option<LogId>,
    ) -> Result<AppendResult, Unreached> {
        Ok(match (self, prev) {
            (Self::Success, _) => Ok(last),
            (Self::PartialSuccess(upto), _) if (prev..=last).contains(&upto) => Ok(upto),
            (Self::Conflict, Some(log_id)) => Err(AppendError::Conflict { log_id, hint: None }),
            (Self::HigherVote(vote), _) => Err(AppendError::HigherVote(vote)),
            (Self::PartialSuccess(_) | Self::Conflict, _) => {
                return Err(Unreached(format!("the answer {self:?} does not fit the append")));
            }
        })
    }
}

/// The last entry of a request, or the one before it if it has none.
pub(crate) fn last_of(request: &AppendRequest) -> Option<LogId> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

/// Voters whose newest vote is for this leader.
#[derive(Clone, Debug)]
pub(crate) struct Witnesses {
    pub(crate) leader: LeaderId,
    pub(crate) voters: Vec<ReplicaId>,
}

/// What came of a proposal.
#[derive(Debug)]
pub(crate) enum Proposed {
    /// It was applied.
    Done(Vec<Result<Done, KvError>>),
    /// It surely was not and never will be: this is not the leader.
    NotHere,
    /// It may have been, or may be yet.
    Doubtful(String),
}

/// What came of a question for a read index.
#[derive(Clone, Debug)]
pub(crate) enum ReadIndex {
    /// Whoever has applied this entry shows all that was acknowledged before the question.
    At(u64),
    /// This is not the leader, or it does not know yet whether it is.
    NotHere(String),
}

/// The target did not answer.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unreached(pub(crate) String);

/// Bytes of a snapshot, in order; an error ends it.
pub(crate) type Chunks = mpsc::Receiver<io::Result<Bytes>>;

/// One of the followers that get the same append, and the way to the leader's task that waits for its answer.
pub(crate) struct AppendTarget {
    pub(crate) id: ReplicaId,
    pub(crate) node: ReplicaNode,
    pub(crate) answer: oneshot::Sender<Result<Told, Unreached>>,
}

/// Sends `request` to each of `targets` in a message of its own.
pub(crate) async fn append_to_each(
    transport: &(impl Transport + ?Sized),
    from: ReplicaId,
    request: AppendRequest,
    targets: Vec<AppendTarget>,
) {
    let append = |AppendTarget { id, node, mut answer }| {
        let ask = Ask::Append(request.clone());
        async move {
            tokio::select! {
                biased;
                told = transport.ask(Some(from), (id, &node), ask) => drop(answer.send(told)),
                () = answer.closed() => {}
            }
        }
    };
    futures::future::join_all(targets.into_iter().map(append)).await;
}

/// Carries asks to replicas.
#[async_trait::async_trait]
pub(crate) trait Transport: Send + Sync + 'static {
    /// Asks a replica. `from` is the replica that asks, if one does.
    async fn ask(
        &self,
        from: Option<ReplicaId>,
        to: (ReplicaId, &ReplicaNode),
        ask: Ask,
    ) -> Result<Told, Unreached>;

    /// Sends one append to several followers of one machine. Returns when each has its answer, or is no longer awaited.
    async fn append_together(
        &self,
        from: ReplicaId,
        request: AppendRequest,
        targets: Vec<AppendTarget>,
    ) {
        append_to_each(self, from, request, targets).await;
    }

    /// Sends a snapshot, which was taken by a leader with this vote; the target's own vote when it has it installed.
    async fn send_snapshot(
        &self,
        from: ReplicaId,
        to: (ReplicaId, &ReplicaNode),
        head: (Vote, SnapshotMeta),
        chunks: Chunks,
    ) -> Result<Vote, Unreached>;

    /// The replica, if it is in this process and can be reached without a message.
    fn neighbour(&self, _id: ReplicaId) -> Option<Arc<dyn Answering>> {
        None
    }
}

/// A replica that can be asked.
#[async_trait::async_trait]
pub(crate) trait Answering: Send + Sync + 'static {
    /// Answers.
    async fn answer(&self, from: Option<ReplicaId>, ask: Ask) -> Result<Told, Unreached>;

    /// Whether it runs and its newest vote is for this leader. A vote shows here before any candidate counts it.
    fn follows(&self, leader: &LeaderId) -> bool;

    /// Whether its process has started with a majority of the voters, and no other process has agreed with its log since.
    fn may_be_old_copy(&self) -> bool;

    /// Takes a snapshot in.
    async fn take_snapshot(
        &self,
        head: (Vote, SnapshotMeta),
        chunks: Chunks,
    ) -> Result<Vote, Unreached>;
}

/// Reaches the replicas of this process.
#[derive(Default)]
pub(crate) struct LocalTransport {
    replicas: RwLock<HashMap<ReplicaId, Weak<dyn Answering>>>,
}

impl LocalTransport {
    /// From here on this replica is reached.
    pub(crate) fn add(&self, id: ReplicaId, replica: &Arc<dyn Answering>) {
        self.replicas.write().insert(id, Arc::downgrade(replica));
    }

    /// From here on this replica is not reached.
    pub(crate) fn remove(&self, id: ReplicaId) {
        self.replicas.write().remove(&id);
    }

    /// Whether this replica is reached.
    pub(crate) fn has(&self, id: ReplicaId) -> bool {
        self.replicas.read().contains_key(&id)
    }

    /// A replica of this process.
    pub(crate) fn find(&self, id: ReplicaId) -> Result<Arc<dyn Answering>, Unreached> {
        self.neighbour(id).ok_or_else(|| Unreached(format!("the replica {id} is not open")))
    }
}

#[async_trait::async_trait]
impl Transport for LocalTransport {
    async fn ask(
        &self,
        from: Option<ReplicaId>,
        (to, _): (ReplicaId, &ReplicaNode),
        ask: Ask,
    ) -> Result<Told, Unreached> {
        self.find(to)?.answer(from, ask).await
    }

    async fn send_snapshot(
        &self,
        _from: ReplicaId,
        (to, _): (ReplicaId, &ReplicaNode),
        head: (Vote, SnapshotMeta),
        chunks: Chunks,
    ) -> Result<Vote, Unreached> {
        self.find(to)?.take_snapshot(head, chunks).await
    }

    fn neighbour(&self, id: ReplicaId) -> Option<Arc<dyn Answering>> {
        self.replicas.read().get(&id).and_then(Weak::upgrade)
    }
}
