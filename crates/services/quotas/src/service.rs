//! Keeps this machine's copy of the tenants' limits and use, and answers the engines from it.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt as _;
use kv::lease::BatchIds;
use kv::{Kv, KvError};
use parking_lot::{Mutex, RwLock};
use runtime::{Clock, Runtime};
use tenancy::metering::{Growth, GrowthLimit, Quota, QuotaExceeded, RateLimit, Resource};
use types::AccountId;
use usage::{Holding, Usage, UsageError};

use crate::allowance::Allowance;
use crate::record::{self, LimitsError, TenantLimits};

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Within these bounds a pause is this multiple of its round, so that thousands of buckets do not occupy a core.
const PAUSE_FACTOR: u32 = 9;
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const CONCURRENT_READS: usize = 8;

/// Reads what a tenant stores.
#[async_trait::async_trait]
pub trait UseSource: Send + Sync + 'static {
    /// The sum over its buckets and tables, in the units of a quota.
    async fn used_by(&self, tenant: AccountId) -> Result<Growth, UsageError>;
}

#[async_trait::async_trait]
impl UseSource for Usage {
    async fn used_by(&self, tenant: AccountId) -> Result<Growth, UsageError> {
        Ok(counted(&self.holdings(Some(tenant)).await?))
    }
}

/// What `holdings` count against a quota. Items count as bytes, but not as objects.
pub fn counted<'a>(holdings: impl IntoIterator<Item = &'a Holding>) -> Growth {
    let mut sum = Growth::default();
    for holding in holdings {
        let total = holding.total();
        sum.bytes = sum.bytes.saturating_add(total.bytes);
        if matches!(holding.payer.resource, Resource::Bucket(_)) {
            sum.objects = sum.objects.saturating_add(total.count);
        }
    }
    sum
}

type RateSink = Box<dyn Fn(BTreeMap<AccountId, RateLimit>) + Send + Sync>;

/// The limits of all tenants. A server calls [`Self::load`] before it serves, then runs [`Self::follow`].
pub struct TenantQuotas {
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    writer: BatchIds,
    source: Box<dyn UseSource>,
    allowances: Arc<Allowances>,
    rate_sink: OnceLock<RateSink>,
    /// The rates that the sink has. A round holds the lock, so an older round never overwrites a newer one.
    rates: tokio::sync::Mutex<BTreeMap<AccountId, RateLimit>>,
}

/// The part that the engines hold. It has no handle of theirs, which would keep them alive.
struct Allowances {
    clock: Arc<dyn Clock>,
    /// Only the tenants with a quota.
    tenants: RwLock<BTreeMap<AccountId, Mutex<Allowance>>>,
}

impl TenantQuotas {
    /// Reads nothing yet.
    pub fn new(
        kv: Arc<dyn Kv>,
        runtime: Runtime,
        writer: BatchIds,
        source: impl UseSource,
    ) -> Arc<Self> {
        let allowances =
            Arc::new(Allowances { clock: runtime.clock.clone(), tenants: RwLock::default() });
        let (rate_sink, rates) = (OnceLock::new(), tokio::sync::Mutex::default());
        Arc::new(Self {
            kv,
            runtime,
            writer,
            source: Box::new(source),
            allowances,
            rate_sink,
            rates,
        })
    }

    /// The limit for the engines of this machine.
    pub fn growth_limit(&self) -> Arc<dyn GrowthLimit> {
        self.allowances.clone()
    }

    /// Passes all rate limits to `sink` whenever one changes. Only the first call has an effect.
    pub fn send_rates_to(
        &self,
        sink: impl Fn(BTreeMap<AccountId, RateLimit>) + Send + Sync + 'static,
    ) {
        self.rate_sink.get_or_init(|| Box::new(sink));
    }

    /// The stored limits of the tenants that have any.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn list(&self) -> Result<BTreeMap<AccountId, TenantLimits>, KvError> {
        record::read_all(&*self.kv).await
    }

    /// Changes a tenant's limits and returns them. This machine applies them at once, the others in their next round.
    ///
    /// # Errors
    /// [`LimitsError`].
    #[runtime::boxed]
    pub async fn change(
        &self,
        tenant: AccountId,
        change: &(dyn Fn(&mut TenantLimits) + Sync),
    ) -> Result<TenantLimits, LimitsError> {
        let limits = kv::transact(&self.runtime, || async {
            let (limits, batch) = record::plan(&*self.kv, tenant, change).await?;
            let committed = kv::commit_known(&*self.kv, (self.writer)(), batch).await?;
            Ok::<_, LimitsError>(committed.map(|_| limits))
        })
        .await?;
        self.try_refresh().await;
        Ok(limits)
    }

    /// The tenants whose growth this machine restricts because it has no recent reading of their use.
    pub fn stale_tenants(&self) -> Vec<AccountId> {
        let (now, tenants) = (self.runtime.clock.monotonic(), self.allowances.tenants.read());
        let stale = tenants.iter().filter(|(_, allowance)| allowance.lock().is_stale(now));
        stale.map(|(tenant, _)| *tenant).collect()
    }

    /// Waits until this machine knows the limits. A tenant whose use it cannot read may not grow.
    ///
    /// # Errors
    /// When the store fails in a way that a retry cannot help.
    #[runtime::boxed]
    pub async fn load(&self) -> Result<(), KvError> {
        loop {
            match self.refresh().await {
                Err(error) if error.kind().is_retryable() => {
                    tracing::warn!(%error, "the start waits until the quotas can be read");
                    self.runtime.clock.sleep(PAUSE_MIN).await;
                }
                result => return result,
            }
        }
    }

    /// Refreshes limits and use until it is dropped. It is no worker, because pausing it would refuse writes.
    pub async fn follow(self: Arc<Self>) -> std::convert::Infallible {
        let (clock, mut took) = (&self.runtime.clock, Duration::ZERO);
        loop {
            clock.sleep((took * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
            let began_at = clock.monotonic();
            self.try_refresh().await;
            took = clock.monotonic().saturating_sub(began_at);
        }
    }

    /// The next round repeats a failed one, and health reports a lasting failure.
    async fn try_refresh(&self) {
        if let Err(error) = self.refresh().await {
            tracing::debug!(%error, "the quotas were not read");
        }
    }

    async fn refresh(&self) -> Result<(), KvError> {
        let mut sent = self.rates.lock().await;
        let all = runtime::timeout(&*self.runtime.clock, READ_TIMEOUT, self.list()).await;
        let (mut rates, mut quotas) = (BTreeMap::new(), BTreeMap::new());
        for (tenant, TenantLimits { quota, rate }) in all.unwrap_or_else(|| Err(timed_out()))? {
            rates.extend((rate != RateLimit::default()).then_some((tenant, rate)));
            quotas.extend((quota != Quota::default()).then_some((tenant, quota)));
        }
        if let Some(sink) = self.rate_sink.get().filter(|_| *sent != rates) {
            sink(rates.clone());
            *sent = rates;
        }
        self.allowances.tenants.write().retain(|tenant, _| quotas.contains_key(tenant));
        futures::stream::iter(quotas)
            .for_each_concurrent(CONCURRENT_READS, |(tenant, quota)| self.read_use(tenant, quota))
            .await;
        Ok(())
    }

    async fn read_use(&self, tenant: AccountId, quota: Quota) {
        let clock = &*self.runtime.clock;
        let began_at = clock.monotonic();
        let used = runtime::timeout(clock, READ_TIMEOUT, self.source.used_by(tenant)).await;
        let mut tenants = self.allowances.tenants.write();
        let allowance = tenants.entry(tenant).or_default().get_mut();
        allowance.quota = quota;
        match used.unwrap_or_else(|| Err(timed_out().into())) {
            Ok(used) => allowance.record(used, began_at),
            Err(error) => tracing::debug!(%tenant, %error, "a tenant's use was not read"),
        }
    }
}

fn timed_out() -> KvError {
    KvError::Unavailable("the read took too long".to_owned())
}

impl GrowthLimit for Allowances {
    fn check(&self, tenant: AccountId, growth: Growth) -> Result<(), QuotaExceeded> {
        let tenants = self.tenants.read();
        tenants.get(&tenant).map_or(Ok(()), |it| it.lock().check(growth, self.clock.monotonic()))
    }

    fn take(&self, tenant: AccountId, growth: Growth) -> Result<(), QuotaExceeded> {
        let tenants = self.tenants.read();
        tenants.get(&tenant).map_or(Ok(()), |it| it.lock().take(growth, self.clock.monotonic()))
    }

    fn give_back(&self, tenant: AccountId, growth: Growth) {
        if let Some(allowance) = self.tenants.read().get(&tenant) {
            allowance.lock().give_back(growth);
        }
    }
}
