//! `/feed-epoch`: what features know about the restores of the metadata. It needs format 3.
//!
//! Numbers that derive from revisions need nothing from here, because the revision [jumps](kv::jump).

use kv::control::{self, FORMAT_VERSION};
use kv::{Batch, Kv, KvError};
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

/// The changes that one restore has undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostSpan {
    /// The last commit that the restore kept.
    pub kept: Revision,
    /// The date of the backup. `None` if the metadata came from a replica, or was set back by other means.
    pub from_ms: Option<UnixMillis>,
    /// The time of the restore.
    pub until_ms: UnixMillis,
}

#[derive(Default, Serialize, Deserialize)]
struct Restores {
    v: u32,
    epoch: u64,
    /// Oldest first. A restore by 0.3 drops them.
    #[serde(default)]
    lost: Vec<LostSpan>,
}

/// A number that rises with each restore, by any procedure. It begins each [sequencer](crate::FeedCursor::sequencer).
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn read_epoch(kv: &dyn Kv) -> Result<u64, KvError> {
    Ok(read(kv).await?.epoch)
}

/// What the restores in this store's past have undone.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn read_lost_spans(kv: &dyn Kv) -> Result<Vec<LostSpan>, KvError> {
    Ok(read(kv).await?.lost)
}

/// Adds a restore to `batch`. Two restores of one backup find the same epoch, so the new one is the time in seconds.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn mark_restore(kv: &dyn Kv, batch: &mut Batch, span: LostSpan) -> Result<(), KvError> {
    let mut restores = read(kv).await?;
    restores.v = FORMAT_VERSION;
    restores.epoch = span.until_ms.seconds().max(restores.epoch + 1);
    restores.lost.push(span);
    batch.put(control::FEED_EPOCH.key(&[])?, control::encode(&restores)?);
    Ok(())
}

async fn read(kv: &dyn Kv) -> Result<Restores, KvError> {
    let found = control::read(kv, &control::FEED_EPOCH.key(&[])?).await?;
    Ok(found.map(|(restores, _)| restores).unwrap_or_default())
}
