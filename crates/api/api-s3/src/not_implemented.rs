//! The one table of what S3 or another store has and this server has not built: sub-resources, and headers that ask for a
//! feature. Everything in it answers 501 (or the refusal named), never a success that did something else.

use front::signature::VendorHeader;
use http::{HeaderMap, Method};

use crate::address::Target;
use crate::error::{ApiError, ApiResult};
use crate::features::version::{IF_SIZE_HEADER, IF_TIME_HEADER};
use crate::features::{replica, snapshot};
use crate::headers::checksum_algorithm_of;
use crate::ops::Operation;
use crate::query::Query;
use crate::route::selected_by;

/// Query parameters that name a sub-resource or an operation that is not built, those of [`selected_by`] aside, or belong to
/// one alone.
const SUBRESOURCES: &[&str] = &[
    "abac",
    "accelerate",
    "acl",
    "analytics",
    "annotation",
    "annotation-prefix",
    "annotationName",
    "annotations",
    "append",
    "attributes",
    "cors",
    "encryption",
    "events",
    "intelligent-tiering",
    "inventory",
    "lambdaArn",
    "legal-hold",
    "lifecycle",
    "logging",
    "max-annotation-results",
    "max-directory-buckets",
    "metadataAnnotationTable",
    "metadataConfiguration",
    "metadataInventoryTable",
    "metadataJournalTable",
    "metadataTable",
    "metrics",
    "notification",
    "object-lock",
    "objectEncryption",
    "ownershipControls",
    "policy",
    "policyStatus",
    "publicAccessBlock",
    "renameObject",
    "replication",
    "replication-metrics",
    "requestPayment",
    "restore",
    "retention",
    "select",
    "session",
    "tagging",
    "torrent",
    "versioning",
    "versions",
    "website",
    "x-oss-process",
];

/// What a header may say without asking for anything.
enum Allowed {
    /// Nothing.
    Never,
    /// One of these, without regard to case.
    Values(&'static [&'static str]),
}

/// Only a single PUT is unpacked.
const SNOWBALL: &str = "x-amz-meta-snowball-auto-extract";

/// Headers that ask for a feature that is not built.
const HEADERS: &[(&str, Allowed)] = &[
    ("x-amz-bucket-namespace", Allowed::Values(&["global"])),
    (SNOWBALL, Allowed::Values(&["", "false"])),
    ("x-amz-mfa", Allowed::Never),
    ("x-amz-rename-source", Allowed::Never),
    ("x-amz-request-route", Allowed::Never),
    ("x-amz-write-offset-bytes", Allowed::Never),
    ("x-cos-forbid-overwrite", Allowed::Values(&["false"])),
    ("x-minio-extract", Allowed::Values(&["", "false"])),
    (VendorHeader::ForceDelete.name(), Allowed::Values(&["", "false"])),
    ("x-oss-forbid-overwrite", Allowed::Values(&["false"])),
];

/// Prefixes of headers of which each asks for a feature that is not built.
const HEADER_PREFIXES: &[&str] = &[
    "cf-copy-destination-if-",
    "x-amz-if-match-",
    "x-cos-copy-source",
    "x-goog-copy-source",
    "x-goog-encryption-",
    "x-goog-if-",
    // MinIO sends the ciphertext of an SSE-C object under these.
    "x-minio-replication-encrypted-",
    "x-minio-replication-server-side-",
    "x-minio-source-",
    "x-oss-copy-source",
    "x-tigris-",
];

/// The APIs that other stores serve on their S3 port: a bucket, and the start of a key up to the API's version.
const FOREIGN_APIS: [(&str, &str); 3] =
    [("minio", "admin/v"), ("minio", "kms/v"), ("rustfs", "admin/v")];

/// Checksum headers that carry no value. Any other that is not of a known algorithm would be an integrity check that is
/// not made.
const CHECKSUM_HEADERS: &[&str] =
    &["x-amz-checksum-algorithm", "x-amz-checksum-mode", "x-amz-checksum-type"];

/// Refuses a call of another store's API, which would store its secrets as an object.
pub(crate) fn check_path(path: &str, target: &Target) -> ApiResult<()> {
    let Target::Object(bucket, key) = target else { return Ok(()) };
    for (store, api) in FOREIGN_APIS.into_iter().filter(|(store, _)| bucket.as_str() == *store) {
        let version = key.as_str().strip_prefix(api).and_then(|rest| rest.split_once('/'));
        let Some((version, _)) = version.filter(|(it, _)| it.parse::<u8>().is_ok()) else {
            continue;
        };
        let start = format!("/{store}/{api}{version}/");
        // With the bucket in the host name, the path is an ordinary key.
        if path.starts_with(&start) {
            return Err(ApiError::unbuilt(&start));
        }
    }
    Ok(())
}

/// Refuses a query that names something that is not built.
pub(crate) fn check_query(method: &Method, target: &Target, query: &Query) -> ApiResult<()> {
    // Ignoring it would give the original in place of a function's result.
    if let Some((name, _)) = query
        .iter()
        .find(|(name, _)| *name != "lambdaArn" && name.eq_ignore_ascii_case("lambdaArn"))
    {
        return Err(ApiError::unbuilt(&format!("?{name}; write ?lambdaArn")));
    }
    // Without an upload, `part` may be a reader's own parameter.
    if query.has("part") && query.has("uploadId") {
        return Err(ApiError::unbuilt("GetPart"));
    }
    let built = |name| selected_by(method, target, name, query).is_some();
    match query.iter().find(|(name, _)| SUBRESOURCES.contains(name) && !built(name)) {
        Some((name, _)) => Err(ApiError::unbuilt(&format!("?{name}"))),
        None => Ok(()),
    }
}

/// Refuses headers that ask for something that is not built.
pub(crate) fn check_headers(operation: Operation, headers: &HeaderMap) -> ApiResult<()> {
    let is_replica = crate::route::is_replica(operation, headers);
    for (name, value) in headers {
        let name = name.as_str();
        let is_delete = matches!(operation, Operation::DeleteBucket | Operation::DeleteObject);
        let is_force = is_delete && name == VendorHeader::ForceDelete.name();
        let is_condition = operation == Operation::DeleteObject
            && [IF_SIZE_HEADER, IF_TIME_HEADER].contains(&name);
        if replica::reads_header(is_replica, name) {
            continue;
        }
        if reads_tigris_header(operation, name)
            || (operation == Operation::PutArchive && name == SNOWBALL)
        {
            continue;
        }
        // Every read is consistent.
        if is_force || is_condition || name == "x-tigris-consistent" {
            continue;
        }
        let text = value.to_str().unwrap_or("?");
        let refused = HEADER_PREFIXES.iter().any(|p| name.starts_with(p))
            || (name.starts_with("x-amz-checksum-") && !is_checksum_header(name))
            || HEADERS.iter().any(|(header, allowed)| name == *header && !allowed.admits(text));
        if refused {
            return Err(ApiError::unbuilt(name).detail("Header", name));
        }
    }
    Ok(())
}

fn is_checksum_header(name: &str) -> bool {
    CHECKSUM_HEADERS.contains(&name) || checksum_algorithm_of(name).is_some()
}

impl Allowed {
    fn admits(&self, text: &str) -> bool {
        match self {
            Self::Never => false,
            Self::Values(values) => values.iter().any(|v| v.eq_ignore_ascii_case(text)),
        }
    }
}

/// Whether `operation` understands the header `name` of Tigris.
fn reads_tigris_header(operation: Operation, name: &str) -> bool {
    use Operation as Op;
    use snapshot::{ENABLE, FORK_SNAPSHOT, FORK_SOURCE, SNAPSHOT, VERSION};
    match operation {
        Op::CreateBucket => [ENABLE, FORK_SOURCE, FORK_SNAPSHOT].contains(&name),
        Op::CreateSnapshot => [SNAPSHOT, ENABLE].contains(&name),
        Op::ListSnapshots => name == SNAPSHOT,
        Op::GetBundle if name.starts_with("x-tigris-bundle-") => true,
        Op::DeleteSnapshot | Op::ListObjects | Op::ListObjectsV2 => name == VERSION,
        Op::GetObject
        | Op::HeadObject
        | Op::GetObjectTagging
        | Op::GetBundle
        | Op::RestoreObject
        | Op::SelectObjectContent
        | Op::GetObjectThroughFunction => name == VERSION,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use http::header::{HeaderName, HeaderValue};

    use super::*;
    use crate::address::Domains;
    use crate::error::Code;

    fn check(name: &str, value: &str) -> Option<Code> {
        let mut headers = HeaderMap::new();
        let name = HeaderName::from_bytes(name.as_bytes()).expect("a header name");
        headers.insert(name, HeaderValue::from_str(value).expect("a header value"));
        check_headers(Operation::PutObject, &headers).err().map(|e| e.code())
    }

    #[test]
    fn what_asks_for_nothing_passes() {
        for (name, value) in [
            ("x-amz-acl", "private"),
            ("x-amz-acl", "bucket-owner-full-control"),
            ("x-amz-storage-class", "STANDARD"),
            ("x-amz-tagging", ""),
            ("x-amz-tagging-directive", "REPLACE"),
            ("x-amz-object-ownership", "BucketOwnerEnforced"),
            ("x-amz-bucket-object-lock-enabled", "False"),
            ("x-amz-checksum-crc32", "x"),
            ("x-amz-checksum-xxhash3", "x"),
            ("x-amz-meta-acl", "public-read"),
            ("x-amz-website-redirect-location", "/x"),
            ("x-amz-request-payer", "requester"),
            ("content-type", "x"),
        ] {
            assert_eq!(check(name, value), None, "{name}: {value}");
        }
    }

    #[test]
    fn what_asks_for_a_feature_is_refused() {
        for (name, value) in [
            ("x-amz-if-match-size", "1"),
            ("x-amz-write-offset-bytes", "1"),
            ("x-amz-meta-snowball-auto-extract", "true"),
            ("x-minio-extract", "true"),
            ("x-minio-force-delete", "true"),
            ("x-minio-source-mtime", "2026-01-01T00:00:00Z"),
            ("x-amz-checksum-blake3", "x"),
        ] {
            assert_eq!(check(name, value), Some(Code::NotImplemented), "{name}: {value}");
        }
        assert_eq!(check("x-amz-security-token", "t"), None);
    }

    #[test]
    fn every_unbuilt_sub_resource_is_refused() {
        let bucket = Target::resolve("h", "/abc", &Domains::new(&[])).expect("a path");
        for name in SUBRESOURCES {
            let query = Query::parse(Some(name)).expect("a query");
            for method in [Method::GET, Method::PUT, Method::DELETE] {
                let refusal = check_query(&method, &bucket, &query).err().map(|e| e.code());
                let is_built = selected_by(&method, &bucket, name, &query).is_some();
                assert_eq!(refusal, (!is_built).then_some(Code::NotImplemented), "{method} {name}");
            }
        }
        let query = Query::parse(Some("prefix=acl&uploads&versioning")).expect("a query");
        assert!(check_query(&Method::GET, &bucket, &query).is_ok());
    }
}
