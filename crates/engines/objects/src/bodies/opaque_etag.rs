//! Spares a large body under SSE-C its MD5, if a checksum verifies the upload. Its ETag is then random, as on AWS.
//!
//! No other site and no `mirror` gets such an object, and a copy that drops the customer's key is written again with its MD5.
//! Objects under SSE-KMS keep theirs, unlike on AWS: a plain S3 target shows only an ETag when replication must tell whether a
//! delete would destroy the last copy, and MinIO drops some checksums. Release 0.4 would share a random ETag with such a copy, so
//! this waits for format 5.

use object_records::object::{Body, Object};
use object_records::seal::Seal;
use object_records::upload::Upload;
use types::limits;

use crate::engine::Engine;
use crate::model::DeclaredDigests;
use crate::sealing::EncryptionRequest;

/// A client that sends `Content-MD5` still gets it as the ETag.
fn is_md5_optional(len: u64, declared: &DeclaredDigests) -> bool {
    len > limits::WHOLE_COPY_MAX_BYTES as u64 && declared.md5.is_none()
}

/// Whether a copy of `source` under this `encryption` needs an MD5 that the source, or one of its parts, may lack.
pub(crate) fn copy_needs_md5(source: &Object, encryption: &EncryptionRequest) -> bool {
    let may_lack_md5 = match source.body {
        Body::Parts(_) => source.checksum.is_some(),
        _ => source.md5().is_none(),
    };
    may_lack_md5
        && source.has_customer_key()
        && !matches!(encryption, EncryptionRequest::Customer(_))
}

/// Whether a client's PUT gets a random ETag from format 5 on.
pub(crate) fn suits_put(
    encryption: &EncryptionRequest,
    len: u64,
    declared: &DeclaredDigests,
) -> bool {
    matches!(encryption, EncryptionRequest::Customer(_))
        && declared.checksum.is_some()
        && is_md5_optional(len, declared)
}

/// The same for a part.
pub(crate) fn suits_part(upload: &Upload, len: u64, declared: &DeclaredDigests) -> bool {
    upload.seal.as_ref().is_some_and(Seal::has_customer_key)
        && upload.checksum.is_some()
        && upload.replica.is_none()
        && is_md5_optional(len, declared)
}

impl Engine {
    /// Takes the place of a skipped MD5. It is not derived from the checksum, because a CRC does not tell two uploads of a
    /// part apart.
    pub(crate) fn random_etag(&self) -> [u8; 16] {
        self.inner.runtime.entropy.u128().to_be_bytes()
    }
}
