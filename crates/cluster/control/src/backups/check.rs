//! Reports backups and holds to health.

use std::sync::Arc;

use kv::Kv;
use objects::{Engine, Failure};
use runtime::Clock;
use types::units::TimeSpan;

use super::state::{BackupDestination, ScheduleState};
use super::{held, last};
use crate::handles::Control;
use crate::health::{BackupHealth, Findings, HealthCheck};

const UNREADABLE_HOLD: &str = "a hold cannot be read, so deleted data is never freed: `undercroft meta holds` names it and can remove it";

/// The check.
pub struct BackupCheck {
    engine: Engine,
    kv: Arc<dyn Kv>,
    clock: Arc<dyn Clock>,
    schedules: Vec<Arc<ScheduleState>>,
    note: Option<String>,
}

impl BackupCheck {
    /// For this server.
    pub fn new(control: &Control) -> Self {
        let around = control.backups.iter().find_map(|state| match &state.schedule.destination {
            BackupDestination::Directory(dir) => control.store_dir_around(dir),
            _ => None,
        });
        let note = around.map(|around| {
            format!(
                "the backups lie in {} and are lost with it: put --backup-dir on another disk",
                around.display()
            )
        });
        Self {
            engine: control.engine.clone(),
            kv: control.kv.clone(),
            clock: control.runtime.clock.clone(),
            schedules: control.backups.clone(),
            note,
        }
    }

    /// A machine with a schedule of its own replaces the promise of another, so it reports only its own.
    fn broken_promise(&self, last: Option<&last::LastBackup>) -> Option<String> {
        if self.schedules.iter().any(|state| !state.is_on_drives()) {
            return None;
        }
        let (last, now) = (last?, self.clock.certain());
        (last.next.as_ref()?.overdue_at_ms < now).then(|| format!(
            "the scheduled backup of another machine is overdue, and the last backup is {} old: look at the machine \
             with --backup-dir or --backup-to, or give that setting to another. If the schedule has ended, run \
             `undercroft meta backup FILE` once",
            TimeSpan::from_secs(now.0.saturating_sub(last.made_at_ms.0) / 1000)
        ))
    }
}

#[async_trait::async_trait]
impl HealthCheck for BackupCheck {
    async fn findings(&self) -> Option<Findings> {
        let (last, holds) = tokio::join!(last::read(&*self.kv), self.engine.backup_holds());
        let last = last.ok()?.map(|(last, _)| last);
        let now = self.clock.monotonic();
        let mut problems = Vec::from_iter(self.schedules.iter().filter_map(|it| it.problem(now)));
        problems.extend(self.broken_promise(last.as_ref()));
        let mut notes = Vec::from_iter(self.schedules.iter().filter_map(|it| it.lack_of_room()));
        let is_failing = !problems.is_empty() || !notes.is_empty();
        notes.extend(self.note.clone());
        let holds = match holds {
            Err(Failure::Damaged(_)) => {
                problems.push(UNREADABLE_HOLD.to_owned());
                Vec::new()
            }
            holds => holds.ok()?,
        };
        let held_bytes =
            if holds.is_empty() { Some(0) } else { held::read(&*self.kv).await.ok()? };
        // The schedules know better before format 3, and after a restore.
        let own = self.schedules.iter().filter_map(|state| state.progress().newest.clone());
        let own = own.map(|newest| (newest.made_at, newest.location)).max();
        let active = self.schedules.iter().filter(|state| state.is_active());
        let next_in_s = active.map(|state| state.info(now).next_in_s).min();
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
            next_in_s,
            holds: holds.len() as u64,
            oldest_hold: holds.first().map(|(id, _)| format!("{id:016x}")),
            held_bytes,
        });
        Some(Findings { problems, notes, gauges, backups, ..Findings::default() })
    }
}
