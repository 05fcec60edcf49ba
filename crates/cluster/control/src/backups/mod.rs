//! Backups while a server runs: their schedules, their age, and the bytes that their holds keep.
//!
//! `schedule` decides when to write and to delete. Its destinations are a `directory`, the `drives` and a `remote`
//! bucket. `source` reads a backup of any of them back, without a server.
//!
//! Not here: a backup into a named file, and restores (`metadata`); the plain file's format (`kv::transfer`).

mod bucket;
mod check;
mod choice;
mod directory;
mod drive_file;
mod drives;
mod encrypted;
mod fingerprint;
mod held;
pub(crate) mod last;
mod name;
mod operations;
mod plain_copy;
mod remote;
mod schedule;
mod source;
mod state;
#[cfg(test)]
mod tests;
mod upload;
mod writer;

pub use bucket::{BackupBucket, BackupUrl, MalformedBackupUrl, key_of_aws};
pub use check::BackupCheck;
pub use held::HeldBytesCounter;
pub use operations::{BackupSetup, GetBackups, NoSchedule, ScheduleInfo, StartBackup};
pub use schedule::BackupWorker;
pub use source::{BackupSource, FetchedBackup};
pub use state::{BackupDestination, BackupSchedule, BucketKeyFinder, DriveBackups, ScheduleState};
