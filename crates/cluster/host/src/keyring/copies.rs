//! Keeps a copy of the keyring on each open drive, and knows which drives have one.
//!
//! Every object needs the keyring, so it must survive each loss that the data survives. Drives come and go while the server runs: a
//! copy counts only after it was read or written since its drive was opened. A file that the operator named has no copies, and is
//! watched in their place. Each file is checked on a thread of its own, because a drive may hang.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures::future::join_all;
use keys::Keyring;
use runtime::Clock;
use runtime::disk::Disk;
use shards::Store;
use types::DriveId;

use super::places::{self, COPY};
use crate::detached::on_thread;
use crate::holders::CopyHolders;
use crate::home::lies_in;
use crate::places::META_INSIDE;
use crate::small_file::write_mounted;

/// The longest wait for the drives. A slower drive counts once its thread has ended.
const PATIENCE: Duration = Duration::from_secs(10);

/// One opening of a drive.
pub(crate) trait DriveMount: Send + Sync + 'static {
    /// Whether the drive is still at its path. Blocks.
    fn is_in_place(&self) -> bool;
}

impl DriveMount for Store {
    fn is_in_place(&self) -> bool {
        Store::is_in_place(self)
    }
}

pub(crate) struct OpenDrive {
    pub(crate) id: DriveId,
    pub(crate) path: PathBuf,
    pub(crate) mount: Weak<dyn DriveMount>,
}

/// Lists the drives that are open now.
pub(crate) type DriveList = Box<dyn Fn() -> Vec<OpenDrive> + Send + Sync>;

pub(super) struct KeyringCopies {
    /// The file that the operator named.
    own_file: Option<PathBuf>,
    drives: DriveList,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    files: Mutex<HashMap<PathBuf, Arc<WatchedFile>>>,
}

struct WatchedFile {
    path: PathBuf,
    /// The drive that it lies on.
    drive: Option<OpenDrive>,
    is_copy: bool,
    state: Mutex<FileState>,
}

#[derive(Default)]
struct FileState {
    /// The keyring that the last check found there.
    holds: Option<Arc<Keyring>>,
    is_busy: bool,
    has_warned: bool,
}

impl KeyringCopies {
    pub(super) fn new(
        own_file: Option<PathBuf>,
        drives: DriveList,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self { own_file, drives, disk, clock, files: Mutex::default() }
    }

    pub(super) fn open_drives(&self) -> Vec<OpenDrive> {
        (self.drives)()
    }

    pub(super) fn has_own_file(&self) -> bool {
        self.own_file.is_some()
    }

    /// The paths of the copies on the open drives.
    pub(super) fn paths(&self) -> Vec<PathBuf> {
        self.watched().iter().filter(|file| file.is_copy).map(|file| file.path.clone()).collect()
    }

    /// The places that held `keyring` at their last check. Does not block.
    pub(super) fn holders(&self, keyring: &Arc<Keyring>) -> CopyHolders {
        let mut files = self.watched();
        files.retain(|file| lock(&file.state).holds(keyring));
        CopyHolders {
            drives: files.iter().filter_map(|file| Some(file.drive.as_ref()?.id)).collect(),
            is_off_the_drives: files.iter().any(|file| file.drive.is_none()),
        }
    }

    /// Checks each file, and writes those that lack `keyring`.
    pub(super) async fn spread(&self, keyring: &Arc<Keyring>) {
        let checks = self.watched().into_iter().map(|file| {
            let is_busy = std::mem::replace(&mut lock(&file.state).is_busy, true);
            let (keyring, disk) = (keyring.clone(), self.disk.clone());
            // The guard clears the flag also if the thread does not start.
            let busy = (!is_busy).then(|| BusyFile(file))?;
            Some(on_thread("keyring-copy", move || busy.check(keyring, &*disk)))
        });
        let checks: Vec<_> = checks.flatten().collect();
        runtime::timeout(&*self.clock, PATIENCE, join_all(checks)).await;
    }

    /// The files to watch now. A drive that was opened again starts without a known copy.
    fn watched(&self) -> Vec<Arc<WatchedFile>> {
        let mut drives = (self.drives)().into_iter();
        let wanted: Vec<(PathBuf, Option<OpenDrive>)> = match &self.own_file {
            Some(own) => vec![(own.clone(), drives.find(|drive| lies_in(own, &drive.path)))],
            None => drives.map(|it| (it.path.join(META_INSIDE).join(COPY), Some(it))).collect(),
        };
        let mut files = lock(&self.files);
        let mut before = std::mem::take(&mut *files);
        for (path, drive) in wanted {
            let mount =
                |drive: &Option<OpenDrive>| drive.as_ref().map(|it| it.mount.as_ptr().addr());
            let known = before.remove(&path).filter(|file| mount(&file.drive) == mount(&drive));
            let (is_copy, state) = (self.own_file.is_none(), Mutex::default());
            let new = || Arc::new(WatchedFile { path: path.clone(), drive, is_copy, state });
            let file = known.unwrap_or_else(new);
            files.insert(path, file);
        }
        files.values().cloned().collect()
    }
}

impl FileState {
    fn holds(&self, keyring: &Arc<Keyring>) -> bool {
        self.holds.as_ref().is_some_and(|held| Arc::ptr_eq(held, keyring))
    }
}

/// A file whose check is under way.
struct BusyFile(Arc<WatchedFile>);

impl BusyFile {
    fn check(self, keyring: Arc<Keyring>, disk: &dyn Disk) {
        let file = &self.0;
        let was_held = lock(&file.state).holds(&keyring);
        let result = match file.has(&keyring) {
            true => Ok(true),
            // A person may be removing the drive's directory right now. The next check writes the file.
            false if was_held => Ok(false),
            false => file.write(&keyring, disk).map(|()| true),
        };
        let mut state = lock(&file.state);
        state.holds = matches!(result, Ok(true)).then_some(keyring);
        let has_warned = std::mem::replace(&mut state.has_warned, result.is_err());
        if let (Err(error), false) = (result, has_warned) {
            tracing::warn!("{} lacks the keyring: {error:#}", file.path.display());
        }
    }
}

impl Drop for BusyFile {
    fn drop(&mut self) {
        lock(&self.0.state).is_busy = false;
    }
}

impl WatchedFile {
    fn has(&self, keyring: &Keyring) -> bool {
        let Ok(Some(found)) = places::read(&self.path) else { return false };
        match self.is_copy {
            true => found.to_text() == keyring.to_text(),
            false => places::has_newest_keys(&found, keyring),
        }
    }

    fn write(&self, keyring: &Keyring, disk: &dyn Disk) -> anyhow::Result<()> {
        // Writing would fill the mount point of a drive that has gone.
        let is_gone = |drive: &OpenDrive| !drive.mount.upgrade().is_some_and(|it| it.is_in_place());
        let is_mounted = || !self.drive.as_ref().is_some_and(is_gone);
        anyhow::ensure!(is_mounted(), "its drive is offline");
        if !self.is_copy {
            let folder = std::path::absolute(&self.path)?.with_file_name("");
            anyhow::ensure!(disk.exists(&folder)?, "its directory is missing");
            anyhow::ensure!(!disk.exists(&self.path)?, "it is unreadable or holds other keys");
        }
        places::put_other_aside(&self.path, keyring, disk)?;
        Ok(write_mounted(disk, &self.path, keyring.to_text().as_bytes(), &is_mounted)?)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
