//! Keys that are replaced while their tables are used.

use std::collections::BTreeSet;
use std::convert::identity;
use std::sync::atomic::AtomicBool;

use keys::{Generation, generation_of};
use tenancy::action::{DescribeStream, GetRecords};

use super::*;
use crate::settings::{Changes, IndexChange, View};

fn keychain(bench: &Bench) -> &Keychain {
    &bench.engine.inner.config.keychain
}

async fn rotate(bench: &Bench) {
    keychain(bench).rotate(account()).await.expect("it begins");
}

/// A page, if there is something to do.
async fn seal_some(bench: &Bench) -> bool {
    let under_way = keychain(bench).rotations(None, 1).await.expect("answers");
    if let Some(rotation) = under_way.first() {
        bench.engine.seal_anew(rotation).await.expect("it goes on");
    }
    !under_way.is_empty()
}

/// What all that is sealed in tables is sealed under.
async fn generations(bench: &Bench) -> BTreeSet<Generation> {
    let (mut found, mut rest) = (BTreeSet::new(), Some(records()));
    while let Some(range) = rest {
        let page = bench.kv.scan(&range, 1000, Direction::Forward).await.expect("it scans");
        let kind = |key: &Key| key.as_bytes()[1 + types::Token::LEN];
        let sealed = page.entries.iter().filter(|entry| kind(&entry.key) != Kind::Counter as u8);
        found.extend(sealed.map(|entry| generation_of(&entry.value).expect("it is sealed")));
        let last = page.entries.last().filter(|_| page.more);
        rest = last.and_then(|last| range.starting_at(last.key.successor()));
    }
    found
}

async fn scanned(bench: &Bench, index: Option<&str>) -> Vec<String> {
    let mut selection = Selection { index: index.map(str::to_owned), ..Selection::default() };
    let mut items = Vec::new();
    loop {
        let found = bench.engine.scan(bench.may("music"), None, &selection, identity).await;
        let found = found.expect("it scans");
        items.extend(found.items.iter().map(|item| format!("{item:?}")));
        let Some(last) = found.last else { break };
        selection.after = Some(last);
    }
    items.sort();
    items
}

/// Two processes read and write, and an index comes, while a third one seals anew.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn keys_are_replaced_while_the_table_is_used() {
    let bench = Bench::new().await;
    let (view, proof) = (Some(View::NewAndOldImages), bench.may("music"));
    let made = bench.engine.create_table(proof, &plain(), Settings::default(), view).await;
    made.expect("it is made");
    for pk in 0..600 {
        bench.put(item([("pk", text(pk)), ("n", number(pk % 3))])).await;
    }
    assert_eq!(generations(&bench).await, BTreeSet::from([Generation(1)]));

    let is_done = Arc::new(AtomicBool::new(false));
    let clients = [2, 3].map(|session| {
        let (kv, is_done) = (bench.kv.clone(), is_done.clone());
        tokio::spawn(async move {
            let (client, mut round) = (Bench::over(kv, session).await, 0);
            while !is_done.load(Ordering::Relaxed) {
                let one = item([(":n", number(1))]);
                let key = |pk: String| item([("pk", text(pk))]);
                client.update(key("hot".to_owned()), "ADD n :n", one).await.expect("it adds");
                let pk = (round * 7 + session) % 600;
                assert!(client.get(key(pk.to_string())).await.is_some());
                client.put(item([("pk", text(pk)), ("n", number(round % 3))])).await;
                round += 1;
            }
            round
        })
    });
    while bench.get(item([("pk", text("hot"))])).await.is_none() {}
    rotate(&bench).await;
    seal_some(&bench).await;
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
    while seal_some(&bench).await {
        bench.engine.tend_indexes().await.expect("it goes on");
    }
    is_done.store(true, Ordering::Relaxed);
    let mut added = 0;
    for client in clients {
        added += client.await.expect("nothing fails");
    }
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}

    assert_eq!(generations(&bench).await, BTreeSet::from([Generation(2)]));
    let fresh = Bench::over(bench.kv.clone(), 4).await;
    let recorded = keychain(&fresh).recorded(account()).await.expect("answers").expect("there");
    assert!(recorded.newest == Generation(2) && !recorded.keys.has(Generation(1)));
    let hot = fresh.get(item([("pk", text("hot"))])).await.expect("it is there");
    assert_eq!(hot[&"n".to_owned()], number(added));
    let all = scanned(&fresh, None).await;
    assert_eq!((all.len(), scanned(&fresh, Some("by_n")).await), (601, all));
    // The stream tells of every change, and not of what was only sealed anew.
    let proof = fresh.may::<DescribeStream>("music");
    let table = fresh.engine.table_of_stream(proof).await.expect("it is there").id;
    let (mut at, mut told) = (Position::default(), 0);
    loop {
        let proof = fresh.may::<GetRecords>("music");
        let page = fresh.engine.read_stream(proof, (table, 0), at, 100).await.expect("it is read");
        let Some((last, _)) = page.changes.last() else { break };
        at = last.next();
        assert!(page.changes.iter().all(|(_, change)| change.old != change.new));
        let of_hot =
            page.changes.iter().filter(|(_, change)| change.keys[&"pk".to_owned()] == text("hot"));
        told += of_hot.count() as u64;
    }
    assert_eq!(told, added);
    fresh.assert_clean().await;
}

#[tokio::test]
async fn a_table_that_is_made_meanwhile_has_the_new_keys() {
    let bench = Bench::new().await;
    let other = Bench::over(bench.kv.clone(), 2).await;
    bench.create("music", &indexed()).await;
    let made = item([("pk", text("a")), ("sk", number(1)), ("a", number(2))]);
    other.put(made.clone()).await;
    rotate(&bench).await;
    // This process knows the former keys alone.
    other.create("books", &plain()).await;
    other.engine.put_item(other.may("books"), item([("pk", text("b"))]), None).await.expect("put");
    assert_eq!(generations(&bench).await, BTreeSet::from([Generation(1), Generation(2)]));
    // In the midst of it another one begins, when it is not the same.
    seal_some(&bench).await;
    rotate(&bench).await;
    while seal_some(&bench).await {}
    assert_eq!(generations(&bench).await, BTreeSet::from([Generation(2)]));
    rotate(&bench).await;
    while seal_some(&bench).await {}
    assert_eq!(generations(&bench).await, BTreeSet::from([Generation(3)]));
    let key = item([("pk", text("a")), ("sk", number(1))]);
    assert_eq!(other.get(key).await, Some(made));
    let condition = KeyCondition { partition: vec![text("a")], equal: vec![], sort: None };
    assert_eq!(other.found(Some("by_a"), &condition, false, None).await.len(), 1);
}
