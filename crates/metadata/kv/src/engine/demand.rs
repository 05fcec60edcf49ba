//! What a store is asked to change, and what came of it: free of who asked, so that it can be queued, logged and
//! repeated alike on every replica.

use types::{BatchId, Revision, SessionId, UnixMillis};

use super::group::{Base, Group, Refused};
use crate::{Batch, KvError, Outcome};

/// A change that is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Demand {
    /// See [`crate::Kv::commit`].
    Commit {
        /// Identifies the batch across retries.
        id: BatchId,
        /// Its guards and writes.
        batch: Batch,
    },
    /// See [`crate::Kv::open_session`].
    OpenSession {
        /// The new session.
        id: SessionId,
        /// Its owner and purpose.
        label: String,
        /// The time on the caller's clock.
        now: UnixMillis,
    },
    /// See [`crate::Kv::report_oldest_read`].
    ReportOldestRead {
        /// The reporting session.
        id: SessionId,
        /// The oldest revision that it still reads at.
        oldest: Revision,
    },
    /// See [`crate::Kv::end_session`].
    EndSession {
        /// The session to end.
        id: SessionId,
    },
}

/// What came of a demand that was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Done {
    /// Of a commit.
    Outcome(Outcome),
    /// Of a session that was opened or has reported.
    Unit,
    /// Of a session that was ended: the commit that did it.
    Revision(Revision),
}

impl Done {
    /// Of a commit.
    pub fn outcome(self) -> Result<Outcome, KvError> {
        match self {
            Self::Outcome(outcome) => Ok(outcome),
            _ => Err(mismatched()),
        }
    }

    /// Of a session that was opened or has reported.
    pub fn unit(self) -> Result<(), KvError> {
        match self {
            Self::Unit => Ok(()),
            _ => Err(mismatched()),
        }
    }

    /// Of a session that was ended.
    pub fn revision(self) -> Result<Revision, KvError> {
        match self {
            Self::Revision(revision) => Ok(revision),
            _ => Err(mismatched()),
        }
    }
}

fn mismatched() -> KvError {
    KvError::Corrupt("the answer is of another kind than the demand".to_owned())
}

impl Demand {
    /// Bytes that it keeps in memory while it waits, about.
    pub fn waiting_bytes(&self) -> usize {
        let Self::Commit { batch, .. } = self else { return 64 };
        64 * (1 + batch.guards.len() + batch.writes.len()) + batch.bytes()
    }

    /// The batch that it commits.
    pub fn batch_id(&self) -> Option<BatchId> {
        match self {
            Self::Commit { id, .. } => Some(*id),
            _ => None,
        }
    }
}

impl<B: Base> Group<'_, B> {
    /// Evaluates a demand behind all that the group holds. A batch that was decided before has its first outcome
    /// and no second effect; of a new one, `admit` may say that it is not taken.
    ///
    /// # Errors
    /// When nothing came of it.
    pub fn carry_out(
        &mut self,
        demand: Demand,
        admit: impl FnOnce(&Batch) -> Result<(), KvError>,
    ) -> Result<Done, KvError> {
        if let Demand::Commit { id, batch } = &demand
            && self.decided(*id).is_none()
        {
            admit(batch)?;
        }
        Ok(self.evaluate(demand)?)
    }

    /// As [`Self::carry_out`] with nothing to admit, and tells what is an answer from what could not be read.
    ///
    /// # Errors
    /// When nothing came of it.
    pub fn evaluate(&mut self, demand: Demand) -> Result<Done, Refused> {
        Ok(match demand {
            Demand::Commit { id, batch } => Done::Outcome(match self.decided(id) {
                Some(outcome) => outcome,
                None => self.commit(id, batch)?,
            }),
            Demand::OpenSession { id, label, now } => {
                self.open_session(id, label, now)?;
                Done::Unit
            }
            Demand::ReportOldestRead { id, oldest } => {
                self.report_oldest_read(id, oldest)?;
                Done::Unit
            }
            Demand::EndSession { id } => Done::Revision(self.end_session(id)?),
        })
    }
}
