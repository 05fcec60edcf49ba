//! What was used is clean, at any time; and each kind of damage is found, and nothing else.

use std::time::Duration;

use keys::Generation;
use kv::{Reader, encode_counter};
use runtime::SimClock;

use super::*;
use crate::check::{Counts, Problem};
use crate::engine::cached_table::CachedTable;
use crate::schema::change::TRIMMED;
use crate::schema::place::{Counter, counter};
use crate::schema::place::{EXPIRY, all_entries, changes, place_of_change};
use crate::settings::{Changes, View};

async fn look(reader: &dyn Reader, keyrings: &[Keyring]) -> (Counts, Vec<Problem>) {
    let mut problems = Vec::new();
    let mut report = |problem| problems.push(problem);
    let counts = crate::check::check(reader, keyrings, &Runtime::real(), &mut report).await;
    (counts.expect("it is read"), problems)
}

impl Bench {
    async fn checked(&self, keyrings: &[Keyring]) -> (Counts, Vec<Problem>) {
        look(&*self.kv.snapshot().await.expect("a snapshot"), keyrings).await
    }

    /// Expects that nothing is wrong with any table.
    pub(super) async fn assert_clean(&self) -> Counts {
        let (counts, problems) = self.checked(&[keyring()]).await;
        assert_eq!(problems, []);
        counts
    }

    /// Writes records as they are, and gives what was there.
    async fn overwrite(&self, records: Vec<(Key, Option<Vec<u8>>)>) -> Vec<(Key, Option<Vec<u8>>)> {
        let (mut batch, mut before) = (Batch::default(), Vec::new());
        for (key, value) in records {
            let found = self.kv.get(&key).await.expect("is read");
            before.push((key.clone(), found.map(|found| found.value.to_vec())));
            batch.write(match value {
                Some(value) => Write::Put(key, value.into()),
                None => Write::Delete(key),
            });
        }
        assert!(self.engine.inner.commit(batch).await.expect("it is written"));
        before
    }

    /// What is found when records are so; then they are as before.
    async fn harmed(&self, records: Vec<(Key, Option<Vec<u8>>)>) -> Vec<&'static str> {
        let before = self.overwrite(records).await;
        let (_, problems) = self.checked(&[keyring()]).await;
        self.overwrite(before).await;
        let mut kinds: Vec<_> = problems.iter().map(|problem| problem.kind.name()).collect();
        kinds.sort_unstable();
        kinds
    }

    async fn known(&self) -> Arc<CachedTable> {
        let place = TableRef::new(account(), name("music"));
        self.engine.inner.read_table(&place).await.expect("it is there")
    }

    /// The first record of a range.
    async fn first(&self, range: &KeyRange) -> (Key, Vec<u8>) {
        let page = self.kv.scan(range, 1, Direction::Forward).await.expect("it scans");
        let entry = page.entries.into_iter().next().expect("there is one");
        (entry.key, entry.value.to_vec())
    }
}

/// With indexes, a stream of everything, and items that go.
async fn with_all() -> Bench {
    let bench = Bench::new().await;
    let (settings, view) = (Settings::default(), Some(View::NewAndOldImages));
    let made = bench.engine.create_table(bench.may("music"), &indexed(), settings, view).await;
    made.expect("it is made");
    let expiry = ExpiryChange { attribute: "t".to_owned(), is_on: true };
    bench.engine.set_expiry(bench.may("music"), expiry).await.expect("it is set");
    bench
}

async fn tend(bench: &Bench) {
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}
}

fn flipped(mut value: Vec<u8>) -> Option<Vec<u8>> {
    *value.last_mut().expect("it has bytes") ^= 1;
    Some(value)
}

/// An item that is large now and then, and has some of the indexes' keys.
fn any_item(luck: &SimEntropy) -> Item {
    use runtime::Entropy as _;
    let below = |bound| luck.nonzero_u64() % bound;
    let later = Runtime::real().clock.now().seconds() + 10_000;
    let mut made = item([("pk", text(below(5))), ("sk", number(below(20)))]);
    let more = [
        ("a", number(below(4))),
        ("t", number(later + below(50))),
        ("x", text("x".repeat(below(9000) as usize))),
    ];
    let more = more.into_iter().filter(|_| below(4) > 0);
    made.extend(more.map(|(name, value)| (name.to_owned(), value)));
    made
}

async fn use_at_random(bench: &Bench, luck: &SimEntropy, rounds: usize) {
    use runtime::Entropy as _;
    for _ in 0..rounds {
        let made = any_item(luck);
        let key =
            item([("pk", made[&"pk".to_owned()].clone()), ("sk", made[&"sk".to_owned()].clone())]);
        match luck.nonzero_u64() % 5 {
            0 => {
                let gone = bench.engine.delete_item(bench.may("music"), key, None).await;
                gone.expect("it goes");
            }
            1 => {
                let one = item([(":n", number(1))]);
                bench.update(key, "ADD a :n REMOVE t", one).await.expect("it is changed");
            }
            2 => {
                let other = any_item(luck);
                let writes = vec![
                    (TransactWrite::Put(bench.may("music"), made), None),
                    (TransactWrite::Put(bench.may("music"), other), None),
                ];
                // Both may be the same item, which is refused.
                let _ = bench.engine.transact_write(writes, None).await;
            }
            _ => drop(bench.put(made).await),
        }
    }
}

#[tokio::test]
async fn a_table_is_clean_whatever_was_done_to_it() {
    let (bench, luck) = (with_all().await, SimEntropy::new(7));
    use_at_random(&bench, &luck, 300).await;
    // The times of items are still being looked at.
    bench.assert_clean().await;
    tend(&bench).await;
    use_at_random(&bench, &luck, 300).await;
    let counts = bench.assert_clean().await;
    let described = bench.engine.describe_table(bench.may("music")).await.expect("is there");
    let expected = Counts { tables: 1, items: described.items, item_bytes: described.bytes };
    assert!(counts == expected && counts.items > 0, "{counts:?} {expected:?}");

    let change = async |index| {
        let changes = Changes { index: Some(index), ..Changes::default() };
        bench.engine.update_table(bench.may("music"), &changes).await.expect("it changes");
    };
    let index = IndexSpec {
        name: "by_t".to_owned(),
        keys: schema(&["t"]),
        projection: Some(ProjectionType::All),
        attributes: None,
    };
    let attributes = vec![("t".to_owned(), KeyKind::Number)];
    change(IndexChange::Add { index, attributes }).await;
    use_at_random(&bench, &luck, 20).await;
    bench.assert_clean().await;
    tend(&bench).await;
    bench.assert_clean().await;
    change(IndexChange::Remove("all_a".to_owned())).await;
    bench.assert_clean().await;
    let keychain = &bench.engine.inner.config.keychain;
    keychain.rotate(account()).await.expect("it begins");
    loop {
        let under_way = keychain.rotations(None, 1).await.expect("answers");
        let Some(rotation) = under_way.first() else { break };
        bench.engine.seal_anew(rotation).await.expect("it goes on");
        use_at_random(&bench, &luck, 1).await;
        bench.assert_clean().await;
    }
    assert_eq!(bench.known().await.table.generation(), Generation(2));
    bench.engine.delete_table(bench.may("music")).await.expect("it goes");
    while bench.engine.sweep().await.expect("it sweeps") > 0 {
        assert_eq!(bench.assert_clean().await, Counts::default());
    }
    tend(&bench).await;
    assert_eq!(bench.assert_clean().await, Counts::default());
}

/// Keys go from the records when nothing is sealed under them any more; a snapshot from before has them still.
#[tokio::test]
async fn a_snapshot_is_read_with_the_keys_of_its_time() {
    let bench = with_all().await;
    use_at_random(&bench, &SimEntropy::new(7), 50).await;
    let before = bench.kv.snapshot().await.expect("a snapshot");
    let keychain = &bench.engine.inner.config.keychain;
    keychain.rotate(account()).await.expect("it begins");
    while let Some(rotation) = keychain.rotations(None, 1).await.expect("answers").first() {
        bench.engine.seal_anew(rotation).await.expect("it goes on");
    }
    assert_eq!(look(&*before, &[keyring()]).await.1, []);
}

/// Three items in two partitions.
async fn with_some() -> (Bench, Arc<CachedTable>, [(Key, Item); 3]) {
    let bench = with_all().await;
    let later = Runtime::real().clock.now().seconds() + 10_000;
    let made = [("a", 1), ("a", 2), ("b", 3)].map(|(pk, sk)| {
        item([("pk", text(pk)), ("sk", number(sk)), ("a", number(sk)), ("t", number(later))])
    });
    for item in &made {
        bench.put(item.clone()).await;
    }
    tend(&bench).await;
    bench.assert_clean().await;
    let known = bench.known().await;
    let made = made.map(|item| (known.places().of(&item, None).expect("a place"), item));
    (bench, known, made)
}

#[tokio::test]
async fn harm_to_items_and_counters_is_found() {
    let (bench, known, [(first, made), (_, second), _]) = with_some().await;
    let stored = bench.kv.get(&first).await.expect("is read").expect("is there").value;
    let harmed = async |records| bench.harmed(records).await;
    assert_eq!(harmed(vec![(first.clone(), flipped(stored.to_vec()))]).await, ["item_unreadable"]);
    let junk = known.seal(&first, b"junk").expect("sealed");
    assert_eq!(harmed(vec![(first.clone(), Some(junk))]).await, ["item_unreadable"]);
    let mut gone = vec!["counter_wrong"; 3];
    gone.extend(["expiry_stale", "index_stray", "index_stray"]);
    assert_eq!(harmed(vec![(first.clone(), None)]).await, gone);
    // It is in no index.
    let key = item([("pk", text("c")), ("sk", number(9))]);
    let place = known.places().of(&key, None).expect("a place");
    let plain = item([("pk", text("c")), ("sk", number(8))]);
    let moved = known.seal(&place, &crate::codec::encode(&plain)).expect("sealed");
    let mut expected = vec!["counter_wrong"; 3];
    expected.push("item_misplaced");
    assert_eq!(harmed(vec![(place.clone(), Some(moved))]).await, expected);

    let id = known.table.id;
    let counters =
        [counter(id, Counter::Items), counter(id, Counter::Bytes), collection(id, &first)];
    for counter in counters {
        let other = Some(encode_counter(77).to_vec());
        assert_eq!(harmed(vec![(counter.clone(), other)]).await, ["counter_wrong"]);
        assert_eq!(harmed(vec![(counter.clone(), None)]).await, ["counter_wrong"]);
        assert_eq!(harmed(vec![(counter, Some(vec![1]))]).await, ["record_undecodable"]);
    }
    // Nothing is in that partition.
    let empty = collection(id, &place);
    assert!(harmed(vec![(empty.clone(), Some(encode_counter(0).to_vec()))]).await.is_empty());
    let other = Some(encode_counter(5).to_vec());
    assert_eq!(harmed(vec![(empty, other)]).await, ["counter_wrong"]);
    assert_ne!(made, second);
}

#[tokio::test]
async fn harm_to_indexes_and_streams_is_found() {
    let (bench, known, [(first, made), ..]) = with_some().await;
    let harmed = async |records| bench.harmed(records).await;
    let mut changed = made.clone();
    changed.insert("a".to_owned(), number(99));
    for index in known.table.definition.indexes() {
        let (key, plain) = known.entry(index, &first, Some(&made)).expect("an entry");
        let stored = bench.kv.get(&key).await.expect("is read").expect("is there").value;
        assert_eq!(harmed(vec![(key.clone(), None)]).await, ["index_missing"]);
        let flipped = flipped(stored.to_vec());
        assert_eq!(harmed(vec![(key.clone(), flipped)]).await, ["index_unreadable"]);
        let (other, other_plain) = known.entry(index, &first, Some(&changed)).expect("an entry");
        let wrong = known.seal(&key, &other_plain).expect("sealed");
        assert_eq!(harmed(vec![(key, Some(wrong))]).await, ["index_wrong"]);
        let stray = known.seal(&other, &plain).expect("sealed");
        assert_eq!(harmed(vec![(other, Some(stray))]).await, ["index_stray"]);
    }
    let (key, plain) = known.expiry(&first, Some(&made)).expect("it goes");
    assert_eq!(harmed(vec![(key, None)]).await, ["index_missing"]);
    changed.insert("t".to_owned(), number(5_000_000_000));
    let (key, _) = known.expiry(&first, Some(&changed)).expect("it goes");
    let stale = known.seal(&key, &plain).expect("sealed");
    assert_eq!(harmed(vec![(key, Some(stale))]).await, ["expiry_stale"]);

    let id = known.table.id;
    let (_, value) = bench.first(&all_entries(id, EXPIRY)).await;
    let of_none = all_entries(id, 77).start().clone();
    assert_eq!(harmed(vec![(of_none, Some(value))]).await, ["table_stray"]);
    let stream = known.table.settings.streams[0].number;
    let (key, value) = bench.first(&KeyRange::prefix(&changes(id, stream))).await;
    assert_eq!(harmed(vec![(key, flipped(value.clone()))]).await, ["change_unreadable"]);
    assert_eq!(harmed(vec![(changes(id, 77), Some(value))]).await, ["table_stray"]);
}

#[tokio::test]
async fn a_policy_that_is_unreadable_or_has_no_table_is_found() {
    let bench = with_all().await;
    let id = bench.known().await.table.id;
    let fine = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}}"#;
    for (table, id, text, expected) in [
        ("music", id, fine, &[][..]),
        ("music", id, "{", &["table_policy"]),
        ("music", types::TableId::new(id.get() ^ 1), fine, &["table_policy"]),
        ("other", id, fine, &["table_policy"]),
    ] {
        let key = tenancy::sharing::table_key(account(), &name(table)).expect("a key");
        let policy = serde_json::json!({ "text": text, "principal_ids": {} });
        let record = serde_json::json!({ "v": 1, "table": id, "policy": policy }).to_string();
        assert_eq!(
            bench.harmed(vec![(key, Some(record.into()))]).await,
            expected,
            "{table} {text}"
        );
    }
}

#[tokio::test]
async fn harm_to_tables_and_keys_is_found() {
    let (bench, known, _) = with_some().await;
    let harmed = async |records| bench.harmed(records).await;
    let (key, id) = (known.key.clone(), known.table.id);
    for damaged in [format!(r#"{{"v":9,"id":"{id}"}}"#), "{}".to_owned()] {
        let damaged = Some(damaged.into_bytes());
        assert_eq!(harmed(vec![(key.clone(), damaged)]).await, ["table_unreadable"]);
    }
    assert_eq!(harmed(vec![(key.clone(), None)]).await, ["table_stray"]);
    let dropped = table::dropped(id).expect("a key");
    assert!(harmed(vec![(key, None), (dropped, Some(vec![]))]).await.is_empty());
    let job = job::key(id, 5).expect("a key");
    assert_eq!(harmed(vec![(job, Some(b"{}".to_vec()))]).await, ["record_undecodable"]);
    let all = all_of(id, Kind::Item);
    let [mut unknown, short] =
        [all.start().as_bytes(), &all.start().as_bytes()[..8]].map(<[u8]>::to_vec);
    unknown[1 + types::Token::LEN] = 0x6f;
    let put = |key: Vec<u8>| vec![(Key::new(key).expect("a key"), Some(vec![]))];
    assert_eq!(harmed(put(unknown)).await, ["record_unknown"]);
    assert_eq!(harmed(put(short)).await, ["record_key"]);

    bench.create("books", &plain()).await;
    let book = item([("pk", text("a"))]);
    bench.engine.put_item(bench.may("books"), book, None).await.expect("it is put");
    let keys = Key::control(&format!("/tenants/{}/keys", account())).expect("a key");
    assert_eq!(harmed(vec![(keys, None)]).await, ["keys_lost"]);
    for keyrings in [vec![], vec![Keyring::random(&SimEntropy::new(2))]] {
        let (counts, problems) = bench.checked(&keyrings).await;
        let kinds: Vec<_> = problems.iter().map(|problem| problem.kind.name()).collect();
        assert_eq!((counts.items, kinds), (4, vec!["keyring_missing"]));
    }
    let wrong = Keyring::random(&SimEntropy::new(2));
    assert_eq!(bench.checked(&[wrong, keyring()]).await.1, []);
}

#[tokio::test]
async fn what_is_damaged_holds_up_nothing_else() {
    const DAY: Duration = Duration::from_secs(24 * 3600);
    let clock = Arc::new(SimClock::default());
    clock.advance(10 * DAY);
    let bench = Bench::with_clock(clock.clone()).await;
    let (settings, view) = (Settings::default(), Some(View::KeysOnly));
    let made = bench.engine.create_table(bench.may("music"), &plain(), settings, view).await;
    let table = made.expect("it is made").table;
    for key in ["a", "b", "c"] {
        bench.put(item([("pk", text(key)), ("n", number(1))])).await;
    }
    let stream = KeyRange::prefix(&changes(table.id, table.settings.streams[0].number));
    for all in [bench.known().await.places().all(), stream.clone()] {
        let (key, value) = bench.first(&all).await;
        bench.overwrite(vec![(key, flipped(value))]).await;
    }
    let index = IndexSpec {
        name: "by_n".to_owned(),
        keys: schema(&["n"]),
        projection: Some(ProjectionType::All),
        attributes: None,
    };
    let attributes = vec![("n".to_owned(), KeyKind::Number)];
    let index = Some(IndexChange::Add { index, attributes });
    let changes = Changes { index, ..Changes::default() };
    bench.engine.update_table(bench.may("music"), &changes).await.expect("it is added");
    tend(&bench).await;
    let all = KeyCondition { partition: vec![number(1)], equal: Vec::new(), sort: None };
    assert_eq!(bench.found(Some("by_n"), &all, false, None).await.len(), 2);
    clock.advance(DAY + Duration::from_secs(1));
    tend(&bench).await;
    let left = bench.kv.scan(&stream, 9, Direction::Forward).await.expect("it scans").entries;
    let parts = left.iter().map(|entry| place_of_change(&entry.key).map(|(_, part)| part));
    assert_eq!(parts.collect::<Vec<_>>(), [Some(TRIMMED)], "only the trim marker is left");
}
