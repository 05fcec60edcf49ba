//! `GET ?lambdaArn=`: the result of a function on the object, and that function's read of the original.

use std::collections::BTreeMap;

use http::{HeaderValue, header};
use object_functions::{
    FunctionCall, FunctionError, FunctionReply, InputObject, ObjectFunction, ObjectFunctions,
};
use objects::{GetRequest, ReadProof};
use tenancy::Principal;
use tenancy::action::GetObject;
use types::{AccessKeyId, percent};

use crate::address::clip;
use crate::billing::BilledResource as _;
use crate::call::{Call, CallHead};
use crate::condition_keys::KeyScope;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::snapshot;
use crate::mapping;
use crate::query::Query;
use crate::reply::{Reply, ReplyBody};

/// Stands in the audit log in place of an access key.
const READER: &str = "undercroft-function";
/// The headers of a function's reply that reach the client, with those of metadata.
const FORWARDED: [&str; 10] = [
    "accept-ranges",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-range",
    "content-type",
    "etag",
    "expires",
    "last-modified",
];

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let arn = call.query.get("lambdaArn").unwrap_or_default();
    let form = "The ARN of a function is arn:minio:s3-object-lambda::NAME:webhook.";
    let name = ObjectFunction::name_in(arn)
        .ok_or_else(|| ApiError::argument("lambdaArn", clip(arn), form))?;
    let proof = Box::pin(authorize(&call)).await?;
    let (tenant, bucket) = (proof.bucket().owner, proof.bucket().id);
    // Completes the decision on the object's tags. The ticket opens only this revision.
    let info = call
        .engine()
        .head_object(proof, GetRequest::default())
        .await
        .map_err(|error| mapping::get(error, None))?;
    let snapshot = snapshot::named(&call)?.map(str::to_owned);
    let version = info.version.filter(|_| snapshot.is_none()).map(|version| version.to_string());
    let called = functions(&call)?.call(FunctionCall {
        name,
        path: (call.bucket()?.as_str(), call.key()?.as_str()),
        object: InputObject { tenant, bucket, etag: info.etag, version, snapshot },
        request: without_credentials(&call),
        access_key: call.principal.as_ref().map_or("", |it| it.access_key.as_str()),
    });
    let (status, headers, body) = match Box::pin(called).await.map_err(error)? {
        FunctionReply::Result(status, headers, body) => (status, headers, body),
        FunctionReply::Refusal(status, code, message) => {
            let by_status =
                [Code::AccessDenied, Code::NoSuchKey, Code::InvalidRange, Code::ServiceUnavailable];
            let known =
                Code::find(&code).into_iter().chain(by_status).find(|it| it.status() == status);
            let other =
                if status.is_client_error() { Code::FunctionRefused } else { Code::FunctionFailed };
            return Err(ApiError::with(known.unwrap_or(other), message)
                .detail("FunctionErrorCode", clip(&code)));
        }
    };
    let mut reply = Reply::empty(status);
    reply.set(header::CONTENT_TYPE, "binary/octet-stream");
    for (name, value) in &headers {
        if FORWARDED.contains(&name.as_str()) || name.as_str().starts_with("x-amz-meta-") {
            reply.headers.insert(name, value.clone());
        }
    }
    reply.body = ReplyBody::open_stream(futures::stream::try_unfold(body, |mut body| async move {
        body.next_chunk().await.map(|chunk| chunk.map(|chunk| (chunk, body)))
    }));
    Ok(reply)
}

/// A caller who may read the original needs no further permission.
async fn authorize(call: &Call) -> ApiResult<ReadProof> {
    let is_current = !call.query.has("versionId") && snapshot::named(call)?.is_none();
    if is_current && !call.is_permitted::<GetObject>(call.object()?, KeyScope::Operation).await? {
        let (keys, context) = (call.keys(KeyScope::Operation), call.expecting_owner()?);
        match call
            .shared
            .config
            .gate
            .authorize_function(call.requester(&context, &keys), call.object()?)
            .await
        {
            Ok(proof) => return proof.resource().charge().map(|()| ReadProof::for_function(proof)),
            // The object's tags may still allow the original.
            Err(tenancy::Refusal::AccessDenied) => {}
            Err(refusal) => return Err(mapping::refusal(refusal)),
        }
    }
    snapshot::may_read(call).await
}

/// A signature would let the function repeat the client's request.
fn without_credentials(call: &Call) -> (String, BTreeMap<String, Vec<String>>) {
    let is_open = |name: &str| {
        !["authorization", "cookie", "signature", "token", "customer-key"]
            .iter()
            .any(|part| name.to_lowercase().contains(part))
    };
    let encode = |text| percent::encode(text, percent::COMPONENT);
    let pairs = call.query.iter().filter(|(name, _)| is_open(name));
    let query =
        Vec::from_iter(pairs.map(|(name, value)| format!("{}={}", encode(name), encode(value))));
    let mut headers = BTreeMap::<_, Vec<_>>::new();
    for (name, value) in call.headers.iter().filter(|(name, _)| is_open(name.as_str())) {
        // Go's spelling, which functions for MinIO expect.
        let words =
            name.as_str().split_inclusive('-').map(|word| word[..1].to_uppercase() + &word[1..]);
        headers
            .entry(String::from_iter(words))
            .or_default()
            .push(String::from_utf8_lossy(value.as_bytes()).into_owned());
    }
    (query.join("&"), headers)
}

/// The GetObject that a function's ticket stands for: by the bucket's owner, of one revision.
pub(super) async fn as_input(call: &Call, ticket: &str) -> ApiResult<Call> {
    let denied = || {
        ApiError::with(
            Code::AccessDenied,
            "This URL of a function's input is not valid, or has expired.",
        )
    };
    let input = functions(call)?
        .verify(ticket, call.key()?.as_str())
        .await
        .map_err(error)?
        .ok_or_else(denied)?;
    let bucket = call
        .shared
        .config
        .gate
        .own_settings(call.bucket()?.clone())
        .await
        .map_err(mapping::refusal)?;
    if bucket.resource().id != input.bucket {
        return Err(denied());
    }
    let mut headers = call.headers.clone();
    headers.insert(
        header::IF_MATCH,
        HeaderValue::try_from(format!("\"{}\"", input.etag)).map_err(|_| denied())?,
    );
    headers.remove(snapshot::VERSION);
    if let Some(snapshot) = input.snapshot {
        headers.insert(snapshot::VERSION, HeaderValue::try_from(snapshot).map_err(|_| denied())?);
    }
    let query =
        Query::parse(input.version.map(|version| format!("versionId={version}")).as_deref())?;
    let principal =
        Some(Principal::root(input.tenant, AccessKeyId::new(READER).map_err(|_| denied())?));
    Ok(call.derive(CallHead { principal, query, headers, ..call.head().clone() }))
}

fn functions(call: &Call) -> ApiResult<&ObjectFunctions> {
    call.shared.config.functions.as_ref().ok_or_else(|| ApiError::unbuilt("functions"))
}

fn error(error: FunctionError) -> ApiError {
    match error {
        FunctionError::Invalid(_) | FunctionError::NotFound(_) => {
            ApiError::with(Code::LambdaArnNotFound, error.to_string())
        }
        FunctionError::Failed(cause) => {
            tracing::warn!("a function has failed: {cause}");
            Code::FunctionFailed.into()
        }
        other => mapping::of_kind(other.kind()),
    }
}
