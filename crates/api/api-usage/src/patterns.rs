//! A tenant's idle prefixes and the advice on them. Both name keys and rules, so each bucket needs the permissions to read those.

use access_patterns::{AccessError, AccessPatterns, AccessScope, AdviceReport, IdleReport};
use tenancy::action::{Action, GetLifecycleConfiguration, ListBucket};
use tenancy::{BucketRef, Gate, Refusal, Requester};
use types::{AccountId, BucketName};

use crate::error::ApiError;

/// The most prefixes, or buckets, of an answer.
const ROWS: usize = 100;
const WITHHELD: &str =
    "Buckets are left out because this key may not list them or read their lifecycle rules.";

/// The access patterns as one requester may see them.
pub(crate) struct VisiblePatterns<'a> {
    pub(crate) patterns: &'a AccessPatterns,
    pub(crate) gate: &'a Gate,
    pub(crate) requester: Requester<'a>,
    pub(crate) tenant: AccountId,
}

impl VisiblePatterns<'_> {
    pub(crate) async fn idle(&self, days: Option<u16>) -> Result<IdleReport, ApiError> {
        let mut report = self.patterns.idle(&self.scope(), days).await?;
        let found = report.prefixes.len();
        for prefix in std::mem::take(&mut report.prefixes) {
            if self.permits::<ListBucket>(&prefix.bucket).await? {
                report.prefixes.push(prefix);
            }
        }
        report.notes.extend((report.prefixes.len() < found).then(|| WITHHELD.to_owned()));
        Ok(report)
    }

    pub(crate) async fn advice(&self, days: Option<u16>) -> Result<AdviceReport, ApiError> {
        let mut report = self.patterns.advice(&self.scope(), days, None).await?;
        let found = report.buckets.len();
        for advice in std::mem::take(&mut report.buckets) {
            if self.permits::<ListBucket>(&advice.bucket).await?
                && self.permits::<GetLifecycleConfiguration>(&advice.bucket).await?
            {
                report.buckets.push(advice);
            }
        }
        report.notes.extend((report.buckets.len() < found).then(|| WITHHELD.to_owned()));
        // The operator's version counts the cluster's drives.
        if let Some(setup) = &mut report.setup {
            *setup = format!("An operator must first add drives to the {} tier.", report.tier);
        }
        Ok(report)
    }

    fn scope(&self) -> AccessScope {
        AccessScope { tenant: Some(self.tenant), bucket: None, limit: Some(ROWS) }
    }

    async fn permits<A: Action<Resource = BucketRef>>(
        &self,
        bucket: &str,
    ) -> Result<bool, ApiError> {
        let Ok(bucket) = BucketName::new(bucket) else { return Ok(false) };
        match self.gate.permits::<A>(self.requester, bucket).await {
            Err(Refusal::Kv(error)) => Err(ApiError::of_kind(error.kind(), &error)),
            answer => Ok(answer.unwrap_or(false)),
        }
    }
}

impl From<AccessError> for ApiError {
    fn from(error: AccessError) -> Self {
        Self::of_kind(error.kind(), &error)
    }
}
