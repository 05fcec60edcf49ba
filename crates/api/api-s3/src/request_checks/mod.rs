//! The checks that every request passes before its operation runs.
//!
//! [`check`] reads who claims to have signed, routes the request, and refuses Signature Version 2 where it is off, two kinds
//! of authentication at once, `x-amz-*` and vendors' headers that the signature does not cover, stale or foreign credential scopes, and bodies
//! without a declared hash. [`verify`] then verifies the signature, or the bearer token that replaces it.
//!
//! Not here: permissions, which `tenancy` decides.

mod anonymous;
mod authentication;
mod bearer;
mod form_signature;
mod payload;
mod version_2;

use front::signature::{Claim, Means, Service};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use tenancy::RequestContext;

use crate::address::{Domains, Host, Target};
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::only_header;
use crate::ops::Operation;
use crate::query::Query;
use crate::route::route;
use crate::{misdirected, not_implemented, parameters, s3_control};

pub(crate) use authentication::{Credential, verify};
pub(crate) use form_signature::verify_form;
pub(crate) use payload::{Payload, Trailer, framed_otherwise};

/// The settings that the checks apply.
#[derive(Clone, Debug)]
pub(crate) struct Policy {
    /// The region of this server.
    pub(crate) region: String,
    /// Whether a signature may name another region.
    pub(crate) any_region: bool,
    /// Base domains of virtual-host style.
    pub(crate) domains: Domains,
    /// Whether URLs and forms that are signed with Version 2 are served.
    pub(crate) version_2: bool,
    /// Whether an `Authorization` header of Version 2 is accepted.
    pub(crate) version_2_headers: bool,
}

/// A request that has passed. Its signature is still to be verified.
#[derive(Debug)]
pub(crate) struct Admitted {
    /// What it is about.
    pub(crate) target: Target,
    /// The host that it was sent to.
    pub(crate) host: Host,
    /// Whether it changes nothing.
    pub(crate) is_read: bool,
    /// Its query.
    pub(crate) query: Query,
    /// Its headers, including those that a presigned URL carries as parameters.
    pub(crate) headers: HeaderMap,
    /// What it asks for.
    pub(crate) operation: Operation,
    /// Its signature or token.
    pub(crate) credential: Credential,
    /// The texts of which Version 2 signs one; empty for Version 4.
    version_2_texts: Vec<String>,
    /// Its circumstances, for the gate.
    pub(crate) context: RequestContext,
    /// How its body is protected.
    pub(crate) payload: Payload,
    /// Length of the body in bytes, without framing; `None` when the client did not say.
    pub(crate) body_len: Option<u64>,
    /// Set only by a client in this process.
    pub(crate) exact: Option<front::ExactRequest>,
}

/// Checks a request at the time of its context.
pub(crate) fn check(
    parts: &Parts,
    context: RequestContext,
    policy: &Policy,
) -> ApiResult<Admitted> {
    let name = only_header(&parts.headers, header::HOST.as_str())?.unwrap_or_default();
    let (host, target, control) = match s3_control::route(parts)? {
        Some((target, operation)) => (Host::default(), target, Some(operation)),
        None => {
            let target = Target::resolve(name, parts.uri.path(), &policy.domains)?;
            (Host::new(name, &policy.domains), target, None)
        }
    };
    not_implemented::check_path(parts.uri.path(), &target)?;
    let query = Query::parse(parts.uri.query())?;
    check_values(&parts.headers)?;
    let credential = Credential::read(&parts.headers, &query, policy, context.time)?;
    let claim = credential.claim();
    let mut version_2_texts = Vec::new();
    let mut headers = parts.headers.clone();
    let means = claim.map(Claim::means);
    if means != Some(Means::Query) {
        parameters::refuse_vendor_headers(&query)?;
    }
    match claim.zip(means) {
        None | Some((_, Means::Header)) => parameters::check_headers_in(&query, &parts.method)?,
        Some((_, Means::Query)) => adopt_parameters(&mut headers, &query, is_ignored)?,
        Some((claim, Means::HeaderOfVersion2)) => {
            parameters::check_headers_in(&query, &parts.method)?;
            version_2_texts =
                version_2::signed_texts(claim, parts, (&target, &query), &headers, policy)?;
        }
        Some((claim, Means::QueryOfVersion2)) => {
            adopt_parameters(&mut headers, &query, |_| false)?;
            version_2_texts =
                version_2::signed_texts(claim, parts, (&target, &query), &headers, policy)?;
            let from_query = |name: &HeaderName| !parts.headers.contains_key(name);
            let ignored =
                headers.keys().filter(|name| is_ignored(name.as_str()) && from_query(name));
            for name in ignored.cloned().collect::<Vec<_>>() {
                headers.remove(name);
            }
        }
    }
    let operation = control.map_or_else(|| route(&parts.method, &target, &query, &headers), Ok);
    let operation = operation.map_err(|error| {
        misdirected::explain_unrouted(error, &parts.method, &target, &query, &headers, &host)
    })?;
    misdirected::check_itself(operation, &query, &headers, &host)?;
    match &credential {
        Credential::Anonymous => anonymous::check(operation, &query, control.is_some())?,
        Credential::Signature(claim) if !policy.any_region => {
            check_region(claim, &policy.region, operation)?
        }
        Credential::Signature(_) | Credential::Token(_) => {}
    }
    if means == Some(Means::QueryOfVersion2) {
        version_2::check_parameters(&target, operation, &query)?;
    }
    let payload = Payload::read(parts, &headers, means)?;
    let body_len = payload.body_len(&headers)?;
    let is_read = [Method::GET, Method::HEAD].contains(&parts.method);
    Ok(Admitted {
        target,
        host,
        is_read,
        query,
        headers,
        operation,
        credential,
        version_2_texts,
        context,
        payload,
        body_len,
        exact: parts.extensions.get().copied(),
    })
}

/// The scope must name this region. As on AWS, `us-east-1` may always ask where a bucket is.
fn check_region(claim: &Claim, region: &str, operation: Operation) -> ApiResult<()> {
    match claim.region() {
        Some("us-east-1") if operation == Operation::GetBucketLocation => Ok(()),
        Some(given) if given != region => {
            Err(authentication::wrong_region(claim.means(), given, region))
        }
        _ => Ok(()),
    }
}

/// Each header that must be signed is UTF-8 and stands once, unless it is a list: a second or an unreadable value would not be in what the
/// signature covers, or would be joined there to something that no handler sees.
fn check_values(headers: &HeaderMap) -> ApiResult<()> {
    for name in headers.keys() {
        if !Service::S3.requires_signed(name.as_str()) {
            continue;
        }
        let values = headers.get_all(name);
        let readable = |value: &HeaderValue| std::str::from_utf8(value.as_bytes()).is_ok();
        let is_list = name.as_str().starts_with("x-amz-meta-") || name == "x-amz-object-attributes";
        let many = values.iter().count() > 1 && !is_list;
        if many || !values.iter().all(readable) {
            return Err(ApiError::with(
                Code::InvalidArgument,
                "A header is repeated or is not valid UTF-8",
            )
            .detail("ArgumentName", name.as_str()));
        }
    }
    Ok(())
}

/// Parameters of a presigned query that only carry the signature.
const SIGNING_PARAMETERS: [&str; 6] = [
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-signature",
    "x-amz-signedheaders",
];

/// Checksums that a signer has moved into the query: those of AWS's SDK for JavaScript are of the empty body that it signs
/// with, since the body comes later. S3 ignores them there, too.
fn is_ignored(name: &str) -> bool {
    let is_value = || !["algorithm", "mode", "type"].iter().any(|end| name.ends_with(end));
    name == "x-amz-sdk-checksum-algorithm" || (name.starts_with("x-amz-checksum-") && is_value())
}

/// Copies the headers that a presigned URL carries as parameters into `headers`, if the signature covers them.
/// `is_left_out` excludes some by their lower-case names.
fn adopt_parameters(
    headers: &mut HeaderMap,
    query: &Query,
    is_left_out: impl Fn(&str) -> bool,
) -> ApiResult<()> {
    let is_version_2 = query.has("AWSAccessKeyId");
    let covered: &[&str] =
        if is_version_2 { &["content-md5", "content-type"] } else { &parameters::CONTENT_HEADERS };
    for (name, value) in query.iter() {
        let lower = name.to_ascii_lowercase();
        let is_content_header = covered.contains(&lower.as_str());
        if !(Service::S3.requires_signed(&lower) || is_content_header) || is_left_out(&lower) {
            continue;
        }
        if SIGNING_PARAMETERS.contains(&lower.as_str()) {
            continue;
        }
        let bad = || {
            ApiError::with(Code::InvalidArgument, "A query parameter cannot be taken for a header")
                .detail("ArgumentName", crate::address::clip(&lower))
        };
        let name = HeaderName::from_bytes(lower.as_bytes()).map_err(|_| bad())?;
        let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| bad())?;
        match headers.get(&name) {
            // Version 2 signs the header: verification refuses a changed value.
            Some(_) if is_content_header && is_version_2 => {}
            Some(present) if !is_content_header && *present != value => return Err(bad()),
            Some(_) if !is_content_header => {}
            // The signed parameter overrides a header such as the default `Content-Type` of an HTTP library.
            _ => {
                headers.insert(name, value);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
