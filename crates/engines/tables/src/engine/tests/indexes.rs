//! Indexes, beside the items that they are of.

use super::*;
use std::convert::identity;

#[tokio::test]
async fn what_an_index_lacks_is_read_from_the_table_or_refused() {
    let bench = Bench::new().await;
    let mut asked = indexed();
    for index in asked.local.iter_mut().flatten() {
        index.projection = Some(ProjectionType::KeysOnly);
    }
    bench.create("music", &asked).await;
    let whole = item([("pk", text("a")), ("sk", number(1)), ("a", number(2)), ("x", text("x"))]);
    bench.put(whole.clone()).await;
    let scan = async |index: &str, attributes, is_consistent| {
        let index = Some(index.to_owned());
        let selection = Selection { index, attributes, is_consistent, ..Selection::default() };
        bench
            .engine
            .scan(bench.may("music"), None, &selection, identity)
            .await
            .map(|found| found.items)
    };
    let named = || Attributes::Named(["x".to_owned()].into());
    let keys = item([("pk", text("a")), ("sk", number(1)), ("a", number(2))]);
    assert_eq!(scan("by_a", Attributes::Projected, true).await.expect("read"), [keys]);
    assert_eq!(
        scan("by_a", Attributes::All, true).await.expect("read"),
        std::slice::from_ref(&whole)
    );
    assert_eq!(scan("by_a", named(), false).await.expect("read"), [whole]);
    let refused = scan("all_a", Attributes::All, false).await;
    assert!(matches!(refused, Err(ReadError::NotWhole(_))), "{refused:?}");
    let several = Attributes::Named(["z", "a", "x", "z"].map(str::to_owned).into());
    let refused = scan("all_a", several, false).await.expect_err("it lacks some");
    assert!(refused.to_string().ends_with("does not project [z, x]"), "{refused}");
    let refused = scan("all_a", named(), false).await;
    assert!(matches!(refused, Err(ReadError::NotProjected { .. })), "{refused:?}");
    let refused = scan("all_a", Attributes::Projected, true).await;
    assert!(matches!(refused, Err(ReadError::Consistent)), "{refused:?}");
}

#[tokio::test]
async fn large_items_are_in_indexes_too() {
    let bench = Bench::new().await;
    let mut asked = indexed();
    for index in asked.global.iter_mut().flatten() {
        index.projection = Some(ProjectionType::All);
    }
    bench.create("music", &asked).await;
    let large = |sk, a, len| {
        let keys = [("pk", text("a")), ("sk", number(sk)), ("a", number(a))];
        let mut item = item::<3>(keys);
        item.insert("x".to_owned(), text("x".repeat(len)));
        item
    };
    let items = [large(1, 7, 399 << 10), large(2, 7, 5000), large(3, 7, 9)];
    for item in &items {
        bench.put(item.clone()).await;
    }
    for (index, partition) in [("by_a", text("a")), ("all_a", number(7))] {
        let condition = by(partition, None);
        for limit in [None, Some(1)] {
            let mut found = bench.found(Some(index), &condition, false, limit).await;
            found.sort_by_key(|item| format!("{:?}", item[&"sk".to_owned()]));
            assert_eq!(found, items, "{index}");
        }
    }
    let tiny = Value::List(vec![text(""); 300_000]);
    let refused = item([("pk", text("a")), ("sk", number(1)), ("x", tiny)]);
    let refused = bench.engine.put_item(bench.may("music"), refused, None).await;
    assert!(matches!(refused, Err(WriteError::TooLarge)), "{refused:?}");
}

/// An index comes while items are written, and goes again.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn indexes_come_and_go_while_their_table_is_used() {
    let bench = Arc::new(Bench::new().await);
    bench.create("music", &plain()).await;
    for pk in 0..200 {
        bench.put(item([("pk", text(pk)), ("n", number(pk % 3))])).await;
    }
    // These are no keys of an index of numbers, and one is too long for any.
    bench.put(item([("pk", text("other")), ("n", text("x".repeat(5000)))])).await;
    let other = Bench::over(bench.kv.clone(), 2).await;
    let writer = tokio::spawn(async move {
        for round in 0..600_u64 {
            let pk = round * 7 % 220;
            if round % 5 == 0 {
                let gone =
                    other.engine.delete_item(other.may("music"), item([("pk", text(pk))]), None);
                gone.await.expect("it goes");
            } else {
                other.put(item([("pk", text(pk)), ("n", number(round % 3))])).await;
            }
        }
    });
    let index = IndexSpec {
        name: "by_n".to_owned(),
        keys: schema(&["n"]),
        projection: Some(ProjectionType::All),
        attributes: None,
    };
    let attributes = vec![("n".to_owned(), KeyKind::Number)];
    let change = async |index| {
        let changes = Changes { index: Some(index), ..Changes::default() };
        bench.engine.update_table(bench.may("music"), &changes).await
    };
    let add = || IndexChange::Add { index: index.clone(), attributes: attributes.clone() };
    let added = change(add()).await.expect("it is added");
    assert!(added.table.definition.global[0].is_filling);
    assert!(matches!(change(add()).await, Err(UpdateTableError::Busy)));
    let selection = || Selection { index: Some("by_n".to_owned()), ..Selection::default() };
    let refused = bench.engine.scan(bench.may("music"), None, &selection(), identity).await;
    assert!(matches!(refused, Err(ReadError::Filling(_))), "{refused:?}");
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}
    writer.await.expect("it ends");
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}

    let sorted = |found: Found| {
        let mut items: Vec<String> = found.items.iter().map(|item| format!("{item:?}")).collect();
        items.sort();
        items
    };
    let found = bench.engine.scan(bench.may("music"), None, &selection(), identity).await;
    let mut all =
        bench.engine.scan(bench.may("music"), None, &Selection::default(), identity).await;
    if let Ok(all) = &mut all {
        all.items.retain(|item| matches!(item[&"n".to_owned()], Value::Number(_)));
    }
    let (found, all) = (sorted(found.expect("it scans")), sorted(all.expect("it scans")));
    assert!(all.len() > 100);
    assert_eq!(found, all);
    // What was no key before can become one.
    bench.put(item([("pk", text("other")), ("n", number(1))])).await;

    change(IndexChange::Remove("by_n".to_owned())).await.expect("it is removed");
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}
    let left = bench.kv.scan(&records(), 1000, Direction::Forward).await.expect("it scans");
    let described = bench.engine.describe_table(bench.may("music")).await.expect("is there");
    assert_eq!(left.entries.len() as u64, described.items + 2, "items and two counters");
}

/// What the keys of an index by `p` and `q`, then `r` and `s`, are in an item.
type Several = (u64, &'static str, &'static str, u64);

/// Which sort keys are so.
type Fits = fn(&str, u64) -> bool;

/// All items that the index has, in its order.
fn several() -> Vec<Several> {
    let texts = ["a", "a\0", "b"];
    let partitions = (0..2).flat_map(|p| ["x", "y"].map(|q| (p, q)));
    let sorts = || texts.into_iter().flat_map(|r| (0..3).map(move |s| (r, s)));
    partitions.flat_map(|(p, q)| sorts().map(move |(r, s)| (p, q, r, s))).collect()
}

fn item_of((p, q, r, s): Several) -> Item {
    let pk = text(format!("{p} {q} {r} {s}"));
    item([("pk", pk), ("p", number(p)), ("q", text(q)), ("r", text(r)), ("s", number(s))])
}

/// A table that gets such an index when half of its items are there.
async fn with_several() -> Bench {
    let bench = Bench::new().await;
    bench.create("music", &plain()).await;
    let all = several();
    let (before, behind) = all.split_at(all.len() / 2);
    for of in before {
        bench.put(item_of(*of)).await;
    }
    let kinds = [KeyKind::Number, KeyKind::String, KeyKind::String, KeyKind::Number];
    let names = ["p", "q", "r", "s"].map(str::to_owned);
    let roles = [KeyRole::Partition, KeyRole::Partition, KeyRole::Sort, KeyRole::Sort];
    let index = IndexSpec {
        name: "several".to_owned(),
        keys: names.clone().into_iter().zip(roles).collect(),
        projection: Some(ProjectionType::All),
        attributes: None,
    };
    let attributes = names.into_iter().zip(kinds).collect();
    let index = Some(IndexChange::Add { index, attributes });
    let changes = Changes { index, ..Changes::default() };
    bench.engine.update_table(bench.may("music"), &changes).await.expect("it is added");
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}
    for of in behind {
        bench.put(item_of(*of)).await;
    }
    // Who lacks a key is not in it.
    for name in ["p", "q", "r", "s"] {
        let mut lacking = item_of(all[0]);
        lacking.insert("pk".to_owned(), text(name));
        lacking.remove(name);
        bench.put(lacking).await;
    }
    bench
}

#[tokio::test]
async fn indexes_may_have_keys_of_several_attributes() {
    let bench = with_several().await;
    let is = |comparison, value| Some(SortCondition::Is(comparison, value));
    let conditions: [(Vec<Value>, Option<SortCondition>, Fits); 9] = [
        (vec![], None, |_, _| true),
        (vec![], is(Comparison::Equal, text("a")), |r, _| r == "a"),
        (vec![], is(Comparison::Greater, text("a")), |r, _| r > "a"),
        (vec![], is(Comparison::AtMost, text("a\0")), |r, _| r <= "a\0"),
        (vec![], Some(SortCondition::BeginsWith(text("a"))), |r, _| r.starts_with('a')),
        (vec![text("a")], is(Comparison::Less, number(2)), |r, s| r == "a" && s < 2),
        (vec![text("a\0")], is(Comparison::AtLeast, number(1)), |r, s| r == "a\0" && s >= 1),
        (vec![text("b")], Some(SortCondition::Between(number(1), number(2))), |r, s| {
            r == "b" && s >= 1
        }),
        (vec![text("b"), number(1)], None, |r, s| r == "b" && s == 1),
    ];
    for (p, q) in [(0, "x"), (1, "y")] {
        for (equal, sort, fits) in &conditions {
            let partition = vec![number(p), text(q)];
            let condition = KeyCondition { partition, equal: equal.clone(), sort: sort.clone() };
            let all = several().into_iter();
            let found = all.filter(|(of_p, of_q, r, s)| (*of_p, *of_q) == (p, q) && fits(r, *s));
            let mut expected: Vec<Item> = found.map(item_of).collect();
            assert_eq!(bench.found(Some("several"), &condition, false, None).await, expected);
            assert_eq!(bench.found(Some("several"), &condition, false, Some(2)).await, expected);
            expected.reverse();
            assert_eq!(bench.found(Some("several"), &condition, true, Some(1)).await, expected);
        }
    }
    let long = |name: &str, len| (name.to_owned(), text("x".repeat(len)));
    let mut too_long = item_of(several()[0]);
    too_long.extend([long("q", 2048), long("r", 1)]);
    let refused = bench.engine.put_item(bench.may("music"), too_long, None).await;
    assert!(matches!(refused, Err(WriteError::Key(_))), "{refused:?}");
}

#[tokio::test]
async fn statements_read_no_index_with_keys_of_several_attributes() {
    let bench = with_several().await;
    let Ok(Statement::Select(select)) =
        Statement::parse("SELECT * FROM music.several WHERE p = 1", Vec::new())
    else {
        panic!("it is fine")
    };
    let refused =
        bench.engine.select(bench.may("music"), &select, Selection::default(), identity).await;
    assert!(matches!(refused, Err(ReadError::SeveralKeys)), "{refused:?}");
    let refused = bench.engine.select_one(bench.may("music"), &select, false).await;
    assert!(matches!(refused, Err(ReadError::SeveralKeys)), "{refused:?}");
}
