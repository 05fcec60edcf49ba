//! Puts during a run of new items: they skip their read, and a wrong prediction changes no result.

use std::time::Duration;

use kv::KvError;
use kv::interpose::{Call, Interposed, Interposer};

use super::*;

/// Counts the reads of items, which come with their table's record.
#[derive(Default)]
struct ItemReads(AtomicU64);

#[async_trait::async_trait]
impl Interposer for ItemReads {
    async fn before(&self, call: Call<'_>) -> Result<(), KvError> {
        self.0.fetch_add(u64::from(matches!(call, Call::MultiGet(_))), Ordering::Relaxed);
        Ok(())
    }
}

fn song(key: impl ToString, plays: u64) -> Item {
    item([("pk", text(key)), ("plays", number(plays))])
}

/// A process that has just put the new items 0 to 19, on a clock that stands still.
async fn in_a_run() -> (Bench, Arc<SimClock>, Arc<ItemReads>) {
    let (clock, reads) = (Arc::new(SimClock::default()), Arc::new(ItemReads::default()));
    let mut bench = Bench::with_clock(clock.clone()).await;
    let kv = Interposed::new(bench.kv.clone(), reads.clone());
    bench.engine = Engine::new(EngineConfig { kv, ..bench.engine.inner.config.clone() });
    bench.create("music", &plain()).await;
    for key in 0..20 {
        bench.put(song(key, 1)).await;
    }
    (bench, clock, reads)
}

async fn put_if(bench: &Bench, item: Item, condition: &str) -> Result<Written, WriteError> {
    let mut placeholders = Placeholders::new(None, None).expect("placeholders");
    let condition = Condition::parse(condition, &mut placeholders).expect("a condition");
    bench.engine.put_item(bench.may("music"), item, Some(condition)).await
}

#[tokio::test]
async fn a_run_skips_reads_until_it_pauses_or_meets_an_item() {
    for pauses in [true, false] {
        let (bench, clock, reads) = in_a_run().await;
        let reads_of = async |key: &str| {
            let before = reads.0.load(Ordering::Relaxed);
            bench.put(song(key, 2)).await;
            reads.0.load(Ordering::Relaxed) - before
        };
        assert_eq!(reads_of("new").await, 0);
        match pauses {
            true => clock.advance(Duration::from_secs(1)),
            false => assert_eq!(reads_of("7").await, 1),
        }
        assert_eq!(reads_of("newer").await, 1);
    }
}

#[tokio::test]
async fn a_put_in_a_run_sees_the_item_that_exists() {
    let (bench, ..) = in_a_run().await;
    assert_eq!(bench.put(song(7, 2)).await.old.as_deref(), Some(&song(7, 1)));

    let (bench, ..) = in_a_run().await;
    let refused = put_if(&bench, song(7, 2), "attribute_not_exists(pk)").await;
    assert!(matches!(refused, Err(WriteError::Condition(Some(old))) if *old == song(7, 1)));

    let (bench, ..) = in_a_run().await;
    put_if(&bench, song(7, 2), "attribute_exists(pk)").await.expect("it exists");
    assert_eq!(bench.get(item([("pk", text(7))])).await, Some(song(7, 2)));
}

#[tokio::test]
async fn a_put_in_a_run_sees_that_another_process_deleted_the_table() {
    let (bench, ..) = in_a_run().await;
    let other = Bench::over(bench.kv.clone(), 2).await;
    other.engine.delete_table(other.may("music")).await.expect("it is deleted");
    let refused = bench.engine.put_item(bench.may("music"), song("new", 1), None).await;
    assert!(matches!(refused, Err(WriteError::Failure(Failure::NoTable))), "{refused:?}");
}
