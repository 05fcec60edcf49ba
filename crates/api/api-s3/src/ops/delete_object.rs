//! DeleteObject, and the permissions and answers that DeleteObjects shares with it.

use front::ExactRequest;
use http::{HeaderMap, StatusCode};
use objects::{
    DeleteConditions, DeleteOutcome, DeleteRequest, EtagCondition, Failure, ReplicaError,
    ReplicaSource, VersionName, VersionProof,
};
use tenancy::action::{
    Action, BypassGovernanceRetention, DeleteObject, DeleteObjectVersion, GetObject,
    ReplicateDelete,
};
use tenancy::{Authorized, ObjectRef};
use types::ObjectKey;

use super::forced_delete;
use crate::address::clip;
use crate::call::Call;
use crate::condition_keys::KeyScope;
use crate::dates::parse_http_date;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::{replica, version};
use crate::headers::write_conditions;
use crate::mapping;
use crate::reply::Reply;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    if call.is_replica() {
        return Box::pin(delete_replica(&call)).await;
    }
    if forced_delete::is_asked(&call)? {
        let path = Some(call.key()?.as_str().trim_matches('/')).filter(|path| !path.is_empty());
        if path.is_none()
            || call.query.has("versionId")
            || conditions(&call)? != DeleteConditions::default()
        {
            return Err(ApiError::with(
                Code::InvalidRequest,
                "A forced deletion takes a path, and no version or condition.",
            ));
        }
        Box::pin(forced_delete::purge(&call, path)).await?;
        return Ok(Reply::empty(StatusCode::NO_CONTENT));
    }
    let name = call.query.get("versionId").map(|text| version::parse("versionId", text));
    let target = DeleteTarget::new(call.key()?.clone(), name.transpose()?, conditions(&call)?)?;
    let request = authorize(&call, &[&target]).await?.pop().ok_or(Code::InternalError)??;
    let marker = target.judge(call.engine().delete_object(request).await)?;
    let mut reply = Reply::empty(StatusCode::NO_CONTENT);
    if marker.is_some() {
        reply.set_amz(version::MARKER_HEADER, "true");
    }
    version::describe(&mut reply, version::HEADER, marker.or(target.name));
    Ok(reply)
}

/// Stores another site's delete marker, or removes a version that it has removed.
async fn delete_replica(call: &Call) -> ApiResult<Reply> {
    let mut source = replica::source(call)?;
    // As in an ordinary delete, only a removal has the condition key of its version.
    let removed = (!replica::names_marker(&call.headers)).then_some(source.name);
    let proof = replica::may::<ReplicateDelete>(call, KeyScope::Deletion(removed, None)).await?;
    if call.query.nonempty("versionId").is_none() {
        return Err(ApiError::argument(
            "versionId",
            "",
            "The delete of a replica must name a version.",
        ));
    }
    // The date in MinIO's removal is not that of the version.
    if removed.is_some() && replica::toggles_markers(&call.headers) {
        source.written_ns = None;
    }
    let outcome = match removed {
        None => Box::pin(mark_replica(call, proof, &source)).await?,
        Some(_) => call.engine().remove_replica(proof, &source).await.map_err(mapping::failure)?,
    };
    let mut reply = Reply::empty(StatusCode::NO_CONTENT);
    if let DeleteOutcome::Marked(_) | DeleteOutcome::MarkerRemoved = outcome {
        reply.set_amz(version::MARKER_HEADER, "true");
    }
    version::describe(&mut reply, version::HEADER, Some(source.name));
    Ok(reply)
}

/// Stores a delete marker. MinIO repeats the request to remove the marker, which takes a decision of its own.
async fn mark_replica(
    call: &Call,
    proof: Authorized<ReplicateDelete>,
    source: &ReplicaSource,
) -> ApiResult<DeleteOutcome> {
    match call.engine().mark_replica(proof, source).await {
        Err(Failure::Replica(ReplicaError::Stored)) => {}
        outcome => return outcome.map_err(mapping::failure),
    }
    if !replica::toggles_markers(&call.headers) {
        return Ok(DeleteOutcome::Marked(source.name));
    }
    let removal = KeyScope::Deletion(Some(source.name), None);
    let proof = replica::may::<ReplicateDelete>(call, removal).await?;
    call.engine().remove_replica(proof, source).await.map_err(mapping::failure)
}

/// One delete, as the client asked for it.
pub(super) struct DeleteTarget {
    pub(super) key: ObjectKey,
    name: Option<VersionName>,
    conditions: DeleteConditions,
}

impl DeleteTarget {
    /// As on AWS, conditions apply to the current version only.
    pub(super) fn new(
        key: ObjectKey,
        name: Option<VersionName>,
        conditions: DeleteConditions,
    ) -> ApiResult<Self> {
        if name.is_some() && conditions != DeleteConditions::default() {
            return Err(ApiError::with(
                Code::NotImplemented,
                "A conditional delete applies to the current version. Send the condition or the version id, not both.",
            ));
        }
        Ok(Self { key, name, conditions })
    }

    /// The refusal, or the delete marker that the delete has added or removed.
    pub(super) fn judge(
        &self,
        outcome: Result<DeleteOutcome, Failure>,
    ) -> ApiResult<Option<VersionName>> {
        match outcome.map_err(mapping::failure)? {
            DeleteOutcome::Mismatch => Err(Code::PreconditionFailed.into()),
            DeleteOutcome::Absent if self.conditions.if_match.is_some() => {
                Err(Code::NoSuchKey.into())
            }
            DeleteOutcome::Absent | DeleteOutcome::Removed => Ok(None),
            DeleteOutcome::MarkerRemoved => Ok(self.name),
            DeleteOutcome::Marked(name) => Ok(Some(name)),
        }
    }

    /// A comparison of ETags reveals the content, so it needs the permission to read.
    fn compares_etag(&self) -> bool {
        matches!(self.conditions.if_match, Some(EtagCondition::OneOf(_)))
    }
}

/// The engine's request for each target, or its refusal. A caller who may not bypass governance mode can still delete unlocked versions.
pub(super) async fn authorize(
    call: &Call,
    targets: &[&DeleteTarget],
) -> ApiResult<Vec<ApiResult<DeleteRequest>>> {
    let bypass = call.headers.get("x-amz-bypass-governance-retention");
    let bypasses = bypass.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"));
    let mut current = ask::<DeleteObject>(call, targets, |target| target.name.is_none()).await?;
    let mut named =
        ask::<DeleteObjectVersion>(call, targets, |target| target.name.is_some()).await?;
    let mut reads = ask::<GetObject>(call, targets, DeleteTarget::compares_etag).await?;
    let mut bypass = ask::<BypassGovernanceRetention>(call, targets, |_| bypasses).await?;
    let request = |target: &&DeleteTarget| -> ApiResult<DeleteRequest> {
        let bypass = bypass.next().and_then(Result::ok);
        let read = if target.compares_etag() { reads.next() } else { None };
        let proof = match target.name {
            None => VersionProof::Current(current.next().ok_or(Code::InternalError)??),
            Some(name) => VersionProof::Named(named.next().ok_or(Code::InternalError)??, name),
        };
        let reader = read.transpose()?;
        Ok(DeleteRequest { proof, conditions: target.conditions.clone(), bypass, reader })
    };
    Ok(targets.iter().map(request).collect())
}

/// The gate's answers for the targets that need `A`, in order.
async fn ask<A: Action<Resource = ObjectRef>>(
    call: &Call,
    targets: &[&DeleteTarget],
    needs: impl Fn(&DeleteTarget) -> bool,
) -> ApiResult<std::vec::IntoIter<ApiResult<Authorized<A>>>> {
    let mut keys = Vec::new();
    for target in targets.iter().filter(|target| needs(target)) {
        let scope = KeyScope::Deletion(target.name, target.conditions.if_match.as_ref());
        keys.push((target.key.clone(), call.keys(scope)));
    }
    let answers = if keys.is_empty() { Vec::new() } else { call.may_objects::<A>(keys).await? };
    Ok(answers.into_iter())
}

fn conditions(call: &Call) -> ApiResult<DeleteConditions> {
    let headers = &call.headers;
    let etags = write_conditions(headers)?;
    if etags.if_none_match.is_some() {
        return Err(ApiError::unbuilt("If-None-Match").detail("Header", "If-None-Match"));
    }
    Ok(DeleteConditions {
        if_match: etags.if_match,
        len: condition(headers, version::IF_SIZE_HEADER, |text| text.parse().ok())?,
        last_modified: condition(headers, version::IF_TIME_HEADER, parse_http_date)?,
        revision: match call.exact {
            Some(ExactRequest::DeleteAt(revision)) => Some(revision),
            Some(ExactRequest::Describe) | None => None,
        },
    })
}

fn condition<T>(
    headers: &HeaderMap,
    name: &'static str,
    parse: fn(&str) -> Option<T>,
) -> ApiResult<Option<T>> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    let text = value.to_str().unwrap_or_default();
    let parsed = parse(text).filter(|_| values.next().is_none());
    let message = "The condition must be one size in bytes, or one HTTP date.";
    parsed.map(Some).ok_or_else(|| ApiError::argument(name, clip(text), message))
}
