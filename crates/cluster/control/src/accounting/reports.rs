//! Operations on reports, and their part in health.

use std::ops::Range;

use reports::{FileFormat, NewReport, Report, ReportError, Reports};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::ErrorKind;
use usage::model::Hour;

use crate::SecretUrl;
use crate::handles::Control;
use crate::health::{Findings, HealthCheck};
use crate::operation::{Operation, OperationError, Progress};
use crate::tenants::TenantsError;

/// Health mentions a gap for a week; the report itself keeps it.
const GAP_NOTED_HOURS: u64 = 7 * 24;
/// A report that works has at most one hour to deliver.
const BEHIND_HOURS: u64 = 3;

/// Tests a sink, and then sends it the usage, costs and load of each closed hour.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AddReport {
    /// The report's name: up to 63 letters, digits, `-` and `_`.
    pub name: String,
    /// `s3://BUCKET/PREFIX` in this cluster, `postgres://USER@HOST/DATABASE`, or a webhook's URL.
    #[schemars(with = "String")]
    pub sink: SecretUrl,
    /// The database's password, or the webhook's bearer token.
    #[schemars(with = "Option<String>")]
    pub secret: Option<SecretUrl>,
    /// For a bucket: `csv`, the default, or `parquet`.
    #[schemars(with = "Option<String>")]
    pub format: Option<FileFormat>,
    /// The name or account id of the bucket's owner; the root tenant by default.
    pub tenant: Option<String>,
    /// The start in UTC, such as `2026-03`, `2026-03-15`, `2026-03-15T08` or `7d`; the open hour by default.
    pub since: Option<String>,
    /// Replaces the sink of a report with this name, which keeps its position unless `since` is set.
    #[serde(default)]
    pub replace: bool,
}

/// Lists the reports.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListReports;

/// Shows a report.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShowReport {
    /// The report's name.
    pub name: String,
}

/// Removes a report. Its sink keeps the delivered rows.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveReport {
    /// The report's name.
    pub name: String,
}

/// A report and its progress. Times are milliseconds since 1970.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ReportInfo {
    /// Its name.
    pub name: String,
    /// The sink's address, without a password or a webhook's path.
    pub sink: String,
    /// The format of a bucket's files.
    #[schemars(with = "Option<String>")]
    pub format: Option<FileFormat>,
    /// The start of the first hour that is not delivered; null until the cluster has closed an hour.
    pub next_hour_ms: Option<u64>,
    /// Closed hours that await delivery.
    pub pending_hours: u64,
    /// Rows delivered.
    pub rows: u64,
    /// The time since which deliveries fail.
    pub failing_since_ms: Option<u64>,
    /// The cause of that failure.
    pub error: Option<String>,
    /// The last hours that left the history before their delivery, as a sentence.
    pub gap: Option<String>,
}

/// An operation on reports failed.
#[derive(Debug, thiserror::Error)]
pub enum ReportsError {
    /// The tenant was not found.
    #[error(transparent)]
    Tenant(#[from] TenantsError),
    /// The report was not found or not changed.
    #[error(transparent)]
    Report(#[from] ReportError),
    /// The store failed.
    #[error(transparent)]
    Kv(#[from] kv::KvError),
}

/// Names the reports that fail, lag or have a recent gap.
pub struct ReportCheck(pub Reports);

impl OperationError for ReportsError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Tenant(error) => error.kind(),
            Self::Report(error) => error.kind(),
            Self::Kv(error) => error.kind(),
        }
    }
}

impl Operation for AddReport {
    const NAME: &'static str = "add_report";
    const PATH_FIELD: &'static str = "name";
    type Reply = ReportInfo;
    type Error = ReportsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        if self.tenant.is_some() && !self.sink.0.trim().starts_with("s3://") {
            let why = "--tenant names the owner of a bucket; a report always covers all tenants";
            return Err(ReportError::Invalid(why).into());
        }
        let new = NewReport {
            owner: control.account_of(self.tenant.as_deref()).await?,
            name: self.name,
            url: self.sink.0,
            credential: self.secret.map(|secret| secret.0),
            format: self.format,
            since: self.since,
            replaces: self.replace,
        };
        let (reports, closed) = control.reports_with_hours().await?;
        Ok(ReportInfo::new(&Box::pin(reports.add(new)).await?, &closed))
    }
}

impl Operation for ListReports {
    const NAME: &'static str = "reports";
    type Reply = Vec<ReportInfo>;
    type Error = ReportsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (reports, closed) = control.reports_with_hours().await?;
        Ok(reports.list().await?.iter().map(|report| ReportInfo::new(report, &closed)).collect())
    }
}

impl Operation for ShowReport {
    const NAME: &'static str = "show_report";
    const PATH_FIELD: &'static str = "name";
    type Reply = ReportInfo;
    type Error = ReportsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (reports, closed) = control.reports_with_hours().await?;
        Ok(ReportInfo::new(&reports.get(&self.name).await?, &closed))
    }
}

impl Operation for RemoveReport {
    const NAME: &'static str = "remove_report";
    const PATH_FIELD: &'static str = "name";
    type Reply = ReportInfo;
    type Error = ReportsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (reports, closed) = control.reports_with_hours().await?;
        Ok(ReportInfo::new(&reports.remove(&self.name).await?, &closed))
    }
}

impl Control {
    /// The cluster's reports.
    pub fn reports(&self) -> Reports {
        Reports {
            cluster: self.store.cluster.clone(),
            kv: self.kv.clone(),
            writer: self.writer.clone(),
            runtime: self.runtime.clone(),
            usage: self.usage.clone(),
            keychain: self.keyring.keychain.clone(),
            gate: self.gate.clone(),
            engine: self.engine.clone(),
            outbound: self.outbound.clone(),
        }
    }

    async fn reports_with_hours(&self) -> Result<(Reports, Range<Hour>), ReportError> {
        Ok((self.reports(), self.usage.closed().await?))
    }
}

impl ReportInfo {
    fn new(report: &Report, closed: &Range<Hour>) -> Self {
        let (name, pending) = (report.name.clone(), report.pending(closed));
        let gap = report.gap.as_ref().map(|gap| {
            let Range { start, end } = gap.hours;
            format!("the report {name} lacks the hours from {start} to {end}, which left the history undelivered")
        });
        Self {
            name,
            sink: report.address.clone(),
            format: report.format(),
            next_hour_ms: report.next.map(|hour| hour.start().0),
            pending_hours: pending.end.0 - pending.start.0,
            rows: report.rows,
            failing_since_ms: report.failure.as_ref().map(|failure| failure.since_ms.0),
            error: report.failure.as_ref().map(|failure| failure.cause.clone()),
            gap,
        }
    }
}

#[async_trait::async_trait]
impl HealthCheck for ReportCheck {
    async fn findings(&self) -> Option<Findings> {
        Some(findings(&self.0.list().await.ok()?, &self.0.usage.closed().await.ok()?))
    }
}

fn findings(reports: &[Report], closed: &Range<Hour>) -> Findings {
    let (mut found, mut pending_max) = (Findings::default(), 0);
    for report in reports {
        let ReportInfo { name, pending_hours, error, gap, .. } = ReportInfo::new(report, closed);
        if let Some(cause) = error {
            found.problems.push(format!(
                "the report {name} fails, and will catch up once its sink works: {cause}"
            ));
        } else if pending_hours >= BEHIND_HOURS {
            found.notes.push(format!("the report {name} has {pending_hours} hours to catch up"));
        }
        if report.gap.as_ref().is_some_and(|gap| closed.end.0 < gap.noticed.0 + GAP_NOTED_HOURS) {
            found.notes.extend(gap);
        }
        pending_max = pending_max.max(pending_hours);
    }
    found.gauges = vec![
        ("undercroft_reports_failing", found.problems.len() as u64),
        ("undercroft_reports_pending_hours", pending_max),
    ];
    found
}
