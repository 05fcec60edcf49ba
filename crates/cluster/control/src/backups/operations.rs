//! Operations on the schedule of the machine that receives the request.

use std::convert::Infallible;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::ErrorKind;

use crate::handles::Control;
use crate::health::{HealthCheck as _, PATIENCE};
use crate::keyring_copy::KeyringCheck;
use crate::operation::{Operation, OperationError, Progress};

/// Shows the backup schedule of the machine that receives the request, and whether the keyring is saved.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetBackups;

/// Starts the next backup of each schedule of the machine that receives the request at once. Like any other, it may displace the oldest.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StartBackup;

/// The preparations for a restore. The status has the age of the last backup.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct BackupSetup {
    /// The first of `schedules`; `null` on a machine without any.
    pub schedule: Option<ScheduleInfo>,
    /// All schedules of the machine, the local one first.
    #[serde(default)]
    pub schedules: Vec<ScheduleInfo>,
    /// Whether a saved copy of the keyring opens all data; `null` if the metadata does not answer.
    pub is_keyring_saved: Option<bool>,
}

/// A schedule of backups.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleInfo {
    /// The destination: a directory, a URL, or words that name the drives.
    pub dir: String,
    /// Seconds between two backups.
    pub every_s: u64,
    /// The number of backups that it keeps.
    pub keep: usize,
    /// Seconds until the next backup; 0 while one is due or being written.
    pub next_in_s: u64,
    /// The error of the last attempt, which the server retries.
    pub error: Option<String>,
    /// Whether its backups keep deleted objects on the drives.
    #[serde(default)]
    pub has_holds: bool,
    /// The path or URL of its newest backup.
    #[serde(default)]
    pub newest: Option<String>,
}

/// The machine has no schedule of backups.
#[derive(Debug, thiserror::Error)]
#[error(
    "this machine has no schedule of backups: start it with --backup-on-drives, --backup-dir or --backup-to, or run `undercroft meta backup FILE`"
)]
pub struct NoSchedule;

impl OperationError for NoSchedule {
    fn kind(&self) -> ErrorKind {
        ErrorKind::Invalid
    }
}

impl Operation for GetBackups {
    const NAME: &'static str = "backups";
    type Reply = BackupSetup;
    type Error = Infallible;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (clock, check) = (&*control.runtime.clock, KeyringCheck::new(control));
        let found = runtime::timeout(clock, PATIENCE, check.findings()).await.flatten();
        let active = control.backups.iter().filter(|state| state.is_active());
        let schedules = Vec::from_iter(active.map(|state| state.info(clock.monotonic())));
        Ok(BackupSetup {
            schedule: schedules.first().cloned(),
            schedules,
            is_keyring_saved: found.map(|it| it.gauges.contains(&("undercroft_keyring_saved", 1))),
        })
    }
}

impl Operation for StartBackup {
    const NAME: &'static str = "start_backup";
    type Reply = ScheduleInfo;
    type Error = NoSchedule;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let active = Vec::from_iter(control.backups.iter().filter(|state| state.is_active()));
        for state in &active {
            state.ask();
            // A worker that has yet to start finds the request in its first round.
            let _ = control.workers.run_now(state.worker_name());
        }
        Ok(active.first().ok_or(NoSchedule)?.info(control.runtime.clock.monotonic()))
    }
}
