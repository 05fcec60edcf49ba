//! The engine on real servers.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::Poll;

use kv::Write;
use kv_testing::{conformance, linear};
use mongodb::bson::doc;
use servers::MongoCluster;
use types::Token;

use super::*;
use crate::wire::{Statement, Until};

const SESSION: SessionId = SessionId::new(7);
/// The largest batch and its log must fit into the part of the cache that MongoDB gives a transaction.
const CACHE_MEGABYTES: u32 = 1024;
/// Outlasts an election on a busy machine.
const PATIENT: MongoOptions =
    MongoOptions { deadline: Duration::from_secs(90), log_bytes: 4 << 20, spreads: false };

async fn open(url: &str, options: MongoOptions) -> Arc<Mongo> {
    Mongo::open(url, Runtime::real(), options).await.expect("it opens")
}

/// Sharding a new collection takes seconds, so the old one is emptied.
async fn emptied(url: &str) -> Arc<Mongo> {
    let wire = url::connect(url, PATIENT.deadline).await.expect("it answers");
    let shared = Shared::new(wire, Runtime::real(), PATIENT);
    let heads = || {
        Slices::ALL
            .iter()
            .map(|slice| Statement::put(&rows::Row::of_head(slice, &rows::Head::default())))
    };
    let mark = || Statement::put(&rows::Row::new(rows::MARK.to_owned(), rows::FORMAT, rows::READY));
    let empty = || async {
        let session = &mut shared.wire.session().await?;
        // A delete of many may pass over a range that moves meanwhile.
        while shared
            .wire
            .write(session, "delete", vec![Statement::delete_all(doc! {})], Until::Durable)
            .await?
            > 0
        {}
        shared
            .wire
            .write(session, "update", heads().chain([mark()]).collect(), Until::Durable)
            .await
    };
    shared.repeatedly(Slices::ALL, empty).await.expect("it is emptied");
    open(url, PATIENT).await
}

fn item(slice: usize, number: u64) -> Key {
    Key::data(Token(1), &[&[0x60], &[0; 8], &[(slice << 4) as u8], &number.to_be_bytes()])
        .expect("a key")
}

async fn put(store: &Mongo, sequence: u64, key: Key) -> Result<Outcome, KvError> {
    let batch = Batch { writes: vec![Write::Put(key, vec![1; 100].into())], ..Batch::default() };
    store.commit(BatchId { session: SESSION, sequence }, batch).await
}

async fn put_in_order(store: &Mongo, sequence: u64, slice: usize) -> Revision {
    let mut batch = Batch { is_ordered: true, ..Batch::default() };
    batch.put(item(slice, 0), "x");
    match store.commit(BatchId { session: SESSION, sequence }, batch).await {
        Ok(Outcome::Committed(revision)) => revision,
        other => panic!("{other:?}"),
    }
}

async fn eventually(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let clock = Runtime::real().clock;
    while !is_so().await {
        assert!(clock.monotonic() < Duration::from_secs(240), "never: {what}");
        clock.sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn conforms_and_is_linearizable_through_two_routers_while_ranges_move_and_primaries_die() {
    soak::needs!(Program("mongos"));
    let mut cluster = MongoCluster::start(&[3, 1], 2);
    cluster.set_cache(CACHE_MEGABYTES);
    let urls = [0, 1].map(|router| cluster.url_of(router, "suite"));
    open(&urls[0], PATIENT).await;
    cluster.admin(doc! { "balancerStop": 1 }).expect("the balancer stops");
    // The slice of most data in the suite is on the shard that fails, and the control records move to and fro.
    let harm = |cluster: &mut MongoCluster, round: usize| {
        cluster.move_range("suite.records", "q", round % 2);
        cluster.kill_primary(0);
        cluster.set_cache(CACHE_MEGABYTES);
    };
    let (opened, is_done) = (AtomicUsize::new(0), AtomicBool::new(false));
    let runtime = tokio::runtime::Handle::current();
    let suite = || {
        let store = async || {
            emptied(&urls[opened.fetch_add(1, Ordering::Relaxed) % 2]).await as Arc<dyn Kv>
        };
        let passes = soak::size(conformance::Passes::InTurn, conformance::Passes::Both);
        let profile = conformance::Profile { passes, ..conformance::Profile::default() };
        runtime.block_on(conformance::run_with(profile, store));
        is_done.store(true, Ordering::Relaxed);
    };
    std::thread::scope(|scope| {
        let suite = scope.spawn(suite);
        for (round, checks) in soak::size([6, 37], [12, 75]).into_iter().enumerate() {
            while opened.load(Ordering::Relaxed) < checks && !suite.is_finished() {
                std::thread::park_timeout(Duration::from_millis(20));
            }
            harm(&mut cluster, round);
        }
    });
    assert!(is_done.load(Ordering::Relaxed));

    let doors: Vec<Arc<dyn Kv>> = vec![emptied(&urls[0]).await, open(&urls[1], PATIENT).await];
    let (progress, mut started) = tokio::sync::watch::channel(0);
    let options = linear::Options {
        operations: soak::size(2000, 20_000),
        progress: Some(progress),
        ..linear::Options::new(soak::size(1, soak::seed()))
    };
    let history = tokio::spawn(linear::run(doors, options));
    runtime::until(&mut started, |count| *count >= 200).await.expect("the clients run");
    harm(&mut cluster, 0);
    let summary = history.await.expect("it is linearizable");
    assert!(summary.committed > 400 && summary.conflicts > 20, "{summary:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_new_shard_takes_its_share_under_load_and_a_lost_one_only_its_slices() {
    soak::needs!(Program("mongos"));
    let mut cluster = MongoCluster::start(&[1], 1);
    let store = open(&cluster.url("grows"), MongoOptions { spreads: true, ..PATIENT }).await;
    store.open_session(SESSION, "test", UnixMillis(1)).await.expect("opens");
    let (next, stop) = (Arc::new(AtomicU64::new(1)), Arc::new(AtomicBool::new(false)));
    let writer = async |store: Arc<Mongo>, next: Arc<AtomicU64>, stop: Arc<AtomicBool>| {
        while !stop.load(Ordering::Relaxed) {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let outcome = put(&store, number, item(number as usize % 16, number)).await;
            assert!(matches!(outcome, Ok(Outcome::Committed(_))), "{outcome:?}");
        }
    };
    let writers: Vec<_> =
        (0..4).map(|_| tokio::spawn(writer(store.clone(), next.clone(), stop.clone()))).collect();
    cluster.add_shard(1);
    let counts = || Vec::from_iter(store.shards().iter().map(|shard| shard.slices.len()));
    eventually("the new shard has half", async || counts() == [9, 8]).await;
    stop.store(true, Ordering::Relaxed);
    join_all(writers).await.into_iter().for_each(|done| done.expect("each write succeeds"));
    let written: Vec<Key> = (1..next.load(Ordering::Relaxed))
        .map(|number| item(number as usize % 16, number))
        .collect();
    assert!(store.multi_get(&written).await.expect("reads").iter().all(Option::is_some));

    let store = open(&cluster.url("grows"), MongoOptions::default()).await;
    let [kept, lost] = [0, 1].map(|shard| store.shards()[shard].slices[0]);
    // Two processes that share no shard still commit in order.
    let other = open(&cluster.url("grows"), PATIENT).await;
    let mut revisions = Vec::new();
    for sequence in ((1 << 39)..).step_by(3).take(4) {
        revisions.push(put_in_order(&store, sequence, kept).await);
        revisions.push(put_in_order(&other, sequence + 1, lost).await);
        revisions.push(put_in_order(&other, sequence + 2, lost).await);
    }
    drop(other);
    cluster.kill_shard(1);
    let trouble =
        async || store.status().await.ok().and_then(|status| status.trouble).unwrap_or_default();
    eventually("health names the shard", async || {
        trouble().await.contains("shard shard1 does not answer")
    })
    .await;
    assert!(matches!(put(&store, 1 << 40, item(lost, 0)).await, Err(KvError::Unavailable(_))));
    assert!(matches!(store.get(&item(lost, 0)).await, Err(KvError::Unavailable(_))));
    assert!(store.settled(Slices::ALL).await.is_err(), "nothing is settled on a guess");
    eventually("other slices go on", async || {
        matches!(put(&store, 1 << 41, item(kept, 0)).await, Ok(Outcome::Committed(_)))
    })
    .await;
    // This process cannot tell whether the shard still commits for others.
    let mut ordered = Batch { is_ordered: true, ..Batch::default() };
    ordered.put(item(kept, 0), "x");
    let refused =
        store.commit(BatchId { session: SESSION, sequence: (1 << 41) + 1 }, ordered).await;
    assert!(matches!(refused, Err(KvError::Unavailable(_))), "{refused:?}");
    cluster.restart_shard(1);
    eventually("it is back", async || {
        store.multi_get(&written).await.is_ok_and(|all| all.iter().all(Option::is_some))
    })
    .await;

    // A process that dies in a turn keeps its head for seconds, not for MongoDB's minute.
    let dead = store.shared.lock(Slices::one(kept), Vec::new()).await.expect("locks");
    let brief =
        open(&cluster.url("grows"), MongoOptions { deadline: Duration::from_secs(40), ..PATIENT })
            .await;
    assert!(matches!(put(&brief, 1 << 42, item(kept, 1)).await, Ok(Outcome::Committed(_))));
    drop(dead);
    revisions.push(put_in_order(&brief, (1 << 42) + 1, kept).await);
    assert!(revisions.is_sorted(), "{revisions:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_set_with_tls_and_a_password_serves_and_unfit_servers_are_refused() {
    soak::needs!(Program("mongod"), Program("openssl"));
    let refusal = async |url: &str| {
        Mongo::open(url, Runtime::real(), MongoOptions::default())
            .await
            .err()
            .expect("a refusal")
            .to_string()
    };
    let standalone = MongoCluster::standalone();
    assert!(refusal(&standalone.url("a")).await.contains("no transactions"));
    let secured = MongoCluster::secured("sesame");
    let url = secured.url("a");
    let said = refusal(&url.replace("sesame", "barley")).await;
    assert!(said.contains("Authentication failed") && !said.contains("barley"), "{said}");
    let said = refusal(&url[..url.find("&tlsCAFile").expect("an authority")]).await;
    assert!(said.contains("certificate") && !said.contains("sesame"), "{said}");

    let store = open(&url, MongoOptions { log_bytes: 300, ..PATIENT }).await;
    store.open_session(SESSION, "test", UnixMillis(1)).await.expect("opens");
    let first = put(&store, 1, item(0, 1)).await.expect("commits");
    assert_eq!(put(&store, 1, item(0, 1)).await.expect("is known"), first);
    for number in 1..12 {
        put(&store, number * 20_000, item(0, number)).await.expect("commits");
    }
    assert_eq!(put(&store, 1, item(0, 1)).await.expect("answers"), Outcome::Unknown);
    assert!(matches!(
        store.watch(&Key::spaces()[1], Revision(0)).await,
        Err(KvError::Compacted(_))
    ));
    for ids in [rows::log_ids(0, 0, None), rows::outcome_ids(0, SESSION, 0, None)] {
        eventually("old documents go", async || {
            store.shared.wire.all_in(&ids, View::Plain).await.expect("reads").len() <= 8
        })
        .await;
    }
    emptied(&url).await;
    assert!(
        matches!(store.get(&item(0, 1)).await, Err(KvError::Corrupt(why)) if why.contains("slice 0"))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_password_abandoned_turns_end_and_health_names_missing_roles() {
    soak::needs!(Program("mongos"));
    let cluster = MongoCluster::sharded_with_roles(&["readWriteAnyDatabase", "clusterManager"]);
    // Below the minute after which MongoDB ends a transaction itself.
    let options = MongoOptions { deadline: Duration::from_secs(40), ..PATIENT };
    let store = open(&cluster.url("a"), options).await;
    store.open_session(SESSION, "test", UnixMillis(1)).await.expect("opens");
    let outlive_a_turn = async |sequence: u64| {
        let _abandoned = store.shared.lock(Slices::one(0), Vec::new()).await.expect("locks");
        assert!(matches!(put(&store, sequence, item(0, 1)).await, Ok(Outcome::Committed(_))));
    };
    let status = async || {
        store.shared.inspect_setup().await.expect("inspects");
        store.status().await.expect("answers")
    };
    outlive_a_turn(1).await;
    assert!(status().await.warnings.concat().contains("clusterMonitor"));

    let wire = &store.shared.wire;
    let roles = vec!["clusterMonitor", "readAnyDatabase"];
    wire.admin(doc! { "grantRolesToUser": "uc", "roles": roles }).await.expect("granted");
    outlive_a_turn(2).await;
    let fine = status().await;
    assert!(fine.warnings.is_empty() && !fine.refuses_writes, "{fine:?}");

    let revocation = doc! { "revokeRolesFromUser": "uc", "roles": ["readWriteAnyDatabase"] };
    wire.admin(revocation).await.expect("revoked");
    let refused = status().await;
    assert!(refused.refuses_writes && refused.trouble.is_some_and(|why| why.contains("readWrite")));
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_calls_do_no_harm_and_a_lost_history_or_majority_is_named() {
    soak::needs!(Program("mongod"));
    let mut cluster = MongoCluster::with_arbiter();
    let store = open(&format!("{}?compressors=zstd,snappy", cluster.url("a")), PATIENT).await;
    store.open_session(SESSION, "test", UnixMillis(1)).await.expect("opens");
    eventually("health warns of the arbiter", async || {
        store.status().await.is_ok_and(|status| status.warnings.concat().contains("arbiter"))
    })
    .await;

    // Drops a transaction at each of its first waits. No later call may get its reply.
    for sequence in 1..10 {
        let mut turn = Box::pin(store.shared.lock(Slices::one(0), Vec::new()));
        let mut polls = 0;
        std::future::poll_fn(|context| {
            polls += 1;
            let is_over = turn.as_mut().poll(context).is_ready() || polls == sequence;
            if is_over { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        drop(turn);
        let revision = put_in_order(&store, sequence, 0).await;
        let found = store.get(&item(0, 0)).await.expect("reads");
        assert_eq!(found.map(|found| found.revision), Some(revision));
    }

    let backup = store.snapshot_for(Duration::from_secs(3600)).await.expect("a snapshot");
    let window = doc! { "setParameter": 1, "minSnapshotHistoryWindowInSeconds": 1 };
    cluster.admin(window).expect("is set");
    eventually("the error names the setting", async || {
        let read = backup.get(&item(0, 0)).await;
        read.is_err_and(|error| error.to_string().contains("minSnapshotHistoryWindowInSeconds"))
    })
    .await;

    cluster.kill_shard(0);
    eventually("health fails as requests do", async || {
        store.status().await.is_err_and(|error| error.to_string().contains("no majority"))
    })
    .await;
}
