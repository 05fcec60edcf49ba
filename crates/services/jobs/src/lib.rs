//! Long, resumable work.
//!
//! A [`Job`] is one control record with a cursor. [`Jobs`] submits, lists and cancels jobs on any machine. A service
//! implements [`JobKind`], and the [`JobRunner`] calls its steps and stores the cursor. Each write guards the revision that
//! it read, so a runner that has lost its lease overwrites neither a newer cursor nor a cancellation.
//!
//! Not here: endless loops (`runtime::Worker`), and the scans that the engines resume from records of their own.

mod intake;
mod kind;
mod leftovers;
mod orders;
mod record;
mod runner;
mod slice;
mod store;
mod summary;
#[cfg(test)]
mod tests;

pub use kind::{JobKind, StepError, StepOutcome, WorkOutcome};
pub use leftovers::leftovers;
pub use record::{Job, JobProgress, JobState};
pub use runner::JobRunner;
pub use store::{JobError, Jobs};
