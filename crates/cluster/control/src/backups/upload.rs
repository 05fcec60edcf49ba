//! Uploads a backup whose length is unknown, with one part in memory.
//!
//! The uploader of `s3-client` does not fit: it needs the length, and a source that it can read again.

use std::io;

use anyhow::{Context as _, ensure};
use bytes::{Bytes, BytesMut};
use http::Method;
use kv::transfer::Sink;
use s3_client::{S3Error, S3Request};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::bucket::BackupBucket;
use super::name::{BackupForm, BackupName};

const PART_MIN_BYTES: u64 = 8 << 20;
/// S3's limit.
const PARTS_MAX: usize = 10_000;
/// The parts that the store's size on disk would fill. The other parts are for records that the store compresses.
const PARTS_EXPECTED: u64 = 2000;

/// One object in the making.
pub(super) struct BackupUpload<'a> {
    bucket: &'a BackupBucket,
    key: String,
    /// Some servers demand the same length of all parts but the last.
    part_bytes: usize,
    pending: BytesMut,
    /// `None` until the object has outgrown one part.
    upload_id: Option<String>,
    etags: Vec<String>,
    /// Set once a request may have made the object.
    may_exist: bool,
}

#[derive(Deserialize)]
struct UploadList {
    #[serde(default, rename = "Upload")]
    uploads: Vec<ListedUpload>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedUpload {
    key: String,
    upload_id: String,
}

/// Aborts the uploads of `cluster` that a killed server has left. A failure only costs space, so it stops no backup.
pub(super) async fn abort_leftovers(bucket: &BackupBucket, cluster: &str) {
    let folder = bucket.url.key_of("");
    let prefix = format!("{folder}undercroft-{cluster}-");
    let request = bucket.client.bucket(Method::GET).query("uploads", "").query("prefix", &prefix);
    let listed = match request.fetch::<UploadList>("ListMultipartUploadsResult").await {
        Ok(listed) => listed,
        Err(error) => return tracing::info!(%error, "cannot look for unfinished backups"),
    };
    for ListedUpload { key, upload_id } in listed.uploads {
        let name = key.strip_prefix(&folder).unwrap_or_default();
        // Without an id, a server might delete the object.
        if BackupName::parse_own(name, cluster, BackupForm::Encrypted).is_some()
            && !upload_id.is_empty()
        {
            discard(bucket.client.object(Method::DELETE, &key).query("uploadId", &upload_id)).await;
        }
    }
}

async fn discard(request: S3Request) {
    if let Err(error) = request.answer().await {
        tracing::warn!(%error, "an unfinished backup stays in the bucket");
    }
}

impl<'a> BackupUpload<'a> {
    /// `stored_bytes` is the size of the metadata on disk.
    pub(super) fn new(bucket: &'a BackupBucket, key: String, stored_bytes: u64) -> Self {
        Self {
            bucket,
            key,
            part_bytes: PART_MIN_BYTES.max(stored_bytes / PARTS_EXPECTED) as usize,
            pending: BytesMut::new(),
            upload_id: None,
            etags: Vec::new(),
            may_exist: false,
        }
    }

    /// Sends the rest, and makes the object visible. Only reading it back proves that it exists.
    pub(super) async fn complete(&mut self) -> anyhow::Result<()> {
        let rest = std::mem::take(&mut self.pending).freeze();
        let Some(upload_id) = self.upload_id.clone() else {
            self.may_exist = true;
            let put = || self.request(Method::PUT).checked_document(rest.clone()).send();
            return self.bucket.retried(put).await.map(drop).context("cannot store the backup");
        };
        self.send_part(rest).await?;
        self.may_exist = true;
        let document = Bytes::from(self.completion());
        let complete = || {
            let request = self.request(Method::POST).query("uploadId", &upload_id);
            request.document(document.clone()).fetch::<IgnoredAny>("CompleteMultipartUploadResult")
        };
        match self.bucket.retried(complete).await {
            // A server may answer so after it has completed the upload and its reply was lost.
            Err(error) if error.code() == "NoSuchUpload" => {}
            completed => drop(completed.context("cannot complete the upload")?),
        }
        self.upload_id = None;
        Ok(())
    }

    /// Removes the parts and the object, as far as the server allows.
    pub(super) async fn undo(self) {
        if let Some(upload_id) = &self.upload_id {
            discard(self.request(Method::DELETE).query("uploadId", upload_id)).await;
        }
        if self.may_exist {
            discard(self.request(Method::DELETE)).await;
        }
    }

    fn request(&self, method: Method) -> S3Request {
        self.bucket.client.object(method, &self.key)
    }

    async fn send_part(&mut self, part: Bytes) -> anyhow::Result<()> {
        ensure!(self.etags.len() < PARTS_MAX, "the backup needs more than {PARTS_MAX} parts");
        let upload_id = match self.upload_id.clone() {
            Some(upload_id) => upload_id,
            None => {
                let begun = self.bucket.retried(|| self.request(Method::POST).begin_upload()).await;
                self.upload_id.insert(begun.context("cannot begin an upload")?).clone()
            }
        };
        let number = (self.etags.len() + 1).to_string();
        let put = || async {
            let request = self.request(Method::PUT).query("uploadId", &upload_id);
            let request = request.query("partNumber", &number).checked_document(part.clone());
            let headers = request.send().await?.headers;
            let etag = headers.get("etag").and_then(|etag| etag.to_str().ok());
            etag.map(str::to_owned).ok_or(S3Error::Malformed)
        };
        let etag = self.bucket.retried(put).await.context("cannot store a part of the backup")?;
        self.etags.push(etag);
        Ok(())
    }

    fn completion(&self) -> Vec<u8> {
        let mut document = xml::Writer::new();
        document.open_root("CompleteMultipartUpload");
        for (number, etag) in (1..).zip(&self.etags) {
            document.open("Part");
            document.number("PartNumber", number);
            document.text("ETag", etag);
            document.close("Part");
        }
        document.close("CompleteMultipartUpload");
        document.finish()
    }
}

#[async_trait::async_trait]
impl Sink for BackupUpload<'_> {
    async fn put(&mut self, bytes: Bytes) -> io::Result<()> {
        self.pending.extend_from_slice(&bytes);
        // A byte always stays behind, so the last part is never empty.
        while self.pending.len() > self.part_bytes {
            let part = self.pending.split_to(self.part_bytes).freeze();
            self.send_part(part).await.map_err(|error| io::Error::other(format!("{error:#}")))?;
        }
        Ok(())
    }
}
