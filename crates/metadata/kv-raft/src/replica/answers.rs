//! The answers of a replica to the others, and its refusal of a leader with another history.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kv::KvError;

use super::Replica;
use crate::ids::ReplicaId;
use crate::log::{LogStore, entry_id};
use crate::machine::RangeHash;
use crate::snapshots;
use crate::transport::{
    Answering, AppendAnswer, AppendRequest, Ask, Chunks, Proposed, ReadIndex, SnapshotMeta, Told,
    Unreached, VoteAnswer, VoteRequest, last_of,
};
use crate::types::{LeaderId, LogId, Vote};

/// How long an entry that is to come is waited for.
const PIN_PATIENCE: Duration = Duration::from_secs(30);

pub(super) const CONTRADICTED: &str = "the leader's log contradicts committed entries, so it is refused: a machine has run on an old \
     copy of its drives. Stop that machine, and erase it";

impl Replica {
    /// Answers a leader's entries, or its heartbeat.
    async fn append(&self, request: AppendRequest) -> Result<AppendAnswer, Unreached> {
        let leader = request.vote.leader_id.node_id;
        let entries = request.entries.iter().map(|entry| entry.log_id);
        let last = last_of(&request);
        let ids = entries.chain(request.prev_log_id).chain(request.leader_commit).collect();
        self.refuse_other_history(&request.vote, ids).await?;
        let result = self.library.append_entries(request).await.map_err(unreached)?;
        let answer = AppendAnswer::from(result);
        // The library answers a heartbeat while later entries wait for the disk. If that hangs, the answer would renew the
        // lease of a leader that can commit nothing, and health would not show it.
        if answer == AppendAnswer::Success && self.is_stalled() && self.log.behind().is_some() {
            LogStore::new(self.log.clone()).flush().await.map_err(unreached)?;
        }
        // Before the answer leaves, because the leader's process reports what it has heard.
        if let (AppendAnswer::Success, Some(last)) = (&answer, last)
            && self.transport.neighbour(leader).is_none()
        {
            self.fence.lone_start.agreed(last.index);
        }
        Ok(answer)
    }

    /// Answers a candidate. The library honours a transfer only if it names the voter's own vote, and the wire carries a
    /// mere flag, so every transfer counts as authorised. A late one may depose a newer leader, which costs an election and
    /// no data: see `lease.rs`.
    async fn vote(&self, mut request: VoteRequest) -> Result<VoteAnswer, Unreached> {
        if request.leadership_transfer_from.is_some() {
            request.leadership_transfer_from = self.present_vote().await;
        }
        self.library.vote(request).await.map_err(unreached)
    }

    /// Fails if the leader with this vote has one of `ids` in the place of a committed entry. Only a majority that was rolled
    /// back elects such a leader, and the library would cut this log for it.
    async fn refuse_other_history(&self, vote: &Vote, ids: Vec<LogId>) -> Result<(), Unreached> {
        let Some(applied) = self.machine.applied().log_id else { return Ok(()) };
        // A deposed leader must get the library's answer, which makes it step down.
        if vote.leader_id < applied.leader_id {
            return Ok(());
        }
        // Logs that agree on an entry agree on all before it.
        let committed = ids.into_iter().filter(|id| id.index <= applied.index);
        let Some(theirs) = committed.max_by_key(|id| id.index) else { return Ok(()) };
        let differs = match theirs.leader_id.cmp(&applied.leader_id) {
            std::cmp::Ordering::Equal => false,
            std::cmp::Ordering::Greater => true,
            std::cmp::Ordering::Less => {
                theirs.index == applied.index || self.has_other_entry(theirs).await?
            }
        };
        let is_news = self.is_contradicted.swap(differs, Ordering::Relaxed) != differs;
        if !differs {
            return Ok(());
        }
        if is_news {
            tracing::error!(replica = %self.id, leader = %vote.leader_id.node_id, "{CONTRADICTED}");
        }
        Err(Unreached(CONTRADICTED.to_owned()))
    }

    /// Whether the log has another entry in the place of `id`. A purged one is unknown, and the library cuts nothing there.
    async fn has_other_entry(&self, id: LogId) -> Result<bool, Unreached> {
        let log = self.log.clone();
        let read = tokio::task::spawn_blocking(move || log.read(id.index..id.index + 1, 0)).await;
        let entries = read.map_err(unreached)?.map_err(unreached)?;
        Ok(entries.iter().any(|entry| entry.id.index == id.index && entry.id != entry_id(&id)))
    }

    /// The hashes of what it holds as of the entry `index`, which is yet to come.
    async fn hash_at(&self, index: u64) -> Result<Vec<RangeHash>, KvError> {
        let missed = || KvError::Unavailable(format!("it does not show log entry {index}"));
        let coming = self.machine.pin_at(index)?.ok_or_else(missed)?;
        let pin = tokio::select! {
            pin = coming => pin.map_err(|_| missed())?,
            () = self.clock.sleep(PIN_PATIENCE) => return Err(missed()),
        };
        Ok(self.machine.hash(&pin, &|| false)?.ranges)
    }
}

fn unreached(error: impl std::fmt::Display) -> Unreached {
    Unreached(error.to_string())
}

#[async_trait::async_trait]
impl Answering for Replica {
    async fn answer(&self, from: Option<ReplicaId>, ask: Ask) -> Result<Told, Unreached> {
        // One that is lost is not listened to either.
        if let Some(from) = from.filter(|from| self.fence.is_lost(*from)) {
            return Err(Unreached(format!("the replica {from} is lost, and is not listened to")));
        }
        // One that would only like to be a candidate has not left its leader: it may acknowledge more meanwhile.
        if let (Some(from), Ask::Vote(request)) = (from, &ask)
            && let last = request.last_log_id.map(|last| last.index)
            && self.fence.asks(from, request.vote.leader_id.term, last)
        {
            return Err(Unreached(format!("the replica {from} has lost entries")));
        }
        let told = match ask {
            Ask::Append(request) => Told::Append(self.append(request).await?),
            Ask::Vote(request) => Told::Vote(self.vote(request).await?),
            Ask::PreVote(request) => {
                Told::Vote(self.library.pre_vote(request).await.map_err(unreached)?)
            }
            Ask::Transfer(request) => {
                let answer = self.library.handle_transfer_leader(request).await;
                Told::Transfer(answer.map_err(unreached)?)
            }
            Ask::Propose(payload) => Told::Proposed(self.propose(payload).await),
            Ask::ReadIndex => Told::ReadIndex(self.reads.leased_index().await),
            Ask::WitnessedIndex(seen) => Told::ReadIndex(self.reads.read_index(Some(seen)).await),
            Ask::Witness(asked) => Told::Witnessed(self.reads.witness(asked)),
            Ask::Hash(at) => Told::Hashes(self.hash_at(at).await.map_err(unreached)?),
        };
        let needed_index = match &told {
            Told::ReadIndex(ReadIndex::At(index)) => Some(*index),
            // The writer's next read will need it.
            Told::Proposed(Proposed::Done(_)) => self.applied(),
            _ => None,
        };
        if let Some((asker, index)) = from.zip(needed_index) {
            self.followers.note_need(asker, index);
        }
        Ok(told)
    }

    fn follows(&self, leader: &LeaderId) -> bool {
        let vote = self.log.usable_vote().map(|vote| (vote.term, vote.leader));
        vote == Some((leader.term, leader.node_id.to_bytes())) && self.machine.failure().is_none()
    }

    fn may_be_old_copy(&self) -> bool {
        self.fence.lone_start.is_in_doubt()
    }

    async fn take_snapshot(
        &self,
        (vote, meta): (Vote, SnapshotMeta),
        chunks: Chunks,
    ) -> Result<Vote, Unreached> {
        self.refuse_other_history(&vote, Vec::from_iter(meta.last_log_id)).await?;
        let snapshot = snapshots::receive(&self.machine, chunks).await.map_err(unreached)?;
        let snapshot = openraft::Snapshot { meta, snapshot };
        let taken = self.library.install_full_snapshot(vote, snapshot).await.map_err(unreached)?;
        Ok(taken.vote)
    }
}
