//! Replaces a lost blob by bytes from another site, if the record's digests prove them.
//!
//! All owners of the blob switch to the new one as in a re-encoding, so forks, copies and snapshots heal too. Their
//! records change in nothing else, and no event is sent.

use std::sync::atomic::Ordering;

use blobs::digest::ChecksumKind;
use object_records::object::Object;
use object_records::part::Part;
use object_records::reference::{self, Owner, Target};
use object_records::version::VersionName;
use object_records::{Home, Place};
use tenancy::Authorized;
use tenancy::action::{ReplicateObject, ReplicateOwnBucket};
use types::VersionId;

use super::BlobState;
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

/// The digests that the records have of a part, or else of the whole; `None` if they have none.
pub(super) fn evidence_for(object: &Object, part: Option<&Part>) -> Option<DeclaredDigests> {
    let (md5, checksum) = match part {
        Some(part) => (Some(part.md5), part.checksum.clone()),
        None => {
            let is_md5 = object.etag.parts == 0 && !object.replication.has_foreign_etag;
            let checksum =
                object.checksum.as_ref().filter(|it| it.kind == ChecksumKind::FullObject);
            (is_md5.then_some(object.etag.md5), checksum.map(|it| it.value.clone()))
        }
    };
    let checksum = checksum.map(|value| DeclaredChecksum {
        algorithm: value.algorithm(),
        value: DeclaredValue::Given(value),
    });
    (md5.is_some() || checksum.is_some()).then_some(DeclaredDigests { md5, checksum })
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

    /// The same with bytes that another site sends.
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

    async fn refill_piece(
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
        if self.judge_blobs(&pieces).await? != [BlobState::Lost] {
            return Ok(RefillOutcome::Needless);
        }
        let evidence = evidence_for(object, piece.part.as_ref()).ok_or(RefillError::NoEvidence)?;
        // The bytes are sealed before they are proven, so the former seal id could repeat nonces for other plaintext.
        let key = self.unwrap_key(place.home.bucket(), object.seal.as_ref(), None).await?;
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
