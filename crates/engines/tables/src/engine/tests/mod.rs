//! The engine over records in memory, against a model of what a table is.

use std::collections::BTreeMap;
use std::convert::identity;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::FutureExt as _;
use keys::Keyring;
use kv::Key;
use kv::memory::Memory;
use proptest::prelude::*;
use runtime::{Clock, ProvenClock, SimClock, SimEntropy};
use tenancy::action::Action;
use tenancy::{Gate, Principal, RequestContext};
use types::{AccessKeyId, BatchId, SessionId, UnixMillis};

use super::*;
use crate::definition::KeyKind;
use crate::error::{ReadError, TransactError, WriteError};
use crate::expression::{Comparison, Condition, KeyCondition, Placeholders, SortCondition, Update};
use crate::partiql::Statement;
use crate::settings::{IndexChange, Throughput};
use crate::spec::{IndexSpec, KeyRole, ProjectionType};
use crate::value::{Item, Value};

mod check;
mod indexes;
mod model;
mod new_items;
mod recovery;
mod sealing;
mod spreading;
mod streams;
mod throughput;
mod transactions;

/// A process of its own over shared records.
struct Bench {
    kv: Arc<Memory>,
    engine: Engine,
    gate: Gate,
    principal: Principal,
}

fn account() -> AccountId {
    AccountId::new(42).expect("an account")
}

/// The same in each process.
fn keyring() -> Keyring {
    Keyring::random(&SimEntropy::new(1))
}

impl Bench {
    async fn new() -> Self {
        Self::over(Memory::new(), 1).await
    }

    async fn with_clock(clock: Arc<dyn Clock>) -> Self {
        Self::made(Memory::new(), 1, Runtime { clock, ..Runtime::real() }).await
    }

    async fn over(kv: Arc<Memory>, session: u64) -> Self {
        Self::made(kv, session, Runtime::real()).await
    }

    async fn made(kv: Arc<Memory>, session: u64, runtime: Runtime) -> Self {
        let (session, sequence) = (SessionId::new(session), AtomicU64::new(0));
        kv.open_session(session, "test", UnixMillis(0)).await.expect("opens");
        let writer: BatchIds = Arc::new(move || BatchId {
            session,
            sequence: sequence.fetch_add(1, Ordering::Relaxed) + 1,
        });
        let keychain = Keychain::new(kv.clone(), runtime.clone(), writer.clone());
        assert!(keychain.adopt(keyring()).await.expect("answers"));
        let engine = Engine::new(EngineConfig { kv: kv.clone(), runtime, writer, keychain });
        let access_key = AccessKeyId::new("KEY").expect("an id");
        let principal = Principal::root(account(), access_key);
        Self { gate: Gate::new(kv.clone()), kv, engine, principal }
    }

    fn may<A: Action<Resource = TableRef>>(&self, table: &str) -> Authorized<A> {
        let context = RequestContext::default();
        let proof = self.gate.authorize(&self.principal, name(table), &context);
        proof.now_or_never().expect("needs no look-up").expect("allowed")
    }

    async fn create(&self, table: &str, asked: &TableSpec) {
        let settings = Settings::default();
        self.engine.create_table(self.may(table), asked, settings, None).await.expect("it is made");
    }

    async fn put(&self, item: Item) -> Written {
        self.engine.put_item(self.may("music"), item, None).await.expect("it is put")
    }

    async fn get(&self, key: Item) -> Option<Item> {
        self.engine.get_item(self.may("music"), &key, true).await.expect("it is read")
    }

    async fn update(&self, key: Item, text: &str, values: Item) -> Result<Written, WriteError> {
        let mut placeholders = Placeholders::new(None, Some(values)).expect("placeholders");
        let update = Update::parse(text, &mut placeholders).expect("an update");
        self.engine.update_item(self.may("music"), key, update, None).await
    }

    async fn found(
        &self,
        index: Option<&str>,
        condition: &KeyCondition,
        backward: bool,
        limit: Option<usize>,
    ) -> Vec<Item> {
        let index = index.map(str::to_owned);
        let mut selection = Selection { index, limit, ..Selection::default() };
        let mut items = Vec::new();
        loop {
            let proof = self.may("music");
            let condition = |_: &crate::definition::Keys| Ok(condition.clone());
            let found = self.engine.query(proof, condition, backward, &selection, identity).await;
            let found = found.expect("it is looked for");
            assert!(limit.is_none_or(|limit| found.looked_at <= limit));
            items.extend(found.items);
            match found.last {
                Some(last) => selection.after = Some(last),
                None => return items,
            }
        }
    }
}

/// All that is in tables.
fn records() -> KeyRange {
    let [_, data] = Key::spaces();
    KeyRange::prefix(&data)
}

fn name(text: &str) -> TableName {
    TableName::new(text).expect("a name")
}

fn text(text: impl ToString) -> Value {
    Value::String(text.to_string())
}

fn number(number: u64) -> Value {
    Value::Number(number.into())
}

fn item<const N: usize>(attributes: [(&str, Value); N]) -> Item {
    attributes.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// What is in one partition, with such sort keys.
fn by(partition: Value, sort: Option<SortCondition>) -> KeyCondition {
    KeyCondition { partition: vec![partition], equal: Vec::new(), sort }
}

fn schema(names: &[&str]) -> Vec<(String, KeyRole)> {
    let roles = [KeyRole::Partition, KeyRole::Sort];
    names.iter().map(|name| (*name).to_owned()).zip(roles).collect()
}

fn plain() -> TableSpec {
    let attributes = vec![("pk".to_owned(), KeyKind::String)];
    TableSpec { attributes, keys: schema(&["pk"]), ..TableSpec::default() }
}

/// By `pk` and `sk`; locally by `a`, and globally by `a` and `sk`.
fn indexed() -> TableSpec {
    let index = |name: &str, keys: &[&str], projection| IndexSpec {
        name: name.to_owned(),
        keys: schema(keys),
        projection: Some(projection),
        attributes: None,
    };
    let attributes = [("pk", KeyKind::String), ("sk", KeyKind::Number), ("a", KeyKind::Number)];
    TableSpec {
        attributes: attributes.map(|(name, kind)| (name.to_owned(), kind)).into(),
        keys: schema(&["pk", "sk"]),
        local: Some(vec![index("by_a", &["pk", "a"], ProjectionType::All)]),
        global: Some(vec![index("all_a", &["a", "sk"], ProjectionType::KeysOnly)]),
    }
}

#[tokio::test]
async fn tables_come_and_go() {
    let bench = Bench::new().await;
    for table in ["music", "books", "films"] {
        bench.create(table, &plain()).await;
    }
    let again =
        bench.engine.create_table(bench.may("music"), &plain(), Settings::default(), None).await;
    assert_eq!(again.expect_err("is there").to_string(), "Table already exists: music");
    let list = async |after: Option<&str>, max| {
        let (caller, context) = (&bench.principal, RequestContext::default());
        let proof = bench.gate.authorize(caller, caller.account, &context).await;
        let (proof, after) = (proof.expect("allowed"), after.map(name));
        bench.engine.list_tables(proof, after.as_ref(), max).await.expect("it lists")
    };
    assert_eq!(list(None, 2).await, (vec![name("books"), name("films")], true));
    assert_eq!(list(Some("films"), 2).await, (vec![name("music")], false));

    for number in 0..5 {
        bench.put(item([("pk", text(number)), ("x", text("abc"))])).await;
    }
    let described = bench.engine.describe_table(bench.may("music")).await.expect("is there");
    assert_eq!((described.items, described.bytes), (5, 5 * (2 + 1 + 1 + 3)));
    bench.engine.delete_table(bench.may("music")).await.expect("it goes");
    let gone = bench.engine.get_item(bench.may("music"), &item([("pk", text(1))]), true).await;
    assert!(matches!(gone, Err(ReadError::Failure(Failure::NoTable))), "{gone:?}");
    bench.create("music", &plain()).await;
    assert_eq!(bench.get(item([("pk", text(1))])).await, None);
    assert_eq!(bench.engine.sweep().await.expect("it sweeps"), 5);
    while bench.engine.sweep().await.expect("it sweeps") > 0 {}
    let left = bench.kv.scan(&records(), 10, Direction::Forward).await.expect("it scans");
    assert_eq!(left.entries, Vec::new());
}

#[tokio::test]
async fn tables_change_while_they_are_used() {
    let bench = Bench::new().await;
    bench.create("music", &plain()).await;
    let other = Bench::over(bench.kv.clone(), 2).await;
    other.put(item([("pk", text("a"))])).await;
    let provisioned = Billing::Provisioned(Throughput { reads: 5, writes: 5 });
    let change = |billing, is_protected| {
        let changes = Changes { billing, is_protected, ..Changes::default() };
        let proof = bench.may("music");
        async { bench.engine.update_table(proof, &{ changes }).await }
    };
    let changed = change(Some(provisioned), Some(true)).await.expect("it changes");
    assert_eq!((changed.table.settings.billing, changed.items), (provisioned, 1));
    let refused = change(Some(provisioned), None).await;
    assert!(matches!(refused, Err(UpdateTableError::SameThroughput { .. })), "{refused:?}");
    let refused = bench.engine.delete_table(bench.may("music")).await;
    assert!(matches!(refused, Err(DeleteError::Protected)), "{refused:?}");
    // Who knew it before writes and reads all the same.
    other.put(item([("pk", text("b"))])).await;
    assert_eq!(other.get(item([("pk", text("a"))])).await, Some(item([("pk", text("a"))])));

    let tag = |name: &str| (name.to_owned(), "x".to_owned());
    bench.engine.tag_table(bench.may("music"), [tag("a"), tag("b")]).await.expect("it is tagged");
    bench.engine.untag_table(bench.may("music"), ["a".to_owned()]).await.expect("one goes");
    let tags = bench.engine.table_tags(bench.may("music")).await.expect("they are read");
    assert_eq!(tags, BTreeMap::from([tag("b")]));
    change(None, Some(false)).await.expect("it changes");
    bench.engine.delete_table(bench.may("music")).await.expect("it goes");
}

#[tokio::test]
async fn several_items_are_written_and_read_at_once() {
    let bench = Bench::new().await;
    bench.create("music", &plain()).await;
    let key = |number: u64| item([("pk", text(number))]);
    bench.put(key(99)).await;
    let write = async |writes: Vec<BatchWrite>| {
        let writes = writes.into_iter().map(|write| (bench.may("music"), write));
        bench.engine.write_items(writes.collect()).await
    };
    let puts = || (0..40).map(|number| BatchWrite::Put(Arc::new(key(number))));
    let done = write(puts().chain([BatchWrite::Delete(key(99))]).collect()).await.expect("done");
    assert!(done.len() == 41 && done.iter().all(Result::is_ok));
    let refused =
        write(vec![BatchWrite::Put(Arc::new(key(50))), BatchWrite::Delete(key(50))]).await;
    assert!(matches!(refused, Err(WriteError::Duplicates)), "{refused:?}");
    let refused =
        write(vec![BatchWrite::Put(Arc::new(key(50))), BatchWrite::Put(Arc::default())]).await;
    assert!(matches!(refused, Err(WriteError::Key(_))), "{refused:?}");

    let read = async |numbers: &[u64], enough| {
        let keys: Vec<Item> = numbers.iter().copied().map(key).collect();
        bench.engine.get_items(bench.may("music"), &keys, enough, true).await
    };
    let all: Vec<u64> = (0..40).chain([50, 99]).collect();
    let found = read(&all, usize::MAX).await.expect("they are read");
    let expected = (0..40).map(|number| Some(key(number))).chain([None, None]);
    assert_eq!(found, expected.collect::<Vec<_>>());
    assert_eq!(read(&all, 3 * 3).await.expect("they are read").len(), 3);
    assert!(matches!(read(&[1, 2, 1], usize::MAX).await, Err(ReadError::Duplicates)));
}

#[tokio::test]
async fn items_are_written_as_asked() {
    let bench = Bench::new().await;
    bench.create("music", &plain()).await;
    let key = || item([("pk", text("a"))]);
    let first = item([("pk", text("a")), ("n", number(1))]);
    assert_eq!(bench.put(first.clone()).await.old, None);
    assert_eq!(bench.get(key()).await, Some(first.clone()));

    let condition = |source: &str| {
        Some(Condition::parse(source, &mut Placeholders::default()).expect("a condition"))
    };
    let absent = condition("attribute_not_exists(pk)");
    let refused = bench.engine.put_item(bench.may("music"), key(), absent.clone()).await;
    let Err(WriteError::Condition(Some(there))) = refused else { panic!("{refused:?}") };
    assert_eq!(*there, first);

    let values = || item([(":n", number(2))]);
    let written = bench.update(key(), "ADD n :n SET m = :n", values()).await.expect("it is there");
    let second = item([("pk", text("a")), ("n", number(3)), ("m", number(2))]);
    assert_eq!(written.old.as_deref(), Some(&first));
    assert_eq!(written.new.as_deref(), Some(&second));
    let made = bench.update(item([("pk", text("b"))]), "SET m = :n", values()).await;
    let made = made.expect("it is made").new;
    assert_eq!(made.as_deref(), Some(&item([("pk", text("b")), ("m", number(2))])));
    let refused = bench.update(key(), "SET pk = :n", values()).await.expect_err("it is the key");
    assert!(refused.to_string().ends_with("attribute pk. This attribute is part of the key"));

    let delete = |condition| bench.engine.delete_item(bench.may("music"), key(), condition);
    assert!(matches!(delete(absent).await, Err(WriteError::Condition(Some(_)))));
    assert_eq!(delete(None).await.expect("it goes").old.as_deref(), Some(&second));
    let gone = delete(None).await.expect("it is gone");
    assert_eq!((gone.old, gone.new), (None, None));
    assert_eq!(bench.get(key()).await, None);
    let large = item([("pk", text("a")), ("x", text("x".repeat(400 << 10)))]);
    let refused = bench.engine.put_item(bench.may("music"), large, None).await;
    assert!(matches!(refused, Err(WriteError::TooLarge)), "{refused:?}");
}

#[tokio::test]
async fn keys_that_are_too_long_are_refused_everywhere() {
    let bench = Bench::new().await;
    let attributes = ["pk", "sk", "a"].map(|name| (name.to_owned(), KeyKind::String));
    bench.create("music", &TableSpec { attributes: attributes.into(), ..indexed() }).await;
    let (short, long) = (|| text("a"), || text("x".repeat(5000)));
    let with = |sk, a| item([("pk", text("a")), ("sk", sk), ("a", a)]);
    for too_long in [with(long(), short()), with(short(), long())] {
        let refused = bench.engine.put_item(bench.may("music"), too_long, None).await;
        assert!(matches!(refused, Err(WriteError::Key(_))), "{refused:?}");
    }
    let query = async |sort: SortCondition, after| {
        let condition = by(text("a"), Some(sort));
        let selection = Selection { after, ..Selection::default() };
        let condition = |_: &crate::definition::Keys| Ok(condition.clone());
        bench.engine.query(bench.may("music"), condition, false, &selection, identity).await
    };
    let after = item([("pk", text("a")), ("sk", long())]);
    for refused in [
        query(SortCondition::Is(Comparison::Less, long()), None).await,
        query(SortCondition::Between(short(), long()), None).await,
        query(SortCondition::BeginsWith(long()), None).await,
        query(SortCondition::Is(Comparison::AtLeast, short()), Some(after)).await,
    ] {
        assert!(matches!(refused, Err(ReadError::Key(_))), "{refused:?}");
    }
}

#[tokio::test]
async fn statements_are_carried_out() {
    let bench = Bench::new().await;
    bench.create("music", &indexed()).await;
    let parse = |source: &str| Statement::parse(source, Vec::new()).expect(source);
    let insert = async |source: &str| match parse(source) {
        Statement::Insert { item, .. } => bench.engine.insert(bench.may("music"), item).await,
        other => panic!("{other:?}"),
    };
    for number in 0..4 {
        let source = format!("INSERT INTO music VALUE {{'pk': 'a', 'sk': {number}, 'a': 7}}");
        insert(&source).await.expect("it is new");
        assert!(matches!(insert(&source).await, Err(WriteError::Exists)));
    }
    let select = async |source: &str| match parse(source) {
        Statement::Select(select) => {
            let found =
                bench.engine.select(bench.may("music"), &select, Selection::default(), identity);
            found.await.map(|found| {
                let sort = |item: &Item| item[&"sk".to_owned()].clone();
                (found.items.iter().map(sort).collect::<Vec<_>>(), found.looked_at)
            })
        }
        other => panic!("{other:?}"),
    };
    let numbers = |all: &[u64]| all.iter().copied().map(number).collect::<Vec<_>>();
    let read = async |source: &str| select(source).await.expect(source);
    assert_eq!(read("SELECT * FROM music WHERE pk = 'a' AND sk > 2").await, (numbers(&[3]), 1));
    let descending = "SELECT * FROM music WHERE pk = 'a' AND a = 7 ORDER BY sk DESC";
    assert_eq!(read(descending).await, (numbers(&[3, 2, 1, 0]), 4));
    assert_eq!(read("SELECT sk FROM music.all_a WHERE a = 7 AND sk < 1").await, (numbers(&[0]), 1));
    assert_eq!(read("SELECT * FROM music WHERE sk = 1").await, (numbers(&[1]), 4));
    let refused = select("SELECT * FROM music ORDER BY sk").await;
    assert!(matches!(refused, Err(ReadError::Unordered)), "{refused:?}");

    let change = async |source: &str| match parse(source) {
        Statement::Update { update, condition, .. } => {
            let changed = bench.engine.update_where(bench.may("music"), condition, update);
            changed.await.map(|written| written.new)
        }
        Statement::Delete { condition, .. } => {
            let gone = bench.engine.delete_where(bench.may("music"), condition).await;
            gone.map(|written| written.and_then(|written| written.old))
        }
        other => panic!("{other:?}"),
    };
    let whole = "WHERE pk = 'a' AND sk = 1";
    let changed =
        change(&format!("UPDATE music SET x = 'new' {whole}")).await.expect("it is there");
    assert_eq!(changed.expect("it is there")[&"x".to_owned()], text("new"));
    let refused = change(&format!("UPDATE music SET x = 'x' {whole} AND x = 'old'")).await;
    assert!(matches!(refused, Err(WriteError::Condition(Some(_)))), "{refused:?}");
    let refused = change("DELETE FROM music WHERE pk = 'a'").await;
    assert!(matches!(refused, Err(WriteError::NoKey)), "{refused:?}");
    assert!(change(&format!("DELETE FROM music {whole}")).await.expect("it goes").is_some());
    assert!(change(&format!("DELETE FROM music {whole}")).await.expect("it is gone").is_none());
}

#[tokio::test]
async fn a_statement_reads_the_partitions_that_it_names() {
    let bench = Bench::new().await;
    bench.create("music", &indexed()).await;
    for (partition, number) in ["a", "b", "c", "d"].into_iter().flat_map(|p| [(p, 1), (p, 2)]) {
        let source = format!("INSERT INTO music VALUE {{'pk': '{partition}', 'sk': {number}}}");
        let Ok(Statement::Insert { item, .. }) = Statement::parse(&source, Vec::new()) else {
            panic!("{source}")
        };
        bench.engine.insert(bench.may("music"), item).await.expect("it is new");
    }
    let read = async |order: &str| {
        let source = format!("SELECT * FROM music WHERE pk IN ['d', 'a', 'c'] {order}");
        let Ok(Statement::Select(select)) = Statement::parse(&source, Vec::new()) else {
            panic!("{source}")
        };
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let selection = Selection { limit: Some(1), after, ..Selection::default() };
            let found = bench.engine.select(bench.may("music"), &select, selection, identity).await;
            let found = found.expect("it reads");
            all.extend(
                found
                    .items
                    .iter()
                    .map(|item| (item[&"pk".to_owned()].clone(), item[&"sk".to_owned()].clone())),
            );
            match found.last {
                Some(last) => after = Some(last),
                None => return (all, found.looked_at),
            }
        }
    };
    let all = ["a", "c", "d"].into_iter().flat_map(|p| [1, 2].map(|n| (text(p), number(n))));
    let mut all: Vec<_> = all.collect();
    assert_eq!(read("").await, (all.clone(), 0));
    assert_eq!(read("ORDER BY pk").await, (all.clone(), 0));
    all.reverse();
    assert_eq!(read("ORDER BY pk DESC").await, (all, 0));
}

#[tokio::test]
async fn a_statement_pays_for_each_key_that_it_names() {
    let bench = Bench::new().await;
    bench.create("music", &indexed()).await;
    for sort in 1..=4 {
        bench.put(item([("pk", text("a")), ("sk", number(sort))])).await;
    }
    // What is found on each page of one item, and what that takes in halves of a unit.
    let pages = async |source: &str| {
        let source = format!("SELECT * FROM music WHERE pk = 'a' AND {source}");
        let Ok(Statement::Select(select)) = Statement::parse(&source, Vec::new()) else {
            panic!("{source}")
        };
        let (mut pages, mut after) = (Vec::new(), None);
        loop {
            let selection = Selection { limit: Some(1), after, ..Selection::default() };
            let found = bench.engine.select(bench.may("music"), &select, selection, identity).await;
            let found = found.expect("it reads");
            let item = found.items.first().map(|item| item[&"sk".to_owned()].clone());
            pages.push((item, found.taken.total()));
            match found.last {
                Some(last) => after = Some(last),
                None => return pages,
            }
        }
    };
    let of = |sort| Some(number(sort));
    for (source, expected) in [
        ("(sk = 3 OR sk = 1)", vec![(of(1), 1), (of(3), 1)]),
        ("sk IN [1, 3, 1] ORDER BY sk DESC", vec![(of(3), 1), (of(1), 1)]),
        ("sk IN [1, 9]", vec![(of(1), 1), (None, 1)]),
        ("sk IN [0, 2]", vec![(of(2), 2)]),
        ("sk = 1", vec![(of(1), 1)]),
        ("sk BETWEEN 1 AND 2", vec![(of(1), 1), (of(2), 1)]),
        ("(sk <= 1 OR sk BETWEEN 0 AND 2)", vec![(of(1), 1), (of(2), 1)]),
        ("sk = 'x'", vec![(None, 4)]),
    ] {
        assert_eq!(pages(source).await, expected, "{source}");
    }
}

#[tokio::test]
async fn items_go_when_their_time_has_come() {
    let bench = Bench::new().await;
    bench.create("music", &plain()).await;
    let now = Runtime::real().clock.now().seconds();
    let at = |pk: &str, time| item([("pk", text(pk)), ("t", time)]);
    bench.put(at("old", number(now - 10))).await;
    bench.put(at("later", number(now + 1000))).await;
    let set = |attribute: &str, is_on| {
        let change = ExpiryChange { attribute: attribute.to_owned(), is_on };
        bench.engine.set_expiry(bench.may("music"), change)
    };
    assert!(matches!(set("t", false).await, Err(UpdateTableError::StaysAnyway)));
    set("t", true).await.expect("it is set");
    assert!(matches!(set("t", true).await, Err(UpdateTableError::GoesAlready)));
    for is_on in [true, false] {
        let refused = set("x", is_on).await.expect_err("it is another one");
        assert!(matches!(refused, UpdateTableError::OtherExpiry(current) if current == "t"));
    }
    bench.put(at("new", number(now - 5))).await;
    bench.put(at("ancient", number(1000))).await;
    bench.put(at("text", text(now - 5))).await;
    bench.put(at("spared", number(now - 5))).await;
    bench.put(at("spared", number(now + 1000))).await;
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}
    let left = async || {
        let all =
            bench.engine.scan(bench.may("music"), None, &Selection::default(), identity).await;
        let mut names: Vec<String> = all
            .expect("it scans")
            .items
            .iter()
            .map(|item| format!("{:?}", item[&"pk".to_owned()]))
            .collect();
        names.sort();
        names
    };
    let names = |names: &[&str]| -> Vec<String> {
        names.iter().map(|name| format!("{:?}", text(name))).collect()
    };
    assert_eq!(left().await, names(&["ancient", "later", "spared", "text"]));
    set("t", false).await.expect("it is set");
    // Before what is known of the other times is removed.
    let other =
        |name: &str, u| item([("pk", text(name)), ("t", number(now - 9)), ("u", number(u))]);
    bench.put(other("both", now + 1000)).await;
    set("u", true).await.expect("it is set");
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}
    assert_eq!(left().await, names(&["ancient", "both", "later", "spared", "text"]));
    bench.put(other("both", now - 1)).await;
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}
    set("u", false).await.expect("it is set");
    bench.put(at("new", number(now - 5))).await;
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}
    assert_eq!(left().await, names(&["ancient", "later", "new", "spared", "text"]));
    let records = bench.kv.scan(&records(), 100, Direction::Forward).await.expect("it scans");
    assert_eq!(records.entries.len(), 5 + 2, "items and two counters");
    bench.assert_clean().await;
}

#[tokio::test]
async fn a_clock_that_is_days_ahead_removes_no_items() {
    let wall = Arc::new(SimClock::default());
    let last = wall.now();
    wall.jump_wall_ms(9 * 24 * 3600 * 1000);
    let clock = Arc::new(ProvenClock::new(wall, Some(last)));
    let bench = Bench::with_clock(clock.clone()).await;
    bench.create("music", &plain()).await;
    let expiry = ExpiryChange { attribute: "t".to_owned(), is_on: true };
    bench.engine.set_expiry(bench.may("music"), expiry).await.expect("it is set");
    for (name, time) in [("due", last.seconds() - 10), ("tomorrow", last.seconds() + 24 * 3600)] {
        bench.put(item([("pk", text(name)), ("t", number(time))])).await;
    }
    let left = async || {
        while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}
        let names = ["due", "tomorrow"].map(|name| bench.get(item([("pk", text(name))])));
        futures::future::join_all(names).await.iter().filter(|item| item.is_some()).count()
    };
    assert_eq!(left().await, 1, "one whose time has certainly come goes");
    clock.confirm();
    assert_eq!(left().await, 0);
}

/// Also from several processes.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_hot_item_takes_every_change_once() {
    let first = Bench::new().await;
    first.create("music", &plain()).await;
    let second = Bench::over(first.kv.clone(), 2).await;
    let (first, second) = (Arc::new(first), Arc::new(second));
    let key = || item([("pk", text("a"))]);
    let mut tasks = Vec::new();
    for task in 0..64 {
        let bench = if task % 2 == 0 { first.clone() } else { second.clone() };
        tasks.push(tokio::spawn(async move {
            for _ in 0..25 {
                let one = item([(":n", number(1))]);
                bench.update(key(), "ADD n :n", one).await.expect("it adds");
            }
        }));
    }
    for task in tasks {
        task.await.expect("it ends");
    }
    let sum = first.get(key()).await.expect("it is there");
    assert_eq!(sum[&"n".to_owned()], number(64 * 25));
    first.assert_clean().await;
}

/// On one thread they all ask before the first of them is served.
#[tokio::test]
async fn those_who_change_an_item_at_once_share_a_commit() {
    let bench = Arc::new(Bench::new().await);
    bench.create("music", &plain()).await;
    let before = bench.kv.status().await.expect("figures").commits;
    let tasks: Vec<_> = (0..64)
        .map(|_| {
            let bench = bench.clone();
            tokio::spawn(async move {
                let (key, one) = (item([("pk", text("a"))]), item([(":n", number(1))]));
                bench.update(key, "ADD n :n", one).await.expect("it adds")
            })
        })
        .collect();
    let mut sums = Vec::new();
    for task in tasks {
        let new = task.await.expect("it ends").new.expect("it is there");
        sums.push(new[&"n".to_owned()].clone());
    }
    // Each has found what the one before it left.
    assert_eq!(sums, (1..=64).map(number).collect::<Vec<_>>());
    assert!(bench.kv.status().await.expect("figures").commits <= before + 2);
}

#[tokio::test]
async fn a_table_that_was_exchanged_is_noticed() {
    let first = Bench::new().await;
    first.create("music", &plain()).await;
    let second = Bench::over(first.kv.clone(), 2).await;
    let a = item([("pk", text("a"))]);
    first.put(a.clone()).await;
    assert_eq!(second.get(a.clone()).await, Some(a.clone()));
    first.engine.delete_table(first.may("music")).await.expect("it goes");
    first.create("music", &indexed()).await;
    let refused = second.engine.get_item(second.may("music"), &a, true).await;
    assert!(matches!(refused, Err(ReadError::Key(_))), "{refused:?}");
    let b = item([("pk", text("a")), ("sk", number(1))]);
    second.put(b.clone()).await;
    let all = first.engine.scan(first.may("music"), None, &Selection::default(), identity).await;
    assert_eq!(all.expect("it scans").items, [b]);
}

#[tokio::test]
async fn nothing_but_sort_keys_can_be_read_in_the_records() {
    let bench = Bench::new().await;
    bench.create("music", &indexed()).await;
    let secret = item([
        ("pk", text("wallflower")),
        ("sk", number(1)),
        ("a", number(2)),
        ("title", text("moonstone")),
    ]);
    bench.put(secret).await;
    let page = bench.kv.scan(&records(), 100, Direction::Forward).await;
    let entries = page.expect("it scans").entries;
    assert_eq!(entries.len(), 3 + 3, "an item, two entries, three counters");
    for entry in entries {
        let stored = [entry.key.as_bytes(), &entry.value].concat();
        for word in ["wallflower", "moonstone", "title"] {
            assert!(!stored.windows(word.len()).any(|bytes| bytes == word.as_bytes()), "{word}");
        }
    }
}
