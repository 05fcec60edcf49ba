//! Where the access log goes.

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal as _, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::Context as _;

use super::lines::Lines;

/// The value of `--access-log`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AccessLog {
    /// Standard error, among the other lines.
    Stderr,
    /// Standard output.
    Stdout,
    /// The end of a file.
    File(PathBuf),
    /// Nowhere.
    Off,
}

impl FromStr for AccessLog {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "" => Err("expected stderr, stdout, off or the path of a file"),
            "stderr" => Ok(Self::Stderr),
            "stdout" => Ok(Self::Stdout),
            "off" => Ok(Self::Off),
            path => Ok(Self::File(path.into())),
        }
    }
}

impl AccessLog {
    /// Opens the destination; `stderr` is that of the other lines.
    pub(super) fn open(&self, stderr: &Lines) -> anyhow::Result<Lines> {
        let lines = match self {
            Self::Stderr | Self::Off => return Ok(stderr.clone()),
            Self::Stdout => Lines::new(io::stdout()),
            Self::File(path) => Lines::new(LogFile::open(path).with_context(|| {
                format!(
                    "the access log {} cannot be opened; name another with --access-log",
                    path.display()
                )
            })?),
        };
        lines.context("the system gives no thread for the access log")
    }

    /// Whether the destination may get colours when standard error does.
    pub(super) fn takes_colours(&self) -> bool {
        match self {
            Self::Stderr | Self::Off => true,
            Self::Stdout => io::stdout().is_terminal(),
            Self::File(_) => false,
        }
    }
}

/// A file that is reopened for each batch, so that renaming it rotates the log.
struct LogFile {
    path: PathBuf,
    /// Stays open between batches: the reader of a named pipe would see its end otherwise.
    file: File,
}

impl LogFile {
    #[allow(clippy::disallowed_methods, reason = "a log is no store, and may be a named pipe")]
    fn open(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().append(true).create(true).mode(0o640).open(path)?;
        Ok(Self { path: path.to_owned(), file })
    }
}

impl Write for LogFile {
    fn write(&mut self, batch: &[u8]) -> io::Result<usize> {
        // Without a new file, the old one keeps the lines.
        if let Ok(reopened) = Self::open(&self.path) {
            *self = reopened;
        }
        self.file.write(batch)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
