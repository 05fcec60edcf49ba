//! The engine over real members of etcd: the suite, and what is its own.

mod faults;
mod proxy;
mod server;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::join_all;
use kv::{BatchTooLarge, Event, Guard, Write, decode_counter};
use kv_testing::{conformance, linear};
use runtime::Runtime;
use types::{BatchId, Revision, SessionId, Token, UnixMillis};

use super::client::{PUT, PutRequest};
use super::record::State;
use super::*;
use server::Cluster;

/// A store and a session in it.
struct Bench {
    store: Arc<Etcd>,
    session: SessionId,
    sequence: AtomicU64,
}

impl Bench {
    async fn new(options: EtcdOptions, session: u64) -> Self {
        let store = Etcd::open(options, Runtime::real()).await.expect("opens");
        let session = SessionId::new(session);
        store.open_session(session, "test", UnixMillis(1)).await.expect("a session opens");
        Self { store, session, sequence: AtomicU64::new(1) }
    }

    fn next_id(&self) -> BatchId {
        BatchId { session: self.session, sequence: self.sequence.fetch_add(1, Ordering::Relaxed) }
    }

    async fn commit(&self, batch: Batch) -> Result<Outcome, KvError> {
        self.store.commit(self.next_id(), batch).await
    }

    async fn must(&self, batch: Batch) -> Revision {
        match self.commit(batch).await {
            Ok(Outcome::Committed(revision)) => revision,
            other => panic!("a batch without a reason to fail was {other:?}"),
        }
    }

    async fn put(&self, key: &Key, value: &str) -> Revision {
        let mut batch = Batch::default();
        batch.put(key.clone(), value.to_owned());
        self.must(batch).await
    }

    async fn count(&self, key: &Key) -> i64 {
        let found = self.store.get(key).await.expect("the store answers");
        found.and_then(|found| decode_counter(&found.value)).unwrap_or(0)
    }
}

fn path(text: &str) -> Key {
    Key::control(text).expect("a path")
}

fn data(tail: &[u8]) -> Key {
    Key::data(Token(7), &[tail]).expect("a key")
}

fn add(key: &Key) -> Batch {
    let mut batch = Batch::default();
    batch.write(Write::Add(key.clone(), 1));
    batch
}

/// At least so many events.
async fn events(watcher: &mut Box<dyn Watcher>, count: usize) -> Vec<Event> {
    let mut found = Vec::new();
    while found.len() < count {
        match watcher.next().await.expect("the history is kept") {
            ControlFlow::Continue(more) => found.extend(more),
            ControlFlow::Break(()) => panic!("the store has not closed"),
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread")]
async fn conforms() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    // What its default limits are made for.
    let profile = conformance::Profile {
        batch_ops: types::limits::SMALL_BATCH_MAX_OPS,
        batch_bytes: types::limits::SMALL_BATCH_MAX_BYTES,
        ..conformance::Profile::default()
    };
    conformance::run_with(profile, || async {
        let store = Etcd::open(cluster.options(), Runtime::real()).await.expect("opens");
        store as Arc<dyn Kv>
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_processes_are_linearizable() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let options = cluster.options();
    let mut doors: Vec<Arc<dyn Kv>> = Vec::new();
    for _ in 0..2 {
        doors.push(Etcd::open(options.clone(), Runtime::real()).await.expect("opens"));
    }
    let run = linear::Options::new(21);
    let summary = linear::run(doors, run).await;
    assert!(summary.committed > 200, "{summary:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_see_what_a_group_changed_in_between() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let bench = Bench::new(cluster.options(), 1).await;
    let counter = data(b"n");
    let after = bench.store.revision().await.expect("answers");
    let mut watcher = bench.store.watch(&counter, after).await.expect("watches");
    let adds = (0..100).map(|number| {
        let mut batch = add(&counter);
        // Removed and made again within a group, so that a removal has to be told too.
        if number % 10 == 9 {
            batch = Batch::default();
            batch.write(Write::Delete(counter.clone()));
        }
        bench.must(batch)
    });
    let mut revisions = join_all(adds).await;
    revisions.sort();
    let (_, writes) = bench.store.shared.front.figures();
    assert!(writes < 60, "{writes} transactions for 100 batches: they were not grouped");
    // A removal of nothing has no event, so only a last write tells where the events end.
    let last = bench.must(add(&counter)).await;
    revisions.push(last);
    let mut seen = Vec::new();
    while seen.last().is_none_or(|event: &Event| event.revision < last) {
        seen.extend(events(&mut watcher, 1).await);
    }
    assert_eq!(
        seen.iter().filter(|event| event.value.is_some()).count(),
        91,
        "one for each addition"
    );
    assert!(seen.windows(2).all(|pair| pair[0].revision < pair[1].revision));
    assert!(seen.iter().all(|event| revisions.contains(&event.revision)));
    let mut value = 0;
    for event in &seen {
        let now = event.value.as_deref().map(|value| decode_counter(value).expect("a counter"));
        assert!(now == Some(value + 1) || (now.is_none() && value > 0), "{value}, then {now:?}");
        value = now.unwrap_or(0);
    }
    assert_eq!(value, bench.count(&counter).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn many_keys_go_in_one_operation_and_watchers_are_told_each() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let bench = Bench::new(cluster.options(), 1).await;
    let key = |number: usize| data(format!("r/{number:05}").as_bytes());
    let (limit, stays) = (types::limits::KV_DELETE_RANGE_MAX_KEYS, data(b"r0"));
    let numbers: Vec<usize> = (0..limit).collect();
    let fills = numbers.chunks(90).map(|chunk| {
        let mut batch = Batch::default();
        for number in chunk {
            batch.put(key(*number), "x");
        }
        bench.must(batch)
    });
    join_all(fills).await;
    bench.put(&stays, "x").await;
    let after = bench.store.revision().await.expect("answers");
    let mut watcher = bench.store.watch(&data(b"r"), after).await.expect("watches");
    let range = KeyRange::prefix(&data(b"r/"));
    let mut batch = Batch::default();
    // Put by the batch that removes all around it: etcd takes no operation over both.
    batch.write(Write::DeleteRange(range.clone())).put(key(1000), "new");
    let removed = bench.must(batch).await;
    let seen = events(&mut watcher, limit).await;
    assert_eq!(seen.len(), limit);
    for (number, event) in seen.iter().enumerate() {
        assert_eq!((&event.key, event.revision), (&key(number), removed));
        assert_eq!(event.value.is_some(), number == 1000);
    }
    let rest = bench.store.scan(&range, 10, Direction::Forward).await.expect("answers");
    assert_eq!(rest.entries.iter().map(|entry| &entry.key).collect::<Vec<_>>(), [&key(1000)]);
    assert!(bench.store.get(&stays).await.expect("answers").is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn what_does_not_fit_is_refused_and_nothing_is_written() {
    soak::needs!(Program("etcd"));
    let extra = ["--max-txn-ops", "16", "--max-request-bytes", "100000"];
    let cluster = Cluster::start(1, &extra);
    let refused = Etcd::open(cluster.options(), Runtime::real()).await;
    let Err(KvError::Unavailable(why)) = refused else { panic!("it does not take that much") };
    assert!(why.contains("max-txn-ops"), "{why}");
    let few = EtcdOptions { max_txn_ops: 16, ..cluster.options() };
    let refused = Etcd::open(few.clone(), Runtime::real()).await;
    let Err(KvError::Unavailable(why)) = refused else { panic!("it does not take that much") };
    assert!(why.contains("max-request-bytes"), "{why}");
    let bench = Bench::new(EtcdOptions { max_request_bytes: 100_000, ..few }, 1).await;
    let before = bench.store.revision().await.expect("answers");
    let mut wide = Batch::default();
    for number in 0..13 {
        wide.put(path(&format!("/wide/{number:02}")), "x");
    }
    let refused = bench.commit(wide).await;
    let expected = BatchTooLarge::Server {
        operations: 17,
        most_operations: 16,
        bytes: 2608,
        most_bytes: 100_000,
    };
    let Err(KvError::TooLarge(found @ BatchTooLarge::Server { bytes, .. })) = refused else {
        panic!("{refused:?}")
    };
    assert!(bytes > 1024 && bytes < 5000, "{found}");
    assert_eq!(format!("{found}"), format!("{expected}").replace("2608", &bytes.to_string()));
    let mut long = Batch::default();
    long.put(data(b"long"), vec![0; 99_000]);
    let refused = bench.commit(long).await;
    assert!(matches!(refused, Err(KvError::TooLarge(BatchTooLarge::Server { .. }))), "{refused:?}");
    assert_eq!(bench.store.revision().await.expect("answers"), before);
    let all = KeyRange::new(path("/"), data(b"\xff")).expect("a range");
    let page = bench.store.scan(&all, 10, Direction::Forward).await.expect("answers");
    assert!(page.entries.is_empty());
    // What fits by itself is committed, however much comes at once.
    let batches = (0..40_u8).map(|number| {
        let mut batch = Batch::default();
        for part in 0..5_u8 {
            batch.put(data(&[number, part]), vec![0; 10_000]);
        }
        bench.must(batch)
    });
    assert_eq!(join_all(batches).await.len(), 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn gets_that_come_together_are_answered_each() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let bench = Bench::new(cluster.options(), 1).await;
    let key = |number: u32| data(&number.to_be_bytes());
    for first in (0..200).step_by(50) {
        let mut batch = Batch::default();
        // Every second one is there.
        for number in (first..first + 50).step_by(2) {
            batch.put(key(number), number.to_string());
        }
        bench.must(batch).await;
    }
    let store = &bench.store;
    // Some ask and go away, the first among them.
    for number in 0..7 {
        let key = key(number);
        let mut gone = std::pin::pin!(store.get(&key));
        assert!(futures::poll!(&mut gone).is_pending());
    }
    let gets = (0..200)
        .map(|number| async move { (number, store.get(&key(number)).await.expect("answers")) });
    for (number, found) in join_all(gets).await {
        let expected = (number % 2 == 0).then(|| Bytes::from(number.to_string()));
        assert_eq!(found.map(|found| found.value), expected, "{number}");
    }
    let by_hand = Layout::new(&store.shared.store.options).own("/control/by-hand");
    let put = PutRequest { key: by_hand, value: "{}".into(), lease: 0 };
    store.shared.store.client.write(&PUT, &put).await.expect("answers");
    // One that is damaged is the trouble of who asks for it.
    let (zero, damaged) = (key(0), path("/by-hand"));
    let gets = (0..20).map(|number| store.get(if number == 9 { &damaged } else { &zero }));
    for (number, found) in join_all(gets).await.into_iter().enumerate() {
        assert_eq!(found.is_err(), number == 9, "{number}: {found:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_longer_than_are_read_come_in_parts() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let bench = Bench::new(cluster.options(), 1).await;
    let keys: Vec<Key> = (0..136_u8).map(|number| data(&[b'l', number])).collect();
    for key in &keys {
        let mut batch = Batch::default();
        batch.put(key.clone(), vec![7; 500_000]);
        bench.must(batch).await;
    }
    let found = bench.store.multi_get(&keys).await.expect("answers");
    assert!(found.iter().all(|found| found.as_ref().is_some_and(|f| f.value.len() == 500_000)));
    // Values were short up to now, so that a page of these is asked for as if they were.
    bench.store.shared.store.value_bytes.store(1, Ordering::Relaxed);
    let range = KeyRange::prefix(&data(b"l"));
    let page = bench.store.scan(&range, 4096, Direction::Forward).await.expect("answers");
    assert!(page.more && page.entries.len() < 8, "{} entries", page.entries.len());
    assert!(page.entries.iter().zip(&keys).all(|(entry, key)| entry.key == *key));
    assert!(bench.store.shared.store.value_bytes.load(Ordering::Relaxed) > 100_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn people_can_read_control_records() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let options = cluster.options();
    let bench = Bench::new(options.clone(), 1).await;
    let value = r#"{"status":"okay","uri":"https://abc123:8080/"}"#;
    let revision = bench.put(&path("/node/1/details"), value).await;
    let key = Bytes::from(format!("{}/control/node/1/details", options.prefix));
    let ask = RangeRequest { key, ..RangeRequest::default() };
    let answer = bench.store.shared.store.client.read(&RANGE, &ask).await.expect("answers");
    let stored = &answer.kvs.first().expect("is there").value;
    assert!(stored.starts_with(value.as_bytes()));
    let parsed: serde_json::Value = serde_json::from_slice(stored).expect("it is JSON");
    assert_eq!(parsed["status"], "okay");
    let found =
        bench.store.get(&path("/node/1/details")).await.expect("answers").expect("is there");
    assert_eq!((found.value, found.revision), (Bytes::from(value), revision));
}

#[tokio::test(flavor = "multi_thread")]
async fn long_snapshots_hold_the_history_and_short_ones_expire() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let bench = Bench::new(cluster.options(), 1).await;
    let store = &bench.store.shared.store;
    let key = path("/key");
    let first = bench.put(&key, "1").await;
    let short = bench.store.snapshot().await.expect("opens");
    let long = bench.store.snapshot_for(Duration::from_secs(3600)).await.expect("opens");
    let mut watcher = bench.store.watch(&key, first).await.expect("watches");
    for text in ["2", "3", "4"] {
        bench.put(&key, text).await;
    }
    let newest = || async { store.state().await.expect("answers").2 };
    store.compact_to(newest().await).await.expect("compacts");
    let found = long.get(&key).await.expect("is held").expect("is there");
    assert_eq!((found.value, found.revision), (Bytes::from("1"), first));
    assert_eq!(events(&mut watcher, 3).await.len(), 3);
    drop(long);
    // The hold goes in the background.
    while !store.holds().await.expect("answers").is_empty() {
        tokio::task::yield_now().await;
    }
    store.compact_to(newest().await).await.expect("compacts");
    assert!(matches!(short.get(&key).await, Err(KvError::SnapshotExpired)));
    let late = bench.store.watch(&key, first).await.err();
    assert!(matches!(late, Some(KvError::Compacted(_))), "{late:?}");
    // The one that has seen all goes on.
    let last = bench.put(&key, "5").await;
    assert_eq!(events(&mut watcher, 1).await.first().map(|event| event.revision), Some(last));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_store_is_filled_and_no_other() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let options = cluster.options();
    let open = || Etcd::open(options.clone(), Runtime::real());
    let store = open().await.expect("opens");
    let event = |key: Key, value: Option<&str>, revision| Event {
        key,
        value: value.map(|text| text.to_owned().into()),
        revision: Revision(revision),
    };
    let mut import = store.import().await.expect("it is empty");
    assert!(store.get(&path("/a")).await.is_err(), "it serves no reads");
    let many = (0..300_u16).map(|n| event(data(&n.to_be_bytes()), Some("x"), 30)).collect();
    import.apply(many).await.expect("writes");
    let changes = vec![event(path("/a"), Some("1"), 5), event(path("/b"), Some("1"), 6)];
    import.apply(changes).await.expect("writes");
    let changes = vec![event(path("/b"), None, 7), event(path("/a"), Some("2"), 9)];
    import.apply(changes).await.expect("writes");
    let Err(KvError::Unavailable(why)) = open().await else { panic!("it is half filled") };
    assert!(why.contains("etcdctl del --prefix"), "{why}");
    let session = SessionInfo {
        id: SessionId::new(9),
        label: "old".to_owned(),
        opened_at: UnixMillis(3),
        oldest_read: Revision(4),
        ended: None,
        last_sequence: 12,
    };
    import.finish(Revision(40), vec![session.clone()]).await.expect("finishes");
    let other = open().await.expect("it is whole");
    for store in [&store, &other] {
        assert_eq!(store.revision().await.expect("answers"), Revision(40));
        assert_eq!(store.sessions().await.expect("answers"), std::slice::from_ref(&session));
        let found = store.multi_get(&[path("/a"), path("/b")]).await.expect("answers");
        let expected = Versioned { value: "2".into(), revision: Revision(9) };
        assert_eq!(found, [Some(expected), None]);
        let all = KeyRange::new(data(b""), data(&[0xff])).expect("a range");
        let page = store.scan(&all, 4096, Direction::Forward).await.expect("answers");
        assert_eq!(page.entries.len(), 300);
        assert!(store.import().await.is_err(), "it is not empty");
        let late = store.watch(&path("/"), Revision(39)).await.err();
        assert!(matches!(late, Some(KvError::Compacted(Revision(40)))), "{late:?}");
        store.watch(&path("/"), Revision(40)).await.expect("watches what comes");
    }
    let id = |sequence| BatchId { session: session.id, sequence };
    let mut batch = Batch::default();
    batch.guard(Guard::Revision(path("/a"), Revision(9))).put(path("/a"), "3");
    assert_eq!(store.commit(id(12), batch.clone()).await.expect("answers"), Outcome::Unknown);
    for store in [&store, &other] {
        let outcome = store.commit(id(13), batch.clone()).await.expect("answers");
        assert_eq!(outcome, Outcome::Committed(Revision(41)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn outcomes_of_sessions_long_over_are_forgotten() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let first = Bench::new(cluster.options(), 1).await;
    let store = &first.store;
    let counter = path("/n");
    let id = first.next_id();
    let done = store.commit(id, add(&counter)).await.expect("answers");
    store.end_session(first.session).await.expect("ends");
    for number in 2..4 {
        assert_eq!(store.commit(id, add(&counter)).await.expect("answers"), done);
        let session = SessionId::new(number);
        store.open_session(session, "other", UnixMillis(1)).await.expect("opens");
        store.end_session(session).await.expect("ends");
    }
    let forgotten = store.commit(id, add(&counter)).await.expect("answers");
    assert_eq!(forgotten, Outcome::Unknown, "it may have committed");
    let new = store.commit(first.next_id(), add(&counter)).await.expect("answers");
    assert_eq!(new, Outcome::Fenced);
    let (key, range_end) = record::Block::all(&store.shared.store.layout, first.session);
    let ask = RangeRequest { key, range_end, ..RangeRequest::default() };
    let left = store.shared.store.client.read(&RANGE, &ask).await.expect("answers");
    assert!(left.kvs.is_empty(), "they take no room");
    assert_eq!(first.count(&counter).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_no_store_of_ours_is_refused() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let options = cluster.options();
    let bench = Bench::new(options.clone(), 1).await;
    let client = &bench.store.shared.store.client;
    let put = |key: Bytes, value: &'static str| async move {
        let put = PutRequest { key, value: value.into(), lease: 0 };
        client.write(&PUT, &put).await.expect("answers");
    };
    let foreign = cluster.options();
    put(Layout::new(&foreign).own("/x"), "y").await;
    let refused = Etcd::open(foreign, Runtime::real()).await.err();
    assert!(matches!(&refused, Some(KvError::Corrupt(why)) if why.contains("/x")), "{refused:?}");
    let key = State::key(&bench.store.shared.store.layout);
    put(key.clone(), r#"{"format":2,"store":"x","revision":1}"#).await;
    let newer = Etcd::open(options.clone(), Runtime::real()).await.err();
    assert!(matches!(&newer, Some(KvError::Corrupt(why)) if why.contains("newer")), "{newer:?}");
    assert!(matches!(bench.commit(add(&path("/n"))).await, Err(KvError::Corrupt(_))));
    put(key, r#"{"format":1,"store":"another","revision":1}"#).await;
    let swapped = bench.commit(add(&path("/n"))).await;
    assert!(matches!(&swapped, Err(KvError::Corrupt(why)) if why.contains("another store")));
    let by_hand = Layout::new(&options).own("/control/by-hand");
    put(by_hand, "{}").await;
    let found = bench.store.get(&path("/by-hand")).await;
    assert!(matches!(found, Err(KvError::Corrupt(_))), "{found:?}");
}
