//! Brings one directory up to date: the home, or `meta` on a drive. Every call blocks.

use std::io;
use std::path::{Path, PathBuf};

use runtime::disk::Disk;

use super::copy::MachineCopy;
use super::marked_store::may_be_move;
use super::names::{self, COPY, MARKER, OLD_KEYS_COPY, RESTORE_NOTE};
use super::{Content, HomePaths};
use crate::places::BACKUPS;
use crate::small_file::{read_text, shred, write_mounted};

pub(super) struct CopyPlace<'a> {
    pub(super) disk: &'a dyn Disk,
    pub(super) paths: &'a HomePaths,
    pub(super) dir: &'a Path,
    /// A file that vanishes with the disk of `dir`.
    pub(super) witness: PathBuf,
}

impl CopyPlace<'_> {
    /// Replaces the copy `found` by `next`, which was made from `content`. After the first update in a process, a
    /// file in the home changes only with its copy: an operator's edit must last until the next start.
    pub(super) fn update(
        &self,
        found: Option<&MachineCopy>,
        next: &MachineCopy,
        content: &Content,
        is_first: bool,
    ) -> anyhow::Result<()> {
        let all = &content.files;
        let base = found.filter(|found| found.is_home && !is_first);
        if next.is_home {
            self.export(base, next)?;
        }
        next.write(self.disk, self.dir, &|| self.is_mounted())?;
        let was_home = found.is_some_and(|found| found.is_home);
        for name in names::possible_in(self.disk, self.dir) {
            let path = if next.is_home { self.paths.file(&name) } else { self.dir.join(&name) };
            let is_obsolete = match (next.is_home, base) {
                (false, _) => was_home || all.0.contains_key(&name),
                (true, _) if name == MARKER || next.files.0.contains_key(&name) => false,
                (true, None) => true,
                (true, Some(_)) => read_text(self.disk, &path)?.as_deref() == all.0.get(&name),
            };
            if is_obsolete {
                self.shred(&path)?;
            }
        }
        self.shred(&self.dir.join(OLD_KEYS_COPY))?;
        // Last: a start takes a current note as evidence that the marker in its directory is not from before the restore.
        Ok(self.write_restore_note(content, &|| self.is_mounted())?)
    }

    /// A machine that forgot its last restore would number the next one too low, and its peers would overrule that.
    pub(super) fn write_restore_note(
        &self,
        content: &Content,
        is_mounted: &dyn Fn() -> bool,
    ) -> io::Result<()> {
        let Some(note) = &content.restore_note else { return Ok(()) };
        let path = self.dir.join(RESTORE_NOTE);
        if read_text(self.disk, &path).ok().flatten().as_deref() == Some(note) {
            return Ok(());
        }
        write_mounted(self.disk, &path, note.as_bytes(), is_mounted)
    }

    /// Removes all files of the machine from a drive that has left the cluster.
    pub(super) fn wipe(&self, with_keyring: bool) -> io::Result<()> {
        let mut all = vec![COPY.to_owned(), OLD_KEYS_COPY.to_owned()];
        all.extend(names::possible_in(self.disk, self.dir));
        if with_keyring {
            all.extend(names::keyrings_in(self.disk, self.dir));
        }
        all.iter().try_for_each(|name| self.shred(&self.dir.join(name)))?;
        // Shredding overwrites the beginning of a backup, which has the only copy of that file's key.
        let backups = names::backups_in(self.disk, self.dir);
        backups.iter().try_for_each(|name| self.shred(&self.dir.join(BACKUPS).join(name)))
    }

    pub(super) fn is_mounted(&self) -> bool {
        self.disk.exists(&self.witness).unwrap_or(false)
    }

    fn export(&self, base: Option<&MachineCopy>, next: &MachineCopy) -> io::Result<()> {
        for (name, text) in &next.files.0 {
            let path = self.paths.file(name);
            let is_unchanged = base.is_some_and(|base| base.files.0.get(name) == Some(text));
            if is_unchanged || self.paths.is_operators(&path) {
                continue;
            }
            let found = read_text(self.disk, &path).ok().flatten();
            let is_moving = |found: &str| name == MARKER && may_be_move(text, found);
            if found.is_none_or(|found| *found != *text && !is_moving(&found)) {
                write_mounted(self.disk, &path, text.as_bytes(), &|| self.is_mounted())?;
            }
        }
        Ok(())
    }

    fn shred(&self, path: &Path) -> io::Result<()> {
        if self.paths.is_operators(path) { Ok(()) } else { shred(self.disk, path) }
    }
}
