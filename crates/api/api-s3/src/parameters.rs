//! Which query parameters each operation has. What a request says must be understood before it changes anything: a
//! parameter that is not known may be a sub-resource of a later S3, and then the request asks for something else.
//!
//! A read may carry others that have a value (`?v=3`): they are ignored, as on AWS. So are, everywhere, those that
//! begin with `x-`, which S3 leaves to its users.

use front::signature::VendorHeader;
use http::Method;

use crate::changes;
use crate::error::{ApiError, ApiResult, Code};
use crate::ops::Operation;
use crate::query::Query;

/// The parameters of an operation, with the one that selects it.
pub(crate) fn of(operation: Operation) -> &'static [&'static str] {
    match operation {
        Operation::ListBuckets => &["bucket-region", "continuation-token", "max-buckets", "prefix"],
        Operation::CreateBucket
        | Operation::HeadBucket
        | Operation::DeleteBucket
        | Operation::PutObject
        | Operation::PostObject
        | Operation::CopyObject => &[],
        Operation::GetBucketLocation => &["location"],
        Operation::ListObjects => &["delimiter", "encoding-type", "marker", "max-keys", "prefix"],
        Operation::ListObjectsV2 => &[
            "continuation-token",
            "delimiter",
            "encoding-type",
            "fetch-owner",
            "list-type",
            "max-keys",
            "prefix",
            "start-after",
        ],
        Operation::ListObjectVersions => &[
            "delimiter",
            "encoding-type",
            "key-marker",
            "max-keys",
            "prefix",
            "version-id-marker",
            "versions",
        ],
        Operation::GetObject | Operation::HeadObject => &[
            "partNumber",
            "response-cache-control",
            "response-content-disposition",
            "response-content-encoding",
            "response-content-language",
            "response-content-type",
            "response-expires",
            "versionId",
        ],
        Operation::DeleteObject => &["versionId"],
        Operation::DeleteObjects => &["delete"],
        Operation::CreateMultipartUpload => &["uploads"],
        Operation::UploadPart | Operation::UploadPartCopy => &["partNumber", "uploadId"],
        Operation::CompleteMultipartUpload | Operation::AbortMultipartUpload => &["uploadId"],
        Operation::ListParts => &["encoding-type", "max-parts", "part-number-marker", "uploadId"],
        Operation::ListMultipartUploads => &[
            "delimiter",
            "encoding-type",
            "key-marker",
            "max-uploads",
            "prefix",
            "upload-id-marker",
            "uploads",
        ],
        _ => changes::parameters_of(operation).unwrap_or_else(|| of_read(operation)),
    }
}

/// The same for reads by a sub-resource.
fn of_read(operation: Operation) -> &'static [&'static str] {
    match operation {
        Operation::GetBucketAbac => &["abac"],
        Operation::GetBucketAccelerateConfiguration => &["accelerate"],
        Operation::GetBucketAcl => &["acl"],
        Operation::GetBucketAnalyticsConfiguration => &["analytics", "id"],
        Operation::GetBucketCors => &["cors"],
        Operation::GetBucketEncryption => &["encryption"],
        Operation::GetBucketIntelligentTieringConfiguration => &["id", "intelligent-tiering"],
        Operation::GetBucketInventoryConfiguration => &["id", "inventory"],
        Operation::GetBucketLifecycleConfiguration => &["lifecycle"],
        Operation::GetBucketLogging => &["logging"],
        Operation::GetBucketMetricsConfiguration => &["id", "metrics"],
        Operation::GetBucketNotificationConfiguration => &["notification"],
        Operation::GetBucketOwnershipControls => &["ownershipControls"],
        Operation::GetBucketPolicy => &["policy"],
        Operation::GetBucketPolicyStatus => &["policyStatus"],
        Operation::GetBucketReplication => &["replication"],
        Operation::GetBucketRequestPayment => &["requestPayment"],
        Operation::GetBucketTagging => &["tagging"],
        Operation::GetBucketVersioning => &["versioning"],
        Operation::GetBucketWebsite => &["website"],
        Operation::GetObjectAcl => &["acl", "versionId"],
        Operation::GetObjectAttributes => &["attributes", "versionId"],
        Operation::GetObjectLegalHold => &["legal-hold", "versionId"],
        Operation::GetObjectLockConfiguration => &["object-lock"],
        Operation::GetObjectRetention => &["retention", "versionId"],
        Operation::GetObjectTagging => &["tagging", "versionId"],
        Operation::GetObjectThroughFunction => &["lambdaArn", "versionId"],
        Operation::GetPublicAccessBlock => &["publicAccessBlock"],
        Operation::ListenBucketNotification => &["events", "ping", "prefix", "suffix"],
        Operation::ListBucketAnalyticsConfigurations => &["analytics", "continuation-token"],
        Operation::ListBucketIntelligentTieringConfigurations => {
            &["continuation-token", "intelligent-tiering"]
        }
        Operation::ListBucketInventoryConfigurations => &["continuation-token", "inventory"],
        Operation::ListBucketMetricsConfigurations => &["continuation-token", "metrics"],
        _ => &[],
    }
}

/// Refuses what a request says in its query and the operation does not know.
pub(crate) fn check(
    method: &Method,
    operation: Operation,
    query: &Query,
    is_replica: bool,
) -> ApiResult<()> {
    let known = of(operation);
    let is_read = [Method::GET, Method::HEAD].contains(method);
    for (name, value) in query.iter() {
        let is_known = known.contains(&name) || (is_replica && name == "versionId");
        if is_known || starts_with(name, "x-") || belongs_to_presigned_url(name, query) {
            continue;
        }
        // A sub-resource is written without a value. So may be the parameters of another listing.
        let is_word = name.starts_with(|c: char| c.is_ascii_alphabetic());
        let is_subresource = value.is_empty() && is_word && !is_of_another(name);
        if !is_read || is_subresource || operation == Operation::ListBuckets {
            return Err(ApiError::unbuilt(&format!("?{}", crate::address::clip(name))));
        }
    }
    Ok(())
}

fn is_of_another(name: &str) -> bool {
    Operation::ALL.iter().any(|operation| of(*operation).contains(&name))
}

/// Refuses `x-amz-*` parameters of a request that changes something and is signed by header: there they would have to
/// be headers, and to ignore them could make a copy an empty object.
pub(crate) fn check_headers_in(query: &Query, method: &Method) -> ApiResult<()> {
    if [Method::GET, Method::HEAD].contains(method) {
        return Ok(());
    }
    match query.iter().find(|(name, _)| starts_with(name, "x-amz-")) {
        Some((name, _)) => Err(ApiError::with(
            Code::InvalidArgument,
            "Only a presigned URL has x-amz-* parameters: send it as a header.",
        )
        .detail("ArgumentName", crate::address::clip(name))),
        None => Ok(()),
    }
}

/// Refuses a vendor's header in a query that cannot stand for headers. To ignore it would serve the present in place
/// of a snapshot.
pub(crate) fn refuse_vendor_headers(query: &Query) -> ApiResult<()> {
    let Some(header) = query.iter().find_map(|(name, _)| VendorHeader::find(name)) else {
        return Ok(());
    };
    let message = "Only a presigned URL of Signature Version 4 has this parameter: send it as a signed header.";
    Err(ApiError::with(Code::InvalidArgument, message).detail("ArgumentName", header.name()))
}

/// Headers that a presigned URL may carry as parameters. AWS's SDK 2 for JavaScript puts them there.
pub(crate) const CONTENT_HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
];

/// Whether presigning has added this parameter.
fn belongs_to_presigned_url(name: &str, query: &Query) -> bool {
    let is_among = |names: &[&str]| names.iter().any(|known| name.eq_ignore_ascii_case(known));
    if is_among(&CONTENT_HEADERS) {
        return query.has("X-Amz-Signature") || query.has("AWSAccessKeyId");
    }
    let is_signature = ["AWSAccessKeyId", "Expires", "Signature"].contains(&name);
    (is_signature || is_among(&["content-length"])) && query.has("AWSAccessKeyId")
}

fn starts_with(name: &str, prefix: &str) -> bool {
    name.get(..prefix.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(prefix))
}
