//! Presigned URLs of Signature Version 2, which many clients still make for servers that are not AWS's.
//!
//! Little of a request is signed there, so such a URL is taken only where nothing else decides what is done: for objects,
//! and for HeadBucket. A URL that lists a bucket is refused: its holder could remove the prefix.

use base64::Engine as _;
use front::signature::version_2::{SIGNED_PARAMETERS, Signed};
use http::HeaderMap;
use http::request::Parts;
use types::UnixMillis;

use super::{Claim, Means};
use crate::address::Target;
use crate::dates::iso8601;
use crate::error::{ApiError, ApiResult, Code};
use crate::ops::Operation;
use crate::parameters;
use crate::query::Query;

impl Claim {
    pub(super) fn from_query_of_version_2(query: &Query) -> ApiResult<Self> {
        let only = |name: &str| {
            let mut values = query.iter().filter(|(n, _)| *n == name).map(|(_, v)| v);
            match (values.next(), values.next()) {
                (Some(value), None) => Ok(value),
                _ => Err(ApiError::with(
                    Code::AccessDenied,
                    "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters",
                )),
            }
        };
        let (access_key, signature) = (only("AWSAccessKeyId")?, only("Signature")?);
        let date = only("Expires")?;
        let is_number = !date.is_empty() && date.bytes().all(|byte| byte.is_ascii_digit());
        let expires = date.parse().ok().filter(|_| is_number).ok_or_else(|| {
            let message = "Invalid date (should be seconds since epoch)";
            ApiError::with(Code::AccessDenied, message)
                .detail("Expires", crate::address::clip(date))
        })?;
        Ok(Self {
            means: Means::QueryOfVersion2,
            access_key: access_key.to_owned(),
            text: String::new(),
            scope_date: String::new(),
            region: String::new(),
            signature: signature.to_owned(),
            date: date.to_owned(),
            signed_headers: Vec::new(),
            expires: Some(expires),
        })
    }

    /// The URL must not have expired. It may live as long as its signer liked.
    pub(super) fn check_expiry(&self, now: UnixMillis) -> ApiResult<()> {
        let end = self.expires.unwrap_or_default();
        if now.seconds() <= end {
            return Ok(());
        }
        Err(ApiError::with(Code::AccessDenied, "Request has expired")
            .detail("Expires", iso8601(UnixMillis(end.saturating_mul(1000))))
            .detail("ServerTime", iso8601(now)))
    }

    /// Keeps what the signature must be of. `headers` are those of the request, with what the query has of them.
    pub(super) fn cover(
        &mut self,
        parts: &Parts,
        query: &Query,
        headers: &HeaderMap,
        host_bucket: Option<&str>,
    ) -> ApiResult<()> {
        let query: Vec<(&str, &str)> = query.iter().collect();
        let signed = Signed {
            method: parts.method.as_str(),
            host_bucket,
            path: parts.uri.path(),
            query: &query,
            headers,
            expires: &self.date,
        };
        self.text = signed.text().ok_or(Code::SignatureDoesNotMatch)?;
        Ok(())
    }

    /// What the signature does not cover must not decide what is done.
    pub(super) fn check_parameters(
        &self,
        target: &Target,
        operation: Operation,
        query: &Query,
    ) -> ApiResult<()> {
        if self.means != Means::QueryOfVersion2 {
            return Ok(());
        }
        let is_unsigned = |name: &&str| !SIGNED_PARAMETERS.contains(name) && query.has(name);
        let is_whole = matches!(target, Target::Object(..)) || operation == Operation::HeadBucket;
        if is_whole && !parameters::of(operation).iter().any(is_unsigned) {
            return Ok(());
        }
        let message = format!(
            "Signature Version 2 does not cover all that decides what {} does. Presign it with AWS4-HMAC-SHA256 \\
             (signature_version s3v4).",
            operation.name()
        );
        Err(ApiError::with(Code::InvalidRequest, message))
    }

    /// The signature of Version 2 as bytes; none for text that is none.
    pub(crate) fn signature_of_version_2(&self) -> Vec<u8> {
        base64::engine::general_purpose::STANDARD.decode(&self.signature).unwrap_or_default()
    }
}
