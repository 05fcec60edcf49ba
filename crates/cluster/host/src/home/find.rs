//! Finds the home, and the current version of each file.
//!
//! The newest copy decides, except for files that changed in the home while no server kept the copies: by an operator,
//! a restore or an older program. The home's own copy tells these from files that are merely stale.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use keys::Keyring;
use runtime::disk::Disk;
use shards::Store;
use zeroize::Zeroizing;

use super::copy::{CopyKey, CopyOwner, FileSet, MachineCopy};
use super::names::{self, CERTIFICATE, CLOCK, FACTS, KEYS, MARKER, OLD_KEYS_COPY, REMADE};
use super::{Content, HomePaths, HomeWitness, check_private};
use crate::places::{META_INSIDE, SINGLE};
use crate::small_file::read_text;

/// The home among `drives`: the one that was used last, else the first drive that is there. `None` without drives.
pub fn choose_among(disk: &Arc<dyn Disk>, drives: &[PathBuf]) -> Option<PathBuf> {
    let (mut owner, mut candidates) = (None, Vec::new());
    for drive in drives {
        let dir = drive.join(META_INSIDE);
        let has = |name: &str| disk.exists(&dir.join(name)).unwrap_or(false);
        let has_files = [MARKER, KEYS, FACTS].into_iter().any(has);
        let rank = match MachineCopy::read(&**disk, &dir) {
            Ok(Some(copy)) if *owner.get_or_insert(copy.owner.clone()) != copy.owner => continue,
            Ok(Some(copy)) => (true, has_files || copy.is_home, copy.generation, copy.is_home),
            // The home of an older program, or of a machine that has just joined.
            _ if has(SINGLE) || (has(CERTIFICATE) && owner.is_none()) => return Some(dir),
            _ => {
                let is_drive =
                    has("") && matches!(Store::identity(disk.clone(), drive), Ok(Some(_)));
                (is_drive, has_files, 0, false)
            }
        };
        candidates.push((Reverse(rank), dir));
    }
    candidates.into_iter().min_by_key(|(rank, _)| *rank).map(|(_, dir)| dir)
}

/// Whether one of `drives` has a usable copy.
pub fn has_copies(disk: &dyn Disk, drives: &[PathBuf]) -> bool {
    let read = |drive: &PathBuf| MachineCopy::read(disk, &drive.join(META_INSIDE));
    drives.iter().any(|drive| matches!(read(drive), Ok(Some(_))))
}

/// The current text of a file that is never sealed.
///
/// # Errors
/// When the file in the home cannot be read.
pub fn read_public(
    disk: &dyn Disk,
    home: &Path,
    drives: &[PathBuf],
    name: &str,
) -> anyhow::Result<Option<String>> {
    let copies = FoundCopies::read(disk, home, drives);
    let in_home = read_text(disk, &home.join(name))?;
    let copied = copies.newest().and_then(|copy| copy.files.0.get(name));
    Ok(copies.current(name, in_home.as_deref(), copied, name != FACTS).cloned())
}

/// Puts the home's marker into the copies of a stopped machine, whose drives the caller has locked.
pub(crate) fn copy_marker(disk: &dyn Disk, home: &Path, drives: &[PathBuf]) -> anyhow::Result<()> {
    let copies = FoundCopies::read(disk, home, drives);
    let newest = copies.newest().map(|copy| copy.generation);
    let marker = read_text(disk, &home.join(MARKER))?;
    for (dir, mut copy) in copies.all {
        copy.generation += u64::from(Some(copy.generation) == newest);
        // In the home the marker must count as changed, whatever a drive that is away has.
        copy.files.0.remove(MARKER);
        let marker = marker.as_deref().filter(|_| dir != home);
        copy.files.0.extend(marker.map(|text| (MARKER.to_owned(), text.clone())));
        copy.write(disk, &dir, &|| disk.exists(&dir).unwrap_or(false))?;
    }
    Ok(())
}

/// The current version of all files.
pub(super) fn content(disk: &dyn Disk, paths: &HomePaths) -> anyhow::Result<Content> {
    let witness = HomeWitness::find(disk, &paths.home);
    let copies = FoundCopies::read(disk, &paths.home, &paths.drives);
    let (copied, key) = copies.open(disk, paths)?;
    let mut files = FileSet::default();
    // A disk that vanishes during an update may leave only the copy behind. Its files are lost, not deleted.
    let is_whole =
        !copied.0.contains_key(MARKER) || disk.exists(&paths.home.join(MARKER)).unwrap_or(false);
    for name in names::possible_in(disk, &paths.home).iter().chain(copied.0.keys()) {
        let path = paths.file(name);
        if paths.is_operators(&path) {
            continue;
        }
        let in_home = match read_text(disk, &path) {
            Err(error) if [CLOCK, REMADE].contains(&name.as_str()) => {
                tracing::warn!("{error:#}");
                None
            }
            read => read?,
        };
        let may_delete = match name.as_str() {
            FACTS | CERTIFICATE => false,
            MARKER => true,
            KEYS => is_whole && paths.has_key_pair,
            _ => is_whole,
        };
        let current = copies.current(name, in_home.as_deref(), copied.0.get(name), may_delete);
        files.0.extend(current.map(|text| (name.clone(), text.clone())));
    }
    let is_deleted = paths.has_key_pair && files.0.contains_key(MARKER);
    if copies.all.is_empty() && !files.0.contains_key(KEYS) && !is_deleted {
        let keys = old_keys(disk, &paths.drives);
        files.0.extend(keys.map(|text| (KEYS.to_owned(), text.to_string())));
    }
    let generation = copies.newest().map_or(0, |copy| copy.generation);
    let locked =
        copies.newest().filter(|copy| copy.is_sealed_by_shares() && key.is_none()).cloned();
    let mut content = Content { files, generation, key, locked, witness, ..Content::default() };
    if content.key.is_some() {
        content.drop_emptied_secrets();
    }
    Ok(content)
}

/// The newest copy of the access keys that an older program left.
fn old_keys(disk: &dyn Disk, drives: &[PathBuf]) -> Option<Zeroizing<String>> {
    let read = |drive: &PathBuf| {
        let path = drive.join(META_INSIDE).join(OLD_KEYS_COPY);
        let text = read_text(disk, &path).ok()??;
        serde_json::from_str::<serde::de::IgnoredAny>(&text).ok()?;
        Some((path.metadata().ok()?.modified().ok()?, text))
    };
    drives.iter().filter_map(read).max_by_key(|(time, _)| *time).map(|(_, text)| text)
}

/// The usable copies of one machine.
struct FoundCopies<'a> {
    home: &'a Path,
    all: Vec<(PathBuf, MachineCopy)>,
}

impl<'a> FoundCopies<'a> {
    fn read(disk: &dyn Disk, home: &'a Path, drives: &[PathBuf]) -> Self {
        let others = drives.iter().map(|drive| drive.join(META_INSIDE)).filter(|dir| dir != home);
        let mut all = Vec::new();
        for dir in std::iter::once(home.to_owned()).chain(others) {
            match MachineCopy::read(disk, &dir) {
                Ok(copy) => all.extend(copy.map(|copy| (dir, copy))),
                Err(error) => tracing::warn!("a copy cannot be used: {error:#}"),
            }
        }
        // `node.json` and the marker have the fields of an owner, the marker without the node.
        let named = [FACTS, MARKER].into_iter().find_map(|name| {
            serde_json::from_str::<CopyOwner>(&read_text(disk, &home.join(name)).ok()??).ok()
        });
        if let Some(CopyOwner { cluster, node }) = named {
            all.retain(|(_, MachineCopy { owner, .. })| {
                owner.cluster == cluster && (node.is_none() || owner.node == node)
            });
        }
        let owner = all.first().map(|(_, copy)| copy.owner.clone());
        all.retain(|(_, copy)| Some(&copy.owner) == owner.as_ref());
        Self { home, all }
    }

    /// Among equals the home's, which may need no key.
    fn newest(&self) -> Option<&MachineCopy> {
        self.all.iter().map(|(_, copy)| copy).min_by_key(|copy| Reverse(copy.generation))
    }

    /// The files as a server last wrote them to the home.
    fn base(&self) -> Option<&MachineCopy> {
        let (dir, copy) = self.all.first()?;
        (dir == self.home && copy.is_home).then_some(copy)
    }

    fn current<'t>(
        &self,
        name: &str,
        in_home: Option<&'t String>,
        copied: Option<&'t String>,
        may_delete: bool,
    ) -> Option<&'t String> {
        let written = self.base().and_then(|base| base.files.0.get(name));
        match in_home {
            Some(_) if in_home != written => in_home,
            None if may_delete && written == copied => None,
            _ => copied,
        }
    }

    /// All files of the newest copy, and the key if it is sealed.
    fn open(
        &self,
        disk: &dyn Disk,
        paths: &HomePaths,
    ) -> anyhow::Result<(FileSet, Option<CopyKey>)> {
        let Some(newest) = self.newest() else { return Ok(Default::default()) };
        let Some(sealed) = &newest.sealed else { return Ok((newest.files.clone(), None)) };
        let path = paths.keyring.as_ref().unwrap_or(&sealed.keyring);
        let unseal = || {
            check_private(path)?;
            let text = read_text(disk, path)?.context("the file is missing")?;
            let keyring = Keyring::parse(&Zeroizing::new(settings::toml_text(text.as_bytes())?))?;
            newest
                .unseal(&keyring)
                .context("it is older than the last rotation, or of another cluster")
        };
        let plain_home =
            self.base().filter(|base| base.sealed.is_none() && !paths.is_on_a_drive(self.home));
        let (mut files, key) = match (unseal(), plain_home) {
            (Ok((files, key)), _) => (files, Some(key)),
            // The start opens them once it has the keyring.
            (Err(_), _) if sealed.by_shares => (FileSet::default(), None),
            (Err(_), Some(base)) => (base.files.clone(), None),
            (Err(error), None) => anyhow::bail!(
                "this machine's secrets are sealed, and the keyring {} does not open them: {error:#}. Nothing was changed. \
                 Put the current keyring at {last}, from your copy or from another machine, and give --keyring {last}",
                path.display(),
                last = if paths.is_operators(path) { path } else { &sealed.keyring }.display(),
            ),
        };
        files.0.extend(newest.files.0.clone());
        Ok((files, key))
    }
}
