//! The consensus library's view of the transport, with the fence in between.
//!
//! The library never gives up a call, so each call has its time limit here. A snapshot has none, because its time grows
//! with the store: it ends when its line breaks or the library cancels it.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::Stream;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt as _};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::SnapshotResponse;
use openraft::type_config::TypeConfigExt as _;
use openraft::type_config::alias::SnapshotOf;
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use runtime::Clock;

use super::fence::{Fence, Known};
use super::followers::{FollowerMachines, RemoteFollower};
use super::ids::{ReplicaId, ReplicaNode};
use super::machine::SnapshotData;
use super::pacing::{self, CommitPacer};
use super::round_trips::RoundTrips;
use super::transport::{
    AppendAnswer, AppendRequest, AppendResult, Ask, Told, TransferAnswer, TransferRequest,
    Transport, Unreached, VoteAnswer, VoteRequest, last_of,
};
use super::types::{LogId, TypeConfig, Vote};
use super::{pipeline, snapshots};

/// How long a follower may take to answer. Generous: one whose disk is slow is better waited for than sent the same
/// again. But as long as it is waited for, the leader keeps all entries that it lacks.
const APPEND: Duration = Duration::from_secs(10);

pub(super) type Failed = RPCError<TypeConfig>;

impl From<Unreached> for Failed {
    fn from(unreached: Unreached) -> Self {
        RPCError::Unreachable(Unreachable::from_string(unreached.0))
    }
}

/// Makes connections of one replica to others.
pub(super) struct Network {
    pub(super) from: ReplicaId,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) fence: Arc<Fence>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) round_trips: Arc<RoundTrips>,
    /// The highest commit index that this replica has sent to another one.
    pub(super) announced: Arc<AtomicU64>,
    pub(super) followers: Arc<FollowerMachines>,
}

/// A connection of one replica to another.
pub(super) struct Connection {
    from: ReplicaId,
    to: ReplicaId,
    node: ReplicaNode,
    transport: Arc<dyn Transport>,
    fence: Arc<Fence>,
    pub(super) clock: Arc<dyn Clock>,
    round_trips: Arc<RoundTrips>,
    announced: Arc<AtomicU64>,
    followers: Arc<FollowerMachines>,
    /// Set once the library has replicated to another machine through it.
    follower: Option<RemoteFollower>,
    pacer: CommitPacer,
    is_for_heartbeats: bool,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: ReplicaId, node: &ReplicaNode) -> Connection {
        self.fence.lone_start.contact(target);
        Connection {
            from: self.from,
            to: target,
            node: node.clone(),
            transport: self.transport.clone(),
            fence: self.fence.clone(),
            clock: self.clock.clone(),
            round_trips: self.round_trips.clone(),
            announced: self.announced.clone(),
            followers: self.followers.clone(),
            follower: None,
            pacer: CommitPacer::default(),
            is_for_heartbeats: false,
        }
    }

    async fn new_heartbeat_client(&mut self, target: ReplicaId, node: &ReplicaNode) -> Connection {
        Connection { is_for_heartbeats: true, ..self.new_client(target, node).await }
    }
}

impl Connection {
    pub(super) fn round_trip(&self) -> Duration {
        self.round_trips.to(self.node.node)
    }

    /// Sends one append. `committed` is the leader's commit, which the request may understate.
    pub(super) async fn append(
        &self,
        request: AppendRequest,
        committed: Option<LogId>,
    ) -> Result<AppendAnswer, Failed> {
        let vote = request.vote;
        let prev = request.prev_log_id;
        let committed = committed.map(|commit| commit.index);
        let last = last_of(&request);
        let announced = request.leader_commit.map_or(0, |commit| commit.index);
        self.announced.fetch_max(announced, Ordering::SeqCst);
        let known = self.fence.known(self.to);
        let told = tokio::select! {
            biased;
            told = self.send_append(request) => told?,
            () = self.clock.sleep(APPEND) => return Err(self.silent(APPEND)),
        };
        let Told::Append(answer) = told else { return Err(self.mismatched()) };
        match &answer {
            AppendAnswer::Success => {
                self.fence.acknowledged(self.to, &vote, last, committed);
                if let Some(last) = last.filter(|_| !self.is_to_neighbour()) {
                    self.fence.lone_start.agreed(last.index);
                }
            }
            AppendAnswer::PartialSuccess(upto) => {
                self.fence.acknowledged(self.to, &vote, *upto, committed);
            }
            AppendAnswer::Conflict => {
                if let Some(prev) = prev {
                    self.fence.lacks(self.to, &known, &vote, prev);
                }
            }
            AppendAnswer::HigherVote(_) => {}
        }
        self.check()?;
        Ok(answer)
    }

    fn is_to_neighbour(&self) -> bool {
        self.transport.neighbour(self.to).is_some()
    }

    async fn ask(&self, ask: Ask) -> Result<Told, Failed> {
        self.check()?;
        Ok(self.transport.ask(Some(self.from), (self.to, &self.node), ask).await?)
    }

    async fn send_append(&self, request: AppendRequest) -> Result<Told, Failed> {
        let Some(follower) = &self.follower else { return self.ask(Ask::Append(request)).await };
        self.check()?;
        Ok(follower.append(&self.transport, self.from, request).await?)
    }

    /// Ends `call` at the library's time limit, on the library's clock.
    async fn limited<T>(
        &self,
        option: &RPCOption,
        call: impl Future<Output = Result<T, Failed>> + Send,
    ) -> Result<T, Failed> {
        let limit = option.hard_ttl();
        TypeConfig::timeout(limit, call).await.map_err(|_| self.silent(limit))?
    }

    /// A replica that is lost is not asked, and nothing that it says counts.
    fn check(&self) -> Result<(), Failed> {
        if self.fence.is_lost(self.to) {
            return Err(Unreached(format!("the replica {} is lost", self.to)).into());
        }
        Ok(())
    }

    fn mismatched(&self) -> Failed {
        Unreached(format!("the replica {} answered something else", self.to)).into()
    }

    fn silent(&self, limit: Duration) -> Failed {
        Unreached(format!("the replica {} has not answered for {limit:?}", self.to)).into()
    }

    /// Takes a voter's answer; `known` is what was known of it before it was asked.
    fn voted(&self, known: &Known, told: Told) -> Result<VoteAnswer, Failed> {
        let Told::Vote(answer) = told else { return Err(self.mismatched()) };
        self.fence.ends(self.to, known, answer.last_log_id.map(|last| last.index));
        self.check()?;
        Ok(answer)
    }
}

impl RaftNetworkV2<TypeConfig> for Connection {
    type SnapshotData = SnapshotData;

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, Failed>>, Failed>>
    where
        S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
    {
        if self.is_for_heartbeats {
            return stream_append_sequential(self, requests, option);
        }
        if !self.is_to_neighbour() {
            let follower =
                self.follower.get_or_insert_with(|| self.followers.add(self.to, &self.node));
            let needed = Some(follower.needed_index());
            let requests = pacing::coalesce(requests, needed, self.clock.clone()).boxed();
            return Box::pin(std::future::ready(Ok(pipeline::stream(self, requests))));
        }
        let requests = pacing::coalesce(requests, None, self.clock.clone()).boxed();
        stream_append_sequential(self, requests, option)
    }

    async fn append_entries(
        &mut self,
        mut request: AppendRequest,
        option: RPCOption,
    ) -> Result<AppendResult, Failed> {
        let prev = request.prev_log_id;
        let last = last_of(&request);
        let committed = request.leader_commit;
        if self.is_to_neighbour() {
            self.pacer.pace(&mut request, self.clock.monotonic());
        }
        let call = self.append(request, committed);
        // A follower gets one heartbeat at a time, so a lost one must end before the lease does.
        let answer = match self.is_for_heartbeats {
            true => self.limited(&option, call).await?,
            false => call.await?,
        };
        Ok(answer.into_result(prev, last)?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest,
        option: RPCOption,
    ) -> Result<VoteAnswer, Failed> {
        let known = self.fence.known(self.to);
        let told = self.limited(&option, self.ask(Ask::Vote(request))).await?;
        self.voted(&known, told)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest,
        option: RPCOption,
    ) -> Result<VoteAnswer, Failed> {
        let known = self.fence.known(self.to);
        let told = self.limited(&option, self.ask(Ask::PreVote(request))).await?;
        self.voted(&known, told)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.check()?;
        let meta = snapshot.meta.clone();
        tracing::debug!(replica = %self.to, "a metadata replica gets a snapshot");
        // Until it is in use there: what it lacks then is behind the snapshot.
        let _hold = snapshot.snapshot.hold();
        let chunks = snapshots::send(snapshot.snapshot);
        let sent =
            self.transport.send_snapshot(self.from, (self.to, &self.node), (vote, meta), chunks);
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = sent => Ok(SnapshotResponse::new(sent.map_err(Failed::from)?)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferRequest,
        option: RPCOption,
    ) -> Result<TransferAnswer, Failed> {
        match self.limited(&option, self.ask(Ask::Transfer(request))).await? {
            Told::Transfer(answer) => Ok(answer),
            _ => Err(self.mismatched()),
        }
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;
    use types::DriveId;

    use super::super::identity::Peers;
    use super::super::transport::{Chunks, SnapshotMeta};
    use super::*;

    /// Takes what it is asked, and never answers.
    struct Silent;

    #[async_trait::async_trait]
    impl Transport for Silent {
        async fn ask(
            &self,
            _: Option<ReplicaId>,
            _: (ReplicaId, &ReplicaNode),
            _: Ask,
        ) -> Result<Told, Unreached> {
            std::future::pending().await
        }

        async fn send_snapshot(
            &self,
            _: ReplicaId,
            _: (ReplicaId, &ReplicaNode),
            _: (Vote, SnapshotMeta),
            _: Chunks,
        ) -> Result<Vote, Unreached> {
            std::future::pending().await
        }
    }

    fn id(drive: u64) -> ReplicaId {
        ReplicaId { drive: DriveId::new(drive), incarnation: 1 }
    }

    fn silent_network(clock: Arc<SimClock>) -> Network {
        Network {
            from: id(1),
            transport: Arc::new(Silent),
            fence: Arc::new(Fence::new(Peers::new())),
            clock,
            round_trips: Arc::default(),
            announced: Arc::default(),
            followers: Arc::default(),
        }
    }

    fn empty_append() -> AppendRequest {
        let vote = Vote::new_committed(1, id(1));
        AppendRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None }
    }

    /// The simulated clock stands still, so the limit of an append never ends a call.
    #[tokio::test]
    async fn heartbeats_votes_and_transfers_end_at_the_library_s_limit() {
        let mut network = silent_network(Arc::default());
        let node = ReplicaNode::default();
        let option = || RPCOption::new(Duration::from_millis(1));
        let vote = Vote::new(1, id(1));
        let calls = async {
            let mut connection = network.new_client(id(2), &node).await;
            assert!(connection.vote(VoteRequest::new(vote, None), option()).await.is_err());
            assert!(connection.pre_vote(VoteRequest::new(vote, None), option()).await.is_err());
            let transfer = TransferRequest::new(vote, id(2), None);
            assert!(connection.transfer_leader(transfer, option()).await.is_err());
            let mut connection = network.new_heartbeat_client(id(2), &node).await;
            let heartbeat = futures::stream::iter([empty_append()]);
            let answers = connection.stream_append(heartbeat, option()).await.expect("opens");
            let answers: Vec<_> = answers.collect().await;
            assert!(matches!(answers[..], [Err(RPCError::Unreachable(_))]), "{answers:?}");
        };
        TypeConfig::timeout(Duration::from_secs(60), calls).await.expect("each call ends");
    }

    /// As long as an answer is waited for, no log can be purged.
    #[tokio::test]
    async fn a_follower_that_hangs_is_not_waited_for_for_ever() {
        let clock = Arc::new(SimClock::default());
        let mut network = silent_network(clock.clone());
        let mut connection = network.new_client(id(2), &ReplicaNode::default()).await;
        let request = empty_append();
        let asked = tokio::spawn(async move {
            let option = RPCOption::new(Duration::from_millis(1));
            connection.append_entries(request, option).await
        });
        tokio::task::yield_now().await;
        clock.advance(APPEND - Duration::from_millis(1));
        tokio::task::yield_now().await;
        assert!(!asked.is_finished(), "one that is slow is waited for");
        clock.advance(Duration::from_millis(1));
        let answer = asked.await.expect("ends");
        assert!(matches!(answer, Err(RPCError::Unreachable(_))), "{answer:?}");
    }
}
