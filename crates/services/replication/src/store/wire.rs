//! The headers and documents that describe a version to a target. Those of replicas are MinIO's.

use object_records::name::VersionStamp;
use object_records::object::Object;
use object_records::replica::foreign_date_ns;
use object_records::version::{self, Version, VersionName};
use objects::{ChecksumAlgorithm, ObjectHeaders, Retention, RetentionMode, Tags};
use s3_client::S3Request;
use s3_client::sign::encode;
use time::UtcDateTime;
use time::format_description::well_known::Rfc3339;
use types::UnixMillis;

use crate::target::TargetKind;

const NANOS_PER_MILLI: u64 = 1_000_000;
/// The type that readers get for an object without one.
pub(crate) const DEFAULT_TYPE: &str = "binary/octet-stream";
pub(crate) const REDIRECT: &str = "x-amz-website-redirect-location";
pub(super) const HOLD_DOCUMENT: &str = "<LegalHold><Status>ON</Status></LegalHold>";

impl TargetKind {
    /// The name of a version as the target spells it.
    pub(crate) fn spell(self, name: VersionName) -> String {
        if self == Self::Minio { name.as_uuid() } else { name }.to_string()
    }

    /// The date that the target gets, in nanoseconds. MinIO orders versions by their dates, so it gets the time in the
    /// id, which is later than the date if a key was written twice in a millisecond or a clock was behind.
    pub(crate) fn date_ns(self, version: &Version) -> u64 {
        match version.name() {
            VersionName::Uuid(_) => foreign_date_ns(version.id()),
            VersionName::Id(id) if self == Self::Minio => {
                version::time_of(id).0.saturating_mul(NANOS_PER_MILLI)
            }
            _ => version.last_modified().0.saturating_mul(NANOS_PER_MILLI),
        }
    }

    /// Whether it takes checksums of this algorithm. Other servers may refuse any.
    pub(crate) fn takes(self, algorithm: ChecksumAlgorithm) -> bool {
        use ChecksumAlgorithm::{Crc32, Crc32c, Sha1, Sha256};
        self == Self::Undercroft
            || (self == Self::Minio && [Crc32, Crc32c, Sha1, Sha256].contains(&algorithm))
    }
}

pub(crate) fn time_text(nanos: u64) -> String {
    let time = UtcDateTime::from_unix_timestamp_nanos(nanos.into()).ok();
    time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_default()
}

/// A retention may end after the nanoseconds of 64 bits.
pub(crate) fn date_text(at: UnixMillis) -> String {
    at.to_rfc3339().unwrap_or_default()
}

/// Marks a request as replication's.
pub(crate) fn of_replication(request: S3Request) -> S3Request {
    request.header("x-minio-source-replication-request", "true")
}

/// Makes a write that of the replica `name`.
pub(crate) fn as_replica(request: S3Request, name: &str) -> S3Request {
    of_replication(request).header("x-amz-replication-status", "REPLICA").query("versionId", name)
}

/// Adds the date and the ETag of a version.
pub(crate) fn with_identity(request: S3Request, kind: TargetKind, version: &Version) -> S3Request {
    let request = request.header("x-minio-source-mtime", time_text(kind.date_ns(version)));
    match version.object() {
        Some(object) => request.header("x-minio-source-etag", object.etag.to_text()),
        None => request,
    }
}

/// Names the null version that a removal means.
pub(crate) fn with_stamp(request: S3Request, stamp: VersionStamp) -> S3Request {
    let request = request.header("x-minio-source-mtime", date_text(stamp.date));
    match stamp.etag {
        Some(etag) => request.header("x-minio-source-etag", etag.to_text()),
        None => request,
    }
}

/// HTTP's headers of an object, in the bytes that a reader gets here: ISO-8859-1 if the text fits.
pub(crate) fn standard_headers(headers: &ObjectHeaders) -> [(&'static str, Option<Vec<u8>>); 6] {
    [
        ("content-type", &headers.content_type),
        ("content-encoding", &headers.content_encoding),
        ("content-disposition", &headers.content_disposition),
        ("content-language", &headers.content_language),
        ("cache-control", &headers.cache_control),
        ("expires", &headers.expires),
    ]
    .map(|(name, text)| (name, text.as_deref().map(header_bytes)))
}

fn header_bytes(text: &str) -> Vec<u8> {
    let latin1: Option<Vec<u8>> = text.chars().map(|it| u8::try_from(it).ok()).collect();
    latin1.unwrap_or_else(|| text.as_bytes().to_vec())
}

/// An object's redirect in the bytes that a reader gets here. A signature covers only UTF-8, so any other byte is
/// escaped, which names the same place.
pub(crate) fn redirect_header(headers: &ObjectHeaders) -> Option<String> {
    let bytes = header_bytes(headers.website_redirect.as_deref()?);
    let mut location = String::new();
    for chunk in bytes.utf8_chunks() {
        location.push_str(chunk.valid());
        location.extend(chunk.invalid().iter().map(|byte| format!("%{byte:02X}")));
    }
    Some(location)
}

/// The headers of the user metadata that a target gets.
pub(crate) fn user_headers(headers: &ObjectHeaders) -> impl Iterator<Item = (String, String)> {
    let user =
        headers.user.iter().map(|(name, value)| (format!("x-amz-meta-{name}"), value.clone()));
    user.filter(|(name, value)| !s3_client::is_unpack_order(name, value.as_bytes()))
}

/// Adds the headers, the tags and the lock of an object.
pub(crate) fn with_metadata(
    mut request: S3Request,
    kind: TargetKind,
    object: &Object,
) -> S3Request {
    let headers = &object.headers;
    for (name, value) in standard_headers(headers) {
        if let Some(value) = value {
            request = request.raw_header(name, value);
        }
    }
    // Some servers would guess another type.
    if kind == TargetKind::S3 && headers.content_type.is_none() {
        request = request.header("content-type", DEFAULT_TYPE);
    }
    let (retention, facts) = (object.lock.retention, object.replication);
    let changed_at = |at: UnixMillis| (kind != TargetKind::S3 && at.0 > 0).then(|| date_text(at));
    let others = [
        (REDIRECT, redirect_header(headers)),
        ("x-amz-tagging", (!object.tags.is_empty()).then(|| tags_header(&object.tags))),
        ("x-amz-object-lock-mode", retention.map(|it| mode_name(it.mode).to_owned())),
        ("x-amz-object-lock-retain-until-date", retention.map(|it| date_text(it.until))),
        (
            "x-amz-object-lock-legal-hold",
            (object.lock.legal_hold == Some(true)).then(|| "ON".to_owned()),
        ),
        ("x-minio-source-replication-tagging-timestamp", changed_at(facts.tags_at)),
        ("x-minio-source-replication-legalhold-timestamp", changed_at(facts.hold_at)),
    ];
    let others = others.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    user_headers(headers)
        .chain(others)
        .fold(request, |request, (name, value)| request.header(&name, value))
}

pub(crate) fn mode_name(mode: RetentionMode) -> &'static str {
    match mode {
        RetentionMode::Governance => "GOVERNANCE",
        RetentionMode::Compliance => "COMPLIANCE",
    }
}

fn tags_header(tags: &Tags) -> String {
    Vec::from_iter(
        tags.iter().map(|(key, value)| format!("{}={}", encode(key, false), encode(value, false))),
    )
    .join("&")
}

/// A tag has no character that XML must escape.
pub(crate) fn tagging_document(tags: &Tags) -> String {
    let tags = tags
        .iter()
        .map(|(key, value)| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>"));
    format!("<Tagging><TagSet>{}</TagSet></Tagging>", String::from_iter(tags))
}

pub(super) fn retention_document(retention: Retention) -> String {
    let mode = mode_name(retention.mode);
    let until = date_text(retention.until);
    format!("<Retention><Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_keeps_the_bytes_that_its_writer_sent() {
        let sent = |bytes: &[u8]| {
            let stored = String::from_iter(bytes.iter().copied().map(char::from));
            redirect_header(&ObjectHeaders { website_redirect: Some(stored), ..Default::default() })
        };
        assert_eq!(sent("/über/€".as_bytes()).as_deref(), Some("/über/€"));
        assert_eq!(sent(b"/\xFCber").as_deref(), Some("/%FCber"));
    }
}
