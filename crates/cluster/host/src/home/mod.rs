//! The small files that make this machine what it is: its identity, access keys, token, certificates and markers.
//!
//! They lie in the metadata directory, the *home*, where operators may read and edit them. Every drive has a copy of
//! all of them in one file, so any drive can become the home. A running server reads them from memory, and a write
//! succeeds while one place takes it.
//!
//! `names.rs` lists the files, `copy.rs` has the format of a copy, `find.rs` reads them, `place.rs` updates one
//! directory and `spread.rs` all of them. Not here: the keyring, which seals the copies ([`crate::keyring`]).

mod copy;
mod find;
mod marked_store;
mod modes;
mod names;
mod place;
mod spread;
#[cfg(test)]
mod tests;
mod witness;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use keys::Keyring;
use runtime::disk::Disk;
use runtime::off_the_runtime;
use types::DriveId;
use zeroize::Zeroizing;

pub(crate) use copy::{CopyKey, CopyOwner, KeyringSource};
use copy::{FileSet, MachineCopy};
pub(crate) use find::copy_marker;
pub use find::{choose_among, has_copies, read_public};
pub(crate) use modes::check_private;
pub use names::{ADMIN_TOKEN, CERTIFICATE, COPY, FACTS, KEYRING, KEYS, MARKER, OLD_KEYS_COPY};
pub(crate) use names::{CLOCK, REMADE, RESTORE_NOTE};
use spread::Spreader;
pub(crate) use spread::{DriveSet, Sealing};
pub use witness::HomeWitness;

use crate::small_file::write_path;

/// Where the files of a machine are.
#[derive(Clone, Debug, Default)]
pub struct HomePaths {
    /// The metadata directory.
    pub home: PathBuf,
    /// The directories that may be drives.
    pub drives: Vec<PathBuf>,
    /// The default file of access keys, if that is not in the home.
    pub keys: Option<PathBuf>,
    /// The keyring's file; by default the one that sealed the copies.
    pub keyring: Option<PathBuf>,
    /// Files that the operator named. They are never copied, written or removed.
    pub operator_files: Vec<PathBuf>,
    /// Set when the settings give an access key, so that the operator may delete the file of keys.
    pub has_key_pair: bool,
}

/// See the module. Clones share their content.
#[derive(Clone)]
pub struct MachineFiles(Arc<Shared>);

struct Shared {
    disk: Arc<dyn Disk>,
    paths: HomePaths,
    content: Mutex<Content>,
    /// Set once this process holds the locks of the drives.
    spreader: OnceLock<Spreader>,
}

#[derive(Clone, Default)]
struct Content {
    files: FileSet,
    restore_note: Option<String>,
    /// Rises with each change.
    generation: u64,
    /// Seals the secrets on the drives.
    key: Option<CopyKey>,
    /// The newest copy, while its secrets wait for the keyring.
    locked: Option<MachineCopy>,
    /// Set while a change is only in memory.
    is_unsaved: bool,
    witness: HomeWitness,
}

impl HomePaths {
    /// Whether the operator keeps the keyring off the drives, so that sealing under it protects them.
    pub(crate) fn may_seal(&self) -> bool {
        let is_apart = |file| self.is_operators(file) && !self.is_on_a_drive(file);
        self.keyring.as_deref().is_some_and(is_apart)
    }

    /// Whether `path` lies in one of the drives, by its spelling.
    pub fn is_on_a_drive(&self, path: &Path) -> bool {
        self.drives.iter().any(|drive| lies_in(path, drive))
    }

    fn is_operators(&self, path: &Path) -> bool {
        self.operator_files.iter().any(|file| lies_in(path, file))
    }

    fn file(&self, name: &str) -> PathBuf {
        self.keys.clone().filter(|_| name == KEYS).unwrap_or_else(|| self.home.join(name))
    }
}

impl MachineFiles {
    /// Reads the home and the copies. Writes nothing.
    ///
    /// # Errors
    /// When a file cannot be read, or the secrets are sealed and the keyring does not open them.
    pub fn load(disk: Arc<dyn Disk>, paths: HomePaths) -> anyhow::Result<Self> {
        let content = Mutex::new(off_the_runtime(|| find::content(&*disk, &paths))?);
        Ok(Self(Arc::new(Shared { disk, paths, content, spreader: OnceLock::new() })))
    }

    /// The files of a machine that has no drives yet.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn in_directory(disk: Arc<dyn Disk>, home: &Path) -> anyhow::Result<Self> {
        Self::load(disk, HomePaths { home: home.to_owned(), ..HomePaths::default() })
    }

    /// Reads the files again, after the machine has joined a cluster.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn reload(&self) -> anyhow::Result<()> {
        let content = off_the_runtime(|| find::content(&*self.0.disk, self.paths()))?;
        *self.content() = content;
        Ok(())
    }

    /// Whether the secrets are missing, because shares hold the keyring that opens them.
    pub fn is_locked(&self) -> bool {
        self.content().locked.is_some()
    }

    /// Whether shares held the keyring when the secrets were last written.
    pub(crate) fn were_sealed_by_shares(&self) -> bool {
        let content = self.content();
        let is_of_shares = |key: &CopyKey| key.source == KeyringSource::Shares;
        content.locked.is_some() || content.key.as_ref().is_some_and(is_of_shares)
    }

    /// Opens the secrets, and returns whether none is missing now.
    pub fn unlock(&self, keyring: &Keyring) -> bool {
        let content = &mut *self.content();
        let Some(copy) = &content.locked else { return true };
        let Some((secrets, key)) = copy.unseal(keyring) else { return false };
        for (name, text) in &secrets.0 {
            // A file in the home is an operator's replacement.
            if !self.paths().is_operators(&self.path(name)) {
                content.files.0.entry(name.clone()).or_insert_with(|| text.clone());
            }
        }
        content.key = Some(key);
        content.locked = None;
        content.drop_emptied_secrets();
        true
    }

    /// Adds a secret that the first pass over the drives stores.
    pub(crate) fn put_later(&self, name: &str, text: &str) {
        let mut content = self.content();
        content.set(name, text);
        content.is_unsaved = true;
    }

    /// Where the files are.
    pub fn paths(&self) -> &HomePaths {
        &self.0.paths
    }

    /// What the home had when the files were read.
    pub(crate) fn witness(&self) -> HomeWitness {
        self.content().witness.clone()
    }

    /// The path of the file `name` in the home.
    pub fn path(&self, name: &str) -> PathBuf {
        self.paths().file(name)
    }

    /// The drives whose disks were replaced, each with the time at which its present disk was made. Does not block.
    pub(crate) fn remade_drives(&self) -> BTreeMap<DriveId, u64> {
        #[derive(serde::Deserialize)]
        struct RemadeTimes {
            made_at_ms: BTreeMap<DriveId, u64>,
        }
        let times =
            self.get(REMADE).and_then(|text| serde_json::from_str::<RemadeTimes>(&text).ok());
        times.map(|times| times.made_at_ms).unwrap_or_default()
    }

    /// The text of the file `name`. Does not block.
    pub fn get(&self, name: &str) -> Option<Zeroizing<String>> {
        self.content().files.0.get(name).cloned().map(Zeroizing::new)
    }

    /// Replaces the file `name` durably. The exception is a secret that may have to be sealed: before the drives are
    /// open it waits in memory, so that it never lies on a drive in plain.
    ///
    /// # Errors
    /// When no place takes it.
    pub fn put(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let Shared { disk, paths, spreader, .. } = &*self.0;
        let cannot = || format!("cannot write {}", self.path(name).display());
        let is_attached = spreader.get().is_some();
        if self.get(name).is_none_or(|known| *known != text) {
            let is_deferred = is_attached
                || (names::is_secret(name) && paths.may_seal() && paths.is_on_a_drive(&paths.home))
                || (names::is_secret(name) && name != CERTIFICATE && self.were_sealed_by_shares());
            if !is_deferred {
                write_path(&**disk, &self.path(name), text.as_bytes()).with_context(cannot)?;
            }
            let mut content = self.content();
            content.set(name, text);
            content.is_unsaved |= is_deferred;
        }
        if is_attached && self.content().is_unsaved {
            off_the_runtime(|| self.spread()).with_context(cannot)?;
        }
        Ok(())
    }

    /// As [`Self::put`], for a caller that must not hang with the disks.
    ///
    /// # Errors
    /// When no place takes it, or the pass over the copies outlasts `patience`. A later pass then writes it.
    pub(crate) async fn put_within(
        &self,
        name: &str,
        text: &str,
        patience: Duration,
    ) -> anyhow::Result<()> {
        let Some(spreader) = self.0.spreader.get() else { return self.put(name, text) };
        {
            let mut content = self.content();
            content.set(name, text);
            content.is_unsaved = true;
        }
        let written = runtime::timeout(spreader.clock(), patience, self.refresh()).await;
        let written = written.unwrap_or_else(|| Err(anyhow!("a disk does not answer")));
        written.with_context(|| format!("cannot write {}", self.path(name).display()))
    }

    /// From the next pass on, each directory that has the files also has this `restore.json`. `None` leaves that file
    /// to the caller. Does not block.
    pub(crate) fn carry_restore_note(&self, text: Option<String>) {
        let mut content = self.content();
        if content.restore_note != text {
            content.restore_note = text;
            content.generation += 1;
        }
    }

    fn content(&self) -> MutexGuard<'_, Content> {
        lock(&self.0.content)
    }
}

impl Content {
    /// A sealed secret has no file that an operator could delete, so an empty file stands for that.
    fn drop_emptied_secrets(&mut self) {
        self.files.0.retain(|name, text| !(names::is_secret(name) && text.trim().is_empty()));
    }

    fn set(&mut self, name: &str, text: &str) {
        if self.files.0.get(name).is_none_or(|known| known != text) {
            self.files.0.insert(name.to_owned(), text.to_owned());
            self.generation += 1;
        }
    }
}

/// Whether `path` is `dir` or below it, by their spelling.
pub(crate) fn lies_in(path: &Path, dir: &Path) -> bool {
    let (path, dir) = (std::path::absolute(path), std::path::absolute(dir));
    matches!((path, dir), (Ok(path), Ok(dir)) if path.starts_with(&dir))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
