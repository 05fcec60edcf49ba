//! `serve --setup`. A file that cannot be applied never stops the server: health names the cause, and a worker tries again.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use control::Control;
use control::health::{Findings, HealthCheck, ServerHealth};
use parking_lot::Mutex;
use runtime::{BlockingPool, Progress, Worker};
use setup_file::{LoadedSetup, MalformedFile};

use crate::handles::SetupHandles;
use crate::history::{SetupHistory, StartDuty, digest_of};
use crate::service::{ClusterSetup, RunCause, RunEnd};

/// The file or a secret may lie on a mount that hangs.
const READ_WAIT: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_secs(30);
const REST: Duration = Duration::from_secs(24 * 3600);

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

enum RetryState {
    JustFailed,
    Due,
    /// The cluster differs from the file of this digest, until an operator applies it.
    Differing(String),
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
    let mut file = StartFile { path, setup, control, reader, findings, state: RetryState::Due };
    file.state = Box::pin(file.try_once()).await;
    if !matches!(file.state, RetryState::Settled) {
        workers.start(file);
    }
}

impl StartFile {
    async fn try_once(&self) -> RetryState {
        if let Ok(Some(refusal)) = self.control.gate.site_refusal().await {
            // The primary applies the file, and its changes follow. After a promotion this site applies it.
            let notes = vec![format!("this machine's set-up file waits, because {refusal}")];
            *self.findings.0.lock() = Findings { notes, ..Findings::default() };
            return RetryState::JustFailed;
        }
        let attempt = async { self.show_differences(self.apply().await?).await };
        Box::pin(attempt).await.unwrap_or_else(|cause| {
            let cause = cause.replacen("\n  ", ": ", 1).replace("\n  ", "; ");
            let problem =
                format!("this machine's set-up file is not applied, and is tried again: {cause}");
            let mut findings = self.findings.0.lock();
            if !findings.problems.contains(&problem) {
                tracing::error!("{problem}");
            }
            findings.problems = vec![problem];
            RetryState::JustFailed
        })
    }

    /// The notes come from the history, so each machine has them, also after a restart.
    async fn show_differences(&self, digest: String) -> Result<RetryState, String> {
        let history = SetupHistory::read(&SetupHandles::of(&self.control))
            .await
            .map_err(|failure| failure.message)?;
        let name = self.path.display();
        let mut notes = Vec::new();
        if let Some(kept) = history.kept(&digest) {
            notes.push(format!(
                "the start kept {} differences to its set-up file ({}); `undercroft apply {name}` applies it all the same",
                kept.count,
                kept.shown.join("; ")
            ));
        }
        notes.extend(self.reason_to_skip(history.duty(&digest)));
        let state =
            if notes.is_empty() { RetryState::Settled } else { RetryState::Differing(digest) };
        *self.findings.0.lock() = Findings { notes, ..Findings::default() };
        Ok(state)
    }

    fn reason_to_skip(&self, duty: StartDuty) -> Option<String> {
        let cause = match duty {
            StartDuty::Apply | StartDuty::Done => return None,
            StartDuty::Outdated => "another file was applied after it",
            StartDuty::Overtaken => {
                "it was never applied whole, and a later file has taken its place"
            }
        };
        let name = self.path.display();
        Some(format!(
            "the set-up file {name} is skipped, because {cause}; to return to it, change its `revision` \
             or run `undercroft apply {name}`"
        ))
    }

    /// The outer error says that the file does not answer.
    async fn read(&self) -> Result<Result<LoadedSetup, Box<MalformedFile>>, String> {
        let path = self.path.clone();
        let read = self.reader.run(move || LoadedSetup::read(&path));
        let read = runtime::timeout(&*self.control.runtime.clock, READ_WAIT, read).await;
        let name = self.path.display();
        read.and_then(Result::ok)
            .ok_or_else(|| format!("{name} or one of its secrets does not answer"))
    }

    /// Applies what revocations a malformed file has, and returns the text of its refusal.
    async fn refuse(&self, file: Box<MalformedFile>) -> String {
        let MalformedFile { mut refusal, revocations } = *file;
        let Some(part) = revocations else {
            return refusal.to_string();
        };
        let control = SetupHandles::of(&self.control);
        match Box::pin(self.setup.revoke_only(&control, &part, RunCause::Start)).await {
            Ok(changes) => {
                refusal.applied = changes.iter().map(ToString::to_string).collect();
                refusal.to_string()
            }
            Err(error) => format!("{refusal}\n  {error}"),
        }
    }

    /// Returns the file's digest.
    async fn apply(&self) -> Result<String, String> {
        let control = &SetupHandles::of(&self.control);
        let name = self.path.display();
        let loaded = match self.read().await? {
            Ok(loaded) => loaded,
            Err(file) => return Err(Box::pin(self.refuse(file)).await),
        };
        let digest = digest_of(control, &loaded.file).await.map_err(|failure| failure.message)?;
        let end = Box::pin(self.setup.run(control, &loaded, &digest, RunCause::Start)).await;
        let end = end.map_err(|error| error.to_string())?;
        // Another machine may have made the file's keys a moment ago.
        self.control.keyring.access_keys.load().await.map_err(|error| error.to_string())?;
        match end {
            RunEnd::Applied(report) => {
                report.changes.iter().for_each(|change| tracing::info!("set-up: {change}"));
                tracing::info!(changes = report.changes.len(), "the set-up file {name} is applied");
                report.kept.iter().for_each(|kept| tracing::warn!("set-up: kept {kept}"));
            }
            RunEnd::Skipped(duty) => match self.reason_to_skip(duty) {
                Some(reason) => tracing::warn!("{reason}"),
                None => tracing::info!("the set-up file {name} was applied before"),
            },
        }
        Ok(digest)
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
        "Reads the set-up file again until it can be applied, and renews its notes in health."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.state = match &self.state {
            RetryState::JustFailed => RetryState::Due,
            RetryState::Due => match self.try_once().await {
                RetryState::JustFailed => RetryState::Due,
                state => state,
            },
            RetryState::Differing(digest) => self.show_differences(digest.clone()).await?,
            RetryState::Settled => RetryState::Settled,
        };
        let is_settled = matches!(self.state, RetryState::Settled);
        Ok(Progress::Idle(if is_settled { REST } else { RETRY_PAUSE }))
    }
}
