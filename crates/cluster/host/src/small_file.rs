//! Reads, replaces and erases whole files.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context as _, bail};
use runtime::disk::{Disk, File};
use zeroize::Zeroizing;

const AWAY: &str = "the disk is away";
const MAX_BYTES: u64 = 64 << 10;
/// A file of access keys may be long.
const TEXT_MAX_BYTES: u64 = 64 << 20;

/// A small file, if it is there.
///
/// # Errors
/// When it cannot be read, or is not small.
pub fn read_file(disk: &dyn Disk, path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    read_at_most(disk, path, MAX_BYTES)
}

/// The text of a file that may hold secrets, if it is there. It takes the encodings of editors, and leaves damage to
/// the parser.
pub(crate) fn read_text(disk: &dyn Disk, path: &Path) -> anyhow::Result<Option<Zeroizing<String>>> {
    let bytes = read_at_most(disk, path, TEXT_MAX_BYTES)?.map(Zeroizing::new);
    let text = |bytes: &[u8]| {
        settings::plain_text(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned())
    };
    Ok(bytes.map(|bytes| Zeroizing::new(text(&bytes))))
}

/// The bytes of a file that may hold secrets, if it is there.
pub(crate) fn read_secret_bytes(
    disk: &dyn Disk,
    path: &Path,
) -> anyhow::Result<Option<Zeroizing<Vec<u8>>>> {
    Ok(read_at_most(disk, path, TEXT_MAX_BYTES)?.map(Zeroizing::new))
}

fn read_at_most(disk: &dyn Disk, path: &Path, max_bytes: u64) -> anyhow::Result<Option<Vec<u8>>> {
    runtime::off_the_runtime(|| {
        let cannot = || format!("cannot read {}", path.display());
        let file = match disk.open(path, false) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).with_context(cannot),
        };
        let len = file.len().with_context(cannot)?;
        if len > max_bytes {
            bail!("{} is {len} bytes long, and no file of ours", path.display());
        }
        let mut bytes = vec![0; usize::try_from(len).unwrap_or(0)];
        file.read_exact_at(&mut bytes, 0).with_context(cannot)?;
        Ok(Some(bytes))
    })
}

/// Puts a small file there, in one step.
///
/// # Errors
/// When the disk fails.
pub(crate) fn write_file(
    disk: &dyn Disk,
    dir: &Path,
    name: &str,
    bytes: &[u8],
) -> std::io::Result<()> {
    write_path(disk, &dir.join(name), bytes)
}

/// Replaces the small file at `path` durably, in one step.
///
/// # Errors
/// When the disk fails.
pub fn write_path(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    runtime::off_the_runtime(|| {
        disk.create_dir_all(parent(path))?;
        replace(disk, path, bytes, &|| true)
    })
}

/// As [`write_path`], on a disk that may vanish at any moment. It leaves no file in the mount point then. Blocks.
pub(crate) fn write_mounted(
    disk: &dyn Disk,
    path: &Path,
    bytes: &[u8],
    is_mounted: &dyn Fn() -> bool,
) -> std::io::Result<()> {
    // In this order, so that a directory that has just vanished is not recreated.
    let has_directory = disk.exists(parent(path))?;
    if !is_mounted() {
        return Err(std::io::Error::other(AWAY));
    }
    if !has_directory {
        disk.create_dir_all(parent(path))?;
    }
    replace(disk, path, bytes, is_mounted)
}

/// As [`write_mounted`], and overwrites the bytes of the former file. Blocks.
pub(crate) fn replace_secret(
    disk: &dyn Disk,
    path: &Path,
    bytes: &[u8],
    is_mounted: &dyn Fn() -> bool,
) -> std::io::Result<()> {
    let former = open_to_erase(disk, path);
    write_mounted(disk, path, bytes, is_mounted)?;
    erase(former);
    Ok(())
}

/// Removes a file and what a crash left of its next version, and overwrites their bytes. Blocks.
pub(crate) fn shred(disk: &dyn Disk, path: &Path) -> std::io::Result<()> {
    for path in [path, &path.with_added_extension("new")] {
        let file = open_to_erase(disk, path);
        match disk.remove(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            removed => removed?,
        }
        disk.sync_dir(parent(path))?;
        erase(file);
    }
    Ok(())
}

/// `None` for a link: its bytes also belong to another name, such as an operator's backup.
fn open_to_erase(disk: &dyn Disk, path: &Path) -> Option<Box<dyn File>> {
    path.symlink_metadata().ok().filter(|it| it.is_file() && it.nlink() == 1)?;
    disk.open(path, true).ok()
}

/// Overwrites a file that has lost its name. Best effort: a file system or an SSD may keep the old blocks anyway.
fn erase(file: Option<Box<dyn File>>) {
    let Some(file) = file else { return };
    let zeroes = vec![0; file.len().unwrap_or(0).min(TEXT_MAX_BYTES) as usize];
    let _ = file.write_at(&[std::io::IoSlice::new(&zeroes)], 0).and_then(|()| file.sync());
}

fn replace(
    disk: &dyn Disk,
    path: &Path,
    bytes: &[u8],
    is_mounted: &dyn Fn() -> bool,
) -> std::io::Result<()> {
    let unfinished = path.with_added_extension("new");
    match disk.remove(&unfinished) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file = disk.create(&unfinished)?;
    // The open file stays on its disk. If that vanishes after this check, the rename fails.
    if !is_mounted() {
        disk.remove(&unfinished)?;
        return Err(std::io::Error::other(AWAY));
    }
    file.write_at(&[std::io::IoSlice::new(bytes)], 0)?;
    file.sync()?;
    drop(file);
    disk.rename(&unfinished, path)?;
    disk.sync_dir(parent(path))
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
