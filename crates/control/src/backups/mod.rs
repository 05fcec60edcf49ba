//! Backups while a server runs: their schedule, their age, and the bytes that their holds keep.
//!
//! Not here: a backup on request, and restores (`metadata`); the file's format (`kv::transfer`).

mod check;
mod directory;
mod held;
pub(crate) mod last;
mod schedule;
#[cfg(test)]
mod tests;

pub use check::BackupCheck;
pub use held::HeldBytesCounter;
pub use schedule::{BackupSchedule, BackupWorker};
