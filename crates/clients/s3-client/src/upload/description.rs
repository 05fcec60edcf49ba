//! The input and the result of an upload.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use futures::stream::BoxStream;
use http::{HeaderMap, Method};

use crate::{S3Error, S3Request};

/// The facts about an object's bytes that the source has recorded.
#[derive(Clone, Debug, Default)]
pub struct UploadDescription {
    /// The length in bytes.
    pub len: u64,
    /// The division into parts.
    pub layout: UploadLayout,
    /// The digest in the source's ETag: the MD5 of the bytes or, for [`UploadLayout::Parts`], of the parts' MD5s.
    /// `None` if the ETag is no such digest.
    pub md5: Option<[u8; 16]>,
    /// The object's additional checksum.
    pub checksum: Option<UploadChecksum>,
    /// The features to drop if the target refuses them. Any other refusal fails the upload.
    pub optional: &'static [UploadFeature],
}

/// The division of an object into parts, which decides its ETag.
#[derive(Clone, Debug, Default)]
pub enum UploadLayout {
    /// The uploader chooses, as for a file.
    #[default]
    Any,
    /// One PUT, if S3's limit allows that.
    Whole,
    /// These parts, if S3's limits allow them.
    Parts(Vec<UploadPart>),
}

/// One part of an object.
#[derive(Clone, Debug, Default)]
pub struct UploadPart {
    /// From 1 to 10,000, ascending.
    pub number: u32,
    /// The length in bytes.
    pub len: u64,
    /// The MD5 of its bytes.
    pub md5: Option<[u8; 16]>,
    /// Its checksum in base64, by the algorithm of the object's checksum.
    pub checksum: Option<String>,
}

/// The additional checksum of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadChecksum {
    /// In lower case, such as `crc32`.
    pub algorithm: String,
    /// In base64. A composite one may end in `-COUNT`.
    pub value: String,
    /// Set if it covers the object's bytes, and not the checksums of its parts.
    pub is_full_object: bool,
}

impl UploadChecksum {
    pub(super) fn header(&self) -> String {
        format!("x-amz-checksum-{}", self.algorithm)
    }

    pub(super) fn element(&self) -> String {
        format!("Checksum{}", self.algorithm.to_ascii_uppercase())
    }

    /// Only the CRCs of parts combine into that of the object.
    pub(super) fn is_crc(&self) -> bool {
        self.algorithm.starts_with("crc")
    }

    /// Ignores the count of parts, which some servers omit.
    pub(super) fn has_value(&self, other: &str) -> bool {
        self.value.split('-').next() == other.split('-').next()
    }
}

/// A property of an object that some targets cannot store. A lock is never dropped, so it is not listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UploadFeature {
    /// The header `x-amz-tagging`.
    Tags,
    /// The header `x-amz-storage-class`.
    StorageClass,
    /// The additional checksum.
    Checksum,
    /// The lengths of the parts. Without them, the target computes another ETag.
    Layout,
}

impl UploadFeature {
    /// Every feature.
    pub const ALL: &'static [Self] =
        &[Self::Tags, Self::StorageClass, Self::Checksum, Self::Layout];
}

impl fmt::Display for UploadFeature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tags => "tags",
            Self::StorageClass => "storage class",
            Self::Checksum => "checksum",
            Self::Layout => "part sizes",
        })
    }
}

/// A request of an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadStep {
    /// PutObject, which carries the metadata.
    Put,
    /// CreateMultipartUpload, which carries the metadata.
    Begin,
    /// UploadPart.
    Part,
    /// CompleteMultipartUpload.
    Complete,
    /// AbortMultipartUpload.
    Abort,
}

impl UploadStep {
    /// The request's method.
    pub const fn method(self) -> Method {
        match self {
            Self::Put | Self::Part => Method::PUT,
            Self::Begin | Self::Complete => Method::POST,
            Self::Abort => Method::DELETE,
        }
    }
}

/// The bytes of one range.
pub type SourceBytes<E> = BoxStream<'static, Result<Bytes, E>>;

/// The object to upload.
#[async_trait::async_trait]
pub trait UploadSource: Sync {
    /// The failure of a read.
    type Error: Send + 'static;

    /// A request to the target's key, with the metadata and the identity that belong to `step`. The uploader adds the
    /// upload's parameters, the digests and the body. It may build a request that it never sends.
    fn request(&self, step: UploadStep) -> S3Request;

    /// Opens a range that is not empty. The uploader may read a range several times, and validates its length.
    async fn read(&self, range: Range<u64>) -> Result<SourceBytes<Self::Error>, Self::Error>;

    /// Whether a part should be retried after this failure.
    fn is_passing(&self, _: &Self::Error) -> bool {
        false
    }
}

/// The target's confirmation of an upload.
#[derive(Clone, Debug)]
pub struct UploadReceipt {
    /// The headers of the reply to the PUT or the completion.
    pub headers: HeaderMap,
    /// The ETag that the target answered, without quotes.
    pub etag: String,
    /// The ETag of the bytes that were sent, by S3's rule for unencrypted objects.
    pub sent_etag: String,
    /// The features that the object has and its copy lacks.
    pub dropped: Vec<UploadFeature>,
}

/// The target has not confirmed an upload.
#[derive(Debug, thiserror::Error)]
pub enum UploadError<E> {
    /// A read has failed.
    #[error("{0}")]
    Source(E),
    /// A request has failed.
    #[error(transparent)]
    Target(#[from] S3Error),
    /// The bytes differ from the described MD5 or checksum. The target has not stored them.
    #[error("its bytes do not match its ETag or checksum")]
    WrongDigest,
    /// The source has sent too few or too many bytes. The target has not stored them.
    #[error("the source sends another length than it lists")]
    WrongLength,
}
