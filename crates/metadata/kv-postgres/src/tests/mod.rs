//! The engine against a real server.

#![allow(clippy::disallowed_methods, reason = "the server is a process with a clock of its own")]

mod away;
mod faults;
mod mirroring;
mod probes;
mod proxy;
mod refusals;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kv::{Event, Write, decode_counter};
use runtime::{Entropy, Runtime, SimEntropy};
use servers::Postgres as Server;
use types::{BatchId, Revision, SessionId, UnixMillis};

use super::*;

fn options() -> PostgresOptions {
    PostgresOptions { connections: 6, ..PostgresOptions::default() }
}

async fn open(url: &str) -> Arc<Postgres> {
    Postgres::open(url, Runtime::real(), options()).await.expect("opens")
}

fn key(path: &str) -> Key {
    Key::control(path).expect("a path")
}

/// A store with an open session.
struct Bench {
    store: Arc<Postgres>,
    session: SessionId,
    sequence: AtomicU64,
}

impl Bench {
    async fn new(store: Arc<Postgres>) -> Self {
        Self::again(store, 1).await
    }

    async fn again(store: Arc<Postgres>, session: u64) -> Self {
        let session = SessionId::new(session);
        store.open_session(session, "test", UnixMillis(1)).await.expect("opens");
        Self { store, session, sequence: AtomicU64::new(1) }
    }

    async fn commit(&self, batch: Batch) -> Result<Outcome, KvError> {
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed);
        self.store.commit(BatchId { session: self.session, sequence }, batch).await
    }

    async fn must(&self, batch: Batch) -> Revision {
        match self.commit(batch).await {
            Ok(Outcome::Committed(revision)) => revision,
            other => panic!("{other:?}"),
        }
    }

    async fn put(&self, path: &str, value: impl Into<Bytes>) -> Revision {
        let mut batch = Batch::default();
        batch.put(key(path), value);
        self.must(batch).await
    }

    async fn add(&self, path: &str) -> Result<Outcome, KvError> {
        let mut batch = Batch::default();
        batch.write(Write::Add(key(path), 1));
        self.commit(batch).await
    }

    async fn must_add(&self, path: &str) -> Revision {
        match self.add(path).await {
            Ok(Outcome::Committed(revision)) => revision,
            other => panic!("{other:?}"),
        }
    }

    async fn count(&self, path: &str) -> i64 {
        let found = self.store.get(&key(path)).await.expect("answers");
        found.and_then(|found| decode_counter(&found.value)).unwrap_or(0)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conforms() {
    soak::needs!(Postgres);
    let (server, number) = (Server::start(), AtomicU64::new(0));
    kv_testing::conformance::run(|| async {
        let schema = format!("s{}", number.fetch_add(1, Ordering::Relaxed));
        let store: Arc<dyn Kv> = open(&server.url(&schema)).await;
        store
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_of_any_length_are_in_order() {
    soak::needs!(Postgres);
    let server = Server::start();
    let bench = Bench::new(open(&server.url("s")).await).await;
    let entropy = SimEntropy::new(5);
    let mut keys = std::collections::BTreeSet::new();
    // What does not compress, on both sides of the length at which keys go elsewhere, with long common beginnings.
    let mut stem = vec![0; 2490];
    entropy.fill(&mut stem);
    for len in [0, 1, 9, 10, 11, 20, 1000, 1600] {
        for _ in 0..4 {
            let mut bytes = [b"/", &stem[..]].concat();
            let mut tail = vec![0; len];
            entropy.fill(&mut tail);
            bytes.extend(tail);
            keys.insert(Key::new(bytes).expect("is short enough"));
        }
    }
    let keys: Vec<Key> = keys.into_iter().collect();
    for key in &keys {
        let mut batch = Batch::default();
        batch.put(key.clone(), "1").guard(kv::Guard::Absent(key.clone()));
        bench.must(batch).await;
    }
    let range = KeyRange::prefix(&key("/"));
    for direction in [Direction::Forward, Direction::Backward] {
        let page = bench.store.scan(&range, 4096, direction).await.expect("answers");
        let mut found: Vec<Key> = page.entries.into_iter().map(|entry| entry.key).collect();
        if direction == Direction::Backward {
            found.reverse();
        }
        assert_eq!(found, keys);
    }
    let found = bench.store.multi_get(&keys).await.expect("answers");
    assert!(found.iter().all(Option::is_some));
    let mut batch = Batch::default();
    batch.write(Write::DeleteRange(range.clone()));
    bench.must(batch).await;
    assert_eq!(bench.store.scan(&range, 9, Direction::Forward).await.expect("answers").entries, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_see_what_other_processes_do_and_pages_of_any_size() {
    soak::needs!(Postgres);
    let server = Server::start();
    let first = Bench::new(open(&server.url("s")).await).await;
    let second = Bench::again(open(&server.url("s")).await, 2).await;
    let mut watcher = first.store.watch(&key("/w/"), Revision(0)).await.expect("watches");
    let mut expected = Vec::new();
    let mut fill = Vec::new();
    for part in 0..20 {
        let mut batch = Batch::default();
        for number in 0..90 {
            batch.put(key(&format!("/w/{:05}", 90 * part + number)), vec![7; 900]);
        }
        let revision = second.must(batch).await;
        fill.extend((0..90).map(|number| (90 * part + number, revision)));
    }
    for (number, revision) in &fill {
        let value = Some(Bytes::from(vec![7; 900]));
        let key = key(&format!("/w/{number:05}"));
        expected.push(Event { key, value, revision: *revision });
    }
    // More events in one revision than a page takes.
    let mut batch = Batch::default();
    batch.write(Write::DeleteRange(KeyRange::prefix(&key("/w/"))));
    let deleted = second.must(batch).await;
    for (number, _) in &fill {
        let key = key(&format!("/w/{number:05}"));
        expected.push(Event { key, value: None, revision: deleted });
    }
    let empty = second.put("/w/empty", "").await;
    expected.push(Event { key: key("/w/empty"), value: Some(Bytes::new()), revision: empty });
    let mut seen = Vec::new();
    while seen.len() < expected.len() {
        match watcher.next().await.expect("the log is kept") {
            ControlFlow::Continue(events) => seen.extend(events),
            ControlFlow::Break(()) => panic!("it is open"),
        }
    }
    assert!(seen == expected, "{} of {} events", seen.len(), expected.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revision_that_was_trimmed_in_part_is_not_passed_on() {
    soak::needs!(Postgres);
    let server = Server::start();
    let bench = Bench::new(open(&server.url("s")).await).await;
    let mut batch = Batch::default();
    batch.put(key("/w/a"), "1").put(key("/w/b"), "2");
    let revision = bench.must(batch).await;
    let range = KeyRange::prefix(&key("/w/"));
    let shared = bench.store.shared.clone();
    let watcher = watch::LogWatcher::over(shared, range, Revision(0)).await.expect("watches");
    assert_eq!(watcher.whole(revision).await.expect("is kept").len(), 2);
    server.sql("postgres", "UPDATE s.history SET floor = (SELECT revision FROM s.store)");
    server.sql("postgres", "DELETE FROM s.changes WHERE number = 0");
    let torn = watcher.whole(revision).await;
    assert!(matches!(torn, Err(KvError::Compacted(floor)) if floor == revision), "{torn:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trimmed_log_says_so_and_outcomes_of_long_ended_sessions_go() {
    soak::needs!(Postgres);
    let server = Server::start();
    let few = PostgresOptions { history_events: 10, ..options() };
    let store = Postgres::open(&server.url("s"), Runtime::real(), few).await.expect("opens");
    for session in 2..=5 {
        let bench = Bench::again(store.clone(), session).await;
        for _ in 0..5 {
            bench.must_add("/n").await;
        }
        store.end_session(bench.session).await.expect("ends");
    }
    let mut behind = store.watch(&key("/n"), Revision(3)).await.expect("watches");
    tidy::once(&store.shared).await.expect("tidies");
    assert_eq!(server.sql("postgres", "SELECT count(*) FROM s.changes"), "10");
    assert!(matches!(behind.next().await, Err(KvError::Compacted(_))));
    assert!(matches!(store.watch(&key("/n"), Revision(3)).await, Err(KvError::Compacted(_))));
    let newest = store.revision().await.expect("answers");
    store.watch(&key("/n"), newest).await.expect("watches");
    assert_eq!(server.sql("postgres", "SELECT count(DISTINCT session) FROM s.outcomes"), "2");
    let again = async |session, sequence| {
        let id = BatchId { session: SessionId::new(session), sequence };
        let mut batch = Batch::default();
        batch.put(key("/never"), "x");
        store.commit(id, batch).await.expect("answers")
    };
    // This process remembers some by itself; another one asks the tables.
    let second = open(&server.url("s")).await;
    let elsewhere = async |session, sequence| {
        let id = BatchId { session: SessionId::new(session), sequence };
        second.commit(id, Batch::default()).await.expect("answers")
    };
    assert_eq!(elsewhere(2, 5).await, Outcome::Unknown);
    assert_eq!(elsewhere(2, 6).await, Outcome::Fenced);
    assert!(matches!(elsewhere(5, 5).await, Outcome::Committed(_)));
    assert_eq!(again(5, 6).await, Outcome::Fenced);
    assert_eq!(store.get(&key("/never")).await.expect("answers"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_are_bounded_and_hold_up_nobody() {
    soak::needs!(Postgres);
    let server = Server::start();
    let few = PostgresOptions { snapshots: 2, deadline: Duration::from_secs(5), ..options() };
    let store = Postgres::open(&server.url("s"), Runtime::real(), few).await.expect("opens");
    let bench = Bench::new(store.clone()).await;
    bench.must_add("/n").await;
    let first = store.snapshot().await.expect("a snapshot");
    let second = store.snapshot_for(Duration::from_millis(300)).await.expect("a snapshot");
    for _ in 0..20 {
        bench.must_add("/n").await;
    }
    let seen = first.get(&key("/n")).await.expect("reads").expect("is there");
    assert_eq!(decode_counter(&seen.value), Some(1));
    tokio::time::sleep(Duration::from_millis(400)).await;
    assert!(matches!(second.get(&key("/n")).await, Err(KvError::SnapshotExpired)));
    let third = store.snapshot().await.expect("there is room again");
    let Err(error) = store.snapshot().await else { panic!("there were only to be two") };
    assert_eq!(error.kind(), types::ErrorKind::Unavailable);
    server.sql(
        "postgres",
        "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE state = 'idle in transaction'",
    );
    assert!(matches!(third.get(&key("/n")).await, Err(KvError::SnapshotExpired)));
    assert_eq!(bench.count("/n").await, 21);
    drop(first);
    store.close(Duration::from_secs(5)).await.expect("closes");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_store_can_be_filled_once() {
    soak::needs!(Postgres);
    let server = Server::start();
    let store = open(&server.url("s")).await;
    let mut import = store.import().await.expect("begins");
    assert!(store.import().await.is_err());
    assert!(matches!(store.get(&key("/a")).await, Err(KvError::Unavailable(_))));
    assert!(store.open_session(SessionId::new(9), "x", UnixMillis(0)).await.is_err());
    assert!(Postgres::open(&server.url("s"), Runtime::real(), options()).await.is_err());
    let event = |path: &str, value: Option<&str>, revision| Event {
        key: key(path),
        value: value.map(|text| text.to_owned().into()),
        revision: Revision(revision),
    };
    let events =
        vec![event("/a", Some("1"), 3), event("/b", Some("2"), 7), event("/a", Some("3"), 9)];
    import.apply(events.clone()).await.expect("applies");
    import.apply(events).await.expect("applies again");
    import.apply(vec![event("/b", None, 12)]).await.expect("applies");
    let session = SessionInfo {
        id: SessionId::new(7),
        label: "old".to_owned(),
        opened_at: UnixMillis(5),
        oldest_read: Revision(2),
        ended: None,
        last_sequence: 4,
    };
    import.finish(Revision(20), vec![session.clone()]).await.expect("finishes");
    assert_eq!(store.sessions().await.expect("answers"), [session]);
    assert_eq!(store.revision().await.expect("answers"), Revision(20));
    let found = store.get(&key("/a")).await.expect("answers").expect("is there");
    assert_eq!((found.value, found.revision), ("3".into(), Revision(9)));
    assert_eq!(store.get(&key("/b")).await.expect("answers"), None);
    let again = async |sequence| {
        let id = BatchId { session: SessionId::new(7), sequence };
        store.commit(id, Batch::default()).await.expect("answers")
    };
    assert_eq!(again(4).await, Outcome::Unknown);
    assert_eq!(again(5).await, Outcome::Committed(Revision(21)));
    assert!(matches!(store.watch(&key("/a"), Revision(9)).await, Err(KvError::Compacted(_))));
    assert!(store.import().await.is_err(), "it was written");
    let second = open(&server.url("t")).await;
    let mut import = second.import().await.expect("begins");
    import.apply(vec![event("/a", Some("1"), 30)]).await.expect("applies");
    assert!(import.finish(Revision(29), Vec::new()).await.is_err(), "older than a change");
    let Err(why) = Postgres::open(&server.url("t"), Runtime::real(), options()).await else {
        panic!("a part of a store was opened")
    };
    assert!(why.to_string().contains("DROP SCHEMA t CASCADE"), "{why}");
}
