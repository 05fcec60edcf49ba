//! The values of `--log-to` and `--access-log`.

use std::fmt;
use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use crate::file::{FileRotation, LogFile};
use crate::journal::{self, JournalSocket};

/// A place that takes log lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogDestination {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// The journal that listens at this socket.
    Journald(PathBuf),
    /// The end of a file.
    File(PathBuf),
}

/// The value of `--access-log`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessLog {
    /// Access lines go to this destination.
    To(LogDestination),
    /// The server writes no access lines.
    Off,
}

/// A destination cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("the log at {destination} cannot be opened; name another with {flag}")]
pub struct OpenError {
    pub(crate) destination: LogDestination,
    pub(crate) flag: &'static str,
    pub(crate) source: io::Error,
}

impl LogDestination {
    pub(crate) fn open(&self, rotation: Option<FileRotation>) -> io::Result<Box<dyn Write + Send>> {
        Ok(match self {
            Self::Stderr => Box::new(io::stderr()),
            Self::Stdout => Box::new(io::stdout()),
            Self::Journald(socket) => Box::new(JournalSocket::open(socket)?),
            Self::File(path) => Box::new(LogFile::open(path, rotation)?),
        })
    }

    pub(crate) fn is_terminal(&self) -> bool {
        match self {
            Self::Stderr => io::stderr().is_terminal(),
            Self::Stdout => io::stdout().is_terminal(),
            Self::Journald(_) | Self::File(_) => false,
        }
    }
}

impl FromStr for LogDestination {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.trim().to_ascii_lowercase().as_str() {
            "" | "off" => Err("expected stderr, stdout, journald or the path of a file"),
            "stderr" => Ok(Self::Stderr),
            "stdout" => Ok(Self::Stdout),
            "journald" => Ok(Self::Journald(Path::new(journal::SOCKET).to_owned())),
            _ => Ok(Self::File(text.into())),
        }
    }
}

impl FromStr for AccessLog {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.trim().eq_ignore_ascii_case("off") {
            return Ok(Self::Off);
        }
        let expected = "expected stderr, stdout, journald, off or the path of a file";
        text.parse().map(Self::To).map_err(|_| expected)
    }
}

impl fmt::Display for LogDestination {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stderr => out.write_str("standard error"),
            Self::Stdout => out.write_str("standard output"),
            Self::Journald(socket) => write!(out, "journald ({})", socket.display()),
            Self::File(path) => path.display().fmt(out),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_name_streams_in_any_case_and_all_else_is_a_path() {
        assert_eq!(" STDOUT".parse(), Ok(LogDestination::Stdout));
        assert_eq!("Journald".parse(), Ok(LogDestination::Journald(journal::SOCKET.into())));
        assert_eq!("./Stderr".parse(), Ok(LogDestination::File("./Stderr".into())));
        assert_eq!("Off".parse(), Ok(AccessLog::Off));
        assert_eq!("stderr".parse(), Ok(AccessLog::To(LogDestination::Stderr)));
        assert!("off".parse::<LogDestination>().is_err());
        assert!("".parse::<AccessLog>().is_err());
    }
}
