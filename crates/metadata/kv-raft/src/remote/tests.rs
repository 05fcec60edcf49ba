//! Calls of one replica to another over a line: what each answer, and each silence, means to the one who asked.

use kv::line::{MESSAGE_MAX_BYTES, Wire};
use parking_lot::Mutex;
use types::{DriveId, NodeId};

use super::super::transport::{Answering, ReadIndex};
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
}

#[async_trait::async_trait]
impl Answering for Taker {
    fn follows(&self, _: &crate::types::LeaderId) -> bool {
        false
    }

    async fn answer(&self, from: Option<ReplicaId>, ask: Ask) -> Result<Told, Unreached> {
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
struct To(Arc<LocalTransport>);

#[async_trait::async_trait]
impl Peers for To {
    async fn open(&self, _: NodeId) -> Result<Box<dyn Line>, String> {
        let (near, mut far) = Wire::pair();
        let local = self.0.clone();
        tokio::spawn(async move { answer(&local, history(), |report| report, &mut far).await });
        Ok(Box::new(near))
    }
}

/// Sends chunks to a replica that takes so many, and gives what comes of it and what it got.
async fn sent(
    chunks: Vec<io::Result<Bytes>>,
    most: usize,
) -> (Result<Vote, Unreached>, Vec<Bytes>) {
    let taker = Arc::new(Taker { most, ..Taker::default() });
    let far = Arc::new(LocalTransport::default());
    let answering: Arc<dyn Answering> = taker.clone();
    far.add(id(2), &answering);
    let stranger = HistoryId::from_u64(8).expect("is one");
    let stranger = Remote::new(Arc::default(), Arc::new(To(far.clone())), stranger);
    let asked = stranger.ask(None, (id(2), &ReplicaNode::default()), Ask::ReadIndex).await;
    assert!(matches!(asked, Err(Unreached(why)) if why.contains("history")));
    let remote = Remote::new(Arc::default(), Arc::new(To(far)), history());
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
