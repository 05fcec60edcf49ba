//! The errors of requests and of steps.

use kv::KvError;
use objects::{GetError, PutError, SnapshotError};
use tenancy::Refusal;
use types::{ErrorKind, UnixMillis};

/// The code of a transfer that may not use its bucket or one of its files.
pub(crate) const ACCESS_DENIED: &str = "S3AccessDenied";
/// The code of an import that would read only a part of an export.
pub(crate) const INCOMPLETE_EXPORT: &str = "IncompleteExport";
/// The code of a transfer whose time a restore of the metadata may have undone.
pub(crate) const LOST_HISTORY: &str = "LostHistory";
/// The code of a transfer that met damaged data.
pub(crate) const DATA_CORRUPTED: &str = "DataCorrupted";
/// The code of a transfer that failed by another fault of the cluster.
pub(crate) const INTERNAL_ERROR: &str = "InternalServerError";
/// The code of an import that met a row that is no item.
pub(crate) const INVALID_ITEM: &str = "ItemValidationError";

/// Why a backup is not available, or cannot be restored.
pub const LOST_FILES: &str = "The drives have lost files of this backup. It returns if the operator adds a drive that has them. \
                              Otherwise delete it.";
/// Why a table with point-in-time recovery is not deleted.
pub(crate) const NO_ROOM_FOR_LAST_BACKUP: &str = "The drives have no room for the table's last backup. To delete it without one, \
                                                  turn its point-in-time recovery off first";

/// A request was refused, or a step has failed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// There is no such backup, export or import.
    #[error("not found")]
    NotFound,
    /// The backup is being made or restored.
    #[error("The backup is still CREATING, or a restore reads it. Try again when that has ended.")]
    InUse,
    /// The table has no point-in-time recovery.
    #[error("Point in time recovery is not enabled for the table.")]
    NoRecovery,
    /// The time lies before this earliest one, or in the future.
    #[error("The time is not within the table's restorable window.")]
    OutsideWindow(UnixMillis),
    /// The time lies between a backup of the metadata and its restore.
    #[error("A restore of the cluster's metadata has undone the table's history at that time.")]
    LostSpan {
        /// The date of the backup.
        from: UnixMillis,
        /// The time of the restore.
        until: UnixMillis,
    },
    /// The tenant has the most transfers under way.
    #[error(
        "A tenant runs up to 50 backups, restores, exports and imports at once. Try again later."
    )]
    TooMany,
    /// The client's token belongs to another export or import.
    #[error("The ClientToken was used within the last eight hours, with other parameters.")]
    TokenReused,
    /// The cluster does not use format 3.
    #[error(
        "Backups of tables need a finalized upgrade: the operator runs `undercroft upgrade finalize`."
    )]
    NotFinalized,
    /// A retry cannot help: AWS's code for the fault, and its cause.
    #[error("{1}")]
    Failed(&'static str, String),
    /// The table cannot be deleted.
    #[error(transparent)]
    Delete(#[from] tables::DeleteError),
    /// The new table cannot be made.
    #[error(transparent)]
    Create(#[from] tables::CreateError),
    /// The engine of tables or the store has failed.
    #[error(transparent)]
    Tables(#[from] tables::Failure),
    /// The engine of objects has failed.
    #[error(transparent)]
    Objects(objects::Failure),
}

impl BackupError {
    pub(crate) fn damaged(what: &str) -> Self {
        Self::Failed(DATA_CORRUPTED, format!("{what} is missing or damaged"))
    }

    /// Names the file in an error that ends an import.
    pub(crate) fn in_file(self, key: &str) -> Self {
        match self.permanent() {
            Some((code, cause)) => Self::Failed(code, format!("{key}: {cause}")),
            None => self,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Objects(failure) if failure.kind() == ErrorKind::Full)
    }

    /// The code and the cause, unless a later attempt may succeed.
    pub(crate) fn permanent(&self) -> Option<(&'static str, String)> {
        let code = match self {
            Self::Failed(code, _) => code,
            Self::Tables(tables::Failure::NoTable) => {
                return Some((
                    "TableNotFound",
                    "the table was deleted, or its log has got a gap".to_owned(),
                ));
            }
            Self::Tables(tables::Failure::Quota(_)) => "QuotaExceeded",
            Self::Objects(failure) if failure.kind() == ErrorKind::Corrupt => DATA_CORRUPTED,
            Self::Tables(failure) if failure.kind() == ErrorKind::Corrupt => DATA_CORRUPTED,
            Self::Objects(failure)
                if [ErrorKind::Denied, ErrorKind::Invalid].contains(&failure.kind()) =>
            {
                ACCESS_DENIED
            }
            _ => return None,
        };
        Some((code, self.to_string()))
    }
}

impl From<objects::Failure> for BackupError {
    fn from(failure: objects::Failure) -> Self {
        match failure {
            // Clients get one refusal for a quota, whichever engine has met it.
            objects::Failure::Quota(exceeded) => Self::Tables(exceeded.into()),
            objects::Failure::Snapshot(error @ SnapshotError::ForkFailed) => {
                Self::Failed("S3NoSuchBucket", error.to_string())
            }
            other => Self::Objects(other),
        }
    }
}

impl From<KvError> for BackupError {
    fn from(error: KvError) -> Self {
        Self::Tables(error.into())
    }
}

impl From<kv::InvalidKey> for BackupError {
    fn from(error: kv::InvalidKey) -> Self {
        KvError::from(error).into()
    }
}

impl From<kv::Contended> for BackupError {
    fn from(_: kv::Contended) -> Self {
        Self::Tables(tables::Failure::Contended)
    }
}

impl From<Refusal> for BackupError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Kv(error) => error.into(),
            // The work continues when this site is the primary again.
            Refusal::NotPrimary(refusal) => KvError::Unavailable(refusal.to_string()).into(),
            Refusal::NoSuchBucket => {
                Self::Failed("S3NoSuchBucket", "the bucket does not exist".to_owned())
            }
            Refusal::AccessDenied => {
                Self::Failed(ACCESS_DENIED, "a policy denies access to the bucket".to_owned())
            }
        }
    }
}

impl From<PutError> for BackupError {
    fn from(error: PutError) -> Self {
        match error {
            PutError::Failure(failure) => failure.into(),
            other => Self::Failed("S3WriteFailed", other.to_string()),
        }
    }
}

impl From<GetError> for BackupError {
    fn from(error: GetError) -> Self {
        match error {
            GetError::Failure(failure) => failure.into(),
            other => Self::Failed("S3ReadFailed", other.to_string()),
        }
    }
}
