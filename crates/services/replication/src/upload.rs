//! Sends the bytes of a version: whole, or in the parts that it was uploaded in, so that its ETag stays.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bucket_rules::ReplicationRule;
use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use object_records::object::{Body, Object};
use object_records::version::{Version, VersionName};
use objects::{ChecksumKind, Etag, Failure, PartInfo, ReadError};
use outbound::{HttpReply, RequestBody};
use parking_lot::Mutex;
use s3_client::{S3Request, parse_xml};
use serde::Deserialize;

use crate::link::{OpenLink, STREAMS_MAX, SendError, SendReason};
use crate::wire;
use s3_client::pace::PIECE_BYTES;

/// A body of up to this length is sent from memory, on a kept connection.
const BUFFERED_MAX_BYTES: u64 = 256 << 10;
const PART_ATTEMPTS: u32 = 3;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BegunUpload {
    upload_id: String,
}

/// Aborts an upload at the target unless it was completed, also when its link ends halfway.
struct UploadGuard(Option<S3Request>);

impl Drop for UploadGuard {
    fn drop(&mut self) {
        if let (Some(abort), Ok(runtime)) = (self.0.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(abort.send());
        }
    }
}

impl OpenLink {
    /// A version that is removed meanwhile counts as sent.
    pub(crate) async fn upload(
        &self,
        key: &str,
        version: &Version,
        object: &Object,
        rule: &ReplicationRule,
        reason: SendReason,
    ) -> Result<(), SendError> {
        let (kind, is_whole) = (self.target.kind, !matches!(object.body, Body::Parts(_)));
        let mut object = object.clone();
        // Other servers refuse a retention that has ended.
        object
            .lock
            .retention
            .take_if(|it| kind != crate::TargetKind::Undercroft && it.until <= self.clock.now());
        object.checksum.take_if(|it| !kind.takes(it.value.algorithm()));
        let request =
            self.write(if is_whole { Method::PUT } else { Method::POST }, key, version, reason);
        let mut request = wire::with_metadata(request, kind, &object);
        if let Some(class) = &rule.storage_class {
            request = request.header("x-amz-storage-class", class);
        }
        if !is_whole {
            return self.upload_parts(key, version, &object, request).await;
        }
        if object.etag.parts == 0 && !object.replication.has_foreign_etag {
            request = wire::with_md5(request, &object.etag.md5);
        }
        let whole = object.checksum.as_ref().filter(|it| it.kind == ChecksumKind::FullObject);
        let request = wire::with_checksum(request, whole.map(|it| &it.value));
        self.send_bytes(request, key, version.name(), 0..object.len).await.map(drop)
    }

    async fn upload_parts(
        &self,
        key: &str,
        version: &Version,
        object: &Object,
        mut begin: S3Request,
    ) -> Result<(), SendError> {
        let Some(source) = &self.source else { return Ok(()) };
        let mut parts = self.engine.export_parts(source, key, version.name()).await?;
        if parts.is_empty() {
            return Ok(());
        }
        // A copy may have a checksum that its parts lack.
        let algorithm = object.checksum.as_ref().map(|it| it.value.algorithm());
        let is_in_parts =
            parts.iter().all(|part| part.checksum.as_ref().map(|it| it.algorithm()) == algorithm);
        match object.checksum.as_ref().filter(|_| is_in_parts) {
            Some(checksum) => {
                let kind = if checksum.kind == ChecksumKind::Composite {
                    "COMPOSITE"
                } else {
                    "FULL_OBJECT"
                };
                let name = wire::algorithm_name(checksum.value.algorithm());
                begin = begin
                    .header("x-amz-checksum-algorithm", name)
                    .header("x-amz-checksum-type", kind);
            }
            None => parts.iter_mut().for_each(|part| part.checksum = None),
        }
        let BegunUpload { upload_id } = parse_xml(&begin.query("uploads", "").send().await?.body)?;
        let mut guard = UploadGuard(Some(self.in_upload(Method::DELETE, key, &upload_id)));
        let (mut sends, mut start) = (Vec::new(), 0);
        for part in &parts {
            sends.push((part.clone(), start));
            start += part.len;
        }
        let (name, id) = (version.name(), upload_id.as_str());
        let sends = stream::iter(sends)
            .map(|(part, start)| Box::pin(self.send_part(key, name, id, part, start)));
        let listed: Option<String> =
            sends.buffered(STREAMS_MAX).try_collect::<Vec<_>>().await?.into_iter().collect();
        let Some(listed) = listed else { return Ok(()) };
        let mut complete = self.in_upload(Method::POST, key, id);
        if self.keeps_ids() {
            complete = wire::with_identity(complete, self.target.kind, version);
            complete =
                complete.header("x-minio-replication-actual-object-size", object.len.to_string());
        }
        complete
            .document(format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>"))
            .send()
            .await?;
        guard.0 = None;
        Ok(())
    }

    fn in_upload(&self, method: Method, key: &str, upload: &str) -> S3Request {
        let request = self.client.object(method, key).query("uploadId", upload);
        if self.keeps_ids() { wire::of_replication(request) } else { request }
    }

    /// Returns the part's element for the completion; `None` if the version is gone.
    async fn send_part(
        &self,
        key: &str,
        name: VersionName,
        upload: &str,
        part: PartInfo,
        start: u64,
    ) -> Result<Option<String>, SendError> {
        let (number, mut attempts) = (part.number.get().to_string(), 0);
        let reply = loop {
            let mut request = self.in_upload(Method::PUT, key, upload).query("partNumber", &number);
            if let Some(etag) = Etag::parse(&part.etag) {
                request = wire::with_md5(request, &etag.md5);
            }
            let request = wire::with_checksum(request, part.checksum.as_ref());
            attempts += 1;
            match self.send_bytes(request, key, name, start..start + part.len).await {
                Err(SendError::Target(error))
                    if attempts < PART_ATTEMPTS && error.status().is_none_or(|it| it >= 500) => {}
                sent => break sent?,
            }
        };
        let Some(reply) = reply else { return Ok(None) };
        let etag =
            reply.headers.get("etag").and_then(|etag| etag.to_str().ok()).unwrap_or_default();
        let etag = etag.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "");
        let checksum = part.checksum.map(|checksum| {
            let name = wire::algorithm_name(checksum.algorithm());
            format!("<Checksum{name}>{}</Checksum{name}>", checksum.to_base64())
        });
        let checksum = checksum.unwrap_or_default();
        Ok(Some(format!(
            "<Part><PartNumber>{number}</PartNumber><ETag>\"{etag}\"</ETag>{checksum}</Part>"
        )))
    }

    /// Sends `range` of a version as the body of `request`. `None` if the version is gone.
    async fn send_bytes(
        &self,
        request: S3Request,
        key: &str,
        name: VersionName,
        range: Range<u64>,
    ) -> Result<Option<HttpReply>, SendError> {
        let Some(source) = &self.source else { return Ok(None) };
        let (len, unread) = (range.end - range.start, Arc::new(Mutex::new(None)));
        let _place =
            if len > BUFFERED_MAX_BYTES { self.streams.acquire().await.ok() } else { None };
        let Some(mut bytes) = Box::pin(self.engine.export_bytes(source, key, name, range)).await?
        else {
            return Ok(None);
        };
        let body = if len > BUFFERED_MAX_BYTES {
            self.streamed(bytes, unread.clone())
        } else {
            let mut all = BytesMut::with_capacity(len as usize);
            while let Some(piece) = bytes.next().await {
                all.extend_from_slice(&piece.map_err(Failure::Read)?);
            }
            if let Some(limit) = &self.limit {
                limit.take(all.len()).await;
            }
            RequestBody::Repeatable(all.freeze())
        };
        let reply = request.body(body, len).send().await;
        if let Some(error) = unread.lock().take() {
            return Err(Failure::Read(error).into());
        }
        let reply = reply?;
        metrics::counter!("undercroft_replication_sent_bytes_total").increment(len);
        Ok(Some(reply))
    }

    /// The request reports a failed read as a broken connection, so `unread` keeps the cause.
    fn streamed(
        &self,
        bytes: objects::OutputStream,
        unread: Arc<Mutex<Option<ReadError>>>,
    ) -> RequestBody {
        let state = (bytes, Bytes::new(), self.limit.clone(), unread);
        let frames = stream::try_unfold(state, |(mut bytes, mut rest, limit, unread)| async move {
            while rest.is_empty() {
                let Some(next) = bytes.next().await else { return Ok(None) };
                rest =
                    next.map_err(|error| io::Error::other(unread.lock().insert(error).clone()))?;
            }
            let piece = rest.split_to(if limit.is_some() {
                rest.len().min(PIECE_BYTES)
            } else {
                rest.len()
            });
            if let Some(limit) = &limit {
                limit.take(piece.len()).await;
            }
            io::Result::Ok(Some((Frame::data(piece), (bytes, rest, limit, unread))))
        });
        RequestBody::Streamed(StreamBody::new(frames).boxed_unsync())
    }
}
