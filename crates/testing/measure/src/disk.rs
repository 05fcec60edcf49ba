//! The servers' files: their size, their presence in the page cache, and the room left for them.

use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use rustix::fs::{Advice, fadvise, major, minor, statvfs};

/// Undercroft refuses writes in the last twentieth of a file system (`--keep-free`).
const KEPT_FREE_DIVISOR: u64 = 20;
/// More than one run and its merges write between two checks.
const MARGIN_BYTES: u64 = 3_000_000_000;
/// MinIO takes ten inodes for each object.
const MARGIN_INODES: u64 = 200_000;

/// Fails unless the file system of `dir` can take `bytes` more, and a margin.
pub(super) fn ensure_room(dir: &Path, bytes: u64) -> anyhow::Result<()> {
    let existing = dir.ancestors().find(|path| path.exists()).unwrap_or(dir);
    let (space, dir) = (statvfs(existing).context("cannot read the free space")?, dir.display());
    let free = space.f_bavail * space.f_frsize;
    let reserve = space.f_blocks * space.f_frsize / KEPT_FREE_DIVISOR + MARGIN_BYTES;
    let needed = bytes.saturating_add(reserve);
    let [free_gb, needed_gb, reserve_gb] = [free, needed, reserve].map(|bytes| bytes as f64 / 1e9);
    ensure!(
        free >= needed,
        "{dir} has {free_gb:.1} GB free and needs {needed_gb:.1} GB, of which {reserve_gb:.1} GB \
         stay unused: measure less, or name another --dir"
    );
    // A file system without a fixed number of inodes reports none.
    ensure!(space.f_files == 0 || space.f_favail >= MARGIN_INODES, "{dir} runs out of inodes");
    Ok(())
}

/// The space that the files and directories below `dir` take.
pub(super) fn stored_bytes(dir: &Path) -> anyhow::Result<u64> {
    let mut bytes = 0;
    walk(dir, &mut |_, metadata| {
        bytes += metadata.blocks() * 512;
        Ok(())
    })?;
    Ok(bytes)
}

/// The bytes that the device of `dir` has been given since its start, by any process and with the journal. `None` for a file
/// system without one such device, as btrfs is.
pub(super) fn device_written_bytes(dir: &Path) -> Option<u64> {
    let dir = File::open(dir).ok()?;
    rustix::fs::syncfs(&dir).ok()?;
    let device = dir.metadata().ok()?.dev();
    let counters = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
    written_bytes_in(&std::fs::read_to_string(counters).ok()?)
}

/// The seventh counter has sectors of 512 bytes, whatever the device's own are.
fn written_bytes_in(counters: &str) -> Option<u64> {
    Some(counters.split_whitespace().nth(6)?.parse::<u64>().ok()? * 512)
}

/// Drops the contents of the files below `dir` from the page cache. Inodes and directories stay.
pub(super) fn evict(dir: &Path) -> anyhow::Result<()> {
    // The kernel ignores the advice for dirty pages.
    rustix::fs::syncfs(File::open(dir)?)?;
    each_file(dir, |file| Ok(fadvise(file, 0, None, Advice::DontNeed)?))
}

/// Reads the files below `dir` into the page cache, where direct writes have not left them.
pub(super) fn preload(dir: &Path) -> anyhow::Result<()> {
    each_file(dir, |mut file| io::copy(&mut file, &mut io::sink()).map(drop))
}

fn each_file(dir: &Path, visit: impl Fn(File) -> io::Result<()>) -> anyhow::Result<()> {
    walk(dir, &mut |path, metadata| match metadata.is_file() {
        true => visit(File::open(path)?),
        false => Ok(()),
    })
}

/// Visits everything below `dir`, except what a running server deletes meanwhile.
fn walk(
    dir: &Path,
    visit: &mut dyn FnMut(&Path, &Metadata) -> io::Result<()>,
) -> anyhow::Result<()> {
    let mut pending = vec![dir.to_owned()];
    while let Some(path) = pending.pop() {
        let visited = path.symlink_metadata().and_then(|metadata| {
            if metadata.is_dir() {
                for entry in path.read_dir()? {
                    pending.push(entry?.path());
                }
            }
            visit(&path, &metadata)
        });
        match visited {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            other => other.with_context(|| format!("cannot read {}", path.display()))?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_walk_finds_nested_files() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut found = false;
        let mut visit = |path: &Path, _: &Metadata| {
            found |= path.ends_with("src/disk.rs");
            Ok(())
        };
        walk(sources, &mut visit).expect("a walk");
        assert!(found);
        assert_eq!(stored_bytes(&sources.join("absent")).expect("a sum"), 0);
    }

    #[test]
    fn the_counters_of_a_device() {
        assert_eq!(written_bytes_in("  63 9 914 37   23 3 1000 28 0 56 36\n"), Some(512_000));
        assert_eq!([written_bytes_in("1 2"), device_written_bytes(Path::new("/proc"))], [None; 2]);
    }

    #[test]
    fn a_load_that_cannot_fit_is_refused() {
        let error = ensure_room(Path::new("/absent/dir"), u64::MAX).expect_err("no room");
        assert!(error.to_string().contains("name another --dir"), "{error}");
    }
}
