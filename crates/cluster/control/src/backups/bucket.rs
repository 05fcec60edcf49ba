//! Lists and reads the backups in a bucket of any S3 server.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http::{Method, StatusCode};
use outbound::{Endpoint, OutboundClient, ReplyBody, TargetUrl};
use runtime::{Backoff, Clock};
use s3_client::{BucketClient, Credentials, DEFAULT_REGION, KeyListing, S3Error, VersionQuery};
use types::percent;

use super::name::BackupName;

/// The attempts at one request. A failed backup begins again from its first byte, so a short outage is worth a wait.
const ATTEMPTS: u32 = 4;
const PAUSES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));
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

/// The key for a bucket of backups.
#[derive(Clone, Debug)]
pub struct BucketKey {
    /// The access key.
    pub credentials: Credentials,
    /// A first guess, which the server's answers correct.
    pub region: Option<String>,
}

/// A folder or an object on an S3 server, with the key to reach it.
#[derive(Clone)]
pub struct BackupBucket {
    pub(super) url: BackupUrl,
    pub(super) client: BucketClient,
    clock: Arc<dyn Clock>,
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

impl BackupBucket {
    /// Contacts no server.
    pub fn new(
        url: BackupUrl,
        key: BucketKey,
        outbound: OutboundClient,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let region = key.region.as_deref().unwrap_or(DEFAULT_REGION);
        let place = (url.endpoint.clone(), url.bucket.as_str());
        let client = BucketClient::new(outbound, clock.clone(), place, key.credentials, region);
        Self { url, client, clock }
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
        for attempt in 0..ATTEMPTS - 1 {
            match request().await {
                Err(error) if error.is_passing() => {}
                done => return done,
            }
            self.clock.sleep(PAUSES.nth_pause(attempt)).await;
        }
        request().await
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
