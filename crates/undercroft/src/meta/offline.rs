//! Operations on a store that is not running.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use host::cluster::{AtRest, metadata_at_rest};
use kv::transfer::backup_file;
use runtime::Runtime;
use runtime::disk::Disk;
use serde_json::Value;

use super::online::backed_up;
use super::place::StorePlace;
use super::{holds, online};

/// Writes a backup of a stopped store. The hold counts from the next start on.
pub(super) async fn backup(
    disk: &Arc<dyn Disk>,
    place: &StorePlace,
    file: &Path,
    retain: Duration,
    say: &mut (dyn FnMut(&str) + Send),
) -> anyhow::Result<Value> {
    let runtime = Runtime::real();
    let (mode, meta, wishes) = (&place.mode, &place.meta, &place.wishes);
    let at_rest = metadata_at_rest(disk, mode, meta, wishes, runtime.clone()).await?;
    let made = backup_at_rest(disk, &at_rest, file, retain, &runtime, say).await;
    let closed = at_rest.close().await;
    let made = made?;
    closed?;
    Ok(made)
}

async fn backup_at_rest(
    disk: &Arc<dyn Disk>,
    at_rest: &AtRest,
    file: &Path,
    retain: Duration,
    runtime: &Runtime,
    say: &mut (dyn FnMut(&str) + Send),
) -> anyhow::Result<Value> {
    let (kv, now) = (at_rest.kv(), runtime.clock.now());
    let record = at_rest.record.as_ref().context("the metadata has no record of its cluster")?;
    let retain_s = retain.as_secs();
    let reason = format!("backup {}", file.display());
    let hold = match retain_s {
        0 => None,
        _ => {
            let put =
                holds::put(&kv, reason, holds::until_at_most(runtime, retain_s), runtime).await;
            Some(put.context("no hold, no backup")?)
        }
    };
    let mut progress = online::telling("backup", runtime, say);
    let made = backup_file(&*kv, &record.id, now, disk.clone(), file, &mut progress).await;
    drop(progress);
    match (made, hold) {
        (Ok(summary), hold) => {
            if let Some(hold) = hold {
                let until = holds::until(runtime, retain_s);
                holds::end_at(&kv, hold, until, runtime).await.context(holds::STANDS_ON)?;
            }
            Ok(backed_up(&summary, hold, retain_s))
        }
        (Err(error), hold) => {
            if let Some(hold) = hold {
                // It ends by itself anyway.
                let _ = holds::remove(&kv, &format!("{hold:016x}"), runtime).await;
            }
            Err(error).context("no backup was made, and no file of that name")
        }
    }
}
