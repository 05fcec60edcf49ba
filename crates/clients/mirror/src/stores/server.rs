//! An S3 server: the connection to it, and its reads.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _};
use http::{HeaderMap, HeaderValue, Method, Response};
use minio_forms::identities::{EXPORT_MAX_BYTES, IdentityExport};
use minio_forms::{ADMIN_PATH, sealed};
use outbound::{CallLimits, HttpReply, OutboundClient, ReplyBody};
use parking_lot::Mutex;
use runtime::Clock;
use s3_client::{BucketClient, Credentials, Observed, S3Error, S3Request, parse_xml, root_element};
use serde::de::IgnoredAny;
use tokio::sync::OnceCell;

use super::hidden::HiddenDetails;
use super::listing::{self, ListingKind};
use super::{
    ByteStream, KeyAddress, ListedEntry, ListedVersion, NULL_ID, ObjectStore, ServerPlace,
    SourcePart, StoreKind, StoreSide,
};
use crate::details::VersionDetails;
use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};

const DEFAULT_REGION: &str = "us-east-1";
const HEALTH_LIMITS: CallLimits =
    CallLimits { deadline: Duration::from_secs(20), reply_max_bytes: 1 << 20 };
/// The codes with which a server refuses every request of a key.
const INVALID_KEY: [&str; 6] = [
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidToken",
    "InvalidTokenId",
    "RequestTimeTooSkewed",
    "TokenRefreshRequired",
];

pub(crate) struct ServerStore {
    pub(crate) kind: StoreKind,
    pub(crate) side: StoreSide,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) credentials: Credentials,
    pub(super) origin: String,
    /// The random name of an Undercroft's process.
    pub(super) process_id: Option<HeaderValue>,
    pub(super) is_seaweed: bool,
    has_health_routes: bool,
    outbound: OutboundClient,
    root: BucketClient,
    clients: Mutex<HashMap<String, BucketClient>>,
    facts: Mutex<HashMap<Arc<str>, BucketFacts>>,
    trouble: Mutex<Option<String>>,
}

/// The facts that are read once in each listing of a bucket, instead of once for each object.
#[derive(Clone, Default)]
pub(super) struct BucketFacts {
    pub(super) listing: ListingKind,
    pub(super) hidden: Arc<OnceCell<HiddenDetails>>,
    encryption: Arc<OnceCell<Observed<Bytes>>>,
}

/// Whether a failure concerns every request, and so says nothing about the thing that was requested.
pub(crate) fn concerns_all(fault: &MirrorFault) -> bool {
    fault.kind == FaultKind::Passing || INVALID_KEY.contains(&fault.code.as_str())
}

fn etag_of(headers: &HeaderMap) -> &str {
    text(headers, "etag").trim_start_matches("W/").trim_matches('"')
}

fn len_of(headers: &HeaderMap) -> Option<u64> {
    text(headers, "content-length").parse().ok()
}

fn changed() -> MirrorFault {
    MirrorFault::new(FaultKind::Gone, "it has changed")
}

/// A `null` version may have been replaced since the listing.
fn require_listed(headers: &HeaderMap, version: &ListedVersion) -> MirrorResult<()> {
    if version.id != NULL_ID || etag_of(headers) == version.etag { Ok(()) } else { Err(changed()) }
}

async fn get_health(
    client: &OutboundClient,
    origin: &str,
    route: &str,
    side: StoreSide,
) -> MirrorResult<HttpReply> {
    let url = format!("{origin}/minio/health/{route}")
        .parse()
        .map_err(|error| MirrorFault::new(FaultKind::Refused, error))?;
    let reply = client.get(&url, HEALTH_LIMITS).await;
    reply.map_err(|error| MirrorFault::of_server(side.name(), error.into()))
}

/// The reply decides the server's kind and guards for the whole run, so a proxy's passing failure must not count.
async fn get_liveness(
    client: &OutboundClient,
    clock: &dyn Clock,
    origin: &str,
    side: StoreSide,
) -> MirrorResult<HttpReply> {
    let attempt = || async {
        // A wrong address fails at once.
        let reply = get_health(client, origin, "live", side)
            .await
            .map_err(|fault| MirrorFault { kind: FaultKind::Refused, ..fault })?;
        match reply.status.as_u16() {
            status @ (408 | 429 | 500 | 502..) => Err(MirrorFault::new(
                FaultKind::Passing,
                format!("{side} is not ready: /minio/health/live answers {status}"),
            )),
            _ => Ok(reply),
        }
    };
    retry(clock, attempt).await
}

fn is_live(reply: &HttpReply) -> bool {
    reply.status.is_success() && reply.body.is_empty()
}

pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

impl ServerStore {
    /// Learns the server's kind and region, and whether it knows the key.
    pub(super) async fn connect(
        place: ServerPlace,
        side: StoreSide,
        client: &OutboundClient,
        clock: &Arc<dyn Clock>,
    ) -> MirrorResult<Self> {
        let ServerPlace { endpoint, path, key, kind, region } = place;
        let credentials = key.credentials.clone();
        let origin = endpoint.origin();
        let live = Box::pin(get_liveness(client, &**clock, &origin, side)).await?;
        let has_health_routes = is_live(&live);
        let kind = match (kind, text(&live.headers, "server")) {
            (Some(kind), _) => kind,
            (_, "Undercroft") => StoreKind::Undercroft,
            (_, name) if name.starts_with("MinIO") => StoreKind::Minio,
            _ if has_health_routes => {
                let flag = if side == StoreSide::Source { "--from-kind" } else { "--to-kind" };
                return Err(MirrorFault::new(
                    FaultKind::Refused,
                    format!("a proxy hides which program {side} is: say it with {flag}"),
                ));
            }
            _ => StoreKind::S3,
        };
        let root = BucketClient::new(
            client.clone(),
            clock.clone(),
            (endpoint, ""),
            key,
            region.as_deref().unwrap_or(DEFAULT_REGION),
        );
        let store = Self {
            kind,
            side,
            clock: clock.clone(),
            credentials,
            origin,
            process_id: live
                .headers
                .get("x-amz-id-2")
                .filter(|_| kind == StoreKind::Undercroft)
                .cloned(),
            is_seaweed: s3_client::folds_keys(&live.headers),
            has_health_routes,
            outbound: client.clone(),
            root,
            clients: Mutex::default(),
            facts: Mutex::default(),
            trouble: Mutex::default(),
        };
        store.try_listing(path.split('/').next().unwrap_or_default()).await?;
        // Some proxies answer 404 until their server is up.
        if !has_health_routes
            && is_live(&Box::pin(get_liveness(client, &**clock, &store.origin, side)).await?)
        {
            let message = format!("{side} was still starting. Nothing was changed: run this again");
            return Err(MirrorFault::new(FaultKind::Refused, message));
        }
        Ok(store)
    }

    async fn try_listing(&self, bucket: &str) -> MirrorResult<()> {
        let request = || match bucket {
            "" => self.root.server(Method::GET, "/"),
            _ => self
                .client(bucket)
                .bucket(Method::GET)
                .query("list-type", "2")
                .query("max-keys", "0"),
        };
        let reply = match self.send(request).await {
            // The bucket may be new, and a key may be allowed to list only a prefix.
            Err(fault)
                if fault.is_gone() || (!bucket.is_empty() && fault.code == "AccessDenied") =>
            {
                return Ok(());
            }
            reply => reply?,
        };
        match (bucket.is_empty(), root_element(&reply.body).as_deref()) {
            (true, Some("ListBucketResult")) => Err(MirrorFault::new(
                FaultKind::Refused,
                format!(
                    "the host of {} stands for one bucket: write https://HOST/BUCKET, not https://BUCKET.HOST",
                    self.side
                ),
            )),
            (_, Some(root)) if root.starts_with("List") => Ok(()),
            _ => Err(self.fault(S3Error::Malformed)),
        }
    }

    /// Whether a request for `key` would reach another key: SeaweedFS takes `a//b`, `a\b` and `c/../a/b` for `a/b`.
    pub(crate) fn confuses(&self, key: &str) -> bool {
        self.is_seaweed && s3_client::is_foldable(key)
    }

    pub(super) fn bucket_facts(&self, bucket: &Arc<str>) -> BucketFacts {
        self.facts.lock().entry(bucket.clone()).or_default().clone()
    }

    /// Forgets the facts of the former listing, so that a watch follows changed rights and settings.
    pub(super) fn begin_listing(&self, bucket: &Arc<str>, listing: ListingKind) {
        self.facts.lock().insert(bucket.clone(), BucketFacts { listing, ..BucketFacts::default() });
    }

    /// Whether the bucket is known to store a write unencrypted unless the write names an encryption.
    pub(crate) async fn lacks_default_encryption(&self, bucket: &Arc<str>) -> MirrorResult<bool> {
        let known = self.bucket_facts(bucket).encryption;
        let setting = known.get_or_try_init(|| self.setting(bucket, "encryption")).await?;
        Ok(*setting == Observed::Absent)
    }

    pub(crate) fn fault(&self, error: S3Error) -> MirrorFault {
        let is_unsupported = error.is_unsupported();
        let mut fault = MirrorFault::of_server(self.side.name(), error);
        if is_unsupported {
            fault.kind = FaultKind::Unbuilt;
        }
        if fault.kind == FaultKind::Passing {
            *self.trouble.lock() = Some(fault.message.clone());
        }
        fault
    }

    pub(crate) fn client(&self, bucket: &str) -> BucketClient {
        self.clients
            .lock()
            .entry(bucket.to_owned())
            .or_insert_with(|| self.root.sibling(bucket, None))
            .clone()
    }

    pub(crate) fn object(&self, method: Method, at: &KeyAddress) -> S3Request {
        self.client(&at.bucket).object(method, &at.key)
    }

    /// A read of a version that this server has listed.
    pub(super) fn listed(
        &self,
        method: Method,
        at: &KeyAddress,
        version: &ListedVersion,
    ) -> S3Request {
        let request = self.object(method, at);
        if version.is_read_by_key { request } else { request.query("versionId", &version.id) }
    }

    /// A write to one version. In a plain S3 that is the current one, and the server may refuse the id `null`.
    pub(crate) fn version(&self, method: Method, at: &KeyAddress, id: &str) -> S3Request {
        let request = self.object(method, at);
        if id == NULL_ID && self.kind == StoreKind::S3 {
            request
        } else {
            request.query("versionId", id)
        }
    }

    pub(crate) fn admin(&self, method: Method, route: &str) -> S3Request {
        self.root.server(method, &format!("{ADMIN_PATH}{route}"))
    }

    /// Sends a request that can be repeated.
    pub(crate) async fn send(&self, request: impl Fn() -> S3Request) -> MirrorResult<HttpReply> {
        retry(&*self.clock, || self.send_once(request())).await
    }

    pub(crate) async fn send_once(&self, request: S3Request) -> MirrorResult<HttpReply> {
        Box::pin(request.send()).await.map_err(|error| self.fault(error))
    }

    /// MinIO's deployment id; `None` if this key may not read it.
    async fn deployment(&self) -> MirrorResult<Option<String>> {
        let reply = match self.send_once(self.admin(Method::GET, "info")).await {
            Ok(reply) => reply,
            Err(fault) if fault.kind == FaultKind::Passing => return Err(fault),
            Err(_) => return Ok(None),
        };
        let info: serde_json::Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        Ok(info.get("deploymentID").and_then(serde_json::Value::as_str).map(str::to_owned))
    }

    fn read_fault(&self, error: S3Error) -> MirrorFault {
        let message = error.to_string().to_lowercase();
        let wants_key = ["encrypt", "customer"].iter().any(|word| message.contains(word));
        match error.status() {
            Some(400) if wants_key && !error.code().starts_with("KMS") => MirrorFault::new(
                FaultKind::Impossible,
                "it is encrypted with its owner's key (SSE-C): its owner must copy it",
            ),
            // The key's version is a delete marker now.
            Some(405) => changed(),
            _ => self.fault(error),
        }
    }

    async fn get(&self, request: S3Request) -> MirrorResult<Response<ReplyBody>> {
        let reply = request.header("x-amz-checksum-mode", "ENABLED").open().await;
        reply.map_err(|error| self.read_fault(error))
    }

    /// The refusal of a HEAD has no body, so a GET of one byte fetches the cause of a 400.
    async fn head(&self, request: impl Fn(Method) -> S3Request) -> Result<HeaderMap, S3Error> {
        match request(Method::HEAD).header("x-amz-checksum-mode", "ENABLED").send().await {
            Err(error) if error.status() == Some(400) => {
                let told = request(Method::GET).header("range", "bytes=0-0").open().await.err();
                Err(told.filter(|it| it.status() != Some(416)).unwrap_or(error))
            }
            reply => reply.map(|it| it.headers),
        }
    }

    async fn headers(&self, at: &KeyAddress, version: &ListedVersion) -> MirrorResult<HeaderMap> {
        let headers = self.head(|method| self.listed(method, at, version)).await;
        headers.map_err(|error| self.read_fault(error))
    }

    pub(super) async fn served_etag(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
    ) -> MirrorResult<String> {
        let headers = self.headers(at, version).await?;
        let is_listed = len_of(&headers) == Some(version.size);
        is_listed.then(|| etag_of(&headers).to_owned()).ok_or_else(changed)
    }

    fn setting_in(&self, body: Bytes) -> Observed<Bytes> {
        let is_whole = || {
            serde_json::from_slice::<IgnoredAny>(&body).is_ok()
                || parse_xml::<IgnoredAny>(&body).is_ok()
        };
        match root_element(&body).as_deref() {
            // A server may list the bucket when it does not know the parameter.
            Some("ListBucketResult") => Observed::Absent,
            None if body.is_empty() => Observed::Absent,
            root if root != Some("html") && is_whole() => Observed::Present(body),
            _ => Observed::Unknown(format!("{} sends no readable document", self.side)),
        }
    }

    async fn look_for(&self, at: &KeyAddress, id: Option<&str>) -> MirrorResult<Option<()>> {
        if self.side == StoreSide::Target && self.confuses(&at.key) {
            return Ok(None);
        }
        let has_versions = self.bucket_facts(&at.bucket).listing == ListingKind::Versions;
        let id = match id {
            // A server without versions may ignore an id, and answer for the current object.
            Some(NULL_ID) if !has_versions => None,
            Some(_) if !has_versions && self.kind == StoreKind::S3 => return Ok(None),
            other => other,
        };
        let request = |method| match id {
            Some(id) => self.object(method, at).query("versionId", id),
            None => self.object(method, at),
        };
        let Err(error) = self.head(request).await else { return Ok(Some(())) };
        let is_foreign_id = id.is_some_and(|id| id != NULL_ID)
            && error.to_string().to_lowercase().contains("version");
        match error.status() {
            Some(404) => Ok(None),
            Some(400) if is_foreign_id => Ok(None),
            // It is a delete marker.
            Some(405) if id.is_some() => Ok(Some(())),
            _ => Err(self.fault(error)),
        }
    }
}

#[async_trait::async_trait]
impl ObjectStore for ServerStore {
    fn kind(&self) -> StoreKind {
        self.kind
    }

    fn take_trouble(&self) -> Option<String> {
        self.trouble.lock().take()
    }

    async fn buckets(&self) -> MirrorResult<Vec<String>> {
        self.root.list_buckets().await.map_err(|error| self.fault(error))
    }

    fn as_server(&self) -> Option<&ServerStore> {
        Some(self)
    }

    /// MinIO omits the keys of a weak erasure set from its listings, without an error. Other servers fail the listing.
    async fn health(&self) -> MirrorResult<()> {
        if !self.has_health_routes {
            return Ok(());
        }
        // MinIO's quorum for reads may lack the drives that took a write.
        let route = if self.kind == StoreKind::Undercroft { "cluster/read" } else { "cluster" };
        let request = || get_health(&self.outbound, &self.origin, route, self.side);
        let status = retry(&*self.clock, request).await?.status;
        if status.is_success() {
            return Ok(());
        }
        let message = format!(
            "{} is not healthy (/minio/health/{route} answers {}), so its listings may lack objects: bring its drives back",
            self.side,
            status.as_u16()
        );
        Err(MirrorFault::new(FaultKind::Refused, message))
    }

    async fn holds(&self, at: &KeyAddress, id: Option<&str>) -> Observed<()> {
        retry(&*self.clock, || self.look_for(at, id)).await.map_err(|fault| fault.message).into()
    }

    async fn require(&self, at: &KeyAddress) -> MirrorResult<()> {
        let request = || {
            self.client(&at.bucket)
                .bucket(Method::GET)
                .query("list-type", "2")
                // For no keys, MinIO does not look for the bucket.
                .query("max-keys", "1")
        };
        self.send(|| request().query("prefix", &at.key)).await.map(drop)
    }

    fn list(self: Arc<Self>, from: KeyAddress) -> BoxStream<'static, MirrorResult<ListedEntry>> {
        listing::entries(self, from)
    }

    async fn describe(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
    ) -> MirrorResult<VersionDetails> {
        let headers = self.headers(at, version).await?;
        require_listed(&headers, version)?;
        self.details(at, version, &headers).await
    }

    async fn read(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
        range: Option<Range<u64>>,
    ) -> MirrorResult<(VersionDetails, ByteStream)> {
        let len = range.as_ref().map_or(version.size, |it| it.end - it.start);
        let request = || {
            let request = self.listed(Method::GET, at, version);
            match &range {
                Some(it) => request.header("range", format!("bytes={}-{}", it.start, it.end - 1)),
                None => request,
            }
        };
        let mut reply = self.get(request()).await?;
        if len_of(reply.headers()) != Some(len) {
            // GCS unpacks a gzip object unless the client accepts gzip. A proxy may pack any object if it does.
            let stored = self.get(request().header("accept-encoding", "gzip")).await?;
            if len_of(stored.headers()) == Some(len) {
                reply = stored;
            }
        }
        let (head, body) = reply.into_parts();
        require_listed(&head.headers, version)?;
        if len_of(&head.headers).is_some_and(|it| it != len) {
            return Err(MirrorFault::new(
                FaultKind::Refused,
                format!("{} sends another length than it lists", self.side),
            ));
        }
        let details = if range.is_none() {
            self.details(at, version, &head.headers).await?
        } else {
            VersionDetails::default()
        };
        let side = self.side.name();
        let bytes = stream::try_unfold(body, move |mut body| async move {
            let piece = body
                .next_chunk()
                .await
                .map_err(|error| MirrorFault::of_server(side, error.into()))?;
            Ok(piece.map(|piece| (piece, body)))
        });
        Ok((details, bytes.boxed()))
    }

    async fn part(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
        index: usize,
    ) -> MirrorResult<Option<SourcePart>> {
        let request =
            self.listed(Method::HEAD, at, version).query("partNumber", &(index + 1).to_string());
        let headers = match self.send_once(request.header("x-amz-checksum-mode", "ENABLED")).await {
            Ok(reply) => reply.headers,
            Err(fault) if fault.kind == FaultKind::Passing => return Err(fault),
            Err(_) => return Ok(None),
        };
        let checksum = VersionDetails::of_reply(&headers).checksum;
        Ok(len_of(&headers).map(|len| SourcePart { len, checksum }))
    }

    async fn setting(&self, bucket: &str, name: &'static str) -> MirrorResult<Observed<Bytes>> {
        let request = match name {
            "quota" if !self.kind.takes_versions() => return Ok(Observed::Absent),
            "quota" => self.admin(Method::GET, "get-bucket-quota").query("bucket", bucket),
            _ => self.client(bucket).bucket(Method::GET).query(name, ""),
        };
        let fault = match self.send_once(request).await {
            Ok(reply) => return Ok(self.setting_in(reply.body)),
            Err(fault) if concerns_all(&fault) => return Err(fault),
            Err(fault) => fault,
        };
        let is_absent = match fault.code.as_str() {
            "NoSuchBucket" => self.side == StoreSide::Target,
            "MethodNotAllowed" => true,
            // Garage answers so for these two.
            "" if fault.is_gone() && self.kind == StoreKind::S3 => {
                matches!(name, "cors" | "lifecycle")
            }
            // Any other 404 without a code may be that of a proxy.
            code => fault.kind == FaultKind::Unbuilt || (fault.is_gone() && !code.is_empty()),
        };
        Ok(if is_absent { Observed::Absent } else { Observed::Unknown(fault.message) })
    }

    async fn identities(&self) -> MirrorResult<Option<(IdentityExport, Option<Credentials>)>> {
        let reply = Box::pin(self.admin(Method::GET, "export-iam").open())
            .await
            .map_err(|error| self.fault(error))?;
        let bytes = reply
            .into_body()
            .read_all(EXPORT_MAX_BYTES)
            .await
            .map_err(|error| self.fault(error.into()))?;
        let mut export = IdentityExport::from_zip(&bytes)
            .map_err(|error| MirrorFault::new(FaultKind::Impossible, error))?;
        export.origin.deployment = self.deployment().await?;
        let Credentials { access_key_id: id, session_token, .. } = &self.credentials;
        let is_root = !export.users.contains_key(id)
            && !export.svcaccts.contains_key(id)
            && session_token.is_none();
        Ok(Some((export, is_root.then(|| self.credentials.clone()))))
    }

    async fn own_identities(&self) -> MirrorResult<Vec<u8>> {
        let request = self.admin(Method::GET, "export-identities");
        let reply = Box::pin(request.open()).await.map_err(|error| self.fault(error))?;
        let body = reply.into_body().read_all(EXPORT_MAX_BYTES).await;
        let body = body.map_err(|error| self.fault(error.into()))?;
        let secret = &self.credentials.secret_access_key;
        let plain = runtime::off_the_runtime(|| sealed::open(secret, &body));
        plain.ok_or_else(|| self.fault(S3Error::Malformed))
    }
}
