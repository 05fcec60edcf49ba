//! Builds, signs and sends one request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use aws_sigv4::http_request::SignableBody;
use aws_smithy_runtime_api::client::identity::Identity;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use md5_lanes::Md5State;
use outbound::{HttpReply, ReplyBody, RequestBody};
use serde::de::DeserializeOwned;
use xml::Element;

use crate::route::{BucketRoute, RequestPath};
use crate::sign::{self, SigningScope, SpaceFolding};
use crate::{BucketClient, S3Error, parse_document, root_element};

/// A call fails when no byte moves for this long.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// A page of 1,000 versions with the longest keys fits.
const REPLY_MAX_BYTES: usize = 4 << 20;
/// One correction each of the region, the host name and the folding.
pub(crate) const CORRECTIONS_MAX: u32 = 3;

/// A request in the making.
#[must_use]
pub struct S3Request {
    pub(crate) client: BucketClient,
    method: Method,
    path: RequestPath,
    query: BTreeMap<&'static str, String>,
    pub(crate) headers: BTreeMap<String, Vec<u8>>,
    payload: SignableBody<'static>,
    body: RequestBody,
}

impl S3Request {
    pub(crate) fn new(client: BucketClient, method: Method, path: RequestPath) -> Self {
        Self {
            client,
            method,
            path,
            query: BTreeMap::new(),
            headers: BTreeMap::new(),
            payload: SignableBody::empty(),
            body: RequestBody::Repeatable(Bytes::new()),
        }
    }

    /// Adds a parameter. That of a sub-resource has an empty value.
    pub fn query(mut self, name: &'static str, value: &str) -> Self {
        self.query.insert(name, sign::encode(value, false));
        self
    }

    /// Sets a header, whose name is in lower case.
    pub fn header(self, name: &str, value: impl Into<String>) -> Self {
        self.raw_header(name, value.into().into_bytes())
    }

    /// Sets a header that may have any bytes. The signature covers only UTF-8, which `x-amz-` headers therefore need.
    pub fn raw_header(mut self, name: &str, value: Vec<u8>) -> Self {
        self.headers.insert(name.to_owned(), value);
        self
    }

    /// Sends a document that the signature covers.
    pub fn document(self, bytes: impl Into<Bytes>) -> Self {
        let bytes = bytes.into();
        Self {
            payload: SignableBody::Precomputed(sign::hex(digest(&SHA256, &bytes))),
            body: RequestBody::Repeatable(bytes),
            ..self
        }
    }

    /// [`Self::document`] with `Content-MD5`, which the settings of buckets need.
    pub fn checked_document(self, bytes: impl Into<Bytes>) -> Self {
        let bytes = bytes.into();
        self.content_md5(Md5State::digest(&bytes)).document(bytes)
    }

    pub(crate) fn content_md5(self, md5: [u8; 16]) -> Self {
        self.header("content-md5", BASE64_STANDARD.encode(md5))
    }

    /// Sends `len` bytes that the signature does not cover.
    pub fn body(self, body: RequestBody, len: u64) -> Self {
        let request = self.header("content-length", len.to_string());
        Self { payload: SignableBody::UnsignedPayload, body, ..request }
    }

    /// Returns a reply of status 2xx.
    ///
    /// # Errors
    /// [`S3Error`], also for an error document in a reply of status 200.
    #[runtime::boxed]
    pub async fn send(self) -> Result<HttpReply, S3Error> {
        read_whole(self.exchange(&[]).await?).await
    }

    /// As [`Self::send`], but also returns a reply of status 404 or 405, whose headers may describe a delete marker.
    ///
    /// # Errors
    /// [`S3Error`].
    #[runtime::boxed]
    pub async fn answer(self) -> Result<HttpReply, S3Error> {
        read_whole(self.exchange(&[404, 405]).await?).await
    }

    /// Returns a reply of status 2xx, whose body is yet to be read.
    ///
    /// # Errors
    /// [`S3Error`].
    #[runtime::boxed]
    pub async fn open(self) -> Result<Response<ReplyBody>, S3Error> {
        self.exchange(&[]).await
    }

    /// Returns the reply's document, which must have this root.
    ///
    /// # Errors
    /// [`S3Error`].
    pub async fn fetch<T: DeserializeOwned>(self, root: &str) -> Result<T, S3Error> {
        parse_document(&self.send().await?.body, root)
    }

    /// Returns the tags of the version that this GET names.
    ///
    /// # Errors
    /// [`S3Error`].
    #[runtime::boxed]
    pub async fn tags(self) -> Result<BTreeMap<String, String>, S3Error> {
        let document = self.query("tagging", "").element("Tagging").await?;
        let tags = document.all("TagSet").flat_map(|set| set.all("Tag"));
        Ok(tags.map(|tag| (tag.at("Key").to_owned(), tag.at("Value").to_owned())).collect())
    }

    /// Sends this POST as CreateMultipartUpload, and returns the upload's id.
    ///
    /// # Errors
    /// [`S3Error`].
    #[runtime::boxed]
    pub async fn begin_upload(self) -> Result<String, S3Error> {
        let result = self.query("uploads", "").element("InitiateMultipartUploadResult").await?;
        match result.at("UploadId") {
            "" => Err(S3Error::Malformed),
            id => Ok(id.to_owned()),
        }
    }

    /// The URL with which anyone can make this request during `term`. Contacts no server. `None` without a key.
    pub fn presigned_url(self, term: Duration) -> Option<String> {
        let route = self.client.route();
        let head = self.head(&route)?;
        self.scope(&route, self.client.0.identity.as_ref()?).presign(&head, term)
    }

    pub(crate) async fn element(self, root: &str) -> Result<Element, S3Error> {
        Element::parse(&self.send().await?.body, root).map_err(|_| S3Error::Malformed)
    }

    /// Resends the request if a refusal has corrected the route. The caller must resend a streamed body.
    async fn exchange(mut self, accepted: &[u16]) -> Result<Response<ReplyBody>, S3Error> {
        let mut route = self.client.route();
        let mut corrections = 0;
        let identity = match &self.client.0.renewal {
            Some(renewal) => renewal.current().await.into_identity(),
            None => self.client.0.identity.clone(),
        };
        loop {
            let head = self.signed_head(&route, identity.as_ref()).ok_or(S3Error::Unsendable)?;
            let body = match &mut self.body {
                RequestBody::Repeatable(bytes) => RequestBody::Repeatable(bytes.clone()),
                RequestBody::Streamed(stream) => RequestBody::Streamed(std::mem::take(stream)),
            };
            let reply = self.client.0.outbound.send(head.map(|()| body), SILENCE_MAX).await?;
            if reply.status().is_success() || accepted.contains(&reply.status().as_u16()) {
                return Ok(reply);
            }
            let (head, body) = reply.into_parts();
            let body = body.read_all(REPLY_MAX_BYTES).await?;
            let error = S3Error::of_reply(head.status, &head.headers, &body);
            let Some(corrected) = self.corrected(&route, &error) else { return Err(error) };
            route = Arc::new(corrected);
            *self.client.0.route.lock() = route.clone();
            corrections += 1;
            // These statuses prove that the request had no effect.
            let may_resend = matches!(head.status.as_u16(), 301 | 307 | 400 | 403)
                && matches!(self.body, RequestBody::Repeatable(_));
            if !may_resend || corrections > CORRECTIONS_MAX {
                return Err(error);
            }
        }
    }

    fn corrected(&self, used: &BucketRoute, error: &S3Error) -> Option<BucketRoute> {
        let mut route = used.clone();
        match error {
            _ if error.wants_virtual_host() && used.can_host(&self.client.0.bucket) => {
                route.is_virtual_hosted = true;
            }
            S3Error::Refused { region: Some(region), status, .. }
                if *region != used.region || status.is_redirection() =>
            {
                route.move_to(region);
            }
            _ if error.mentions("signature")
                && self.headers.values().any(|value| SpaceFolding::matters_for(value)) =>
            {
                route.folding = used.folding.other();
            }
            _ => {}
        }
        (route != *used).then_some(route)
    }

    /// A client without a key has no `identity`.
    fn signed_head(&self, route: &BucketRoute, identity: Option<&Identity>) -> Option<Request<()>> {
        let mut head = self.head(route)?;
        if let Some(identity) = identity {
            self.scope(route, identity).sign(&mut head, self.payload.clone())?;
        }
        Some(head)
    }

    fn scope<'a>(&self, route: &'a BucketRoute, identity: &'a Identity) -> SigningScope<'a> {
        let now = self.client.0.clock.now();
        SigningScope { identity, region: &route.region, folding: route.folding, now }
    }

    fn head(&self, route: &BucketRoute) -> Option<Request<()>> {
        let (endpoint, path) = route.address(&self.client.0.bucket, &self.path);
        let mut uri = endpoint.origin() + path.as_str();
        for (index, (name, value)) in self.query.iter().enumerate() {
            uri.extend([if index == 0 { "?" } else { "&" }, *name, "=", value.as_str()]);
        }
        let usual_port = if endpoint.is_tls { ":443" } else { ":80" };
        let authority = endpoint.to_string();
        let host = authority.strip_suffix(usual_port).unwrap_or(&authority);
        let mut head = Request::builder().method(self.method.clone()).uri(uri).header("host", host);
        for (name, value) in &self.headers {
            head = head.header(name.as_str(), value.as_slice());
        }
        head.body(()).ok()
    }
}

async fn read_whole(reply: Response<ReplyBody>) -> Result<HttpReply, S3Error> {
    let (head, body) = reply.into_parts();
    let body = body.read_all(REPLY_MAX_BYTES).await?;
    // A slow operation sends its status first, and may fail afterwards.
    if head.status.is_success() && root_element(&body).as_deref() == Some("Error") {
        return Err(S3Error::of_reply(StatusCode::SERVICE_UNAVAILABLE, &head.headers, &body));
    }
    Ok(HttpReply { status: head.status, headers: head.headers, body })
}

#[cfg(test)]
mod tests {
    use outbound::{Endpoint, OutboundClient, ProxyRules, TrustedRoots};

    use super::*;
    use crate::{Credentials, DEFAULT_REGION};

    #[test]
    fn only_a_refusal_of_the_path_teaches_the_virtual_host() {
        let clock = runtime::Runtime::real().clock;
        let tls = TrustedRoots::empty().into_client().unwrap();
        let outbound = OutboundClient::unguarded(tls, ProxyRules::default(), clock.clone());
        let place = (Endpoint::parse("s3.test", 443, true).unwrap(), "bucket");
        let key = Credentials {
            access_key_id: "id".to_owned(),
            secret_access_key: "secret".to_owned(),
            session_token: None,
        };
        let client = BucketClient::new(outbound, clock, place, key, DEFAULT_REGION);
        let request = client.object(Method::GET, "k");
        for (code, host) in
            [("SecondLevelDomainForbidden", Some("bucket.s3.test")), ("AccessDenied", None)]
        {
            let body = format!("<Error><Code>{code}</Code></Error>");
            let error =
                S3Error::of_reply(StatusCode::FORBIDDEN, &Default::default(), body.as_bytes());
            let route = request.corrected(&client.route(), &error);
            let path = RequestPath::InBucket("/k".to_owned());
            assert_eq!(route.map(|it| it.address("bucket", &path).0.host).as_deref(), host);
        }
    }
}
