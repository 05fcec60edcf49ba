//! Small shards gather before they wake the thread that writes segments.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use runtime::Runtime;
use runtime::disk::{Call, Interposed, Interposer};
use shards::Store;

use crate::common::*;

#[derive(Default)]
struct SyncCounter(AtomicU64);

impl Interposer for SyncCounter {
    fn intercept<T>(
        &self,
        call: Call,
        _: &Path,
        inner: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        self.0.fetch_add(u64::from(call == Call::Sync), Ordering::SeqCst);
        inner()
    }
}

#[tokio::test]
async fn shards_that_are_ready_together_share_one_sync() {
    let syncs = Arc::new(SyncCounter::default());
    let disk = Interposed::new(sim_drive(64 << 20, 1), syncs.clone());
    let store = Store::open(disk, Runtime::simulated(1), Path::new(DIR), options());
    let store = store.expect("opened");
    let [first, a, b, c] = [1, 2, 3, 4].map(|sequence| shard(1, sequence, 1000));
    put(&store, &first).await.expect("committed");
    let before = syncs.0.load(Ordering::SeqCst);
    tokio::try_join!(put(&store, &a), put(&store, &b), put(&store, &c)).expect("committed");
    assert_eq!(syncs.0.load(Ordering::SeqCst) - before, 1);
    assert_eq!(list_all(&store, 10).await, [first, a, b, c]);
}

#[tokio::test]
async fn closing_writes_the_gathered_shards() {
    let disk = sim_drive(64 << 20, 1);
    let store = open(&disk, 1).expect("opened");
    let header = shard(1, 1, 1000);
    let mut putting = Box::pin(put(&store, &header));
    tokio::select! {
        biased;
        _ = &mut putting => panic!("a small shard yields first"),
        () = std::future::ready(()) => {}
    }
    store.close().await;
    assert_eq!(putting.await, Ok(()));
    disk.crash(1);
    assert_whole(&open(&disk, 2).expect("opened"), &header).await;
}
