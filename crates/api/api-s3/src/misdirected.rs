//! Requests that were meant for a bucket in the host name, sent to a host that is not in `--domain`. Read in path style
//! they ask for something else: DeleteObject of `photos` would delete the bucket `photos`, and an empty PutObject make
//! one. What betrays them is refused, with the question that leads to the cause.
//!
//! The server serves path style at such a host, unless the host begins with the name of one of the caller's buckets. Then
//! the request must show that it is in path style: by its parameters, or as a read whose path repeats that bucket.

use futures::future::try_join_all;
use http::{HeaderMap, Method};
use objects::{GetError, GetRequest};
use tenancy::action::GetObject;
use tenancy::{Principal, Refusal, Requester};
use types::{BucketName, ObjectKey};

use crate::address::{Host, Target};
use crate::config::S3Config;
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::ops::Operation;
use crate::parameters;
use crate::query::Query;
use crate::request_checks::Admitted;
use crate::route::route;

/// Headers that only a request for an object has.
const OBJECT_HEADERS: [&str; 6] = [
    "x-amz-checksum-",
    "x-amz-decoded-content-length",
    "x-amz-meta-",
    "x-amz-sdk-checksum-algorithm",
    "x-amz-storage-class",
    "x-amz-trailer",
];

/// Replaces the `error` of a request that has no route in path style, if it has one with the bucket in the host name.
pub(crate) fn explain_unrouted(
    error: ApiError,
    method: &Method,
    target: &Target,
    query: &Query,
    headers: &HeaderMap,
    host: &Host,
) -> ApiError {
    let Some(bucket) = host.buckets.first().cloned() else { return error };
    let hosted = match path_as_key(target) {
        Some(key) => Target::Object(bucket, key),
        None if *target == Target::Service => Target::Bucket(bucket),
        None => return error,
    };
    match route(method, &hosted, query, headers) {
        Ok(operation) => {
            refused(format!("This is {} if the host names a bucket.", operation.name()), host)
        }
        Err(_) => error,
    }
}

/// Refuses a request that says itself that it is another one than its host and its path make of it.
pub(crate) fn check_itself(
    operation: Operation,
    query: &Query,
    headers: &HeaderMap,
    host: &Host,
) -> ApiResult<()> {
    // AWS's SDKs name the operation in the query.
    if let Some(said) = query.get("x-id").filter(|said| *said != operation.name()) {
        if !Operation::ALL.iter().any(|built| built.name() == said) {
            return Err(ApiError::unbuilt(&format!("x-id={}", crate::address::clip(said))));
        }
        let made = operation.name();
        let message = format!("This is {made} by its host and path, and {said} by its x-id.");
        return Err(refused(message, host));
    }
    let is_of_object = |name: &str| OBJECT_HEADERS.iter().any(|prefix| name.starts_with(prefix));
    let is_object = headers.keys().any(|name| is_of_object(name.as_str()));
    if operation == Operation::CreateBucket && !host.buckets.is_empty() && is_object {
        let message = "This is CreateBucket by its host and path, and has headers of an object.";
        return Err(refused(message.to_owned(), host));
    }
    Ok(())
}

/// Refuses a request that may be meant for a bucket of the caller that the host names.
pub(crate) async fn check_buckets(
    config: &S3Config,
    principal: Option<&Principal>,
    request: &Admitted,
) -> ApiResult<()> {
    let Some(principal) = principal else { return Ok(()) };
    let host = &request.host;
    // Version 2 signs the bucket, wherever it stands: such a request says which it means.
    let is_version_2 = request.credential.claim().is_some_and(|it| it.means().is_version_2());
    let is_certain = is_version_2 || is_in_path_style(request);
    if host.buckets.is_empty() || is_certain {
        return Ok(());
    }
    let owned = try_join_all(host.buckets.iter().map(|name| owned(config, principal, name)));
    for bucket in owned.await?.into_iter().flatten() {
        // Links such as `media.example.com/media/a.jpg` are common, and they read no other bucket.
        let repeats_bucket = request.target.bucket() == Some(bucket);
        if request.is_read
            && repeats_bucket
            && !has_object(config, principal, bucket, request).await?
        {
            continue;
        }
        let message = format!(
            "This host names your bucket {bucket}, so the request may be meant for that bucket, or not."
        );
        return Err(refused(message, host));
    }
    Ok(())
}

/// Whether a request has parameters that only what it asks for in path style has.
fn is_in_path_style(request: &Admitted) -> bool {
    let query = &request.query;
    let names_operation = query.get("x-id") == Some(request.operation.name());
    match request.target {
        Target::Service => {
            names_operation || query.has("bucket-region") || query.has("max-buckets")
        }
        Target::Bucket(_) => {
            // Objects have these two sub-resources too.
            let is_proof = |name: &&str| !["acl", "tagging"].contains(name) && query.has(name);
            names_operation || parameters::of(request.operation).iter().any(is_proof)
        }
        Target::Object(..) => false,
    }
}

/// `name`, if the caller's tenant has a bucket of that name.
async fn owned<'n>(
    config: &S3Config,
    principal: &Principal,
    name: &'n BucketName,
) -> ApiResult<Option<&'n BucketName>> {
    match config.gate.own_settings(name.clone()).await {
        Ok(bucket) => Ok((bucket.resource().owner == principal.account).then_some(name)),
        Err(Refusal::NoSuchBucket) => Ok(None),
        Err(error) => Err(mapping::refusal(error)),
    }
}

/// The key that the whole path names if the host names the bucket.
fn path_as_key(target: &Target) -> Option<ObjectKey> {
    ObjectKey::new(target.resource().strip_prefix('/')?).ok()
}

/// Whether `bucket` has the object that the whole path names, and the caller may read it.
async fn has_object(
    config: &S3Config,
    principal: &Principal,
    bucket: &BucketName,
    request: &Admitted,
) -> ApiResult<bool> {
    let Some(key) = path_as_key(&request.target) else { return Ok(false) };
    let object = (bucket.clone(), key);
    let requester = Requester::new(principal, &request.context);
    let may_read = config.gate.permits::<GetObject>(requester, object.clone()).await;
    if !may_read.map_err(mapping::refusal)? {
        return Ok(false);
    }
    let proof = config.gate.authorize::<GetObject>(principal, object, &request.context).await;
    let proof = proof.map_err(mapping::refusal)?;
    match config.engine.head_object(proof, GetRequest::default()).await {
        Ok(_) | Err(GetError::NeedsSignature) => Ok(true),
        Err(GetError::NoSuchKey | GetError::DeleteMarker { .. }) => Ok(false),
        Err(error) => Err(mapping::get(error, None)),
    }
}

fn refused(message: String, host: &Host) -> ApiError {
    ApiError::with(Code::InvalidRequest, message).asking(host)
}

impl ApiError {
    /// Adds the question whether the host is missing in `--domain`, if it can be.
    fn asking(self, host: &Host) -> Self {
        let Some((name, domain)) = host.name_and_domain() else { return self };
        let message = format!(
            "{}. Is this host missing in --domain? That needs {domain} when buckets are in host names, and {name} when they \
             are in paths.",
            self.message().trim_end_matches('.')
        );
        self.saying(message)
    }
}
