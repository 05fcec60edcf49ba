//! Counts the work of a decision. Policies and requests each have limits, but their product would occupy a thread for
//! minutes.

use std::cell::Cell;

/// The most steps of one decision. A step compares one byte.
const DECISION_MAX_STEPS: usize = 1 << 24;
/// The fixed cost of a comparison.
const COMPARISON_STEPS: usize = 16;

/// The steps taken so far. Once it is exhausted, matches fail early, so their results mean nothing.
#[derive(Default)]
pub(super) struct Effort(Cell<usize>);

impl Effort {
    /// Counts one comparison of `bytes`; `None` when the work must stop.
    pub(super) fn spend(&self, bytes: usize) -> Option<()> {
        self.0.set(self.0.get().saturating_add(COMPARISON_STEPS + bytes));
        (!self.is_exhausted()).then_some(())
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.0.get() > DECISION_MAX_STEPS
    }

    pub(super) fn steps(&self) -> usize {
        self.0.get()
    }
}
