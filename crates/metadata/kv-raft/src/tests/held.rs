//! A replica that is made while much is written: the log keeps what it lacks until it has caught up.

use std::sync::atomic::AtomicU64;

use kv_fjall::record::encode_value;
use tokio::sync::mpsc;

use super::super::transport::{Ask, Chunks, SnapshotMeta, Told, Unreached};
use super::super::types::Vote;
use super::*;

/// Log entries after which a snapshot is taken and the log is purged.
const ENTRIES: u64 = 200;
/// Chunks of the snapshot, about.
const CHUNKS: u64 = 16;

/// Snapshots travel as slowly as it takes so many commits to be made meanwhile.
struct Slow {
    inner: Arc<dyn Transport>,
    committed: Arc<watch::Sender<u64>>,
    /// Snapshots that have arrived whole.
    arrived: Arc<AtomicU64>,
    commits_per_chunk: u64,
}

#[async_trait::async_trait]
impl Transport for Slow {
    async fn ask(
        &self,
        from: Option<ReplicaId>,
        to: (ReplicaId, &ReplicaNode),
        ask: Ask,
    ) -> Result<Told, Unreached> {
        self.inner.ask(from, to, ask).await
    }

    async fn send_snapshot(
        &self,
        from: ReplicaId,
        to: (ReplicaId, &ReplicaNode),
        head: (Vote, SnapshotMeta),
        mut chunks: Chunks,
    ) -> Result<Vote, Unreached> {
        let (slowly, taken) = mpsc::channel(1);
        let (mut committed, each) = (self.committed.subscribe(), self.commits_per_chunk);
        tokio::spawn(async move {
            let mut next = *committed.borrow();
            while let Some(chunk) = chunks.recv().await {
                next += each;
                let _ = runtime::until(&mut committed, |count| *count >= next).await;
                if slowly.send(chunk).await.is_err() {
                    return;
                }
            }
        });
        let sent = self.inner.send_snapshot(from, to, head, taken).await;
        self.arrived.fetch_add(u64::from(sent.is_ok()), Ordering::SeqCst);
        sent
    }
}

/// Writes on until the test stops it, one log entry after the other.
fn write(store: &Arc<Raft>, committed: &Arc<watch::Sender<u64>>) -> watch::Sender<bool> {
    let (end, ended) = watch::channel(false);
    let (store, committed) = (store.clone(), committed.clone());
    tokio::spawn(async move {
        for sequence in 1.. {
            if *ended.borrow() {
                return;
            }
            must(&store, sequence, put(&format!("/written/{}", sequence % 64), &[7; 100])).await;
            committed.send_modify(|count| *count += 1);
        }
    });
    end
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_new_replica_catches_up_with_one_snapshot_while_much_is_written() {
    let mut bed = Bed::steady(3);
    bed.options.snapshot_entries = ENTRIES;
    // Far less than is written while the snapshot travels.
    bed.options.held_bytes = 4 << 10;
    let (committed, arrived) = (Arc::new(watch::Sender::new(0)), Arc::new(AtomicU64::new(0)));
    let local = Arc::new(LocalTransport::default());
    let slow = Slow {
        inner: local.clone(),
        committed: committed.clone(),
        arrived: arrived.clone(),
        commits_per_chunk: 3 * ENTRIES / CHUNKS,
    };
    let paths = Paths { local, transport: Arc::new(slow), lines: None };
    let built = build(bed.options.clone(), Runtime::real(), paths).expect("is built");
    let store = Raft::create_in(built).await.expect("is made");
    let mut import = store.import().await.expect("begins");
    let event = |n: u64| kv::Event {
        key: key(&format!("/imported/{n:06}")),
        value: Some(vec![n as u8; 10_000].into()),
        revision: Revision(n + 1),
    };
    // A chunk has 256 KiB.
    import.apply((0..26 * CHUNKS).map(event).collect()).await.expect("applies");
    import.finish(Revision(26 * CHUNKS), Vec::new()).await.expect("finishes");
    open_session(&store).await;
    settled(&store, 3).await;
    let end = write(&store, &committed);
    until("the logs are purged", async || {
        let replicas = store.shared.open_replicas();
        replicas.iter().all(|replica| replica.log.state().purged.is_some())
    })
    .await;

    // No log begins at the beginning any more, and one replica has to.
    let before = arrived.load(Ordering::SeqCst);
    let leading = leader(&store).expect("leads").drive;
    let number = (0..3).find(|n| bed.place(*n).drive != leading).expect("follows");
    let stored = encode_value(Revision(1), b"something else");
    bed.records(number).tamper(key("/imported/000007").as_bytes(), stored);
    let compared = store.compare_now().await.expect("compares");
    assert_eq!(compared.differed.len(), 1);
    expelled(&store, compared.differed[0]).await;
    settled(&store, 3).await;
    assert_eq!(arrived.load(Ordering::SeqCst) - before, 1, "the first snapshot was enough");
    end.send_replace(true);
    agree(&store, 3).await;
    close(&store).await;
}
