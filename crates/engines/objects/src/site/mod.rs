//! The buckets of a pair of sites: what the primary reads for its standby, and how the standby takes it.
//!
//! | file | contents |
//! |---|---|
//! | `marks.rs` | lists the buckets, and gives them the mark of the site's role |
//! | `export.rs`, `rows.rs` | read a bucket's settings and versions; list versions for a comparison |
//! | `buckets.rs`, `copy.rs` | create, change and drop the standby's buckets; admit a call to one |
//! | `slots.rs`, `stages.rs` | store and remove its versions; collect the bytes of large ones |
//! | `seals.rs` | choose and move the seals of versions |
//! | `healing.rs` | gives the primary its lost bytes back from the standby |
//! | `aside.rs`, `kept.rs`, `discard.rs` | set versions and buckets aside; recover them; discard them |
//!
//! These methods take no proof of the gate. They act for the other site, which has proven the pair's secret, or for an
//! operator. Not here: the line, and the choice of what to send (crate `standby-buckets`).
//!
//! # Why a late call undoes nothing
//!
//! A *slot* is a key and the name of a version. A call carries the state of slots or settings, and a revision `as_of`
//! that the primary had reached before it read that state. The bucket's record at the standby holds the highest
//! `as_of` so far. A call first raises it, or is refused if its own is lower, and each of its batches guards that record.
//!
//! The sender counts a change as delivered only after a call whose `as_of` is at least the change's revision. Each call that
//! commits later has thus read its state after that change. Calls with the same `as_of` may differ only in later changes,
//! which the sender has yet to deliver.

mod aside;
mod buckets;
mod copy;
mod discard;
mod export;
mod healing;
mod kept;
mod marks;
mod rows;
mod seals;
mod slots;
mod stages;

use blobs::digest::{ChecksumAlgorithm, ChecksumValue};
use kv::KvError;
use object_records::Undecodable;
use tenancy::site::{SiteReading, SiteRecord};
use types::{AccountId, BucketName, ErrorKind};

pub use buckets::FollowedBuckets;
pub use copy::{BucketCopy, CopyAddress};
pub use export::{BucketDescription, ExportedSlot, SitePiece};
pub use healing::LostPieces;
pub use marks::{BucketSurvey, SiteBucket};
pub use rows::{RowPage, RowPosition, VersionRow};
pub use slots::{BodySource, Evidence, SlotChange, SlotOutcome};
pub use stages::{Stage, StageName};

use crate::bodies::intake::TakeError;
use crate::engine::Engine;
use crate::error::{DeleteBucketError, Failure};

/// A site has refused a change to its buckets.
#[derive(Debug, thiserror::Error)]
pub enum SiteError {
    /// The site's record is not the one that the caller has read, or the bucket does not follow yet.
    #[error("the role of the site is changing")]
    RoleChanged,
    /// A later call has reached the bucket.
    #[error("a later call has overtaken this one")]
    Overtaken,
    /// The sender must list the standby's buckets again before it creates or replaces one.
    #[error("the list of the standby's buckets is out of date")]
    StaleTicket,
    /// The standby lacks the bucket.
    #[error("the bucket has not arrived at the standby")]
    NoCopy,
    /// The standby lacks the bucket's owner.
    #[error("tenant {0} has not arrived at the standby")]
    NoTenant(AccountId),
    /// The upload that collects a version's bytes has ended.
    #[error("the standby has given up the transfer, which begins again")]
    NoStage,
    /// The bytes have another digest or length than their version.
    #[error("the bytes do not match the version's digest or length")]
    Mismatch,
    /// Another bucket has the name.
    #[error("a bucket named {0} exists at this site: choose another name with `--as`")]
    NameTaken(BucketName),
    /// The bucket is not set aside here.
    #[error("the bucket is not kept at this site")]
    NotKept,
    /// Locks keep some versions of a discarded bucket.
    #[error(
        "object lock protects {0} of its versions. The others are deleted; these stay, and are deleted when their locks end"
    )]
    Locked(u64),
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

impl SiteError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::RoleChanged
            | Self::Overtaken
            | Self::StaleTicket
            | Self::NoCopy
            | Self::NoTenant(_)
            | Self::NoStage => ErrorKind::Unavailable,
            Self::Mismatch => ErrorKind::Corrupt,
            Self::NameTaken(_) => ErrorKind::Conflict,
            Self::NotKept => ErrorKind::NotFound,
            Self::Locked(_) => ErrorKind::Denied,
            Self::Failure(failure) => failure.kind(),
        }
    }
}

impl From<KvError> for SiteError {
    fn from(error: KvError) -> Self {
        Failure::from(error).into()
    }
}

impl From<kv::Contended> for SiteError {
    fn from(_: kv::Contended) -> Self {
        Failure::Contended.into()
    }
}

impl From<Undecodable> for SiteError {
    fn from(error: Undecodable) -> Self {
        Failure::from(error).into()
    }
}

impl From<TakeError> for SiteError {
    fn from(error: TakeError) -> Self {
        match error {
            TakeError::Digest(_) => Self::Mismatch,
            TakeError::Store(error) => Failure::Store(error).into(),
        }
    }
}

impl From<DeleteBucketError> for SiteError {
    fn from(error: DeleteBucketError) -> Self {
        match error {
            DeleteBucketError::NotEmpty => Failure::Contended.into(),
            DeleteBucketError::Failure(failure) => failure.into(),
        }
    }
}

impl Engine {
    /// Reads the site's record, which must equal `site`, for a batch that guards it.
    async fn read_site(&self, site: &SiteRecord) -> Result<SiteReading, SiteError> {
        let reading = SiteReading::read(&*self.inner.kv).await?;
        if reading.record() == Some(site) { Ok(reading) } else { Err(SiteError::RoleChanged) }
    }
}

/// See [`object_records::site::SiteFacts::term`]. It is never 0.
fn term_of(site: &SiteRecord) -> u64 {
    digest(format!("{}/{}/{}", site.pair, site.epoch, site.copy).as_bytes()) as u64 | 1
}

fn digest(bytes: &[u8]) -> u128 {
    let value = ChecksumValue::of(ChecksumAlgorithm::Sha256, bytes);
    value.as_bytes().first_chunk().map_or(0, |front| u128::from_be_bytes(*front))
}
