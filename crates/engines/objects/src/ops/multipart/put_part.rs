//! UploadPart.

use blobs::digest::{ChecksumAlgorithm, ChecksumKind};
use kv::{Attempt, Guard};
use object_records::bucket::{self, Counting};
use object_records::part::{self, Part};
use object_records::pulse::{self, Pulse};
use object_records::reference::{self, Owner, Reference, Target};
use object_records::upload::Upload;
use object_records::{BlobLocation, Record as _, body};
use tenancy::Authorized;
use tenancy::action::PutObject;
use tenancy::metering::Growth;
use types::{PartNumber, limits};

use super::UploadPlace;
use crate::bodies::intake::{BodyTarget, Taken};
use crate::bodies::opaque_etag;
use crate::engine::Engine;
use crate::error::{Failure, UploadError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::Committer;
use crate::metadata::counts::StoredAmount;
use crate::metadata::ledger::Ledger;
use crate::model::{BodyStream, DeclaredDigests, PartRequest, StoredChecksum, WriteResult};
use crate::sealing::{BodyKey, CustomerKey};

/// An upload that takes one part, and the key for that part.
pub(super) struct PartTarget {
    place: UploadPlace,
    upload: Upload,
    key: Option<BodyKey>,
}

impl Engine {
    /// Stores a part in place of any of the same number. When this returns, the part is durable.
    ///
    /// # Errors
    /// [`UploadError`]; nothing changes unless [`Failure::Unknown`].
    #[runtime::boxed]
    pub async fn put_part(
        &self,
        proof: Authorized<PutObject>,
        request: PartRequest,
    ) -> Result<WriteResult, UploadError> {
        let PartRequest { upload, number, len, digests, body, customer_key } = request;
        let place = UploadPlace::of(proof.into_resource(), upload);
        let target = self.part_target(place, customer_key.as_ref()).await?;
        self.store_part(target, number, len, digests, body).await
    }

    /// Finds the upload and unwraps its key. Each call draws a new seal id, because a client may upload a part again.
    pub(super) async fn part_target(
        &self,
        place: UploadPlace,
        customer: Option<&CustomerKey>,
    ) -> Result<PartTarget, UploadError> {
        let (upload, _) = self.find_upload(&place).await?;
        let key = self.unwrap_key(place.home.bucket(), upload.seal.as_ref(), customer).await?;
        let key = key.map(|key| key.for_part(self.inner.runtime.entropy.as_ref()));
        Ok(PartTarget { place, upload, key })
    }

    /// Stores exactly `len` bytes of `body` as a part.
    pub(super) async fn store_part(
        &self,
        target: PartTarget,
        number: PartNumber,
        len: u64,
        declared: DeclaredDigests,
        body: BodyStream,
    ) -> Result<WriteResult, UploadError> {
        if len > limits::PUT_MAX_BYTES {
            return Err(UploadError::TooLarge);
        }
        let PartTarget { place, upload, key } = target;
        let algorithm = algorithm_for(&upload, &declared)?;
        self.admit_part(&place, number, len).await?;
        let to = BodyTarget { home: place.home, asked: upload.asked, key: key.as_ref() };
        let may_skip_md5 = opaque_etag::suits_part(&upload, len, &declared);
        let taken = match may_skip_md5 && self.has_format_5().await? {
            true => self.take_without_md5(to, len, body, declared, algorithm).await?,
            false => self.take_body(to, len, body, declared, algorithm).await?,
        };
        let result =
            Box::pin(self.commit_part(&place, number, taken, key.map(|key| key.seal_id))).await?;
        Ok(WriteResult { encryption: upload.seal.map(|seal| seal.encryption), ..result })
    }

    /// Refuses a part for which the quotas have no room, even without the part that it replaces.
    async fn admit_part(
        &self,
        place: &UploadPlace,
        number: PartNumber,
        len: u64,
    ) -> Result<(), Failure> {
        let admit = |bytes| self.admit(&place.bucket, Growth { bytes, objects: 0 });
        match admit(len).await {
            Err(Failure::Quota(refusal)) => {
                let [old] = self.look([part::key(place.home, place.id, number.get())]).await?;
                let freed = Part::decode(&old.ok_or(refusal)?.value)?.len;
                admit(len.saturating_sub(freed)).await
            }
            admitted => admitted,
        }
    }

    async fn commit_part(
        &self,
        place: &UploadPlace,
        number: PartNumber,
        mut taken: Taken,
        seal_id: Option<u128>,
    ) -> Result<WriteResult, UploadError> {
        let number = number.get();
        let key = &part::key(place.home, place.id, number);
        let record = Part {
            len: taken.len,
            md5: taken.md5.unwrap_or_else(|| self.random_etag()),
            last_modified: self.now(),
            checksum: taken.checksum.clone(),
            blob: taken.bytes.blob().map(BlobLocation::of),
            seal_id,
        };
        let committer = &Committer::new(self, key.clone());
        let state = (record, &mut taken.bytes);
        kv::transact_with(&self.inner.runtime, state, |(mut record, body)| async move {
            let [bucket, upload, old] =
                self.look([bucket::key(place.home), place.record_key(), key.clone()]).await?;
            let (upload, revision) = place.admit_open(upload)?;
            let bucket = BucketState::from_look_up(place.home, bucket)?;
            if bucket.flags.counting != Counting::Off && !upload.is_counted {
                Box::pin(self.count_upload(place.home, &place.record_key(), place.id)).await?;
                return Ok(Attempt::Retry((record, body)));
            }
            record.last_modified = self.now();
            let mut ledger = Ledger::new(record.last_modified);
            ledger.guard(Guard::Revision(place.record_key(), revision));
            ledger.bucket_unchanged(&bucket)?;
            ledger.guard(match &old {
                Some(old) => Guard::Revision(key.clone(), old.revision),
                None => Guard::Absent(key.clone()),
            });
            let old = old.map(|old| Part::decode(&old.value)).transpose().map_err(Failure::from)?;
            write_part(&mut ledger, place, number, old.as_ref(), &record, body.inline());
            ledger.counts.parts(place.home, &upload, StoredAmount::one(record.len), 1);
            if let Some(old) = &old {
                ledger.counts.parts(place.home, &upload, StoredAmount::one(old.len), -1);
            }
            Ok(match committer.commit_growth(ledger, Some(&mut *body)).await?.is_committed() {
                true => Attempt::Done(result_of(record)),
                false => Attempt::Retry((record, body)),
            })
        })
        .await
    }
}

/// Everything that changes when `new` takes the place of `old`, but for the blob's own record.
fn write_part(
    ledger: &mut Ledger,
    place: &UploadPlace,
    number: u16,
    old: Option<&Part>,
    new: &Part,
    bytes: &[u8],
) {
    let owner = Owner::Part(place.id, number);
    ledger.put(part::key(place.home, place.id, number), new.encode());
    ledger.put(pulse::key(place.home, place.id), Pulse { at: new.last_modified }.encode());
    let body_key = body::part_key(place.home, place.id, number);
    if !bytes.is_empty() {
        ledger.put(body_key, body::seal(body::Context::Part(place.id, number), bytes));
    } else if old.is_some_and(|old| old.blob.is_none() && old.len > 0) {
        ledger.delete(body_key);
    }
    if let Some(blob) = &new.blob {
        let record = Reference { bucket: place.home.bucket(), key: place.key.clone() };
        let key = reference::key(place.home, Target::Blob(blob.id), owner);
        ledger.put(key, record.encode());
    }
    if let Some(blob) = old.and_then(|old| old.blob.as_ref()) {
        ledger.release(place.home, Target::Blob(blob.id), owner);
    }
}

/// What to compute when the part declares nothing: what the upload was begun with.
fn algorithm_for(
    upload: &Upload,
    declared: &DeclaredDigests,
) -> Result<Option<ChecksumAlgorithm>, UploadError> {
    let wanted = upload.checksum.map(|(algorithm, _)| algorithm);
    match (wanted, declared.checksum.as_ref().map(|c| c.algorithm)) {
        (Some(wanted), Some(found)) if wanted != found => Err(UploadError::ChecksumAlgorithm),
        _ => Ok(wanted),
    }
}

fn result_of(part: Part) -> WriteResult {
    WriteResult {
        lock: Default::default(),
        etag: part.etag().to_text(),
        checksum: part.checksum.map(|value| StoredChecksum {
            value,
            kind: ChecksumKind::FullObject,
            parts: None,
        }),
        last_modified: part.last_modified,
        len: part.len,
        version: None,
        source_version: None,
        encryption: None,
        expiry: None,
    }
}
