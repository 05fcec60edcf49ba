//! A checked request on its way to its operation, with its parameters and its body. Not here: its proofs (`permissions.rs`).

use std::sync::Arc;

use front::signature::{VendorHeader, Verified};
use front::{Budget, Idle, Share};
use futures::StreamExt;
use http::{HeaderMap, header};
use objects::{BodyError, ChecksumAlgorithm, ChecksumValue};
use parking_lot::Mutex;
use runtime::Claimant;
use tenancy::policy::KeyValues;
use tenancy::{AclUse, Principal, RequestContext};
use types::{BucketName, ObjectKey, PartNumber, UploadId};
use xml::Element;

use crate::address::{Target, clip};
use crate::body::{RequestBody, Wire};
use crate::condition_keys::SignatureFacts;
use crate::config::S3Config;
use crate::error::{ApiError, ApiResult, Code};
use crate::form::FormUpload;
use crate::headers::{content_md5, is_chunked};
use crate::mapping;
use crate::ops::Operation;
use crate::pages::Place;
use crate::query::Query;
use crate::request_checks::{Admitted, Payload};

/// What all requests share.
pub(crate) struct Shared {
    /// What the face is made of.
    pub(crate) config: S3Config,
    /// Memory for XML documents as text.
    pub(crate) xml_memory: Budget,
    /// The same for CompleteMultipartUpload alone, so that stalled documents of other operations hold up no upload.
    pub(crate) completion_memory: Budget,
    /// Memory for their trees. Apart from the text's, which slow clients may hold for long.
    pub(crate) tree_memory: Budget,
    /// Memory for long replies.
    pub(crate) page_memory: Budget,
    /// Memory for queries and for the unpacking of archives, each of which has a thread.
    pub(crate) scan_memory: Budget,
    /// Bytes that queries take beyond that, for pages of Parquet and for large records.
    pub(crate) query_memory: runtime::FairSemaphore,
}

/// A document of up to this length takes no share of a budget, and so never waits behind long ones. It is smaller than
/// a request's head may be, and admission bounds the number of both.
const SHORT_DOCUMENT_BYTES: usize = 16 << 10;
/// Most elements of a document: more than 10,000 parts with a checksum each have.
const ELEMENTS_MAX: usize = 50_000;
/// What an element takes in memory, its text aside, is at most this for each of its tags.
const TAG_BYTES: usize = 192;
/// The most that one tree may take of [`Shared::tree_memory`], in bytes.
pub(crate) const TREE_MAX_BYTES: usize = 2 * ELEMENTS_MAX * TAG_BYTES + 1024;

/// A body in memory, and its share of that.
pub(crate) struct WholeBody {
    pub(crate) bytes: Vec<u8>,
    _memory: Share,
}

/// A document, and its share of the memory for them.
pub(crate) struct Document {
    root: Element,
    _memory: Share,
}

impl std::ops::Deref for Document {
    type Target = Element;

    fn deref(&self) -> &Element {
        &self.root
    }
}

impl Call {
    /// The party whose share of each budget the request uses.
    pub(crate) fn claimant(&self) -> Claimant {
        self.principal.as_ref().map_or(Claimant::Anonymous, |it| Claimant::Tenant(it.account))
    }

    /// A place for a long reply.
    pub(crate) async fn page_place(&self) -> ApiResult<Place> {
        Place::reserve(&self.shared.page_memory.of(self.claimant())).await
    }

    async fn reserve(&self, memory: &Budget, bytes: usize) -> ApiResult<Share> {
        memory.of(self.claimant()).reserve(bytes).await.map_err(|_| Code::SlowDown.into())
    }

    /// Memory for a body of `len` bytes. It is taken whole, because bodies that each held a part could block each other.
    async fn reserve_text(&self, len: usize) -> ApiResult<Share> {
        if len <= SHORT_DOCUMENT_BYTES {
            return Ok(Share::default());
        }
        let memory = match self.operation {
            Operation::CompleteMultipartUpload => &self.shared.completion_memory,
            _ => &self.shared.xml_memory,
        };
        self.reserve(memory, len).await
    }

    /// The tree of a document with that root. Its size is known before it is built: small elements take far more
    /// memory than their text does.
    async fn tree(&self, document: &[u8], root: &str) -> ApiResult<Document> {
        let _memory = self.reserve(&self.shared.tree_memory, tree_bytes(document)?).await?;
        let root = Element::parse(document, root).map_err(|_| Code::MalformedXml)?;
        Ok(Document { root, _memory })
    }
}

/// Memory that the tree of `document` may take; `MalformedXML` when no document that S3 knows has as many elements.
fn tree_bytes(document: &[u8]) -> ApiResult<usize> {
    let tags = document.iter().filter(|b| **b == b'<').count();
    if tags <= 2 * ELEMENTS_MAX { Ok(tags * TAG_BYTES) } else { Err(Code::MalformedXml.into()) }
}

/// A request without its body. Its signature, if it has one, is verified.
#[derive(Clone)]
pub(crate) struct CallHead {
    /// The operation that it asks for.
    pub(crate) operation: Operation,
    /// The signer; `None` for an anonymous request.
    pub(crate) principal: Option<Principal>,
    /// The kind of its signature.
    pub(crate) signature: Option<SignatureFacts>,
    /// Its client, scheme and time.
    pub(crate) context: RequestContext,
    /// What it is about.
    pub(crate) target: Target,
    /// Its query.
    pub(crate) query: Query,
    /// Its headers.
    pub(crate) headers: HeaderMap,
    /// Set if the request has a record in an access log.
    pub(crate) acl_uses: Option<AclUses>,
}

/// Whether a request has relied on ACLs or set one: in its bucket, and in the source of a copy.
#[derive(Clone, Debug, Default)]
pub(crate) struct AclUses {
    pub(crate) target: AclUse,
    pub(crate) source: AclUse,
}

/// A request for an operation. It dereferences to its head.
pub(crate) struct Call {
    /// What all requests share.
    pub(crate) shared: Arc<Shared>,
    head: Arc<CallHead>,
    /// The condition keys from its document or upload, once the operation has read that.
    pub(crate) late_keys: Option<KeyValues>,
    /// Its body, until an operation takes it. The lock is never waited for: it only lets several borrow a call
    /// whose body only one can read.
    pub(crate) body: Mutex<Option<RequestBody>>,
    /// In place of the body of PostObject: the rest of its form.
    pub(crate) form: Mutex<Option<Box<FormUpload>>>,
    /// Whether the client declared the body's length. Otherwise the body must be empty.
    has_length: bool,
    /// Set only by a client in this process.
    pub(crate) exact: Option<front::ExactRequest>,
}

impl CallHead {
    /// Whether the request is another site's write.
    pub(crate) fn is_replica(&self) -> bool {
        crate::route::is_replica(self.operation, &self.headers)
    }
}

impl std::ops::Deref for Call {
    type Target = CallHead;

    fn deref(&self) -> &CallHead {
        &self.head
    }
}

impl Call {
    /// The call for a checked request whose body arrives on `wire`. `verified` is `None` for an anonymous one.
    pub(crate) fn new(
        shared: Arc<Shared>,
        request: Admitted,
        verified: Option<Verified>,
        wire: Wire,
        acl_uses: Option<AclUses>,
    ) -> Self {
        let Admitted {
            operation,
            target,
            query,
            mut headers,
            credential,
            context,
            payload,
            body_len,
            exact,
            ..
        } = request;
        VendorHeader::remove_unlisted(&mut headers);
        let config = &shared.config;
        let idle = Idle::new(config.runtime.clock.clone(), config.limits.body_idle);
        let payload = if body_len.is_some() { payload } else { Payload::Unsigned };
        let signer = || verified.as_ref()?.chunk_signer(credential.claim()?);
        let body = RequestBody::new(wire, payload, body_len.unwrap_or(0), signer, idle);
        let principal = verified.map(|verified| verified.principal);
        let signature = SignatureFacts::of(&credential);
        let head =
            CallHead { operation, principal, signature, context, target, query, headers, acl_uses };
        Self { has_length: body_len.is_some(), exact, ..Self::assemble(shared, head, Some(body)) }
    }

    /// A call that did not come from the request checks, for [`crate::dispatch::perform`].
    pub(crate) fn assemble(shared: Arc<Shared>, head: CallHead, body: Option<RequestBody>) -> Self {
        let has_length = body.is_some();
        Self {
            shared,
            head: Arc::new(head),
            late_keys: None,
            form: Mutex::new(None),
            body: Mutex::new(body),
            has_length,
            exact: None,
        }
    }

    /// A request without a body that this one causes.
    pub(crate) fn derive(&self, head: CallHead) -> Self {
        Self::assemble(self.shared.clone(), head, None)
    }

    pub(crate) fn head(&self) -> &CallHead {
        &self.head
    }

    /// The same request without a body, for questions after its operation has ended.
    pub(crate) fn without_body(&self) -> Self {
        let (shared, head) = (self.shared.clone(), self.head.clone());
        Self {
            shared,
            head,
            late_keys: None,
            form: Mutex::new(None),
            body: Mutex::new(None),
            has_length: false,
            exact: self.exact,
        }
    }

    /// Records for the access log that the request sets an ACL.
    pub(crate) fn note_new_acl(&self) {
        if let Some(uses) = &self.acl_uses {
            uses.target.mark();
        }
    }

    /// The engine.
    pub(crate) fn engine(&self) -> &objects::Engine {
        &self.shared.config.engine
    }

    /// The services for events and replication.
    pub(crate) fn feeds(&self) -> ApiResult<&crate::FeedServices> {
        self.shared.config.feeds.as_ref().ok_or_else(|| ApiError::unbuilt("events and replication"))
    }

    /// The bucket.
    pub(crate) fn bucket(&self) -> ApiResult<&BucketName> {
        self.target.bucket().ok_or_else(|| Code::InvalidBucketName.into())
    }

    /// The key.
    pub(crate) fn key(&self) -> ApiResult<&ObjectKey> {
        self.target.key().ok_or_else(|| Code::InvalidUri.into())
    }

    /// `?uploadId`.
    pub(crate) fn upload_id(&self) -> ApiResult<UploadId> {
        let text = self.query.get("uploadId").unwrap_or_default();
        text.parse().map_err(|_| ApiError::new(Code::NoSuchUpload).detail("UploadId", clip(text)))
    }

    /// `?partNumber`, if it is there.
    pub(crate) fn part_number(&self) -> ApiResult<Option<PartNumber>> {
        let Some(text) = self.query.get("partNumber") else { return Ok(None) };
        let number = text.parse().ok().and_then(PartNumber::new);
        number.map(Some).ok_or_else(|| {
            ApiError::argument(
                "partNumber",
                clip(text),
                "Part number must be an integer between 1 and 10000, inclusive",
            )
        })
    }

    /// `?partNumber` where it must be.
    pub(crate) fn required_part_number(&self) -> ApiResult<PartNumber> {
        self.part_number()?.ok_or_else(|| Code::InvalidArgument.into())
    }

    /// The body of an object or a part, of at most `types::limits::PUT_MAX_BYTES`.
    pub(crate) fn take_body(&mut self) -> ApiResult<RequestBody> {
        let body = self.body.get_mut().take().filter(|_| self.has_length);
        let mut body = body.ok_or(Code::MissingContentLength)?;
        if is_chunked(&self.headers) {
            body.refuse_framing();
        }
        let limit = types::limits::PUT_MAX_BYTES;
        if body.len() > limit {
            return Err(ApiError::new(Code::EntityTooLarge)
                .detail("ProposedSize", body.len().to_string())
                .detail("MaxSizeAllowed", limit.to_string()));
        }
        Ok(body)
    }

    /// Reads the body as a document with that root, after what `check` has to say to its bytes; `None` when it is
    /// empty.
    pub(crate) async fn document(
        &mut self,
        root: &str,
        max_bytes: usize,
        check: impl FnOnce(&HeaderMap, &[u8]) -> ApiResult<()>,
    ) -> ApiResult<Option<Document>> {
        let Some(body) = self.whole_body(max_bytes, check).await? else { return Ok(None) };
        self.tree(&body.bytes, root).await.map(Some)
    }

    /// Reads and verifies the body, and lets `check` see its bytes; `None` when it is empty.
    pub(crate) async fn whole_body(
        &mut self,
        max_bytes: usize,
        check: impl FnOnce(&HeaderMap, &[u8]) -> ApiResult<()>,
    ) -> ApiResult<Option<WholeBody>> {
        let Some(mut body) = self.body.get_mut().take() else { return Ok(None) };
        if !self.has_length {
            return expect_no_body(&self.headers, body).await.map(|()| None);
        }
        if body.len() > max_bytes as u64 {
            return Err(Code::MaxMessageLengthExceeded.into());
        }
        let len = usize::try_from(body.len()).unwrap_or(max_bytes);
        let _memory = self.reserve_text(len).await?;
        let mut bytes = Vec::with_capacity(len);
        while let Some(piece) = body.next().await {
            bytes.extend_from_slice(&piece.map_err(mapping::body)?);
        }
        let md5 = content_md5(&self.headers)?;
        let actual = || ChecksumValue::of(ChecksumAlgorithm::Md5, &bytes);
        if md5.is_some_and(|expected| actual().as_bytes() != expected) {
            return Err(Code::BadDigest.into());
        }
        check(&self.headers, &bytes)?;
        if let Some((_, slot)) = body.trailer() {
            let value = slot.take().ok_or(Code::MalformedTrailer)?;
            check_checksum(&value, &bytes)?;
        }
        Ok((!bytes.is_empty()).then_some(WholeBody { bytes, _memory }))
    }
}

/// Refuses a body of undeclared length, which is not the same as no body. HTTP/1.1 announces one in a header; in HTTP/2 only reading tells.
async fn expect_no_body(headers: &HeaderMap, mut body: RequestBody) -> ApiResult<()> {
    if headers.contains_key(header::TRANSFER_ENCODING) {
        return Err(Code::MissingContentLength.into());
    }
    match body.next().await {
        None => Ok(()),
        Some(Ok(_) | Err(BodyError::TooLong)) => Err(Code::MissingContentLength.into()),
        Some(Err(error)) => Err(mapping::body(error)),
    }
}

/// Whether `value` is the checksum of `bytes`; `BadDigest` when it is not.
pub(crate) fn check_checksum(value: &ChecksumValue, bytes: &[u8]) -> ApiResult<()> {
    let matches = ChecksumValue::of(value.algorithm(), bytes) == *value;
    if matches { Ok(()) } else { Err(Code::BadDigest.into()) }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Full};
    use runtime::Runtime;

    use super::*;

    #[tokio::test]
    async fn a_body_that_no_header_announces_is_not_ignored() {
        for (sent, expected) in [("", Ok(())), ("<a/>", Err(Code::MissingContentLength))] {
            let wire = Full::from(sent).map_err(|never| match never {}).boxed_unsync();
            let idle = Idle::new(Runtime::real().clock, std::time::Duration::from_secs(60));
            let body = RequestBody::new(wire, Payload::Unsigned, 0, || None, idle);
            let checked = expect_no_body(&HeaderMap::new(), body).await;
            assert_eq!(checked.map_err(|error| error.code()), expected);
        }
    }

    #[test]
    fn the_longest_good_document_has_room_and_a_hoard_of_elements_has_not() {
        let part =
            "<Part><PartNumber>1</PartNumber><ETag>a</ETag><ChecksumCRC32>b</ChecksumCRC32></Part>";
        let longest = format!("<?xml?><C>{}</C>", part.repeat(10_000));
        assert!(tree_bytes(longest.as_bytes()).expect("room") <= TREE_MAX_BYTES);
        let hoard = "<a/>".repeat(2 * ELEMENTS_MAX + 1);
        assert_eq!(tree_bytes(hoard.as_bytes()).map_err(|e| e.code()), Err(Code::MalformedXml));
        let taken = std::mem::size_of::<Element>() * 2 + 2 * std::mem::size_of::<usize>();
        assert!(taken <= TAG_BYTES, "{taken}");
    }
}
