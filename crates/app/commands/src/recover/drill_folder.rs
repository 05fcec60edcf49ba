//! The folder in which a drill keeps its unencrypted metadata store.

use std::path::Path;

use anyhow::Context as _;
use runtime::disk::{Disk as _, Lock, RealDisk};
use tempfile::TempDir;

const PREFIX: &str = "undercroft-drill-";
/// The running drill holds this file's lock.
const LOCK_FILE: &str = "drill.lock";

/// Dropping it removes the folder.
pub(super) struct DrillFolder {
    folder: TempDir,
    _lock: Box<dyn Lock>,
}

impl DrillFolder {
    /// Creates a folder in `spare`, and removes those that killed drills have left there.
    pub(super) fn create(spare: &Path) -> anyhow::Result<Self> {
        let cannot = || format!("cannot write to {}", spare.display());
        let folder = tempfile::Builder::new().prefix(PREFIX).tempdir_in(spare);
        let folder = folder.with_context(cannot)?;
        // The file gets its name only when it is locked, so that no other drill takes this one for dead.
        let unnamed = folder.path().join("new.lock");
        let lock = RealDisk.lock(&unnamed).with_context(cannot)?;
        RealDisk.rename(&unnamed, &folder.path().join(LOCK_FILE)).with_context(cannot)?;
        remove_abandoned(spare);
        Ok(Self { folder, _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        self.folder.path()
    }
}

fn remove_abandoned(spare: &Path) {
    let entries = RealDisk.list(spare).unwrap_or_default();
    for entry in entries.iter().filter(|entry| entry.is_dir && entry.name.starts_with(PREFIX)) {
        let folder = spare.join(&entry.name);
        let lock_file = folder.join(LOCK_FILE);
        if lock_file.is_file()
            && let Ok(_lock) = RealDisk.lock(&lock_file)
            && let Err(error) = std::fs::remove_dir_all(&folder)
        {
            eprintln!("A killed drill has left {}. Delete it: {error}", folder.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drill_removes_only_the_folders_of_killed_drills() {
        let spare = tempfile::tempdir().expect("a directory");
        let foreign = spare.path().join("undercroft-drill-notes");
        RealDisk.create_dir_all(&foreign).expect("made");
        let running = DrillFolder::create(spare.path()).expect("made");
        let killed = DrillFolder::create(spare.path()).expect("made").folder.keep();
        assert!(killed.exists());

        let next = DrillFolder::create(spare.path()).expect("made");
        assert!(!killed.exists());
        assert!(foreign.exists() && running.path().exists() && next.path().exists());
    }
}
