//! Reads and writes the files that hold a keyring.

use std::path::{Path, PathBuf};

use keys::{Keyring, KeyringError, Purpose};
use runtime::disk::Disk;

use super::shares::open_at_rest;
use crate::places::META_INSIDE;
use crate::secrets::PrivateFile;

/// The name of a copy, in the metadata directory of a drive.
pub const COPY: &str = "keyring.copy.json";

const FIELDS: &str = "it must have `v`, a whole number, and `keys`, each with a `purpose`, a UUID as `id`, and 64 \
    hexadecimal digits as `key`";

/// The keyring in the file at `path`, if the file exists.
///
/// # Errors
/// When it cannot be used.
pub fn read(path: &Path) -> anyhow::Result<Option<Keyring>> {
    private_file(path, &[]).read()
}

/// The keyring in a copy that an operator has kept. Its permissions do not matter: a USB stick has none.
///
/// # Errors
/// When the file is missing, or no keyring.
pub fn read_saved(disk: &dyn Disk, path: &Path) -> anyhow::Result<Keyring> {
    let text = crate::small_file::read_text(disk, path)?;
    parse(&text.ok_or_else(|| anyhow::anyhow!("the file is missing"))?)
}

/// Reads a keyring's text, also after a password manager or a page has added a code fence or typographic characters.
///
/// # Errors
/// When it is no keyring. The message never quotes the text.
pub fn parse(text: &str) -> anyhow::Result<Keyring> {
    // The rules for pasted TOML fit: a keyring has only plain strings and numbers.
    let text = zeroize::Zeroizing::new(settings::toml_text(text.as_bytes())?);
    anyhow::ensure!(!text.trim().is_empty(), "it is empty");
    match serde_json::from_str::<serde::de::IgnoredAny>(text.trim_end()) {
        Ok(_) => Keyring::parse(&text).map_err(|error| match error {
            KeyringError::Malformed => anyhow::anyhow!(FIELDS),
            error => error.into(),
        }),
        Err(error) if error.is_eof() => anyhow::bail!("its end is missing"),
        Err(error) => {
            anyhow::bail!("it is not JSON at line {}, column {}", error.line(), error.column())
        }
    }
}

/// Writes an operator's copy, durably and with mode 600.
///
/// # Errors
/// When the disk fails.
pub fn write_copy(path: &Path, keyring: &Keyring, disk: &dyn Disk) -> anyhow::Result<()> {
    private_file(path, &[]).write(&keyring.to_text(), disk)
}

/// The usable keyrings in the file at `path` and in its `copies`: the file's first, then the newest copy.
pub fn usable(path: &Path, copies: &[PathBuf]) -> Vec<Keyring> {
    let file = private_file(path, copies);
    file.read().ok().flatten().into_iter().chain(file.copies_newest_first()).collect()
}

/// The keyrings that a stopped machine opens by itself: those of [`usable`] in the file at `path` and on the `drives`, and
/// then those of its shares. Blocks.
pub fn at_rest(disk: &dyn Disk, path: &Path, drives: &[PathBuf]) -> Vec<Keyring> {
    let dirs: Vec<_> = drives.iter().map(|drive| drive.join(META_INSIDE)).collect();
    let copies: Vec<_> = dirs.iter().map(|dir| dir.join(COPY)).collect();
    [usable(path, &copies), open_at_rest(disk, &dirs)].concat()
}

/// Writes the file durably. A keyring that would lose its newest keys by this is first saved under another name: it may belong to
/// another cluster, or to the metadata from before a restore.
///
/// # Errors
/// When the disk fails.
pub fn write(path: &Path, keyring: &Keyring, disk: &dyn Disk) -> anyhow::Result<()> {
    put_other_aside(path, keyring, disk)?;
    write_copy(path, keyring, disk)
}

/// The first step of [`write()`].
pub(super) fn put_other_aside(
    path: &Path,
    keyring: &Keyring,
    disk: &dyn Disk,
) -> anyhow::Result<()> {
    if let Ok(Some(found)) = read(path)
        && !has_newest_keys(keyring, &found)
    {
        let id = found.newest(Purpose::Cluster).id();
        let aside = path.with_file_name(format!("keyring.put-aside-{id}.json"));
        private_file(&aside, &[]).write(&found.to_text(), disk)?;
        tracing::warn!("{} held other keys; they are in {} now", path.display(), aside.display());
    }
    Ok(())
}

/// Whether `keyring` contains the newest keys of `other`.
pub(super) fn has_newest_keys(keyring: &Keyring, other: &Keyring) -> bool {
    let has = |purpose| keyring.find(other.newest(purpose).id()).is_some();
    has(Purpose::Cluster) && has(Purpose::Control)
}

fn private_file<'a>(path: &'a Path, copies: &'a [PathBuf]) -> PrivateFile<'a, Keyring> {
    PrivateFile { path, copies, what: "a keyring", parse }
}
