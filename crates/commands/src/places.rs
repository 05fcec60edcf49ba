//! The directories and files of a store, from the flags that name some of them.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use host::metadata::{MARKER, SINGLE};
use host::node::FACTS;
use host::places::{META_INSIDE, Mode};
use host::secrets::KEYS;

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
    let meta = match meta {
        Some(meta) => absolute(meta)?,
        None => default_meta(&data),
    };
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

/// Name of the file of the keyring.
const KEYRING: &str = "keyring.json";

/// Where the keyring of a store is, if nothing else is said.
pub fn keyring_at(mode: &Mode, meta: &Path) -> PathBuf {
    match mode {
        Mode::Dev { dir, .. } => dir.join(KEYRING),
        Mode::Serve { .. } => meta.join(KEYRING),
    }
}

/// What makes a directory inside a drive the metadata directory: every drive may have one with a replica.
const META_SIGNS: [&str; 4] = [MARKER, SINGLE, KEYS, FACTS];

/// The order of `--data` may change from start to start: an existing one wins over the first.
fn default_meta(data: &[PathBuf]) -> PathBuf {
    let mut inside = data.iter().map(|dir| dir.join(META_INSIDE));
    let first = inside.clone().next().unwrap_or_else(|| PathBuf::from(META_INSIDE));
    let is_home = |meta: &PathBuf| META_SIGNS.iter().any(|sign| meta.join(sign).exists());
    inside.find(is_home).unwrap_or(first)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "tests prepare directories")]

    use super::*;

    #[test]
    fn metadata_is_found_again_when_the_order_changes() {
        let root = tempfile::tempdir().expect("a directory");
        let (a, b) = (root.path().join("a"), root.path().join("b"));
        assert_eq!(default_meta(&[a.clone(), b.clone()]), a.join("meta"));
        for sign in META_SIGNS {
            std::fs::create_dir_all(b.join("meta/replica")).expect("made");
            assert_eq!(default_meta(&[b.clone(), a.clone()]), b.join("meta"));
            std::fs::create_dir_all(a.join("meta").join(sign)).expect("made");
            assert_eq!(default_meta(&[b.clone(), a.clone()]), a.join("meta"), "{sign}");
            std::fs::remove_dir_all(&a).expect("removed");
        }
    }
}
