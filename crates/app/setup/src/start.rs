//! `serve --setup`. A file that cannot be applied never stops the server: health names the cause, and a worker tries again.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use control::Control;
use control::health::{Findings, HealthCheck, ServerHealth};
use parking_lot::Mutex;
use runtime::{BlockingPool, Progress, Worker};
use setup_file::LoadedSetup;

use crate::history::StartDuty;
use crate::service::{ClusterSetup, RunCause, RunEnd};

/// The file or a secret may lie on a mount that hangs.
const READ_WAIT: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_secs(30);
const REST: Duration = Duration::from_secs(24 * 3600);
/// Health names at most so many identities that stay different.
const KEPT_SHOWN: usize = 5;

/// The last result, for health.
#[derive(Clone, Default)]
struct SetupFindings(Arc<Mutex<Findings>>);

struct StartFile {
    path: PathBuf,
    setup: Arc<ClusterSetup>,
    control: Arc<Control>,
    reader: BlockingPool,
    findings: SetupFindings,
    state: RetryState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RetryState {
    JustFailed,
    Due,
    Settled,
}

/// Applies the file at `path`, unless the cluster has met it before. Call it before the server reports that it is ready.
pub async fn apply_at_start(
    path: PathBuf,
    setup: Arc<ClusterSetup>,
    control: Arc<Control>,
    health: &ServerHealth,
) {
    let findings = SetupFindings::default();
    health.add_check(findings.clone());
    let reader = BlockingPool::new(control.runtime.clock.clone(), 1);
    let workers = control.workers.clone();
    let file = StartFile { path, setup, control, reader, findings, state: RetryState::JustFailed };
    if !Box::pin(file.try_once()).await {
        workers.start(file);
    }
}

impl StartFile {
    /// Returns whether the file needs no further attempt.
    async fn try_once(&self) -> bool {
        let mut found = Findings::default();
        if let Ok(Some(refusal)) = self.control.gate.site_refusal().await {
            // The primary applies the file, and its changes follow. After a promotion this site applies it.
            found.notes.push(format!("this machine's set-up file waits, because {refusal}"));
            *self.findings.0.lock() = found;
            return false;
        }
        match self.apply().await {
            Ok(notes) => found.notes = notes,
            Err(cause) => {
                let cause = cause.replacen("\n  ", ": ", 1).replace("\n  ", "; ");
                let problem = "this machine's set-up file is not applied, and is tried again";
                found.problems.push(format!("{problem}: {cause}"));
            }
        }
        let mut findings = self.findings.0.lock();
        for problem in found.problems.iter().filter(|it| !findings.problems.contains(it)) {
            tracing::error!("{problem}");
        }
        *findings = found;
        findings.problems.is_empty()
    }

    /// Returns the notes for health.
    async fn apply(&self) -> Result<Vec<String>, String> {
        let control = &*self.control;
        let name = self.path.display();
        let path = self.path.clone();
        let read = self.reader.run(move || LoadedSetup::read(&path));
        let read =
            runtime::timeout(&*control.runtime.clock, READ_WAIT, read).await.and_then(Result::ok);
        let read = read.ok_or_else(|| format!("{name} or one of its secrets does not answer"))?;
        let loaded = read.map_err(|refusal| refusal.to_string())?;
        let end = Box::pin(self.setup.run(control, &loaded, RunCause::Start)).await;
        let end = end.map_err(|error| error.to_string())?;
        // Another machine may have made the file's keys a moment ago.
        control.keyring.access_keys.load().await.map_err(|error| error.to_string())?;
        let remedy = format!("`undercroft apply {name}` applies it all the same");
        let mut notes = Vec::new();
        match end {
            RunEnd::Applied(report) => {
                report.changes.iter().for_each(|change| tracing::info!("set-up: {change}"));
                tracing::info!(changes = report.changes.len(), "the set-up file {name} is applied");
                report.kept.iter().for_each(|kept| tracing::warn!("set-up: kept {kept}"));
                if !report.kept.is_empty() {
                    let shown =
                        Vec::from_iter(report.kept.iter().take(KEPT_SHOWN).map(String::as_str))
                            .join("; ");
                    let count = report.kept.len();
                    notes.push(format!(
                        "the start kept {count} differences to its set-up file ({shown}); {remedy}"
                    ));
                }
            }
            RunEnd::Skipped(StartDuty::Done | StartDuty::Apply) => {
                tracing::info!("the set-up file {name} was applied before");
            }
            RunEnd::Skipped(duty @ (StartDuty::Outdated | StartDuty::Overtaken)) => {
                let cause = match duty {
                    StartDuty::Outdated => "another file was applied after it",
                    _ => "it was never applied whole, and a later file has taken its place",
                };
                let note = format!(
                    "the set-up file {name} is skipped, because {cause}; to return to it, change its `revision` \
                     or run `undercroft apply {name}`"
                );
                tracing::warn!("{note}");
                notes.push(note);
            }
        }
        Ok(notes)
    }
}

#[async_trait::async_trait]
impl HealthCheck for SetupFindings {
    async fn findings(&self) -> Option<Findings> {
        Some(self.0.lock().clone())
    }
}

#[async_trait::async_trait]
impl Worker for StartFile {
    fn name(&self) -> &'static str {
        "setup"
    }

    fn about(&self) -> &'static str {
        "Reads the set-up file again until it can be applied."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.state = match self.state {
            RetryState::Due if self.try_once().await => RetryState::Settled,
            RetryState::JustFailed | RetryState::Due => RetryState::Due,
            RetryState::Settled => RetryState::Settled,
        };
        Ok(Progress::Idle(if self.state == RetryState::Settled { REST } else { RETRY_PAUSE }))
    }
}
