//! Seals a version under a new data key: one that was stored in plain bytes, or whose key a theft has exposed. Only its body and its seal change.
//!
//! The version gets a blob or a part set of its own, so readers and copies of the old one are not disturbed.

use bucket_rules::ChangeKind;
use futures::channel::mpsc;
use kv::Versioned;
use object_records::bucket::Bucket;
use object_records::manifest::{self, Manifest};
use object_records::object::{Body, Object, PartSet};
use object_records::part::Part;
use object_records::seal::{EncryptionInfo, Seal};
use object_records::{BlobLocation, Home, Place, Record as _};
use tenancy::{BucketRef, KeyGeneration};
use types::{BucketId, VersionId};

use super::parts::PartWalk;
use super::{BodyDestination, BodyMove, MovedBody, PartSetDraft};
use crate::bodies::intake::{BodyTarget, TakeError};
use crate::bodies::route::ReadRoute;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::ledger::Ledger;
use crate::metadata::pending::TakenBytes;
use crate::model::DeclaredDigests;
use crate::sealing::{BodyKey, EncryptionRequest};

/// The versions that need a new data key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SealGoal {
    /// Those without one. They get SSE-S3.
    Plain,
    /// Those whose key is older than this generation. They keep their kind of encryption.
    ExposedBefore(KeyGeneration),
}

/// The result of [`Engine::seal_version`].
pub(crate) enum SealOutcome {
    /// The version, of this length, has a new key.
    Sealed(u64),
    /// It needs none.
    Needless,
    /// It has changed or moved, and may still need one.
    Changed,
}

/// The bytes of one object or part within a version.
struct PlainPiece<'a> {
    /// The version's present key.
    former_key: Option<&'a BodyKey>,
    offset: u64,
    len: u64,
    md5: Option<[u8; 16]>,
    blob: Option<&'a BlobLocation>,
}

impl Engine {
    /// Gives a version a new data key if `goal` selects it. Takes its own turns of the throttle.
    pub(crate) async fn seal_version(
        &self,
        place: Place<'_>,
        id: VersionId,
        goal: SealGoal,
    ) -> Result<SealOutcome, Failure> {
        let found = self.read_with_body(place, self.read_bucket(place.home).await?, id).await?;
        let Some(stored) = found else { return Ok(SealOutcome::Changed) };
        let former_key = match (goal, &stored.object.seal) {
            (SealGoal::Plain, None) => None,
            (SealGoal::ExposedBefore(generation), Some(seal)) => {
                let exposed = self.exposed_key(place.home.bucket(), seal, generation).await?;
                let Some(key) = exposed else { return Ok(SealOutcome::Needless) };
                Some(key)
            }
            _ => return Ok(SealOutcome::Needless),
        };
        let change = BodyMove { engine: self, place, stored: &stored, to: BodyDestination::Sealed };
        match change.seal(former_key.as_ref()).await {
            Ok(true) => Ok(SealOutcome::Sealed(stored.object.len)),
            Ok(false) => Ok(SealOutcome::Changed),
            Err(failure) => {
                // The bytes of a version that was deleted meanwhile may be gone.
                let [now] = self.look([place.object_key(&stored.object, stored.is_head)]).await?;
                if now.is_some_and(|now| now.revision == stored.revision) {
                    Err(failure)
                } else {
                    Ok(SealOutcome::Changed)
                }
            }
        }
    }

    /// The data key in `seal`, if it is older than `generation`. The server stores no key of SSE-C, so no theft exposes one.
    pub(crate) async fn exposed_key(
        &self,
        bucket: BucketId,
        seal: &Seal,
        generation: KeyGeneration,
    ) -> Result<Option<BodyKey>, Failure> {
        if seal.encryption == EncryptionInfo::Customer {
            return Ok(None);
        }
        let key = self.key_for_upkeep(bucket, Some(seal)).await?;
        Ok(key.filter(|key| key.is_exposed(generation)))
    }

    pub(crate) async fn read_bucket_ref(&self, place: Place<'_>) -> Result<BucketRef, Failure> {
        let [found] = self.look([place.bucket_key()]).await?;
        let Versioned { value, .. } = found.ok_or(Failure::NoSuchBucket)?;
        let Bucket { name, owner, created_at, .. } = Bucket::decode(&value)?;
        let id = place.home.bucket();
        let directory_revision = self.directory_revision(&name, id).await?;
        Ok(BucketRef {
            name,
            id,
            owner,
            created_at,
            sharing: Default::default(),
            directory_revision,
            has_quota: false,
        })
    }
}

impl BodyMove<'_> {
    /// `false` after a conflict.
    async fn seal(&self, former_key: Option<&BodyKey>) -> Result<bool, Failure> {
        let Self { engine, place, stored, .. } = *self;
        let (bucket, object) = (engine.read_bucket_ref(place).await?, &stored.object);
        let key = BodyKey::random(engine.inner.runtime.entropy.as_ref());
        let seal = match &object.seal {
            Some(former) => {
                let wrapped = engine.wrap_for_upkeep(&bucket, &former.encryption, &key).await?;
                Some(Seal { id: key.seal_id, wrapped, encryption: former.encryption.clone() })
            }
            None => {
                let request = EncryptionRequest::Managed;
                engine.seal_for(&bucket, &stored.bucket, &request, Some(&key)).await?
            }
        };
        let md5 = object.md5();
        let whole = |blob| PlainPiece { former_key, offset: 0, len: object.len, md5, blob };
        let (moved, inline) = match &object.body {
            Body::Inline => (MovedBody::InPlace, Some(self.seal_piece(whole(None), &key).await?)),
            Body::Blob { blob, .. } => {
                (MovedBody::Blob(self.seal_piece(whole(Some(blob)), &key).await?), None)
            }
            Body::Parts(set) => match self.seal_parts(*set, former_key, &key).await? {
                Some(draft) => (MovedBody::Parts(draft), None),
                None => return Ok(false),
            },
        };
        let finish = |object: &mut Object, ledger: &mut Ledger| {
            object.seal = seal;
            if let Some(inline) = &inline {
                ledger.attach(place, object, inline.inline());
            }
            // A standby has data keys of its own, so only the end of plain bytes concerns it.
            if former_key.is_none() {
                ledger.announce_object(place, ChangeKind::Sealed, object);
            }
        };
        self.commit(moved, finish).await
    }

    /// `None` after a conflict.
    async fn seal_parts(
        &self,
        set: PartSet,
        former_key: Option<&BodyKey>,
        key: &BodyKey,
    ) -> Result<Option<PartSetDraft<'_>>, Failure> {
        let engine = self.engine;
        let [found] = engine.look([manifest::key(Home::of(set.home), set.upload)]).await?;
        let manifest = Manifest::decode(&found.ok_or(Failure::Damaged("manifest"))?.value)?;
        let mut draft = PartSetDraft::begin(engine, self.place, set, manifest.clone());
        let (mut parts, mut offset) = (PartWalk::new(engine, set, &manifest), 0);
        while let Some((number, part, _)) = parts.next().await? {
            let key = key.for_part(engine.inner.runtime.entropy.as_ref());
            let blob = part.blob.as_ref();
            let piece = PlainPiece { former_key, offset, len: part.len, md5: Some(part.md5), blob };
            let mut bytes = self.seal_piece(piece, &key).await?;
            offset += part.len;
            let part = Part { seal_id: Some(key.seal_id), ..part };
            if !draft.add(self.guarded_ledger()?, number, part, &mut bytes).await? {
                return Ok(None);
            }
        }
        if draft.is_whole() { Ok(Some(draft)) } else { Err(Failure::Damaged("part")) }
    }

    /// Writes a piece again under `key`, with the tier and the geometry that it asked for, and verifies its MD5.
    async fn seal_piece(
        &self,
        piece: PlainPiece<'_>,
        key: &BodyKey,
    ) -> Result<TakenBytes, Failure> {
        let Self { engine, place, stored, .. } = *self;
        let PlainPiece { former_key, offset, len, md5, blob } = piece;
        let (beside, began) = (stored.beside.clone(), engine.inner.reads.begin());
        let range = offset..offset + len;
        let plain = engine
            .open_body(&stored.object, former_key, beside, range, began, ReadRoute::direct())
            .await?;
        let (plain, (send, receive)) = (plain.ok_or(Failure::Contended)?, mpsc::channel(0));
        let asked = blob.map(|blob| blob.asked).unwrap_or_default();
        let target = BodyTarget { home: place.home, asked, key: Some(key) };
        let take = engine.take_body_as(
            blob.is_none(),
            target,
            len,
            Box::pin(receive),
            DeclaredDigests { md5, checksum: None },
            None,
        );
        let (read, taken) = futures::join!(engine.pump(plain, send), take);
        read?;
        match taken {
            Ok(taken) if taken.bytes.blob().is_some() == blob.is_some() => Ok(taken.bytes),
            Ok(_) | Err(TakeError::Digest(_)) => Err(Failure::Damaged("body")),
            Err(TakeError::Store(error)) => Err(error.into()),
        }
    }
}
