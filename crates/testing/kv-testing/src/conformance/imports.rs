//! Filling a store that was never written with what another one held.

use std::sync::Arc;

use kv::{Batch, Event, Guard, Kv, KvError, Outcome, SessionInfo};
use types::{BatchId, ErrorKind, Revision, SessionId, UnixMillis};

use super::{Client, Profile, data, path, under};

const LIVE: SessionId = SessionId::new(0x1111);
const ENDED: SessionId = SessionId::new(0x2222);

fn put(name: &[u8], value: &str, revision: u64) -> Event {
    Event {
        key: data(&[b"i", name]),
        value: Some(value.to_owned().into()),
        revision: Revision(revision),
    }
}

fn session(id: SessionId, ended: Option<u64>, last_sequence: u64) -> SessionInfo {
    SessionInfo {
        id,
        label: "brought over".to_owned(),
        opened_at: UnixMillis(9),
        oldest_read: Revision(3),
        ended: ended.map(Revision),
        last_sequence,
    }
}

fn unavailable<T>(result: Result<T, KvError>) {
    match result {
        Ok(_) => panic!("a store that is being filled answered"),
        Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error:?}"),
    }
}

async fn commit(store: &dyn Kv, session: SessionId, sequence: u64, batch: Batch) -> Outcome {
    store.commit(BatchId { session, sequence }, batch).await.expect("the store answers")
}

/// Fills a store: revisions in no order, several calls, a key that comes again, and one that is deleted.
async fn fill(store: &dyn Kv) {
    let mut import = store.import().await.expect("an empty store is filled");
    unavailable(store.get(&data(&[b"i", b"a"])).await);
    unavailable(store.revision().await);
    let first = vec![put(b"b", "2", 40), put(b"a", "1", 7), put(b"gone", "x", 8)];
    import.apply(first).await.expect("is taken");
    let mut second = vec![put(b"b", "3", 41), put(b"\xff\xff", "", 12)];
    second.push(Event { value: None, ..put(b"gone", "", 20) });
    second.extend((0..300u64).map(|n| put(&[&b"many"[..], &n.to_be_bytes()].concat(), "m", 13)));
    import.apply(second).await.expect("is taken");
    unavailable(store.snapshot().await);
    let sessions = vec![session(LIVE, None, 5), session(ENDED, Some(30), 9)];
    import.finish(Revision(60), sessions).await.expect("is complete");
}

pub(super) async fn what_was_brought_over_is_there(store: Arc<dyn Kv>, profile: Profile) {
    fill(&*store).await;
    assert_eq!(store.revision().await.expect("answers"), Revision(60));
    let get = async |name: &[u8]| store.get(&data(&[b"i", name])).await.expect("answers");
    let found = get(b"b").await.expect("was brought over");
    assert_eq!((&found.value[..], found.revision), (&b"3"[..], Revision(41)));
    assert_eq!(get(b"\xff\xff").await.map(|found| found.revision), Some(Revision(12)));
    assert_eq!(get(b"gone").await, None);
    let known = store.sessions().await.expect("answers");
    assert_eq!(known.iter().map(|info| info.id).collect::<Vec<_>>(), [LIVE, ENDED]);
    assert_eq!((known[0].label.as_str(), known[0].opened_at), ("brought over", UnixMillis(9)));
    assert_eq!(known[1].ended, Some(Revision(30)));
    let mut batch = Batch::default();
    batch.guard(Guard::Revision(data(&[b"i", b"a"]), Revision(7))).put(path("/new"), "x");
    // What came of these was left behind.
    assert_eq!(commit(&*store, LIVE, 5, batch.clone()).await, Outcome::Unknown);
    assert_eq!(commit(&*store, ENDED, 9, batch.clone()).await, Outcome::Unknown);
    assert_eq!(commit(&*store, ENDED, 10, batch.clone()).await, Outcome::Fenced);
    assert_eq!(store.get(&path("/new")).await.expect("answers"), None);
    match commit(&*store, LIVE, 6, batch.clone()).await {
        Outcome::Committed(revision) => assert!(revision > Revision(60)),
        other => panic!("{other:?}"),
    }
    let client = Client::open(store.clone(), 1, profile).await;
    assert_eq!(client.all(&under(b"i")).await.len(), 303);
    assert!(store.import().await.is_err(), "it is empty no more");
}

pub(super) async fn what_was_written_is_not_filled(store: Arc<dyn Kv>, profile: Profile) {
    let client = Client::open(store.clone(), 1, profile).await;
    client.put(&path("/there"), "x").await;
    unavailable(store.import().await.map(drop));
    assert!(client.get(&path("/there")).await.is_some());
    client.put(&path("/there"), "y").await;
}

pub(super) async fn what_was_given_up_serves_nothing(store: Arc<dyn Kv>, _: Profile) {
    let mut import = store.import().await.expect("an empty store is filled");
    import.apply(vec![put(b"a", "1", 7)]).await.expect("is taken");
    drop(import);
    unavailable(store.get(&data(&[b"i", b"a"])).await);
    unavailable(store.open_session(LIVE, "early", UnixMillis(1)).await);
    unavailable(store.snapshot().await);
}
