//! Fences, changes of the roles, and tables that are set aside.

use kv::{Kv as _, control};
use standby::{Kept, KeptCause, PartMode, SitePart as _};
use tables::engine::TransactWrite;
use tables::settings::Settings;
use tables::{CreateError, DeleteError, Failure, TransactError, UpdateTableError, WriteError};
use types::{AccountId, ErrorKind};

use super::LOG;
use super::bed::Store::{Plain, Sliced};
use super::bed::{Pair, Site, account, item, may, new_index, row, rows, spec, text};

async fn kept(site: &Site) -> Vec<Kept> {
    let mut kept = site.part.kept().await.expect("listed");
    kept.sort_by(|one, other| one.name.cmp(&other.name));
    kept
}

async fn kept_names(site: &Site) -> Vec<String> {
    kept(site).await.iter().map(|kept| format!("{} {:?}", kept.name, kept.cause)).collect()
}

async fn assert_fenced(site: &Site) {
    let engine = &site.engine;
    let put = engine.put_item(may("music"), row("x", 1), None).await;
    assert!(matches!(put, Err(WriteError::Failure(Failure::ReadOnly))), "{put:?}");
    let writes = vec![(TransactWrite::Put(may("music"), row("x", 1)), None)];
    let made = engine.transact_write(writes, None).await;
    assert!(matches!(made, Err(TransactError::Failure(Failure::ReadOnly))), "{made:?}");
    let changed = engine.update_table(may("music"), &new_index()).await;
    assert!(matches!(changed, Err(UpdateTableError::Failure(Failure::ReadOnly))), "{changed:?}");
    let deleted = engine.delete_table(may("music")).await;
    assert!(matches!(deleted, Err(DeleteError::Failure(Failure::ReadOnly))), "{deleted:?}");
    let created = engine.create_table(may("other"), &spec(), Settings::default(), None).await;
    assert!(matches!(created, Err(CreateError::Failure(Failure::ReadOnly))), "{created:?}");
}

#[tokio::test]
async fn a_switchover_fences_the_primary_and_needs_no_copy() {
    let mut pair = Pair::new([Sliced, Plain]).await;
    pair.primary.create("music", None).await;
    // The engine has cached the table, and predicts new items.
    for pk in 0..20 {
        pair.primary.put("music", row(pk, 1)).await;
    }
    let stale = pair.primary.record.clone();
    pair.primary.enter(PartMode::Frozen).await;
    assert!(pair.primary.part.set_mode(PartMode::Leading, &stale).await.is_err());
    assert_fenced(&pair.primary).await;
    pair.primary.enter(PartMode::Leading).await;
    for round in 0..3 {
        pair.primary.put("music", row("round", round)).await;
        assert!(!pair.settle().await);
        pair.primary.put("music", row("last", round)).await;
        pair.switch_over().await;
        assert_fenced(&pair.standby).await;
        assert_eq!(pair.primary.rows("music").await, pair.standby.rows("music").await);
    }
    assert!(!pair.settle().await);
    pair.check().await;
    assert!(pair.standby.records(LOG).await.is_empty());
}

#[tokio::test]
async fn a_standby_that_is_ahead_of_its_primary_keeps_its_tables_and_follows_again() {
    let mut pair = Pair::new([Plain, Plain]).await;
    pair.primary.create("music", None).await;
    for number in 0..20 {
        pair.primary.put("music", row("a", number)).await;
    }
    pair.settle().await;
    // The same seed gives the same log, as it was before these writes.
    pair.primary = Pair::new([Plain, Plain]).await.primary;
    pair.primary.restart();
    assert!(pair.settle().await);
    // The next table must not get the id of the lost one.
    pair.primary.runtime.entropy.u128();
    pair.primary.create("books", None).await;
    pair.settle().await;
    assert_eq!(pair.standby.names().await, ["books"]);
    assert_eq!(kept_names(&pair.standby).await, ["music Unsent"]);
}

#[tokio::test]
async fn a_rejoin_sets_aside_only_the_tables_with_unsent_changes() {
    let mut pair = Pair::new([Plain, Sliced]).await;
    for table in ["books", "films", "music"] {
        pair.primary.create(table, None).await;
        pair.primary.put(table, row("a", 1)).await;
    }
    pair.confirm().await;
    pair.primary.put("music", row("unsent", 2)).await;
    pair.primary.create("notes", None).await;
    pair.fail_over().await;
    pair.primary.engine.delete_table(may("films")).await.expect("deleted");
    pair.primary.put("music", row("later", 3)).await;
    assert!(pair.settle().await);
    assert_eq!(kept_names(&pair.standby).await, ["films Deleted", "music Unsent", "notes Unsent"]);
    assert_eq!(pair.standby.names().await, ["books", "music"]);
    assert_eq!(pair.standby.rows("music").await, Some(rows([row("a", 1), row("later", 3)])));

    let music = kept(&pair.standby).await.remove(1);
    let taken = pair.standby.part.recover(&music, "music").await.expect_err("the name is taken");
    assert_eq!(taken.kind, ErrorKind::Conflict);
    pair.standby.part.recover(&music, "old-music").await.expect("recovered");
    pair.primary.put("books", row("b", 1)).await;
    pair.primary.trim(1).await;
    assert!(pair.settle().await);
    assert_eq!(pair.standby.rows("old-music").await, Some(rows([row("a", 1), row("unsent", 2)])));
    pair.check().await;

    pair.primary.create("old-music", None).await;
    assert!(!pair.settle().await);
    assert_eq!(pair.standby.rows("old-music").await, Some(rows([])));
    for kept in kept(&pair.standby).await {
        pair.standby.part.discard(&kept).await.expect("discarded");
    }
    pair.check().await;
    assert_eq!(pair.standby.records(super::ITEM).await.len(), 4);
}

#[tokio::test]
async fn a_rejoin_keeps_what_a_primary_wrote_after_it_went_back() {
    // The seed is fixed, so each call gives the same primary.
    let snapshot = async || {
        let mut pair = Pair::new([Plain, Plain]).await;
        pair.primary.create("books", None).await;
        pair.primary.create("music", None).await;
        pair.confirm().await;
        pair
    };
    let mut pair = snapshot().await;
    for number in 0..20 {
        pair.primary.put("music", row("sent", number)).await;
    }
    pair.settle().await;
    pair.primary = snapshot().await.primary;
    pair.primary.put("music", row("unsent", 1)).await;
    pair.fail_over().await;
    pair.settle().await;
    assert_eq!(pair.standby.rows("music").await, Some(rows([row("sent", 19)])));
    assert_eq!(kept_names(&pair.standby).await, ["music Unsent"]);
    let music = kept(&pair.standby).await.remove(0);
    pair.standby.part.recover(&music, "former").await.expect("recovered");
    assert_eq!(pair.standby.rows("former").await, Some(rows([row("unsent", 1)])));
}

#[tokio::test]
async fn a_rejoin_after_a_gap_in_the_own_log_keeps_every_table() {
    let mut pair = Pair::new([Plain, Plain]).await;
    pair.primary.create("books", None).await;
    pair.primary.create("music", None).await;
    pair.settle().await;
    pair.primary.put("music", row("unsent", 2)).await;
    pair.primary.trim(1).await;
    pair.fail_over().await;
    pair.settle().await;
    assert_eq!(kept_names(&pair.standby).await, ["books Unsent", "music Unsent"]);
}

#[tokio::test]
async fn a_new_copy_keeps_what_the_primary_cannot_vouch_for() {
    let mut pair = Pair::new([Plain, Plain]).await;
    pair.primary.create("music", None).await;
    pair.settle().await;
    pair.primary.restart();
    pair.settle().await;
    pair.raise_copy();
    assert!(pair.settle().await);
    assert_eq!(kept_names(&pair.standby).await, [""; 0]);

    // To the standby this looks like a primary that was restored to the time before the put.
    let key = control::SITE_TABLES.key(&[]).expect("a key");
    let before = pair.primary.kv.get(&key).await.expect("read").expect("a state");
    pair.primary.put("music", row("a", 1)).await;
    pair.settle().await;
    pair.primary.store(key, before.value.to_vec()).await;
    pair.raise_copy();
    assert!(pair.settle().await);
    assert_eq!(kept_names(&pair.standby).await, ["music Unsent"]);
}

#[tokio::test]
async fn a_deleted_table_stays_recoverable_for_the_stated_time() {
    let mut pair = Pair::new([Plain, Plain]).await;
    for generation in 1..=2 {
        pair.primary.create("music", None).await;
        pair.primary.put("music", row("a", generation)).await;
        pair.primary.engine.delete_table(may("music")).await.expect("deleted");
    }
    pair.primary.create("music", None).await;
    assert!(!pair.settle().await);
    pair.standby.part.expire_kept(&pair.standby.record).await.expect("done");
    let both = kept(&pair.standby).await;
    assert_eq!(both.len(), 2);
    assert_eq!(both[0].cause, KeptCause::Deleted);
    assert_eq!(both[0].expires_at.map(|at| at.0), Some(both[0].kept_at.0 + 3_600_000));
    assert_eq!(pair.standby.rows("music").await, Some(rows([])));

    pair.switch_over().await;
    pair.settle().await;
    pair.primary.part.recover(&both[0], "found").await.expect("recovered");
    pair.primary.put("found", row("b", 7)).await;
    assert!(pair.settle().await);
    assert_eq!(pair.standby.rows("found").await.map(|rows| rows.len()), Some(2));
    pair.primary.record.keep_deleted_seconds = 0;
    pair.primary.part.expire_kept(&pair.primary.record).await.expect("done");
    assert!(kept(&pair.primary).await.is_empty() && kept(&pair.standby).await.is_empty());
    pair.check().await;
}

#[tokio::test]
async fn a_promotion_during_a_copy_finds_the_former_tables() {
    let mut pair = Pair::new([Plain, Plain]).await;
    pair.primary.create("music", None).await;
    pair.primary.put("music", row("a", 1)).await;
    pair.settle().await;
    for pk in 0..10 {
        let large = item([("pk", text(pk)), ("load", text("a".repeat(400_000)))]);
        pair.primary.put("music", large).await;
    }
    pair.primary.trim(1).await;
    // One step begins the copy, and the next notes that.
    pair.step().await;
    pair.step().await;
    let copying = pair.step().await.and_then(|progress| progress.copying).expect("a copy");
    assert!(copying.done > 0);
    assert_eq!(pair.standby.names().await, ["music"]);
    pair.standby.check().await;
    pair.fail_over().await;
    pair.check().await;
    assert_eq!(pair.primary.rows("music").await, Some(rows([row("a", 1)])));
    assert_eq!(pair.primary.records(super::ITEM).await.len(), 1);
}

#[tokio::test]
async fn more_tables_than_one_batch_takes_are_marked_and_exchanged() {
    const TABLES: usize = 1100;
    let mut pair = Pair::apart([Plain, Plain], 1).await;
    for number in 0..TABLES {
        pair.primary.create(&format!("table-{number}"), None).await;
    }
    pair.add().await;
    pair.settle().await;
    pair.primary.put("table-0", row("a", 1)).await;
    pair.primary.trim(1).await;
    assert!(pair.settle().await);
    assert_eq!(pair.standby.names().await.len(), TABLES);
    assert_eq!(pair.standby.rows("table-0").await, Some(rows([row("a", 1)])));
    assert!(kept(&pair.standby).await.is_empty());
}

#[tokio::test]
async fn the_end_of_a_pair_leaves_ordinary_tables_and_nothing_else() {
    let mut pair = Pair::new([Sliced, Plain]).await;
    pair.primary.create("music", None).await;
    pair.settle().await;
    assert_eq!(pair.standby.part.contents().await.expect("listed"), ["table music"]);
    pair.primary.put("music", row("a", 1)).await;
    for site in [&mut pair.primary, &mut pair.standby] {
        site.enter(PartMode::Alone).await;
        site.put("music", row("b", 2)).await;
        site.tend().await;
        assert!(site.records(LOG).await.is_empty());
        let state = control::SITE_TABLES.key(&[]).expect("a key");
        assert_eq!(site.kv.get(&state).await.expect("read"), None);
    }
}

#[tokio::test]
async fn a_table_that_a_standby_recovered_becomes_ordinary_when_the_site_takes_writes() {
    for mode in [PartMode::Leading, PartMode::Alone] {
        let mut pair = Pair::new([Plain, Sliced]).await;
        pair.primary.create("gone", None).await;
        pair.primary.put("gone", row("a", 1)).await;
        pair.primary.engine.delete_table(may("gone")).await.expect("deleted");
        pair.settle().await;
        let gone = kept(&pair.standby).await.remove(0);
        pair.standby.part.recover(&gone, "back").await.expect("recovered");
        if mode == PartMode::Leading {
            pair.switch_over().await;
            assert!(pair.settle().await);
            assert_eq!(pair.standby.rows("back").await, Some(rows([row("a", 1)])));
            pair.primary.put("back", row("b", 2)).await;
            assert!(!pair.settle().await);
        } else {
            pair.standby.enter(mode).await;
            pair.standby.put("back", row("b", 2)).await;
        }
        assert_eq!(pair.standby.rows("back").await, Some(rows([row("a", 1), row("b", 2)])));
        assert!(kept(&pair.primary).await.is_empty() && kept(&pair.standby).await.is_empty());
        pair.check().await;
    }
}

#[tokio::test]
async fn a_recovered_table_of_a_deleted_tenant_stays_hidden_until_it_is_recovered_again() {
    let mut pair = Pair::new([Plain, Sliced]).await;
    pair.primary.create("music", None).await;
    pair.primary.put("music", row("a", 1)).await;
    pair.settle().await;
    pair.primary.engine.delete_table(may("music")).await.expect("deleted");
    pair.settle().await;
    let Site { part, record, .. } = &pair.standby;
    part.recover(&kept(&pair.standby).await[0], "found").await.expect("recovered");
    let other = AccountId::new(7).expect("an account");
    part.hide_leftovers(record, other).await.expect("hidden");
    assert_eq!(pair.standby.names().await, ["found"]);
    part.hide_leftovers(record, account()).await.expect("hidden");
    assert_eq!(pair.standby.rows("found").await, None);

    pair.primary.create("books", None).await;
    pair.switch_over().await;
    assert_eq!(pair.primary.names().await, ["books"]);
    assert_eq!(kept_names(&pair.primary).await, ["music Unsent"]);
    pair.primary.part.recover(&kept(&pair.primary).await[0], "music").await.expect("recovered");
    assert_eq!(pair.primary.rows("music").await, Some(rows([row("a", 1)])));
    pair.check().await;
}
