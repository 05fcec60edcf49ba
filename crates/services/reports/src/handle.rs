//! Adds, lists and removes reports.

use std::ops::Range;
use std::sync::Arc;

use kv::control::{self, FORMAT_VERSION};
use kv::lease::BatchIds;
use kv::{Batch, Kv, KvError, Write, commit_known, transact};
use objects::Engine;
use outbound::OutboundClient;
use runtime::Runtime;
use tenancy::site::{RecordOwner, admit_change};
use tenancy::{Gate, Keychain};
use types::{AccountId, Revision};
use usage::model::Hour;
use usage::{Usage, UsageError, parse_period};

use crate::error::{ReportError, SinkError};
use crate::record::{FileFormat, Report, SinkKind, SinkSecret};
use crate::sinks::{self, OpenSink};

/// Each report may hold the rows of one hour in memory.
const REPORTS_MAX: usize = 16;
const NAME_MAX_BYTES: usize = 63;
const SECRET_MAX_BYTES: usize = 8 * 1024;

/// The reports of a cluster.
#[derive(Clone)]
pub struct Reports {
    /// The cluster's id.
    pub cluster: String,
    /// The cluster's records.
    pub kv: Arc<dyn Kv>,
    /// Batch ids of this process.
    pub writer: BatchIds,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// The source of the rows.
    pub usage: Usage,
    /// Seals the sinks' secrets.
    pub keychain: Keychain,
    /// Decides on writes to buckets.
    pub gate: Gate,
    /// Stores the files.
    pub engine: Engine,
    /// Reaches webhooks and databases.
    pub outbound: OutboundClient,
}

/// An operator's request for a report. It has secrets, and so no `Debug` form.
pub struct NewReport {
    /// Letters, digits, `-` and `_`.
    pub name: String,
    /// `s3://BUCKET/PREFIX`, `postgres://…` or `https://…`.
    pub url: String,
    /// A webhook's bearer token, or PostgreSQL's password.
    pub credential: Option<String>,
    /// For a bucket.
    pub format: Option<FileFormat>,
    /// The tenant that must own a bucket.
    pub owner: AccountId,
    /// The period with which it begins, for [`parse_period`]; by default the open hour.
    pub since: Option<String>,
    /// Replaces a report of this name, and keeps its cursor unless `since` is set.
    pub replaces: bool,
}

impl Reports {
    /// Tests the sink, then stores the report.
    ///
    /// # Errors
    /// [`ReportError`].
    #[runtime::boxed]
    pub async fn add(&self, new: NewReport) -> Result<Report, ReportError> {
        let now = self.usage.now();
        let period = new.since.as_deref().map(|text| parse_period(text, now)).transpose();
        let since = period.map_err(UsageError::from)?.map(|hours| hours.start);
        if since.is_some_and(|since| since > now) {
            return Err(ReportError::Invalid("--since is in the future; it counts in UTC"));
        }
        if new.url.len() + new.credential.as_ref().map_or(0, String::len) > SECRET_MAX_BYTES {
            return Err(ReportError::Invalid("a sink's URL and secret may have 8 KiB together"));
        }
        if !tenancy::formats::is_format_3(&*self.kv).await? {
            return Err(ReportError::NotFinalized);
        }
        self.replaced_by(&new).await?;
        let credential = new.credential.as_ref().map(|it| it.trim_matches(['\r', '\n']).to_owned());
        let secret = SinkSecret { url: new.url.trim().to_owned(), credential };
        let (sink, address) = sinks::identify(&*self.kv, &secret, new.format, new.owner).await?;
        let report = Report {
            v: FORMAT_VERSION,
            name: new.name.clone(),
            id: self.runtime.entropy.nonzero_u64(),
            address,
            sink,
            sealed_secret: None,
            next: first_hour(since, &self.usage.closed().await?),
            rows: 0,
            failure: None,
            gap: None,
        };
        OpenSink::open(self, &report, &secret).await?.test().await?;
        transact(&self.runtime, || self.try_store(&new, report.clone(), &secret)).await
    }

    /// All reports, by name.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn list(&self) -> Result<Vec<Report>, KvError> {
        let found = control::read_all(&*self.kv, control::REPORT).await?;
        Ok(found.into_iter().map(|(report, _)| report).collect())
    }

    /// One report.
    ///
    /// # Errors
    /// [`ReportError`].
    #[runtime::boxed]
    pub async fn get(&self, name: &str) -> Result<Report, ReportError> {
        let found = self.find(name).await?;
        found.map(|(report, _)| report).ok_or_else(|| ReportError::Unknown(name.to_owned()))
    }

    /// Removes a report and returns it. The sink keeps its rows.
    ///
    /// # Errors
    /// [`ReportError`].
    #[runtime::boxed]
    pub async fn remove(&self, name: &str) -> Result<Report, ReportError> {
        let report = self.get(name).await?;
        let mut batch = Batch::default();
        batch.write(Write::Delete(Report::key(name)?));
        admit_change(&*self.kv, &mut batch, RecordOwner::Cluster).await?;
        let committed = commit_known(&*self.kv, (self.writer)(), batch).await?;
        committed.ok_or_else(|| KvError::from(kv::Contended))?;
        Ok(report)
    }

    async fn find(&self, name: &str) -> Result<Option<(Report, Revision)>, ReportError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if !(1..=NAME_MAX_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
            return Err(ReportError::Invalid(
                "a report's name has 1 to 63 letters, digits, - and _",
            ));
        }
        Ok(control::read(&*self.kv, &Report::key(name)?).await?)
    }

    /// Checks that `new` has a place, and returns the report that it replaces.
    async fn replaced_by(
        &self,
        new: &NewReport,
    ) -> Result<Option<(Report, Revision)>, ReportError> {
        let found = self.find(&new.name).await?;
        if found.is_some() && !new.replaces {
            return Err(ReportError::Exists(new.name.clone()));
        }
        if found.is_none() && self.list().await?.len() >= REPORTS_MAX {
            return Err(ReportError::TooMany(REPORTS_MAX));
        }
        Ok(found)
    }

    async fn try_store(
        &self,
        new: &NewReport,
        mut report: Report,
        secret: &SinkSecret,
    ) -> Result<Option<Report>, ReportError> {
        let (former, revision) = self.replaced_by(new).await?.unzip();
        if let Some(former) = former.filter(|_| new.since.is_none()) {
            (report.next, report.rows, report.gap) = (former.next, former.rows, former.gap);
        }
        let (key, mut batch) = (Report::key(&report.name)?, Batch::default());
        if !matches!(report.sink, SinkKind::Bucket(_)) {
            let sealer = self.keychain.sealer().await?.ok_or(SinkError::NoKeyring)?;
            report.sealed_secret = Some(sealer.seal(&key, &control::encode(secret)?));
            batch.guard(sealer.guard());
        }
        control::put(&mut batch, key, revision, &report)?;
        admit_change(&*self.kv, &mut batch, RecordOwner::Cluster).await?;
        Ok(commit_known(&*self.kv, (self.writer)(), batch).await?.map(|_| report))
    }
}

/// A date before the history is no gap: the report then begins with the history.
fn first_hour(since: Option<Hour>, closed: &Range<Hour>) -> Option<Hour> {
    (!closed.is_empty()).then(|| since.map_or(closed.end, |since| since.max(closed.start)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_begins_within_the_history() {
        for (since, first) in [(None, 20), (Some(3), 10), (Some(15), 15)] {
            assert_eq!(first_hour(since.map(Hour), &(Hour(10)..Hour(20))), Some(Hour(first)));
        }
        assert_eq!(first_hour(Some(Hour(3)), &(Hour(0)..Hour(0))), None);
    }
}
