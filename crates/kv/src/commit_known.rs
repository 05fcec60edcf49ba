//! Commits whose outcome has to be known.

use types::{BatchId, Revision};

use crate::{Batch, Kv, KvError, Outcome};

/// How often a batch is repeated when its outcome is not known.
const ATTEMPTS: u32 = 3;

/// Commits a batch, and asks again under the same id while nobody can say what became of it. Gives the commit's
/// revision; `None` when a guard did not hold.
///
/// # Errors
/// When the store does not answer, the writer session has ended, or the outcome is still in doubt: what the batch
/// changes has to be read again then.
pub async fn commit_known(
    kv: &dyn Kv,
    id: BatchId,
    batch: Batch,
) -> Result<Option<Revision>, KvError> {
    for _ in 0..ATTEMPTS {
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
    Err(KvError::Unavailable("nobody can say whether it was written".to_owned()))
}
