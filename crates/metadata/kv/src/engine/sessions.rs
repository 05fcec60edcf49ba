//! Writer sessions and the outcomes of their batches, in memory. An engine changes the table only after
//! what it will say is durable.
//!
//! The reply to a commit can be lost although the commit succeeded. A blind retry would count twice, or conflict with its
//! own write. Each batch therefore has an id (session, sequence); the engine stores the outcome with the batch and answers
//! a retry from it.

use std::collections::BTreeMap;

use types::{BatchId, Revision, SessionId};

use crate::{Outcome, SessionInfo};

/// Outcomes remembered per session: about two seconds of the fastest commit rate measured.
pub const WINDOW_SLOTS: u64 = 65_536;

/// A writer session, as engines keep it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRecord {
    /// What the trait shows of it.
    pub info: SessionInfo,
    /// Nobody can say what became of batches with sequences below this: their outcomes were dropped after the
    /// session's end, or were left behind in the store that the session was brought over from. 0: of none.
    pub floor: u64,
}

impl SessionRecord {
    /// A session that has just been opened, or that outcomes will be added to.
    pub fn new(info: SessionInfo) -> Self {
        Self { info, floor: 0 }
    }

    /// Whether outcomes of it may be kept here.
    pub(crate) fn may_have_outcomes(&self) -> bool {
        self.floor <= self.info.last_sequence
    }

    /// A session whose outcomes up to now are not kept here: those of batches up to its last sequence, and the
    /// first of all, can be asked for no more.
    pub fn without_outcomes(info: SessionInfo) -> Self {
        let floor = info.last_sequence.saturating_add(1);
        Self { info, floor }
    }
}

/// What is remembered of a batch: only outcomes that are decided are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memo {
    /// It committed.
    Committed(Revision),
    /// This guard did not hold.
    Conflict(u32),
}

impl Memo {
    /// As the trait says it.
    pub fn outcome(self) -> Outcome {
        match self {
            Self::Committed(revision) => Outcome::Committed(revision),
            Self::Conflict(index) => Outcome::Conflict(index as usize),
        }
    }
}

/// What is known of a batch that was handed in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// It was never decided.
    Never,
    /// It was decided so.
    Decided(Memo),
    /// So many came behind it that nobody can say.
    TooOld,
}

/// The sessions that a group is evaluated against.
pub trait Sessions {
    /// One of them; `None` when it was never opened, or is forgotten.
    fn record(&self, id: SessionId) -> Option<&SessionRecord>;

    /// What is known of a batch; of an unknown session nothing ever was.
    fn seen(&self, id: BatchId) -> Seen;
}

/// What the slot of a sequence says of it, given the highest sequence there that has an outcome.
pub(crate) fn seen_in_slot(slot: Option<(u64, Memo)>, sequence: u64) -> Seen {
    match slot {
        Some((held, memo)) if held == sequence => Seen::Decided(memo),
        Some((held, _)) if held > sequence => Seen::TooOld,
        // The slot only ever rises, so a batch that it has not reached was never decided.
        _ => Seen::Never,
    }
}

/// One session.
pub(crate) struct Session {
    pub(crate) record: SessionRecord,
    /// Slot `sequence % WINDOW_SLOTS` holds the highest such sequence with an outcome.
    window: Vec<Option<(u64, Memo)>>,
}

impl Session {
    /// A session without outcomes.
    pub(crate) fn new(record: SessionRecord) -> Self {
        Self { record, window: Vec::new() }
    }

    /// What is known of the batch with this sequence.
    pub(crate) fn seen(&self, sequence: u64) -> Seen {
        if sequence < self.record.floor {
            return Seen::TooOld;
        }
        let slot = self.window.get((sequence % WINDOW_SLOTS) as usize).copied().flatten();
        seen_in_slot(slot, sequence)
    }

    fn remember(&mut self, sequence: u64, memo: Memo) {
        let slot = (sequence % WINDOW_SLOTS) as usize;
        if self.window.len() <= slot {
            self.window.resize(slot + 1, None);
        }
        if let Some(place) = self.window.get_mut(slot) {
            *place = Some((sequence, memo));
        }
        self.record.info.last_sequence = self.record.info.last_sequence.max(sequence);
    }
}

/// All sessions.
#[derive(Default)]
pub struct SessionTable {
    sessions: BTreeMap<SessionId, Session>,
}

impl Sessions for SessionTable {
    fn record(&self, id: SessionId) -> Option<&SessionRecord> {
        self.sessions.get(&id).map(|session| &session.record)
    }

    fn seen(&self, id: BatchId) -> Seen {
        self.seen(id)
    }
}

impl SessionTable {
    /// Puts or replaces a session's record and keeps its outcomes.
    pub fn put(&mut self, record: SessionRecord) {
        match self.sessions.get_mut(&record.info.id) {
            Some(session) => {
                let last = session.record.info.last_sequence.max(record.info.last_sequence);
                let floor = session.record.floor.max(record.floor);
                session.record = record;
                session.record.info.last_sequence = last;
                session.record.floor = floor;
            }
            None => {
                self.sessions.insert(record.info.id, Session::new(record));
            }
        }
    }

    /// Drops the outcomes of a session below a sequence that its record says are not kept.
    pub fn forget_below(&mut self, id: SessionId, floor: u64) {
        let Some(session) = self.sessions.get_mut(&id) else { return };
        if floor > session.record.info.last_sequence {
            session.window = Vec::new();
        }
    }

    /// Drops a session with its outcomes.
    pub fn remove(&mut self, id: SessionId) {
        self.sessions.remove(&id);
    }

    /// The batches of a session whose outcomes are kept.
    pub fn outcomes(&self, id: SessionId) -> impl Iterator<Item = BatchId> {
        let window = self.sessions.get(&id).map_or(&[][..], |session| &session.window);
        window
            .iter()
            .flatten()
            .map(move |(sequence, _)| BatchId { session: id, sequence: *sequence })
    }

    /// Records an outcome; one of an unknown session has nobody who could ask for it.
    pub fn remember(&mut self, id: BatchId, memo: Memo) {
        if let Some(session) = self.sessions.get_mut(&id.session) {
            session.remember(id.sequence, memo);
        }
    }

    /// What is known of a batch; of an unknown session nothing ever was.
    pub fn seen(&self, id: BatchId) -> Seen {
        self.sessions.get(&id.session).map_or(Seen::Never, |session| session.seen(id.sequence))
    }

    /// Whether no session was ever opened.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Sessions that have ended and whose outcomes are kept, with the commits that ended them.
    pub fn ended_with_outcomes(&self) -> Vec<(Revision, SessionId)> {
        let records = self.sessions.values().map(|session| &session.record);
        let kept = records.filter(|record| record.may_have_outcomes());
        kept.filter_map(|record| Some((record.info.ended?, record.info.id))).collect()
    }

    /// What the trait shows, by id.
    pub fn infos(&self) -> Vec<SessionInfo> {
        self.sessions.values().map(|session| session.record.info.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use types::UnixMillis;

    use super::*;

    fn table() -> SessionTable {
        let mut table = SessionTable::default();
        table.put(SessionRecord::new(info()));
        table
    }

    fn info() -> SessionInfo {
        SessionInfo {
            id: SessionId::new(1),
            label: String::new(),
            opened_at: UnixMillis(0),
            oldest_read: Revision(0),
            ended: None,
            last_sequence: 0,
        }
    }

    fn id(sequence: u64) -> BatchId {
        BatchId { session: SessionId::new(1), sequence }
    }

    #[test]
    fn outcomes_in_any_order_are_told_from_what_fell_out_of_the_window() {
        let mut table = table();
        let memo = |n| Memo::Committed(Revision(n));
        for sequence in [5, 3, 4, 0] {
            table.remember(id(sequence), memo(sequence));
        }
        assert_eq!(table.seen(id(3)), Seen::Decided(memo(3)));
        assert_eq!(table.seen(id(0)), Seen::Decided(memo(0)));
        assert_eq!(table.seen(id(1)), Seen::Never);
        table.remember(id(3 + WINDOW_SLOTS), memo(9));
        assert_eq!(table.seen(id(3)), Seen::TooOld);
        assert_eq!(table.seen(id(4)), Seen::Decided(memo(4)));
        assert_eq!(table.seen(id(6 + WINDOW_SLOTS)), Seen::Never);
        assert_eq!(table.seen(BatchId { session: SessionId::new(2), sequence: 3 }), Seen::Never);
    }

    #[test]
    fn a_forgotten_session_says_only_what_it_still_knows() {
        let mut table = table();
        table.remember(id(7), Memo::Conflict(0));
        let record = table.record(SessionId::new(1)).expect("is there").clone();
        let record = SessionRecord::without_outcomes(record.info);
        table.put(record);
        table.forget_below(SessionId::new(1), 8);
        assert_eq!(table.outcomes(SessionId::new(1)).count(), 0);
        assert_eq!(table.seen(id(7)), Seen::TooOld);
        assert_eq!(table.seen(id(8)), Seen::Never);
    }

    #[test]
    fn a_session_that_was_brought_over_has_doubts_only_of_what_came_before() {
        let mut table = SessionTable::default();
        table.put(SessionRecord::without_outcomes(SessionInfo { last_sequence: 9, ..info() }));
        assert_eq!(table.seen(id(0)), Seen::TooOld);
        assert_eq!(table.seen(id(9)), Seen::TooOld);
        assert_eq!(table.seen(id(10)), Seen::Never);
        table.remember(id(10), Memo::Committed(Revision(3)));
        assert_eq!(table.seen(id(10)), Seen::Decided(Memo::Committed(Revision(3))));
        // A change of the session does not bring the old batches back.
        table.put(SessionRecord::new(SessionInfo { oldest_read: Revision(2), ..info() }));
        assert_eq!(table.seen(id(9)), Seen::TooOld);
        assert_eq!(table.infos().first().map(|info| info.last_sequence), Some(10));
    }
}
