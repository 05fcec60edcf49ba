//! `moved.json` in the directory of a local store: the records have moved from it to an outside store.
//!
//! A store that was left still opens. The marker says which store counts, but exists in one place only; an operator who loses it could start on stale
//! records and acknowledge writes there. So each store that was left names its successor and is refused. For the same reason only one move runs
//! at a time, neither store is used while it is uncertain which one a start would choose, and no store is set aside before its replacement is
//! known to be possible.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};

use super::marker::{read_file, write_file};

/// Its name in the store's directory.
const MOVED: &str = "moved.json";

const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Stored {
    v: u32,
    /// The cluster's id.
    cluster: String,
    /// The URL, without its password.
    to: String,
}

/// Where the records of the store in this directory were moved to, if they were.
///
/// # Errors
/// When that cannot be read or understood.
pub(super) fn read(disk: &dyn Disk, dir: &Path) -> anyhow::Result<Option<String>> {
    let path = dir.join(MOVED);
    let Some(bytes) = read_file(disk, &path)? else { return Ok(None) };
    let unclear = || format!("{} does not tell where the metadata was moved to", path.display());
    let stored: Stored = serde_json::from_slice(&bytes).with_context(unclear)?;
    if stored.v != VERSION {
        bail!("{}: it has version {}, and this program knows only {VERSION}", unclear(), stored.v);
    }
    Ok(Some(stored.to))
}

/// Writes into each directory of a local store that its records are in the store with this URL now; one that is not
/// there is passed over. Gives what could not be written, for people.
pub fn tell(disk: &dyn Disk, dirs: &[PathBuf], cluster: &str, to: &str) -> Vec<String> {
    let stored = Stored { v: VERSION, cluster: cluster.to_owned(), to: to.to_owned() };
    // A structure of numbers and texts always has a JSON form.
    let text = serde_json::to_string_pretty(&stored).unwrap_or_default() + "\n";
    let write = |dir: &PathBuf| {
        let written = match disk.exists(dir) {
            Ok(true) => write_file(disk, dir, MOVED, text.as_bytes()),
            Ok(false) => Ok(()),
            Err(error) => Err(error),
        };
        let error = written.err()?;
        Some(format!("{} is old, and that cannot be written there: {error}", dir.display()))
    };
    dirs.iter().filter_map(write).collect()
}

/// The store in this directory counts again.
///
/// # Errors
/// When the disk fails.
pub(crate) fn forget(disk: &dyn Disk, dir: &Path) -> anyhow::Result<()> {
    let path = dir.join(MOVED);
    let removed = match disk.remove(&path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => disk.sync_dir(dir),
    };
    removed.with_context(|| format!("cannot remove {}", path.display()))
}

#[cfg(test)]
mod tests {
    use runtime::disk::SimDisk;

    use super::*;

    #[test]
    fn the_stored_form_is_golden() {
        let (disk, dir) = (SimDisk::new(1 << 20, 1), PathBuf::from("/a/meta/replica"));
        disk.create_dir_all(&dir).expect("made");
        let dirs = [dir.clone(), PathBuf::from("/b/meta/replica")];
        assert_eq!(tell(&disk, &dirs, "c1", "etcd://a:2379/x"), Vec::<String>::new());
        let text = "{\n  \"v\": 1,\n  \"cluster\": \"c1\",\n  \"to\": \"etcd://a:2379/x\"\n}\n";
        let bytes = read_file(&disk, &dir.join(MOVED)).expect("reads").expect("is there");
        assert_eq!(bytes, text.as_bytes());
        assert_eq!(read(&disk, &dir).expect("reads").as_deref(), Some("etcd://a:2379/x"));
        // What is not there is not made.
        assert!(!disk.exists(&dirs[1]).expect("looks"));
        forget(&disk, &dir).expect("removed");
        assert_eq!(read(&disk, &dir).expect("reads"), None);
        write_file(&disk, &dir, MOVED, b"{\"v\":2,\"cluster\":\"\",\"to\":\"\"}").expect("written");
        assert!(read(&disk, &dir).is_err());
    }
}
