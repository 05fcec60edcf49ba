//! Backups while a server runs: their schedule, their age, and the bytes that their holds keep.
//!
//! Not here: a backup into a named file, and restores (`metadata`); the file's format (`kv::transfer`).

mod check;
mod directory;
mod held;
pub(crate) mod last;
mod operations;
mod schedule;
#[cfg(test)]
mod tests;

pub use check::BackupCheck;
pub use held::HeldBytesCounter;
pub use operations::{BackupSetup, GetBackups, NoSchedule, ScheduleInfo, StartBackup};
pub use schedule::{BackupSchedule, BackupWorker, ScheduleState};
