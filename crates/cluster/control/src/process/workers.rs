//! Listing and steering the background workers of this process. Neither touches drives or metadata, and neither needs the operators' token.

use runtime::{UnknownWorker, Workers};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use host::node::{WorkerActivity, WorkerProgress, WorkerStatus};

/// The background workers of a process.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct WorkerList {
    /// In the order of their names.
    pub workers: Vec<WorkerStatus>,
}

/// An operator's order to a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Stop after the current step.
    Pause,
    /// Continue.
    Resume,
    /// Run one round now, even if paused.
    Run,
}

/// Lists the workers.
pub fn list(workers: &Workers) -> WorkerList {
    WorkerList { workers: WorkerStatus::of_all(workers) }
}

/// Gives the worker `name` an order and returns its status.
///
/// # Errors
/// [`UnknownWorker`].
pub fn steer(workers: &Workers, name: &str, order: Order) -> Result<WorkerStatus, UnknownWorker> {
    match order {
        Order::Pause => workers.pause(name),
        Order::Resume => workers.resume(name),
        Order::Run => workers.run_now(name),
    }?;
    tracing::info!(worker = name, ?order, "an operator steers");
    let states = workers.states();
    let unknown =
        || UnknownWorker { name: name.to_owned(), known: states.keys().copied().collect() };
    states.get(name).map(|state| WorkerStatus::new(name, state)).ok_or_else(unknown)
}
