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
