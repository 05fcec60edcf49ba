//! What readers hold when they come to the other site.

use std::convert::identity;

use kv::control;
use standby::SitePart as _;
use tables::Item;
use tables::definition::KeyKind;
use tables::engine::Selection;
use tables::settings::{Settings, View};
use tables::spec::{IndexSpec, KeyRole, ProjectionType, TableSpec};

use super::bed::Store::{Plain, Sliced};
use super::bed::{Pair, Site, item, may, new_index, no_index, row, text};

const SEGMENTS: u32 = 3;

async fn finalize(site: &Site) {
    site.store(control::VERSION.key(&[]).expect("a key"), br#"{"v":1,"uses":5}"#.to_vec()).await;
}

/// Has the local index `by_m`, and equal keys in `by_n`, so that the hashes of the items order those.
async fn create_filled(site: &Site, table: &str) {
    let attribute = |name: &str| (name.to_owned(), KeyKind::String);
    let keys =
        |sort: &str| vec![("pk".to_owned(), KeyRole::Partition), (sort.to_owned(), KeyRole::Sort)];
    let local = IndexSpec {
        name: "by_m".to_owned(),
        keys: keys("m"),
        projection: Some(ProjectionType::All),
        attributes: None,
    };
    let spec = TableSpec {
        attributes: ["pk", "sk", "m"].map(attribute).to_vec(),
        keys: keys("sk"),
        local: Some(vec![local]),
        global: None,
    };
    let made = site
        .engine
        .create_table(may(table), &spec, Settings::default(), Some(View::KeysOnly))
        .await;
    made.expect("created");
    for number in 0..40 {
        let mut row = row(number % 13, number % 4);
        row.extend(item([("sk", text(number)), ("m", text("same"))]));
        site.put(table, row).await;
    }
}

/// The items of each segment of the table and of each index, in their order.
async fn scans(site: &Site, table: &str) -> Vec<Vec<Item>> {
    site.tend().await;
    let definition = site.describe(table).await.table.definition.clone();
    let mut all = Vec::new();
    for index in definition.indexes().map(|index| Some(index.name.clone())).chain([None]) {
        for segment in 0..SEGMENTS {
            let selection = Selection { index: index.clone(), ..Selection::default() };
            let found =
                site.engine.scan(may(table), Some((segment, SEGMENTS)), &selection, identity).await;
            all.push(found.expect("scanned").items);
        }
    }
    all
}

async fn has_one_order(pair: &Pair, table: &str) -> bool {
    pair.settle().await;
    scans(&pair.primary, table).await == scans(&pair.standby, table).await
}

async fn left_behind(site: &Site) -> Vec<String> {
    site.part.left_behind().await.expect("counted").into_iter().map(|it| it.what).collect()
}

async fn add_index(site: &Site, table: &str) {
    site.engine.update_table(may(table), &new_index()).await.expect("an index");
}

#[tokio::test]
async fn both_sites_scan_in_one_order_whichever_made_the_table_or_the_index() {
    for stores in [[Plain, Plain], [Plain, Sliced], [Sliced, Plain]] {
        let mut pair = Pair::apart(stores, 1).await;
        finalize(&pair.primary).await;
        finalize(&pair.standby).await;
        create_filled(&pair.primary, "copied").await;
        pair.add().await;
        pair.settle().await;
        create_filled(&pair.primary, "followed").await;
        for round in 0..3 {
            for table in ["copied", "followed"] {
                // The sites give the index other numbers, because each has begun the stream by itself.
                add_index(&pair.primary, table).await;
                assert!(has_one_order(&pair, table).await, "{table}, {stores:?}, round {round}");
            }
            match round {
                1 => pair.fail_over().await,
                _ => pair.switch_over().await,
            }
            for table in ["copied", "followed"] {
                assert!(
                    has_one_order(&pair, table).await,
                    "{table}, {stores:?}, after round {round}"
                );
                pair.primary.engine.update_table(may(table), &no_index()).await.expect("no index");
                pair.primary.tend().await;
            }
        }
        pair.check().await;
    }
}

#[tokio::test]
async fn the_order_is_named_until_both_sites_have_finalized_and_then_shared() {
    for first in 0..2 {
        let mut pair = Pair::new([Plain, Sliced]).await;
        create_filled(&pair.primary, "orders").await;
        // The primary's table is then a copy with an order of its own.
        pair.switch_over().await;
        finalize([&pair.primary, &pair.standby][first]).await;
        assert!(!pair.settle().await, "a fresh copy");
        assert!(!has_one_order(&pair, "orders").await);
        assert_eq!(left_behind(&pair.primary).await, ["positions of scans"]);
        let record = pair.standby.describe("orders").await.table;
        assert!(
            !String::from_utf8_lossy(&control::encode(&*record).expect("JSON")).contains("order"),
            "0.4 would misread it"
        );

        finalize([&pair.standby, &pair.primary][first]).await;
        pair.primary.restart();
        assert!(pair.settle().await, "no fresh copy");
        assert!(has_one_order(&pair, "orders").await);
        assert_eq!(left_behind(&pair.primary).await, ["older stream records"]);
        pair.switch_over().await;
        assert!(!pair.settle().await, "a fresh copy");
        assert_eq!(left_behind(&pair.primary).await, [""; 0]);
    }
}

#[tokio::test]
async fn a_stream_is_named_only_if_a_copy_has_passed_over_its_records() {
    let mut pair = Pair::apart([Plain, Plain], 1).await;
    finalize(&pair.primary).await;
    finalize(&pair.standby).await;
    pair.primary.create("orders", Some(View::KeysOnly)).await;
    pair.add().await;
    pair.settle().await;
    pair.primary.put("orders", row("followed", 1)).await;
    pair.settle().await;
    assert_eq!(left_behind(&pair.primary).await, [""; 0]);
    pair.fail_over().await;
    pair.settle().await;
    assert_eq!(left_behind(&pair.primary).await, ["older stream records"]);
    pair.switch_over().await;
    let waiting = pair.standby.part.waiting_at_standby().await.expect("counted");
    assert_eq!(Vec::from_iter(waiting.iter().map(|it| &it.what)), ["older stream records"]);
    pair.switch_over().await;
    assert_eq!(left_behind(&pair.primary).await, ["older stream records"]);
}
