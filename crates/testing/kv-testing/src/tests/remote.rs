//! The promises of a store, kept over lines that lose things and nodes that go away.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kv::interpose::{Interposed, SnapshotLoss};
use kv::line::{Line, Peers, Wire};
use kv::memory::Memory;
use kv::remote::{Client, KEYS_MAX, RemoteOptions};
use kv::{Batch, Direction, Guard, Key, KeyRange, Kv, KvError, Outcome};
use runtime::Runtime;
use types::{BatchId, NodeId, Revision, SessionId, UnixMillis};

use crate::conformance::{self, Profile, Switch as _};
use crate::{Doors, linear};

const PROFILE: fn() -> Profile = || Profile { imports: false, ..Profile::default() };

fn three_doors(store: &Arc<Memory>) -> impl Iterator<Item = Arc<dyn Kv>> {
    std::iter::repeat_n(store.clone() as Arc<dyn Kv>, 3)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn conforms() {
    conformance::run_with(PROFILE(), || async {
        Doors::new(three_doors(&Memory::new()), 0).client(RemoteOptions::default()) as Arc<dyn Kv>
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn conforms_over_lines_that_lose_things() {
    conformance::run_with(PROFILE(), || async {
        Doors::new(three_doors(&Memory::new()), 5).client(RemoteOptions::default()) as Arc<dyn Kv>
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn conforms_while_nobody_can_be_reached() {
    let options = RemoteOptions { deadline: Duration::from_secs(1), ..RemoteOptions::default() };
    conformance::away(|| async move {
        let doors = Doors::new(three_doors(&Memory::new()), 0);
        (doors.client(options) as Arc<dyn Kv>, doors as Arc<dyn conformance::Switch>)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn histories_of_several_processes_are_linearizable() {
    let store = Memory::new();
    let doors = Doors::new(three_doors(&store), 7);
    let mut clients: Vec<Arc<dyn Kv>> = vec![store];
    for _ in 0..3 {
        clients.push(doors.client(RemoteOptions::default()));
    }
    let summary = linear::run(clients, linear::Options::new(5)).await;
    assert!(summary.committed > 500, "{summary:?}");
}

const SESSION: SessionId = SessionId::new(1);

fn key(text: &str) -> Key {
    Key::control(text).expect("a path")
}

/// Puts what must not be there yet.
async fn put(store: &dyn Kv, sequence: u64, text: &str) -> Result<Outcome, KvError> {
    let mut batch = Batch::default();
    batch.guard(Guard::Absent(key(text))).put(key(text), text.as_bytes().to_vec());
    store.commit(BatchId { session: SESSION, sequence }, batch).await
}

async fn started(losing: u64) -> (Arc<Memory>, Arc<Doors>, Arc<Client>) {
    let store = Memory::new();
    let doors = Doors::new(three_doors(&store), losing);
    let options = RemoteOptions { deadline: Duration::from_secs(1), ..RemoteOptions::default() };
    let client = doors.client(options);
    client.open_session(SESSION, "test", UnixMillis(1)).await.expect("a session");
    (store, doors, client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_that_is_left_is_found_and_all_that_are_gone_are_named() {
    let (_, doors, client) = started(0).await;
    let snapshot = client.snapshot().await.expect("a snapshot");
    let mut watcher = client.watch(&key("/"), snapshot.revision()).await.expect("watches");
    doors.close(1);
    doors.close(3);
    assert!(matches!(put(&*client, 1, "/a").await, Ok(Outcome::Committed(_))));
    assert!(matches!(watcher.next().await, Ok(ControlFlow::Continue(events)) if events.len() == 1));
    doors.close(2);
    // Nothing of it was said to anybody.
    let refused = put(&*client, 2, "/b").await;
    assert!(matches!(&refused, Err(KvError::Unavailable(why)) if why.contains("nobody is there")));
    client.set_nodes(vec![]);
    assert!(matches!(client.revision().await, Err(KvError::Unavailable(_))));
}

/// Nodes that take questions and are never heard of again; and one that is not there, with the number 9.
struct Silent;

#[async_trait::async_trait]
impl Peers for Silent {
    async fn open(&self, node: NodeId) -> Result<Box<dyn Line>, String> {
        if node == NodeId::new(9) {
            return Err("nobody is there".to_owned());
        }
        let (near, far) = Wire::pair();
        tokio::spawn(async move { far.hung_up().await });
        Ok(Box::new(near))
    }
}

/// "Unavailable" promises that a batch had no effect, so the client never returns it for a batch that it has sent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_may_have_arrived_is_unknown_for_ever() {
    let options =
        RemoteOptions { deadline: Duration::from_millis(60), patience: Duration::from_millis(20) };
    let nodes = vec![NodeId::new(1), NodeId::new(2)];
    let client = Client::new(Arc::new(Silent), nodes, Runtime::real(), options);
    assert!(matches!(put(&*client, 1, "/a").await, Ok(Outcome::Unknown)));
    {
        let mut given_up = std::pin::pin!(put(&*client, 2, "/b"));
        assert!(futures::poll!(given_up.as_mut()).is_pending());
    }
    assert!(matches!(client.get(&key("/a")).await, Err(KvError::Unavailable(_))));
    client.set_nodes(vec![NodeId::new(9)]);
    for sequence in [1, 2] {
        assert!(matches!(put(&*client, sequence, "/a").await, Ok(Outcome::Unknown)));
    }
    assert!(matches!(put(&*client, 3, "/c").await, Err(KvError::Unavailable(_))));
    client.close(Duration::from_secs(9)).await.expect("closes");
    assert!(matches!(put(&*client, 1, "/a").await, Ok(Outcome::Unknown)));
    assert!(matches!(put(&*client, 4, "/d").await, Err(KvError::Unavailable(_))));
}

/// Whatever is lost on the way: a session is opened once, and an id that is taken stays taken.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_are_opened_once_over_lines_that_lose_things() {
    let (store, _, client) = started(2).await;
    for id in 10..30 {
        let id = SessionId::new(id);
        client.open_session(id, "gateway", UnixMillis(2)).await.expect("opens");
        let again = client.open_session(id, "gateway", UnixMillis(2)).await;
        assert!(matches!(again, Err(KvError::Unavailable(why)) if why.contains("taken")));
        let ended = client.end_session(id).await.expect("ends");
        assert_eq!(client.end_session(id).await.expect("has ended"), ended);
    }
    let unknown = client.end_session(SessionId::new(99)).await;
    assert!(matches!(unknown, Err(KvError::Unavailable(why)) if why.contains("is unknown")));
    assert_eq!(store.sessions().await.expect("answers").len(), 21);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_records_than_fit_into_an_answer_are_of_one_revision() {
    let (_, _, client) = started(0).await;
    let keys: Vec<Key> = (0..3 * KEYS_MAX).map(|n| key(&format!("/{n}"))).collect();
    let mut batch = Batch::default();
    batch.put(keys[0].clone(), "first").put(keys[2 * KEYS_MAX].clone(), "last");
    let id = BatchId { session: SESSION, sequence: 1 };
    assert!(matches!(client.commit(id, batch).await, Ok(Outcome::Committed(_))));
    let found = client.multi_get(&keys).await.expect("answers");
    let there: Vec<usize> = (0..found.len()).filter(|n| found[*n].is_some()).collect();
    assert_eq!((found.len(), there), (keys.len(), vec![0, 2 * KEYS_MAX]));
}

/// On one thread, so that nothing is answered before the caller has gone.
#[tokio::test]
async fn a_snapshot_ends_with_its_line_and_survives_callers_that_give_up() {
    let (_, doors, client) = started(0).await;
    put(&*client, 1, "/a").await.expect("answers");
    let snapshot = client.snapshot_for(Duration::from_secs(60)).await.expect("a snapshot");
    let range = KeyRange::prefix(&key("/"));
    for _ in 0..50 {
        // Given up while it is under way.
        let mut scan = std::pin::pin!(snapshot.scan(&range, 1, Direction::Forward));
        assert!(futures::poll!(scan.as_mut()).is_pending());
    }
    let found = snapshot.get(&key("/a")).await.expect("answers");
    assert_eq!(found.map(|found| found.value), Some(Bytes::from_static(b"/a")));
    doors.take_away().await;
    assert!(matches!(snapshot.get(&key("/a")).await, Err(KvError::SnapshotExpired)));
    doors.bring_back().await;
    assert!(matches!(snapshot.get(&key("/a")).await, Err(KvError::SnapshotExpired)));
}

#[tokio::test]
async fn a_read_whose_snapshot_is_lost_starts_over_on_another_node() {
    let (store, losses) = (Memory::new(), [(); 3].map(|()| Arc::new(SnapshotLoss::default())));
    let nodes =
        losses.iter().map(|loss| Interposed::new(store.clone(), loss.clone()) as Arc<dyn Kv>);
    let client = Doors::new(nodes, 0).client(RemoteOptions::default());
    losses.iter().for_each(|loss| loss.at_read(1));
    let read = kv::read_snapshot(&*client, |reader| async move { reader.get(&key("/a")).await });
    assert!(matches!(read.await, Err(KvError::SnapshotExpired)));
    assert!(losses.iter().all(|loss| loss.finish()), "each node was tried");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_that_fell_behind_says_so() {
    let (store, _, client) = started(0).await;
    put(&*client, 1, "/a").await.expect("answers");
    let mut watcher = client.watch(&key("/"), Revision(0)).await.expect("watches");
    assert!(matches!(watcher.next().await, Ok(ControlFlow::Continue(_))));
    put(&*client, 2, "/b").await.expect("answers");
    // The history of before is gone with the restart.
    store.close(Duration::ZERO).await.expect("closes");
    store.reopen();
    let early = client.watch(&key("/"), Revision(0)).await.map(drop);
    assert!(matches!(early, Err(KvError::Compacted(_))));
    client.close(Duration::from_secs(9)).await.expect("closes");
    assert!(matches!(watcher.next().await, Ok(ControlFlow::Break(()))));
    assert!(store.revision().await.is_ok(), "only the client is closed");
}
