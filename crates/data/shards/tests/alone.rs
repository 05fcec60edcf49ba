//! A store without threads: its callers do all work, and equal calls have equal effects on the disk.

use crate::common::*;
use runtime::disk::SimDisk;
use shards::{ScrubBudget, StoreOptions};

/// A life with everything in it; how many calls on the disk it took.
async fn live(disk: &SimDisk) -> u64 {
    let options = StoreOptions { read_threads: 0, write_threads: 0, ..options() };
    let store = open_with(disk, 1, options.clone()).expect("opened");
    let mut model = Model::default();
    for number in 1..=120 {
        let header = shard(1, number, if number % 40 == 0 { 1_500_000 } else { 900 * number });
        model.after_put(header, &put(&store, &header).await);
        if number % 4 != 0 {
            let deleted = store.delete(header.id).await;
            model.after_delete(header.id, &deleted);
        }
    }
    while store.compact(50_000).await.expect("compacted").more {}
    let budget = ScrubBudget { bytes: u64::MAX, shards: usize::MAX };
    let slice = store.scrub(None, budget).await.expect("scrubbed");
    assert!(slice.seen.iter().all(|seen| seen.is_whole()));
    model.check(&store).await;
    store.close().await;
    let store = open_with(disk, 1, options).expect("opened again");
    model.check(&store).await;
    disk.calls()
}

#[tokio::test]
async fn callers_do_all_work_in_one_order() {
    let calls = live(&sim_drive(64 << 20, 1)).await;
    for _ in 0..3 {
        assert_eq!(live(&sim_drive(64 << 20, 1)).await, calls);
    }
}
