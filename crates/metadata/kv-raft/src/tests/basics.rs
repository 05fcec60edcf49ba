//! What the engine promises when nothing fails, and over restarts.

use std::ops::ControlFlow;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn three_replicas_in_memory_conform() {
    kv_testing::conformance::run(|| async { Bed::new(3).create().await as Arc<dyn Kv> }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn three_real_replicas_conform() {
    let dirs = Mutex::new(Vec::new());
    kv_testing::conformance::run(|| async {
        let dir = soak::scratch();
        let store = Raft::create(real(dir.path(), 3), Runtime::real()).await.expect("is made");
        dirs.lock().push(dir);
        store as Arc<dyn Kv>
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_was_acknowledged_survives_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = real(dir.path(), 3);
    let store = Raft::create(options.clone(), Runtime::real()).await.expect("is made");
    open_session(&store).await;
    let mut last = Revision(0);
    for number in 1..=100 {
        last = must(&store, number, put(&format!("/{number}"), b"x")).await;
    }
    let prefix = key("/");
    let mut watcher = store.watch(&prefix, Revision(0)).await.expect("watches");
    assert!(matches!(watcher.next().await, Ok(ControlFlow::Continue(_))));
    close(&store).await;
    assert!(matches!(store.commit(id(7), put("/7", b"y")).await, Ok(Outcome::Committed(_))));
    assert!(matches!(watcher.next().await, Ok(ControlFlow::Break(()))));

    // A restart must not wait for an election timeout: this one is longer than the deadline.
    let options = RaftOptions { election: Duration::from_secs(600), ..options };
    let store = Raft::open(options, Runtime::real()).await.expect("opens");
    assert_eq!(store.revision().await.expect("answers"), last);
    assert_eq!(value(&store, "/100").await.as_deref(), Some(&b"x"[..]));
    let first = store.commit(id(100), put("/100", b"y")).await.expect("answers");
    assert_eq!(first, Outcome::Committed(last), "a repeated batch has its first outcome");
    store.end_all_sessions().await.expect("ends");
    assert_eq!(store.commit(id(101), put("/101", b"y")).await.expect("answers"), Outcome::Fenced);
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_is_there_is_not_made_again() {
    let bed = Bed::new(3);
    let store = bed.create().await;
    open_session(&store).await;
    must(&store, 1, put("/a", b"1")).await;
    close(&store).await;
    let again = Raft::create(bed.options.clone(), Runtime::real()).await.map(drop);
    assert!(again.expect_err("refuses").to_string().contains("used already"));
    let mut other = bed.options.clone();
    other.cluster = "d".to_owned();
    let other = Raft::open(other, Runtime::real()).await.map(drop);
    assert!(other.expect_err("refuses").to_string().contains("of cluster \"c\""));
    let store = bed.open().await;
    assert_eq!(value(&store, "/a").await.as_deref(), Some(&b"1"[..]));
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_filled_store_serves_what_it_was_filled_with() {
    let bed = Bed::new(3);
    let store = bed.create().await;
    let mut import = store.import().await.expect("begins");
    let event = |n: u64| kv::Event {
        key: key(&format!("/{n}")),
        value: Some(n.to_be_bytes().to_vec().into()),
        revision: Revision(n),
    };
    import.apply((1..=10_000).map(event).collect()).await.expect("takes them");
    assert!(matches!(store.get(&key("/1")).await, Err(KvError::Unavailable(_))));
    import.finish(Revision(10_000), Vec::new()).await.expect("ends");
    let found = store.get(&key("/77")).await.expect("answers").expect("is there");
    assert_eq!(found.revision, Revision(77));
    open_session(&store).await;
    assert_eq!(must(&store, 1, put("/x", b"")).await, Revision(10_001));
    assert!(store.import().await.map(drop).is_err(), "only once");
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_jump_of_the_revision_lasts_and_stays_in_no_log() {
    const FLOOR: Revision = Revision(1 << 50);
    let bed = Bed::steady(3);
    let store = bed.create().await;
    open_session(&store).await;
    must(&store, 1, put("/before", b"x")).await;
    let before_jump = store.shared.fresh().await.expect("answers").applied();
    let mut batch = put("/restored", b"x");
    batch.jump_above(FLOOR);
    let jumped = must(&store, 2, batch).await;
    assert!(jumped > FLOOR);
    close(&store).await;

    let store = bed.open().await;
    for replica in store.shared.open_replicas() {
        let purged = replica.log.state().purged.map(|id| id.index);
        assert!(purged > before_jump, "{purged:?} {before_jump:?}");
    }
    assert!(must(&store, 3, put("/after", b"x")).await > jumped);
    agree(&store, 3).await;
    close(&store).await;
}
