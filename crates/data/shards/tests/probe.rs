//! Faults of the file system that the status must show, although no shard is being written.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use runtime::Runtime;
use runtime::disk::{Call, Disk, Interposed, Interposer};
use shards::{DriveState, ShardError, Store};

use crate::common::*;

#[derive(Default)]
struct ChosenErrors {
    of_probe: Mutex<Option<ErrorKind>>,
    of_create: Mutex<Option<ErrorKind>>,
}

impl Interposer for ChosenErrors {
    fn intercept<T>(
        &self,
        call: Call,
        _: &Path,
        inner: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let error = self.of_create.lock().filter(|_| call == Call::Create);
        error.map_or_else(inner, |kind| Err(kind.into()))
    }

    fn probe(&self, _: &dyn Disk, _: &Path) -> io::Result<()> {
        self.of_probe.lock().map_or(Ok(()), |kind| Err(kind.into()))
    }
}

fn store_with(errors: &Arc<ChosenErrors>) -> Arc<Store> {
    let disk = Interposed::new(sim_drive(256 << 20, 1), errors.clone());
    Store::open(disk, Runtime::simulated(1), Path::new(DIR), options()).expect("opened")
}

#[tokio::test]
async fn an_idle_drive_shows_that_it_is_dead_out_of_inodes_or_read_only() {
    let errors = Arc::default();
    let store = store_with(&errors);
    for (error, state) in [
        (Some(ErrorKind::Other), DriveState::Away),
        (Some(ErrorKind::StorageFull), DriveState::Full),
        (None, DriveState::Up),
        (Some(ErrorKind::ReadOnlyFilesystem), DriveState::Suspect),
        (None, DriveState::Suspect),
    ] {
        *errors.of_probe.lock() = error;
        assert_eq!(store.look_now().await.state, state, "{error:?}");
    }
}

#[tokio::test]
async fn a_drive_over_its_quota_reports_that_it_refuses_shards() {
    let errors = Arc::default();
    let store = store_with(&errors);
    assert_eq!(store.look_now().await.missing_bytes, 0);
    *errors.of_create.lock() = Some(ErrorKind::QuotaExceeded);
    assert!(matches!(put(&store, &shard(1, 1, 2 << 20)).await, Err(ShardError::Full { .. })));
    assert!(store.look_now().await.missing_bytes > 0);
}
