//! The keyring's traces on the drives: the names of its newest keys, and copies from before `--keyring`.
//!
//! The names are no secret. They let `doctor` recognise a stale keyring without opening the metadata.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures::future::join_all;
use keys::{KeyId, Keyring, Purpose};
use runtime::Clock;
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};

use super::{DriveMount, OpenDrive, SHARES};
use crate::detached::on_thread;
use crate::places::META_INSIDE;
use crate::small_file::{read_file, write_mounted};

const KEY_IDS: &str = "key-ids.json";
/// The longest wait for the drives.
const PATIENCE: Duration = Duration::from_secs(2);

/// The newest keys of the keyring that the last server on this drive used; empty if unknown. Blocks.
pub fn last_key_ids(disk: &dyn Disk, drive: &Path) -> Vec<KeyId> {
    let bytes = read_file(disk, &drive.join(META_INSIDE).join(KEY_IDS)).ok().flatten();
    let stored = bytes.and_then(|bytes| kv::control::parse::<StoredIds>(&bytes));
    stored.map(|stored| stored.keys).unwrap_or_default()
}

/// The files of keyrings that servers have left on a drive. Blocks.
pub fn keyrings_on(disk: &dyn Disk, drive: &Path) -> Vec<PathBuf> {
    let dir = drive.join(META_INSIDE);
    let names = disk.list(&dir).unwrap_or_default().into_iter().map(|entry| entry.name);
    let is_plain = |name: &String| name.starts_with("keyring.") && !name.starts_with(SHARES);
    names.filter(is_plain).map(|name| dir.join(name)).collect()
}

#[derive(Serialize, Deserialize)]
struct StoredIds {
    v: u32,
    keys: Vec<KeyId>,
}

/// The last visit to each drive.
#[derive(Clone, Default)]
pub(super) struct KeyringTraces(Arc<Mutex<HashMap<PathBuf, DriveVisit>>>);

struct DriveVisit {
    mount: Weak<dyn DriveMount>,
    keys: Vec<KeyId>,
    is_busy: bool,
    leftovers: Vec<PathBuf>,
}

impl KeyringTraces {
    pub(super) fn leftovers(&self) -> Vec<PathBuf> {
        let mut all: Vec<_> = self.visits().values().flat_map(|it| it.leftovers.clone()).collect();
        all.sort();
        all
    }

    /// Visits the drives that are new, lack the names or had leftovers. Only the operator's own file has leftovers.
    pub(super) async fn refresh(
        &self,
        drives: Vec<OpenDrive>,
        (keyring, is_own): (&Keyring, bool),
        disk: &Arc<dyn Disk>,
        clock: &dyn Clock,
    ) {
        let keys = [Purpose::Cluster, Purpose::Control].map(|it| keyring.newest(it).id());
        let mut started = Vec::new();
        for drive in self.claim(drives, &keys) {
            let (traces, disk) = (self.clone(), disk.clone());
            started.push(on_thread("keyring-traces", move || {
                let is_written = write_ids(&*disk, &drive, &keys).is_ok();
                let leftovers = if is_own { keyrings_on(&*disk, &drive.path) } else { Vec::new() };
                let keys = if is_written { keys.to_vec() } else { Vec::new() };
                let visit = DriveVisit { mount: drive.mount, keys, is_busy: false, leftovers };
                traces.visits().insert(drive.path, visit);
            }));
        }
        runtime::timeout(clock, PATIENCE, join_all(started)).await;
    }

    /// The drives that need a visit, marked as busy.
    fn claim(&self, mut drives: Vec<OpenDrive>, keys: &[KeyId]) -> Vec<OpenDrive> {
        let mut visits = self.visits();
        visits.retain(|_, visit| drives.iter().any(|drive| drive.mount.ptr_eq(&visit.mount)));
        drives.retain(|drive| {
            let visit = visits.entry(drive.path.clone()).or_insert_with(|| DriveVisit {
                mount: drive.mount.clone(),
                keys: Vec::new(),
                is_busy: false,
                leftovers: Vec::new(),
            });
            let is_due = visit.keys != keys || !visit.leftovers.is_empty();
            is_due && !std::mem::replace(&mut visit.is_busy, true)
        });
        drives
    }

    fn visits(&self) -> MutexGuard<'_, HashMap<PathBuf, DriveVisit>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn write_ids(disk: &dyn Disk, drive: &OpenDrive, keys: &[KeyId]) -> anyhow::Result<()> {
    let is_mounted = || drive.mount.upgrade().is_some_and(|it| it.is_in_place());
    if last_key_ids(disk, &drive.path) != keys {
        let text = serde_json::to_vec(&StoredIds { v: 1, keys: keys.to_vec() })?;
        write_mounted(disk, &drive.path.join(META_INSIDE).join(KEY_IDS), &text, &is_mounted)?;
    }
    Ok(())
}
