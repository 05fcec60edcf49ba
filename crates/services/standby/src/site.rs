//! This process's handle of its site: the records, the parts' modes and the newest report.

use std::sync::Arc;
use std::time::Duration;

use kv::lease::BatchIds;
use kv::{Batch, Kv, KvError};
use parking_lot::Mutex;
use runtime::Runtime;
use tenancy::audit::ChangeEvent;
use tenancy::site::SiteRecord;
use tenancy::{Gate, Keychain, RequestContext};
use types::ClusterId;

use crate::error::SiteError;
use crate::line::SiteTransport;
use crate::part::{PartError, PartMode, SitePart};
use crate::records::{self, PairReading};
use crate::report::LossReport;
use crate::roles::SiteStanding;
use crate::serials::SerialQueue;

/// The most by which the wall clocks of one site's machines are taken to differ.
const CLOCK_MARGIN: Duration = Duration::from_secs(1);
/// A report in memory that is younger than this spares the read of the stored one.
const FRESH_MS: u64 = 2000;

/// The handles of a [`LocalSite`].
pub struct SiteConfig {
    /// The cluster's records.
    pub kv: Arc<dyn Kv>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// Batch ids of this process.
    pub writer: BatchIds,
    /// Seals the pair's secret.
    pub keychain: Keychain,
    /// Has the region, the audit log and the hold on writes.
    pub gate: Gate,
    /// This cluster.
    pub cluster: ClusterId,
    /// The S3 address of this process, if it has one.
    pub own_url: Option<String>,
    /// Whether other machines may need the leader's report, which it then stores more often.
    pub has_peers: bool,
    /// The tenants come first: their mark makes the gate refuse.
    pub parts: Vec<Arc<dyn SitePart>>,
    /// Carries calls to the other site.
    pub transport: Arc<dyn SiteTransport>,
    /// Makes this process's [`SiteWorker`](crate::SiteWorker) take its next step at once.
    pub wake: Box<dyn Fn() + Send + Sync>,
}

/// This site, paired or not. Clones share their state.
#[derive(Clone)]
pub struct LocalSite {
    pub(crate) config: Arc<SiteConfig>,
    pub(crate) serial_queue: Arc<SerialQueue>,
    newest: Arc<Mutex<Option<HeldReport>>>,
}

#[derive(Clone)]
struct HeldReport {
    report: LossReport,
    /// On the monotonic clock.
    made_at: Duration,
}

impl LocalSite {
    /// Reads nothing yet.
    pub fn new(config: SiteConfig) -> Self {
        Self { config: Arc::new(config), serial_queue: Arc::default(), newest: Arc::default() }
    }

    pub(crate) fn monotonic(&self) -> Duration {
        self.config.runtime.clock.monotonic()
    }

    pub(crate) fn since(&self, then: Duration) -> Duration {
        self.monotonic().saturating_sub(then)
    }

    pub(crate) async fn sleep(&self, time: Duration) {
        self.config.runtime.clock.sleep(time).await;
    }

    pub(crate) async fn read(&self) -> Result<Option<PairReading>, KvError> {
        records::read(&*self.config.kv).await
    }

    pub(crate) async fn read_paired(&self) -> Result<PairReading, SiteError> {
        self.read().await?.ok_or(SiteError::NotPaired)
    }

    /// Returns `false` after a conflict.
    pub(crate) async fn commit(&self, batch: Batch) -> Result<bool, KvError> {
        Ok(kv::commit_known(&*self.config.kv, (self.config.writer)(), batch).await?.is_some())
    }

    /// Replaces the standing of `pair`, unless that has changed since it was read.
    pub(crate) async fn advance(
        &self,
        pair: &PairReading,
        next: &SiteStanding,
    ) -> Result<bool, KvError> {
        let is_done = self.commit(records::write(Some(pair), &pair.site, next)?).await?;
        let former = &pair.standing;
        if is_done && next.state.is_leaving {
            self.audit(&pair.site, "leaving", next.epoch);
        } else if is_done && (former.role != next.role || former.epoch != next.epoch) {
            self.audit(&pair.site, crate::status::role_name(next.role), next.epoch);
        }
        Ok(is_done)
    }

    /// Writes a change of role to the log and the audit log.
    pub(crate) fn audit(&self, site: &SiteRecord, role: &str, epoch: u64) {
        tracing::info!(role, epoch, other = site.other_url, "this site's role has changed");
        self.config.gate.report_change(&ChangeEvent {
            operator: "site",
            operation: "change_site_role",
            target: &format!("role={role:?} epoch={epoch} url={:?}", site.other_url),
            context: &RequestContext::at(self.config.runtime.clock.now()),
            error: None,
        });
    }

    /// Puts all parts into `mode`.
    pub(crate) async fn set_modes(
        &self,
        mode: PartMode,
        site: &SiteRecord,
    ) -> Result<(), PartError> {
        let named = |part: &Arc<dyn SitePart>, error: PartError| {
            PartError::new(error.kind, format!("{}: {error}", part.name()))
        };
        if matches!(mode, PartMode::Leading | PartMode::Alone) {
            // The gate opens last.
            for part in self.config.parts.iter().rev() {
                part.set_mode(mode, site).await.map_err(|error| named(part, error))?;
            }
            return Ok(());
        }
        // A part that fails must not leave the others open.
        let mut outcome = Ok(());
        for part in &self.config.parts {
            outcome = outcome.and(part.set_mode(mode, site).await.map_err(|it| named(part, it)));
        }
        outcome
    }

    /// Puts the parts into the mode of `pair`, and records that. Returns `false` if the records have changed meanwhile.
    pub(crate) async fn settle(
        &self,
        pair: &PairReading,
        mode: PartMode,
    ) -> Result<bool, PartError> {
        self.set_modes(mode, &pair.site).await?;
        let Some(next) = pair.standing.settled() else {
            let is_done = self.commit(records::remove(pair)?).await?;
            if is_done {
                self.audit(&pair.site, "unpaired", pair.site.epoch);
            }
            return Ok(is_done);
        };
        Ok(self.advance(pair, &next).await?)
    }

    /// The newest report that this machine can have without the other site, aged until now.
    pub(crate) async fn report(&self, pair: &PairReading) -> Result<LossReport, KvError> {
        let is_current = |it: &LossReport| it.pair == pair.site.pair && it.copy == pair.site.copy;
        let held = self.newest.lock().clone().filter(|held| is_current(&held.report));
        let aged = || held.clone().map(|held| held.report.aged(self.since(held.made_at)));
        if let Some(fresh) = aged().filter(|report| report.age_ms < FRESH_MS) {
            return Ok(fresh);
        }
        let stored = self.stored_report().await?;
        let held = aged();
        let newest = held.into_iter().chain(stored.filter(is_current)).min_by_key(|it| it.age_ms);
        let names = self.config.parts.iter().map(|part| part.name());
        Ok(newest.unwrap_or_else(|| LossReport::blank(&pair.site.pair, pair.site.copy, names)))
    }

    /// `None` also if the report seems to come from the future, because its age is then unknown.
    async fn stored_report(&self) -> Result<Option<LossReport>, KvError> {
        let Some(stored) = records::read_report(&*self.config.kv).await? else { return Ok(None) };
        let latest = Duration::from_millis(self.config.runtime.clock.now().0) + CLOCK_MARGIN;
        let age = latest.checked_sub(Duration::from_millis(stored.written_at_ms.0));
        Ok(age.map(|age| stored.report.aged(age)))
    }

    /// Keeps `report`, whose ages held at `made_at`.
    pub(crate) fn hold_report(&self, report: LossReport, made_at: Duration) {
        *self.newest.lock() = Some(HeldReport { report, made_at });
    }
}
