//! The source of a copy as HeadObject describes it, and the headers that give its properties to the copy.

use front::{ExactRequest, StoredFacts};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use types::Revision;

use crate::pages::buckets::encryption::defaults_to_kms;
use crate::pages::buckets::stored::fingerprint;
use crate::pages::objects::{NamedObject, header_text};
use crate::problem::{Problem, UnlessDenied as _};
use crate::visit::Visit;

const ENCRYPTION: &str = "x-amz-server-side-encryption";
const SSE_S3: &str = "AES256";
/// CopyObject takes these from its request, and never from its source.
const STORAGE: [&str; 5] = [
    ENCRYPTION,
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-bucket-key-enabled",
    "x-amz-storage-class",
    "x-amz-website-redirect-location",
];
/// With the user's metadata, CopyObject keeps these by itself.
const CONTENT: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-tagging",
];

pub(super) struct Original {
    headers: HeaderMap,
    has_sse_s3: bool,
    pub(super) size: u64,
    pub(super) etag: String,
    modified: String,
    pub(super) revision: Revision,
}

impl Original {
    pub(super) async fn read(object: &NamedObject<'_>) -> Result<Self, Problem> {
        let head = object.head_with_tags()?.exact(ExactRequest::Describe);
        let mut reply = Box::pin(head.send()).await.map_err(explain)?.into_parts().0;
        let stored = reply.extensions.remove::<StoredFacts>();
        let stored = stored.ok_or_else(|| Problem::internal("HeadObject gave no revision"))?;
        let mut headers = reply.headers;
        restore_metadata(&mut headers, &stored);
        // Whether a copy names this depends on its target: see `encryption_for`.
        let has_sse_s3 = header_text(&headers, ENCRYPTION) == Some(SSE_S3);
        if has_sse_s3 {
            headers.remove(ENCRYPTION);
        }
        let lacking = || Problem::internal("HeadObject gave no size, ETag or date");
        let text = |name: &str| header_text(&headers, name).map(str::to_owned).ok_or_else(lacking);
        Ok(Self {
            size: text("content-length")?.parse().map_err(Problem::internal)?,
            etag: text("etag")?,
            modified: text("last-modified")?,
            revision: stored.revision,
            headers,
            has_sse_s3,
        })
    }

    /// Empty in a bucket without versions.
    pub(super) fn version(&self) -> &str {
        header_text(&self.headers, "x-amz-version-id").unwrap_or_default()
    }

    /// Changes with the bytes, and with any property that a copy keeps.
    pub(super) fn fingerprint(&self) -> String {
        let Self { etag, modified, .. } = self;
        let mut properties: Vec<_> =
            self.all_headers().iter().map(|header| format!("{header:?}")).collect();
        properties.sort_unstable();
        fingerprint(&format!("{etag} {modified} {} {properties:?}", self.version()))
    }

    /// Whether no tag of `object`, which this describes, is missing here. HeadObject hides tags from a caller who may not read them.
    pub(super) async fn shows_all_tags(&self, object: &NamedObject<'_>) -> Result<bool, Problem> {
        if self.headers.contains_key("x-amz-tagging") {
            return Ok(true);
        }
        let reply = Box::pin(object.call(Method::GET)?.flag("tagging").bytes()).await;
        Ok(reply.unless_denied()?.is_some())
    }

    /// The header that keeps a copy of an SSE-S3 object encrypted in `bucket`. It would bypass a default KMS key, so such a
    /// bucket gets none.
    pub(super) async fn encryption_for(
        &self,
        visit: &Visit,
        bucket: &str,
    ) -> Result<HeaderMap, Problem> {
        let mut headers = HeaderMap::new();
        if !self.has_sse_s3 {
            return Ok(headers);
        }
        let is_named = match Box::pin(defaults_to_kms(visit, bucket)).await.unless_denied()? {
            Some(has_key) => !has_key,
            // While the cluster encrypts by default, every bucket does.
            None => {
                let is_off = visit.config.control.engine.is_encryption_off().await;
                is_off.map_err(|failure| Problem::of_kind(failure.kind(), failure))?
            }
        };
        if is_named {
            headers.insert(ENCRYPTION, HeaderValue::from_static(SSE_S3));
        }
        Ok(headers)
    }

    /// The headers for CopyObject.
    pub(super) fn storage_headers(&self) -> HeaderMap {
        self.headers_where(|name| STORAGE.contains(&name))
    }

    /// The headers for PutObject and CreateMultipartUpload.
    pub(super) fn all_headers(&self) -> HeaderMap {
        self.headers_where(|name| {
            STORAGE.contains(&name) || CONTENT.contains(&name) || name.starts_with("x-amz-meta-")
        })
    }

    fn headers_where(&self, is_kept: impl Fn(&str) -> bool) -> HeaderMap {
        let kept = self.headers.iter().filter(|(name, _)| is_kept(name.as_str()));
        kept.map(|(name, value)| (name.clone(), value.clone())).collect()
    }
}

/// A reply encodes metadata that is not ASCII, which can exceed the limit of a write. Takes the stored form instead, if a
/// header can carry it.
fn restore_metadata(headers: &mut HeaderMap, stored: &StoredFacts) {
    for (name, text) in &stored.metadata {
        if let Some(value) = headers.get_mut(format!("x-amz-meta-{name}"))
            && let Ok(raw) = HeaderValue::from_bytes(text.as_bytes())
        {
            *value = raw;
        }
    }
}

/// The reply to HEAD has no message.
fn explain(problem: Problem) -> Problem {
    let message = match problem.status {
        StatusCode::NOT_FOUND => "It is no longer there.",
        StatusCode::FORBIDDEN => "You may not read it.",
        StatusCode::BAD_REQUEST => {
            "The console cannot read it. An object with its owner's key (SSE-C) needs a client that has the key."
        }
        _ => return problem,
    };
    Problem { message: message.to_owned(), ..problem }
}
