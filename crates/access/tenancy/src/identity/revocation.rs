//! `/revoked-sessions/{user id}`: the role sessions that a disabled user had opened never return.
//!
//! A role's session outlives its user, and IAM removes a user's policies and groups before the user. So the batch that ends
//! a user's disabled state writes this record, which outlives the user and its tenant.

use kv::control::{self, FORMAT_VERSION, REVOKED_SESSIONS};
use kv::{Batch, Direction, Key, KeyRange, Kv, KvError, Reader, Write};
use serde::{Deserialize, Serialize};
use types::{AccountId, UnixMillis};

use super::UserRef;
use crate::policy::EntityId;

/// Far longer than any session, so that neither a wrong clock nor a paused job outlasts it.
const KEPT_MS: u64 = 90 * 24 * 3600 * 1000;
/// Each revocation examines so many other records. Ids are random, so in time all have their turn.
const EXAMINED_RECORDS: usize = 8;

#[derive(Serialize, Deserialize)]
struct Revocation {
    v: u32,
    /// Rises with each revocation. Sessions compare it for equality, so no clock decides.
    at_ms: UnixMillis,
}

fn record_key(user: &EntityId) -> Result<Key, KvError> {
    Ok(REVOKED_SESSIONS.key(&[&user.as_str()])?)
}

/// Adds the end of all role sessions that `user` has opened to a batch that raises its tenant's identity revision.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn revoke_role_sessions(
    kv: &dyn Kv,
    batch: &mut Batch,
    user: &EntityId,
    now: UnixMillis,
) -> Result<(), KvError> {
    let key = record_key(user)?;
    let (last, revision) = control::read::<Revocation>(kv, &key).await?.unzip();
    let at_ms = last.map_or(now, |last| now.max(UnixMillis(last.at_ms.0.saturating_add(1))));
    let following = KeyRange::prefix(&REVOKED_SESSIONS.prefix(&[])?).starting_at(key.successor());
    control::put(batch, key, revision, &Revocation { v: FORMAT_VERSION, at_ms })?;
    // A full store must not keep a user from being disabled or deleted, and each user has one such record at most.
    batch.frees_room();
    let Some(following) = following else { return Ok(()) };
    for entry in kv.scan(&following, EXAMINED_RECORDS, Direction::Forward).await?.entries {
        let record = control::parse::<Revocation>(&entry.value);
        if record.is_some_and(|record| now.0.saturating_sub(record.at_ms.0) > KEPT_MS) {
            batch.unchanged(entry.key.clone(), Some(entry.revision));
            batch.write(Write::Delete(entry.key));
        }
    }
    Ok(())
}

impl UserRef {
    /// The user for a new session, which earlier revocations do not concern.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn read(kv: &dyn Kv, account: AccountId, id: EntityId) -> Result<Self, KvError> {
        let key = record_key(&id)?;
        let last = control::read::<Revocation>(kv, &key).await?;
        Ok(Self { account, id, last_revocation: last.map(|(record, _)| record.at_ms) })
    }

    /// Whether a revocation has followed [`Self::read`].
    pub(crate) async fn is_revoked(&self, snapshot: &dyn Reader) -> Result<bool, KvError> {
        let key = record_key(&self.id)?;
        let Some(found) = snapshot.get(&key).await? else { return Ok(false) };
        let last: Revocation = control::decode(&key, &found.value)?;
        Ok(self.last_revocation != Some(last.at_ms))
    }
}
