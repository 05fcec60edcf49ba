//! Lets any part of the server add its findings to health, so that the report need not know that part.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use futures::future::join_all;
use host::latest::Latest;
use runtime::Clock;
use types::DriveId;

use super::gather::PATIENCE;
use crate::jobs::JobInfo;

/// A part of the server that can need an operator's attention.
#[async_trait::async_trait]
pub trait HealthCheck: Send + Sync + 'static {
    /// Runs for every report, so it must be cheap. If it is late or returns `None`, the report repeats its last
    /// findings.
    async fn findings(&self) -> Option<Findings>;
}

/// The result of a [`HealthCheck`]. Its sentences have no full stop.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Each says what is wrong and what to do, and makes the status at least `degraded`.
    pub problems: Vec<String>,
    /// These leave the status as it is.
    pub notes: Vec<String>,
    /// Gauges by full metric name. A gauge that is left out keeps its last value.
    pub gauges: Vec<(&'static str, u64)>,
    /// Set by the check of backups alone.
    pub backups: Option<super::BackupHealth>,
    /// The running jobs.
    pub jobs: Vec<JobInfo>,
    /// The end of each drive's last scrub, in milliseconds since 1970.
    pub scrubbed_at: BTreeMap<DriveId, u64>,
}

/// The registered checks.
pub(super) struct HealthChecks {
    clock: Arc<dyn Clock>,
    checks: Mutex<Vec<RegisteredCheck>>,
}

type RegisteredCheck = (Arc<dyn HealthCheck>, Latest<Findings>);

impl HealthChecks {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, checks: Mutex::default() }
    }

    pub(super) fn add(&self, check: Arc<dyn HealthCheck>) {
        let mut checks = self.checks.lock().unwrap_or_else(PoisonError::into_inner);
        checks.push((check, Latest::new(self.clock.clone())));
    }

    /// Runs all checks concurrently.
    pub(super) async fn findings(&self) -> Findings {
        let checks = self.checks.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let answers = checks.into_iter().map(|(check, latest)| async move {
            latest.try_ask(PATIENCE, async move { check.findings().await }).await.value()
        });
        let answers: Vec<_> = answers.collect();
        let mut all = Findings::default();
        for found in join_all(answers).await.into_iter().flatten() {
            all.problems.extend(found.problems);
            all.notes.extend(found.notes);
            all.gauges.extend(found.gauges);
            all.jobs.extend(found.jobs);
            all.scrubbed_at.extend(found.scrubbed_at);
            all.backups = all.backups.or(found.backups);
        }
        all
    }
}
