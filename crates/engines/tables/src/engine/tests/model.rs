//! Any steps leave what the same steps leave in a map.

use super::*;
use std::convert::identity;

/// One step: of the item with this key, what `a` becomes; `None` removes the item.
type Step = ((u8, u64), Option<Option<u64>>);

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = ((0..3_u8, 0..6_u64), prop::option::weighted(0.8, prop::option::of(0..3_u64)));
    prop::collection::vec(step, 1..50)
}

fn model_item(pk: u8, sk: u64, a: Option<u64>) -> Item {
    let mut made = item([("pk", text(pk)), ("sk", number(sk)), ("x", text(sk))]);
    made.extend(a.map(|a| ("a".to_owned(), number(a))));
    made
}

/// A condition, and which sort keys are so.
type Sorted = (Option<SortCondition>, fn(u64) -> bool);

fn conditions() -> Vec<Sorted> {
    let is = |comparison| Some(SortCondition::Is(comparison, number(2)));
    vec![
        (None, |_| true),
        (is(Comparison::Equal), |sk| sk == 2),
        (is(Comparison::Less), |sk| sk < 2),
        (is(Comparison::AtMost), |sk| sk <= 2),
        (is(Comparison::Greater), |sk| sk > 2),
        (is(Comparison::AtLeast), |sk| sk >= 2),
        (Some(SortCondition::Between(number(1), number(4))), |sk| (1..=4).contains(&sk)),
        (Some(SortCondition::Between(number(4), number(1))), |_| false),
    ]
}

async fn check_against(bench: &Bench, model: &BTreeMap<(u8, u64), Option<u64>>) {
    let sorted = |mut items: Vec<Item>| {
        items.sort_by_key(|item| format!("{item:?}"));
        items
    };
    let all: Vec<Item> = model.iter().map(|(&(pk, sk), &a)| model_item(pk, sk, a)).collect();
    for (sort, fits) in conditions() {
        for partition in 0..3_u8 {
            let of = model.iter().filter(|((pk, sk), _)| *pk == partition && fits(*sk));
            let mut expected: Vec<Item> = of.map(|(&(pk, sk), &a)| model_item(pk, sk, a)).collect();
            let condition = by(text(partition), sort.clone());
            assert_eq!(bench.found(None, &condition, false, None).await, expected);
            assert_eq!(bench.found(None, &condition, false, Some(2)).await, expected);
            expected.reverse();
            assert_eq!(bench.found(None, &condition, true, Some(1)).await, expected);

            let of = model.iter().filter(|((pk, _), a)| *pk == partition && a.is_some_and(fits));
            let expected = of.map(|(&(pk, sk), &a)| model_item(pk, sk, a)).collect();
            let found = bench.found(Some("by_a"), &condition, false, Some(2)).await;
            assert!(found.is_sorted_by_key(|item| format!("{:?}", item[&"a".to_owned()])));
            assert_eq!(sorted(found), sorted(expected));

            let a = u64::from(partition);
            let of = model.iter().filter(|((_, sk), of)| **of == Some(a) && fits(*sk));
            let keys = |((pk, sk), _): (&(u8, u64), _)| {
                item([("pk", text(pk)), ("sk", number(*sk)), ("a", number(a))])
            };
            let expected = of.map(keys).collect();
            let condition = by(number(a), sort.clone());
            let found = bench.found(Some("all_a"), &condition, true, Some(2)).await;
            assert_eq!(sorted(found), sorted(expected));
        }
    }
    let mut scanned = Vec::new();
    for segment in 0..3 {
        let proof = bench.may("music");
        let part =
            bench.engine.scan(proof, Some((segment, 3)), &Selection::default(), identity).await;
        scanned.extend(part.expect("it scans").items);
    }
    assert_eq!(sorted(scanned), sorted(all));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn tables_and_indexes_are_as_a_model_has_them(steps in steps()) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime").block_on(async {
            let bench = Bench::new().await;
            bench.create("music", &indexed()).await;
            let mut model = BTreeMap::new();
            for ((pk, sk), to) in steps {
                let key = item([("pk", text(pk)), ("sk", number(sk))]);
                match to {
                    Some(a) => {
                        bench.put(model_item(pk, sk, a)).await;
                        model.insert((pk, sk), a);
                    }
                    None => {
                        let gone = bench.engine.delete_item(bench.may("music"), key, None).await;
                        let was = model.remove(&(pk, sk)).is_some();
                        assert_eq!(gone.expect("it goes").old.is_some(), was);
                    }
                }
            }
            check_against(&bench, &model).await;
            bench.assert_clean().await;
            let described = bench.engine.describe_table(bench.may("music")).await;
            assert_eq!(described.expect("it is there").items, model.len() as u64);
        });
    }
}
