//! The handle of the service, and its reads.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kv::lease::BatchIds;
use kv::{Batch, Kv, KvError, control};
use parking_lot::Mutex;
use runtime::{Clock, Runtime, Worker};
use tenancy::metering::RequestMeter;
use types::{AccountId, ErrorKind, NodeId, Revision};

use crate::calendar::InvalidPeriod;
use crate::close::CloseWorker;
use crate::flush::{FlushWorker, Outbox};
use crate::inventory::Inventory;
use crate::meter::{Counts, Meter};
use crate::model::{HOUR_MS, Holding, Hour, MachineLoad, Tags, UsageRow};
use crate::monitor::{BucketCache, StallWatch};
use crate::records::{Part, Watermark};
use crate::replay::Replay;

/// A crash loses the requests that its machine has counted in this time.
const FLUSH_INTERVAL: Duration = Duration::from_secs(10);
const ROWS_MAX: usize = 500_000;

/// Counts requests, and reads the usage of the whole cluster.
#[derive(Clone)]
pub struct Usage(pub(crate) Arc<Shared>);

/// The parts of a [`Usage`].
pub struct UsageConfig {
    /// The cluster's records.
    pub kv: Arc<dyn Kv>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// Batch ids of this process.
    pub writer: BatchIds,
    /// The buckets and tables.
    pub inventory: Arc<dyn Inventory>,
    /// This machine.
    pub machine: Arc<dyn MachineProbe>,
    /// A shorter hour for tests, the same on all machines. The calendar then runs ahead of the clock.
    pub hour_length: Option<Duration>,
}

/// Measures the load of this machine.
#[async_trait::async_trait]
pub trait MachineProbe: Send + Sync + 'static {
    /// See [`MachineLoad::node`].
    fn node(&self) -> Option<NodeId>;

    /// Processor time since the server started.
    async fn cpu_ms(&self) -> u64;

    /// The used and the total raw bytes of its drives.
    async fn space(&self) -> (u64, u64);
}

/// A read of usage failed.
#[derive(Debug, thiserror::Error)]
pub enum UsageError {
    /// The metadata store failed.
    #[error(transparent)]
    Kv(#[from] KvError),
    /// The counters of buckets cannot be read.
    #[error(transparent)]
    Objects(#[from] objects::Failure),
    /// The period is malformed.
    #[error(transparent)]
    Period(#[from] InvalidPeriod),
    /// The reply would exceed this number of rows.
    #[error("the reply would have more than {0} rows: ask for a shorter period or longer steps")]
    TooManyRows(usize),
    /// A filter matches nothing.
    #[error("there is no {kind} {name:?}, and the period has no usage of one")]
    NoResource {
        /// `bucket` or `table`.
        kind: &'static str,
        /// The filter's text.
        name: String,
    },
}

impl UsageError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Kv(error) => error.kind(),
            Self::Objects(error) => error.kind(),
            Self::Period(_) | Self::TooManyRows(_) => ErrorKind::Invalid,
            Self::NoResource { .. } => ErrorKind::NotFound,
        }
    }
}

pub(crate) struct Shared {
    pub(crate) config: UsageConfig,
    /// Names the pages of this process.
    pub(crate) process: u64,
    pub(crate) meter: Arc<Meter>,
    pub(crate) outbox: tokio::sync::Mutex<Outbox>,
    /// The traffic since the start, for metrics.
    pub(crate) served: Mutex<Counts>,
    pub(crate) buckets: tokio::sync::Mutex<BucketCache>,
    pub(crate) watch: Mutex<StallWatch>,
    pub(crate) last_mark: Mutex<Option<Watermark>>,
}

impl Usage {
    /// Reads and writes nothing until [`Self::workers`] run.
    pub fn new(config: UsageConfig) -> Self {
        Self(Arc::new(Shared {
            process: config.runtime.entropy.nonzero_u64(),
            meter: Arc::default(),
            outbox: Default::default(),
            served: Mutex::default(),
            buckets: Default::default(),
            watch: Mutex::new(StallWatch::new(config.runtime.clock.monotonic())),
            last_mark: Mutex::default(),
            config,
        }))
    }

    /// The receiver of this machine's requests.
    pub fn meter(&self) -> Arc<dyn RequestMeter> {
        self.0.meter.clone()
    }

    /// The worker that flushes, and the one that closes hours.
    pub fn workers(&self) -> [Box<dyn Worker>; 2] {
        [Box::new(FlushWorker(self.clone())), Box::new(CloseWorker::new(self.clone()))]
    }

    /// The current hour. A clock that goes back does not take it into the closed hours.
    pub fn now(&self) -> Hour {
        let open = self.0.last_mark.lock().map(|mark| mark.open);
        self.clock_hour().max(open.unwrap_or_default())
    }

    /// One hour, except in tests.
    pub fn hour_length(&self) -> Duration {
        self.0.config.hour_length.unwrap_or(Duration::from_millis(HOUR_MS))
    }

    /// What the buckets and tables of one or all tenants store now.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn holdings(&self, tenant: Option<AccountId>) -> Result<Vec<Holding>, UsageError> {
        self.0.config.inventory.holdings(tenant).await
    }

    /// [`Self::holdings`] with the current tags of buckets.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn tagged_holdings(
        &self,
        tenant: Option<AccountId>,
    ) -> Result<Vec<(Holding, Tags)>, UsageError> {
        self.0.config.inventory.tagged_holdings(tenant).await
    }

    /// The hours of the history, which never change. Empty before the first close.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn closed(&self) -> Result<Range<Hour>, UsageError> {
        let mark = self.mark_or_empty().await?;
        Ok(mark.first..mark.closed)
    }

    /// A row for each closed hour of `range` and each resource with storage or traffic, by hour and payer.
    ///
    /// # Errors
    /// Those of the store, and [`UsageError::TooManyRows`] if `range` has several hours.
    #[runtime::boxed]
    pub async fn hours(
        &self,
        range: Range<Hour>,
        tenant: Option<AccountId>,
    ) -> Result<Vec<UsageRow>, UsageError> {
        let mark = self.mark_or_empty().await?;
        let (range, mut rows) = (mark.closed_of(&range), Vec::new());
        let mut replay = Replay::starting(self.kv(), mark, tenant, range.start).await?;
        for hour in (range.start.0..range.end.0).map(Hour) {
            if rows.len() > ROWS_MAX {
                return Err(UsageError::TooManyRows(ROWS_MAX));
            }
            replay.advance(hour.next()).await?;
            rows.extend(replay.rows(&(hour..hour.next())));
            replay.reset();
        }
        Ok(rows)
    }

    /// A row for each resource, by payer: the closed hours of `range`, and the flushed traffic of its open hour.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn totals(
        &self,
        range: Range<Hour>,
        tenant: Option<AccountId>,
    ) -> Result<Vec<UsageRow>, UsageError> {
        self.totals_at(self.mark_or_empty().await?, &range, tenant).await
    }

    /// The loads in the closed hours of `range`, by hour and machine.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn machines(&self, range: Range<Hour>) -> Result<Vec<MachineLoad>, UsageError> {
        let (range, mut loads) = (self.mark_or_empty().await?.closed_of(&range), Vec::new());
        Part::Load.read(self.kv(), range, &mut |_, page| loads.extend(page.loads)).await?;
        Ok(loads)
    }

    /// The names of the tenants that exist and have one.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn tenant_names(&self) -> Result<BTreeMap<AccountId, String>, UsageError> {
        let accounts = tenancy::account::list(self.kv()).await?.into_iter();
        Ok(accounts.filter_map(|account| Some((account.id, account.name?.to_string()))).collect())
    }

    pub(crate) async fn totals_at(
        &self,
        mark: Watermark,
        range: &Range<Hour>,
        tenant: Option<AccountId>,
    ) -> Result<Vec<UsageRow>, UsageError> {
        let mut replay = Replay::starting(self.kv(), mark, tenant, range.start).await?;
        replay.advance(range.end).await?;
        replay.add_open(range).await?;
        Ok(replay.rows(range))
    }

    pub(crate) fn kv(&self) -> &dyn Kv {
        &*self.0.config.kv
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.0.config.runtime.clock
    }

    pub(crate) fn interval(&self) -> Duration {
        FLUSH_INTERVAL.min(self.hour_length() / 4)
    }

    /// The hour by this machine's clock, as far as that is certain.
    pub(crate) fn clock_hour(&self) -> Hour {
        let (time, mark) = (self.clock().certain(), *self.0.last_mark.lock());
        let Some((length, mark)) = self.0.config.hour_length.zip(mark) else {
            return Hour::of(time);
        };
        let length_ms = u64::try_from(length.as_millis()).unwrap_or(HOUR_MS).max(1);
        Hour(Hour::of(mark.began_ms).0 + time.0.saturating_sub(mark.began_ms.0) / length_ms)
    }

    pub(crate) async fn mark_or_empty(&self) -> Result<Watermark, KvError> {
        let found = self.read_mark().await?;
        Ok(found.map_or_else(|| Watermark::new(self.clock().certain()), |(mark, _)| mark))
    }

    /// Reads the watermark, or creates it. `None` until the cluster uses format 3.
    pub(crate) async fn begin(&self) -> Result<Option<(Watermark, Revision)>, KvError> {
        let found = self.read_mark().await?;
        if found.is_some() || !tenancy::formats::is_format_3(self.kv()).await? {
            return Ok(found);
        }
        let mut batch = Batch::default();
        control::put(&mut batch, Watermark::key()?, None, &Watermark::new(self.clock().certain()))?;
        self.commit(batch).await?;
        self.read_mark().await
    }

    pub(crate) async fn commit(&self, batch: Batch) -> Result<Option<Revision>, KvError> {
        kv::commit_known(self.kv(), (self.0.config.writer)(), batch).await
    }

    async fn read_mark(&self) -> Result<Option<(Watermark, Revision)>, KvError> {
        let found = control::read::<Watermark>(self.kv(), &Watermark::key()?).await?;
        *self.0.last_mark.lock() = found.map(|(mark, _)| mark);
        Ok(found)
    }
}
