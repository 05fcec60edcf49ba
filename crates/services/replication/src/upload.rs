//! Describes a version to the uploader of `s3-client`, and reads its bytes for it.

use std::ops::Range;

use bucket_rules::ReplicationRule;
use futures::{StreamExt as _, TryStreamExt as _};
use object_records::object::{Body, Object};
use object_records::version::Version;
use objects::{ChecksumKind, Etag, Failure, PartInfo};
use s3_client::{
    S3Request, SourceBytes, UploadChecksum, UploadDescription, UploadError, UploadFeature,
    UploadLayout, UploadPart, UploadReceipt, UploadSource, UploadStep,
};

use crate::handle::SourceProof;
use crate::link::{OpenLink, SendError, SendReason};
use crate::target::TargetKind;
use crate::wire;

struct VersionSource<'a> {
    link: &'a OpenLink,
    proof: &'a SourceProof,
    key: &'a str,
    version: &'a Version,
    /// The version's object, without the properties that this kind of target refuses.
    object: &'a Object,
    class: Option<&'a str>,
    reason: SendReason,
}

enum SourceFault {
    /// The version was removed during the upload.
    Gone,
    Failed(Failure),
}

impl OpenLink {
    /// `None` if the version has been removed here.
    pub(crate) async fn upload(
        &self,
        key: &str,
        version: &Version,
        object: &Object,
        rule: &ReplicationRule,
        reason: SendReason,
    ) -> Result<Option<UploadReceipt>, SendError> {
        let Some(proof) = &self.source else { return Ok(None) };
        let kind = self.target.kind;
        let mut object = object.clone();
        // Other servers refuse a retention that has ended.
        object
            .lock
            .retention
            .take_if(|it| kind != TargetKind::Undercroft && it.until <= self.clock.now());
        object.checksum.take_if(|it| !kind.takes(it.value.algorithm()));
        let mut parts = Vec::new();
        if matches!(object.body, Body::Parts(_)) {
            parts = self.engine.export_parts(proof, key, version.name()).await?;
            if parts.is_empty() {
                return Ok(None);
            }
        }
        let description = describe(&object, &parts, kind);
        let class = rule.storage_class.as_deref();
        let source =
            VersionSource { link: self, proof, key, version, object: &object, class, reason };
        match self.uploader.upload(&description, &source).await {
            Ok(receipt) => {
                metrics::counter!("undercroft_replication_sent_bytes_total").increment(object.len);
                Ok(Some(receipt))
            }
            Err(UploadError::Source(SourceFault::Gone)) => Ok(None),
            Err(UploadError::Source(SourceFault::Failed(failure))) => Err(failure.into()),
            Err(UploadError::Target(error)) => Err(error.into()),
            Err(UploadError::WrongDigest | UploadError::WrongLength) => Err(SendError::Impossible(
                "the bytes that were sent do not match its digest: run `undercroft check`",
            )),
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
    let has_md5 =
        parts.is_empty() && object.etag.parts == 0 && !object.replication.has_foreign_etag;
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
        md5: has_md5.then_some(object.etag.md5),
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
        let kind = self.link.target.kind;
        let plain = || self.link.client.object(step.method(), self.key);
        match step {
            UploadStep::Put | UploadStep::Begin => {
                let request = self.link.write(step.method(), self.key, self.version, self.reason);
                let request = wire::with_metadata(request, kind, self.object);
                match self.class {
                    Some(class) => request.header("x-amz-storage-class", class),
                    None => request,
                }
            }
            _ if !self.link.keeps_ids() => plain(),
            UploadStep::Part | UploadStep::Abort => wire::of_replication(plain()),
            UploadStep::Complete => {
                wire::with_identity(wire::of_replication(plain()), kind, self.version)
                    .header("x-minio-replication-actual-object-size", self.object.len.to_string())
            }
        }
    }

    async fn read(&self, range: Range<u64>) -> Result<SourceBytes<SourceFault>, SourceFault> {
        let bytes = self.link.engine.export_bytes(self.proof, self.key, self.version.name(), range);
        let bytes = bytes.await.map_err(SourceFault::Failed)?.ok_or(SourceFault::Gone)?;
        Ok(bytes.map_err(|error| SourceFault::Failed(Failure::Read(error))).boxed())
    }
}
