//! The cost of a pass over records, from which a worker derives its rest before the next pass.

use std::time::Duration;

/// A step that took longer has waited for an election or a silent drive. That says nothing about the size of the store,
/// and a multiple of it would keep the worker resting long after the outage.
const STEP_MAX: Duration = Duration::from_secs(1);

/// The time that the steps of a pass have worked.
#[derive(Clone, Copy, Default)]
pub(crate) struct PassCost(Duration);

impl PassCost {
    pub(crate) fn add_step(&mut self, took: Duration) {
        self.0 += took.min(STEP_MAX);
    }

    /// A rest of `factor` times the cost.
    pub(crate) fn rest(self, factor: u32) -> Duration {
        self.0 * factor
    }
}
