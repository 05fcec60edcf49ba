//! Scheduled backups of the metadata, and the bytes that their holds keep.

use control::backups::{BackupCheck, BackupWorker, HeldBytesCounter};

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    let control = services.control;
    let schedules = control.backups.clone();
    control
        .keyring
        .keep_keys_for(move || schedules.iter().filter_map(|it| it.oldest_backup()).min());
    services.add_check(BackupCheck::new(control));
    for worker in BackupWorker::all(control) {
        services.add_worker(worker);
    }
    services.add_worker(HeldBytesCounter::new(control));
}
