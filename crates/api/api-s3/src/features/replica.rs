//! Writes that keep a version's id, date and ETag, in MinIO's headers. They need the `s3:Replicate*` permissions in place
//! of those of an ordinary write, and the gate also applies the denies of the ordinary actions.

use front::signature::VendorHeader;
use http::{HeaderMap, HeaderName, StatusCode, header};
use objects::{
    ChangeCause, Etag, ObjectLock, RefillError, RefillOutcome, ReplicaError, ReplicaSource,
    ReplicaState, ReplicationStatus, Retention, RetentionMode, Tags, VersionName, VersionStamp,
    WriteResult,
};
use tenancy::Authorized;
use tenancy::action::{
    Action, BypassGovernanceRetention, PutObject, ReplicateObject, ReplicateTags,
};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use types::UnixMillis;

use super::lock::BucketLock;
use super::{lock, tags, version};
use crate::address::clip;
use crate::call::Call;
use crate::condition_keys::KeyScope;
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::{key_named, only_header, write_conditions};
use crate::reply::Reply;

const STATUS: &str = "x-amz-replication-status";
const REQUEST: &str = VendorHeader::ReplicaRequest.name();
const CHECK: &str = VendorHeader::ReplicaCheck.name();
const DATE: &str = VendorHeader::ReplicaDate.name();
const ETAG: &str = VendorHeader::ReplicaEtag.name();
const MARKER: &str = VendorHeader::ReplicaMarker.name();
const TAGS_AT: &str = VendorHeader::ReplicaTagsAt.name();
const HOLD_AT: &str = VendorHeader::ReplicaHoldAt.name();
/// A retention only grows, so the time of its change does not matter.
const RETENTION_AT: &str = "x-minio-source-replication-retention-timestamp";
/// Asks MinIO not to consult its own targets. This server never does.
const PROXY: &str = "x-minio-source-proxy-request";
const REVIVE: &str = VendorHeader::ReplicaRevive.name();
const REMOVED_AT: &str = VendorHeader::ReplicaRemovedAt.name();
/// See [`ReplicaSource::is_import`].
const IMPORT: &str = VendorHeader::ReplicaImport.name();
const STATE: &str = VendorHeader::ReplicaState.name();
const ORIGIN: &str = VendorHeader::ReplicaOrigin.name();
const REFILL: &str = VendorHeader::ReplicaRefill.name();
/// A sender asks again after it has refilled these.
const LOST_PIECES_NAMED_MAX: usize = 64;

fn is_set(headers: &HeaderMap, name: &str) -> bool {
    let value = key_named(headers, name).and_then(|key| headers.get(key));
    value.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"))
}

/// Whether the headers are those of another site's write.
pub(crate) fn is_marked(headers: &HeaderMap) -> bool {
    is_set(headers, REQUEST) || headers.get(STATUS).is_some_and(|status| status == "REPLICA")
}

/// Whether this request may have the header `name`, which no other may.
pub(crate) fn reads_header(is_replica: bool, name: &str) -> bool {
    name == PROXY
        || ([REQUEST, CHECK, DATE, ETAG, MARKER, TAGS_AT, HOLD_AT, RETENTION_AT].contains(&name)
            && is_replica)
}

/// The proof for a replica's request. MinIO's check of a key ends here.
pub(crate) async fn may<A: Action<Resource = tenancy::ObjectRef>>(
    call: &Call,
    scope: KeyScope<'_>,
) -> ApiResult<Authorized<A>> {
    let proof = call.may_within::<A>(call.object()?, scope).await.map_err(with_remedy::<A>)?;
    if call.headers.contains_key(CHECK) {
        call.engine().require_format_3("a replica").await.map_err(crate::mapping::failure)?;
        return Err(Code::ReplicationPermissionCheck.into());
    }
    if write_conditions(&call.headers)? != Default::default() {
        return Err(ApiError::with(
            Code::InvalidRequest,
            "The write of a replica has no conditions.",
        ));
    }
    Ok(proof)
}

/// The sender shows this message in its health.
fn with_remedy<A: Action>(error: ApiError) -> ApiError {
    if error.code() != Code::AccessDenied {
        return error;
    }
    error.saying(format!(
        "Access Denied. The sender needs {}, and each Deny of the ordinary write, delete, tagging or retention must exempt it.",
        A::NAME
    ))
}

/// The proof for a write of bytes, whether of a replica or not.
pub(crate) async fn may_write(call: &Call) -> ApiResult<Authorized<PutObject>> {
    if call.is_replica() {
        return Ok(Box::pin(may::<ReplicateObject>(call, KeyScope::Operation)).await?.into_write());
    }
    call.may_object::<PutObject>().await
}

/// The identity, the tags and the lock of a replica.
pub(crate) async fn requested(call: &Call) -> ApiResult<(ReplicaSource, Tags, ObjectLock)> {
    let mut source = source(call)?;
    let tags = tags::requested(call)?;
    if !tags.is_empty() || source.tags_at.0 > 0 {
        call.may_object::<ReplicateTags>().await.map_err(with_remedy::<ReplicateTags>)?;
    }
    let lock = lock::of_headers(call)?;
    if source.is_import && lock.retention.is_none() {
        Box::pin(may_skip_default_retention(call)).await?;
    }
    if lock.retention.is_some_and(|retention| retention.mode == RetentionMode::Compliance) {
        source.is_bypass_denied = call.is_denied::<BypassGovernanceRetention>().await?;
    }
    Ok((source, tags, lock))
}

/// An import gets no default retention. An ordinary write achieves that only by setting one that ends at once.
async fn may_skip_default_retention(call: &Call) -> ApiResult<()> {
    if let BucketLock::On(Some(mode)) = lock::of_bucket(call).await? {
        let retention = Retention::new(mode, call.context.time);
        may::<ReplicateObject>(call, KeyScope::Retaining(retention)).await?;
    }
    Ok(())
}

/// MinIO names no version for an object that was written without versioning.
pub(crate) fn source(call: &Call) -> ApiResult<ReplicaSource> {
    let name = call
        .query
        .nonempty("versionId")
        .map(|text| version::parse("versionId", text))
        .transpose()?;
    let millis = |name| {
        Ok::<_, ApiError>(UnixMillis(nanos(&call.headers, name)?.unwrap_or_default() / 1_000_000))
    };
    Ok(ReplicaSource {
        name: name.unwrap_or(VersionName::Null),
        written_ns: nanos(&call.headers, DATE)?,
        etag: only_header(&call.headers, ETAG)?
            .and_then(|text| Etag::parse(text.trim_matches('"'))),
        tags_at: millis(TAGS_AT)?,
        hold_at: millis(HOLD_AT)?,
        revives: is_set(&call.headers, REVIVE),
        is_import: is_set(&call.headers, IMPORT),
        is_bypass_denied: false,
        removed_at: nanos(&call.headers, REMOVED_AT)?.map(|nanos| UnixMillis(nanos / 1_000_000)),
        origin: only_header(&call.headers, ORIGIN)?.and_then(|text| text.parse().ok()),
    })
}

fn nanos(headers: &HeaderMap, name: &'static str) -> ApiResult<Option<u64>> {
    let Some(text) = only_header(headers, name)? else { return Ok(None) };
    let nanos = OffsetDateTime::parse(text, &Rfc3339)
        .ok()
        .and_then(|time| time.unix_timestamp_nanos().try_into().ok());
    nanos.map(Some).ok_or_else(|| {
        ApiError::argument(name, clip(text), "The time must be in RFC 3339, and after 1970.")
    })
}

/// Whether a delete names a marker.
pub(crate) fn names_marker(headers: &HeaderMap) -> bool {
    is_set(headers, MARKER)
}

/// Whether the sender is MinIO, which removes a marker with the request that adds it.
pub(crate) fn toggles_markers(headers: &HeaderMap) -> bool {
    headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"MinIO"))
}

/// Confirms that the stored version has at least the lock that its sender asked for, which spares the sender a read.
pub(crate) fn confirm(call: &Call, reply: &mut Reply, asked: &ObjectLock, stored: &WriteResult) {
    if call.is_replica() && stored.lock.covers(asked, call.context.time) {
        reply.set_amz(STATE, ReplicaState::Held.as_str());
    }
}

/// The answer to a HEAD of an absent version. It has the reason if the caller asks for it and may send that version.
pub(crate) async fn explain_absence(call: &Call, name: VersionName) -> ApiResult<ApiError> {
    let missing = version::missing(name);
    let Some(text) = only_header(&call.headers, STATE)? else { return Ok(missing) };
    let stamp = VersionStamp::parse(text).ok_or_else(|| {
        let message = "The value must be a date in milliseconds and, for an object, /ETAG.";
        ApiError::argument(STATE, clip(text), message)
    })?;
    if !call.is_permitted::<ReplicateObject>(call.object()?, KeyScope::Operation).await? {
        return Ok(missing);
    }
    let proof = call.may_object::<ReplicateObject>().await?;
    match call.engine().absent_replica(proof, name, stamp).await {
        Ok(Some(state)) => Ok(missing.header(HeaderName::from_static(STATE), state.as_str())),
        // A reply to HEAD has no room for the refusal; the write will get it.
        Ok(None) | Err(objects::Failure::Replica(_)) => Ok(missing),
        Err(failure) => Err(crate::mapping::failure(failure)),
    }
}

/// The headers that tell a sender where a version is from, and whether its bytes can be read. A sender asks for
/// them by naming its own bucket. Other callers get none.
pub(crate) async fn report(
    call: &Call,
    name: Option<VersionName>,
) -> ApiResult<Vec<(&'static str, String)>> {
    let mut headers = Vec::new();
    let Some(name) = name.filter(|_| call.headers.contains_key(ORIGIN)) else { return Ok(headers) };
    if !call.is_permitted::<ReplicateObject>(call.object()?, KeyScope::Operation).await? {
        return Ok(headers);
    }
    let proof = call.may_object::<ReplicateObject>().await?;
    let report = call.engine().report_replica(proof, name).await;
    let Some(report) = report.map_err(crate::mapping::failure)? else { return Ok(headers) };
    if report.facts.cause == ChangeCause::Replica {
        headers.push((STATUS, "REPLICA".to_owned()));
        headers.extend(report.facts.origin.map(|origin| (ORIGIN, origin.to_string())));
    }
    if !report.loss.lost.is_empty() {
        let pieces = report.loss.lost.iter().take(LOST_PIECES_NAMED_MAX);
        let pieces = Vec::from_iter(pieces.map(|piece| format!("{}-{}", piece.start, piece.end)));
        headers.push((STATE, ReplicaState::Lost.as_str().to_owned()));
        headers.push((ReplicaState::LOST_HEADER, pieces.join(",")));
    } else if !report.loss.verdict.is_readable() {
        headers.push((STATE, ReplicaState::Offline.as_str().to_owned()));
    }
    Ok(headers)
}

/// Whether a PUT brings lost bytes of a stored version.
pub(crate) fn is_refill(call: &Call) -> bool {
    call.is_replica() && call.headers.contains_key(REFILL)
}

/// Stores those bytes, if the version's own digests prove them. Nothing else in the request counts.
pub(crate) async fn refill(mut call: Call) -> ApiResult<Reply> {
    let body = call.take_body()?;
    let text = only_header(&call.headers, REFILL)?.unwrap_or_default();
    let malformed =
        |_| ApiError::argument(REFILL, clip(text), "The value must be a number of bytes.");
    let offset = text.parse().map_err(malformed)?;
    let name = source(&call)?.name;
    let proof = may::<ReplicateObject>(&call, KeyScope::Operation).await?;
    let len = body.len();
    let body = body.into_stream().await.map_err(crate::mapping::body)?;
    match call.engine().refill_replica(proof, name, offset, len, body).await {
        Ok(RefillOutcome::Refilled | RefillOutcome::Needless) => Ok(Reply::empty(StatusCode::OK)),
        Ok(RefillOutcome::Busy) => Err(crate::mapping::failure(objects::Failure::Contended)),
        Err(RefillError::Failure(failure)) => Err(crate::mapping::failure(failure)),
        Err(refusal @ (RefillError::OtherBytes | RefillError::NoEvidence)) => {
            let message = format!("The lost version was not refilled: {refusal}.");
            Err(ApiError::with(Code::InvalidRequest, message))
        }
    }
}

pub(crate) fn describe(reply: &mut Reply, status: Option<ReplicationStatus>) {
    let text = match status {
        None => return,
        Some(ReplicationStatus::Pending) => "PENDING",
        Some(ReplicationStatus::Completed) => "COMPLETED",
        Some(ReplicationStatus::Failed) => "FAILED",
        Some(ReplicationStatus::Replica) => "REPLICA",
    };
    reply.set_amz(STATUS, text);
}

pub(crate) fn error(error: ReplicaError) -> ApiError {
    let code = match error {
        ReplicaError::NotVersioned => Code::InvalidBucketState,
        // MinIO takes this answer as done.
        ReplicaError::Removed | ReplicaError::Stored => Code::PreconditionFailed,
        ReplicaError::Differs
        | ReplicaError::UnusableId
        | ReplicaError::InSnapshot
        | ReplicaError::Revived => Code::InvalidRequest,
        ReplicaError::ModeKept => Code::AccessDenied,
    };
    ApiError::with(code, error.to_string())
}
