//! Spares a large body its MD5 where AWS's ETag is none either: under SSE-KMS and SSE-C.
//!
//! That needs a stored checksum, by which replication, the standby and a refill then verify the bytes. A client that sends
//! `Content-MD5` still gets it as the ETag. The record says `has_foreign_etag`; release 0.4 would trust the ETags of its parts
//! nevertheless, so this waits for format 5.

use blobs::digest::{ChecksumAlgorithm, ChecksumValue};
use object_records::Home;
use object_records::part::Part;
use object_records::seal::EncryptionInfo;
use object_records::upload::Upload;
use tenancy::BucketRef;
use types::{UploadId, limits};

use crate::engine::Engine;
use crate::error::Failure;
use crate::model::DeclaredDigests;
use crate::sealing::EncryptionRequest;

/// Whether the request itself would allow it. The key and the checksum decide the rest.
pub(crate) fn is_md5_optional(len: u64, declared: &DeclaredDigests) -> bool {
    len > limits::WHOLE_COPY_MAX_BYTES as u64 && declared.md5.is_none()
}

impl Engine {
    /// Whether a client's PUT with a checksum gets a random ETag.
    pub(crate) async fn put_skips_md5(
        &self,
        bucket: &BucketRef,
        encryption: &EncryptionRequest,
    ) -> Result<bool, Failure> {
        let defaults = &self.inner.encryption;
        let has_chosen_key = match encryption {
            EncryptionRequest::Named(_) | EncryptionRequest::Customer(_) => true,
            // Only a "yes" of the cache needs a read: the MD5 is never wrong.
            EncryptionRequest::BucketDefault
                if defaults.last(bucket.id).is_some_and(|default| default.uses_kms) =>
            {
                let state = self.read_bucket(Home::of(bucket.id)).await?;
                defaults.get(self, &state).await?.is_some_and(|default| default.uses_kms)
            }
            EncryptionRequest::BucketDefault | EncryptionRequest::Managed => false,
        };
        Ok(has_chosen_key && self.has_format_5().await?)
    }

    /// Whether a part gets the ETag of [`of_part`].
    pub(crate) async fn part_skips_md5(&self, upload: &Upload) -> Result<bool, Failure> {
        let seal = upload.seal.as_ref();
        Ok(upload.checksum.is_some()
            && upload.replica.is_none()
            && seal.is_some_and(|seal| seal.encryption != EncryptionInfo::Managed)
            && self.has_format_5().await?)
    }
}

/// The ETag of a part without an MD5. It is not random, so that a repeated request gets the same one, whichever attempt
/// commits last.
pub(crate) fn of_part(
    upload: UploadId,
    number: u16,
    len: u64,
    checksum: &ChecksumValue,
) -> [u8; 16] {
    let facts = format!("{upload} {number} {len} {}", checksum.to_base64());
    let digest = ChecksumValue::of(ChecksumAlgorithm::Md5, facts.as_bytes());
    digest.as_bytes().try_into().expect("an MD5 has 16 bytes")
}

/// Whether `part` has the ETag of [`of_part`].
pub(crate) fn is_of_part(upload: UploadId, number: u16, part: &Part) -> bool {
    part.checksum.as_ref().is_some_and(|it| part.md5 == of_part(upload, number, part.len, it))
}
