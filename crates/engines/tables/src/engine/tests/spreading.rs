//! Tables in a sliced store.

use std::time::Duration;

use kv::Slices;
use runtime::SimClock;

use super::streams::told;
use super::*;
use crate::settings::{ExpiryChange, View};

async fn sliced(clock: Arc<SimClock>) -> Bench {
    Bench::made(Memory::sliced(), 1, Runtime { clock, ..Runtime::real() }).await
}

async fn finalize(bench: &Bench) {
    let mut batch = Batch::default();
    batch.put(kv::control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":3}"#);
    assert!(bench.engine.inner.commit(batch).await.expect("answers"));
}

/// The number of heads that a put moves.
async fn slices_of_put(bench: &Bench, item: Item) -> usize {
    let before = bench.kv.revision().await.expect("answers");
    bench.put(item).await;
    let mut moved = 0;
    for slice in Slices::ALL.iter() {
        moved += usize::from(bench.kv.settled(Slices::one(slice)).await.expect("answers") > before);
    }
    moved
}

#[tokio::test]
async fn a_write_with_a_local_index_an_expiry_a_stream_and_a_log_locks_one_slice() {
    let clock = Arc::new(SimClock::default());
    let bench = sliced(clock.clone()).await;
    finalize(&bench).await;
    let (engine, spec) = (&bench.engine, TableSpec { global: None, ..indexed() });
    let made = engine
        .create_table(bench.may("music"), &spec, Settings::default(), Some(View::NewImage))
        .await;
    let stream = made.expect("made").table.settings.stream().cloned().expect("a stream");
    let expiry = ExpiryChange { attribute: "until".to_owned(), is_on: true };
    engine.set_expiry(bench.may("music"), expiry).await.expect("turned on");
    let handle = std::sync::OnceLock::new();
    let user = |table: &TableHandle, _: &Description| {
        Ok::<_, Failure>(handle.get_or_init(|| table.clone())).map(|_| Batch::default())
    };
    engine.set_recovery(bench.may("music"), Some(1), &user).await.expect("turned on");
    while engine.tend_indexes().await.expect("tended") > 0 {}
    let soon = clock.now().seconds() + 10;
    for at in 0..200 {
        let until = number(if at % 2 == 0 { soon } else { u64::MAX });
        let item = item([
            ("pk", text(at / 2)),
            ("sk", number(at)),
            ("a", number(1000 - at)),
            ("until", until),
        ]);
        assert_eq!(slices_of_put(&bench, item).await, 1);
    }
    assert_eq!(bench.found(Some("by_a"), &by(text(7), None), false, None).await.len(), 2);
    clock.advance(Duration::from_secs(60));
    while engine.tend_indexes().await.expect("tended") > 0 {}
    assert_eq!(engine.describe_table(bench.may("music")).await.expect("answers").items, 100);
    let mut counts = Vec::new();
    for shard in stream.shards() {
        counts.push(told(&bench, shard, Position::default(), 7).await.0.len());
    }
    assert!(
        counts.len() == 16
            && counts.iter().sum::<usize>() == 300
            && counts.iter().all(|count| *count < 60),
        "{counts:?}"
    );
    bench.assert_clean().await;

    let (table, newest) =
        (handle.get().expect("asked"), bench.kv.revision().await.expect("answers"));
    let log =
        async |last| engine.read_log(table, Revision(0)..=last, 1 << 20).await.expect("read").0;
    let all = log(newest).await;
    assert!(all.len() == 300 && all.is_sorted_by_key(|entry| entry.revision));
    assert_eq!(log(all[99].revision).await, all[..100]);
    while engine.trim_log(table, all[250].revision).await.expect("trimmed") {}
    assert_eq!(log(newest).await, all[250..]);
}

#[tokio::test]
async fn a_table_from_before_format_3_gets_its_counters_by_slice() {
    let bench = sliced(Arc::default()).await;
    bench.create("music", &plain()).await;
    let mut most = 0;
    for at in 0..20 {
        most = most.max(slices_of_put(&bench, item([("pk", text(at))])).await);
    }
    assert!(most == 2 && !bench.engine.spread_counters().await.expect("answers"));
    finalize(&bench).await;
    assert!(bench.engine.spread_counters().await.expect("answers"));
    for at in 20..40 {
        assert_eq!(slices_of_put(&bench, item([("pk", text(at))])).await, 1);
    }
    assert_eq!(crate::holdings::of_tenant(&*bench.kv, account()).await.expect("read")[0].items, 40);
    bench.assert_clean().await;
}

/// The clock stands still, so only revisions can give the order.
#[tokio::test]
async fn the_logs_of_all_slices_merge_in_the_order_of_the_acknowledgements() {
    let bench = sliced(Arc::default()).await;
    finalize(&bench).await;
    bench.create("music", &plain()).await;
    let handle = std::sync::OnceLock::new();
    let user = |table: &TableHandle, _: &Description| {
        handle.get_or_init(|| table.clone());
        Ok::<_, Failure>(Batch::default())
    };
    bench.engine.set_recovery(bench.may("music"), Some(1), &user).await.expect("turned on");
    let written = Vec::from_iter((0..60).map(|at| item([("pk", text(at))])));
    for one in &written {
        bench.put(one.clone()).await;
    }
    let table = handle.get().expect("a table");
    let newest = bench.kv.revision().await.expect("answers");
    let (log, _) = bench.engine.read_log(table, Revision(0)..=newest, 1 << 20).await.expect("read");
    let logged = log.iter().map(|entry| crate::codec::decode(&entry.item).expect("a key"));
    assert_eq!(Vec::from_iter(logged), written);
}
