//! The pipeline against a follower that the test answers for, on a simulated clock.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use openraft::RaftNetworkFactory as _;
use parking_lot::Mutex;
use runtime::SimClock;
use tokio::sync::oneshot;

use super::*;
use crate::fence::Fence;
use crate::identity::Peers;
use crate::ids::{ReplicaId, ReplicaNode};
use crate::network::Network;
use crate::round_trips::RoundTrips;
use crate::transport::{Ask, Chunks, SnapshotMeta, Told, Transport, Unreached};
use crate::types::{Payload, Vote};

const ROUND_TRIP: Duration = Duration::from_millis(160);

/// A follower that the test answers for.
#[derive(Default)]
struct Follower(Mutex<VecDeque<oneshot::Sender<AppendAnswer>>>);

#[async_trait::async_trait]
impl Transport for Follower {
    async fn ask(
        &self,
        _: Option<ReplicaId>,
        _: (ReplicaId, &ReplicaNode),
        _: Ask,
    ) -> Result<Told, Unreached> {
        let (sender, answer) = oneshot::channel();
        self.0.lock().push_back(sender);
        answer.await.map(Told::Append).map_err(|error| Unreached(error.to_string()))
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

struct Bench {
    clock: Arc<SimClock>,
    follower: Arc<Follower>,
    connection: Connection,
}

impl Bench {
    async fn new(round_trip: Duration) -> Self {
        let clock = Arc::new(SimClock::default());
        let follower = Arc::new(Follower::default());
        let node = ReplicaNode::default();
        let round_trips = Arc::new(RoundTrips::default());
        (0..3).for_each(|_| round_trips.record(node.node, Duration::ZERO, round_trip));
        let mut network = Network {
            from: ReplicaId::from(1),
            transport: follower.clone(),
            fence: Arc::new(Fence::new(Peers::new())),
            clock: clock.clone(),
            round_trips,
            announced: Arc::default(),
            followers: Arc::default(),
        };
        let connection = network.new_client(ReplicaId::from(2), &node).await;
        Self { clock, follower, connection }
    }

    /// Starts as many of `requests` as may be in flight at once.
    fn start(&self, requests: Vec<AppendRequest>) -> BoxStream<'_, Response> {
        let count = requests.len();
        let mut responses = stream(&self.connection, futures::stream::iter(requests).boxed());
        for _ in 0..count {
            assert!(responses.next().now_or_never().is_none());
            self.clock.advance(ROUND_TRIP / APPENDS_PER_ROUND_TRIP);
        }
        responses
    }

    fn in_flight(&self) -> usize {
        self.follower.0.lock().len()
    }

    fn answer(&self, answer: AppendAnswer) {
        let oldest = self.follower.0.lock().pop_front().expect("was asked");
        oldest.send(answer).expect("is awaited");
    }
}

fn vote() -> Vote {
    Vote::new_committed(1, ReplicaId::from(1))
}

fn at(index: u64) -> LogId {
    LogId { leader_id: vote().leader_id, index }
}

fn empty(prev: u64) -> AppendRequest {
    let prev_log_id = Some(at(prev));
    AppendRequest { vote: vote(), prev_log_id, entries: Vec::new(), leader_commit: None }
}

fn entry(index: u64, bytes: usize) -> AppendRequest {
    let payload = EntryPayload::Normal(Payload(Bytes::from(vec![0; bytes])));
    AppendRequest { entries: vec![Entry { log_id: at(index), payload }], ..empty(index - 1) }
}

/// The entries that the responses so far acknowledge; `None` for a refusal.
fn acknowledged(responses: &mut BoxStream<'_, Response>) -> Vec<Option<u64>> {
    let ready = std::iter::from_fn(|| responses.next().now_or_never().flatten());
    ready.map(|response| Some(response.ok()?.ok()??.index)).collect()
}

#[tokio::test]
async fn appends_overlap_only_on_a_slow_line_and_never_behind_a_large_one() {
    let requests = || vec![empty(1), entry(2, 10), entry(3, LARGE_BYTES + 1), entry(4, 10)];
    for (round_trip, in_flight) in [(FAR / 2, 1), (ROUND_TRIP, 3)] {
        let bench = Bench::new(round_trip).await;
        let _responses = bench.start(requests());
        assert_eq!(bench.in_flight(), in_flight);
    }
    let bench = Bench::new(ROUND_TRIP).await;
    let _responses = bench.start((1..100).map(|index| entry(index, 10)).collect());
    assert_eq!(bench.in_flight(), IN_FLIGHT_MAX);
}

/// The library panics at a conflict with an entry that the follower has acknowledged.
#[tokio::test]
async fn the_conflict_of_an_append_that_overtook_another_is_not_passed_on() {
    let bench = Bench::new(ROUND_TRIP).await;
    let mut responses = bench.start(vec![entry(2, 10), entry(3, 10), entry(4, 10)]);
    for answer in [AppendAnswer::Success, AppendAnswer::Conflict, AppendAnswer::Success] {
        bench.answer(answer);
    }
    assert_eq!(acknowledged(&mut responses), [Some(2)]);

    let mut responses = bench.start(vec![entry(7, 10), entry(8, 10)]);
    bench.answer(AppendAnswer::Conflict);
    assert_eq!(acknowledged(&mut responses), [None], "the first append overtakes nothing");
}

#[tokio::test]
async fn an_answer_that_does_not_fit_its_append_is_a_failed_call() {
    let bench = Bench::new(ROUND_TRIP).await;
    let first = AppendRequest { prev_log_id: None, ..empty(0) };
    let beyond = AppendAnswer::PartialSuccess(Some(at(3)));
    for (request, answer) in [(first, AppendAnswer::Conflict), (entry(2, 10), beyond)] {
        let mut responses = bench.start(vec![request]);
        bench.answer(answer);
        assert!(matches!(responses.next().await, Some(Err(_))), "{answer:?}");
    }
}
