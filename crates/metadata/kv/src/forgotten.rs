//! Forgetting writer sessions that have ended.
//!
//! Every process reads the whole list of sessions every few seconds, so the list must not grow with each start. But the
//! collector needs the proof of a session's end for as long as a drive may hold its shards. So a batch replaces the
//! session by a *mark*: an empty control record, which is read only by key, and which backups and moves carry like any other.
//!
//! The mark keeps the fence. The id cannot be opened again, and none of its batches commits. Their outcomes are gone, so
//! they are [`Unknown`](crate::Outcome::Unknown): after `Fenced`, a writer would delete the shards of a batch that may have
//! committed. Marks are never deleted.

use bytes::Bytes;
use types::SessionId;

use crate::{Batch, Key, Kv, KvError, Write, control};

/// The beginning of the keys of [`control::ENDED_SESSION`].
const PREFIX: &[u8] = b"/ended-sessions/";

/// The key of a session's mark.
///
/// # Errors
/// As [`control::ControlKind::key`].
pub fn mark(id: SessionId) -> Result<Key, KvError> {
    Ok(control::ENDED_SESSION.key(&[&id])?)
}

/// Whether the session has ended and was forgotten. Ask after [`Kv::sessions`] has lacked it: the other order can miss both.
///
/// # Errors
/// Those of the store.
pub async fn is_forgotten(kv: &dyn Kv, id: SessionId) -> Result<bool, KvError> {
    Ok(kv.get(&mark(id)?).await?.is_some())
}

impl Batch {
    /// Replaces an ended session and its outcomes by its mark. The store refuses the batch if the session is open.
    ///
    /// A replica of 0.3 would put the mark and keep the session. Commit it only in format 4.
    ///
    /// # Errors
    /// As [`mark`].
    pub fn forget_session(&mut self, id: SessionId) -> Result<(), KvError> {
        self.put(mark(id)?, Bytes::new());
        Ok(())
    }

    /// The sessions of [`Self::forget_session`].
    pub(crate) fn forgotten_sessions(&self) -> impl Iterator<Item = SessionId> {
        self.writes.iter().filter_map(|write| {
            let Write::Put(key, _) = write else { return None };
            std::str::from_utf8(key.as_bytes().strip_prefix(PREFIX)?).ok()?.parse().ok()
        })
    }
}
