//! Describes a version to the uploader of `s3-client`, and reads its bytes for it.

use std::ops::Range;

use futures::{StreamExt as _, TryStreamExt as _};
use object_records::object::Object;
use objects::{ChecksumKind, Etag, Failure, PartInfo};
use s3_client::{
    S3Request, SourceBytes, UploadChecksum, UploadDescription, UploadError, UploadFeature,
    UploadLayout, UploadPart, UploadReceipt, UploadSource, UploadStep,
};

use super::{ServerStore, VersionUpload, wire};
use crate::fault::{SendError, SendRefusal};
use crate::target::TargetKind;

struct VersionSource<'a> {
    store: &'a ServerStore,
    upload: VersionUpload<'a>,
}

enum SourceFault {
    /// The version was removed during the upload.
    Gone,
    Failed(Failure),
}

impl ServerStore {
    pub(super) async fn send_version(
        &self,
        upload: VersionUpload<'_>,
    ) -> Result<Option<UploadReceipt>, SendError> {
        let description = describe(upload.object, upload.parts, self.kind);
        match self.uploader.upload(&description, &VersionSource { store: self, upload }).await {
            Ok(receipt) => Ok(Some(receipt)),
            Err(UploadError::Source(SourceFault::Gone)) => Ok(None),
            Err(UploadError::Source(SourceFault::Failed(failure))) => Err(failure.into()),
            Err(UploadError::Target(error)) => Err(error.into()),
            Err(UploadError::WrongDigest | UploadError::WrongLength) => {
                Err(SendRefusal::WrongDigest.into())
            }
        }
    }
}

/// `parts` is empty for an object that is stored whole.
fn describe(object: &Object, parts: &[PartInfo], kind: TargetKind) -> UploadDescription {
    let algorithm = object.checksum.as_ref().map(|it| it.value.algorithm());
    let describe_part = |part: &PartInfo| {
        // A copy may have another checksum than its parts.
        let checksum = part.checksum.as_ref().filter(|it| Some(it.algorithm()) == algorithm);
        UploadPart {
            number: part.number.get().into(),
            len: part.len,
            md5: Etag::parse(&part.etag).map(|etag| etag.md5),
            checksum: checksum.map(|it| it.to_base64()),
        }
    };
    let md5 = object.md5().filter(|_| parts.is_empty());
    let parts = Vec::from_iter(parts.iter().map(describe_part));
    // MinIO computes no checksum that a part does not declare. It keeps the source's ETag with a single PUT too.
    let needs_put = kind == TargetKind::Minio
        && object.len <= types::limits::PUT_MAX_BYTES
        && object.checksum.as_ref().is_some_and(|it| it.kind == ChecksumKind::FullObject)
        && parts.iter().any(|part| part.checksum.is_none());
    UploadDescription {
        len: object.len,
        layout: if parts.is_empty() || needs_put {
            UploadLayout::Whole
        } else {
            UploadLayout::Parts(parts)
        },
        md5,
        checksum: object.checksum.as_ref().map(|it| UploadChecksum {
            algorithm: format!("{:?}", it.value.algorithm()).to_ascii_lowercase(),
            value: it.value.to_base64(),
            is_full_object: it.kind == ChecksumKind::FullObject,
        }),
        // The operator has chosen the storage class, so its refusal must show.
        optional: match kind {
            TargetKind::Undercroft => &[],
            TargetKind::Minio => &[UploadFeature::Checksum],
            TargetKind::S3 => &[UploadFeature::Tags, UploadFeature::Layout],
        },
    }
}

#[async_trait::async_trait]
impl UploadSource for VersionSource<'_> {
    type Error = SourceFault;

    fn request(&self, step: UploadStep) -> S3Request {
        let VersionUpload { write, object, class, .. } = self.upload;
        let kind = self.store.kind;
        let plain = || self.store.client.object(step.method(), write.key);
        match step {
            UploadStep::Put | UploadStep::Begin => {
                let request = self.store.write(step.method(), write);
                let request = wire::with_metadata(request, kind, object);
                match class {
                    Some(class) => request.header("x-amz-storage-class", class),
                    None => request,
                }
            }
            _ if kind == TargetKind::S3 => plain(),
            UploadStep::Part | UploadStep::Abort => wire::of_replication(plain()),
            UploadStep::Complete => {
                wire::with_identity(wire::of_replication(plain()), kind, write.version)
                    .header("x-minio-replication-actual-object-size", object.len.to_string())
            }
        }
    }

    async fn read(&self, range: Range<u64>) -> Result<SourceBytes<SourceFault>, SourceFault> {
        let bytes = self.upload.bytes.read(range).await.map_err(SourceFault::Failed)?;
        Ok(bytes.ok_or(SourceFault::Gone)?.map_err(SourceFault::Failed).boxed())
    }
}
