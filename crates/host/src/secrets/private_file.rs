//! Files of secrets: readable by their owner alone, and with copies on the drives, so that whoever loses the directory that they are in has
//! them still.

use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use runtime::disk::Disk;
use runtime::off_the_runtime;

/// A file of secrets, which need not be there.
pub(crate) struct PrivateFile<'a, T> {
    /// The file.
    pub path: &'a Path,
    /// Its copies, one on each drive; none when the file is one of the operator's own.
    pub copies: &'a [PathBuf],
    /// What it is, in words.
    pub what: &'static str,
    /// Reads its text. What it says of a wrong one is shown: it must not quote it.
    pub parse: fn(&str) -> anyhow::Result<T>,
}

/// A file that was read.
struct Found<T> {
    text: String,
    content: T,
    /// When it was written, by the clock of its file system.
    changed: (i64, i64),
}

impl<T> PrivateFile<'_, T> {
    /// What the file has, if it is there.
    ///
    /// # Errors
    /// When others may read it, or it cannot be understood.
    pub(crate) fn read(&self) -> anyhow::Result<Option<T>> {
        Ok(self.read_at(self.path)?.map(|found| found.content))
    }

    /// Makes the file again from the newest copy that is usable: older ones are of drives that were away when it changed.
    ///
    /// # Errors
    /// When it cannot be written.
    pub(crate) fn bring_back(&self, disk: &dyn Disk) -> anyhow::Result<Option<T>> {
        let newest = self.read_copies().into_iter().next();
        let Some((copy, found)) = newest else { return Ok(None) };
        self.write(&found.text, disk)?;
        let path = self.path.display();
        tracing::warn!("{path} was absent; it was made again from {}", copy.display());
        Ok(Some(found.content))
    }

    /// What the copies have that are usable.
    pub(crate) fn copies_newest_first(&self) -> impl Iterator<Item = T> {
        self.read_copies().into_iter().map(|(_, found)| found.content)
    }

    fn read_copies(&self) -> Vec<(&PathBuf, Found<T>)> {
        let mut usable = Vec::new();
        for copy in self.copies {
            match self.read_at(copy) {
                Ok(found) => usable.extend(found.map(|found| (copy, found))),
                Err(error) => tracing::warn!("a copy cannot be used: {error:#}"),
            }
        }
        usable.sort_by_key(|(_, found)| std::cmp::Reverse(found.changed));
        usable
    }

    /// Brings the copies up to date. One that cannot be written is no reason not to serve.
    pub(crate) fn spread(&self, disk: &dyn Disk) {
        let Ok(Some(file)) = self.read_at(self.path) else { return };
        for copy in self.copies {
            if matches!(self.read_at(copy), Ok(Some(found)) if found.text == file.text) {
                continue;
            }
            if let Err(error) = off_the_runtime(|| write_private(copy, &file.text, disk)) {
                tracing::warn!(%error, "{} cannot be written", copy.display());
            }
        }
    }

    /// Writes the file, durable before this returns.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn write(&self, text: &str, disk: &dyn Disk) -> anyhow::Result<()> {
        off_the_runtime(|| write_private(self.path, text, disk))
            .with_context(|| format!("{} cannot be written", self.path.display()))
    }

    fn read_at(&self, path: &Path) -> anyhow::Result<Option<Found<T>>> {
        off_the_runtime(|| self.read_blocking(path))
    }

    #[allow(
        clippy::disallowed_methods,
        reason = "configuration, not data: the disk trait has no permissions"
    )]
    fn read_blocking(&self, path: &Path) -> anyhow::Result<Option<Found<T>>> {
        let shown = path.display();
        let file = match std::fs::File::open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).with_context(|| format!("{shown} cannot be read")),
        };
        let metadata = file.metadata().with_context(|| format!("{shown} cannot be read"))?;
        let (mode, changed) = (metadata.mode(), (metadata.mtime(), metadata.mtime_nsec()));
        if mode & 0o077 != 0 {
            bail!(
                "{shown} holds secrets and others on this machine may read it (mode {:03o}). Nothing was \
                 started. Run `chmod 600 {shown}`, and change the keys if somebody may have seen them",
                mode & 0o777
            );
        }
        let mut bytes = Vec::new();
        (&file).read_to_end(&mut bytes).with_context(|| format!("{shown} cannot be read"))?;
        let text =
            settings::plain_text(&bytes).with_context(|| format!("{shown} cannot be read"))?;
        let content =
            (self.parse)(&text).with_context(|| format!("{shown} is not {}", self.what))?;
        Ok(Some(Found { text, content, changed }))
    }
}

/// A parser's message may quote what it stumbled over, which may be a secret: only the place is told.
pub(super) fn without_content(error: serde_json::Error) -> anyhow::Error {
    let (line, column) = (error.line(), error.column());
    anyhow::anyhow!("it is not the JSON that it should be, near line {line}, column {column}")
}

/// Private from its first moment, and whole or absent after a crash.
#[allow(
    clippy::disallowed_methods,
    reason = "configuration, not data: the disk trait has no permissions"
)]
fn write_private(path: &Path, text: &str, disk: &dyn Disk) -> std::io::Result<()> {
    let folder = path.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."));
    disk.create_dir_all(folder)?;
    let temporary = path.with_extension("json.new");
    match disk.remove(&temporary) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file =
        std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    disk.rename(&temporary, path)?;
    disk.sync_dir(folder)
}
