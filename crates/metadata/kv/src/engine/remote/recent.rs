//! What this process knows by itself of batches that it handed on: for answers when the server cannot be asked.

use std::collections::{HashMap, VecDeque};

use types::BatchId;

use crate::engine::WINDOW_SLOTS;
use crate::{KvError, Outcome};

/// Batches remembered.
const REMEMBERED: usize = WINDOW_SLOTS as usize;

/// The newest batches and what became of them: [`Outcome::Unknown`] for those in doubt.
#[derive(Default)]
pub struct Recent {
    outcomes: HashMap<BatchId, Outcome>,
    order: VecDeque<BatchId>,
}

impl Recent {
    /// Remembers what a caller was told, as far as that cannot change.
    pub fn note(&mut self, id: BatchId, outcome: Outcome) {
        // A session may be opened later, and the end of one is in the store.
        if outcome == Outcome::Fenced {
            return;
        }
        let known = self.outcomes.get(&id).copied();
        // What was decided stays so, even when it is too long ago for the store.
        if outcome == Outcome::Unknown && known.is_some() {
            return;
        }
        self.outcomes.insert(id, outcome);
        if known.is_some() {
            return;
        }
        self.order.push_back(id);
        if self.order.len() > REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.outcomes.remove(&oldest);
        }
    }

    /// What became of a batch that is not handed on now, or else that nothing did and why.
    pub fn known(&self, id: BatchId, error: KvError) -> Result<Outcome, KvError> {
        self.outcomes.get(&id).copied().ok_or(error)
    }
}

#[cfg(test)]
mod tests {
    use types::{Revision, SessionId};

    use super::*;

    #[test]
    fn the_newest_are_remembered_as_they_ended() {
        let mut recent = Recent::default();
        let id = |sequence| BatchId { session: SessionId::new(1), sequence };
        let error = || KvError::Unavailable("away".to_owned());
        recent.note(id(1), Outcome::Unknown);
        recent.note(id(2), Outcome::Fenced);
        assert!(matches!(recent.known(id(1), error()), Ok(Outcome::Unknown)));
        assert!(recent.known(id(2), error()).is_err());
        recent.note(id(1), Outcome::Committed(Revision(7)));
        recent.note(id(1), Outcome::Unknown);
        assert!(matches!(recent.known(id(1), error()), Ok(Outcome::Committed(Revision(7)))));
        for sequence in 0..REMEMBERED as u64 {
            recent.note(id(10 + sequence), Outcome::Conflict(0));
        }
        assert!(recent.known(id(1), error()).is_err());
        assert_eq!(recent.order.len(), recent.outcomes.len());
    }
}
