//! Scheduled backups of the metadata, and the bytes that their holds keep.

use control::backups::{BackupCheck, BackupWorker, HeldBytesCounter};

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    let control = services.control;
    let worker = BackupWorker::new(control);
    services.add_check(BackupCheck::new(control, &worker));
    services.add_worker(worker);
    services.add_worker(HeldBytesCounter::new(control));
}
