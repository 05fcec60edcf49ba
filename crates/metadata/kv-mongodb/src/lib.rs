//! The sliced engine over the operator's MongoDB: a sharded cluster, or one replica set.
//!
//! All of a store is one collection ([`rows`]). Each of the [`Slices`] is a range of it, which [`zones`] keeps on one shard.
//!
//! **Writing.** A turn is one transaction that first writes the heads of its slices ([`lock`]), and then evaluates a group
//! of batches as every engine does ([`turn`]). MongoDB notices only conflicts of writes, so this first write is what makes
//! guards hold. Each shard has its own *lane* of turns, so groups stay large and shards work side by side. Revisions of two
//! slices have an order only [on request](Batch::is_ordered).
//!
//! **Reading.** A router's snapshots may lack acknowledged writes. So each read first asks the shards concerned for their
//! time, and then reads at it ([`rounds`]). Watchers read the engine's own log ([`watch`]), because change streams wait for
//! idle shards.
//!
//! **Failure.** Calls wait for a shard up to [`MongoOptions::deadline`], outside of the lanes, so other slices go on.
//! Only their ordered batches fail too: a shard that this process cannot reach may still commit for others, so no revision
//! is known to lie above its heads.

mod import;
mod lock;
mod rounds;
mod rows;
mod scan;
mod setup;
mod shards;
mod shared;
#[cfg(test)]
mod tests;
mod turn;
mod url;
mod watch;
mod wire;
mod zones;

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use kv::engine::queue::Bounds;
use kv::engine::remote::{Front, FrontOptions};
use kv::{
    Batch, Direction, Import, Key, KeyRange, Kv, KvError, KvStatus, Outcome, Page, Reader,
    SessionInfo, ShardStatus, Slices, Versioned, Watcher,
};
use runtime::Runtime;
use types::{BatchId, Revision, SessionId, UnixMillis};

use scan::Snapshot;
use shards::Places;
use shared::{LANES, Shared};
use wire::View;

/// What may wait in one lane. The largest batch and its repetition must leave room for others.
const QUEUE: Bounds = Bounds { requests: 4096, bytes: 3 * types::limits::KV_BATCH_MAX_BYTES };
/// MongoDB keeps its history for this long by default.
const SNAPSHOT_LIFE: Duration = Duration::from_secs(300);

/// How a [`Mongo`] is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MongoOptions {
    /// How long a call waits for a shard that is away.
    pub deadline: Duration,
    /// Each slice keeps at least so many bytes of changes for watchers, and at most about twice as many.
    pub log_bytes: u64,
    /// Whether this process spreads the slices over the shards.
    pub spreads: bool,
}

impl Default for MongoOptions {
    fn default() -> Self {
        Self { deadline: Duration::from_secs(10), log_bytes: 4 << 20, spreads: true }
    }
}

/// The engine. Dropping it ends its tasks.
pub struct Mongo {
    shared: Arc<Shared>,
    lanes: Vec<Arc<Front<Shared>>>,
}

impl Mongo {
    /// Opens the store at `mongodb://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE`, and makes it if there is none.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when the server cannot be reached or is not fit. The message never holds the password.
    pub fn open(
        url: &str,
        runtime: Runtime,
        options: MongoOptions,
    ) -> BoxFuture<'_, Result<Arc<Self>, KvError>> {
        Box::pin(async move {
            let wire = url::connect(url, options.deadline).await?;
            let front = FrontOptions { queue: QUEUE, deadline: options.deadline };
            let shared = Arc::new(Shared::new(wire, runtime.clone(), options));
            shared.prepare().await?;
            tokio::spawn(shared.clone().follow_shards());
            let lanes =
                (0..LANES).map(|_| Front::start(shared.clone(), runtime.clone(), front)).collect();
            Ok(Arc::new(Self { shared, lanes }))
        })
    }

    /// The lane of these slices, once their shards answer.
    async fn lane(&self, slices: Slices) -> Result<&Front<Shared>, KvError> {
        self.shared.await_present(slices).await?;
        Ok(&self.lanes[self.shared.lane(slices)])
    }

    fn shut(&self) {
        self.lanes.iter().for_each(|lane| lane.shut());
    }
}

impl Drop for Mongo {
    fn drop(&mut self) {
        self.shut();
        self.shared.closed.send_replace(true);
    }
}

#[async_trait::async_trait]
impl Kv for Mongo {
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        Ok(self.multi_get(std::slice::from_ref(key)).await?.pop().flatten())
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.shared.records(keys).await
    }

    async fn scan(&self, range: &KeyRange, limit: usize, way: Direction) -> Result<Page, KvError> {
        let time = self.shared.fresh(Slices::of_range(range)).await?.time;
        self.shared.scan(range, limit, way, time).await
    }

    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError> {
        Snapshot::open(&self.shared, self.shared.present(), SNAPSHOT_LIFE).await
    }

    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn Reader>, KvError> {
        Snapshot::open(&self.shared, Slices::ALL, life).await
    }

    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        if self.revision().await? > Revision(0) || !self.sessions().await?.is_empty() {
            return Err(import::written());
        }
        import::begin(&self.shared).await
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        let lane = self.lane(Slices::of_batch(&batch)).await?;
        if batch.is_ordered {
            // A turn begins above every head that its process has seen, so one round over all heads gives the order. The
            // round locks nothing, and concurrent batches share it.
            self.shared.fresh(Slices::ALL).await?;
        }
        lane.commit(id, batch).await
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError> {
        watch::open(&self.shared, prefix, after).await
    }

    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        self.lane(Slices::ALL).await?.open_session(id, label, now).await
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        self.lane(Slices::CONTROL).await?.report_oldest_read(id, oldest).await
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        self.lane(Slices::ALL).await?.end_session(id).await
    }

    /// While a shard is away, [`SessionInfo::last_sequence`] lacks the batches of its slices.
    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        let (shared, all) = (&self.shared, rows::all_sessions());
        let fresh = shared.fresh(shared.present().and(Slices::CONTROL)).await?;
        let found = shared
            .repeatedly(Slices::CONTROL, || shared.wire.all_in(&all, View::At(fresh.time)))
            .await?;
        found.iter().map(|row| Ok(row.session(fresh.heads.values())?.info)).collect()
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        self.shared.settle(Slices::ALL, true).await
    }

    async fn settled(&self, of: Slices) -> Result<Revision, KvError> {
        self.shared.settle(of, false).await
    }

    fn is_sliced(&self) -> bool {
        true
    }

    fn shards(&self) -> Vec<ShardStatus> {
        self.shared.places.borrow().shards.clone()
    }

    async fn status(&self) -> Result<KvStatus, KvError> {
        self.shared.check()?;
        let Places { shards, damage, not_spread, .. } = self.shared.places.borrow().clone();
        if let Some(why) = damage {
            return Err(KvError::Corrupt(why));
        }
        let mut troubles: Vec<String> = shards.iter().filter_map(shards::complaint).collect();
        if self.shared.present() == Slices::default() {
            return Err(KvError::Unavailable(troubles.join("; ")));
        }
        let figures = self.lanes.iter().map(|lane| lane.figures());
        let (commits, syncs) = figures.fold((0, 0), |sum, lane| (sum.0 + lane.0, sum.1 + lane.1));
        let findings = self.shared.findings.lock().clone();
        troubles.extend(not_spread);
        troubles.extend(findings.write_refusal.clone());
        if troubles.is_empty() {
            troubles.extend(self.lanes.iter().find_map(|lane| lane.recent_failure()));
        }
        Ok(KvStatus {
            engine: "mongodb",
            replicas: 1,
            disk_bytes: shards.iter().map(|shard| shard.disk_bytes).sum(),
            commits,
            syncs,
            members: Vec::new(),
            trouble: Some(troubles.join("; ")).filter(|all| !all.is_empty()),
            refuses_writes: findings.write_refusal.is_some(),
            warnings: findings.warnings,
        })
    }

    async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        self.shut();
        let ended = join_all(self.lanes.iter().map(|lane| lane.close(deadline))).await;
        self.shared.closed.send_replace(true);
        ended.into_iter().collect()
    }
}
