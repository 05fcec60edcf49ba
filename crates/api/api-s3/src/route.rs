//! From method, target and query to an operation. Pure. A sub-resource in a place where S3 has none is
//! refused: a request is never taken for another one because a part of it was not understood.

use front::signature::VendorHeader;
use http::{HeaderMap, Method};

use crate::address::Target;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::{replica, snapshot, version};
use crate::ops::{Operation, put_archive};
use crate::query::Query;
use crate::{changes, not_implemented, parameters};

/// Sub-resources that are built, and the operations that they belong to.
const SUBRESOURCES: &[(&str, &[Operation])] = &[
    ("delete", &[Operation::DeleteObjects]),
    ("location", &[Operation::GetBucketLocation]),
    (
        "partNumber",
        &[
            Operation::GetObject,
            Operation::HeadObject,
            Operation::UploadPart,
            Operation::UploadPartCopy,
        ],
    ),
    (
        "uploadId",
        &[
            Operation::AbortMultipartUpload,
            Operation::CompleteMultipartUpload,
            Operation::ListParts,
            Operation::UploadPart,
            Operation::UploadPartCopy,
        ],
    ),
    ("uploads", &[Operation::CreateMultipartUpload, Operation::ListMultipartUploads]),
];

/// Headers that stand for another operation when they come with the wrong one.
const COPY_SOURCE: &str = "x-amz-copy-source";

/// The operation that a request asks for.
///
/// # Errors
/// `NotImplemented` for what S3 has and this server has not; `MethodNotAllowed` and `InvalidArgument` for what S3
/// has not either.
pub(crate) fn route(
    method: &Method,
    target: &Target,
    query: &Query,
    headers: &HeaderMap,
) -> ApiResult<Operation> {
    not_implemented::check_query(method, target, query)?;
    let operation = match (target, select(method, target, query)?) {
        (_, Some(operation)) => operation,
        (Target::Service, None) => service(method)?,
        (Target::Bucket(_), None) => bucket(method, query)?,
        (Target::Object(..), None) => object(method, query, headers)?,
    };
    let operation = by_header(operation, headers);
    for (name, operations) in SUBRESOURCES {
        if query.has(name) && !operations.contains(&operation) {
            return Err(not_allowed(method));
        }
    }
    let is_replica = is_replica(operation, headers);
    check_version(operation, query, is_replica)?;
    let copies = [Operation::CopyObject, Operation::UploadPartCopy].contains(&operation);
    if headers.contains_key(COPY_SOURCE) && !copies {
        return Err(ApiError::argument(
            "x-amz-copy-source",
            "",
            "This operation does not accept x-amz-copy-source.",
        ));
    }
    parameters::check(method, operation, query, is_replica)?;
    if operation == Operation::PostObject {
        check_headers_of_form(headers)?;
    }
    not_implemented::check_headers(operation, headers)?;
    Ok(operation)
}

/// The signature of a form covers no header, so a vendor's header gets the answer that it gets on a link.
fn check_headers_of_form(headers: &HeaderMap) -> ApiResult<()> {
    let Some(header) = headers.keys().find_map(|name| VendorHeader::find(name.as_str())) else {
        return Ok(());
    };
    let message = "A form cannot sign this header. Send the form without it.";
    Err(ApiError::with(Code::AccessDenied, message).detail("HeadersNotSigned", header.name()))
}

/// Other stores spell some operations as one of S3 with a header.
fn by_header(operation: Operation, headers: &HeaderMap) -> Operation {
    match operation {
        Operation::CreateBucket if headers.contains_key(snapshot::SNAPSHOT) => {
            Operation::CreateSnapshot
        }
        Operation::ListBuckets if headers.contains_key(snapshot::SNAPSHOT) => {
            Operation::ListSnapshots
        }
        Operation::DeleteBucket if headers.contains_key(snapshot::VERSION) => {
            Operation::DeleteSnapshot
        }
        Operation::PutObject if put_archive::is_asked(headers) => Operation::PutArchive,
        other => other,
    }
}

/// The operation that a request asks for with a sub-resource of [`selected_by`].
fn select(method: &Method, target: &Target, query: &Query) -> ApiResult<Option<Operation>> {
    let mut found = query.iter().filter_map(|(name, _)| selected_by(method, target, name, query));
    let first = found.next();
    match found.find(|other| Some(*other) != first) {
        Some(_) => Err(not_allowed(method)),
        None => Ok(first),
    }
}

/// The operation that `method` on sub-resource `name` is, if that is built.
pub(crate) fn selected_by(
    method: &Method,
    target: &Target,
    name: &str,
    query: &Query,
) -> Option<Operation> {
    match *method {
        Method::GET => read_of(target, name, query),
        _ => changes::change_of(method, target, name),
    }
}

/// The operation that GET of sub-resource `name` is, where that has an operation of its own which is built.
fn read_of(target: &Target, name: &str, query: &Query) -> Option<Operation> {
    match target {
        Target::Service => None,
        Target::Bucket(_) => read_of_bucket(name, query.has("id")),
        Target::Object(..) => Some(match name {
            "acl" => Operation::GetObjectAcl,
            "attributes" => Operation::GetObjectAttributes,
            "lambdaArn" => Operation::GetObjectThroughFunction,
            "legal-hold" => Operation::GetObjectLegalHold,
            "retention" => Operation::GetObjectRetention,
            "tagging" => Operation::GetObjectTagging,
            _ => return None,
        }),
    }
}

/// Of some settings a bucket has several, of which `one` is read by its id.
fn read_of_bucket(name: &str, one: bool) -> Option<Operation> {
    Some(match name {
        "abac" => Operation::GetBucketAbac,
        "accelerate" => Operation::GetBucketAccelerateConfiguration,
        "acl" => Operation::GetBucketAcl,
        "analytics" if one => Operation::GetBucketAnalyticsConfiguration,
        "analytics" => Operation::ListBucketAnalyticsConfigurations,
        "cors" => Operation::GetBucketCors,
        "encryption" => Operation::GetBucketEncryption,
        "events" => Operation::ListenBucketNotification,
        "intelligent-tiering" if one => Operation::GetBucketIntelligentTieringConfiguration,
        "intelligent-tiering" => Operation::ListBucketIntelligentTieringConfigurations,
        "inventory" if one => Operation::GetBucketInventoryConfiguration,
        "inventory" => Operation::ListBucketInventoryConfigurations,
        "lifecycle" => Operation::GetBucketLifecycleConfiguration,
        "logging" => Operation::GetBucketLogging,
        "metrics" if one => Operation::GetBucketMetricsConfiguration,
        "metrics" => Operation::ListBucketMetricsConfigurations,
        "notification" => Operation::GetBucketNotificationConfiguration,
        "object-lock" => Operation::GetObjectLockConfiguration,
        "ownershipControls" => Operation::GetBucketOwnershipControls,
        "policy" => Operation::GetBucketPolicy,
        "policyStatus" => Operation::GetBucketPolicyStatus,
        "publicAccessBlock" => Operation::GetPublicAccessBlock,
        "replication" => Operation::GetBucketReplication,
        "requestPayment" => Operation::GetBucketRequestPayment,
        "tagging" => Operation::GetBucketTagging,
        "versioning" => Operation::GetBucketVersioning,
        "versions" => Operation::ListObjectVersions,
        "website" => Operation::GetBucketWebsite,
        _ => return None,
    })
}

fn service(method: &Method) -> ApiResult<Operation> {
    match *method {
        Method::GET => Ok(Operation::ListBuckets),
        _ => Err(not_allowed(method)),
    }
}

fn bucket(method: &Method, query: &Query) -> ApiResult<Operation> {
    match *method {
        Method::GET if query.has("location") => Ok(Operation::GetBucketLocation),
        Method::GET if query.has("uploads") => Ok(Operation::ListMultipartUploads),
        Method::GET => match query.get("list-type") {
            None => Ok(Operation::ListObjects),
            Some("2") => Ok(Operation::ListObjectsV2),
            Some(other) => Err(ApiError::argument(
                "list-type",
                other,
                "Invalid List Type specified in Request",
            )),
        },
        Method::HEAD => Ok(Operation::HeadBucket),
        Method::PUT => Ok(Operation::CreateBucket),
        Method::DELETE => Ok(Operation::DeleteBucket),
        Method::POST if query.has("delete") => Ok(Operation::DeleteObjects),
        Method::POST => Ok(Operation::PostObject),
        _ => Err(not_allowed(method)),
    }
}

fn object(method: &Method, query: &Query, headers: &HeaderMap) -> ApiResult<Operation> {
    let upload = query.has("uploadId");
    match *method {
        Method::GET if upload => Ok(Operation::ListParts),
        Method::GET => Ok(Operation::GetObject),
        Method::HEAD => Ok(Operation::HeadObject),
        Method::PUT => {
            let copy = headers.contains_key(COPY_SOURCE);
            match (query.has("partNumber"), upload) {
                (false, false) if copy => Ok(Operation::CopyObject),
                (false, false) => Ok(Operation::PutObject),
                (true, true) if copy => Ok(Operation::UploadPartCopy),
                (true, true) => Ok(Operation::UploadPart),
                (true, false) => Err(ApiError::argument(
                    "uploadId",
                    "",
                    "This operation does not accept partNumber without uploadId",
                )),
                (false, true) => Err(ApiError::argument(
                    "partNumber",
                    "",
                    "This operation does not accept uploadId without partNumber",
                )),
            }
        }
        Method::POST if query.has("uploads") => Ok(Operation::CreateMultipartUpload),
        Method::POST if upload => Ok(Operation::CompleteMultipartUpload),
        Method::DELETE if upload => Ok(Operation::AbortMultipartUpload),
        Method::DELETE => Ok(Operation::DeleteObject),
        _ => Err(not_allowed(method)),
    }
}

/// Refuses a version id that is malformed, or that the operation does not take.
fn check_version(operation: Operation, query: &Query, is_replica: bool) -> ApiResult<()> {
    let Some(version) = query.get("versionId") else { return Ok(()) };
    if !is_replica && !parameters::of(operation).contains(&"versionId") {
        return Err(ApiError::argument(
            "versionId",
            crate::address::clip(version),
            "This operation does not accept a version-id.",
        ));
    }
    version::parse("versionId", version).map(drop)
}

fn not_allowed(method: &Method) -> ApiError {
    ApiError::new(Code::MethodNotAllowed).detail("Method", method.as_str())
}

/// Whether the request is another site's write.
pub(crate) fn is_replica(operation: Operation, headers: &HeaderMap) -> bool {
    use Operation::{
        AbortMultipartUpload, CompleteMultipartUpload, CopyObject, CreateMultipartUpload,
        DeleteObject, PutObject, UploadPart,
    };
    matches!(
        operation,
        PutObject
            | CopyObject
            | DeleteObject
            | CreateMultipartUpload
            | UploadPart
            | CompleteMultipartUpload
            | AbortMultipartUpload
    ) && replica::is_marked(headers)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;
    use crate::address::Domains;

    /// Method, path and query, headers, and the operation or code that must come of them.
    type Case = (&'static str, &'static str, &'static [(&'static str, &'static str)], &'static str);

    const COPY: &[(&str, &str)] = &[("x-amz-copy-source", "abc/k")];
    const IF_MATCH: &[(&str, &str)] = &[("if-match", "*")];

    fn ask(method: &str, path_and_query: &str, headers: &[(&'static str, &'static str)]) -> String {
        let (path, query) = match path_and_query.split_once('?') {
            Some((path, query)) => (path, Some(query)),
            None => (path_and_query, None),
        };
        let target = Target::resolve("h", path, &Domains::new(&[])).expect("a path");
        let query = Query::parse(query).expect("a query");
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.insert(*name, HeaderValue::from_static(value));
        }
        let method = Method::from_bytes(method.as_bytes()).expect("a method");
        match route(&method, &target, &query, &map) {
            Ok(operation) => operation.name().to_owned(),
            Err(error) => error.code().as_str().to_owned(),
        }
    }

    /// Checks the routes of [`changes::CHANGES`] and of S3 Control, and gives the names of their operations.
    fn routed_changes_and_control() -> std::collections::BTreeSet<&'static str> {
        let mut seen = std::collections::BTreeSet::new();
        for (operation, method, kind, parameters) in changes::CHANGES {
            let key = if *kind == changes::TargetKind::Object { "/k" } else { "" };
            let path = format!("/abc{key}?{}", parameters[0]);
            assert_eq!(ask(method, &path, &[]), operation.name(), "{method} {path}");
            seen.insert(operation.name());
        }
        let (tags, block) = ("tags/arn:aws:s3:::abc", "configuration/publicAccessBlock");
        for (method, path, expected) in [
            ("GET", tags, Operation::ListTagsForResource),
            ("POST", tags, Operation::TagResource),
            ("DELETE", tags, Operation::UntagResource),
            ("GET", block, Operation::GetAccountPublicAccessBlock),
            ("PUT", block, Operation::PutAccountPublicAccessBlock),
            ("DELETE", block, Operation::DeleteAccountPublicAccessBlock),
        ] {
            let request = http::Request::builder().method(method).uri(format!("/v20180820/{path}"));
            let request = request.header("x-amz-account-id", "000000000001").body(());
            let routed = crate::s3_control::route(&request.expect("a request").into_parts().0);
            assert_eq!(routed.expect("a route").map(|(_, operation)| operation), Some(expected));
            seen.insert(expected.name());
        }
        seen
    }

    const ON_DATASETS: &[Case] = &[
        ("GET", "/abc/k?lambdaArn=a", &[], "GetObjectThroughFunction"),
        ("PUT", "/abc/k", &[("x-amz-meta-snowball-auto-extract", "true")], "PutArchive"),
        ("PUT", "/abc", &[("x-tigris-snapshot", "true")], "CreateSnapshot"),
        ("GET", "/", &[("x-tigris-snapshot", "abc")], "ListSnapshots"),
        ("DELETE", "/abc", &[("x-tigris-snapshot-version", "1")], "DeleteSnapshot"),
    ];

    #[test]
    fn every_operation_has_its_route() {
        let routes: &[Case] = &[
            ("GET", "/", &[], "ListBuckets"),
            ("PUT", "/abc", &[], "CreateBucket"),
            ("HEAD", "/abc", &[], "HeadBucket"),
            ("DELETE", "/abc/", &[], "DeleteBucket"),
            ("GET", "/abc?location", &[], "GetBucketLocation"),
            ("GET", "/abc?versioning", &[], "GetBucketVersioning"),
            ("GET", "/abc?abac", &[], "GetBucketAbac"),
            ("GET", "/abc?accelerate", &[], "GetBucketAccelerateConfiguration"),
            ("GET", "/abc?acl", &[], "GetBucketAcl"),
            ("GET", "/abc?analytics&id=a", &[], "GetBucketAnalyticsConfiguration"),
            ("GET", "/abc?analytics", &[], "ListBucketAnalyticsConfigurations"),
            ("GET", "/abc?cors", &[], "GetBucketCors"),
            ("GET", "/abc?encryption", &[], "GetBucketEncryption"),
            (
                "GET",
                "/abc?intelligent-tiering&id=a",
                &[],
                "GetBucketIntelligentTieringConfiguration",
            ),
            ("GET", "/abc?intelligent-tiering", &[], "ListBucketIntelligentTieringConfigurations"),
            ("GET", "/abc?events=s3:ObjectCreated:*&ping=10", &[], "ListenBucketNotification"),
            ("GET", "/abc?inventory&id=a", &[], "GetBucketInventoryConfiguration"),
            ("GET", "/abc?inventory", &[], "ListBucketInventoryConfigurations"),
            ("GET", "/abc?lifecycle", &[], "GetBucketLifecycleConfiguration"),
            ("GET", "/abc?logging", &[], "GetBucketLogging"),
            ("GET", "/abc?metrics&id=a", &[], "GetBucketMetricsConfiguration"),
            ("GET", "/abc?metrics", &[], "ListBucketMetricsConfigurations"),
            ("GET", "/abc?notification", &[], "GetBucketNotificationConfiguration"),
            ("GET", "/abc?object-lock", &[], "GetObjectLockConfiguration"),
            ("GET", "/abc?ownershipControls", &[], "GetBucketOwnershipControls"),
            ("GET", "/abc?policy", &[], "GetBucketPolicy"),
            ("GET", "/abc?policyStatus", &[], "GetBucketPolicyStatus"),
            ("GET", "/abc?publicAccessBlock", &[], "GetPublicAccessBlock"),
            ("GET", "/abc?replication", &[], "GetBucketReplication"),
            ("GET", "/abc?requestPayment", &[], "GetBucketRequestPayment"),
            ("GET", "/abc?tagging", &[], "GetBucketTagging"),
            ("GET", "/abc?website", &[], "GetBucketWebsite"),
            ("GET", "/abc?versions&prefix=a", &[], "ListObjectVersions"),
            ("GET", "/abc/k?acl", &[], "GetObjectAcl"),
            ("GET", "/abc/k?attributes&versionId=null", &[], "GetObjectAttributes"),
            ("GET", "/abc/k?legal-hold", &[], "GetObjectLegalHold"),
            ("GET", "/abc/k?retention", &[], "GetObjectRetention"),
            ("GET", "/abc/k?tagging", &[], "GetObjectTagging"),
            ("GET", "/abc", &[], "ListObjects"),
            ("GET", "/abc?list-type=2&prefix=acl", &[], "ListObjectsV2"),
            ("POST", "/abc?delete", &[], "DeleteObjects"),
            ("GET", "/abc?uploads", &[], "ListMultipartUploads"),
            ("POST", "/abc", &[], "PostObject"),
            ("PUT", "/abc/k", &[], "PutObject"),
            ("PUT", "/abc/k", COPY, "CopyObject"),
            ("GET", "/abc/k?versionId=null", &[], "GetObject"),
            ("GET", "/abc/k?partNumber=1", &[], "GetObject"),
            ("HEAD", "/abc/k", &[], "HeadObject"),
            ("DELETE", "/abc/k", &[], "DeleteObject"),
            ("POST", "/abc/k?uploads", &[], "CreateMultipartUpload"),
            ("PUT", "/abc/k?uploadId=u&partNumber=1", &[], "UploadPart"),
            ("PUT", "/abc/k?uploadId=u&partNumber=1", COPY, "UploadPartCopy"),
            ("POST", "/abc/k?uploadId=u", &[], "CompleteMultipartUpload"),
            ("DELETE", "/abc/k?uploadId=u", &[], "AbortMultipartUpload"),
            ("GET", "/abc/k?uploadId=u", &[], "ListParts"),
            ("DELETE", "/abc/k?x-my-note=1&X-Id=DeleteObject", &[], "DeleteObject"),
            ("GET", "/abc/k?v=3&1234", &[], "GetObject"),
            ("GET", "/abc?list-type=2&marker=&metadata=true", &[], "ListObjectsV2"),
        ];
        let mut seen = routed_changes_and_control();
        for (method, path, headers, name) in routes.iter().chain(ON_DATASETS) {
            assert_eq!(ask(method, path, headers), *name, "{method} {path}");
            seen.insert(*name);
        }
        for operation in Operation::ALL {
            assert!(seen.contains(operation.name()), "{} has no route", operation.name());
        }
    }

    #[test]
    fn nothing_is_taken_for_something_else() {
        let routes: &[Case] = &[
            ("DELETE", "/abc?acl", &[], "NotImplemented"),
            ("DELETE", "/abc?versioning", &[], "NotImplemented"),
            ("HEAD", "/abc?versioning", &[], "NotImplemented"),
            ("GET", "/abc/k?versioning", &[], "NotImplemented"),
            ("GET", "/abc?versioning&location", &[], "MethodNotAllowed"),
            ("GET", "/abc?versioning&acl", &[], "MethodNotAllowed"),
            ("GET", "/abc?versions&uploads", &[], "MethodNotAllowed"),
            ("GET", "/abc/k?tagging&partNumber=1", &[], "MethodNotAllowed"),
            ("GET", "/abc?tagging&versionId=null", &[], "InvalidArgument"),
            ("PUT", "/abc/k?acl", &[], "PutObjectAcl"),
            ("GET", "/abc/k?part&uploadId=u&partNumber=1", &[], "NotImplemented"),
            ("GET", "/abc/k?torrent", &[], "NotImplemented"),
            ("GET", "/abc/k?acl&torrent", &[], "NotImplemented"),
            ("HEAD", "/abc/k?attributes", &[], "NotImplemented"),
            ("GET", "/abc/k?lambdaarn=a", &[], "NotImplemented"),
            ("DELETE", "/abc/k", IF_MATCH, "DeleteObject"),
            ("PUT", "/abc?uploads", &[], "MethodNotAllowed"),
            ("PUT", "/abc?delete", &[], "MethodNotAllowed"),
            ("DELETE", "/abc?location", &[], "MethodNotAllowed"),
            ("GET", "/abc/k?uploads", &[], "MethodNotAllowed"),
            ("HEAD", "/abc/k?uploadId=u", &[], "MethodNotAllowed"),
            ("POST", "/abc/k", &[], "MethodNotAllowed"),
            ("POST", "/abc/k?delete", &[], "MethodNotAllowed"),
            ("PATCH", "/abc/k", &[], "MethodNotAllowed"),
            ("DELETE", "/", &[], "MethodNotAllowed"),
            ("DELETE", "/abc/k?partNumber=1", &[], "MethodNotAllowed"),
            ("PUT", "/abc/k?partNumber=1", &[], "InvalidArgument"),
            ("PUT", "/abc/k?uploadId=1", &[], "InvalidArgument"),
            ("PUT", "/abc/k?versionId=null", &[], "InvalidArgument"),
            ("GET", "/abc?list-type=3", &[], "InvalidArgument"),
            ("GET", "/abc/k", COPY, "InvalidArgument"),
            ("GET", "/abc/k?versionId=", &[], "InvalidArgument"),
            ("GET", "/abc/k?versionId=x", &[], "InvalidArgument"),
            ("GET", "/abc/k?versionId=J_OZAfQyIV9A8LxVtTgWURQa8T2ABEUb", &[], "NoSuchVersion"),
            ("DELETE", "/abc/k?versionId=J_OZAfQyIV9A8LxVtTgWURQa8T2ABEUb", &[], "NoSuchVersion"),
            ("DELETE", "/abc?some-future-config", &[], "NotImplemented"),
            ("PUT", "/abc?some-future-config=1", &[], "NotImplemented"),
            ("PUT", "/abc/k?some-future-thing", &[], "NotImplemented"),
            ("DELETE", "/abc/k?prefix=a", &[], "NotImplemented"),
            ("POST", "/abc?delete&id=1", &[], "NotImplemented"),
            ("GET", "/abc?default-storage-class", &[], "NotImplemented"),
            ("HEAD", "/abc/k?some-future-thing=", &[], "NotImplemented"),
            ("GET", "/?list-type=2", &[], "NotImplemented"),
        ];
        for (method, path, headers, code) in routes {
            assert_eq!(ask(method, path, headers), *code, "{method} {path}");
        }
    }
}
