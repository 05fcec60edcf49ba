//! Version ids on the wire: `null`, 32 hexadecimal digits, or the UUID of a replica.

use http::header::{self, HeaderName};
use objects::VersionName;
use types::UnixMillis;

use crate::address::clip;
use crate::dates::http_date;
use crate::error::{ApiError, ApiResult, Code};
use crate::reply::Reply;

pub(crate) const HEADER: &str = "x-amz-version-id";
pub(crate) const MARKER_HEADER: &str = "x-amz-delete-marker";
/// Conditions of DeleteObject.
pub(crate) const IF_SIZE_HEADER: &str = "x-amz-if-match-size";
pub(crate) const IF_TIME_HEADER: &str = "x-amz-if-match-last-modified-time";

/// The version that `text`, the value of `name`, names.
///
/// # Errors
/// `NoSuchVersion` for an id that only AWS could have made, `InvalidArgument` for anything else.
pub(crate) fn parse(name: &'static str, text: &str) -> ApiResult<VersionName> {
    VersionName::parse(text).ok_or_else(|| match text {
        "" => ApiError::argument(name, "", "Version id cannot be the empty string"),
        text if is_id(text) => ApiError::new(Code::NoSuchVersion).detail("VersionId", text),
        text => ApiError::argument(name, clip(text), "Invalid version id specified"),
    })
}

/// Whether AWS could have made this id.
fn is_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'.' || b == b'_')
}

pub(crate) fn text(version: VersionName) -> String {
    version.to_string()
}

pub(crate) fn describe(reply: &mut Reply, header: &'static str, version: Option<VersionName>) {
    if let Some(version) = version {
        reply.set_amz(header, &text(version));
    }
}

/// Sets the version of a write. As on AWS, the reply names no null version.
pub(crate) fn describe_write(reply: &mut Reply, version: Option<VersionName>) {
    describe(reply, HEADER, version.filter(|name| *name != VersionName::Null));
}

/// A read has found neither an object nor a delete marker.
pub(crate) fn missing_key() -> ApiError {
    ApiError::new(Code::NoSuchKey).header(HeaderName::from_static(MARKER_HEADER), "false")
}

pub(crate) fn missing(version: VersionName) -> ApiError {
    ApiError::new(Code::NoSuchVersion).detail("VersionId", text(version))
}

/// A read has met a delete marker: 404 for the current version, 405 for one that the request named.
pub(crate) fn met_marker(
    version: VersionName,
    last_modified: UnixMillis,
    was_named: bool,
) -> ApiError {
    let error = match was_named {
        true => ApiError::new(Code::MethodNotAllowed)
            .detail("ResourceType", "DeleteMarker")
            .header(header::ALLOW, "DELETE")
            .header(header::LAST_MODIFIED, http_date(last_modified)),
        false => ApiError::new(Code::NoSuchKey),
    };
    error
        .header(HeaderName::from_static(MARKER_HEADER), "true")
        .header(HeaderName::from_static(HEADER), text(version))
}
