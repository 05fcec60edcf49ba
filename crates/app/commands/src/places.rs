//! The directories and files of a store, from the flags that name some of them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use host::cluster::{drive_dirs, metadata_directory};
use host::home::{HomePaths, KEYRING, KEYS};
use host::places::Mode;
use runtime::disk::{Disk, RealDisk};

/// The default directory of `dev`.
pub const DEV_DIR: &str = "./undercroft-data";

/// The directories of `serve`'s drives, absolute and in the order given, and that of its metadata.
///
/// # Errors
/// When a path cannot be made absolute, or looks like a list.
pub fn serve_places(
    data: &[PathBuf],
    meta: Option<&Path>,
) -> anyhow::Result<(Vec<PathBuf>, PathBuf)> {
    if let Some(list) = data.iter().find(|path| is_list(path)) {
        anyhow::bail!(
            "{} looks like a list of drives: repeat --data for each one. If the comma is part of the name, create \
             the directory first",
            list.display()
        );
    }
    let data = data.iter().map(|path| absolute(path)).collect::<anyhow::Result<Vec<_>>>()?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let meta = metadata_directory(&disk, &data, meta.map(absolute).transpose()?);
    Ok((data, meta))
}

/// Whether a part of the path that does not exist has a comma.
fn is_list(path: &Path) -> bool {
    let has_comma =
        |dir: &&Path| dir.file_name().is_some_and(|it| it.to_string_lossy().contains(','));
    path.ancestors().filter(has_comma).any(|dir| matches!(dir.try_exists(), Ok(false)))
}

/// One spelling for each place, without a slash at the end: the layout remembers drives by it.
pub fn absolute(path: &Path) -> anyhow::Result<PathBuf> {
    std::path::absolute(path)
        .map(|path| path.components().collect::<PathBuf>())
        .with_context(|| format!("{} is no usable path", path.display()))
}

/// Where the keyring of a store is, if nothing else is said.
pub fn keyring_at(mode: &Mode, meta: &Path) -> PathBuf {
    match mode {
        Mode::Dev { dir, .. } => dir.join(KEYRING),
        Mode::Serve { .. } => meta.join(KEYRING),
    }
}

/// The default places of a machine's own files.
///
/// # Errors
/// When the directory of `dev` cannot be listed.
pub fn home_paths(mode: &Mode, meta: &Path) -> anyhow::Result<HomePaths> {
    let drives = drive_dirs(&RealDisk, mode, None)?.into_iter().map(|(path, _)| path).collect();
    let keys = match mode {
        Mode::Dev { dir, .. } => Some(dir.join(KEYS)),
        Mode::Serve { .. } => None,
    };
    Ok(HomePaths { home: meta.to_owned(), drives, keys, ..HomePaths::default() })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "tests prepare directories")]

    use super::*;

    #[test]
    fn metadata_is_found_again_when_the_order_changes() {
        let default_meta = |data: &[PathBuf]| serve_places(data, None).expect("absolute").1;
        let root = tempfile::tempdir().expect("a directory");
        let (a, b) = (root.path().join("a"), root.path().join("b"));
        assert_eq!(default_meta(&[a.clone(), b.clone()]), a.join("meta"));
        for sign in ["engine.json", "kv", KEYS, "node.json"] {
            std::fs::create_dir_all(b.join("meta/replica")).expect("made");
            assert_eq!(default_meta(&[b.clone(), a.clone()]), b.join("meta"));
            std::fs::create_dir_all(a.join("meta").join(sign)).expect("made");
            assert_eq!(default_meta(&[b.clone(), a.clone()]), a.join("meta"), "{sign}");
            std::fs::remove_dir_all(&a).expect("removed");
        }
    }
}
