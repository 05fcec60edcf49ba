//! Tables are used as much as was said, and not more; and what shares a partition is counted.

use std::time::Duration;

use runtime::SimClock;

use super::*;
use crate::settings::{Billing, OnDemandLimit, Throughput};
use crate::throughput::{Access, ProvisionedCapacity, Throttled};
use crate::value::item_size;

fn song(sk: u64, bytes: usize) -> Item {
    let more = ("x", text("x".repeat(bytes)));
    item([("pk", text("a")), ("sk", number(sk)), ("a", number(1)), more])
}

fn throttled(access: Access, index: Option<&str>) -> Throttled {
    Throttled { index: index.map(str::to_owned), access, is_on_demand: false }
}

#[tokio::test]
async fn a_table_waits_when_its_throughput_is_used_up() {
    let clock = Arc::new(SimClock::default());
    clock.advance(Duration::from_secs(1000));
    let bench = Bench::with_clock(clock.clone()).await;
    let throughput = |writes| Throughput { reads: 1, writes };
    let settings = Settings {
        billing: Billing::Provisioned(throughput(2)),
        index_throughput: BTreeMap::from([("all_a".to_owned(), throughput(1))]),
        ..Settings::default()
    };
    let made = bench.engine.create_table(bench.may("music"), &indexed(), settings, None).await;
    made.expect("it is made");
    let put = async |item: Item| match bench.engine.put_item(bench.may("music"), item, None).await {
        Ok(_) => None,
        Err(WriteError::Failure(Failure::Throttled(why))) => Some(why),
        Err(error) => panic!("{error}"),
    };
    // 350 KB in the table, and as much in its local index.
    assert_eq!(put(song(1, 350 << 10)).await, None);
    let of_table = Some(throttled(Access::Write, None));
    assert_eq!(bench.engine.throttled_tables(), []);
    assert_eq!(put(song(2, 1)).await, of_table);
    let reported = bench.engine.throttled_tables();
    let [limit] = reported.as_slice() else { panic!("{reported:?}") };
    assert_eq!((limit.table.as_str(), limit.access, limit.units), ("music", Access::Write, 2));
    // Whoever changes something else about the table gets no fresh bucket.
    let tags = BTreeMap::from([("a".to_owned(), Some("b".to_owned()))]);
    let changes = Changes { tags, ..Changes::default() };
    bench.engine.update_table(bench.may("music"), &changes).await.expect("it is changed");
    assert_eq!(put(song(2, 1)).await, of_table);
    clock.advance(Duration::from_secs(60));
    assert_eq!(put(song(2, 1)).await, None);

    let key = item([("pk", text("a")), ("sk", number(1))]);
    let get = async || bench.engine.get_item(bench.may("music"), &key, false).await;
    // 44 of 300 units each.
    for _ in 0..7 {
        assert!(get().await.expect("it is let in").is_some());
    }
    let refused = get().await;
    let Err(ReadError::Failure(Failure::Throttled(why))) = refused else { panic!("{refused:?}") };
    assert_eq!(why, throttled(Access::Read, None));
    // The index has throughput of its own.
    let condition = KeyCondition { partition: vec![number(1)], equal: vec![], sort: None };
    assert_eq!(bench.found(Some("all_a"), &condition, false, None).await.len(), 2);
    assert_eq!(bench.engine.throttled_tables().len(), 2);
    clock.advance(Duration::from_secs(300));
    assert_eq!(bench.engine.throttled_tables(), []);
}

#[tokio::test]
async fn ignored_capacity_is_stored_and_only_the_maximum_on_demand_holds() {
    let mut bench = Bench::with_clock(Arc::new(SimClock::default())).await;
    let config = bench.engine.inner.config.clone();
    bench.engine = Engine::with_capacity_rule(config, ProvisionedCapacity::Ignored);
    let throughput = Throughput { reads: 1, writes: 1 };
    let provisioned = Settings {
        billing: Billing::Provisioned(throughput),
        index_throughput: BTreeMap::from([("all_a".to_owned(), throughput)]),
        ..Settings::default()
    };
    let on_demand_limit = OnDemandLimit { reads: None, writes: Some(1) };
    let capped = Settings { on_demand_limit, ..Settings::default() };
    for (name, settings, is_served) in [("free", provisioned, true), ("capped", capped, false)] {
        let billing = settings.billing;
        let made = bench.engine.create_table(bench.may(name), &indexed(), settings, None).await;
        assert_eq!(made.expect("it is made").table.settings.billing, billing);
        let put = async |item| bench.engine.put_item(bench.may(name), item, None).await.is_ok();
        assert!(put(song(1, 350 << 10)).await);
        assert_eq!(put(song(2, 1)).await, is_served, "{name}");
    }
    let reported = bench.engine.throttled_tables();
    assert!(matches!(reported.as_slice(), [limit] if limit.is_on_demand), "{reported:?}");
}

#[tokio::test]
async fn writes_wait_for_an_index_that_is_used_up() {
    let bench = Bench::with_clock(Arc::new(SimClock::default())).await;
    let throughput = |writes| Throughput { reads: 1, writes };
    let settings = Settings {
        billing: Billing::Provisioned(throughput(1000)),
        index_throughput: BTreeMap::from([("all_a".to_owned(), throughput(1))]),
        ..Settings::default()
    };
    let made = bench.engine.create_table(bench.may("music"), &indexed(), settings, None).await;
    made.expect("it is made");
    for sk in 0..300 {
        bench.put(song(sk, 1)).await;
    }
    let refused = bench.engine.put_item(bench.may("music"), song(300, 1), None).await;
    let Err(WriteError::Failure(Failure::Throttled(why))) = refused else { panic!("{refused:?}") };
    assert_eq!(why, throttled(Access::Write, Some("all_a")));
}

#[tokio::test]
async fn what_shares_a_partition_is_counted_with_its_local_entries() {
    let bench = Bench::new().await;
    bench.create("music", &indexed()).await;
    let size = async |pk: &str| {
        let key = item([("pk", text(pk)), ("sk", number(1))]);
        bench.engine.collection_bytes(bench.may("music"), &key).await.expect("it is read")
    };
    assert_eq!(size("a").await, Some(0));
    bench.put(song(1, 100)).await;
    bench.put(song(2, 1000)).await;
    bench.put(song(2, 500)).await;
    // Not in the local index: it has no `a`.
    let lone = item([("pk", text("a")), ("sk", number(3))]);
    bench.put(lone.clone()).await;
    let each = 2 * (item_size(&song(1, 100)) + item_size(&song(2, 500))) + item_size(&lone);
    assert_eq!(size("a").await, Some(each as u64));
    assert_eq!(size("b").await, Some(0));
    for sk in 1..=3 {
        let key = item([("pk", text("a")), ("sk", number(sk))]);
        bench.engine.delete_item(bench.may("music"), key, None).await.expect("it goes");
    }
    assert_eq!(size("a").await, Some(0));
}
