//! Transfers between the items of three tables, over a bad line, while roles, keys and indexes change.

use std::collections::BTreeMap;

use runtime::{Entropy as _, SimEntropy};
use tables::engine::TransactWrite;
use tables::settings::View;
use tables::{Item, UpdateTableError, Value};

use super::bed::{Pair, Rows, Site, Store, account, may, new_index, no_index, row, text};

const TABLES: [&str; 3] = ["cash", "loans", "savings"];
const ACCOUNTS: u64 = 12;
const BALANCE: u64 = 1000;
/// With this much in each item, a copy takes several calls, and a call several batches.
const PADDING_BYTES: usize = 90_000;

/// The balance of each account, by its table and key.
type Ledger = BTreeMap<(&'static str, String), u64>;

fn padded(pk: &str, balance: u64) -> Item {
    let mut item = row(pk, balance);
    item.insert("padding".to_owned(), text("x".repeat(PADDING_BYTES)));
    item
}

/// What clients read at `site`; `None` before its first copy. Money is never missing, and never made.
async fn ledger_at(site: &Site) -> Option<Ledger> {
    let mut tables: Vec<Rows> = Vec::new();
    for table in TABLES {
        tables.extend(site.rows(table).await);
    }
    if tables.is_empty() {
        return None;
    }
    let mut ledger = Ledger::new();
    for (table, rows) in TABLES.into_iter().zip(tables) {
        for (pk, item) in rows {
            let Some(Value::Number(n)) = item.get("n") else { panic!("{pk} has no balance") };
            ledger.insert((table, pk), n.to_string().parse().expect("a balance"));
        }
    }
    assert_eq!(ledger.values().sum::<u64>(), TABLES.len() as u64 * ACCOUNTS * BALANCE);
    Some(ledger)
}

/// Moves some or all of one account's money to another. An empty account is deleted.
async fn transfer(site: &Site, ledger: &mut Ledger, pick: &impl Fn(u64) -> u64) {
    let from = ledger.keys().nth(pick(ledger.len() as u64) as usize).expect("an account").clone();
    let to = (TABLES[pick(3) as usize], pick(ACCOUNTS + 4).to_string());
    if from == to {
        return;
    }
    let had = ledger.remove(&from).expect("a balance");
    let amount = if pick(4) == 0 { had } else { 1 + pick(had) };
    let debit = if amount == had {
        TransactWrite::Delete(may(from.0), super::bed::key(&from.1))
    } else {
        ledger.insert(from.clone(), had - amount);
        TransactWrite::Put(may(from.0), padded(&from.1, had - amount))
    };
    let balance = ledger.entry(to.clone()).or_default();
    *balance += amount;
    let credit = TransactWrite::Put(may(to.0), padded(&to.1, *balance));
    site.engine.transact_write(vec![(debit, None), (credit, None)], None).await.expect("committed");
}

async fn change_index(site: &Site, table: &str) {
    let has_index = !site.describe(table).await.table.definition.global.is_empty();
    let changes = if has_index { no_index() } else { new_index() };
    match site.engine.update_table(may(table), &changes).await {
        Ok(_) | Err(UpdateTableError::Busy) => {}
        Err(error) => panic!("{error}"),
    }
}

async fn run(stores: [Store; 2], seed: u64) {
    let dice = SimEntropy::new(seed);
    let pick = |below: u64| (dice.nonzero_u64() >> 8) % below;
    let mut pair = Pair::apart(stores, seed).await;
    let mut ledger = Ledger::new();
    for table in TABLES {
        pair.primary.create(table, (table == "cash").then_some(View::KeysOnly)).await;
        for pk in (0..ACCOUNTS).map(|pk| pk.to_string()) {
            pair.primary.put(table, padded(&pk, BALANCE)).await;
            ledger.insert((table, pk), BALANCE);
        }
    }
    pair.add().await;
    *pair.weather.dice.lock() = Some(SimEntropy::new(!seed));
    let mut has_tables = false;
    for step in 0..soak::size(60, 300) {
        let site = if pick(2) == 0 { &pair.primary } else { &pair.standby };
        match pick(24) {
            0 => pair.primary.trim(1).await,
            1 => pair.primary.restart(),
            2 => site.keychain.rotate(account()).await.expect("begun"),
            3..=5 => drop(site.rotate_once().await),
            6 | 7 => site.tend().await,
            8 | 9 => change_index(&pair.primary, TABLES[pick(3) as usize]).await,
            10 => pair.switch_over().await,
            11 if has_tables => {
                pair.fail_over().await;
                ledger = ledger_at(&pair.primary).await.expect("the tables are there");
            }
            _ => {}
        }
        for _ in 0..[0, 1, 3, 16][pick(4) as usize] {
            transfer(&pair.primary, &mut ledger, &pick).await;
        }
        let began_at = pair.primary.runtime.clock.monotonic();
        let complete_at = pair.step().await.and_then(|progress| progress.complete_at);
        let copied = ledger_at(&pair.standby).await;
        assert!(copied.is_some() || !has_tables, "seed {seed}, step {step}: the tables are gone");
        has_tables = copied.is_some();
        if complete_at.is_some_and(|at| at >= began_at) {
            assert_eq!(copied.as_ref(), Some(&ledger), "seed {seed}, step {step}");
        }
    }
    pair.settle().await;
    pair.check().await;
    for site in [&pair.primary, &pair.standby] {
        assert_eq!(ledger_at(site).await.as_ref(), Some(&ledger), "seed {seed}");
        assert_eq!(site.names().await, TABLES);
    }
    for table in TABLES {
        let indexes = pair.primary.describe(table).await.indexes;
        assert!(
            pair.standby.describe(table).await.indexes.keys().eq(indexes.keys()),
            "seed {seed}"
        );
    }
}

#[tokio::test]
async fn the_standby_always_has_whole_transactions_and_at_last_all_of_them() {
    use Store::{Plain, Sliced};
    let stores = [[Plain, Plain], [Sliced, Plain], [Plain, Sliced], [Sliced, Sliced]];
    for round in 0..soak::rounds(4, 200) {
        run(stores[round as usize % stores.len()], soak::seed() % 1_000_000_007 + round).await;
    }
}
