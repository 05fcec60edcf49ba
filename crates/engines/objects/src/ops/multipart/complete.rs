//! CompleteMultipartUpload: checks the client's list against the parts at one revision, and makes an object of them
//! in one batch, however many they are.

use std::collections::HashMap;
use std::sync::Arc;

use blobs::digest::{self, ChecksumAlgorithm, ChecksumKind, ChecksumValue};
use bucket_rules::ChangeKind;
use kv::{Guard, Reader, Step, Versioned};
use object_records::garbage::Candidate;
use object_records::manifest::{self, Manifest};
use object_records::object::{Body, Object, PartSet};
use object_records::part::{self, Part};
use object_records::replica::ReplicaSource;
use object_records::upload::Upload;
use object_records::version::{Lineage, Version};
use object_records::{Etag, Place, Record as _, Undecodable, pulse};
use types::{UploadId, limits};

use super::UploadPlace;
use super::lost_parts::PartsCheck;
use crate::engine::Engine;
use crate::error::{CompleteError, Failure, ReplicaError};
use crate::metadata::commit::Committer;
use crate::metadata::counts::StoredAmount;
use crate::metadata::ledger::Ledger;
use crate::metadata::proof::{self, WriteProof};
use crate::metadata::versions::{Displaced, KeyState};
use crate::model::{CompleteRequest, CompletedPart, StoredChecksum, WriteResult};
use crate::ops::replica::ReplicaPlace;
use crate::sealing::check_customer_key;

impl Engine {
    /// Makes an object of an upload's parts. Repeating it after it has succeeded succeeds again, as long as the
    /// object is still the one that it made.
    ///
    /// # Errors
    /// [`CompleteError`]; the upload stays as it was unless [`Failure::Unknown`].
    pub async fn complete_upload(
        &self,
        proof: impl Into<WriteProof>,
        upload: UploadId,
        request: CompleteRequest,
    ) -> Result<WriteResult, CompleteError> {
        check_order(&request.parts)?;
        let (object, read_check) = proof.into().into_parts();
        let place = UploadPlace::of(object, upload);
        let target = Place { home: place.home, key: &place.key };
        let committer = Committer::new(self, target.current_key());
        let (place, request, read_check, committer) = (&place, &request, &read_check, &committer);
        let attempt = |reader: Arc<dyn Reader>| async move {
            let found = Found::look(reader.as_ref(), place, target).await?;
            let Some((upload, upload_revision)) = found.upload else {
                let object = made_before(&found.key, place, request)?;
                check_key(&object, request, false)?;
                return Ok(Some(self.result_of(target, &found.key.bucket, object).await));
            };
            proof::apply_to_current(read_check, &found.key)?;
            request.conditions.check(found.key.etag())?;
            let listed = Listed::read(reader.as_ref(), place, request).await?;
            let remaining = self.check_parts_remain(reader.as_ref(), place.home, &listed.parts);
            if remaining.await? == PartsCheck::Outdated {
                return Ok(None);
            }
            let mut object = self.object_from(place, &upload, request, &listed)?;
            check_key(&object, request, object.checksum.is_some())?;
            object.lock = self
                .lock_for_replica(found.key.bucket, upload.lock, upload.replica.as_deref())
                .await?;
            let planned = match &upload.replica {
                Some(source) => {
                    Box::pin(self.plan_replica(target, source, request, &mut object)).await?
                }
                None => {
                    let displaced = self.read_displaced(target, found.key).await?;
                    displaced.map(|displaced| (Ledger::new(object.last_modified), displaced))
                }
            };
            let Some((mut ledger, displaced)) = planned else { return Ok(None) };
            ledger.guard(Guard::Revision(place.record_key(), upload_revision));
            ledger.guard_unchanged(pulse::key(place.home, place.id), found.pulse);
            self.end_upload(&mut ledger, place, &upload, &listed);
            if upload.replica.is_some() {
                ledger.import(
                    target,
                    &displaced,
                    Version::Object(object.clone()),
                    &[],
                    ChangeKind::Completed,
                )?;
            } else {
                ledger.push(target, &displaced, &mut object, &[], ChangeKind::Completed)?;
            }
            if !committer.commit_growth(ledger, None).await?.is_committed() {
                return Ok(None);
            }
            Ok(Some(self.result_of(target, &displaced.key.bucket, object).await))
        };
        let attempt = || Box::pin(kv::read_snapshot(&*self.inner.kv, attempt));
        kv::transact(&self.inner.runtime, attempt).await
    }

    /// Replaces the upload's records by the manifest of the listed parts.
    fn end_upload(
        &self,
        ledger: &mut Ledger,
        place: &UploadPlace,
        upload: &Upload,
        listed: &Listed,
    ) {
        ledger.delete(place.record_key());
        ledger.delete(pulse::key(place.home, place.id));
        let parts = StoredAmount {
            count: listed.parts.len() as u64 + listed.left_out.count,
            bytes: listed.lengths().map(|(_, len)| len).sum::<u64>() + listed.left_out.bytes,
        };
        ledger.counts.upload(place.home, upload, parts, -1);
        let mut manifest = Manifest::of(listed.lengths(), self.now());
        manifest.condition_keys.clone_from(&upload.condition_keys);
        ledger.put(manifest::key(place.home, place.id), manifest.encode());
        if listed.left_out.count > 0 {
            ledger.file(place.home, Candidate::Remainder(place.id));
        }
    }

    /// Gives `object` the name that the upload began with, and the date and the ETag of the request.
    async fn plan_replica(
        &self,
        target: Place<'_>,
        begun: &ReplicaSource,
        request: &CompleteRequest,
        object: &mut Object,
    ) -> Result<Option<(Ledger, Displaced)>, Failure> {
        let last = request.replica.as_deref().unwrap_or(begun);
        let (written_ns, etag) = (last.written_ns.or(begun.written_ns), last.etag.or(begun.etag));
        let source = ReplicaSource { written_ns, etag: etag.or(Some(object.etag)), ..*begun };
        *object = self.as_replica(object.clone(), &source)?;
        match self.place_replica(target, &source).await? {
            Some(ReplicaPlace::Free(ledger, displaced)) => Ok(Some((*ledger, *displaced))),
            Some(ReplicaPlace::Taken(..)) => Err(ReplicaError::Stored.into()),
            None => Ok(None),
        }
    }

    fn object_from(
        &self,
        place: &UploadPlace,
        upload: &Upload,
        request: &CompleteRequest,
        listed: &Listed,
    ) -> Result<Object, CompleteError> {
        // No limit is checked here: that of an object is as many parts of the largest size as there can be.
        let len = listed.parts.iter().map(|(_, part)| part.len).sum();
        let checksum = checksum_of(upload, request, listed)?;
        if request.declared_len.is_some_and(|declared| declared != len) {
            return Err(CompleteError::WrongLength);
        }
        let md5s = listed.parts.iter().map(|(_, part)| part.md5);
        Ok(Object {
            len,
            etag: etag_of(md5s).ok_or(CompleteError::NoParts)?,
            last_modified: self.now(),
            checksum,
            version: self.new_version(),
            class: upload.class.clone(),
            headers: upload.headers.clone(),
            body: Body::Parts(PartSet {
                home: place.home.bucket(),
                upload: place.id,
                count: listed.parts.len() as u32,
                uniform_len: listed.uniform_len(),
            }),
            lineage: Lineage::default(),
            tags: upload.tags.clone(),
            lock: upload.lock,
            seal: upload.seal.clone(),
            restore: None,
            acl: upload.acl.clone(),
            is_counted: false,
            snapshot: Default::default(),
            replication: Default::default(),
        })
    }
}

/// The records that completing depends on, but for the parts.
struct Found {
    key: KeyState,
    upload: Option<(Upload, types::Revision)>,
    pulse: Option<types::Revision>,
}

impl Found {
    async fn look(
        reader: &dyn Reader,
        place: &UploadPlace,
        target: Place<'_>,
    ) -> Result<Self, Failure> {
        let [bucket, current, marker] = target.head_keys();
        let keys = [bucket, current, marker, place.record_key(), pulse::key(place.home, place.id)];
        let found: [Option<Versioned>; 5] = reader
            .multi_get(&keys)
            .await?
            .try_into()
            .map_err(|_| Failure::Damaged("answer of the metadata store"))?;
        let [bucket, current, marker, upload, pulse] = found;
        let upload = match upload {
            Some(found) => Some((Upload::decode(&found.value)?, found.revision)),
            None => None,
        };
        Ok(Self {
            key: KeyState::from_look_up(target, [bucket, current, marker])?,
            upload: upload.filter(|(upload, _)| !upload.is_closed),
            pulse: pulse.map(|found| found.revision),
        })
    }
}

/// The parts that the client listed, in order.
struct Listed {
    parts: Vec<(u16, Part)>,
    /// The parts of the upload that it did not list.
    left_out: StoredAmount,
}

impl Listed {
    async fn read(
        reader: &dyn Reader,
        place: &UploadPlace,
        request: &CompleteRequest,
    ) -> Result<Self, CompleteError> {
        let mut wanted: HashMap<u16, &CompletedPart> =
            request.parts.iter().map(|part| (part.number.get(), part)).collect();
        let mut listed =
            Self { parts: Vec::with_capacity(wanted.len()), left_out: StoredAmount::default() };
        let mut wrong = None;
        let mut visit = |key: &[u8], value: &[u8], _| {
            match read_part(key, value, &mut wanted) {
                Ok(Some(part)) => listed.parts.push(part),
                Ok(None) => {
                    listed.left_out.count += 1;
                    listed.left_out.bytes += Part::decode(value).map_or(0, |part| part.len);
                }
                Err(error) => {
                    wrong = Some(error);
                    return Step::Stop;
                }
            }
            Step::Next
        };
        let range = part::range(place.home, place.id);
        reader.visit(&range, &mut visit).await?;
        if let Some(error) = wrong {
            return Err(error);
        }
        match wanted.keys().min() {
            Some(&number) => Err(CompleteError::InvalidPart { number }),
            None => listed.check_sizes(),
        }
    }

    fn check_sizes(self) -> Result<Self, CompleteError> {
        let all_but_last = self.parts.split_last().map_or(&[][..], |(_, front)| front);
        match all_but_last.iter().find(|(_, part)| part.len < limits::PART_MIN_BYTES) {
            Some((number, part)) => Err(CompleteError::TooSmall {
                number: *number,
                len: part.len,
                etag: part.etag().to_text(),
            }),
            None => Ok(self),
        }
    }

    fn lengths(&self) -> impl Iterator<Item = (u16, u64)> {
        self.parts.iter().map(|(number, part)| (*number, part.len))
    }

    /// See [`PartSet::uniform_len`].
    fn uniform_len(&self) -> u64 {
        let Some(len) = self.parts.first().map(|(_, part)| part.len).filter(|&len| len > 0) else {
            return 0;
        };
        let last = self.parts.len();
        let fits = |(at, (number, part)): (usize, &(u16, Part))| {
            let in_order = usize::from(*number) == at + 1;
            in_order && (part.len == len || (at + 1 == last && part.len < len))
        };
        if self.parts.iter().enumerate().all(fits) { len } else { 0 }
    }
}

/// A stored part, if it is wanted and is what the client thinks it is.
fn read_part(
    key: &[u8],
    value: &[u8],
    wanted: &mut HashMap<u16, &CompletedPart>,
) -> Result<Option<(u16, Part)>, CompleteError> {
    let damaged = |what: Undecodable| CompleteError::Failure(what.into());
    let (_, number) = part::parse_key(key).ok_or(damaged(Undecodable("part")))?;
    let Some(named) = wanted.remove(&number) else { return Ok(None) };
    let part = Part::decode(value).map_err(damaged)?;
    let same_checksum = named.checksum.is_none() || named.checksum == part.checksum;
    if part.etag().to_text() != named.etag || !same_checksum {
        return Err(CompleteError::InvalidPart { number });
    }
    Ok(Some((number, part)))
}

/// Verifies the request's customer key. As on AWS only an upload with checksums needs one; older clients send neither.
fn check_key(object: &Object, request: &CompleteRequest, is_needed: bool) -> Result<(), Failure> {
    if is_needed || request.customer_key.is_some() {
        check_customer_key(object.seal.as_ref(), request.customer_key.as_ref())?;
    }
    Ok(())
}

fn check_order(parts: &[CompletedPart]) -> Result<(), CompleteError> {
    if parts.is_empty() {
        return Err(CompleteError::NoParts);
    }
    let ascending = parts.windows(2).all(|pair| match pair {
        [a, b] => a.number < b.number,
        _ => true,
    });
    if ascending { Ok(()) } else { Err(CompleteError::InvalidPartOrder) }
}

/// The answer when the upload is gone: success if the current object is what this request made.
fn made_before(
    key: &KeyState,
    place: &UploadPlace,
    request: &CompleteRequest,
) -> Result<Object, CompleteError> {
    let md5s = request.parts.iter().map(|part| Etag::parse(&part.etag).map(|etag| etag.md5));
    let etag = md5s.collect::<Option<Vec<_>>>().and_then(|md5s| etag_of(md5s.into_iter()));
    let object = key.object().filter(|object| {
        let ours = matches!(&object.body, Body::Parts(set)
            if set.upload == place.id && set.home == place.home.bucket());
        ours && Some(object.etag) == etag
    });
    object.cloned().ok_or(CompleteError::NoSuchUpload)
}

fn etag_of(md5s: impl Iterator<Item = [u8; 16]>) -> Option<Etag> {
    let md5s: Vec<_> = md5s.collect();
    Etag::parse(&digest::multipart_etag(&md5s))
}

/// The checksum of the whole, verified against the one declared.
fn checksum_of(
    upload: &Upload,
    request: &CompleteRequest,
    listed: &Listed,
) -> Result<Option<StoredChecksum>, CompleteError> {
    let computed = match upload.checksum {
        Some((algorithm, kind)) => Some(compute(algorithm, kind, listed)?),
        // Begun without a checksum: one declared now is verified if the parts allow it, and kept.
        None => match &request.checksum {
            Some(value) => Some(compute(value.algorithm(), ChecksumKind::FullObject, listed)?),
            None => None,
        },
    };
    let kind = computed.as_ref().map_or(ChecksumKind::FullObject, |checksum| checksum.kind);
    if request.checksum_kind.is_some_and(|declared| declared != kind) {
        return Err(CompleteError::ChecksumKind);
    }
    match (&request.checksum, &computed) {
        (Some(declared), Some(found)) if *declared != found.value => Err(CompleteError::Mismatch),
        (Some(_), None) => Err(CompleteError::Mismatch),
        _ => Ok(computed),
    }
}

fn compute(
    algorithm: ChecksumAlgorithm,
    kind: ChecksumKind,
    listed: &Listed,
) -> Result<StoredChecksum, CompleteError> {
    let of_part = |(_, part): &(u16, Part)| Some((part.checksum.clone()?, part.len));
    let parts: Option<Vec<(ChecksumValue, u64)>> = listed.parts.iter().map(of_part).collect();
    let parts = parts.ok_or(CompleteError::Mismatch)?;
    let value = match kind {
        ChecksumKind::FullObject => digest::combine(algorithm, &parts),
        ChecksumKind::Composite => {
            let values: Vec<_> = parts.into_iter().map(|(value, _)| value).collect();
            digest::composite(algorithm, &values)
        }
    };
    let parts = (kind == ChecksumKind::Composite).then_some(listed.parts.len() as u32);
    Ok(StoredChecksum { value: value.ok_or(CompleteError::Mismatch)?, kind, parts })
}
