//! What a sequence of records adds up to. The same steps are taken when they are asked for, when they are written,
//! and when they are read again after a start, so that the three never disagree.

use super::format::{EntryId, Op, State};

impl State {
    /// Takes one record into account.
    ///
    /// # Errors
    /// Why no log holds this record here; the state is as before.
    pub(super) fn step(&mut self, op: &Op) -> Result<(), &'static str> {
        match op {
            Op::Entry { id, .. } => self.append(*id)?,
            Op::Truncate { last } => self.truncate(*last)?,
            Op::Vote(vote) => self.vote = Some(*vote),
            Op::Purge(id) => self.purge(*id),
            Op::Committed(id) => self.committed = Some(*id),
            Op::Seal { .. } | Op::Mark => {}
        }
        Ok(())
    }

    fn append(&mut self, id: EntryId) -> Result<(), &'static str> {
        if let Some(last) = self.last {
            if last.index.checked_add(1) != Some(id.index) {
                return Err("an entry does not follow the one before it");
            }
            if id.term < last.term {
                return Err("an entry is of an older term than the one before it");
            }
        }
        self.last = Some(id);
        Ok(())
    }

    fn truncate(&mut self, last: Option<EntryId>) -> Result<(), &'static str> {
        let index = |id: Option<EntryId>| id.map(|id| id.index);
        if index(last) > index(self.last) || index(last) < index(self.purged) {
            return Err("entries were cut off that are not there");
        }
        self.last = last;
        Ok(())
    }

    fn purge(&mut self, id: EntryId) {
        if self.purged.is_some_and(|purged| purged.index >= id.index) {
            return;
        }
        self.purged = Some(id);
        if self.last.is_none_or(|last| last.index <= id.index) {
            self.last = Some(id);
        }
    }

    /// Index of the next entry, if there are entries or ever were.
    pub(super) fn next_index(&self) -> Option<u64> {
        self.last.map(|last| last.index.saturating_add(1))
    }

    /// Whether there is any entry that was not purged.
    pub(super) fn has_entries(&self) -> bool {
        self.last.map(|id| id.index) > self.purged.map(|id| id.index)
    }
}
