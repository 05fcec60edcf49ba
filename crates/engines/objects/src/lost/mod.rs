//! Versions whose records exist, but whose bytes lack more shards than the parity covers.
//!
//! `judge.rs` decides that for blobs, `listing.rs` finds such versions, and `refill.rs` gives them their bytes back.
//! `filed.rs` finds those of a paired site by their repair tasks, and `search.rs` examines all of such a site. `uploads.rs`
//! aborts open uploads with such parts.
//! Not here: getting the bytes from another site (crates `replication` and `standby-buckets`).

mod filed;
mod judge;
mod listing;
mod refill;
mod search;
mod uploads;

use std::ops::Range;

use copy_verdict::{CopyState, CopyVerdict};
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

pub use listing::{LostPage, LostVersion};
pub use refill::{RefillError, RefillOutcome};
pub use search::{SearchPosition, UnreadableCopy, UnreadablePage};

/// Blobs that are judged together.
const BLOBS_AT_ONCE: usize = 256;

/// The bytes of one version that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ByteLoss {
    /// The verdict on all its bytes.
    pub verdict: CopyVerdict,
    /// The pieces that no drive will bring back, in order. Each is the whole body, or one part.
    pub lost: Vec<Range<u64>>,
    /// The pieces that wait for drives which may return.
    pub offline: Vec<Range<u64>>,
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
    /// The loss of a version with these pieces, each with its verdict.
    fn of<'a>(judged: impl Iterator<Item = (&'a BodyPiece, CopyVerdict)>) -> Self {
        let mut lost = Vec::new();
        let mut offline = Vec::new();
        let verdict = CopyVerdict::of_blobs(judged.map(|(piece, verdict)| {
            match verdict.state() {
                CopyState::Readable => {}
                CopyState::Unknown => offline.push(piece.range.clone()),
                CopyState::Lost => lost.push(piece.range.clone()),
            }
            verdict
        }));
        Self { verdict, lost, offline }
    }
}

impl Engine {
    /// The unreadable bytes of a version; `None` if it is gone.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn export_loss(
        &self,
        proof: &Authorized<ReplicateOwnBucket>,
        key: &str,
        name: VersionName,
    ) -> Result<Option<ByteLoss>, Failure> {
        let place = Place { home: Home::of(proof.resource().id), key };
        match self.find_version(place, Some(name)).await? {
            (_, Some(stored)) => self.loss_of(&stored).await.map(Some),
            (_, None) => Ok(None),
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
        let mut losses = self.losses_of(Vec::from_iter(stored.version.object())).await?;
        Ok(losses.pop().unwrap_or_else(|| ByteLoss::of(std::iter::empty())))
    }

    /// The loss of each object, with one question to each drive for many of them.
    pub(crate) async fn losses_of(&self, objects: Vec<&Object>) -> Result<Vec<ByteLoss>, Failure> {
        let mut pieces = Vec::new();
        let mut counts = Vec::new();
        for object in objects {
            let own = self.pieces_of(object, 0..object.len).await?;
            counts.push(own.len());
            pieces.extend(own);
        }
        let mut judged = pieces.iter().zip(self.judge_pieces(&pieces).await?);
        Ok(counts.into_iter().map(|count| ByteLoss::of(judged.by_ref().take(count))).collect())
    }

    /// The pieces of `object` whose drives do not confirm enough shards. A move or a deletion can be the cause too.
    #[runtime::boxed]
    pub(crate) async fn unconfirmed_pieces<'a>(
        &'a self,
        object: &'a Object,
    ) -> Result<Vec<Range<u64>>, Failure> {
        let pieces = self.pieces_of(object, 0..object.len).await?;
        let verdicts = self.judge_pieces(&pieces).await?;
        let unconfirmed = pieces.into_iter().zip(verdicts).filter(|(_, it)| !it.is_readable());
        Ok(unconfirmed.map(|(piece, _)| piece.range).collect())
    }

    async fn judge_pieces(&self, pieces: &[BodyPiece]) -> Result<Vec<CopyVerdict>, Failure> {
        let mut verdicts = Vec::with_capacity(pieces.len());
        for some in pieces.chunks(BLOBS_AT_ONCE) {
            verdicts.extend(self.judge_blobs(some).await?);
        }
        Ok(verdicts)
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
