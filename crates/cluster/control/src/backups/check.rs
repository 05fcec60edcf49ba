//! Reports backups and holds to health.

use std::sync::Arc;

use kv::Kv;
use objects::{Engine, Failure};
use runtime::Clock;
use types::units::TimeSpan;

use super::schedule::{BackupWorker, ScheduleState};
use super::{held, last};
use crate::handles::Control;
use crate::health::{BackupHealth, Findings, HealthCheck};

const UNREADABLE_HOLD: &str = "a hold cannot be read, so deleted data is never freed: `undercroft meta holds` names it and can remove it";

/// The check.
pub struct BackupCheck {
    engine: Engine,
    kv: Arc<dyn Kv>,
    clock: Arc<dyn Clock>,
    state: Option<Arc<ScheduleState>>,
    note: Option<String>,
}

impl BackupCheck {
    /// For this server and its worker.
    pub fn new(control: &Control, worker: &BackupWorker) -> Self {
        let (state, clock) = (worker.state.clone(), control.runtime.clock.clone());
        let dir = state.as_ref().map(|state| &state.schedule.dir);
        let note = dir.and_then(|dir| control.store_dir_around(dir)).map(|around| {
            format!(
                "the backups lie in {} and are lost with it: put --backup-dir on another disk",
                around.display()
            )
        });
        Self { engine: control.engine.clone(), kv: control.kv.clone(), clock, state, note }
    }

    fn schedule_problem(&self, last: Option<&last::LastBackup>) -> Option<String> {
        if let Some(state) = &self.state {
            return state.problem(self.clock.monotonic());
        }
        let (last, now) = (last?, self.clock.certain());
        (last.next.as_ref()?.overdue_at_ms < now).then(|| format!(
            "the scheduled backup of another machine is overdue, and the last backup is {} old: look at the machine \
             with --backup-dir, or give that setting to another. If the schedule has ended, run `undercroft meta \
             backup FILE` once",
            TimeSpan::from_secs(now.0.saturating_sub(last.made_at_ms.0) / 1000)
        ))
    }
}

#[async_trait::async_trait]
impl HealthCheck for BackupCheck {
    async fn findings(&self) -> Option<Findings> {
        let (last, holds) = tokio::join!(last::read(&*self.kv), self.engine.backup_holds());
        let last = last.ok()?.map(|(last, _)| last);
        let mut problems = Vec::from_iter(self.schedule_problem(last.as_ref()));
        let is_failing = !problems.is_empty();
        let holds = match holds {
            Err(Failure::Damaged(_)) => {
                problems.push(UNREADABLE_HOLD.to_owned());
                Vec::new()
            }
            holds => holds.ok()?,
        };
        let held_bytes =
            if holds.is_empty() { Some(0) } else { held::read(&*self.kv).await.ok()? };
        // The directory knows better before format 3, and after a restore.
        let own = self.state.as_ref().and_then(|state| state.progress().newest.clone());
        let own = own.map(|(file, made_at)| (made_at, file.path.display().to_string()));
        let (made_at, last_file) = last.map(|last| (last.made_at_ms, last.file)).max(own).unzip();
        let gauges = vec![
            ("undercroft_backup_failing", u64::from(is_failing)),
            ("undercroft_backup_last_timestamp_seconds", made_at.map_or(0, |at| at.0 / 1000)),
            ("undercroft_backup_holds", holds.len() as u64),
            ("undercroft_backup_held_bytes", held_bytes.unwrap_or(0)),
        ];
        let backups = Some(BackupHealth {
            last_age_s: made_at.map(|at| self.clock.now().0.saturating_sub(at.0) / 1000),
            last_file,
            holds: holds.len() as u64,
            oldest_hold: holds.first().map(|(id, _)| format!("{id:016x}")),
            held_bytes,
        });
        Some(Findings {
            problems,
            notes: Vec::from_iter(self.note.clone()),
            gauges,
            backups,
            ..Findings::default()
        })
    }
}
