//! Files of secrets: readable by their owner alone, and with copies on the drives, so that whoever loses the directory that they are in has
//! them still.

use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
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

    /// Writes the file, durable before this returns.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn write(&self, text: &str, disk: &dyn Disk) -> anyhow::Result<()> {
        crate::small_file::write_path(disk, self.path, text.as_bytes())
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
        let changed = (metadata.mtime(), metadata.mtime_nsec());
        crate::home::check_private(path)?;
        let mut bytes = Vec::new();
        (&file).read_to_end(&mut bytes).with_context(|| format!("{shown} cannot be read"))?;
        let text =
            settings::plain_text(&bytes).with_context(|| format!("{shown} cannot be read"))?;
        let content =
            (self.parse)(&text).with_context(|| format!("{shown} is not {}", self.what))?;
        Ok(Some(Found { content, changed }))
    }
}

/// A parser's message may quote what it stumbled over, which may be a secret: only the place is told.
pub(super) fn without_content(error: serde_json::Error) -> anyhow::Error {
    let (line, column) = (error.line(), error.column());
    anyhow::anyhow!("it is not the JSON that it should be, near line {line}, column {column}")
}
