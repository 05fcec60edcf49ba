//! Why a raft log could not be opened, and why it stopped.

use std::io;
use std::path::{Path, PathBuf};

/// Why a log could not be made or opened. Nothing on the disk was changed, but for [`Self::Io`] and
/// [`Self::Full`], after which it can be tried again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// There is no log.
    #[error(
        "there is no raft log in {}: the replica has lost it, or its file system is not mounted; it must \
         not vote again under its old incarnation", dir.display()
    )]
    Missing {
        /// The directory.
        dir: PathBuf,
    },
    /// There is a log already; it is not overwritten.
    #[error("there is a raft log in {} already; it was left as it is", dir.display())]
    Exists {
        /// The directory.
        dir: PathBuf,
    },
    /// Somebody else has it open.
    #[error("the raft log in {} is in use by another process", dir.display())]
    InUse {
        /// The directory.
        dir: PathBuf,
    },
    /// A segment belongs to another cluster, replica or incarnation.
    #[error(
        "{} belongs to the raft log of another cluster, replica or incarnation; it was not read, and \
         nothing was changed", path.display()
    )]
    Foreign {
        /// The file.
        path: PathBuf,
    },
    /// A file is of a newer version than this program knows.
    #[error("{} has format version {version}, which this program is too old for", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u8,
    },
    /// What was durable is not there any more.
    #[error(
        "the raft log is damaged: {} at byte {at}: {what}. Nothing was changed. This replica must not vote \
         again: let it begin as a new incarnation, which copies everything from the others, and keep the \
         directory until that is done", path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where in it.
        at: u64,
        /// What was found.
        what: &'static str,
    },
    /// There is no room.
    #[error("could not {call} {}: the file system is full; make room and start again", path.display())]
    Full {
        /// What was tried.
        call: &'static str,
        /// On which path.
        path: PathBuf,
    },
    /// The disk failed a call.
    #[error("could not {call} {}: {message}", path.display())]
    Io {
        /// What was tried.
        call: &'static str,
        /// On which path.
        path: PathBuf,
        /// The operating system's message.
        message: String,
    },
}

impl OpenError {
    pub(super) fn io(call: &'static str, path: &Path, error: &io::Error) -> Self {
        let path = path.to_owned();
        if is_full(error) {
            return Self::Full { call, path };
        }
        Self::Io { call, path, message: error.to_string() }
    }

    pub(super) fn damaged(path: &Path, at: u64, what: &'static str) -> Self {
        Self::Damaged { path: path.to_owned(), at, what }
    }
}

/// Why an open log does not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// A write found no room. Nothing more is written until the log is opened again.
    #[error(
        "the raft log found the file system of {} full; nothing more is written by this replica until room \
         is made and it is started again", .0.display()
    )]
    Full(PathBuf),
    /// A write or sync failed. It is not tried again: nobody can say what of it is on the disk. Nothing more
    /// is written until the log is opened again.
    #[error(
        "could not {call} {}: {message}; nothing more is written by this replica until it is started again",
        path.display()
    )]
    Failed {
        /// What was tried.
        call: &'static str,
        /// On which path.
        path: PathBuf,
        /// The operating system's message.
        message: String,
    },
    /// An entry could not be read back.
    #[error("could not read {}: {message}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The operating system's message.
        message: String,
    },
    /// An entry does not verify any more.
    #[error(
        "the raft log is damaged: {} at byte {at} does not verify. This replica must begin as a new \
         incarnation", path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where in it.
        at: u64,
    },
    /// The log was closed.
    #[error("the raft log is closed")]
    Closed,
    /// It was asked for what no log can do; a fault of the caller. Nothing was changed.
    #[error("the raft log was misused: {0}")]
    Misuse(&'static str),
}

impl LogError {
    pub(super) fn write(call: &'static str, path: &Path, error: &io::Error) -> Self {
        let path = path.to_owned();
        if is_full(error) {
            return Self::Full(path);
        }
        Self::Failed { call, path, message: error.to_string() }
    }

    /// As the consensus library wants it.
    pub(super) fn into_io(self) -> io::Error {
        let kind = match self {
            Self::Full(_) => io::ErrorKind::StorageFull,
            Self::Damaged { .. } => io::ErrorKind::InvalidData,
            Self::Misuse(_) => io::ErrorKind::InvalidInput,
            Self::Failed { .. } | Self::Unreadable { .. } | Self::Closed => io::ErrorKind::Other,
        };
        io::Error::new(kind, self)
    }
}

pub(super) fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    [StorageFull, QuotaExceeded].contains(&error.kind())
}
