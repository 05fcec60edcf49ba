//! Stores a later version under its id, as if the target had sent it as a replica. Its ETag or its checksum must prove
//! the bytes.

use copy_verdict::{BodyDigests, PartsReading, ReadableCopy};
use object_records::seal::KmsOptions;
use objects::{
    ChecksumAlgorithm, ChecksumKind, ChecksumValue, CompleteError, CompleteRequest, CompletedPart,
    DeclaredChecksum, DeclaredDigests, DeclaredValue, EncryptionRequest, Etag, Failure, NewUpload,
    ObjectHeaders, PartRequest, PutError, PutRequest, ReplicaError, StoredChecksum, UploadError,
    WriteOptions,
};
use s3_client::S3Error;
use types::{PartNumber, UploadId};

use super::later::LaterVersion;
use super::{OpenLink, RehearsalDepth};
use crate::fault::{SendError, SendRefusal};
use crate::handle::SourceProof;
use crate::store::{CopyPlace, Download, KMS_KEY_METADATA, ReadSpan};

/// One attempt to fetch an object.
struct ObjectFetch<'a> {
    link: &'a OpenLink,
    proof: &'a SourceProof,
    later: &'a LaterVersion,
    etag: Etag,
    checksum: Option<StoredChecksum>,
}

/// The parts of the target's copy that have been opened.
#[derive(Default)]
struct PartCursor {
    last_number: u16,
    count: u32,
    bytes: u64,
}

impl OpenLink {
    pub(crate) async fn fetch(&self, later: &LaterVersion) -> Result<(), SendError> {
        let Some(proof) = &self.source else { return Ok(()) };
        let stored = match later.source.etag {
            Some(etag) => {
                let checksum = later.stored.checksum();
                Box::pin(ObjectFetch { link: self, proof, later, etag, checksum }.run()).await
            }
            None => {
                let marked = self.engine.mark_replica(proof.for_marker(&later.key), &later.source);
                marked.await.map(drop).map_err(SendError::from)
            }
        };
        match stored {
            // The other site's own link was faster.
            Err(SendError::Source(Failure::Replica(ReplicaError::Stored))) => Ok(()),
            stored => stored,
        }
    }

    /// Reads and verifies an object as [`Self::fetch`] does, and stores nothing. `None` for a delete marker.
    pub(crate) async fn rehearse_fetch(
        &self,
        later: &LaterVersion,
        depth: RehearsalDepth,
    ) -> Result<Option<ReadableCopy>, SendError> {
        let Some(etag) = later.source.etag else { return Ok(None) };
        let Some(proof) = &self.source else { return Ok(None) };
        let fetch =
            ObjectFetch { link: self, proof, later, etag, checksum: later.stored.checksum() };
        if let Some(digest) = fetch.digest_of_parts().filter(|_| depth != RehearsalDepth::Sample) {
            return Box::pin(fetch.rehearse_parts(digest)).await.map(Some);
        }
        let checksum = fetch.checksum.filter(|it| it.kind == ChecksumKind::FullObject);
        let md5 = (etag.parts == 0 && checksum.is_none()).then_some(etag.md5);
        let digests = BodyDigests { len: later.len, md5, checksum: checksum.map(|it| it.value) };
        let place = CopyPlace::ours(later.key.as_str(), later.source.name);
        let proof = self.rehearse_read(place, 0..later.len, later.len, digests, depth).await?;
        Ok(Some(proof.ok_or(SendRefusal::UnprovenBytes)?))
    }
}

impl ObjectFetch<'_> {
    async fn run(&self) -> Result<(), SendError> {
        let _place = self.link.place_for_download(self.later.len).await;
        if self.is_whole() { self.put_whole().await } else { self.put_in_parts().await }
    }

    /// A copy of a multipart object may have a checksum that no upload in parts computes. It was sent in one piece then, so
    /// only that checksum proves it.
    fn is_whole(&self) -> bool {
        self.etag.parts == 0 || (self.checksum.is_some() && self.checksum_of_parts().is_none())
    }

    fn options(&self) -> WriteOptions {
        let mut lock = self.later.stored.lock();
        lock.legal_hold.take_if(|is_on| !*is_on);
        let encryption = match self.later.stored.object_headers().user.remove(KMS_KEY_METADATA) {
            Some(key_id) => EncryptionRequest::Named(KmsOptions {
                key_id,
                context: String::new(),
                has_bucket_key: false,
            }),
            None => EncryptionRequest::BucketDefault,
        };
        WriteOptions {
            encryption,
            tags: Some(self.later.tags.clone()),
            lock,
            replica: Some(Box::new(self.later.source)),
            ..WriteOptions::default()
        }
    }

    fn headers(&self) -> ObjectHeaders {
        let mut headers = self.later.stored.object_headers();
        headers.user.remove(KMS_KEY_METADATA);
        headers
    }

    async fn get(&self, span: ReadSpan) -> Result<Download, S3Error> {
        let place = CopyPlace::ours(self.later.key.as_str(), self.later.source.name);
        self.link.store.read(place, span).await
    }

    async fn put_whole(&self) -> Result<(), SendError> {
        let Self { link, proof, later, .. } = *self;
        let checksum = self.checksum.clone().map(|it| DeclaredChecksum {
            algorithm: it.value.algorithm(),
            value: DeclaredValue::Given(it.value),
        });
        // An ETag that another server has made may be no digest.
        let md5 = checksum.is_none().then_some(self.etag.md5);
        let request = PutRequest {
            len: later.len,
            headers: self.headers(),
            class: None,
            digests: DeclaredDigests { md5, checksum },
            conditions: Default::default(),
            body: link.downloaded(self.get(ReadSpan::Whole).await?),
            options: self.options(),
        };
        match link.engine.put_object(proof.for_replica(&later.key).into_write(), request).await {
            Ok(_) => Ok(()),
            Err(PutError::Failure(failure)) => Err(failure.into()),
            Err(PutError::Digest(_)) => Err(SendRefusal::UnprovenBytes.into()),
            Err(_) => Err(SendRefusal::RefusedHere.into()),
        }
    }

    /// The checksum, if an upload in parts can compute it.
    fn checksum_of_parts(&self) -> Option<&StoredChecksum> {
        use ChecksumAlgorithm::{Crc32, Crc32c, Crc64Nvme};
        self.checksum.as_ref().filter(|it| {
            it.kind == ChecksumKind::Composite
                || [Crc32, Crc32c, Crc64Nvme].contains(&it.value.algorithm())
        })
    }

    /// The digest that proves the bytes, if it is one of the parts' digests.
    fn digest_of_parts(&self) -> Option<ChecksumValue> {
        match self.checksum_of_parts() {
            _ if self.is_whole() => None,
            Some(it) => (it.kind == ChecksumKind::Composite).then(|| it.value.clone()),
            None => ChecksumValue::new(ChecksumAlgorithm::Md5, &self.etag.md5),
        }
    }

    async fn rehearse_parts(&self, digest: ChecksumValue) -> Result<ReadableCopy, SendError> {
        let _place = self.link.place_for_download(self.later.len).await;
        let mut reading = PartsReading::new(self.later.len, digest);
        let mut cursor = PartCursor::default();
        while let Some((_, part)) = self.next_part(&mut cursor).await? {
            reading.read(s3_client::pace::paced(part.bytes, self.link.limit.clone())).await?;
        }
        Ok(reading.verdict().readable().ok_or(SendRefusal::UnprovenBytes)?)
    }

    /// Opens the part after those of `cursor`.
    async fn next_part(
        &self,
        cursor: &mut PartCursor,
    ) -> Result<Option<(PartNumber, Download)>, S3Error> {
        while cursor.count < self.etag.parts
            && let Some(number) = PartNumber::new((cursor.last_number + 1).into())
        {
            cursor.last_number += 1;
            let part = match self.get(ReadSpan::Part(number)).await {
                // The numbers may have gaps. MinIO keeps some objects in fewer parts than their ETag names.
                Err(error) if error.status() == Some(416) && cursor.bytes < self.later.len => {
                    continue;
                }
                Err(error) if error.status() == Some(416) => break,
                part => part?,
            };
            cursor.count += 1;
            cursor.bytes += part.len.ok_or(S3Error::Malformed)?;
            return Ok(Some((number, part)));
        }
        Ok(None)
    }

    async fn put_in_parts(&self) -> Result<(), SendError> {
        let Self { link, proof, later, .. } = *self;
        let new = NewUpload {
            headers: self.headers(),
            checksum: self.checksum_of_parts().map(|it| (it.value.algorithm(), it.kind)),
            options: self.options(),
            ..NewUpload::default()
        };
        let created = link.engine.create_upload(proof.for_replica(&later.key).into_write(), new);
        let upload = created.await.map_err(of_upload)?.id;
        let completed = Box::pin(self.complete(upload)).await;
        if completed.is_err() {
            // The first error is the one to report. An upload that stays open shows in the bucket's list.
            drop(link.engine.abort_upload(proof.for_abort(&later.key), upload).await);
        }
        completed
    }

    async fn complete(&self, upload: UploadId) -> Result<(), SendError> {
        let Self { link, proof, later, .. } = *self;
        let parts = self.put_parts(upload).await?;
        let checksum = self.checksum_of_parts().map(|it| it.value.clone());
        if checksum.is_none() && !has_etag(&parts, self.etag) {
            return Err(SendRefusal::UnprovenBytes.into());
        }
        let declared_len = Some(later.len);
        let request = CompleteRequest { parts, checksum, declared_len, ..Default::default() };
        let writer = proof.for_replica(&later.key).into_write();
        match link.engine.complete_upload(writer, upload, request).await {
            Ok(_) => Ok(()),
            Err(CompleteError::Failure(failure)) => Err(failure.into()),
            Err(CompleteError::Mismatch) => Err(SendRefusal::UnprovenBytes.into()),
            Err(_) => Err(SendRefusal::RefusedHere.into()),
        }
    }

    async fn put_parts(&self, upload: UploadId) -> Result<Vec<CompletedPart>, SendError> {
        let Self { link, proof, later, .. } = *self;
        let mut parts = Vec::new();
        let mut cursor = PartCursor::default();
        while let Some((number, reply)) = self.next_part(&mut cursor).await? {
            let len = reply.len.ok_or(S3Error::Malformed)?;
            let checksum = self.checksum_of_parts().map(|it| DeclaredChecksum {
                algorithm: it.value.algorithm(),
                value: DeclaredValue::None,
            });
            let digests = DeclaredDigests { md5: None, checksum };
            let body = link.downloaded(reply);
            let request = PartRequest { upload, number, len, digests, body, customer_key: None };
            let stored = link.engine.put_part(proof.for_replica(&later.key).into_write(), request);
            let etag = stored.await.map_err(of_upload)?.etag;
            parts.push(CompletedPart { number, etag, checksum: None });
        }
        Ok(parts)
    }
}

fn of_upload(error: UploadError) -> SendError {
    match error {
        UploadError::Failure(failure) => failure.into(),
        _ => SendRefusal::RefusedHere.into(),
    }
}

/// Whether `etag` is the MD5 of these parts' MD5s.
fn has_etag(parts: &[CompletedPart], etag: Etag) -> bool {
    let md5s = parts.iter().filter_map(|part| Etag::parse(&part.etag)).flat_map(|it| it.md5);
    ChecksumValue::of(ChecksumAlgorithm::Md5, &Vec::from_iter(md5s)).as_bytes() == etag.md5
}
