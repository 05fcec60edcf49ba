//! Answers one request for a page: redirect rules, the index document, the folder redirect and the error document, in AWS's order.
//!
//! Each object is read by the anonymous GetObject or HeadObject of the API, so a website shows only what the gate lets anyone read.

use std::sync::Arc;

use bucket_web::{PageRequest, Redirection, WebsiteRules};
use http::header::{self, HeaderMap, HeaderName};
use http::request::Parts;
use http::{Method, StatusCode};
use tenancy::RequestContext;
use types::BucketName;

use super::error_page;
use crate::address::{Target, parse_key};
use crate::call::{AclUses, Call, CallHead, Shared};
use crate::dispatch;
use crate::error::{ApiError, ApiResult, Code};
use crate::ops::Operation;
use crate::query::Query;
use crate::reply::Reply;

/// The request headers that policies test.
const IDENTIFYING: [HeaderName; 2] = [header::REFERER, header::USER_AGENT];
/// The request headers that apply to the page alone, and not to the error document.
const SELECTING: [HeaderName; 6] = [
    header::RANGE,
    header::IF_RANGE,
    header::IF_MATCH,
    header::IF_NONE_MATCH,
    header::IF_MODIFIED_SINCE,
    header::IF_UNMODIFIED_SINCE,
];

/// A GET or HEAD of a bucket that has a website.
pub(super) struct PageVisit<'a> {
    pub(super) shared: &'a Arc<Shared>,
    pub(super) head: &'a Parts,
    pub(super) context: RequestContext,
    pub(super) acl_uses: Option<AclUses>,
    pub(super) bucket: &'a BucketName,
    pub(super) rules: &'a WebsiteRules,
    pub(super) request: PageRequest<'a>,
}

impl PageVisit<'_> {
    /// The page or a redirect. [`Self::error_reply`] takes the error.
    pub(super) async fn page(&self) -> ApiResult<Reply> {
        if let Some(redirection) = self.rules.redirection(self.request, None) {
            return redirect(&redirection);
        }
        let key = self.rules.page_key(self.request.key);
        let error = match self.read(self.operation(), &key, &SELECTING).await {
            Ok(page) => return Ok(object_redirect(&page).unwrap_or(page)),
            Err(error) => error,
        };
        match error.code() {
            Code::NoSuchKey | Code::AccessDenied if self.is_folder().await? => {
                return redirect(&Redirection::to_folder(self.request.key));
            }
            // An object's redirect comes before conditions and ranges.
            Code::NotModified | Code::PreconditionFailed | Code::InvalidRange => {
                let page = self.read(Operation::HeadObject, &key, &[]).await;
                if let Some(reply) = page.ok().as_ref().and_then(object_redirect) {
                    return Ok(reply);
                }
            }
            _ => {}
        }
        let status = error.code().status_code();
        self.rules.redirection(self.request, Some(status)).map_or(Err(error), |to| redirect(&to))
    }

    /// The website's error document for an error of the class 4xx, or else the server's own page.
    pub(super) async fn error_reply(&self, error: &ApiError, request_id: &str) -> Reply {
        let key = self.rules.error_key.as_ref().filter(|_| error.code().status().is_client_error());
        let Some(key) = key else { return error_page::render(error, None, request_id) };
        match self.read(self.operation(), key, &[]).await {
            Ok(mut document) => object_redirect(&document).unwrap_or_else(|| {
                error_page::mark(&mut document, error);
                document
            }),
            Err(of_document) => error_page::render(error, Some(&of_document), request_id),
        }
    }

    /// Whether the key lacks only the slash before an index document that anyone may read.
    async fn is_folder(&self) -> ApiResult<bool> {
        let Some(index) = self.rules.folder_index(self.request.key) else { return Ok(false) };
        match self.read(Operation::HeadObject, &index, &[]).await {
            Err(error) if error.code().status().is_server_error() => Err(error),
            found => Ok(found.is_ok()),
        }
    }

    fn operation(&self) -> Operation {
        if self.head.method == Method::HEAD { Operation::HeadObject } else { Operation::GetObject }
    }

    /// Reads an object with no query, and with no headers but the identifying ones and `more`.
    async fn read(&self, operation: Operation, key: &str, more: &[HeaderName]) -> ApiResult<Reply> {
        let mut headers = HeaderMap::new();
        for (name, value) in &self.head.headers {
            if IDENTIFYING.contains(name) || more.contains(name) {
                headers.append(name.clone(), value.clone());
            }
        }
        let target = Target::Object(self.bucket.clone(), parse_key(key)?);
        let (context, query) = (self.context, Query::default());
        let head = CallHead {
            operation,
            principal: None,
            signature: None,
            context,
            target,
            query,
            headers,
            acl_uses: self.acl_uses.clone(),
        };
        dispatch::perform(Call::assemble(self.shared.clone(), head, None)).await.map_err(|error| {
            match error.code() {
                Code::NoSuchKey => ApiError::new(Code::NoSuchKey).detail("Key", key),
                _ => error,
            }
        })
    }
}

fn redirect(redirection: &Redirection) -> ApiResult<Reply> {
    let status = u16::try_from(redirection.status).ok();
    let status = status.and_then(|status| StatusCode::from_u16(status).ok());
    let mut reply = Reply::empty(status.ok_or(Code::InternalError)?);
    reply.set(header::LOCATION, &redirection.location);
    Ok(reply)
}

/// The redirect that the object's writer has stored with it.
fn object_redirect(object: &Reply) -> Option<Reply> {
    let location = object.headers.get("x-amz-website-redirect-location")?;
    let mut reply = Reply::empty(StatusCode::MOVED_PERMANENTLY);
    reply.headers.insert(header::LOCATION, location.clone());
    Some(reply)
}
