//! Commits a batch and resolves an unknown outcome.

use types::{BatchId, Revision};

use crate::{Batch, Kv, KvError, Outcome};

/// Most times that one batch is sent.
const SENDS_MAX: u32 = 3;

/// Commits a batch, repeating it under the same id while the outcome is unknown. Returns the commit's revision, or `None`
/// when a guard failed.
///
/// # Errors
/// When the store does not answer, the writer session has ended, or the outcome stays unknown. The batch may have
/// committed, so the caller must read before it writes again.
pub async fn commit_known(
    kv: &dyn Kv,
    id: BatchId,
    batch: Batch,
) -> Result<Option<Revision>, KvError> {
    for _ in 0..SENDS_MAX {
        match kv.commit(id, batch.clone()).await? {
            Outcome::Committed(revision) => return Ok(Some(revision)),
            Outcome::Conflict(_) => return Ok(None),
            Outcome::Fenced => {
                let why = "the writer session of this process has ended";
                return Err(KvError::Unavailable(why.to_owned()));
            }
            Outcome::Unknown => {}
        }
    }
    Err(KvError::Unavailable("the outcome of the write is unknown".to_owned()))
}
