//! Keeps a request with many costly decisions from occupying the runtime's threads.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::OwnedMutexGuard;
use types::AccountId;

use super::Gate;

/// The work between two pauses, in the steps of [`crate::policy::Verdict`].
const SLICE_STEPS: usize = 1 << 18;

/// The steps of a case's decisions that no pacer has counted yet. A clone starts at 0.
#[derive(Default)]
pub(super) struct StepCounter(AtomicUsize);

impl StepCounter {
    pub(super) fn add(&self, steps: usize) {
        self.0.fetch_add(steps, Ordering::Relaxed);
    }

    pub(super) fn take(&self) -> usize {
        self.0.swap(0, Ordering::Relaxed)
    }
}

impl Clone for StepCounter {
    fn clone(&self) -> Self {
        Self::default()
    }
}

/// After its first slice of work, a request takes turns with the other costly requests of its tenant, so that they
/// use one thread together.
pub(super) struct DecisionPacer<'a> {
    gate: &'a Gate,
    tenant: AccountId,
    steps: usize,
    turn: Option<OwnedMutexGuard<()>>,
}

impl<'a> DecisionPacer<'a> {
    pub(super) fn new(gate: &'a Gate, tenant: AccountId) -> Self {
        Self { gate, tenant, steps: 0, turn: None }
    }

    /// Counts the steps of a decision, and pauses if they end a slice.
    pub(super) async fn spend(&mut self, steps: usize) {
        self.steps += steps;
        if self.steps >= SLICE_STEPS {
            (self.steps, self.turn) = (0, None);
            self.turn = Some(Box::pin(self.gate.costly_decisions.turn(self.tenant)).await);
            tokio::task::yield_now().await;
        }
    }
}
