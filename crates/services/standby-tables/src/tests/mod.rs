//! Two sites in memory.

mod bed;
mod model;
mod positions;
mod roles;

use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kv::{Batch, Kv as _, control};
use standby::{KeptCause, PartMode, SitePart as _};
use tables::definition::Definition;
use tables::engine::{
    Change, ChangeKind, Description, ExpectedPolicy, Position, Repeatable, TableHandle,
    TransactWrite, TransactionResult,
};
use tables::settings::{Billing, Changes, ExpiryChange, Settings, Throughput, View};
use tables::{Failure, TransactError, Value};
use tenancy::action::{DeleteTable, ImportTable};
use tenancy::metering::{Growth, GrowthLimit, QuotaExceeded};
use types::{AccountId, Revision};

use bed::Store::{Plain, Sliced};
use bed::{Pair, Site, account, item, key, may, new_index, no_index, row, rows, spec, text};

const ITEM: u8 = 0x60;
const LOG: u8 = 0x66;

async fn set_recovery(site: &Site, table: &str) {
    let user = |_: &TableHandle, _: &Description| Ok::<_, Failure>(Batch::default());
    site.engine.set_recovery(may(table), Some(7), &user).await.expect("turned on");
}

/// The changes in all shards of a table's running stream.
async fn stream_of(site: &Site, table: &str) -> Vec<Change> {
    let described = site.describe(table).await;
    let mut changes = Vec::new();
    for shard in described.table.settings.stream().expect("a stream").shards() {
        let shard = (described.table.id, shard);
        let read = site.engine.read_stream(may(table), shard, Position::default(), 100).await;
        changes.extend(read.expect("read").changes.into_iter().map(|(_, change)| change));
    }
    changes
}

/// Begins an import into the new table `table`.
async fn begin_import(site: &Site, table: &str) -> TableHandle {
    let handle = OnceLock::new();
    let begin = |table: &TableHandle| {
        handle.get_or_init(|| table.clone());
        Ok(Batch::default())
    };
    let definition = Definition::new(&spec()).expect("a definition");
    let proof = may::<ImportTable>(table);
    site.engine.begin_loading(proof, definition, Settings::default(), &begin).await.expect("begun");
    handle.into_inner().expect("it was asked")
}

#[tokio::test]
async fn settings_policies_and_indexes_follow() {
    let pair = Pair::new([Plain, Sliced]).await;
    let primary = &pair.primary.engine;
    let standby = &pair.standby.engine;
    pair.primary.create("music", None).await;
    pair.primary.put("music", row("a", 1)).await;
    primary.update_table(may("music"), &new_index()).await.expect("changed");
    primary.tag_table(may("music"), [("team".to_owned(), "x".to_owned())]).await.expect("tagged");
    let deny = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"dynamodb:Scan","Resource":"*"}}"#;
    let policy = primary.validate_policy(may("music"), deny).await.expect("valid");
    primary.put_policy(&policy, ExpectedPolicy::Any).await.expect("stored");
    pair.primary.put("music", row("b", 2)).await;
    assert!(!pair.settle().await);
    pair.check().await;
    let both = Some(rows([row("a", 1), row("b", 2)]));
    assert_eq!(pair.standby.rows_of("music", Some("by_n")).await, both);
    let original = pair.primary.describe("music").await.table;
    let copy = pair.standby.describe("music").await.table;
    assert_eq!(copy.uuid(), original.uuid());
    assert_eq!(copy.settings.tags["team"], "x");
    assert_eq!(standby.policy(may("music")).await.expect("a policy").0, deny);

    pair.primary.put("music", row("b", 3)).await;
    pair.primary.trim(1).await;
    assert!(pair.settle().await);
    assert_eq!(standby.policy(may("music")).await.expect("a policy").0, deny);

    primary.update_table(may("music"), &no_index()).await.expect("changed");
    primary.delete_policy(may("music"), ExpectedPolicy::Any).await.expect("deleted");
    assert!(!pair.settle().await);
    pair.check().await;
    assert!(standby.policy(may("music")).await.is_err());
    assert!(pair.standby.describe("music").await.indexes.is_empty());
    assert!(pair.standby.records(0x61).await.is_empty());
}

#[tokio::test]
async fn only_the_primary_expires_items_and_the_standbys_stream_says_so() {
    let mut pair = Pair::new([Sliced, Plain]).await;
    pair.primary.create("music", Some(View::OldImage)).await;
    let expiry = ExpiryChange { attribute: "n".to_owned(), is_on: true };
    pair.primary.engine.set_expiry(may("music"), expiry).await.expect("turned on");
    let past = pair.primary.runtime.clock.now().seconds() - 86_400;
    pair.primary.put("music", row("a", past)).await;
    pair.settle().await;
    pair.standby.tend().await;
    assert_eq!(pair.standby.rows("music").await, Some(rows([row("a", past)])));
    pair.primary.tend().await;
    pair.settle().await;
    assert_eq!(pair.standby.rows("music").await, Some(rows([])));
    let told = stream_of(&pair.standby, "music").await;
    let told: Vec<_> = told.iter().map(|change| (change.kind, change.by_service)).collect();
    assert_eq!(told, [(ChangeKind::Insert, false), (ChangeKind::Remove, true)]);

    pair.primary.put("music", row("b", past)).await;
    pair.switch_over().await;
    pair.check().await;
    assert_eq!(pair.primary.rows("music").await, Some(rows([])));
}

#[tokio::test]
async fn streams_and_recovery_reach_back_before_a_promotion() {
    let mut pair = Pair::new([Plain, Plain]).await;
    pair.primary.create("music", Some(View::NewImage)).await;
    set_recovery(&pair.primary, "music").await;
    // These share a commit.
    futures::future::join_all((1..=3).map(|n| pair.primary.put("music", row("a", n)))).await;
    pair.settle().await;
    pair.primary.put("music", row("a", 4)).await;
    pair.settle().await;
    pair.fail_over().await;
    pair.primary.put("music", row("a", 5)).await;
    let told = stream_of(&pair.primary, "music").await;
    assert!(told.into_iter().map(|change| change.new).eq((1..=5).map(|n| Some(row("a", n)))));

    let table = pair.primary.describe("music").await.table;
    let former = pair.standby.describe("music").await.table;
    let [stream, former] = [&table, &former].map(|it| it.settings.stream().expect("a stream"));
    assert_eq!(stream.begun_at_ms, former.begun_at_ms);
    assert_ne!(stream.site_tag, former.site_tag);

    let logged =
        control::read_all::<table_backups::LoggedTable>(&*pair.primary.kv, control::TABLE_LOG);
    let (logged, _) = logged.await.expect("read").pop().expect("the archiver finds the log");
    let log = table.settings.log.as_ref().expect("a log");
    assert_eq!(log.window.map(|window| window.days), Some(7));
    let read = pair.primary.engine.read_log(&logged.table, log.from..=Revision(u64::MAX), 1 << 20);
    let (entries, _) = read.await.expect("read");
    let formers = entries.iter().map(|entry| tables::codec::decode(&entry.item).expect("an item"));
    assert_eq!(formers.collect::<Vec<_>>(), [key("a"), row("a", 3), row("a", 4)]);
}

#[tokio::test]
async fn a_transaction_that_is_repeated_at_the_other_site_is_not_made_twice() {
    let mut pair = Pair::new([Sliced, Plain]).await;
    pair.primary.create("music", None).await;
    let transact = async |site: &Site, request: &[u8]| {
        let writes = vec![(TransactWrite::Put(may("music"), row("a", 1)), None)];
        site.engine.transact_write(writes, Some(Repeatable { token: "t", request })).await
    };
    transact(&pair.primary, b"one").await.expect("committed");
    pair.switch_over().await;
    assert!(matches!(transact(&pair.primary, b"one").await, Ok(TransactionResult::Repeated(_))));
    assert!(matches!(transact(&pair.primary, b"two").await, Err(TransactError::OtherRequest)));
    pair.check().await;
}

#[tokio::test]
async fn a_standby_does_not_decide_whether_a_transaction_fits() {
    let pair = Pair::new([Plain, Plain]).await;
    pair.primary.create("music", Some(View::NewImage)).await;
    set_recovery(&pair.primary, "music").await;
    let put_all = async |keys: std::ops::Range<u32>, load: String| {
        let items = keys.map(|key| item([("pk", text(key)), ("load", text(&load))]));
        let puts = items.map(|item| (TransactWrite::Put(may("music"), item), None));
        pair.primary.engine.transact_write(puts.collect(), None).await.expect("committed");
    };
    put_all(0..10, "a".repeat(400_000)).await;
    put_all(10..20, "a".repeat(400_000)).await;
    put_all(0..10, "b".repeat(400_000)).await;
    assert!(!pair.settle().await, "4 MB in place of 4 MB travel in the log");
    assert!(pair.standby.rows("music").await == pair.primary.rows("music").await);
    put_all(0..20, "c".repeat(205_000)).await;
    assert!(pair.settle().await, "4 MB in place of 8 MB leave no room for it");
    assert!(pair.standby.rows("music").await == pair.primary.rows("music").await);
    assert!(pair.standby.part.kept().await.expect("listed").is_empty());
}

#[tokio::test]
async fn small_deletions_of_large_items_are_split_into_batches_that_fit() {
    let pair = Pair::new([Plain, Plain]).await;
    pair.primary.create("music", Some(View::OldImage)).await;
    set_recovery(&pair.primary, "music").await;
    for pk in 0..30 {
        pair.primary
            .put("music", item([("pk", text(pk)), ("load", text("a".repeat(400_000)))]))
            .await;
    }
    pair.settle().await;
    for pk in 0..30 {
        pair.primary.engine.delete_item(may("music"), key(pk), None).await.expect("deleted");
    }
    assert!(!pair.settle().await);
    assert_eq!(pair.standby.rows("music").await, Some(rows([])));
}

#[tokio::test]
async fn neither_throughput_nor_a_quota_refuses_what_the_primary_took() {
    struct Unreachable;
    impl GrowthLimit for Unreachable {
        fn check(&self, _: AccountId, _: Growth) -> Result<(), QuotaExceeded> {
            panic!("the quota was asked")
        }
        fn take(&self, _: AccountId, _: Growth) -> Result<(), QuotaExceeded> {
            panic!("the quota was asked")
        }
        fn give_back(&self, _: AccountId, _: Growth) {}
    }
    let mut pair = Pair::apart([Plain, Plain], 1).await;
    pair.standby.engine.set_growth_limit(std::sync::Arc::new(Unreachable));
    pair.primary.create("music", None).await;
    for pk in 0..10 {
        pair.primary
            .put("music", item([("pk", text(pk)), ("load", text("a".repeat(100_000)))]))
            .await;
    }
    let billing = Some(Billing::Provisioned(Throughput { reads: 1, writes: 1 }));
    let changes = Changes { billing, ..Changes::default() };
    pair.primary.engine.update_table(may("music"), &changes).await.expect("changed");
    pair.add().await;
    pair.settle().await;
    assert_eq!(pair.standby.describe("music").await.items, 10);
}

#[tokio::test]
async fn the_log_is_sealed_survives_a_rotation_and_is_trimmed() {
    let mut pair = Pair::new([Sliced, Plain]).await;
    pair.primary.create("music", None).await;
    pair.primary.create("gone", None).await;
    let secret = item([("pk", text("a")), ("secret", Value::String("swordfish".to_owned()))]);
    pair.primary.put("music", secret.clone()).await;
    pair.primary.put("gone", secret.clone()).await;
    pair.primary.engine.delete_table(may("gone")).await.expect("deleted");
    let log = pair.primary.records(LOG).await;
    assert_eq!(log.len(), 5);
    assert!(!log.iter().any(|entry| entry.value.windows(9).any(|bytes| bytes == b"swordfish")));
    pair.primary.keychain.rotate(account()).await.expect("begun");
    pair.primary.tend().await;
    // Replaces the cached keys with those that are left.
    pair.primary.keychain.recorded(account()).await.expect("read");
    assert!(!pair.settle().await);
    assert_eq!(pair.standby.rows("music").await, Some(rows([secret])));

    pair.primary.restart();
    pair.settle().await;
    pair.check().await;
    assert!(pair.primary.records(LOG).await.is_empty());
    let load = async || {
        let commits = pair.primary.commits().await + pair.standby.commits().await;
        (commits, pair.weather.calls.load(Ordering::Relaxed))
    };
    let before = load().await;
    pair.settle().await;
    pair.check().await;
    assert_eq!(load().await, before, "an idle pair neither commits nor calls");
}

#[tokio::test]
async fn a_rotation_does_not_pass_a_table_that_is_renamed_meanwhile() {
    let pair = Pair::new([Plain, Plain]).await;
    for table in ["books", "music"] {
        pair.primary.create(table, None).await;
        pair.primary.put(table, row("a", 1)).await;
    }
    pair.settle().await;
    pair.standby.keychain.rotate(account()).await.expect("begun");
    pair.standby.rotate_once().await;
    pair.primary.engine.delete_table(may("music")).await.expect("deleted");
    pair.settle().await;
    pair.check().await;
}

#[tokio::test]
async fn a_backlog_of_many_commits_takes_few_calls_and_batches() {
    let pair = Pair::new([Sliced, Sliced]).await;
    pair.primary.create("music", None).await;
    pair.settle().await;
    for pk in 0..1000 {
        pair.primary.put("music", row(pk % 700, pk)).await;
    }
    let commits = pair.standby.commits().await;
    assert!(pair.step().await.expect("sent").complete_at.is_some());
    assert_eq!(pair.standby.commits().await - commits, 2);
    assert!(pair.standby.rows("music").await == pair.primary.rows("music").await);
}

#[tokio::test]
async fn an_import_follows_and_one_that_a_switchover_cuts_short_is_removed() {
    let mut pair = Pair::new([Plain, Sliced]).await;
    let whole = begin_import(&pair.primary, "whole").await;
    let half = begin_import(&pair.primary, "half").await;
    let engine = pair.primary.engine.clone();
    for table in [&whole, &half] {
        engine.load_items(table, &[row("a", 1), row("b", 2)]).await.expect("loaded");
    }
    assert!(!pair.settle().await);
    assert_eq!(pair.standby.rows("whole").await, None);
    assert!(engine.end_loading(&whole, true, Batch::default()).await.expect("ended"));
    pair.switch_over().await;
    assert!(matches!(engine.load_items(&half, &[row("c", 3)]).await, Err(Failure::ReadOnly)));
    assert!(matches!(
        engine.end_loading(&half, true, Batch::default()).await,
        Err(Failure::ReadOnly)
    ));
    assert!(!pair.settle().await);
    pair.check().await;
    for site in [&pair.primary, &pair.standby] {
        assert_eq!(site.names().await, ["whole"]);
        assert_eq!(site.rows("whole").await, Some(rows([row("a", 1), row("b", 2)])));
        assert!(site.part.kept().await.expect("listed").is_empty());
    }
}

#[tokio::test]
async fn an_item_that_is_damaged_at_the_primary_is_reported_and_its_good_copy_kept() {
    let pair = Pair::new([Plain, Plain]).await;
    pair.primary.create("music", None).await;
    pair.primary.put("music", row("a", 1)).await;
    pair.settle().await;
    let damaged = pair.primary.records(ITEM).await.remove(0).key;
    pair.primary.store(damaged, b"rot".to_vec()).await;
    pair.primary.put("music", row("b", 2)).await;
    pair.primary.trim(1).await;
    assert!(pair.settle().await);
    assert_eq!(pair.step().await.expect("sent").missing[0].count, Some(1));
    assert_eq!(pair.standby.rows("music").await, Some(rows([row("b", 2)])));
    let kept = pair.standby.part.kept().await.expect("listed").remove(0);
    assert_eq!((kept.cause, kept.expires_at), (KeptCause::Unsent, None));
    pair.standby.part.recover(&kept, "former").await.expect("recovered");
    assert_eq!(pair.standby.rows("former").await, Some(rows([row("a", 1)])));
}

#[tokio::test]
async fn a_standby_that_serves_no_tables_lacks_all_of_them() {
    let mut pair = Pair::apart([Plain, Plain], 1).await;
    let Site { kv, runtime, writer, .. } = &pair.standby;
    let part = crate::TablesPart::new(None, kv.clone(), runtime.clone(), writer.clone());
    pair.standby.part = std::sync::Arc::new(part);
    pair.add().await;
    let progress = pair.step().await.expect("sent");
    assert!(progress.complete_at.is_some() && progress.missing.is_empty());
    pair.primary.create("music", None).await;
    for _ in 0..3 {
        assert_eq!(pair.step().await.expect("sent").missing[0].count, Some(1));
    }
    assert_eq!(pair.weather.calls.load(Ordering::Relaxed), 1);
    let state = control::SITE_TABLES.key(&[]).expect("a key");
    assert_eq!(pair.standby.kv.get(&state).await.expect("read"), None);
    pair.standby.enter(PartMode::Leading).await;
}

#[tokio::test]
async fn the_report_of_damage_ends_by_itself_once_the_damage_is_gone() {
    let mut pair = Pair::apart([Plain, Plain], 1).await;
    let clock = std::sync::Arc::new(runtime::SimClock::default());
    pair.primary.runtime.clock = clock.clone();
    pair.primary.restart();
    for table in ["books", "music"] {
        pair.primary.create(table, None).await;
    }
    pair.primary.put("music", row("a", 1)).await;
    let damaged = pair.primary.records(ITEM).await.remove(0).key;
    pair.primary.store(damaged, b"rot".to_vec()).await;
    pair.primary.put("books", row("b", 2)).await;
    pair.add().await;
    pair.settle().await;
    for _ in 0..3 {
        clock.advance(Duration::from_secs(3600));
        assert!(!pair.settle().await, "a copy would meet the same damage");
        assert_eq!(missing(&pair).await, ["tables"]);
    }
    pair.primary.engine.delete_table(may("music")).await.expect("deleted");
    assert!(!pair.settle().await, "the pause is not over");
    clock.advance(Duration::from_secs(3600));
    assert!(pair.settle().await);
    assert_eq!(missing(&pair).await, [""; 0]);
    assert_eq!(pair.standby.rows("books").await, Some(rows([row("b", 2)])));
}

/// The places of what a step that has sent everything reports as missing.
async fn missing(pair: &Pair) -> Vec<String> {
    let progress = pair.step().await.expect("sent");
    assert!(progress.complete_at.is_some());
    progress.missing.into_iter().map(|shortfall| shortfall.place).collect()
}

#[tokio::test]
async fn a_deletion_that_waits_for_its_backup_is_missing_until_it_ends() {
    let mut pair = Pair::new([Sliced, Plain]).await;
    pair.primary.create("music", None).await;
    set_recovery(&pair.primary, "music").await;
    let engine = pair.primary.engine.clone();
    let handle = OnceLock::new();
    let user = |table: &TableHandle, _: &Description| {
        handle.get_or_init(|| table.clone());
        Ok::<_, Failure>(Batch::default())
    };
    let music = [format!("table music of account {}", account())];
    for is_complete in [false, true] {
        assert_eq!(missing(&pair).await, [""; 0]);
        // No step runs between the deletion and the fence.
        engine.begin_cut(may::<DeleteTable>("music"), 1, &user).await.expect("begun");
        pair.primary.enter(PartMode::Frozen).await;
        assert_eq!(missing(&pair).await, music);
        assert_eq!(missing(&pair).await, music);
        pair.primary.restart();
        assert_eq!(missing(&pair).await, music);
        assert_eq!(pair.standby.rows("music").await, None);
        let table = handle.get().expect("it was asked");
        let fenced = engine.end_cut(table, 1, is_complete, Batch::default()).await;
        assert!(matches!(fenced, Err(Failure::ReadOnly)), "{fenced:?}");
        pair.primary.enter(PartMode::Leading).await;
        assert!(engine.end_cut(table, 1, is_complete, Batch::default()).await.expect("ended"));
        assert_eq!(missing(&pair).await, [""; 0]);
        assert_eq!(pair.standby.names().await.is_empty(), is_complete);
        assert_eq!(pair.standby.rows("music").await.is_none(), is_complete);
    }
}

#[tokio::test]
async fn a_promotion_sets_aside_a_table_whose_deletion_waits_for_its_backup() {
    for arrives_by_copy in [false, true] {
        let mut pair = Pair::new([Plain, Sliced]).await;
        pair.primary.create("music", None).await;
        pair.primary.put("music", row("a", 1)).await;
        set_recovery(&pair.primary, "music").await;
        let user = |_: &TableHandle, _: &Description| Ok::<_, Failure>(Batch::default());
        pair.primary.engine.begin_cut(may::<DeleteTable>("music"), 1, &user).await.expect("begun");
        if arrives_by_copy {
            pair.primary.trim(1).await;
        }
        assert_eq!(pair.settle().await, arrives_by_copy);
        pair.fail_over().await;
        assert_eq!(pair.primary.names().await, [""; 0]);
        assert_eq!(pair.standby.rows("music").await, None, "the rejoin has revived it");
        pair.settle().await;
        assert_eq!(pair.standby.names().await, [""; 0]);

        let kept = pair.primary.part.kept().await.expect("listed");
        assert!(matches!(&kept[..], [only] if only.cause == KeptCause::Deleted), "{kept:?}");
        pair.primary.part.recover(&kept[0], "music").await.expect("recovered");
        assert_eq!(pair.primary.rows("music").await, Some(rows([row("a", 1)])));
        pair.check().await;
    }
}
