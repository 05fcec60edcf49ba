//! An S3 server: the connection to it, and its reads.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _};
use http::{HeaderMap, Method, header};
use minio_forms::ADMIN_PATH;
use minio_forms::identities::{EXPORT_MAX_BYTES, IdentityExport};
use outbound::{HttpReply, OutboundClient};
use parking_lot::Mutex;
use runtime::Clock;
use s3_client::{BucketClient, Credentials, S3Error, S3Request, parse_xml};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{
    ByteStream, KeyAddress, ListedKey, ListedVersion, NULL_ID, ObjectStore, ServerPlace,
    SourcePart, StoreKind, listing,
};
use crate::details::VersionDetails;
use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};

const DEFAULT_REGION: &str = "us-east-1";

pub(crate) struct ServerStore {
    pub(crate) kind: StoreKind,
    /// `the source` or `the target`.
    pub(crate) side: &'static str,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) credentials: Credentials,
    /// The region that it wants signatures for, unless that is the default.
    pub(crate) region: Option<String>,
    root: BucketClient,
    clients: Mutex<HashMap<String, BucketClient>>,
    trouble: Mutex<Option<String>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ElementList {
    buckets: NamedElements,
    tag_set: NamedElements,
    continuation_token: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NamedElements {
    #[serde(rename = "Bucket", alias = "Tag")]
    all: Vec<NamedElement>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct NamedElement {
    #[serde(alias = "Key")]
    name: String,
    value: String,
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

impl ServerStore {
    /// Learns the server's kind and region, and whether it knows the key.
    pub(super) async fn connect(
        place: ServerPlace,
        side: &'static str,
        client: &OutboundClient,
        clock: &Arc<dyn Clock>,
    ) -> MirrorResult<Self> {
        let ServerPlace { endpoint, path, credentials, kind } = place;
        let kind = Self::kind_at(&endpoint, kind, side, client).await?;
        let root = BucketClient::new(
            client.clone(),
            clock.clone(),
            (endpoint, ""),
            credentials.clone(),
            DEFAULT_REGION,
        );
        let mut store = Self {
            kind,
            side,
            clock: clock.clone(),
            credentials,
            region: None,
            root,
            clients: Mutex::default(),
            trouble: Mutex::default(),
        };
        let bucket = path.split('/').next().unwrap_or_default();
        let probe = |root: &BucketClient| match bucket {
            "" => root.server(Method::GET, "/"),
            _ => root
                .sibling(bucket, None)
                .bucket(Method::GET)
                .query("list-type", "2")
                .query("max-keys", "0"),
        };
        if let Err(S3Error::Refused { region: Some(region), .. }) = probe(&store.root).send().await
        {
            (store.root, store.region) = (
                store.root.sibling("", Some(&region)),
                Some(region).filter(|it| it != DEFAULT_REGION),
            );
        }
        let is_listing = |body: &[u8]| body.windows(5).take(256).any(|it| it == b"<List");
        match store.send(|| probe(&store.root)).await {
            Ok(reply) if !is_listing(&reply.body) => Err(store.fault(S3Error::Malformed)),
            // A key may be allowed to list only a prefix.
            Err(fault)
                if !fault.is_gone() && (bucket.is_empty() || fault.code != "AccessDenied") =>
            {
                Err(fault)
            }
            _ => Ok(store),
        }
    }

    /// The program that answers, unless the operator has `named` it. Fails early if none does.
    async fn kind_at(
        endpoint: &outbound::Endpoint,
        named: Option<StoreKind>,
        side: &'static str,
        client: &OutboundClient,
    ) -> MirrorResult<StoreKind> {
        let health = format!("{}/minio/health/live", endpoint.origin())
            .parse()
            .map_err(|error| MirrorFault::new(FaultKind::Refused, error))?;
        let limits = outbound::CallLimits {
            deadline: std::time::Duration::from_secs(20),
            reply_max_bytes: 1 << 20,
        };
        let reply = client
            .get(&health, limits)
            .await
            .map_err(|error| MirrorFault::of_server(side, error.into()))?;
        Ok(match (named, text(&reply.headers, "server")) {
            (Some(kind), _) => kind,
            (_, "Undercroft") => StoreKind::Undercroft,
            (_, name) if name.starts_with("MinIO") => StoreKind::Minio,
            _ if reply.status.is_success() && reply.body.is_empty() => {
                let flag = if side.ends_with("source") { "--from-kind" } else { "--to-kind" };
                return Err(MirrorFault::new(
                    FaultKind::Refused,
                    format!("a proxy hides which program {side} is: say it with {flag}"),
                ));
            }
            _ => StoreKind::S3,
        })
    }

    pub(crate) fn fault(&self, error: S3Error) -> MirrorFault {
        let fault = MirrorFault::of_server(self.side, error);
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

    /// A request to one version. Servers without versions refuse its id, even `null`.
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

    pub(crate) async fn fetch<T: DeserializeOwned>(&self, request: S3Request) -> MirrorResult<T> {
        parse_xml(&self.send_once(request).await?.body).map_err(|error| self.fault(error))
    }

    /// Sends a GET or HEAD, and verifies that the version is still the listed one.
    async fn open(
        &self,
        request: S3Request,
        version: &ListedVersion,
    ) -> MirrorResult<http::Response<outbound::ReplyBody>> {
        let reply = Box::pin(request.header("x-amz-checksum-mode", "ENABLED").open())
            .await
            .map_err(|error| match error.status() {
                // A HEAD has no message.
                Some(400)
                    if error.code().is_empty()
                        || ["encrypt", "customer"]
                            .iter()
                            .any(|word| error.to_string().to_lowercase().contains(word)) =>
                {
                    MirrorFault::new(
                        FaultKind::Impossible,
                        "it is encrypted with its owner's key (SSE-C): its owner must copy it",
                    )
                }
                // The key's version is a delete marker now.
                Some(405) => MirrorFault::new(FaultKind::Gone, "it has changed"),
                _ => self.fault(error),
            })?;
        let is_listed = version.id != NULL_ID
            || text(reply.headers(), "etag").trim_matches('"') == version.etag;
        if is_listed { Ok(reply) } else { Err(MirrorFault::new(FaultKind::Gone, "it has changed")) }
    }

    async fn details(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
        headers: &HeaderMap,
    ) -> MirrorResult<VersionDetails> {
        let details = VersionDetails::of(
            headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())),
        );
        let count: usize = text(headers, "x-amz-tagging-count").parse().unwrap_or(0);
        let tags = match version.details.as_ref().map(|it| &it.tags) {
            Some(listed) if count == 0 || listed.len() == count => listed.clone(),
            None if count == 0 => BTreeMap::new(),
            _ => {
                let document: ElementList = self
                    .fetch(self.version(Method::GET, at, &version.id).query("tagging", ""))
                    .await?;
                document.tag_set.all.into_iter().map(|it| (it.name, it.value)).collect()
            }
        };
        Ok(VersionDetails { tags, ..details })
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
        let (mut names, mut request) = (Vec::new(), self.root.server(Method::GET, "/"));
        loop {
            let page: ElementList = self.fetch(request).await?;
            let is_new = page.buckets.all.first().is_some_and(|it| !names.contains(&it.name));
            names.extend(page.buckets.all.into_iter().map(|it| it.name).filter(|_| is_new));
            if page.continuation_token.is_empty() || !is_new {
                return Ok(names);
            }
            request = self
                .root
                .server(Method::GET, "/")
                .query("continuation-token", &page.continuation_token);
        }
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

    fn list(self: Arc<Self>, from: KeyAddress) -> BoxStream<'static, MirrorResult<ListedKey>> {
        listing::keys(self, from)
    }

    async fn describe(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
    ) -> MirrorResult<VersionDetails> {
        let (head, body) =
            self.open(self.version(Method::HEAD, at, &version.id), version).await?.into_parts();
        drop(body.read_all(0).await);
        self.details(at, version, &head.headers).await
    }

    async fn read(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
        range: Option<Range<u64>>,
    ) -> MirrorResult<(VersionDetails, ByteStream)> {
        let (mut request, mut len) = (self.version(Method::GET, at, &version.id), version.size);
        if let Some(Range { start, end }) = range {
            (request, len) =
                (request.header("range", format!("bytes={start}-{}", end - 1)), end - start);
        }
        let (head, body) = self.open(request, version).await?.into_parts();
        if head.headers.get(header::CONTENT_LENGTH).is_some_and(|it| *it != len.to_string()) {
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
        let side = self.side;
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
        let request = self
            .version(Method::HEAD, at, &version.id)
            .query("partNumber", &(index + 1).to_string());
        let (head, body) = match self.open(request, version).await {
            Ok(reply) => reply.into_parts(),
            Err(fault) if fault.kind == FaultKind::Passing => return Err(fault),
            Err(_) => return Ok(None),
        };
        drop(body.read_all(0).await);
        let checksum = VersionDetails::of(
            head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())),
        )
        .checksum;
        Ok(text(&head.headers, "content-length")
            .parse()
            .ok()
            .map(|len| SourcePart { len, checksum }))
    }

    async fn setting(&self, bucket: &str, name: &'static str) -> MirrorResult<Option<Bytes>> {
        let request = match name {
            "quota" if !self.kind.takes_versions() => return Ok(None),
            "quota" => self.admin(Method::GET, "get-bucket-quota").query("bucket", bucket),
            _ => self.client(bucket).bucket(Method::GET).query(name, ""),
        };
        match self.send_once(request).await {
            // A server may list the bucket when it does not know the parameter.
            Ok(reply) => Ok(Some(reply.body).filter(|it| {
                !it.is_empty() && !it.windows(17).take(256).any(|it| it == b"<ListBucketResult")
            })),
            Err(fault)
                if matches!(fault.kind, FaultKind::Gone | FaultKind::Unbuilt)
                    || fault.code == "MethodNotAllowed" =>
            {
                Ok(None)
            }
            Err(fault) => Err(fault),
        }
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
        let export = IdentityExport::from_zip(&bytes)
            .map_err(|error| MirrorFault::new(FaultKind::Impossible, error))?;
        let Credentials { access_key_id: id, session_token, .. } = &self.credentials;
        let is_root = !export.users.contains_key(id)
            && !export.svcaccts.contains_key(id)
            && session_token.is_none();
        Ok(Some((export, is_root.then(|| self.credentials.clone()))))
    }
}
