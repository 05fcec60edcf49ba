//! The engine: its handles, its writer session, and how it starts and stops.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use blobs::digest::Md5Pool;
use blobs::{BlobStore, Topology};
use bucket_keys::{BucketKeys, KeySources};
use erasure::{BlobShape, Geometry};
use futures::StreamExt as _;
use kv::{Key, Kv, SessionInfo};
use net::{DriveState, DriveStatus, ShardTransport};
use object_records::counter::Counter;
use object_records::seal::BucketEncryption;
use placement::{DriveRole, Layout};
use runtime::{Runtime, Throttle, Worker};
use tenancy::metering::GrowthLimit;
use tokio::sync::watch;
use tracing::Instrument as _;
use types::{BatchId, DriveId, SessionId, UnixMillis, UploadId, VersionId};

use crate::archive::RestoreWorker;
use crate::bodies::cache::{CacheMetrics, ObjectCache};
use crate::collect::{self, Collector, Compactor};
use crate::error::Failure;
use crate::expiry::{ExpiryState, LifecycleWorker};
use crate::metadata::bucket_settings::SettingCache;
use crate::metadata::commit::Gates;
use crate::metadata::formats::SeenFormat;
use crate::metadata::layout_guard::LayoutView;
use crate::metadata::new_keys::NewKeyRuns;
use crate::metadata::pending::DoubtQueue;
use crate::metadata::read_horizon::{self, OpenReads};
use crate::metadata::retention_clock::{ClockRecorder, RetentionClock};
use crate::metadata::spans;
use crate::ops::head_start::WriterRuns;
use crate::repair;
use crate::repair::damage::{self, DamageQueue};
use crate::scrub;
use crate::settings::classes::{Classes, Freshness};
use crate::upkeep::recent::ShardJournal;
use crate::upkeep::seal_backlog::BacklogSealer;
use crate::upkeep::{self, UpkeepOptions};

/// What an engine is made of.
pub struct EngineConfig {
    /// Where every record is.
    pub kv: Arc<dyn Kv>,
    /// The way to the drives.
    pub carrier: Arc<dyn ShardTransport>,
    /// Which drives there are. [`Engine::set_layout`] changes it later.
    pub layout: Layout,
    /// How new blobs are cut, unless their storage class says otherwise.
    pub geometry: Geometry,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// The region that buckets report.
    pub region: String,
    /// Who this process is, for people who list writer sessions.
    pub label: String,
    /// Bytes that all bodies under way may hold in memory together.
    pub memory_budget_bytes: usize,
    /// Bytes for the cache of hot stripes; 0 turns it off.
    pub cache_bytes: usize,
    /// What keeps background work from being in the way.
    pub throttle: Arc<Throttle>,
    /// How the background workers behave.
    pub upkeep: UpkeepOptions,
    /// The keys that wrap the keys of buckets.
    pub keys: KeySources,
}

/// Figures of one engine for metrics; counted since its start unless said otherwise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineMetrics {
    /// Current objects, in the whole store, by the last census.
    pub objects: u64,
    /// Their lengths in bytes.
    pub bytes: u64,
    /// Noncurrent objects, by the same census.
    pub noncurrent: u64,
    /// Their lengths in bytes.
    pub noncurrent_bytes: u64,
    /// Delete markers, by the same census.
    pub markers: u64,
    /// Repair tasks that wait now, in the whole store, by the last census; at least 1 when one was filed since.
    pub under_replicated: u64,
    /// How many more drives the most endangered blob bears of those that wait for repair. The outer `None` until the
    /// first census after the start, the inner one when none waits.
    pub smallest_margin: Option<Option<u8>>,
    /// Repair tasks filed by this engine.
    pub repair_tasks: u64,
    /// Reads that had to decode or to go to another copy.
    pub degraded_reads: u64,
    /// Writes that committed with fewer shards than their geometry has, or with a smaller geometry.
    pub degraded_writes: u64,
    /// Batches that were evaluated again because of a conflict.
    pub conflicts: u64,
    /// Commits whose outcome stayed unknown.
    pub unknown_outcomes: u64,
    /// Reads of bodies that are open now.
    pub open_reads: u64,
    /// How long the reads of any machine have held back the collection of all garbage, at least. Holds do not count.
    pub horizon_age: Duration,
    /// Blobs that repair has made whole.
    pub repaired_blobs: u64,
    /// Bytes of shards that repair has written.
    pub repaired_bytes: u64,
    /// Bytes of shards that this process has moved for rebalancing.
    pub moved_bytes: u64,
    /// Blobs of which fewer shards are whole than it takes to read them, as far as this machine's repair knows now.
    pub unrecoverable: u64,
    /// The cache of hot stripes.
    pub cache: CacheMetrics,
}

/// Room that is missing for an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// Drives that have too little.
    pub drives: usize,
    /// Bytes that are missing on the fullest of them.
    pub bytes: u64,
}

/// The counters behind [`EngineMetrics`].
#[derive(Default)]
pub(crate) struct Figures {
    pub(crate) counters: [AtomicU64; Counter::ALL.len()],
    pub(crate) under_replicated: AtomicU64,
    pub(crate) repair_tasks: AtomicU64,
    pub(crate) degraded_reads: AtomicU64,
    pub(crate) degraded_writes: AtomicU64,
    pub(crate) conflicts: AtomicU64,
    pub(crate) unknown_outcomes: AtomicU64,
    pub(crate) repaired_blobs: AtomicU64,
    pub(crate) repaired_bytes: AtomicU64,
    pub(crate) moved_bytes: AtomicU64,
    pub(crate) unrecoverable: AtomicU64,
}

/// The object engine. Cheap to clone; all clones are one engine.
#[derive(Clone)]
pub struct Engine {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) blobs: BlobStore,
    pub(crate) cache: Option<Arc<ObjectCache>>,
    pub(crate) md5: Md5Pool,
    pub(crate) runtime: Runtime,
    pub(crate) reads: Arc<OpenReads>,
    pub(crate) damage: DamageQueue,
    pub(crate) doubts: DoubtQueue,
    pub(crate) journal: parking_lot::Mutex<ShardJournal>,
    pub(crate) gates: Gates,
    pub(crate) layout_view: parking_lot::RwLock<Arc<LayoutView>>,
    pub(crate) retention_clock: RetentionClock,
    pub(crate) new_keys: NewKeyRuns,
    pub(crate) writer_runs: WriterRuns,
    pub(crate) figures: Figures,
    pub(crate) throttle: Arc<Throttle>,
    pub(crate) options: UpkeepOptions,
    pub(crate) upkeep: upkeep::Shared,
    pub(crate) scrub: scrub::Figures,
    pub(crate) collect: collect::Shared,
    pub(crate) carrier: Arc<dyn ShardTransport>,
    pub(crate) classes: Classes,
    pub(crate) encryption: SettingCache<BucketEncryption>,
    pub(crate) snapshots: SettingCache<object_records::snapshot::SnapshotList>,
    pub(crate) switch: crate::sealing::SeenSwitch,
    pub(crate) web: crate::settings::web::WebCaches,
    pub(crate) logging: SettingCache<crate::BucketLogging>,
    pub(crate) rules: crate::settings::feeds::RuleCaches,
    pub(crate) keys: BucketKeys,
    pub(crate) format: SeenFormat,
    pub(crate) expiry: ExpiryState,
    pub(crate) growth_limit: OnceLock<Arc<dyn GrowthLimit>>,
    region: String,
    session: SessionId,
    /// Whether somebody has ended it.
    is_fenced: watch::Sender<bool>,
    sequence: Arc<AtomicU64>,
}

impl Engine {
    /// Opens a writer session and starts.
    ///
    /// # Errors
    /// [`Failure::Kv`] when the session cannot be opened.
    #[runtime::boxed]
    pub async fn start(config: EngineConfig) -> Result<Self, Failure> {
        let EngineConfig { kv, carrier, layout, geometry, runtime, region, label, .. } = config;
        let session = SessionId::new(runtime.entropy.nonzero_u64());
        kv.open_session(session, &label, runtime.clock.now()).await?;
        let revision = kv.revision().await?;
        let reads = Arc::new(OpenReads::new(revision));
        let blobs = BlobStore::new(
            carrier.clone(),
            layout,
            geometry,
            runtime.clone(),
            session,
            config.memory_budget_bytes,
        );
        let void = blobs.void().clone();
        let sequence = Arc::new(AtomicU64::new(1));
        let next = sequence.clone();
        let ids = move || BatchId { session, sequence: next.fetch_add(1, Ordering::Relaxed) };
        let keys =
            BucketKeys::open(kv.clone(), runtime.clone(), Arc::new(ids), config.keys).await?;
        let layout_view = Arc::new(LayoutView::read(&*kv).await?);
        let inner = Inner {
            kv,
            blobs,
            cache: ObjectCache::new(config.cache_bytes, runtime.clock.clone()),
            md5: Md5Pool::new(runtime.clock.clone()),
            runtime,
            reads,
            damage: DamageQueue::default(),
            doubts: DoubtQueue::default(),
            journal: ShardJournal::new(revision).into(),
            gates: Gates::default(),
            layout_view: layout_view.into(),
            retention_clock: RetentionClock::default(),
            new_keys: NewKeyRuns::default(),
            writer_runs: WriterRuns::default(),
            figures: Figures::default(),
            throttle: config.throttle,
            options: config.upkeep,
            upkeep: upkeep::Shared::new(void),
            scrub: scrub::Figures::default(),
            collect: collect::Shared::default(),
            carrier,
            classes: Classes::default(),
            encryption: SettingCache::default(),
            snapshots: SettingCache::default(),
            switch: Default::default(),
            logging: SettingCache::default(),
            web: Default::default(),
            rules: Default::default(),
            keys,
            format: SeenFormat::default(),
            expiry: ExpiryState::default(),
            growth_limit: OnceLock::new(),
            region,
            session,
            is_fenced: watch::Sender::new(false),
            sequence,
        };
        let engine = Self { inner: Arc::new(inner) };
        engine.class_table(Freshness::Newest).await?;
        engine.encrypts_by_default(kv::ReadFloor::default()).await?;
        engine.look_for_settled_refills().await?;
        Ok(engine)
    }

    /// Where no writer session of before is open, no former write counts on drives that were made again since.
    ///
    /// # Errors
    /// Those of the metadata store.
    pub async fn look_for_settled_refills(&self) -> Result<(), Failure> {
        let sessions = self.inner.kv.sessions().await?;
        let is_former = |info: &SessionInfo| info.ended.is_none() && info.id != self.inner.session;
        if !sessions.iter().any(is_former) {
            let statuses = self.drive_statuses().await;
            let statuses: Vec<_> = statuses.iter().map(|(drive, at)| (drive.id, *at)).collect();
            self.inner.upkeep.refills.begin_settled(&statuses);
        }
        Ok(())
    }

    /// Ends the writer session: nothing commits afterwards. When that fails, the session stays open, which
    /// holds collection back and harms nothing else; it is logged.
    #[runtime::boxed]
    pub async fn stop(&self) {
        if let Err(error) = self.inner.kv.end_session(self.inner.session).await {
            tracing::warn!(session = %self.inner.session, %error, "the writer session could not be ended");
        }
    }

    /// Resolves once it was noticed that somebody else has ended the writer session, as is done with those of a process that
    /// seems to be gone. This one can write nothing any more, and what it reads may be collected: it has to start again.
    #[runtime::boxed]
    pub async fn fenced(&self) {
        // The sender lives as long as this engine.
        let _ = runtime::until(&mut self.inner.is_fenced.subscribe(), |is_fenced| *is_fenced).await;
    }

    /// Notes that the writer session has ended.
    pub(crate) fn fence(&self) -> Failure {
        self.inner.is_fenced.send_replace(true);
        Failure::Fenced
    }

    /// Changes which drives there are, and how new blobs are cut whose storage class does not say, for all that begins from now on; what is under way ends
    /// with what it began with. Whether it counts now: a layout of an older epoch than the one that does is refused.
    ///
    /// Repair and rebalancing then bring the copies to where the new layout wants them. A layout that is merely old in
    /// this process costs work and never bytes: a copy on a drive that it does not name is not deleted for that, but
    /// made once more elsewhere, and what cannot be deleted there now is found by the scrub of that drive.
    pub fn set_layout(&self, layout: Layout, geometry: Geometry) -> bool {
        let epoch = layout.epoch;
        let Some(former) = self.inner.blobs.replace_topology(Topology::new(layout, geometry))
        else {
            return false;
        };
        if former.layout.epoch != epoch {
            tracing::info!(epoch, %geometry, "the drives of the cluster have changed");
            // Drives may have gone for good, and what waited for a spare one may have it now.
            self.sweep();
        }
        true
    }

    /// All drives of the cluster, as far as this process knows.
    pub fn layout(&self) -> Layout {
        self.topology().layout.clone()
    }

    /// The layout and the geometry that count now: an operation takes them once, and keeps them to its end.
    pub(crate) fn topology(&self) -> Arc<Topology> {
        self.inner.blobs.topology()
    }

    /// The keys of the buckets.
    pub fn bucket_keys(&self) -> &BucketKeys {
        &self.inner.keys
    }

    /// The writer session.
    pub fn session(&self) -> SessionId {
        self.inner.session
    }

    /// A fresh id for a batch of this engine's session.
    pub fn next_batch_id(&self) -> BatchId {
        let sequence = self.inner.sequence.fetch_add(1, Ordering::Relaxed);
        BatchId { session: self.inner.session, sequence }
    }

    /// What keeps background work from being in the way; requests of clients are its foreground.
    pub fn throttle(&self) -> &Arc<Throttle> {
        &self.inner.throttle
    }

    /// The region that buckets report.
    pub fn region(&self) -> &str {
        &self.inner.region
    }

    /// The background loops of this engine, to be started once: the reporter of the oldest open read, the filer
    /// of repair tasks, and the census of objects and repair tasks.
    pub fn workers(&self) -> Vec<Box<dyn Worker>> {
        vec![
            Box::new(read_horizon::Reporter::new(self.clone())),
            Box::new(damage::Filer::new(self.clone())),
            Box::new(damage::Census::new(self.clone())),
            Box::new(ClockRecorder(self.clone())),
            Box::new(repair::Repairer::new(self.clone())),
            Box::new(repair::Rebalancer::new(self.clone())),
            Box::new(scrub::Scrub::new(self.clone())),
            Box::new(scrub::Sweep::new(self.clone())),
            Box::new(Collector::new(self.clone())),
            Box::new(Compactor::new(self.clone())),
            Box::new(LifecycleWorker::new(self.clone())),
            Box::new(RestoreWorker::new(self.clone())),
            Box::new(BacklogSealer::new(self.clone())),
            Box::new(upkeep::removed_names::NameSweeper::new(self.clone())),
        ]
    }

    /// Every drive of the layout and how it is, in the order of the layout.
    #[runtime::boxed]
    pub async fn drive_statuses(&self) -> Vec<(placement::Drive, DriveStatus)> {
        const AT_ONCE: usize = 32;
        let ask = |drive: placement::Drive| {
            let carrier = self.inner.carrier.clone();
            async move {
                let status = carrier.status(drive.id).await;
                (drive, status)
            }
        };
        let drives = self.topology().layout.drives.clone();
        futures::stream::iter(drives).map(ask).buffered(AT_ONCE).collect().await
    }

    /// What is missing on the drives for a body of `len` bytes that asks for no storage class; `None` when it fits, or too
    /// few drives are there whatever their room.
    #[runtime::boxed]
    pub async fn shortage(&self, len: u64) -> Option<Shortage> {
        let shape = BlobShape { geometry: self.standard_geometry(), len };
        let (wanted, bytes) = (shape.geometry.total(), shape.shard_len());
        let statuses = self.drive_statuses().await;
        let takes = |(drive, status): &&(placement::Drive, DriveStatus)| {
            let is_there = matches!(status.state, DriveState::Up | DriveState::Full);
            is_there && drive.state == DriveRole::Active
        };
        let mut room: Vec<u64> =
            statuses.iter().filter(takes).map(|(_, at)| at.room_bytes).collect();
        room.sort_unstable_by(|a, b| b.cmp(a));
        let least = *room.get(wanted.checked_sub(1)?)?;
        let drives = room.iter().take(wanted).filter(|room| **room < bytes).count();
        (drives > 0).then(|| Shortage { drives, bytes: bytes - least })
    }

    /// How this drive is after a look at its file system that begins now. Takes as long as its disk does.
    #[runtime::boxed]
    pub async fn look_at_drive(&self, drive: DriveId) -> DriveStatus {
        self.inner.carrier.look_now(drive).await
    }

    /// How every drive of the layout is.
    pub(crate) async fn drive_states(&self) -> HashMap<DriveId, DriveState> {
        let statuses = self.drive_statuses().await.into_iter();
        statuses.map(|(drive, status)| (drive.id, status.state)).collect()
    }

    /// How new blobs are cut whose storage class does not say.
    pub fn geometry(&self) -> Geometry {
        self.topology().geometry
    }

    /// Figures for metrics.
    pub fn metrics_snapshot(&self) -> EngineMetrics {
        let figures = &self.inner.figures;
        let smallest_margin = self.inner.upkeep.margins.smallest();
        let waits = u64::from(smallest_margin.flatten().is_some());
        let counter = |which: Counter| figures.counters[which as usize].load(Ordering::Relaxed);
        EngineMetrics {
            objects: counter(Counter::Objects),
            bytes: counter(Counter::Bytes),
            noncurrent: counter(Counter::Noncurrent),
            noncurrent_bytes: counter(Counter::NoncurrentBytes),
            markers: counter(Counter::Markers),
            under_replicated: figures.under_replicated.load(Ordering::Relaxed).max(waits),
            smallest_margin,
            repair_tasks: figures.repair_tasks.load(Ordering::Relaxed),
            degraded_reads: figures.degraded_reads.load(Ordering::Relaxed),
            degraded_writes: figures.degraded_writes.load(Ordering::Relaxed),
            conflicts: figures.conflicts.load(Ordering::Relaxed),
            unknown_outcomes: figures.unknown_outcomes.load(Ordering::Relaxed),
            open_reads: self.inner.reads.count(),
            horizon_age: self.inner.reads.horizon_age(self.inner.runtime.clock.monotonic()),
            repaired_blobs: figures.repaired_blobs.load(Ordering::Relaxed),
            repaired_bytes: figures.repaired_bytes.load(Ordering::Relaxed),
            moved_bytes: figures.moved_bytes.load(Ordering::Relaxed),
            unrecoverable: self.unrecoverable(),
            cache: self.inner.cache.as_ref().map(|cache| cache.metrics()).unwrap_or_default(),
        }
    }

    /// The time for new records. It can lie ahead, so nothing is removed by it.
    pub(crate) fn now(&self) -> UnixMillis {
        self.inner.runtime.clock.timestamp()
    }

    pub(crate) fn new_version(&self) -> VersionId {
        VersionId::new(self.inner.runtime.entropy.u128())
    }

    /// An id for a new upload, greater than those of all uploads that this engine began before, so that the uploads of one
    /// key are listed in the order in which they began: 48 bits of time in ms, 24 of the sequence of commits, 56 random.
    pub(crate) fn new_upload(&self) -> UploadId {
        let time = u128::from(self.now().0) << 80;
        let sequence = u128::from(self.inner.sequence.load(Ordering::Relaxed) & 0xff_ffff) << 56;
        UploadId::new(time | sequence | self.inner.runtime.entropy.u128() >> 72)
    }

    /// Several records at one revision.
    pub(crate) async fn look<const N: usize>(
        &self,
        keys: [Key; N],
    ) -> Result<[Option<kv::Versioned>; N], Failure> {
        self.look_from(keys, kv::ReadFloor::default()).await
    }

    /// The same from a floor, and never older than the revision under which an open read registers.
    pub(crate) async fn look_from<const N: usize>(
        &self,
        keys: [Key; N],
        floor: kv::ReadFloor,
    ) -> Result<[Option<kv::Versioned>; N], Failure> {
        let read = self.inner.kv.multi_get_from(&keys, floor.including(self.inner.reads.begin()));
        let (found, _) = read.instrument(spans::metadata_read()).await?;
        found.try_into().map_err(|_| Failure::Damaged("answer of the metadata store"))
    }
}
