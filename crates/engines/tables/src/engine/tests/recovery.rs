//! The log for recovery. `conformance` restores tables from it.

use std::time::Duration;

use runtime::SimClock;

use super::*;

#[tokio::test]
async fn a_gap_in_the_log_ends_the_restorable_window() {
    let clock = Arc::new(SimClock::default());
    let bench = Bench::with_clock(clock.clone()).await;
    bench.create("music", &plain()).await;
    let (engine, handle) = (&bench.engine, std::sync::OnceLock::new());
    let user = |table: &TableHandle, _: &Description| {
        handle.get_or_init(|| table.clone());
        Ok::<_, Failure>(kv::Batch::default())
    };
    engine.set_recovery(bench.may("music"), Some(35), &user).await.expect("turned on");
    let table = handle.get().expect("the user was asked");
    let log = async || {
        let log =
            engine.table_of(table).await.expect("a table").0.settings.log.clone().expect("a log");
        let entries =
            engine.read_log(table, log.from..=Revision(u64::MAX), 1 << 20).await.expect("read").0;
        (log.window.expect("a window").earliest(clock.now()), entries.len())
    };
    let began = clock.now();
    bench.put(item([("pk", text("a"))])).await;
    clock.advance(Duration::from_secs(60));
    assert!(!engine.break_long_log(table, 1 << 20).await.expect("measured"));
    assert_eq!(log().await, (began, 1));
    assert!(engine.break_long_log(table, 1).await.expect("measured"));
    assert_eq!(log().await, (clock.now(), 0));
    bench.put(item([("pk", text("b"))])).await;
    assert_eq!(log().await, (clock.now(), 1));
}

#[tokio::test]
async fn recovery_does_not_decide_whether_a_transaction_fits() {
    for days in [None, Some(35)] {
        let bench = Bench::new().await;
        let engine = &bench.engine;
        let stream = Some(View::NewAndOldImages);
        engine
            .create_table(bench.may("music"), &plain(), Settings::default(), stream)
            .await
            .expect("created");
        let user = |_: &TableHandle, _: &Description| Ok::<_, Failure>(kv::Batch::default());
        engine.set_recovery(bench.may("music"), days, &user).await.expect("set");
        let put_all = async |keys: std::ops::Range<u32>, load: String| {
            let items = keys.map(|key| item([("pk", text(key)), ("load", text(&load))]));
            let puts = items.map(|item| (TransactWrite::Put(bench.may("music"), item), None));
            engine.transact_write(puts.collect(), None).await.map(drop)
        };
        put_all(0..10, "a".repeat(400_000)).await.expect("4 MB of new items");
        put_all(10..20, "a".repeat(400_000)).await.expect("4 MB of new items");
        put_all(0..8, "b".repeat(400_000)).await.expect("9.6 MB with both images");
        let refused = put_all(0..10, "c".repeat(400_000)).await;
        assert!(matches!(refused, Err(TransactError::TooMuch)), "{refused:?}");
        put_all(0..20, "d".repeat(60_000)).await.expect("10.4 MB, and 8 MB in the log");
    }
}
