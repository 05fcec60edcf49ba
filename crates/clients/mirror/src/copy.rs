//! Copies the bytes of one version: whole, or in the parts that it was uploaded in, so that its ETag and checksum stay.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use md5_lanes::Md5State;
use outbound::{HttpReply, RequestBody};
use parking_lot::Mutex;
use s3_client::S3Request;
use s3_client::pace::PIECE_BYTES;
use serde::Deserialize;
use types::hex;

use crate::details::{HEADERS, USER_PREFIX, VersionChecksum, VersionDetails, time_text};
use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};
use crate::key::KeyPair;
use crate::report::Severity;
use crate::stores::server::ServerStore;
use crate::stores::{ByteStream, ListedVersion, MirrorTarget, NULL_ID, SourcePart, StoreKind};

/// A body of up to this length is sent from memory, on a kept connection.
const BUFFERED_MAX_BYTES: u64 = 512 << 10;
/// A larger file goes in parts of this length.
const PART_BYTES: u64 = 64 << 20;
const PART_MIN_BYTES: u64 = 5 << 20;
const PUT_MAX_BYTES: u64 = 5 << 30;
const PARTS_MAX: u64 = 10_000;
const PARTS_AT_ONCE: usize = 4;
const WRONG_DIGEST: &str = "BadDigest";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct UploadDocument {
    key: String,
    upload_id: String,
    upload: Vec<UploadDocument>,
}

/// The copy of one version.
pub(crate) struct VersionCopy<'a> {
    pub(crate) pair: &'a KeyPair<'a>,
    pub(crate) version: &'a ListedVersion,
    /// Its id in the target, if that takes versions.
    pub(crate) id: Option<&'a str>,
}

pub(crate) fn wrong_digest() -> MirrorFault {
    MirrorFault {
        code: WRONG_DIGEST.to_owned(),
        ..MirrorFault::new(FaultKind::Refused, "its bytes do not fit its ETag")
    }
}

/// The digest and the count of parts in an ETag; 0 for an object that was written whole.
fn parse_etag(etag: &str) -> Option<(Vec<u8>, usize)> {
    let (digits, count) = etag.split_once('-').unwrap_or((etag, "0"));
    hex::decode(digits)
        .filter(|it| it.len() == 16)
        .zip(count.parse().ok().filter(|it| *it as u64 <= PARTS_MAX))
}

fn with_checksum(request: S3Request, checksum: Option<&VersionChecksum>) -> S3Request {
    let Some(VersionChecksum { algorithm, value, .. }) = checksum else { return request };
    request.header(&format!("x-amz-checksum-{algorithm}"), value)
}

impl VersionCopy<'_> {
    pub(crate) async fn run(&self) -> MirrorResult<()> {
        let (job, mut mismatches) = (self.pair.job, 0);
        loop {
            // The third attempt trusts the source: some ETags are no digests.
            let is_checked = mismatches < 2;
            match retry(&*job.clock, || self.attempt(is_checked)).await {
                Err(fault) if fault.code == WRONG_DIGEST && is_checked => mismatches += 1,
                Err(fault)
                    if fault.code == "InvalidStorageClass" && self.refuse_class().await? => {}
                Ok(()) if !is_checked => {
                    let cause = "its ETag is not the MD5 of the bytes that the source sends, which were copied: check it";
                    job.remark(Severity::Left, cause, &self.pair.name(Some(self.version)));
                    return Ok(());
                }
                outcome => return outcome,
            }
        }
    }

    /// Notes that the target lacks the version's class. Returns whether there is one to leave out.
    async fn refuse_class(&self) -> MirrorResult<bool> {
        let class = self.pair.job.source.describe(&self.pair.from, self.version).await?.class;
        Ok(class.map(|class| self.pair.job.missing_classes.lock().insert(class)).is_some())
    }

    async fn attempt(&self, is_checked: bool) -> MirrorResult<()> {
        let (KeyPair { job, from, to, .. }, version) = (self.pair, self.version);
        let etag = parse_etag(&version.etag).filter(|_| job.source.kind() != StoreKind::Folder);
        let is_whole = version.size <= etag.as_ref().map_or(PART_BYTES, |_| PUT_MAX_BYTES)
            && etag.as_ref().is_none_or(|(_, count)| *count == 0);
        if let MirrorTarget::Server(server) = &job.target {
            if version.is_marker {
                let request = self
                    .begin(server, Method::DELETE)
                    .header("x-minio-source-deletemarker", "true");
                return server.send_once(request).await.map(drop);
            } else if !is_whole {
                return Box::pin(self.in_parts(server, etag, is_checked)).await;
            }
        }
        let _place = self.place(version.size).await;
        let (details, bytes) = job.source.read(from, version, None).await?;
        let is_digest = is_checked && details.encryption.as_ref().is_none_or(|it| it == "AES256");
        let md5 = etag.filter(|(_, count)| *count == 0 && is_digest).map(|(md5, _)| md5);
        let server = match &job.target {
            MirrorTarget::Server(server) => server,
            MirrorTarget::Folder(folder) => {
                return folder.write(to, version, self.paced(bytes), md5.as_deref()).await;
            }
        };
        let mut request = self.with_details(self.begin(server, Method::PUT), &details);
        if let Some(md5) = md5 {
            request = request.header("content-md5", BASE64_STANDARD.encode(md5));
        }
        let checksum =
            details.checksum.as_ref().filter(|it| self.takes(it) && !it.value.contains('-'));
        self.send(server, with_checksum(request, checksum), bytes, version.size).await.map(drop)
    }

    /// Large bodies take turns, because each has two connections and their buffers.
    async fn place(&self, len: u64) -> Option<tokio::sync::SemaphorePermit<'_>> {
        if len > BUFFERED_MAX_BYTES { self.pair.job.streams.acquire().await.ok() } else { None }
    }

    /// A write that keeps the version's id, date and ETag, if the target takes those.
    fn begin(&self, server: &ServerStore, method: Method) -> S3Request {
        let request = self.identified(server.object(method, &self.pair.to));
        let is_named = |id: &&str| *id != NULL_ID || self.pair.is_versioned;
        self.id
            .filter(is_named)
            .into_iter()
            .fold(request, |request, id| request.query("versionId", id))
    }

    fn identified(&self, request: S3Request) -> S3Request {
        let request = self.marked(request);
        match (self.id, self.version) {
            (None, _) => request,
            (Some(_), ListedVersion { etag, date_ns, .. }) => {
                let request = request.header("x-minio-source-mtime", time_text(*date_ns));
                if etag.is_empty() { request } else { request.header("x-minio-source-etag", etag) }
            }
        }
    }

    fn marked(&self, request: S3Request) -> S3Request {
        match self.id {
            Some(_) => request
                .header("x-minio-source-replication-request", "true")
                .header("x-undercroft-import", "true"),
            None => request,
        }
    }

    fn takes(&self, checksum: &VersionChecksum) -> bool {
        self.pair.job.target_kind == StoreKind::Undercroft || checksum.algorithm != "crc64nvme"
    }

    fn with_details(&self, mut request: S3Request, details: &VersionDetails) -> S3Request {
        let (job, name) = (self.pair.job, || self.pair.name(Some(self.version)));
        let details = details.clone().unexpired_at(job.now_ns());
        for (header, value) in &details.headers {
            request = match HEADERS.into_iter().find(|it| it == header && !it.starts_with("x-amz-"))
            {
                Some(header) => request.raw_header(header, value.clone()),
                None => request.header(header, String::from_utf8_lossy(value)),
            };
            if header.starts_with(USER_PREFIX) && std::str::from_utf8(value).is_err() {
                job.remark(
                    Severity::Left,
                    "bytes of its metadata that are not UTF-8 were replaced",
                    &name(),
                );
            }
        }
        let class = details.class.clone().filter(|it| !job.missing_classes.lock().contains(it));
        if let (Some(lacking), None) = (&details.class, &class) {
            job.remark(
                Severity::Left,
                &format!("the target has no storage class {lacking}, so it got the default"),
                &name(),
            );
        }
        if details.encryption.as_ref().is_some_and(|it| it != "AES256") {
            job.remark(
                Severity::Left,
                "its KMS key stays behind: the target encrypts it under its own keys",
                &name(),
            );
        }
        let optional = [
            ("x-amz-tagging", Some(details.tags_query()).filter(|it| !it.is_empty())),
            ("x-amz-object-lock-mode", details.retention.as_ref().map(|(mode, _)| mode.clone())),
            (
                "x-amz-object-lock-retain-until-date",
                details.retention.as_ref().map(|(_, until)| time_text(*until)),
            ),
            ("x-amz-object-lock-legal-hold", details.has_hold.then(|| "ON".to_owned())),
            ("x-amz-storage-class", class),
            // MinIO refuses the header unless it has a KMS.
            (
                "x-amz-server-side-encryption",
                details
                    .encryption
                    .filter(|_| job.target_kind != StoreKind::Minio)
                    .map(|_| "AES256".to_owned()),
            ),
        ];
        optional
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .fold(request, |request, (name, value)| request.header(name, value))
    }

    /// Counts the bytes, and holds them to the bandwidth.
    fn paced(&self, bytes: ByteStream) -> ByteStream {
        let (limit, progress) = (self.pair.job.limit.clone(), self.pair.job.progress.clone());
        let bytes = bytes.inspect_ok(move |piece| progress.add_sent(piece.len() as u64));
        let Some(limit) = limit else { return bytes.boxed() };
        let pieces = bytes
            .map_ok(|all| {
                stream::iter(Vec::from_iter(
                    all.chunks(PIECE_BYTES).map(|it| Ok(all.slice_ref(it))),
                ))
            })
            .try_flatten();
        let wait = move |piece: Bytes| {
            let limit = limit.clone();
            async move {
                limit.take(piece.len()).await;
                Ok(piece)
            }
        };
        pieces.and_then(wait).boxed()
    }

    async fn send(
        &self,
        server: &ServerStore,
        request: S3Request,
        bytes: ByteStream,
        len: u64,
    ) -> MirrorResult<HttpReply> {
        let (bytes, unread) = (self.paced(bytes), Arc::new(Mutex::new(None)));
        let body = if len > BUFFERED_MAX_BYTES {
            // The request reports a failed read as a broken connection, so `unread` keeps the cause.
            let slot = unread.clone();
            let frames = bytes
                .map_ok(Frame::data)
                .map_err(move |fault| io::Error::other(slot.lock().insert(fault).clone()));
            RequestBody::Streamed(StreamBody::new(frames).boxed_unsync())
        } else {
            let all = Bytes::from(bytes.try_collect::<Vec<_>>().await?.concat());
            if all.len() as u64 != len {
                return Err(MirrorFault::new(
                    FaultKind::Passing,
                    "the source sends another length than it lists",
                ));
            }
            RequestBody::Repeatable(all)
        };
        let reply = server.send_once(request.body(body, len)).await;
        let unread = unread.lock().take();
        unread.map_or(reply, Err)
    }

    /// The parts of the upload, if the source tells them and a target can take them.
    async fn original_parts(&self, count: usize) -> MirrorResult<Option<Vec<SourcePart>>> {
        let KeyPair { job, from, .. } = self.pair;
        let asked = stream::iter(0..count)
            .map(|index| retry(&*job.clock, move || job.source.part(from, self.version, index)));
        let parts: Option<Vec<_>> =
            asked.buffered(PARTS_AT_ONCE).try_collect::<Vec<_>>().await?.into_iter().collect();
        Ok(parts.filter(|all| {
            all.iter().map(|it| it.len).sum::<u64>() == self.version.size
                && all
                    .split_last()
                    .is_some_and(|(_, others)| others.iter().all(|it| it.len >= PART_MIN_BYTES))
        }))
    }

    async fn in_parts(
        &self,
        server: &ServerStore,
        etag: Option<(Vec<u8>, usize)>,
        is_checked: bool,
    ) -> MirrorResult<()> {
        let (KeyPair { job, from, to, .. }, size) = (self.pair, self.version.size);
        let details = job.source.describe(from, self.version).await?;
        let original = self.original_parts(etag.as_ref().map_or(0, |(_, count)| *count)).await?;
        let is_digest = is_checked
            && original.is_some()
            && details.encryption.as_ref().is_none_or(|it| it == "AES256");
        let step = PART_BYTES.max(size.div_ceil(PARTS_MAX));
        let even = (0..size.max(1))
            .step_by(step as usize)
            .map(|start| SourcePart { len: step.min(size - start), checksum: None });
        let mut parts = original.unwrap_or_else(|| even.collect());
        let mut begin =
            self.with_details(self.begin(server, Method::POST), &details).query("uploads", "");
        match details
            .checksum
            .as_ref()
            .filter(|it| self.takes(it) && parts.iter().all(|it| it.checksum.is_some()))
        {
            Some(VersionChecksum { algorithm, is_full_object, .. }) => {
                let kind = if *is_full_object { "FULL_OBJECT" } else { "COMPOSITE" };
                begin = begin
                    .header("x-amz-checksum-algorithm", algorithm.to_ascii_uppercase())
                    .header("x-amz-checksum-type", kind);
            }
            None => parts.iter_mut().for_each(|part| part.checksum = None),
        }
        self.abort_leftovers(server).await;
        let UploadDocument { upload_id, .. } = server.fetch(begin).await?;
        let in_upload =
            |method| self.marked(server.object(method, to).query("uploadId", &upload_id));
        let md5 = etag.filter(|_| is_digest).map(|(md5, _)| md5);
        let outcome = self.send_parts(server, &in_upload, &parts, md5).await;
        if outcome.is_err() {
            drop(
                server
                    .send_once(server.object(Method::DELETE, to).query("uploadId", &upload_id))
                    .await,
            );
        }
        outcome
    }

    /// Aborts the uploads to this key that an interrupted pass has left. A failure only costs their space.
    async fn abort_leftovers(&self, server: &ServerStore) {
        let to = &self.pair.to;
        let request = server
            .client(&to.bucket)
            .bucket(Method::GET)
            .query("uploads", "")
            .query("prefix", &to.key);
        let UploadDocument { upload: all, .. } = server.fetch(request).await.unwrap_or_default();
        for upload in all.iter().filter(|it| it.key == to.key) {
            drop(
                server
                    .send_once(
                        server.object(Method::DELETE, to).query("uploadId", &upload.upload_id),
                    )
                    .await,
            );
        }
    }

    /// `md5` is the digest of the parts' digests that the source's ETag promises.
    async fn send_parts(
        &self,
        server: &ServerStore,
        in_upload: &(dyn Fn(Method) -> S3Request + Sync),
        parts: &[SourcePart],
        md5: Option<Vec<u8>>,
    ) -> MirrorResult<()> {
        let (mut sends, mut start) = (Vec::new(), 0);
        for (number, part) in (1..).zip(parts) {
            let range = start..start + part.len;
            let request = move || {
                with_checksum(
                    in_upload(Method::PUT).query("partNumber", &format!("{number}")),
                    part.checksum.as_ref(),
                )
            };
            sends.push(retry(&*self.pair.job.clock, move || {
                Box::pin(self.send_part(server, request(), range.clone()))
            }));
            start += part.len;
        }
        let replies: Vec<(String, bool)> =
            stream::iter(sends).buffered(PARTS_AT_ONCE).try_collect().await?;
        let digests: Option<Vec<_>> = replies
            .iter()
            .map(|(etag, is_digest)| hex::decode(etag).filter(|_| *is_digest))
            .collect();
        if md5.zip(digests).is_some_and(|(md5, digests)| md5 != Md5State::digest(&digests.concat()))
        {
            return Err(wrong_digest());
        }
        let listed = (1..).zip(parts.iter().zip(&replies)).map(|(number, (part, (etag, _)))| {
            let checksum = part.checksum.iter().map(|it| {
                format!(
                    "<Checksum{0}>{1}</Checksum{0}>",
                    it.algorithm.to_ascii_uppercase(),
                    it.value
                )
            });
            format!(
                "<Part><PartNumber>{number}</PartNumber><ETag>\"{etag}\"</ETag>{}</Part>",
                String::from_iter(checksum)
            )
        });
        let mut complete = self.identified(in_upload(Method::POST));
        if self.id.is_some() {
            complete = complete
                .header("x-minio-replication-actual-object-size", self.version.size.to_string());
        }
        let document = format!(
            "<CompleteMultipartUpload>{}</CompleteMultipartUpload>",
            String::from_iter(listed)
        );
        server.send_once(complete.document(document)).await.map(drop)
    }

    /// Returns the part's ETag, and whether that is its MD5.
    async fn send_part(
        &self,
        server: &ServerStore,
        request: S3Request,
        range: Range<u64>,
    ) -> MirrorResult<(String, bool)> {
        let (len, range) = (range.end - range.start, Some(range).filter(|it| !it.is_empty()));
        let _place = self.place(len).await;
        let bytes = match range {
            Some(range) => {
                self.pair.job.source.read(&self.pair.from, self.version, Some(range)).await?.1
            }
            None => stream::empty().boxed(),
        };
        let headers = self.send(server, request, bytes, len).await?.headers;
        let etag = headers.get("etag").and_then(|it| it.to_str().ok()).unwrap_or_default();
        let is_digest = headers
            .get("x-amz-server-side-encryption")
            .is_none_or(|it| it == "AES256" && server.kind != StoreKind::Minio);
        Ok((etag.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', ""), is_digest))
    }
}
