//! A disk that hangs: what is queued for it must not cost anybody else anything.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::common::*;
use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use runtime::disk::{Call, Interposed, Interposer, SimDisk};
use runtime::{Runtime, SimClock, SimEntropy};
use shards::{DriveState, DriveStatus, Frame, OpenError, ShardError, ShardHeader, Store};

/// Lets writes, syncs and reads of files through, or not.
#[derive(Default)]
struct Gate {
    state: Mutex<State>,
    changed: Condvar,
    reads: AtomicU64,
}

#[derive(Default)]
struct State {
    is_shut: bool,
    waiting: usize,
}

impl Gate {
    fn pass(&self) {
        let mut state = self.state.lock();
        state.waiting += 1;
        self.changed.notify_all();
        while state.is_shut {
            self.changed.wait(&mut state);
        }
        state.waiting -= 1;
    }

    fn set_shut(&self, is_shut: bool) {
        self.state.lock().is_shut = is_shut;
        self.changed.notify_all();
    }

    /// Returns when so many calls hang.
    fn wait_for(&self, calls: usize) {
        let mut state = self.state.lock();
        while state.waiting < calls {
            self.changed.wait(&mut state);
        }
    }
}

impl Interposer for Gate {
    fn intercept<T>(
        &self,
        call: Call,
        _: &Path,
        inner: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        if matches!(call, Call::Space | Call::Read | Call::Write | Call::Sync) {
            self.pass();
        }
        if call == Call::Read {
            self.reads.fetch_add(1, Ordering::SeqCst);
        }
        inner()
    }
}

/// Stops only the writes of the checkpoint.
struct CheckpointGate(Arc<Gate>);

impl Interposer for CheckpointGate {
    fn intercept<T>(
        &self,
        call: Call,
        path: &Path,
        inner: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        if call == Call::Write && path == Path::new(CHECKPOINT) {
            self.0.pass();
        }
        inner()
    }
}

fn store() -> (Arc<Store>, Arc<Gate>) {
    let (store, gate, _, _) = timed_store();
    (store, gate)
}

/// Fails the listing of the directory that has the first large shards.
struct Unlistable;

impl Interposer for Unlistable {
    fn intercept<T>(
        &self,
        call: Call,
        path: &Path,
        inner: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        if call == Call::List && Some(path) == large_path(&shard(1, 1, 0)).parent() {
            return Err(io::ErrorKind::Other.into());
        }
        inner()
    }
}

fn timed_store() -> (Arc<Store>, Arc<Gate>, SimDisk, Arc<SimClock>) {
    let (gate, clock) = (Arc::new(Gate::default()), Arc::new(SimClock::default()));
    let sim = sim_drive(64 << 20, 1);
    let disk = Interposed::new(sim.clone(), gate.clone());
    let runtime = Runtime { clock: clock.clone(), entropy: Arc::new(SimEntropy::new(1)) };
    let opened = Store::open(disk, runtime, Path::new(DIR), options());
    (opened.expect("opened"), gate, sim, clock)
}

/// Memory whose owner can be watched.
struct Held(Vec<u8>, #[allow(dead_code, reason = "it is counted")] Arc<()>);

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

async fn put_held(store: &Store, header: ShardHeader, held: Arc<()>) -> Result<(), ShardError> {
    let mut sink = store.create(header)?;
    let bytes = Bytes::from_owner(Held(vec![7; header.payload_len as usize], held));
    sink.write(vec![Frame::seal(&header.id, 0, bytes)]).await?;
    sink.commit().await
}

/// Polls once, and gives up.
async fn give_up<T>(future: impl Future<Output = T>) {
    tokio::select! {
        biased;
        _ = future => panic!("the disk hangs"),
        () = std::future::ready(()) => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn puts_that_were_given_up_do_not_keep_their_memory() {
    let (store, gate) = store();
    gate.set_shut(true);
    let hanging = tokio::spawn({
        let store = store.clone();
        async move { put(&store, &shard(1, 1, 1000)).await }
    });
    gate.wait_for(1);
    let held = Arc::new(());
    for sequence in 10..200 {
        give_up(put_held(&store, shard(1, sequence, 50_000), held.clone())).await;
        assert_eq!(Arc::strong_count(&held), 1, "shard {sequence} is still in memory");
    }
    gate.set_shut(false);
    assert_eq!(hanging.await.expect("no panic"), Ok(()));
    put(&store, &shard(1, 2, 3000)).await.expect("the disk is back");
    assert_eq!(list_all(&store, 100).await, [shard(1, 1, 1000), shard(1, 2, 3000)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_that_were_given_up_are_not_done() {
    let (store, gate) = store();
    let header = shard(1, 1, 3000);
    put(&store, &header).await.expect("committed");
    store.counted().await;
    gate.set_shut(true);
    let hanging = tokio::spawn({
        let store = store.clone();
        async move { store.read(header.id, 0, 1).await }
    });
    gate.wait_for(1);
    for _ in 0..3000 {
        give_up(store.read(header.id, 0, 1)).await;
    }
    let before = gate.reads.load(Ordering::SeqCst);
    gate.set_shut(false);
    assert_eq!(hanging.await.expect("no panic").as_deref(), Ok(&frames(&header)[..]));
    assert_whole(&store, &header).await;
    let reads = gate.reads.load(Ordering::SeqCst) - before;
    assert!(reads < 20, "{reads} reads for nobody");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn figures_are_told_while_the_file_system_hangs() {
    let (store, gate, _, clock) = timed_store();
    store.counted().await;
    gate.set_shut(true);
    clock.advance(Duration::from_secs(1));
    let before = store.status();
    gate.wait_for(1);
    for seconds in 1..=100 {
        clock.advance(Duration::from_secs(1));
        let state = if seconds < 10 { DriveState::Up } else { DriveState::Away };
        assert_eq!(store.status(), DriveStatus { state, ..before });
        assert!(store.create(shard(1, 1, 3000)).is_ok() && !store.is_lost());
    }
    gate.set_shut(false);
    // The drive is away until the thread of the former look has woken.
    while store.status().state == DriveState::Away {
        tokio::task::yield_now().await;
    }
    assert_eq!(store.look_now().await.state, DriveState::Up);
    put(&store, &shard(1, 2, 3000)).await.expect("the disk is back");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_gives_up_and_the_lock_is_kept_until_the_disk_answers() {
    let (store, gate, sim, clock) = timed_store();
    let header = shard(1, 1, 1000);
    gate.set_shut(true);
    let hanging = tokio::spawn({
        let store = store.clone();
        async move { put(&store, &header).await }
    });
    gate.wait_for(1);
    let closing = tokio::spawn({
        let store = store.clone();
        async move { store.close().await }
    });
    while !closing.is_finished() {
        clock.advance(Duration::from_secs(1));
        tokio::task::yield_now().await;
    }
    assert_eq!(store.status().state, DriveState::Away);
    assert!(matches!(open(&sim, 2), Err(OpenError::Locked { .. })));
    drop(store);
    assert!(matches!(open(&sim, 2), Err(OpenError::Locked { .. })));
    gate.set_shut(false);
    assert_eq!(hanging.await.expect("no panic"), Ok(()));
    let store = loop {
        match open(&sim, 2) {
            Err(OpenError::Locked { .. }) => tokio::task::yield_now().await,
            opened => break opened.expect("opened"),
        }
    };
    assert_whole(&store, &header).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_write_of_the_checkpoint_blocks_no_other_commit() {
    let gate = Arc::new(Gate::default());
    let sim = sim_drive(64 << 20, 1);
    let disk = Interposed::new(sim.clone(), Arc::new(CheckpointGate(gate.clone())));
    let store = Store::open(disk, Runtime::simulated(1), Path::new(DIR), options());
    let store = store.expect("opened");
    store.counted().await;
    let [first, second, third] = [1, 2, 3].map(|sequence| shard(1, sequence, 1 << 20));
    gate.set_shut(true);
    let hanging = tokio::spawn({
        let store = store.clone();
        async move { put(&store, &first).await }
    });
    gate.wait_for(1);
    let others = async {
        put(&store, &second).await?;
        put(&store, &third).await?;
        store.delete(second.id).await
    };
    let deleted = tokio::select! {
        deleted = others => Some(deleted),
        () = async { Runtime::real().clock.sleep(Duration::from_secs(60)).await } => None,
    };
    gate.set_shut(false);
    assert_eq!(deleted, Some(Ok(true)));
    assert_eq!(hanging.await.expect("no panic"), Ok(()));
    store.close().await;
    // Only the checkpoint's last entry can give the count of a directory that cannot be listed.
    let disk = Interposed::new(sim, Arc::new(Unlistable));
    let store = Store::open(disk, Runtime::simulated(2), Path::new(DIR), options());
    let store = store.expect("opened");
    store.counted().await;
    assert_eq!(store.status().shards, 2);
}

/// A delete that finds nothing is the last word, also while a commit hangs, and when nobody waits for that any more.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_shard_that_was_deleted_while_it_was_committed_does_not_appear() {
    for is_given_up in [false, true] {
        let (store, gate, sim, _) = timed_store();
        let header = shard(1, 1, 2_000_000);
        let mut sink = store.create(header).expect("begun");
        for chunk in frames(&header).chunks(5) {
            sink.write(chunk.to_vec()).await.expect("accepted");
        }
        gate.set_shut(true);
        // A queued write may reach the gate first, so only a poll proves that the commit has begun.
        let mut commit = Box::pin(sink.commit());
        give_up(&mut commit).await;
        let committing = tokio::spawn(commit);
        gate.wait_for(1);
        if is_given_up {
            committing.abort();
        }
        assert_eq!(store.delete(header.id).await, Ok(false));
        gate.set_shut(false);
        if !is_given_up {
            let outcome = committing.await.expect("no panic");
            assert_eq!(outcome, Err(ShardError::NotFound(header.id)));
        }
        store.close().await;
        drop(store);
        let store = open(&sim, 2).expect("opened");
        assert_eq!(list_all(&store, 10).await, []);
        assert!(leftovers(&sim).is_empty());
        put(&store, &header).await.expect("it can be written again");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drive_is_away_for_as_long_as_its_writes_hang() {
    let (store, gate, _, clock) = timed_store();
    gate.set_shut(true);
    let hanging = tokio::spawn({
        let store = store.clone();
        async move { put_held(&store, shard(1, 1, 1000), Arc::default()).await }
    });
    gate.wait_for(1);
    assert_eq!(store.status().state, DriveState::Up);
    clock.advance(Duration::from_secs(10));
    assert_eq!(store.status().state, DriveState::Away);
    gate.set_shut(false);
    hanging.await.expect("ends").expect("is written");
    assert_eq!(store.status().state, DriveState::Up);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_look_that_hangs_answers_that_the_drive_is_away() {
    let (store, gate, _, clock) = timed_store();
    gate.set_shut(true);
    let looking = tokio::spawn({
        let store = store.clone();
        async move { store.look_now().await }
    });
    gate.wait_for(1);
    while !looking.is_finished() {
        clock.advance(Duration::from_secs(1));
        tokio::task::yield_now().await;
    }
    assert_eq!(looking.await.expect("ends").state, DriveState::Away);
    assert_eq!(store.look_now().await.state, DriveState::Away);
    gate.set_shut(false);
}
