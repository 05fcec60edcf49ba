//! What is still to be seen: a record that an operation must yet see may not be changed before, and a record
//! that comes to be must be the one that is seen. This finds out at once where an order is going wrong, and
//! not only when the search arrives at the one who saw it.

use std::collections::BTreeMap;

use super::plan::{Action, Plan, Step, Test};
use super::state::{Cell, State, UNSEEN, Undo, Value};

/// A record: its key and the revision that put it.
type Record = (usize, u64);

/// Who sees which record.
#[derive(Default)]
pub(super) struct Outlook {
    observers: BTreeMap<Record, Vec<usize>>,
    values: BTreeMap<Record, (Value, usize)>,
}

/// Why a change cannot be next: this step would never see this key as it did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Harm {
    pub(super) key: usize,
    pub(super) observer: usize,
}

impl Outlook {
    pub(super) fn new(plan: &Plan) -> Self {
        let mut outlook = Self::default();
        for (number, step) in plan.steps.iter().enumerate().filter(|(_, step)| step.must) {
            for (record, value) in seen(step) {
                outlook.observers.entry(record).or_default().push(number);
                if let Some(value) = value {
                    outlook.values.entry(record).or_insert((value, number));
                }
            }
        }
        outlook
    }

    /// Looks at the changes that `step` has just made.
    pub(super) fn harm(
        &self,
        state: &State,
        changes: &[Undo],
        step: usize,
        is_placed: impl Fn(usize) -> bool,
    ) -> Option<Harm> {
        for (number, change) in changes.iter().enumerate() {
            let Undo::Cell(key, before) = *change else { continue };
            // What the step itself has put and changed again was never there for anybody.
            let is_first = !changes.iter().take(number).any(|earlier| earlier.is_of(key));
            let overwritten = before.filter(|cell| is_first && cell.revision != UNSEEN);
            if let Some(observer) = overwritten.and_then(|cell| {
                let observers = self.observers.get(&(key, cell.revision))?;
                observers.iter().copied().find(|number| *number != step && !is_placed(*number))
            }) {
                return Some(Harm { key, observer });
            }
            if let Some(Cell { value, revision }) = state.cells.get(key).copied().flatten()
                && let Some((wanted, observer)) = self.values.get(&(key, revision)).copied()
                && wanted != value
            {
                return Some(Harm { key, observer });
            }
        }
        None
    }
}

/// The records that a step sees, and their values where it sees those.
fn seen(step: &Step) -> Vec<(Record, Option<Value>)> {
    let at = |test: &Test| match test {
        Test::Revision(key, revision) => Some(((*key, *revision), None)),
        _ => None,
    };
    match &step.action {
        Action::Observe { cells, .. } => cells
            .iter()
            .filter_map(|observed| {
                observed.cell.map(|cell| ((observed.key, cell.revision), Some(cell.value)))
            })
            .collect(),
        Action::Commit { tests, .. } => tests.iter().filter_map(at).collect(),
        Action::Conflict { tests, .. } => {
            tests.split_last().map_or(&[][..], |(_, held)| held).iter().filter_map(at).collect()
        }
        Action::Fenced { .. } | Action::End { .. } => Vec::new(),
    }
}
