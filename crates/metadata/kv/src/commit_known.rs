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
    let why = match commit_repeating(kv, id, batch).await? {
        Outcome::Committed(revision) => return Ok(Some(revision)),
        Outcome::Conflict(_) => return Ok(None),
        Outcome::Fenced => "the writer session of this process has ended",
        Outcome::Unknown => "the outcome of the write is unknown",
    };
    Err(KvError::Unavailable(why.to_owned()))
}

/// [`commit_known`] for callers that report a fenced session and an unknown outcome with errors of their own.
///
/// # Errors
/// When the store does not answer.
pub async fn commit_repeating(kv: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
    for _ in 0..SENDS_MAX {
        match kv.commit(id, batch.clone()).await? {
            Outcome::Unknown => {}
            outcome => return Ok(outcome),
        }
    }
    Ok(Outcome::Unknown)
}
