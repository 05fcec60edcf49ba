//! Versions whose records exist, but whose bytes lack more shards than the parity covers.
//!
//! `judge.rs` decides that for blobs, `listing.rs` finds such versions, and `refill.rs` gives them their bytes back.
//! `filed.rs` finds those of a standby by their repair tasks. `uploads.rs` aborts open uploads with such parts.
//! Not here: getting the bytes from another site (crates `replication` and `standby-buckets`).

mod filed;
mod judge;
mod listing;
mod refill;
mod uploads;

use std::ops::Range;

use kv::Cursor;
use object_records::manifest::{self, Manifest};
use object_records::object::{Body, Object, PartSet};
use object_records::part::{self, Part};
use object_records::replica::ReplicationFacts;
use object_records::version::VersionName;
use object_records::{BlobLocation, Home, Place, Record as _};
use tenancy::Authorized;
use tenancy::action::{ReplicateObject, ReplicateOwnBucket};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::versions::StoredVersion;

pub use filed::{UnreadableCopy, UnreadablePage};
use judge::BlobState;
pub use listing::{LostPage, LostVersion};
pub use refill::{RefillError, RefillOutcome};

/// Blobs that are judged together.
const BLOBS_AT_ONCE: usize = 256;

/// The bytes of one version that cannot be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ByteLoss {
    /// The pieces that no drive will bring back, in order. Each is the whole body, or one part.
    pub lost: Vec<Range<u64>>,
    /// Set when a piece waits for drives that may return.
    pub is_offline: bool,
}

/// What another site may know about a version here, beyond its headers.
#[derive(Clone, Debug)]
pub struct ReplicaReport {
    /// Its part in replication.
    pub facts: ReplicationFacts,
    /// Its unreadable bytes.
    pub loss: ByteLoss,
}

/// The blob of a whole body, or of one part.
struct BodyPiece {
    home: Home,
    blob: BlobLocation,
    /// Its place in the plaintext of the version.
    range: Range<u64>,
    /// The record of a part.
    part: Option<Part>,
}

impl ByteLoss {
    /// Whether all bytes can be read.
    pub fn is_empty(&self) -> bool {
        self.lost.is_empty() && !self.is_offline
    }

    fn note(&mut self, piece: &BodyPiece, state: BlobState) {
        match state {
            BlobState::Readable => {}
            BlobState::Offline => self.is_offline = true,
            BlobState::Lost => self.lost.push(piece.range.clone()),
        }
    }
}

impl Engine {
    /// The unreadable bytes of a version; none if it is gone.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn export_loss(
        &self,
        proof: &Authorized<ReplicateOwnBucket>,
        key: &str,
        name: VersionName,
    ) -> Result<ByteLoss, Failure> {
        let place = Place { home: Home::of(proof.resource().id), key };
        match self.find_version(place, Some(name)).await? {
            (_, Some(stored)) => self.loss_of(&stored).await,
            (_, None) => Ok(ByteLoss::default()),
        }
    }

    /// Describes a version to a site that may send it; `None` if it is gone.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn report_replica(
        &self,
        proof: Authorized<ReplicateObject>,
        name: VersionName,
    ) -> Result<Option<ReplicaReport>, Failure> {
        let target = proof.into_resource();
        let (_, found) = self.find_version(Place::of(&target), Some(name)).await?;
        let Some(stored) = found else { return Ok(None) };
        let loss = self.loss_of(&stored).await?;
        Ok(Some(ReplicaReport { facts: stored.version.replication(), loss }))
    }

    #[runtime::boxed]
    pub(crate) async fn loss_of<'a>(
        &'a self,
        stored: &'a StoredVersion,
    ) -> Result<ByteLoss, Failure> {
        let mut loss = ByteLoss::default();
        let Some(object) = stored.version.object() else { return Ok(loss) };
        let pieces = self.pieces_of(object, 0..object.len).await?;
        for (piece, state) in pieces.iter().zip(self.judge_pieces(&pieces).await?) {
            loss.note(piece, state);
        }
        Ok(loss)
    }

    /// The pieces of `object` whose drives do not confirm enough shards. A move or a deletion can be the cause too.
    #[runtime::boxed]
    pub(crate) async fn unconfirmed_pieces<'a>(
        &'a self,
        object: &'a Object,
    ) -> Result<Vec<Range<u64>>, Failure> {
        let pieces = self.pieces_of(object, 0..object.len).await?;
        let states = self.judge_pieces(&pieces).await?;
        let unconfirmed =
            pieces.into_iter().zip(states).filter(|(_, it)| *it != BlobState::Readable);
        Ok(unconfirmed.map(|(piece, _)| piece.range).collect())
    }

    async fn judge_pieces(&self, pieces: &[BodyPiece]) -> Result<Vec<BlobState>, Failure> {
        let mut states = Vec::with_capacity(pieces.len());
        for some in pieces.chunks(BLOBS_AT_ONCE) {
            states.extend(self.judge_blobs(some).await?);
        }
        Ok(states)
    }

    /// The pieces of `object` that have a blob and begin within `starts`.
    async fn pieces_of(
        &self,
        object: &Object,
        starts: Range<u64>,
    ) -> Result<Vec<BodyPiece>, Failure> {
        match &object.body {
            Body::Blob { home, blob } if starts.contains(&0) => {
                let home = Home::of(*home);
                Ok(vec![BodyPiece { home, blob: blob.clone(), range: 0..object.len, part: None }])
            }
            Body::Blob { .. } | Body::Inline => Ok(Vec::new()),
            Body::Parts(set) => self.pieces_of_set(*set, starts).await,
        }
    }

    async fn pieces_of_set(
        &self,
        set: PartSet,
        starts: Range<u64>,
    ) -> Result<Vec<BodyPiece>, Failure> {
        let home = Home::of(set.home);
        let mut pieces = Vec::new();
        let [found] = self.look([manifest::key(home, set.upload)]).await?;
        // Its version has been deleted since it was read.
        let Some(found) = found else { return Ok(pieces) };
        let manifest = Manifest::decode(&found.value)?;
        let (first, mut offset) = manifest.checkpoint_at(starts.start).unwrap_or_default();
        let rest = part::range(home, set.upload).starting_at(part::key(home, set.upload, first));
        let mut records = Cursor::live(&*self.inner.kv, rest.ok_or(Failure::Damaged("manifest"))?);
        while offset < starts.end
            && let Some(entry) = records.next().await?
        {
            let parsed = part::parse_key(entry.key.as_bytes());
            let (_, number) = parsed.ok_or(Failure::Damaged("part"))?;
            if !manifest.contains(number) {
                continue;
            }
            let mut part = Part::decode(&entry.value)?;
            let range = offset..offset + part.len;
            offset = range.end;
            if let Some(blob) = part.blob.take().filter(|_| starts.contains(&range.start)) {
                pieces.push(BodyPiece { home, blob, range, part: Some(part) });
            }
        }
        Ok(pieces)
    }
}
