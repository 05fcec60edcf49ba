//! `GET ?lambdaArn=`: the result of a function on the object, and that function's read of the original.

use std::collections::BTreeMap;

use http::{HeaderValue, header};
use object_functions::{
    FunctionCall, FunctionError, FunctionReply, InputObject, InputReader, ObjectFunction,
    ObjectFunctions,
};
use objects::{GetRequest, ReadProof, VersionName, VersionProof};
use tenancy::action::{Action, GetObject};
use tenancy::policy::OpenKeys;
use tenancy::{Authorized, ObjectRef, Principal, Refusal, RequestContext, Requester};
use types::{AccessKeyId, percent};

use crate::address::clip;
use crate::billing::BilledResource as _;
use crate::call::{Call, CallHead};
use crate::condition_keys::KeyScope;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::{snapshot, version};
use crate::mapping;
use crate::query::Query;
use crate::reply::{Reply, ReplyBody};

/// Stands in the audit log in place of an access key, for a ticket without a reader.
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
    let keys = call.keys(KeyScope::Operation);
    let context = call.expecting_owner()?;
    let requester = call.requester(&context, &keys);
    let names_version = call.query.has("versionId");
    let proof =
        Box::pin(authorize(&call, requester, WantedObject::read(&call, names_version)?)).await?;
    let author = call.shared.config.gate.author(requester).await.map_err(mapping::refusal)?;
    let reader = Some(InputReader { author, function: name.to_owned(), names_version });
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
        object: InputObject { tenant, bucket, etag: info.etag, version, snapshot, reader },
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

/// The object that the client has asked for.
#[derive(Clone, Copy)]
enum WantedObject<'a> {
    /// The current one. A function's read names the version that was current at the call.
    Current(Option<VersionName>),
    Version(VersionName),
    InSnapshot(&'a str),
}

impl<'a> WantedObject<'a> {
    fn read(call: &'a Call, client_names_version: bool) -> ApiResult<Self> {
        if let Some(snapshot) = snapshot::named(call)? {
            return Ok(Self::InSnapshot(snapshot));
        }
        let name = call.query.get("versionId").map(|text| version::parse("versionId", text));
        Ok(match name.transpose()? {
            Some(name) if client_names_version => Self::Version(name),
            name => Self::Current(name),
        })
    }
}

/// Decides the client's request, and again each read of the function.
async fn authorize(
    call: &Call,
    requester: Requester<'_>,
    wanted: WantedObject<'_>,
) -> ApiResult<ReadProof> {
    let gate = &call.shared.config.gate;
    let object = call.object()?;
    match wanted {
        WantedObject::Current(name) => {
            let proof = gate.authorize_function(requester, object).await;
            Ok(ReadProof::for_function(charged(proof)?, name))
        }
        WantedObject::Version(name) => {
            let proof = gate.authorize_function_on_version(requester, object).await;
            Ok(VersionProof::<GetObject>::Named(charged(proof)?, name).into())
        }
        WantedObject::InSnapshot(snapshot) => {
            let keys = OpenKeys::version(requester.keys);
            let requester = Requester { keys: &keys, ..requester };
            let proof = gate.authorize_function_on_version(requester, object).await;
            Ok(ReadProof::in_snapshot(charged(proof)?, snapshot))
        }
    }
}

fn charged<A: Action<Resource = ObjectRef>>(
    answer: Result<Authorized<A>, Refusal>,
) -> ApiResult<Authorized<A>> {
    let proof = answer.map_err(mapping::refusal)?;
    proof.resource().charge()?;
    Ok(proof)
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

/// The GetObject that a function's ticket stands for, of one revision and by the function's client, with its proof.
pub(super) async fn as_input(call: &Call, ticket: &str) -> ApiResult<(Call, ReadProof)> {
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
    let head = CallHead { query, headers, ..call.head().clone() };
    if let Some(reader) = &input.reader {
        return as_reader(call, head, reader).await;
    }
    let owner = Principal::root(input.tenant, AccessKeyId::new(READER).map_err(|_| denied())?);
    let call = call.derive(CallHead { principal: Some(owner), ..head });
    let proof = snapshot::may_read(&call).await?;
    Ok((call, proof))
}

async fn as_reader(
    call: &Call,
    head: CallHead,
    reader: &InputReader,
) -> ApiResult<(Call, ReadProof)> {
    let acting = reader.author.acting_at(head.context.time);
    // The original travels over the function's connection, so a policy that demands TLS holds for both.
    let is_secure = acting.context().is_secure && head.context.is_secure;
    let context = RequestContext { is_secure, ..*acting.context() };
    let call = call.derive(CallHead { principal: acting.principal().cloned(), context, ..head });
    let wanted = WantedObject::read(&call, reader.names_version)?;
    let mut keys = acting.keys().clone();
    keys.push("s3:FunctionName", &reader.function);
    if let WantedObject::Version(name) = wanted {
        keys.push("s3:VersionId", version::text(name));
    }
    let requester = Requester { context: &context, keys: &keys, ..acting.requester() };
    let proof = authorize(&call, requester, wanted).await?;
    if reader.names_version {
        return Ok((call, proof));
    }
    // The proof has the version. The decisions on tags and locks must be those of the client, who named none.
    let head = CallHead { query: Query::parse(None)?, ..call.head().clone() };
    Ok((call.derive(head), proof))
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
