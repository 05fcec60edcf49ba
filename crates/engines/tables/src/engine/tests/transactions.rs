//! Several items as one.

use kv::interpose::{Interposed, SnapshotLoss};

use super::*;

/// What a transaction does to `n` of the item with this key, if that is at least `least`.
fn add(bench: &Bench, pk: &str, n: i64, least: u64) -> (TransactWrite, Option<Condition>) {
    let n = n.to_string().parse().expect("a number");
    let values = item([(":n", Value::Number(n)), (":least", number(least))]);
    let mut placeholders = Placeholders::new(None, Some(values)).expect("placeholders");
    let update = Update::parse("ADD n :n", &mut placeholders).expect("an update");
    let condition = Condition::parse("n >= :least", &mut placeholders).expect("a condition");
    let key = item([("pk", text(pk))]);
    (TransactWrite::Update(bench.may("music"), key, update), Some(condition))
}

/// Transfers between accounts, from two processes, while others look.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn transactions_are_done_as_one() {
    let first = Bench::new().await;
    first.create("music", &plain()).await;
    let second = Bench::over(first.kv.clone(), 2).await;
    let names = ["a", "b", "c", "d"];
    for name in names {
        first.put(item([("pk", text(name)), ("n", number(100))])).await;
    }
    let benches = [Arc::new(first), Arc::new(second)];
    let mut tasks = Vec::new();
    for task in 0..8 {
        let bench = benches[task % 2].clone();
        tasks.push(tokio::spawn(async move {
            for round in 0..20 {
                let (from, to) = (names[(task + round) % 4], names[(task + round * 3 + 1) % 4]);
                if from == to {
                    continue;
                }
                let writes = vec![add(&bench, from, -7, 7), add(&bench, to, 7, 0)];
                match bench.engine.transact_write(writes, None).await {
                    Ok(_) | Err(TransactError::Cancelled(_)) => {}
                    Err(other) => panic!("{other:?}"),
                }
                let gets = names.map(|name| (bench.may("music"), item([("pk", text(name))])));
                let found = bench.engine.transact_get(gets.into()).await.expect("they are read");
                let n = |item: Option<Item>| match item.expect("it is there")[&"n".to_owned()] {
                    Value::Number(n) => n.to_string().parse::<u64>().expect("not below zero"),
                    ref other => panic!("{other:?}"),
                };
                assert_eq!(found.into_iter().map(n).sum::<u64>(), 400);
            }
        }));
    }
    for task in tasks {
        task.await.expect("it ends");
    }
}

#[tokio::test]
async fn transactions_say_what_is_in_their_way_and_are_repeatable() {
    let bench = Bench::new().await;
    bench.create("music", &plain()).await;
    for name in ["a", "b"] {
        bench.put(item([("pk", text(name)), ("n", number(1))])).await;
    }
    let transact = async |writes, token: Option<(&'static str, &'static [u8])>| {
        let repeatable = token.map(|(token, request)| Repeatable { token, request });
        bench.engine.transact_write(writes, repeatable).await
    };
    let refused = transact(vec![add(&bench, "a", 1, 0), add(&bench, "b", 1, 5)], None).await;
    let Err(TransactError::Cancelled(reasons)) = refused else { panic!("{refused:?}") };
    assert!(matches!(&reasons[..], [None, Some(WriteError::Condition(Some(_)))]), "{reasons:?}");
    let twice = vec![add(&bench, "a", 1, 0), add(&bench, "a", 1, 0)];
    assert!(matches!(transact(twice, None).await, Err(TransactError::Duplicates)));

    let once = |token| transact(vec![add(&bench, "a", 1, 0)], Some(token));
    let made = once(("t", b"x")).await.expect("it is made");
    assert!(matches!(made, TransactionResult::Committed(written) if written.len() == 1));
    let now = bench.get(item([("pk", text("a"))])).await;
    assert_eq!(
        once(("t", b"x")).await.expect("it was made"),
        TransactionResult::Repeated(vec![now])
    );
    assert!(matches!(once(("t", b"y")).await, Err(TransactError::OtherRequest)));
    let a = bench.get(item([("pk", text("a"))])).await.expect("it is there");
    assert_eq!(a[&"n".to_owned()], number(2));
    let put = |pk: usize| (TransactWrite::Put(bench.may("music"), item([("pk", text(pk))])), None);
    transact((0..40).map(put).collect(), None).await.expect("it is made");
    let described = bench.engine.describe_table(bench.may("music")).await.expect("is there");
    assert_eq!(described.items, 42);
}

#[tokio::test]
async fn a_transaction_that_loses_its_snapshot_is_done_once() {
    let (mut bench, loss) = (Bench::new().await, Arc::new(SnapshotLoss::default()));
    let kv = Interposed::new(bench.kv.clone(), loss.clone());
    bench.engine = Engine::new(EngineConfig { kv, ..bench.engine.inner.config.clone() });
    bench.create("music", &plain()).await;
    bench.put(item([("pk", text("a")), ("n", number(1))])).await;
    loss.at_read(1);
    bench.engine.transact_write(vec![add(&bench, "a", 7, 0)], None).await.expect("it is done");
    assert!(loss.finish());
    loss.at_read(1);
    let get = vec![(bench.may("music"), item([("pk", text("a"))]))];
    let found = bench.engine.transact_get(get).await.expect("it is read");
    assert!(loss.finish());
    assert_eq!(found, [Some(item([("pk", text("a")), ("n", number(8))]))]);
}
