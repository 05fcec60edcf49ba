//! Errors: an enum for each group of operations, each variant a condition that the caller can tell apart.

pub use blobs::{BodyError, ReadError, StoreError};
use erasure::Geometry;
use kv::KvError;
use object_records::Undecodable;
use object_records::version::VersionName;
use tenancy::metering::QuotaExceeded;
use types::{BucketName, ErrorKind, StorageClass};

use crate::archive::ArchiveError;
use crate::metadata::lock::LockError;
use crate::sealing::SealError;

/// Conditions that every operation shares.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The bucket was deleted since the gate looked.
    #[error("the bucket does not exist")]
    NoSuchBucket,
    /// The tags or the ACL of the stored object refuse the caller.
    #[error("access denied")]
    AccessDenied,
    /// No operator has made this class, or it was removed.
    #[error("there is no storage class {0}")]
    NoSuchClass(StorageClass),
    /// Metadata could not be read or written; nothing was changed.
    #[error(transparent)]
    Kv(#[from] KvError),
    /// Nobody can say whether the write happened: it may be visible, or may not.
    #[error("the outcome of the write is not known; read before repeating it")]
    Unknown,
    /// This process's writer session has ended: it must be restarted.
    #[error("this gateway has been fenced and must be restarted")]
    Fenced,
    /// The bucket's site is a standby, or is changing its role. Nothing was changed.
    #[error("this site takes no writes at present")]
    ReadOnlySite,
    /// Others kept changing what this relied on, past the retry budget.
    #[error("too many concurrent writes to the same name")]
    Contended,
    /// A record or id that our own code wrote does not decode.
    #[error("a stored record is damaged: {0}")]
    Damaged(&'static str),
    /// Stored bytes could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// Bytes could not be stored.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The feature needs format 2, which some program of the cluster may not read yet.
    #[error("{0} needs format 2: upgrade all machines, then run `undercroft upgrade finalize`")]
    NotFinalized(&'static str),
    /// As [`Self::NotFinalized`], for format 3.
    #[error("{0} needs format 3: upgrade all machines, then run `undercroft upgrade finalize`")]
    NeedsFormat3(&'static str),
    /// The quota of the bucket or its tenant refuses.
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    /// Object lock refuses.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// Bytes could not be sealed or opened.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The version is archived, or is not.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// The bucket or the key refuses a replica.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    /// A snapshot or a fork is missing, or in the way.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

impl Failure {
    /// The same failure, for each key of a batch.
    pub(crate) fn duplicate(&self) -> Self {
        match self {
            Self::NoSuchBucket => Self::NoSuchBucket,
            Self::NoSuchClass(name) => Self::NoSuchClass(name.clone()),
            Self::AccessDenied => Self::AccessDenied,
            Self::Unknown => Self::Unknown,
            Self::Fenced => Self::Fenced,
            Self::ReadOnlySite => Self::ReadOnlySite,
            Self::Contended => Self::Contended,
            Self::Damaged(what) => Self::Damaged(what),
            Self::Read(error) => Self::Read(error.clone()),
            Self::Store(error) => Self::Store(error.clone()),
            Self::NotFinalized(feature) => Self::NotFinalized(feature),
            Self::NeedsFormat3(feature) => Self::NeedsFormat3(feature),
            Self::Quota(error) => Self::Quota(*error),
            Self::Lock(error) => Self::Lock(error.clone()),
            Self::Seal(error) => Self::Seal(error.clone()),
            Self::Archive(error) => Self::Archive(error.clone()),
            Self::Replica(error) => Self::Replica(*error),
            Self::Snapshot(error) => Self::Snapshot(*error),
            Self::Kv(error) => Self::Kv(match error {
                KvError::Unavailable(text) => KvError::Unavailable(text.clone()),
                KvError::Full(text) => KvError::Full(text.clone()),
                KvError::Corrupt(text) => KvError::Corrupt(text.clone()),
                KvError::TooLarge(error) => KvError::TooLarge(*error),
                KvError::Compacted(revision) => KvError::Compacted(*revision),
                KvError::SnapshotExpired => KvError::SnapshotExpired,
            }),
        }
    }

    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NoSuchBucket => ErrorKind::NotFound,
            Self::NoSuchClass(_) | Self::NotFinalized(_) | Self::NeedsFormat3(_) => {
                ErrorKind::Invalid
            }
            Self::Lock(error) => error.kind(),
            Self::Seal(error) => error.kind(),
            Self::Archive(error) => error.kind(),
            Self::Replica(_) => ErrorKind::Conflict,
            Self::Snapshot(error) => error.kind(),
            Self::Kv(error) => error.kind(),
            Self::AccessDenied | Self::Quota(_) => ErrorKind::Denied,
            Self::Unknown => ErrorKind::Unknown,
            Self::Fenced | Self::ReadOnlySite | Self::Contended => ErrorKind::Unavailable,
            Self::Damaged(_) | Self::Read(ReadError::Corrupt) => ErrorKind::Corrupt,
            Self::Read(ReadError::Unavailable | ReadError::Busy) => ErrorKind::Unavailable,
            Self::Store(StoreError::TooFewDrives | StoreError::Busy) => ErrorKind::Unavailable,
            Self::Store(StoreError::Full) => ErrorKind::Full,
            Self::Store(StoreError::Body(_)) => ErrorKind::Invalid,
        }
    }
}

impl From<Undecodable> for Failure {
    fn from(error: Undecodable) -> Self {
        Self::Damaged(error.0)
    }
}

/// The bucket or the key refuses a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaError {
    /// Replication needs enabled versioning on both sides.
    #[error("Replication needs a bucket whose versioning is enabled.")]
    NotVersioned,
    /// This site has removed the version.
    #[error("This version was deleted here, so it is not stored again.")]
    Removed,
    /// A snapshot keeps the removed version under its id.
    #[error(
        "This version was deleted here, and a snapshot still keeps it under its id. Delete the snapshot, or copy the \
         object from it."
    )]
    InSnapshot,
    /// A removal may be older than the import that has brought the version back.
    #[error(
        "This version was imported again after its deletion, so it was kept. To remove it, delete it on this site."
    )]
    Revived,
    /// The key has the version already.
    #[error("This version is stored already.")]
    Stored,
    /// The key has other content under the version's name.
    #[error("Another object has this version id here. It was kept.")]
    Differs,
    /// The id has no place among the versions of a key.
    #[error("The version id of a replica must be a UUID, null, or an id that Undercroft has made.")]
    UnusableId,
    /// Everything was merged but the mode of the retention. The words "object lock" tell a sender not to retry.
    #[error(
        "A Deny of s3:BypassGovernanceRetention keeps the object lock in GOVERNANCE mode: exempt the sender. \
         The date, the hold and the tags were stored."
    )]
    ModeKept,
}

/// CreateBucket.
#[derive(Debug, thiserror::Error)]
pub enum CreateBucketError {
    /// The caller has it already.
    #[error("you already own this bucket")]
    OwnedByYou,
    /// Somebody else has it.
    #[error("the bucket name is taken")]
    Taken,
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// DeleteBucket.
#[derive(Debug, thiserror::Error)]
pub enum DeleteBucketError {
    /// There are objects or uploads in it.
    #[error("the bucket is not empty")]
    NotEmpty,
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// Changes of storage classes by operators.
#[derive(Debug, thiserror::Error)]
pub enum ClassError {
    /// It asks for more drives than there are.
    #[error(
        "storage class {name} cannot be {geometry}: that takes {} drives, and there are {drives}",
        .geometry.total()
    )]
    TooFewDrives {
        /// The class.
        name: StorageClass,
        /// What was to be its geometry.
        geometry: Geometry,
        /// Drives that take new objects.
        drives: usize,
    },
    /// A bucket has it as its own.
    #[error("storage class {name} is that of bucket {bucket}: give the bucket another one first")]
    InUse {
        /// The class.
        name: StorageClass,
        /// One of its buckets.
        bucket: BucketName,
    },
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// GetObject, HeadObject, and the source side of copies.
#[derive(Debug, thiserror::Error)]
pub enum GetError {
    /// No such object.
    #[error("the key does not exist")]
    NoSuchKey,
    /// The key has no version of this name.
    #[error("the version does not exist")]
    NoSuchVersion(VersionName),
    /// The version is a delete marker.
    #[error("the version is a delete marker")]
    DeleteMarker {
        /// Its name.
        version: VersionName,
        /// The time of the delete.
        last_modified: types::UnixMillis,
        /// Whether the request named it; otherwise it is the current version.
        was_named: bool,
    },
    /// The caller is anonymous, and the object is under a named key.
    #[error("an object under a named key needs a signed request")]
    NeedsSignature,
    /// 304.
    #[error("not modified")]
    NotModified {
        /// ETag without quotes.
        etag: String,
        /// For the Last-Modified header.
        last_modified: types::UnixMillis,
    },
    /// 412.
    #[error("a condition does not hold")]
    PreconditionFailed,
    /// 416.
    #[error("the range cannot be satisfied")]
    RangeNotSatisfiable {
        /// Length of the object.
        len: u64,
    },
    /// The object has no part of this number.
    #[error("no such part")]
    NoSuchPart {
        /// How many it has.
        parts: u32,
    },
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// What a declared digest came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DigestMismatch {
    /// `Content-MD5`.
    #[error("the Content-MD5 does not match the body")]
    Md5,
    /// A checksum header or trailer.
    #[error("the checksum does not match the body")]
    Checksum,
}

/// PutObject.
#[derive(Debug, thiserror::Error)]
pub enum PutError {
    /// A declared digest does not match.
    #[error(transparent)]
    Digest(#[from] DigestMismatch),
    /// `If-Match` on an absent object.
    #[error("the key does not exist")]
    NoSuchKey,
    /// 412.
    #[error("a condition does not hold")]
    PreconditionFailed,
    /// Over `types::limits::PUT_MAX_BYTES`.
    #[error("the object is too large for one request")]
    TooLarge,
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// Operations on uploads.
#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    /// Never begun, completed or aborted.
    #[error("the upload does not exist")]
    NoSuchUpload,
    /// A declared digest does not match.
    #[error(transparent)]
    Digest(#[from] DigestMismatch),
    /// Over `types::limits::PUT_MAX_BYTES`.
    #[error("the part is too large")]
    TooLarge,
    /// The part's checksum is not of the upload's algorithm.
    #[error("the part's checksum is not of the upload's algorithm")]
    ChecksumAlgorithm,
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// CompleteMultipartUpload.
#[derive(Debug, thiserror::Error)]
pub enum CompleteError {
    /// Never begun, completed differently or aborted.
    #[error("the upload does not exist")]
    NoSuchUpload,
    /// A part is missing or has another ETag or checksum.
    #[error("a part could not be found or its ETag does not match")]
    InvalidPart {
        /// Which.
        number: u16,
    },
    /// Not ascending.
    #[error("the parts are not in ascending order")]
    InvalidPartOrder,
    /// Empty list.
    #[error("no parts")]
    NoParts,
    /// A part other than the last is below `types::limits::PART_MIN_BYTES`.
    #[error("a part is too small")]
    TooSmall {
        /// Which.
        number: u16,
        /// Its length.
        len: u64,
        /// Its ETag.
        etag: String,
    },
    /// The declared kind of the whole's checksum is not that of the upload.
    #[error("the declared kind of the checksum does not match")]
    ChecksumKind,
    /// The declared checksum of the whole does not match.
    #[error("the declared checksum does not match")]
    Mismatch,
    /// The declared length of the whole does not match.
    #[error("the declared length does not match")]
    WrongLength,
    /// `If-Match` on an absent object.
    #[error("the key does not exist")]
    NoSuchKey,
    /// 412.
    #[error("a condition does not hold")]
    PreconditionFailed,
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// CopyObject and UploadPartCopy.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// The source could not be read; `NotModified` is reported as a failed precondition.
    #[error("the source: {0}")]
    Source(GetError),
    /// Onto itself, and nothing would change.
    #[error("a copy onto itself must change something")]
    Nothing,
    /// The target, as for a put.
    #[error(transparent)]
    Target(#[from] PutError),
    /// The upload, as for a part.
    #[error(transparent)]
    Upload(#[from] UploadError),
}

impl From<Failure> for CopyError {
    fn from(failure: Failure) -> Self {
        Self::Target(failure.into())
    }
}

/// Lets an operation's error end a `kv::read_snapshot`.
macro_rules! from_kv {
    ($($error:ty),*) => {$(
        impl From<KvError> for $error {
            fn from(error: KvError) -> Self {
                Failure::Kv(error).into()
            }
        }
    )*};
}

from_kv!(UploadError, CompleteError);

/// Lets an operation's error end a `kv::transact`.
macro_rules! from_contended {
    ($($error:ty),*) => {$(
        impl From<kv::Contended> for $error {
            fn from(_: kv::Contended) -> Self {
                Failure::Contended.into()
            }
        }
    )*};
}

from_contended!(
    Failure,
    CreateBucketError,
    DeleteBucketError,
    ClassError,
    GetError,
    PutError,
    UploadError,
    CompleteError,
    CopyError
);

/// Most snapshots of a bucket.
pub const SNAPSHOTS_MAX: usize = 1000;

/// A snapshot or a fork is missing, or in the way. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The bucket has no snapshot of this id or name.
    #[error("The bucket has no snapshot of this id or name.")]
    NoSuchSnapshot,
    /// The bucket keeps no versions.
    #[error("Snapshots and forks need a bucket whose versioning is enabled.")]
    NotVersioned,
    /// The counters of the bucket are incomplete.
    #[error("The usage of this bucket is still being counted after the upgrade. Try again later.")]
    NotCounted,
    /// No snapshot can have this name.
    #[error(
        "A snapshot's name cannot consist only of digits, exceed 128 bytes, or have control characters."
    )]
    InvalidName,
    /// Another snapshot has this name.
    #[error("The bucket has a snapshot of this name.")]
    NameTaken,
    /// The bucket has [`SNAPSHOTS_MAX`] snapshots, or as many forks are being filled from one.
    #[error("A bucket keeps up to {SNAPSHOTS_MAX} snapshots and unfinished forks. Delete some.")]
    TooMany,
    /// The change needs a bucket without snapshots.
    #[error("The bucket has snapshots. Delete them first.")]
    HasSnapshots,
    /// A fork still reads the snapshot.
    #[error("A fork is being filled from this snapshot. Try again when it is complete.")]
    InUse,
    /// The bucket is a fork that lacks some of its objects.
    #[error("This fork is still being filled from its snapshot. Try again later.")]
    Filling,
    /// The bucket is a fork that will never be complete.
    #[error("This fork has failed, and serves no objects. Delete the bucket, and fork again.")]
    ForkFailed,
    /// The fork and its source would have different owners.
    #[error("A fork must belong to the tenant that owns its source.")]
    OtherTenant,
}

impl SnapshotError {
    fn kind(self) -> ErrorKind {
        match self {
            Self::NoSuchSnapshot => ErrorKind::NotFound,
            Self::InvalidName | Self::TooMany => ErrorKind::Invalid,
            Self::NotVersioned
            | Self::NameTaken
            | Self::HasSnapshots
            | Self::InUse
            | Self::ForkFailed => ErrorKind::Conflict,
            Self::NotCounted | Self::Filling => ErrorKind::Unavailable,
            Self::OtherTenant => ErrorKind::Denied,
        }
    }
}
