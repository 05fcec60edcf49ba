//! The failures of a link: those of one version, and those of all.

use kv::KvError;
use objects::Failure;
use s3_client::S3Error;

use crate::error::ReplicationError;

/// The work on one version has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error(transparent)]
    Target(#[from] S3Error),
    #[error(transparent)]
    Source(#[from] Failure),
    #[error("the target cannot read its copy now: see its health")]
    TargetUnreadable,
    #[error(
        "the target keeps no versions of this key, so a later write or deletion would erase its copy: enable versioning \
         there for all keys"
    )]
    Unversioned,
    #[error(transparent)]
    Impossible(#[from] SendRefusal),
}

/// No retry can help until the version or the target changes. A parked change stores only the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SendRefusal {
    #[error(
        "the target has deleted it, so this may be the last copy: `undercroft replicate resync BUCKET --revive` sends it"
    )]
    Deleted,
    #[error(
        "it is no longer current, and this target cannot store a version beneath another: it stays here until you delete it"
    )]
    Superseded,
    #[error("only its writer has its key (SSE-C)")]
    CustomerKey,
    #[error("never sent: the target takes its key for another, so rename it")]
    ConfusedKey,
    #[error(
        "the target has another object under its version id; both were kept. Delete one of them, or copy this one onto \
         itself to give it a new id"
    )]
    OtherVersion,
    #[error(
        "the target accepted it, but does not serve it; check the versioning of its bucket, and whether it takes such a key"
    )]
    NotStored,
    #[error("the bytes that were sent do not match its digest: run `undercroft check`")]
    WrongDigest,
    #[error(
        "it was imported again, and the target still has other bytes under its id. Repair the target with `undercroft \
         mirror --repair-only`, or delete that version there and run `undercroft replicate resync BUCKET --revive`"
    )]
    Unrepaired,
    #[error(
        "the target has its bytes, but does not show its lock. Set the lock there, or allow the key \
         s3:GetObjectRetention and s3:GetObjectLegalHold"
    )]
    WeakerLock,
    #[error(
        "the target has a COMPLIANCE retention that ends before this GOVERNANCE one. Extend it there, or run `undercroft \
         replicate resync BUCKET` once it has ended"
    )]
    StricterMode,
    #[error(
        "several versions at the target have its bytes, so its lock and its tags cannot be placed: set them there"
    )]
    AmbiguousCopy,
    #[error("the target has accepted its tags, but shows others")]
    OtherTags,
    #[error(
        "the target has tags that were set later. Set the right ones here, or overwrite them with `undercroft replicate \
         resync BUCKET --revive`"
    )]
    LaterTags,
    #[error(
        "the target expired it before its lock arrived; `undercroft replicate resync BUCKET --revive` sends it again"
    )]
    ExpiredUnlocked,
    #[error(
        "the target has deleted a null version of this key, and release 0.3 takes no other. Upgrade it, or run \
         `undercroft replicate resync BUCKET --revive`"
    )]
    NullRefused,
    #[error(
        "its bytes could not be read when it was deleted here, so the target keeps what may be the last copy. Delete it \
         there too, or bring it back with `undercroft replicate resync BUCKET --revive` on that site"
    )]
    LastCopy,
    #[error(
        "the target's object may be another than the deleted version, so it was kept: check it there"
    )]
    DoubtfulRemoval,
    #[error(
        "the target's object was written after the backup that this site was restored from, and may be the only copy, so \
         it was kept. Copy it here with `undercroft mirror`, or overwrite it with `undercroft replicate resync BUCKET --revive`"
    )]
    NewerAtTarget,
    #[error("no rule sends it to this target")]
    NoRule,
    #[error("the target lacks it")]
    NotThere,
    #[error("the target has other bytes than this version had")]
    WrongBytes,
    #[error("its ETag is no digest and it has no checksum, so no bytes can be proven")]
    NoDigest,
    #[error("its bytes are lost on both sites")]
    LostTwice,
    #[error("the target's bytes do not match its ETag or its checksum")]
    UnprovenBytes,
    #[error("this site refuses its size or its parts")]
    RefusedHere,
}

/// The link fails all versions alike, so its work waits and is repeated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LinkOutage {
    /// This site's metadata, drives or keyring.
    #[error("{0}")]
    Source(String),
    #[error("{0}")]
    Target(String),
    #[error("the target's bucket takes no replicas until you enable its versioning")]
    Unversioned,
    #[error("it waits until the drives are searched for the shards: see `undercroft status`")]
    Adopting,
    #[error("it waits for a later version of its key")]
    AwaitsLaterVersion,
    #[error(
        "the link is over {0} days behind, so a resync may bring back deleted versions; start it with `undercroft \
         replicate resync BUCKET`"
    )]
    TooFarBehind(u64),
    #[error("a newer release has written this change")]
    NewerRelease,
}

impl SendRefusal {
    /// Whether `cause` is the stored text of this refusal.
    pub(crate) fn is(self, cause: Option<&str>) -> bool {
        cause.is_some_and(|cause| cause == self.to_string())
    }
}

impl From<Failure> for LinkOutage {
    fn from(failure: Failure) -> Self {
        Self::Source(failure.to_string())
    }
}

impl From<KvError> for LinkOutage {
    fn from(error: KvError) -> Self {
        Self::Source(error.to_string())
    }
}

impl From<ReplicationError> for LinkOutage {
    fn from(error: ReplicationError) -> Self {
        Self::Source(error.to_string())
    }
}

/// The feed stores and shows an outage as text.
impl From<LinkOutage> for String {
    fn from(outage: LinkOutage) -> Self {
        outage.to_string()
    }
}

impl From<LinkOutage> for ReplicationError {
    fn from(outage: LinkOutage) -> Self {
        match outage {
            LinkOutage::Source(cause) => Self::Unavailable(cause),
            outage => Self::invalid(format!("cannot read the target: {outage}")),
        }
    }
}
