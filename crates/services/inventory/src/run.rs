//! The jobs of the kind `inventory`, one for each run. Each step writes one file. The manifest comes last.
//!
//! A listing in pages survives a restart, which a snapshot of the store would not. As on AWS, it may miss the changes that
//! happen while it runs.

use jobs::{Job, JobKind, JobProgress, StepError, StepOutcome};
use objects::{Failure, ListRequest, VersionName, VersionsRequest};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tenancy::action::ReadAllVersions;
use tenancy::{Authorized, Refusal};
use types::{AccountId, UnixMillis, limits};

use crate::delivery::{DeliveryError, ManifestFile};
use crate::files::InventoryFile;
use crate::store::{Inventories, InventoryRecord};

const DAY_MS: u64 = 86_400_000;
const RETRY_MS: u64 = 60_000;
/// A file ends after this many rows or bytes of keys.
const FILE_ROWS: usize = 100_000;
const FILE_KEY_BYTES: usize = 8 << 20;

/// A run that has no manifest yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InventoryRun {
    pub(crate) began_at_ms: UnixMillis,
    /// The key and the version of the last row.
    after: Option<(String, Option<String>)>,
    pub(crate) files: Vec<ManifestFile>,
}

impl InventoryRecord {
    /// The number of the day or the week.
    fn period(&self, at: UnixMillis) -> u64 {
        // 1970 began on a Thursday, and AWS's week on Sunday.
        if self.config.is_weekly { (at.0 / DAY_MS + 4) / 7 } else { at.0 / DAY_MS }
    }

    /// It changes with the period, so a cancelled job stops no later run. The next job continues an unfinished run.
    fn subject(&self, now: UnixMillis) -> String {
        format!("{}-{}-{}", self.bucket_id, self.config.id, self.period(now))
    }

    fn is_due(&self, now: UnixMillis) -> bool {
        let rests = self.failure.as_ref().is_some_and(|(at, _)| at.0.abs_diff(now.0) < RETRY_MS);
        self.config.is_enabled
            && !rests
            && self.completed_at_ms.is_none_or(|last| self.period(last) != self.period(now))
    }
}

impl Inventories {
    /// `None` once the bucket is deleted.
    async fn source(
        &self,
        record: &InventoryRecord,
    ) -> Result<Option<Authorized<ReadAllVersions>>, DeliveryError> {
        match self.gate.for_operator::<ReadAllVersions>(record.bucket.clone()).await {
            Err(Refusal::Kv(error)) => Err(error.into()),
            found => Ok(found.ok().filter(|proof| proof.resource().id == record.bucket_id)),
        }
    }

    /// Writes the next file, and the manifest after the last. Gives the number of rows.
    async fn advance(
        &self,
        record: &mut InventoryRecord,
        source: &Authorized<ReadAllVersions>,
    ) -> Result<u64, DeliveryError> {
        let begun = || InventoryRun {
            began_at_ms: self.runtime.clock.now(),
            after: None,
            files: Vec::new(),
        };
        let (mut run, config) = (record.run.clone().unwrap_or_else(begun), &record.config);
        let (mut file, mut key_bytes) = (InventoryFile::new(record), 0);
        loop {
            let (after, version) = run.after.take().unzip();
            let (prefix, max) =
                (config.prefix.clone().unwrap_or_default(), limits::LIST_PAGE_MAX_KEYS);
            let list = ListRequest { prefix, after, max, ..ListRequest::default() };
            let request = VersionsRequest {
                list,
                after_version: version.flatten().and_then(|it| VersionName::parse(&it)),
            };
            let page =
                Box::pin(self.engine.inventory_page(source, request, config.has_versions)).await?;
            for version in &page.versions {
                key_bytes += version.key.len();
                file.push(version);
            }
            run.after = page.next.map(|(key, version)| (key, version.map(|it| it.to_string())));
            if run.after.is_none() || file.rows() >= FILE_ROWS || key_bytes >= FILE_KEY_BYTES {
                break;
            }
        }
        let rows = file.rows() as u64;
        if rows > 0 {
            run.files
                .push(self.put_data(record, runtime::off_the_runtime(|| file.encode())?).await?);
        }
        if run.after.is_none() {
            self.put_manifest(record, &run).await?;
            record.completed_at_ms = Some(run.began_at_ms);
        }
        record.run = Some(run).filter(|run| run.after.is_some());
        Ok(rows)
    }
}

#[async_trait::async_trait]
impl JobKind for Inventories {
    fn name(&self) -> &'static str {
        "inventory"
    }

    async fn step(&self, job: &Job) -> Result<StepOutcome, StepError> {
        let mut progress = JobProgress { unit: "objects".to_owned(), ..job.progress.clone() };
        let now = self.runtime.clock.now();
        let mut all = self.read_of(None).await?.into_iter();
        let Some((mut record, read)) = all.find(|(record, _)| record.subject(now) == job.subject)
        else {
            return Ok(StepOutcome { cursor: None, progress });
        };
        if !record.is_due(now) {
            return match record.failure {
                Some((_, cause)) => Err(StepError::refused(format!(
                    "the inventory of {} is not delivered: {cause}",
                    record.bucket
                ))),
                None => Ok(StepOutcome { cursor: None, progress }),
            };
        }
        let Some(source) = self.source(&record).await? else {
            self.remove(&record).await?;
            return Ok(StepOutcome { cursor: Some(Value::Null), progress });
        };
        // The record takes the error: the next step fails the job, and another job begins after a rest.
        record.failure = match Box::pin(self.advance(&mut record, &source)).await {
            Ok(rows) => {
                progress.done += rows;
                None
            }
            Err(DeliveryError::Engine(Failure::Kv(error)) | DeliveryError::Store(error)) => {
                return Err(error.into());
            }
            Err(error) => Some((now, error.to_string())),
        };
        self.save(&record, Some(read)).await?;
        Ok(StepOutcome { cursor: Some(Value::Null), progress })
    }

    fn has_subjects(&self) -> bool {
        true
    }

    async fn owner(&self, subject: &str) -> Result<Option<AccountId>, StepError> {
        let bucket = subject.split_once('-').and_then(|(id, _)| id.parse().ok());
        let Some(bucket) = bucket else { return Ok(None) };
        Ok(self.read_of(Some(bucket)).await?.first().map(|(record, _)| record.owner))
    }

    async fn due_subjects(&self) -> Result<Vec<String>, StepError> {
        let now = self.runtime.clock.now();
        let all = self.all().await?;
        Ok(all
            .iter()
            .filter(|record| record.is_due(now))
            .map(|record| record.subject(now))
            .collect())
    }
}
