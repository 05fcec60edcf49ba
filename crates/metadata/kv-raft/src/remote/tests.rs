//! Calls of one replica to another over a line: what each answer, and each silence, means to the one who asked.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kv::line::{MESSAGE_MAX_BYTES, Peers, Wire};
use parking_lot::Mutex;
use runtime::SimClock;
use tokio::sync::{Notify, oneshot};
use types::{DriveId, NodeId};

use super::super::transport::{Answering, AppendAnswer, ReadIndex};
use super::super::types::StoredMembership;
use super::*;

fn id(drive: u64) -> ReplicaId {
    ReplicaId { drive: DriveId::new(drive), incarnation: 7 }
}

fn history() -> HistoryId {
    HistoryId::from_u64(7).expect("is one")
}

/// Keeps what it is sent.
#[derive(Default)]
struct Taker {
    taken: Mutex<Vec<Bytes>>,
    /// Takes no more than this.
    most: usize,
    /// An append waits for it.
    disk: tokio::sync::Mutex<()>,
}

#[async_trait::async_trait]
impl Answering for Taker {
    fn may_be_old_copy(&self) -> bool {
        false
    }

    fn follows(&self, _: &crate::types::LeaderId) -> bool {
        false
    }

    async fn answer(&self, from: Option<ReplicaId>, ask: Ask) -> Result<Told, Unreached> {
        if let Ask::Append(_) = ask {
            let _disk = self.disk.lock().await;
            return Ok(Told::Append(AppendAnswer::Success));
        }
        assert!(matches!((from, ask), (None, Ask::ReadIndex)));
        Ok(Told::ReadIndex(ReadIndex::At(5)))
    }

    async fn take_snapshot(
        &self,
        (vote, _): (Vote, SnapshotMeta),
        mut chunks: Chunks,
    ) -> Result<Vote, Unreached> {
        while let Some(chunk) = chunks.recv().await {
            let chunk = chunk.map_err(|error| Unreached(error.to_string()))?;
            let is_last = chunk.is_empty();
            self.taken.lock().push(chunk);
            if is_last {
                return Ok(vote);
            }
            if self.taken.lock().len() >= self.most {
                return Err(Unreached("it is full".to_owned()));
            }
        }
        Err(Unreached("there is no end".to_owned()))
    }
}

/// Leads to one replica, whatever the node.
#[derive(Default)]
struct To {
    local: Arc<LocalTransport>,
    /// Hangs up after one answer, as version 0.4 does.
    is_former_release: bool,
    laid: AtomicUsize,
    closing: Arc<Notify>,
    clock: Arc<SimClock>,
}

#[async_trait::async_trait]
impl Peers for To {
    async fn open(&self, _: NodeId) -> Result<Box<dyn Line>, String> {
        self.laid.fetch_add(1, Ordering::SeqCst);
        let (near, mut far) = Wire::pair();
        let local = self.local.clone();
        let clock = self.clock.clone();
        let closing = self.closing.clone().notified_owned();
        let is_former_release = self.is_former_release;
        tokio::spawn(async move {
            if is_former_release {
                hear(&mut far, QUESTION_MAX_BYTES).await?;
                let told = Answer::Told(Told::ReadIndex(ReadIndex::At(5)));
                return say(&mut far, told.encode()).await;
            }
            answer(&local, &*clock, history(), |report| report, &mut far, closing).await
        });
        Ok(Box::new(near))
    }
}

/// An asker, and the replica 2 that it reaches.
struct Conversation {
    remote: Remote,
    far: Arc<To>,
    clock: Arc<SimClock>,
    _replica: Arc<dyn Answering>,
}

impl Conversation {
    fn new(far: To, replica: Arc<dyn Answering>) -> Self {
        far.local.add(id(2), &replica);
        let far = Arc::new(far);
        let clock = far.clock.clone();
        let lines = KeptLines::new(far.clone(), clock.clone());
        let remote = Remote::new(Arc::default(), lines, history());
        Self { remote, far, clock, _replica: replica }
    }

    /// Asks three questions, and returns the number of lines that were ever laid.
    async fn ask_thrice(&self) -> usize {
        for _ in 0..3 {
            let node = ReplicaNode::default();
            let asked = self.remote.ask(None, (id(2), &node), Ask::ReadIndex).await;
            assert!(matches!(asked, Ok(Told::ReadIndex(ReadIndex::At(5)))));
            settle().await;
        }
        self.far.laid.load(Ordering::SeqCst)
    }
}

/// Lets the other tasks of this thread run until they wait.
async fn settle() {
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_line_carries_questions_until_it_expires_or_its_other_end_closes() {
    let talk = Conversation::new(To::default(), Arc::new(Taker::default()));
    assert_eq!(talk.ask_thrice().await, 1);
    talk.clock.advance(kept::LINE_LIFE);
    assert_eq!(talk.ask_thrice().await, 2);
    talk.far.closing.notify_waiters();
    settle().await;
    assert_eq!(talk.ask_thrice().await, 3, "no question is lost on the line that has ended");
    let refused = talk.remote.ask(None, (id(3), &ReplicaNode::default()), Ask::ReadIndex).await;
    assert!(matches!(refused, Err(Unreached(why)) if why.contains("not open")));
    assert_eq!(talk.ask_thrice().await, 4);
}

#[tokio::test]
async fn each_question_to_the_former_release_gets_a_new_line() {
    let far = To { is_former_release: true, ..To::default() };
    assert_eq!(Conversation::new(far, Arc::new(Taker::default())).ask_thrice().await, 3);
}

type AwaitedAnswer = oneshot::Receiver<Result<Told, Unreached>>;

impl Conversation {
    /// Starts one append for the replicas 2 and 3.
    async fn append_to_both(self: &Arc<Self>) -> [AwaitedAnswer; 2] {
        let mut targets = Vec::new();
        let awaited = [2, 3].map(|number| {
            let (answer, awaited) = oneshot::channel();
            targets.push(AppendTarget { id: id(number), node: ReplicaNode::default(), answer });
            awaited
        });
        let vote = Vote::new_committed(3, id(1));
        let request =
            AppendRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        let talk = self.clone();
        tokio::spawn(async move { talk.remote.append_together(id(1), request, targets).await });
        settle().await;
        awaited
    }
}

fn has_succeeded(awaited: &mut AwaitedAnswer) -> bool {
    matches!(awaited.try_recv(), Ok(Ok(Told::Append(AppendAnswer::Success))))
}

#[tokio::test]
async fn a_shared_append_takes_one_line_and_a_slow_disk_delays_the_other_only_once() {
    let talk = Arc::new(Conversation::new(To::default(), Arc::new(Taker::default())));
    assert_eq!(talk.ask_thrice().await, 1);
    let [mut first, mut absent] = talk.append_to_both().await;
    assert!(has_succeeded(&mut first));
    assert!(matches!(absent.try_recv(), Ok(Err(Unreached(why))) if why.contains("not open")));

    let slow = Arc::new(Taker::default());
    let answering: Arc<dyn Answering> = slow.clone();
    talk.far.local.add(id(3), &answering);
    for is_first_time in [true, false] {
        let disk = slow.disk.lock().await;
        let [mut first, mut second] = talk.append_to_both().await;
        assert_eq!(has_succeeded(&mut first), !is_first_time);
        talk.clock.advance(Duration::from_millis(8));
        settle().await;
        assert_eq!(has_succeeded(&mut first), is_first_time);
        assert!(!has_succeeded(&mut second));
        drop(disk);
        settle().await;
        assert!(has_succeeded(&mut second));
    }
    assert_eq!(talk.ask_thrice().await, 1);
}

#[tokio::test]
async fn the_former_release_gets_an_append_for_each_replica() {
    let far = To { is_former_release: true, ..To::default() };
    let talk = Arc::new(Conversation::new(far, Arc::new(Taker::default())));
    let laid = talk.ask_thrice().await;
    for mut awaited in talk.append_to_both().await {
        assert!(matches!(awaited.try_recv(), Ok(Ok(_))));
    }
    assert_eq!(talk.far.laid.load(Ordering::SeqCst), laid + 2);
}

/// Sends chunks to a replica that takes so many, and gives what comes of it and what it got.
async fn sent(
    chunks: Vec<io::Result<Bytes>>,
    most: usize,
) -> (Result<Vote, Unreached>, Vec<Bytes>) {
    let taker = Arc::new(Taker { most, ..Taker::default() });
    let talk = Conversation::new(To::default(), taker.clone());
    let remote = &talk.remote;
    let stranger = HistoryId::from_u64(8).expect("is one");
    let stranger = Remote::new(Arc::default(), remote.lines.clone(), stranger);
    let asked = stranger.ask(None, (id(2), &ReplicaNode::default()), Ask::ReadIndex).await;
    assert!(matches!(asked, Err(Unreached(why)) if why.contains("history")));
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        for chunk in chunks {
            if sender.send(chunk).await.is_err() {
                return;
            }
        }
    });
    let meta = SnapshotMeta { last_log_id: None, last_membership: StoredMembership::default() };
    let head = (Vote::new_committed(3, id(1)), meta);
    let node = ReplicaNode::default();
    let asked = remote.ask(None, (id(2), &node), Ask::ReadIndex).await;
    assert!(matches!(asked, Ok(Told::ReadIndex(ReadIndex::At(5)))));
    let asked = remote.ask(None, (id(3), &node), Ask::ReadIndex).await;
    assert!(matches!(asked, Err(Unreached(why)) if why.contains("not open")));
    let vote = remote.send_snapshot(id(1), (id(2), &node), head, receiver).await;
    let taken = std::mem::take(&mut *taker.taken.lock());
    (vote, taken)
}

#[tokio::test]
async fn a_snapshot_goes_over_a_line() {
    let chunks: Vec<Bytes> =
        [3 * MESSAGE_MAX_BYTES, 5, 0].map(|len| Bytes::from(vec![7; len])).to_vec();
    let (vote, taken) = sent(chunks.iter().cloned().map(Ok).collect(), 9).await;
    assert_eq!((vote.ok(), taken), (Some(Vote::new_committed(3, id(1))), chunks));
}

#[tokio::test]
async fn whoever_takes_no_more_of_a_snapshot_says_why() {
    let many = || (0..50).map(|_| Ok(Bytes::from_static(b"x"))).collect();
    let (refused, taken) = sent(many(), 2).await;
    assert_eq!((refused.map_err(|why| why.0), taken.len()), (Err("it is full".to_owned()), 2));
    let broken = vec![Ok(Bytes::from_static(b"x")), Err(io::Error::other("a bad disk"))];
    let (refused, _) = sent(broken, 9).await;
    assert_eq!(refused.map_err(|why| why.0), Err("a bad disk".to_owned()));
}
