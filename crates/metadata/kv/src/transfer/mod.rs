//! Moving all that a store holds: into a backup file and back ([`backup_file`], [`verify_file`], [`restore`]), and
//! into another store while it is in use ([`Copy`], with [`Switch`] in front).
//!
//! Nothing here knows an engine: all of it stands on [`Kv`] and [`Import`](crate::Import). What is carried are
//! records with the revisions that put them, the newest revision, and sessions with the last sequence that each has
//! used; so guards hold or fail as before, and a batch that the first store may have decided is
//! [`Unknown`](crate::Outcome::Unknown) when it is repeated and has no second effect. Not here: what the records
//! mean, who may do this, and what else must be kept while a backup exists.

mod backup;
mod copy;
mod digest;
mod follow;
mod format;
mod hash;
mod restore;
mod switch;
mod verifier;

pub use backup::{BackupFile, PART_SUFFIX, Sink, backup, backup_file, backup_stream};
pub use copy::{Copied, Copy, CopyProgress, Phase, is_mark};
pub use digest::{Difference, Digest, compare, digest};
pub use format::{Header, Summary};
pub use restore::{read_header, read_record, read_records, restore, verify_bytes, verify_file};
pub use switch::{Claim, Fence, Switch};
pub use verifier::StreamVerifier;

use std::path::PathBuf;

use digest::Digester;
use types::ErrorKind;

use crate::KvError;

/// How far something is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Records done.
    pub records: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
}

/// Hears how far something is, now and then.
pub type OnProgress<'a> = &'a mut (dyn FnMut(Progress) + Send);

/// What is wrong with a backup file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// It begins otherwise.
    #[error("it is no backup of metadata")]
    NotABackup,
    /// It was made by a newer program.
    #[error("it has format version {0} and this program knows only 1: use the newer program")]
    Version(u32),
    /// A frame does not verify.
    #[error("frame {number}, at byte {at}, is damaged: {what}")]
    Frame {
        /// Which one, from 0.
        number: u64,
        /// Where it begins.
        at: u64,
        /// What is wrong with it.
        what: &'static str,
    },
    /// It is not whole.
    #[error("it ends at or behind byte {at}, before its last frame is whole")]
    EndsEarly {
        /// Where the frame that is not whole begins.
        at: u64,
    },
    /// Its parts verify, but they are not those that were written.
    #[error("its parts do not add up to what its end says")]
    Sum,
    /// There is something behind its end.
    #[error("something follows its end at byte {at}")]
    Longer {
        /// Where the end is.
        at: u64,
    },
}

/// Why records could not be moved.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// A store failed.
    #[error(transparent)]
    Store(#[from] KvError),
    /// A file could not be read or written.
    #[error("cannot {doing} {path}: {source}", path = path.display())]
    File {
        /// What was being done.
        doing: &'static str,
        /// To which file.
        path: PathBuf,
        /// Why not.
        source: std::io::Error,
    },
    /// The receiver of the bytes has failed.
    #[error("the backup cannot be written: {0}")]
    Sink(std::io::Error),
    /// There is something at the place of a new backup.
    #[error("{path} exists: a backup never replaces a file, so choose another name", path = .0.display())]
    Exists(PathBuf),
    /// A backup is damaged.
    #[error("{path} cannot be used: {damage}", path = path.display())]
    Damaged {
        /// Which file.
        path: PathBuf,
        /// What is wrong.
        damage: Damage,
    },
    /// What was written is not what is read back.
    #[error("what was written is not what is read back: {0}")]
    Differs(String),
    /// Where it is remembered which store counts could not be written; the old one still does.
    #[error(
        "the new store holds the same, but it cannot be remembered that it counts: {0}; remove it and begin again"
    )]
    Remember(String),
    /// Nobody can say whether it was written which store counts.
    #[error(
        "nobody can say which store the next start would use ({0}); both hold the same, and no change is made until \
         this process is started again"
    )]
    Undecided(String),
    /// The source went on faster than could be followed; what was deleted meanwhile is not known.
    #[error(
        "the changes before revision {0} were gone before they could be followed; the old store goes on: remove the \
         new one and begin again, at best when there is less to do"
    )]
    CannotFollow(types::Revision),
    /// Commits could not be kept waiting any longer; nothing has changed.
    #[error(
        "{0} took longer than commits may wait; nothing has changed, and the old store goes on"
    )]
    TooSlow(&'static str),
}

impl TransferError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Store(error) => error.kind(),
            Self::File { source, .. } | Self::Sink(source) => match source.kind() {
                std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => {
                    ErrorKind::Full
                }
                _ => ErrorKind::Unavailable,
            },
            Self::Exists(_) => ErrorKind::Conflict,
            Self::Damaged { .. } | Self::Differs(_) => ErrorKind::Corrupt,
            Self::CannotFollow(_) | Self::TooSlow(_) | Self::Remember(_) | Self::Undecided(_) => {
                ErrorKind::Unavailable
            }
        }
    }
}
