//! Filling a store in memory that was never written: see [`Import`].

use std::sync::Arc;

use parking_lot::Mutex;
use types::Revision;

use super::State;
use crate::engine::{SessionRecord, closed};
use crate::{Event, Import, KvError, SessionInfo, Slices};

/// An import under way. Dropped before its end it leaves a store that serves nothing.
pub(super) struct MemoryImport {
    state: Arc<Mutex<State>>,
    newest: Revision,
}

impl MemoryImport {
    /// Begins, when nothing was ever written.
    pub(super) fn begin(state: Arc<Mutex<State>>) -> Result<Self, KvError> {
        {
            let mut state = state.lock();
            state.check_open()?;
            if state.newest(Slices::ALL) != Revision(0) || !state.sessions.infos().is_empty() {
                let why = "the store already holds something: only one that was never written can be filled";
                return Err(KvError::Unavailable(why.to_owned()));
            }
            state.half_filled = true;
        }
        Ok(Self { state, newest: Revision(0) })
    }
}

#[async_trait::async_trait]
impl Import for MemoryImport {
    async fn apply(&mut self, events: Vec<Event>) -> Result<(), KvError> {
        let mut state = self.state.lock();
        if !state.open {
            return Err(closed());
        }
        for Event { key, value, revision } in events {
            self.newest = self.newest.max(revision);
            state.records.put(key, value, revision);
        }
        Ok(())
    }

    async fn finish(
        self: Box<Self>,
        revision: Revision,
        sessions: Vec<SessionInfo>,
    ) -> Result<(), KvError> {
        let mut state = self.state.lock();
        if !state.open {
            return Err(closed());
        }
        if revision < self.newest {
            return Err(KvError::Corrupt(format!(
                "a record has revision {}, which is newer than the store's, {revision}",
                self.newest
            )));
        }
        state.raise(Slices::ALL, revision);
        for info in sessions {
            state.sessions.put(SessionRecord::without_outcomes(info));
        }
        state.history.restart(revision);
        state.half_filled = false;
        Ok(())
    }
}
