//! `/last-backup`: the record from which every machine knows the age of the last backup. It needs format 3.

use kv::control::{self, FORMAT_VERSION, LAST_BACKUP};
use kv::{Batch, Kv, KvError};
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LastBackup {
    pub(super) v: u32,
    pub(super) made_at_ms: UnixMillis,
    pub(super) file: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<NextBackup>,
}

/// The promise of a schedule. By it, the other machines notice that the one with the schedule is gone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NextBackup {
    pub(super) machine: String,
    pub(super) overdue_at_ms: UnixMillis,
}

pub(super) async fn read(kv: &dyn Kv) -> Result<Option<(LastBackup, Revision)>, KvError> {
    control::read(kv, &LAST_BACKUP.key(&[])?).await
}

/// What a backup does to the promise on record.
pub(crate) enum Promise {
    /// A schedule that the operator has set makes its own.
    Made(NextBackup),
    /// A manual backup ends an overdue one, because the operator has taken over.
    EndedIfOverdue,
    /// A default backup must not hide that a schedule has stopped.
    Unchanged,
}

/// The batch that records the backup at the path or URL `file`; `None` before format 3.
pub(crate) async fn recording(
    kv: &dyn Kv,
    file: String,
    made_at: UnixMillis,
    promise: Promise,
) -> Result<Option<Batch>, KvError> {
    if !tenancy::formats::is_format_3(kv).await? {
        return Ok(None);
    }
    let mut batch = Batch::default();
    let next = match promise {
        Promise::Made(next) => Some(next),
        Promise::EndedIfOverdue => {
            let former = read(kv).await?.and_then(|(last, _)| last.next);
            former.filter(|next| next.overdue_at_ms > made_at)
        }
        Promise::Unchanged => {
            let former = read(kv).await?;
            // Without the guard, this could put back the promise that a schedule has just renewed.
            batch.unchanged(LAST_BACKUP.key(&[])?, former.as_ref().map(|(_, revision)| *revision));
            former.and_then(|(last, _)| last.next)
        }
    };
    let record = LastBackup { v: FORMAT_VERSION, made_at_ms: made_at, file, next };
    // Of two backups that end together, either may count as the last.
    batch.put(LAST_BACKUP.key(&[])?, control::encode(&record)?);
    Ok(Some(batch))
}

/// The batch that withdraws the promise of `machine`, if it has made one.
pub(super) async fn withdrawal(kv: &dyn Kv, machine: &str) -> Result<Option<Batch>, KvError> {
    let Some((mut last, revision)) = read(kv).await? else { return Ok(None) };
    if last.next.take().is_none_or(|next| next.machine != machine) {
        return Ok(None);
    }
    let mut batch = Batch::default();
    control::put(&mut batch, LAST_BACKUP.key(&[])?, Some(revision), &last)?;
    Ok(Some(batch))
}
