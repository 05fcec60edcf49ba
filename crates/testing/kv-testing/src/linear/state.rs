//! The sequential specification: what a store holds, and whether an operation may be next.

use super::plan::{Action, Effect, Observed, Step, Test};

/// A value. Eight bytes are always taken as a number, for only the owner of a key knows what it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Value {
    /// A counter's.
    Number(i64),
    /// The number of a byte string in the plan.
    Text(u32),
}

/// The revision of a commit that nobody saw.
pub(super) const UNSEEN: u64 = u64::MAX;

/// A record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Cell {
    pub(super) value: Value,
    /// Who put it, or [`UNSEEN`].
    pub(super) revision: u64,
}

/// What the store holds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct State {
    /// By number of the key.
    pub(super) cells: Vec<Option<Cell>>,
    /// The newest revision is at least this.
    pub(super) floor: u64,
    /// By number of the session: whether it has ended.
    pub(super) ended: Vec<bool>,
}

/// Why an operation cannot be next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mismatch {
    /// It saw something else at this key.
    Cell(usize),
    /// It saw a revision that is past or not reached.
    Revision,
    /// This guard does not hold, and it did.
    GuardFails(usize),
    /// This guard holds, and it did not.
    GuardHolds(usize),
    /// Its session has ended.
    Ended,
    /// Its session lives.
    Lives,
    /// It adds to what is no number, or beyond what a number holds.
    NoNumber(usize),
}

/// How to take back a change.
#[derive(Clone, Copy, Debug)]
pub(super) enum Undo {
    Cell(usize, Option<Cell>),
    Floor(u64),
    Ended(usize),
}

impl Undo {
    /// Whether it is a change of this key.
    pub(super) fn is_of(self, key: usize) -> bool {
        matches!(self, Self::Cell(changed, _) if changed == key)
    }
}

impl State {
    pub(super) fn new(keys: usize, sessions: usize) -> Self {
        Self { cells: vec![None; keys], floor: 0, ended: vec![false; sessions] }
    }

    fn cell(&self, key: usize) -> Option<Cell> {
        self.cells.get(key).copied().flatten()
    }

    fn is_ended(&self, session: Option<usize>) -> bool {
        session.and_then(|session| self.ended.get(session)).copied().unwrap_or(false)
    }

    fn holds(&self, test: &Test) -> bool {
        match test {
            Test::Absent(key) => self.cell(*key).is_none(),
            Test::Exists(key) => self.cell(*key).is_some(),
            Test::Revision(key, revision) => {
                self.cell(*key).is_some_and(|cell| cell.revision == *revision)
            }
            Test::Empty(keys) => keys.iter().all(|key| self.cell(*key).is_none()),
            Test::AtMost(key, most, added) => {
                let stored = match self.cell(*key).map(|cell| cell.value) {
                    None => 0,
                    Some(Value::Number(number)) => i128::from(number),
                    Some(Value::Text(_)) => return false,
                };
                stored + added <= i128::from(*most)
            }
        }
    }

    /// Whether what only reads may be next; `below` is the next revision that is known to be another's.
    pub(super) fn explains(&self, step: &Step, below: u64) -> Result<(), Mismatch> {
        match &step.action {
            Action::Observe { cells, at } => {
                for Observed { key, cell } in cells {
                    if self.cell(*key) != *cell {
                        return Err(Mismatch::Cell(*key));
                    }
                }
                match at {
                    Some(at) if *at < self.floor || *at >= below => Err(Mismatch::Revision),
                    _ => Ok(()),
                }
            }
            Action::Conflict { session, tests } => {
                if self.is_ended(*session) {
                    return Err(Mismatch::Ended);
                }
                let last = tests.len().saturating_sub(1);
                for (index, test) in tests.iter().enumerate() {
                    match (self.holds(test), index == last) {
                        (false, false) => return Err(Mismatch::GuardFails(index)),
                        (true, true) => return Err(Mismatch::GuardHolds(index)),
                        _ => {}
                    }
                }
                Ok(())
            }
            Action::Fenced { session } => {
                if self.is_ended(*session) {
                    Ok(())
                } else {
                    Err(Mismatch::Lives)
                }
            }
            Action::Commit { session, tests, .. } => {
                if self.is_ended(*session) {
                    return Err(Mismatch::Ended);
                }
                match tests.iter().position(|test| !self.holds(test)) {
                    Some(index) => Err(Mismatch::GuardFails(index)),
                    None => Ok(()),
                }
            }
            Action::End { session } => {
                if self.is_ended(Some(*session)) {
                    Err(Mismatch::Ended)
                } else {
                    Ok(())
                }
            }
        }
    }

    /// Does what a step that [`Self::explains`] accepts does, as `revision` (or [`UNSEEN`]), and notes how to
    /// take it back.
    pub(super) fn apply(
        &mut self,
        step: &Step,
        revision: u64,
        undo: &mut Vec<Undo>,
    ) -> Result<(), Mismatch> {
        let mark = undo.len();
        match &step.action {
            Action::Observe { at, .. } => {
                if let Some(at) = at {
                    self.raise(*at, undo);
                }
            }
            Action::Conflict { .. } | Action::Fenced { .. } => {}
            Action::Commit { effects, .. } => {
                for (key, effect) in effects {
                    if let Err(mismatch) = self.affect(*key, effect, revision, undo) {
                        self.take_back(undo, mark);
                        return Err(mismatch);
                    }
                }
                self.raise(if revision == UNSEEN { self.floor + 1 } else { revision }, undo);
            }
            Action::End { session } => {
                if let Some(ended) = self.ended.get_mut(*session) {
                    *ended = true;
                    undo.push(Undo::Ended(*session));
                }
                self.raise(if revision == UNSEEN { self.floor + 1 } else { revision }, undo);
            }
        }
        Ok(())
    }

    fn raise(&mut self, floor: u64, undo: &mut Vec<Undo>) {
        if floor != self.floor {
            undo.push(Undo::Floor(self.floor));
            self.floor = floor;
        }
    }

    fn affect(
        &mut self,
        key: usize,
        effect: &Effect,
        revision: u64,
        undo: &mut Vec<Undo>,
    ) -> Result<(), Mismatch> {
        let before = self.cell(key);
        let after = match effect {
            Effect::Put(value) => Some(Cell { value: *value, revision }),
            Effect::Delete => None,
            Effect::Add(by) => {
                let stored = match before.map(|cell| cell.value) {
                    None => Some(0),
                    Some(Value::Number(number)) => Some(number),
                    Some(Value::Text(_)) => None,
                };
                let sum = stored.and_then(|number| number.checked_add(*by));
                let number = sum.ok_or(Mismatch::NoNumber(key))?;
                Some(Cell { value: Value::Number(number), revision })
            }
        };
        if let Some(cell) = self.cells.get_mut(key).filter(|_| before != after) {
            *cell = after;
            undo.push(Undo::Cell(key, before));
        }
        Ok(())
    }

    /// Takes back all changes behind `mark`.
    pub(super) fn take_back(&mut self, undo: &mut Vec<Undo>, mark: usize) {
        for change in undo.drain(mark..).rev() {
            match change {
                Undo::Cell(key, before) => {
                    if let Some(cell) = self.cells.get_mut(key) {
                        *cell = before;
                    }
                }
                Undo::Floor(floor) => self.floor = floor,
                Undo::Ended(session) => {
                    if let Some(ended) = self.ended.get_mut(session) {
                        *ended = false;
                    }
                }
            }
        }
    }
}
