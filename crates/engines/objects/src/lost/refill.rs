//! Replaces a lost blob by bytes from another site, if the record's digests prove them.
//!
//! All owners of the blob switch to the new one as in a re-encoding, so forks, copies and snapshots heal too. Their
//! records change in nothing else, and no event is sent.

use std::sync::atomic::Ordering;

use blobs::digest::ChecksumKind;
use copy_verdict::{BodyDigests, CopyVerdict};
use object_records::object::Object;
use object_records::part::Part;
use object_records::reference::{self, Owner, Target};
use object_records::version::VersionName;
use object_records::{Home, Place};
use tenancy::Authorized;
use tenancy::action::{ReplicateObject, ReplicateOwnBucket};
use types::VersionId;

use super::{BodyPiece, LostVersion};
use crate::bodies::intake::{BodyTarget, TakeError};
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::pending::TakenBytes;
use crate::metadata::versions::StoredVersion;
use crate::model::{BodyStream, DeclaredChecksum, DeclaredDigests, DeclaredValue};
use crate::upkeep::reencode::BlobReplacement;

/// The end of a refill that has stored no wrong bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefillOutcome {
    /// The piece can be read again.
    Refilled,
    /// It is not lost, or its version is gone.
    Needless,
    /// Other work changes its blob or its owners now. Try again.
    Busy,
}

/// A piece was not refilled.
#[derive(Debug, thiserror::Error)]
pub enum RefillError {
    /// The bytes have another length or digest than the record names.
    #[error("the other site has other bytes than this version had")]
    OtherBytes,
    /// The record has no digest of the bytes.
    #[error("its ETag is no digest and it has no checksum, so no bytes can be proven")]
    NoEvidence,
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// The digests that the records have of a piece of `object`.
fn digests_of(object: &Object, piece: &BodyPiece) -> Result<BodyDigests, RefillError> {
    let len = piece.range.end - piece.range.start;
    if let Some(Part { md5, checksum, .. }) = &piece.part {
        return Ok(BodyDigests { len, md5: Some(*md5), checksum: checksum.clone() });
    }
    let md5 = object.md5();
    let checksum = object.checksum.as_ref().filter(|it| it.kind == ChecksumKind::FullObject);
    if md5.is_none() && checksum.is_none() {
        return Err(RefillError::NoEvidence);
    }
    let checksum = checksum.map(|it| it.value.clone());
    Ok(BodyDigests { len, md5, checksum })
}

fn declared(BodyDigests { md5, checksum, .. }: BodyDigests) -> DeclaredDigests {
    let checksum = checksum.map(|value| DeclaredChecksum {
        algorithm: value.algorithm(),
        value: DeclaredValue::Given(value),
    });
    DeclaredDigests { md5, checksum }
}

impl Engine {
    /// Refills the piece at `offset` of the version `id`, with the `len` bytes that this site has fetched.
    ///
    /// # Errors
    /// [`RefillError`]; the version then stays as it was.
    #[runtime::boxed]
    pub async fn refill_version(
        &self,
        proof: &Authorized<ReplicateOwnBucket>,
        key: &str,
        id: VersionId,
        offset: u64,
        len: u64,
        body: BodyStream,
    ) -> Result<RefillOutcome, RefillError> {
        let place = Place { home: Home::of(proof.resource().id), key };
        let found = self.read_by_id(place, id).await?;
        self.refill_piece(place, found, offset, len, body).await
    }

    /// The digests with which a refill verifies the piece at `offset` of `lost`. A rehearsal applies them without storing.
    ///
    /// # Errors
    /// [`RefillError`].
    #[runtime::boxed]
    pub async fn refill_digests<'a>(
        &'a self,
        lost: &'a LostVersion,
        offset: u64,
    ) -> Result<BodyDigests, RefillError> {
        let pieces = self.pieces_of(&lost.object, offset..offset.saturating_add(1)).await?;
        digests_of(&lost.object, pieces.first().ok_or(Failure::Damaged("part"))?)
    }

    /// As [`Self::refill_version`], with bytes that another site sends.
    ///
    /// # Errors
    /// As [`Self::refill_version`].
    #[runtime::boxed]
    pub async fn refill_replica(
        &self,
        proof: Authorized<ReplicateObject>,
        name: VersionName,
        offset: u64,
        len: u64,
        body: BodyStream,
    ) -> Result<RefillOutcome, RefillError> {
        let target = proof.into_resource();
        let place = Place::of(&target);
        let (_, found) = self.find_version(place, Some(name)).await?;
        self.refill_piece(place, found, offset, len, body).await
    }

    pub(crate) async fn refill_piece(
        &self,
        place: Place<'_>,
        found: Option<StoredVersion>,
        offset: u64,
        len: u64,
        body: BodyStream,
    ) -> Result<RefillOutcome, RefillError> {
        let Some(object) = found.as_ref().and_then(|found| found.version.object()) else {
            return Ok(RefillOutcome::Needless);
        };
        let pieces = self.pieces_of(object, offset..offset.saturating_add(1)).await?;
        let piece = pieces.first().filter(|piece| piece.range.end - piece.range.start == len);
        let piece = piece.ok_or(RefillError::OtherBytes)?;
        let Some(_mark) = self.inner.upkeep.in_repair.begin(piece.blob.id) else {
            return Ok(RefillOutcome::Busy);
        };
        if !self.judge_blobs(&pieces).await?.iter().all(CopyVerdict::is_lost) {
            return Ok(RefillOutcome::Needless);
        }
        let evidence = declared(digests_of(object, piece)?);
        // The bytes are sealed before they are proven, so the former seal id could repeat nonces for other plaintext.
        let key = self.key_for_upkeep(place.home.bucket(), object.seal.as_ref()).await?;
        let key = key.map(|key| key.for_part(self.inner.runtime.entropy.as_ref()));
        let target = BodyTarget { home: piece.home, asked: piece.blob.asked, key: key.as_ref() };
        let taken = match self.take_body_as(false, target, len, body, evidence, None).await {
            Ok(taken) => taken,
            Err(TakeError::Digest(_)) => return Err(RefillError::OtherBytes),
            Err(TakeError::Store(error)) => return Err(Failure::from(error).into()),
        };
        let TakenBytes::Blob(mut pending) = taken.bytes else {
            return Err(Failure::Damaged("body").into());
        };
        // After a crash, only this version leads to the other site. So it stays lost until all others have switched.
        let owner = Owner::Version(object.version);
        let replacement = BlobReplacement {
            home: piece.home,
            old: piece.blob.id,
            seal_id: key.map(|key| key.seal_id),
            last: Some(reference::key(piece.home, Target::Blob(piece.blob.id), owner)),
        };
        if !self.replace_blob(replacement, &mut pending).await? {
            return Ok(RefillOutcome::Busy);
        }
        self.inner.upkeep.has_refilled.store(true, Ordering::Release);
        Ok(RefillOutcome::Refilled)
    }
}
