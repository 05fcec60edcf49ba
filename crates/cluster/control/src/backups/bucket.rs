//! Lists and reads the backups in a bucket of any S3 server.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use aws_keys::{FoundKey, KeySearch, UNASKED_SOURCES};
use bytes::Bytes;
use http::{Method, StatusCode};
use outbound::{Endpoint, OutboundClient, ReplyBody, TargetUrl};
use runtime::{Backoff, Clock};
use s3_client::{BucketClient, DEFAULT_REGION, KeyListing, S3Error, VersionQuery};
use types::percent;

use super::name::BackupName;

/// The attempts at a server that has not worked yet, and at a body that brings no byte.
const ATTEMPTS: u32 = 4;
/// The time for one request to a server that has worked, or only throttles. A failed transfer begins again from its
/// first byte, so an outage of minutes is worth the wait.
const PATIENCE: Duration = Duration::from_secs(10 * 60);
const PAUSES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(15));
/// The longest pause that a server may ask for.
const ASKED_PAUSE_MAX: Duration = Duration::from_secs(60);
/// A folder with more names than this is not one that a schedule has filled.
const LISTED_MAX: usize = 100_000;

/// `https://HOST[:PORT]/BUCKET[/PATH]`, or `http://`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupUrl {
    endpoint: Endpoint,
    bucket: String,
    /// Decoded, and without a slash at either end.
    path: String,
}

/// The text is no [`BackupUrl`]. The message quotes nothing, because the text may hold a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected https://HOST[:PORT]/BUCKET[/PREFIX], without a key or a query")]
pub struct MalformedBackupUrl;

/// A folder or an object on an S3 server, with the key to reach it.
#[derive(Clone)]
pub struct BackupBucket {
    pub(super) url: BackupUrl,
    pub(super) client: BucketClient,
    clock: Arc<dyn Clock>,
    /// Until a request has succeeded, a failure is more likely a wrong address than an outage.
    has_worked: Arc<AtomicBool>,
}

/// Reads one object, and resumes after a broken connection.
pub(super) struct ObjectReader<'a> {
    bucket: &'a BackupBucket,
    key: String,
    body: ReplyBody,
    offset: u64,
    pub(super) len_bytes: Option<u64>,
}

impl FromStr for BackupUrl {
    type Err = MalformedBackupUrl;

    fn from_str(text: &str) -> Result<Self, MalformedBackupUrl> {
        let url: TargetUrl = text.trim().parse().map_err(|_| MalformedBackupUrl)?;
        let path = percent::decode(url.path()).ok_or(MalformedBackupUrl)?;
        let path = path.trim_matches('/');
        let (bucket, path) = path.split_once('/').unwrap_or((path, ""));
        if bucket.is_empty() || text.contains(['?', '#']) {
            return Err(MalformedBackupUrl);
        }
        let endpoint = url.endpoint().clone();
        Ok(Self { endpoint, bucket: bucket.to_owned(), path: path.to_owned() })
    }
}

impl fmt::Display for BackupUrl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = s3_client::sign::encode(&self.path, true);
        let slash = if path.is_empty() { "" } else { "/" };
        write!(out, "{}/{}{slash}{path}", self.endpoint.origin(), self.bucket)
    }
}

impl BackupUrl {
    /// The server.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The key, if the URL names an object.
    pub(super) fn path(&self) -> &str {
        &self.path
    }

    /// The key of the object `name` in this folder.
    pub(super) fn key_of(&self, name: &str) -> String {
        if self.path.is_empty() { name.to_owned() } else { format!("{}/{name}", self.path) }
    }
}

/// The key that the AWS CLI would use for a bucket of backups. `outbound` has no guard.
///
/// # Errors
/// When there is none, or its source fails.
#[runtime::boxed]
pub async fn key_of_aws(
    outbound: OutboundClient,
    clock: Arc<dyn Clock>,
) -> anyhow::Result<FoundKey> {
    KeySearch { outbound, clock }.find(None).await?.with_context(|| {
        format!(
            "there is no key for the bucket of backups: give --backup-key-file, or set AWS_ACCESS_KEY_ID and \
             AWS_SECRET_ACCESS_KEY; {UNASKED_SOURCES}"
        )
    })
}

impl BackupBucket {
    /// Contacts no server.
    pub fn new(
        url: BackupUrl,
        key: FoundKey,
        outbound: OutboundClient,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let region = key.region.as_deref().unwrap_or(DEFAULT_REGION);
        let place = (url.endpoint.clone(), url.bucket.as_str());
        let client = BucketClient::new(outbound, clock.clone(), place, key.key, region);
        Self { url, client, clock, has_worked: Arc::default() }
    }

    /// The scheduled backups of all clusters in the folder, in the order of their names.
    pub(super) async fn list(&self) -> anyhow::Result<Vec<BackupName>> {
        let folder = self.url.key_of("");
        let prefix = self.url.key_of("undercroft-");
        let mut listing =
            KeyListing::new(VersionQuery { prefix, is_current: true, ..VersionQuery::default() });
        let mut names = Vec::new();
        let mut listed = 0;
        while let Some(query) = listing.query() {
            let page = self.retried(|| self.client.list_versions(query)).await;
            let keys = listing.accept(page.context("cannot list the bucket")?)?;
            listed += keys.len().max(1);
            anyhow::ensure!(listed <= LISTED_MAX, "the folder has too many objects: use another");
            let in_folder = keys.iter().filter_map(|it| it.key.strip_prefix(&folder));
            names.extend(in_folder.filter_map(BackupName::parse));
        }
        names.sort();
        names.dedup();
        Ok(names)
    }

    pub(super) async fn open(&self, key: &str) -> Result<ObjectReader<'_>, S3Error> {
        let reply = self.retried(|| self.client.object(Method::GET, key).open()).await?;
        let len = reply.headers().get("content-length");
        let len_bytes = len.and_then(|len| len.to_str().ok()?.parse().ok());
        let body = reply.into_body();
        Ok(ObjectReader { bucket: self, key: key.to_owned(), body, offset: 0, len_bytes })
    }

    /// Repeats a request, which must be safe to repeat, while its failure may pass.
    pub(super) async fn retried<T, F>(&self, request: impl Fn() -> F) -> Result<T, S3Error>
    where
        F: Future<Output = Result<T, S3Error>>,
    {
        let ends_at = self.clock.monotonic() + PATIENCE;
        let mut failures = 0;
        loop {
            let error = match request().await {
                Ok(reply) => {
                    self.has_worked.store(true, Ordering::Relaxed);
                    return Ok(reply);
                }
                Err(error) => error,
            };
            failures += 1;
            // MinIO has SlowDownRead and SlowDownWrite.
            let is_throttled = error.code().starts_with("SlowDown") || error.status() == Some(429);
            let is_patient = is_throttled || self.has_worked.load(Ordering::Relaxed);
            let has_time = is_patient && self.clock.monotonic() < ends_at;
            if !error.is_passing() || (failures >= ATTEMPTS && !has_time) {
                return Err(error);
            }
            if failures == ATTEMPTS {
                tracing::warn!(bucket = %self.url, %error, "a request for a backup fails; it is repeated for 10 minutes");
            }
            let asked = error.retry_after().unwrap_or_default().min(ASKED_PAUSE_MAX);
            self.clock.sleep(PAUSES.nth_pause(failures - 1).max(asked)).await;
        }
    }
}

impl ObjectReader<'_> {
    /// The next bytes, or `None` at the end. The checksums of a backup reveal an object that changed in between.
    pub(super) async fn next_piece(&mut self) -> Result<Option<Bytes>, S3Error> {
        let mut failures = 0;
        loop {
            match self.body.next_chunk().await {
                Ok(piece) => {
                    self.offset += piece.as_ref().map_or(0, |piece| piece.len() as u64);
                    return Ok(piece);
                }
                Err(error) if failures + 1 == ATTEMPTS => return Err(error.into()),
                Err(_) => failures += 1,
            }
            let range = format!("bytes={}-", self.offset);
            let client = &self.bucket.client;
            let rest = || client.object(Method::GET, &self.key).header("range", &range).open();
            let reply = self.bucket.retried(rest).await?;
            if reply.status() != StatusCode::PARTIAL_CONTENT {
                return Err(S3Error::Malformed);
            }
            self.body = reply.into_body();
        }
    }
}
