//! `/feed-epoch`: what features know about the restores of the metadata, and about the moments at which clients came from
//! another site. It needs format 3.
//!
//! Numbers that derive from revisions need nothing from here, because the revision [jumps](kv::jump).

use kv::control::{self, FORMAT_VERSION};
use kv::{Batch, Kv, KvError};
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

const TAKEOVERS_MAX: usize = 16;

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
    /// Oldest first. A restore by 0.4 drops them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    takeovers: Vec<Takeover>,
}

/// This site has begun to take the writes that the other site of a pair took before.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Takeover {
    /// Names the change of roles.
    occasion: String,
    /// The last commit before it.
    after: Revision,
    /// That of the sequencers of later commits.
    epoch: u64,
}

/// The numbers that begin the [sequencers](crate::FeedCursor::sequencer) of this site.
#[derive(Clone, Debug, Default)]
pub struct SequencerEpochs {
    restored: u64,
    takeovers: Vec<Takeover>,
}

impl SequencerEpochs {
    /// Reads them.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn read(kv: &dyn Kv) -> Result<Self, KvError> {
        let restores = read(kv).await?;
        Ok(Self { restored: restores.epoch, takeovers: restores.takeovers })
    }

    /// That of one commit. An event that has waited here while the other site led stays below that site's events.
    pub fn of(&self, revision: Revision) -> u64 {
        let earlier = self.takeovers.iter().filter(|takeover| takeover.after < revision);
        earlier.map(|takeover| takeover.epoch).fold(self.restored, u64::max)
    }
}

/// A number that rises with each restore, by any procedure.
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

/// The batch that lifts later sequencers above those of the other site; `None` if `occasion` has had its batch.
///
/// The other site's epoch is the time of its own takeover or restore, in seconds. `role_changes` tells two takeovers within
/// one second apart.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn takeover_batch(
    kv: &dyn Kv,
    occasion: &str,
    role_changes: u64,
    now: UnixMillis,
) -> Result<Option<Batch>, KvError> {
    let key = control::FEED_EPOCH.key(&[])?;
    let found = control::read::<Restores>(kv, &key).await?;
    let read = found.as_ref().map(|(_, revision)| *revision);
    let mut restores = found.map(|(restores, _)| restores).unwrap_or_default();
    let last = restores.takeovers.last();
    if last.is_some_and(|last| last.occasion == occasion) {
        return Ok(None);
    }
    let highest = last.map_or(0, |last| last.epoch).max(restores.epoch);
    let epoch = (now.seconds() + role_changes).max(highest + 1);
    let after = kv.revision().await?;
    restores.v = FORMAT_VERSION;
    restores.takeovers.push(Takeover { occasion: occasion.to_owned(), after, epoch });
    restores.takeovers.drain(..restores.takeovers.len().saturating_sub(TAKEOVERS_MAX));
    let mut batch = Batch::default();
    control::put(&mut batch, key, read, &restores)?;
    // A full store must not keep a site from changing its role.
    batch.use_reserve();
    Ok(Some(batch))
}

async fn read(kv: &dyn Kv) -> Result<Restores, KvError> {
    let found = control::read(kv, &control::FEED_EPOCH.key(&[])?).await?;
    Ok(found.map(|(restores, _)| restores).unwrap_or_default())
}
