//! A target that is reached over S3.

use std::ops::Range;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{Method, StatusCode};
use object_records::object::Object;
use object_records::replica::ReplicaState;
use objects::{Failure, Tags};
use outbound::{ReplyBody, RequestBody};
use s3_client::pace::BandwidthLimit;
use s3_client::{
    BucketClient, RemotePage, S3Error, S3Request, UploadReceipt, Uploader, VersionQuery,
};
use serde::Deserialize;
use serde::de::IgnoredAny;
use types::BucketId;

use super::{
    CopyName, CopyPlace, Download, HeadAnswer, HeadQuestion, ReadSpan, SettingChange,
    StoredHeaders, TargetStore, TargetVersioning, VersionBytes, VersionRemoval, VersionUpload,
    VersionWrite, wire,
};
use crate::fault::SendError;
use crate::target::{ReplicationTarget, TargetKind};

pub(crate) struct ServerStore {
    pub(super) client: BucketClient,
    pub(super) kind: TargetKind,
    pub(super) uploader: Uploader,
    /// The id of the source.
    origin: BucketId,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct VersioningDocument {
    status: String,
    excluded_prefixes: Vec<IgnoredAny>,
    exclude_folders: bool,
}

/// Reads the bucket's versioning. A server that lacks the operation has none.
pub(crate) async fn read_versioning(client: &BucketClient) -> Result<TargetVersioning, S3Error> {
    let request = client.bucket(Method::GET).query("versioning", "");
    let document: VersioningDocument = match request.fetch("VersioningConfiguration").await {
        Err(error) if error.is_unsupported() => return Ok(TargetVersioning::Off),
        document => document?,
    };
    Ok(if document.status != "Enabled" {
        TargetVersioning::Off
    } else if document.exclude_folders || !document.excluded_prefixes.is_empty() {
        TargetVersioning::Partial
    } else {
        TargetVersioning::On
    })
}

impl ServerStore {
    pub(crate) fn new(
        client: BucketClient,
        target: &ReplicationTarget,
        limit: Option<Arc<BandwidthLimit>>,
    ) -> Self {
        let uploader = Uploader::new(super::STREAMS_MAX, limit);
        Self { client, kind: target.kind, uploader, origin: target.bucket_id }
    }

    fn request(&self, method: Method, place: CopyPlace<'_>) -> S3Request {
        let request = self.client.object(method, place.key);
        match place.name {
            CopyName::Theirs(id) => request.query("versionId", id),
            CopyName::Ours(_) if self.kind == TargetKind::S3 => request,
            CopyName::Ours(name) => request.query("versionId", &self.kind.spell(name)),
        }
    }

    /// Names this bucket to an Undercroft. It then records the sender of a write, and tells a HEAD about lost bytes.
    fn with_origin(&self, request: S3Request) -> S3Request {
        if self.kind != TargetKind::Undercroft {
            return request;
        }
        request.header(ReplicaState::ORIGIN_HEADER, self.origin.to_string())
    }

    fn reading(&self, method: Method, place: CopyPlace<'_>) -> S3Request {
        let request = self.with_origin(self.request(method, place));
        if self.kind == TargetKind::S3 {
            return request;
        }
        // MinIO would otherwise ask its own targets, and this site may be one of them.
        request.header("x-minio-source-proxy-request", "false")
    }

    /// A request that MinIO judges as a client's, and does not replicate further.
    fn guarded(&self, method: Method, place: CopyPlace<'_>) -> S3Request {
        let request = self.request(method, place);
        if self.kind == TargetKind::Minio { wire::of_replication(request) } else { request }
    }

    /// A request that stores a version, with its identity if the target keeps that.
    pub(super) fn write(&self, method: Method, write: VersionWrite<'_>) -> S3Request {
        let request = self.client.object(method, write.key);
        if self.kind == TargetKind::S3 {
            return request;
        }
        let request = wire::as_replica(request, &self.kind.spell(write.version.name()));
        let request = self.with_origin(wire::with_identity(request, self.kind, write.version));
        if write.revives { request.header("x-undercroft-revive", "true") } else { request }
    }
}

#[async_trait::async_trait]
impl TargetStore for ServerStore {
    async fn versioning(&self) -> Result<TargetVersioning, S3Error> {
        read_versioning(&self.client).await
    }

    async fn may_have_lock(&self) -> Result<bool, S3Error> {
        match self.client.bucket(Method::GET).query("object-lock", "").send().await {
            Ok(_) => Ok(true),
            Err(error) if error.status() == Some(403) => Ok(true),
            Err(error) if error.status() == Some(404) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Only an odd key costs a request.
    async fn confuses(&self, key: &str) -> Result<bool, S3Error> {
        if self.kind != TargetKind::S3 || !s3_client::is_foldable(key) {
            return Ok(false);
        }
        match self.client.bucket(Method::GET).query("versioning", "").send().await {
            Err(error) if error.is_unsupported() => Ok(false),
            reply => Ok(s3_client::folds_keys(&reply?.headers)),
        }
    }

    async fn list(&self, query: &VersionQuery) -> Result<RemotePage, S3Error> {
        self.client.list_versions(query).await
    }

    async fn head(
        &self,
        place: CopyPlace<'_>,
        question: HeadQuestion,
    ) -> Result<HeadAnswer, S3Error> {
        let mut request = self.reading(Method::HEAD, place);
        if let Some(stamp) = question.stamp.filter(|_| self.kind == TargetKind::Undercroft) {
            request = request.header(ReplicaState::HEADER, stamp.to_string());
        }
        if question.wants_checksum {
            request = request.header("x-amz-checksum-mode", "ENABLED");
        }
        let reply = request.answer().await?;
        let stored = StoredHeaders(reply.headers);
        // MinIO omits the header for a null marker.
        let is_marker = stored.is_marker() || self.kind == TargetKind::Minio;
        match reply.status {
            StatusCode::NOT_FOUND => Ok(HeadAnswer::Absent(stored.state())),
            StatusCode::METHOD_NOT_ALLOWED if is_marker => Ok(HeadAnswer::Marker(stored)),
            // A proxy that refuses the method, or answers with a page of its own, proves nothing.
            status if !status.is_success() || stored.text("etag").is_empty() => {
                Err(S3Error::Malformed)
            }
            _ => Ok(HeadAnswer::Object(stored)),
        }
    }

    async fn read(&self, place: CopyPlace<'_>, span: ReadSpan) -> Result<Download, S3Error> {
        let request = self.reading(Method::GET, place);
        let request = match span {
            ReadSpan::Whole => request,
            ReadSpan::Range(range) => {
                request.header("range", format!("bytes={}-{}", range.start, range.end - 1))
            }
            ReadSpan::Part(number) => request.query("partNumber", &number.get().to_string()),
        };
        let reply = request.open().await?;
        let len =
            reply.headers().get("content-length").and_then(|it| it.to_str().ok()?.parse().ok());
        let next = |mut body: ReplyBody| async move {
            Ok(body.next_chunk().await?.map(|chunk| (chunk, body)))
        };
        Ok(Download { len, bytes: stream::try_unfold(reply.into_body(), next).boxed() })
    }

    async fn tags(&self, place: CopyPlace<'_>) -> Result<Tags, S3Error> {
        self.request(Method::GET, place).tags().await
    }

    async fn require_visible_lock(&self, place: CopyPlace<'_>) -> Result<(), S3Error> {
        for setting in ["retention", "legal-hold"] {
            match self.request(Method::GET, place).query(setting, "").send().await {
                // The version has none, or the bucket has no lock.
                Err(error) if matches!(error.status(), Some(400 | 404)) => {}
                reply => drop(reply?),
            }
        }
        Ok(())
    }

    async fn upload(&self, upload: VersionUpload<'_>) -> Result<Option<UploadReceipt>, SendError> {
        self.send_version(upload).await
    }

    async fn refill(
        &self,
        write: VersionWrite<'_>,
        bytes: VersionBytes<'_>,
        piece: Range<u64>,
    ) -> Result<(), SendError> {
        let len = piece.end - piece.start;
        let request = self.write(Method::PUT, write);
        let request = request.header(ReplicaState::REFILL_HEADER, piece.start.to_string());
        let open = async {
            let bytes = bytes.read(piece).await?.ok_or(Failure::Contended)?;
            Ok::<_, SendError>(bytes.map_err(std::io::Error::other).boxed())
        };
        self.uploader.send_stream(request, len, open).await
    }

    async fn change(&self, place: CopyPlace<'_>, change: SettingChange<'_>) -> Result<(), S3Error> {
        let request = self.guarded(Method::PUT, place);
        let request = match change {
            SettingChange::Tags(tags) => {
                request.query("tagging", "").checked_document(wire::tagging_document(tags))
            }
            SettingChange::Hold => {
                request.query("legal-hold", "").checked_document(wire::HOLD_DOCUMENT)
            }
            SettingChange::Retention { retention, bypasses_governance } => {
                let document = wire::retention_document(retention);
                let request = request.query("retention", "").checked_document(document);
                match bypasses_governance {
                    true => request.header("x-amz-bypass-governance-retention", "true"),
                    false => request,
                }
            }
        };
        request.send().await.map(drop)
    }

    async fn replace_settings(
        &self,
        write: VersionWrite<'_>,
        object: &Object,
    ) -> Result<(), S3Error> {
        let name = self.kind.spell(write.version.name());
        let source = format!("{}?versionId={name}", self.client.path_of(write.key));
        let copy = wire::with_metadata(self.write(Method::PUT, write), self.kind, object)
            .header("x-amz-copy-source", source)
            .header("x-amz-tagging-directive", "REPLACE");
        copy.fetch::<IgnoredAny>("CopyObjectResult").await.map(drop)
    }

    async fn mark(&self, write: VersionWrite<'_>) -> Result<StoredHeaders, S3Error> {
        if self.kind == TargetKind::S3 {
            return self.delete_current(write.key).await;
        }
        let mut request = self.write(Method::DELETE, write);
        // The same request twice would remove the marker from MinIO.
        if self.kind == TargetKind::Minio {
            request = request.body(RequestBody::once(Default::default()), 0);
        }
        let reply = request.header("x-minio-source-deletemarker", "true").send().await?;
        Ok(StoredHeaders(reply.headers))
    }

    /// It is sent once, because a repetition would add a second marker.
    async fn delete_current(&self, key: &str) -> Result<StoredHeaders, S3Error> {
        let request = self.client.object(Method::DELETE, key);
        let reply = request.body(RequestBody::once(Default::default()), 0).send().await?;
        Ok(StoredHeaders(reply.headers))
    }

    async fn remove(&self, removal: VersionRemoval<'_>) -> Result<(), S3Error> {
        let VersionRemoval { key, name, stamp, removed_at } = removal;
        // MinIO checks no lock for the removal of a replica, so it gets that of a client.
        let mut request = self.guarded(Method::DELETE, CopyPlace::ours(key, name));
        if self.kind == TargetKind::Undercroft {
            request = wire::as_replica(request, &self.kind.spell(name));
            if let Some(stamp) = stamp {
                request = wire::with_stamp(request, stamp);
            }
            if let Some(at) = removed_at {
                request = request.header("x-undercroft-removed-at", wire::date_text(at));
            }
        }
        match request.send().await {
            Err(error) if ["NoSuchKey", "NoSuchVersion"].contains(&error.code()) => Ok(()),
            reply => reply.map(drop),
        }
    }
}
