//! Snapshots and forks, in the headers of Tigris.

use std::time::Duration;

use front::signature::VendorHeader;
use objects::{Failure, ListPage, ListRequest, ObjectInfo, ReadProof, SnapshotError, VersionName};
use tenancy::BucketRef;
use tenancy::action::{GetObject, GetObjectVersion, ListBucket, ListBucketVersions};

use crate::call::{Call, CallHead};
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::only_header;
use crate::mapping;
use crate::query::Query;

/// `true; name=NAME` takes a snapshot, and a bucket's name lists them.
pub(crate) const SNAPSHOT: &str = VendorHeader::Snapshot.name();
/// The id or the name of a snapshot.
pub(crate) const VERSION: &str = VendorHeader::SnapshotVersion.name();
pub(crate) const ENABLE: &str = VendorHeader::EnableSnapshot.name();
pub(crate) const FORK_SOURCE: &str = VendorHeader::ForkSource.name();
pub(crate) const FORK_SNAPSHOT: &str = VendorHeader::ForkSnapshot.name();

/// For so long a request does the work that follows its commit. A job does the rest.
pub(crate) const WORK_IN_REQUEST: Duration = Duration::from_secs(20);

/// The snapshot that the request reads or deletes.
pub(crate) fn named(head: &CallHead) -> ApiResult<Option<&str>> {
    let snapshot = only_header(&head.headers, VERSION)?;
    if snapshot.is_some() && head.query.has("versionId") {
        return Err(ApiError::with(
            Code::InvalidRequest,
            "A read names a snapshot or a version, not both.",
        ));
    }
    Ok(snapshot)
}

/// That the caller may read the object that the request names: the current one, a version, or that of a snapshot.
pub(crate) async fn may_read(call: &Call) -> ApiResult<ReadProof> {
    Ok(match named(call)? {
        None => call.may_version::<GetObject>().await?.into(),
        Some(snapshot) => {
            ReadProof::in_snapshot(Box::pin(call.may_object::<GetObjectVersion>()).await?, snapshot)
        }
    })
}

/// A read of a snapshot as the read of the version that it has found, for further decisions. `None` for any other read.
pub(crate) fn as_read_of_version(call: &Call, found: &ObjectInfo) -> ApiResult<Option<Call>> {
    if named(call)?.is_none() {
        return Ok(None);
    }
    let parameter = format!("versionId={}", found.version.unwrap_or(VersionName::Null));
    let query = Query::parse(Some(parameter.as_str()))?;
    let mut head = CallHead { query, ..call.head().clone() };
    head.headers.remove(VERSION);
    Ok(Some(call.derive(head)))
}

/// A page of the bucket's objects, or of the snapshot that the request names. `None` asks for an empty page.
pub(crate) async fn list(
    call: &Call,
    request: Option<ListRequest>,
) -> ApiResult<(BucketRef, ListPage)> {
    let (bucket, page) = match named(call)? {
        None => {
            let proof = call.may_bucket::<ListBucket>().await?;
            let bucket = proof.resource().clone();
            (bucket, call.engine().list_objects(proof, request.unwrap_or_default()).await)
        }
        Some(snapshot) => {
            let proof = Box::pin(call.may_bucket::<ListBucketVersions>()).await?;
            let bucket = proof.resource().clone();
            let page =
                call.engine().list_snapshot_objects(proof, snapshot, request.unwrap_or_default());
            (bucket, Box::pin(page).await)
        }
    };
    if matches!(page, Err(Failure::Snapshot(SnapshotError::ForkFailed)))
        && let Ok(Some(cause)) = call.engine().fork_failure(bucket.id).await
    {
        return Err(failed_fork(&cause));
    }
    Ok((bucket, page.map_err(mapping::failure)?))
}

/// The error of a failed fork, for a caller who may list it.
pub(crate) fn failed_fork(cause: &str) -> ApiError {
    let cause = cause.trim_end_matches('.');
    ApiError::with(
        Code::InvalidBucketState,
        format!("{} The cause: {cause}.", SnapshotError::ForkFailed),
    )
}

pub(crate) fn error(error: SnapshotError) -> ApiError {
    let code = match error {
        SnapshotError::NoSuchSnapshot => Code::NoSuchSnapshot,
        SnapshotError::InvalidName => Code::InvalidArgument,
        SnapshotError::TooMany => Code::TooManyConfigurations,
        SnapshotError::NameTaken => Code::SnapshotAlreadyExists,
        SnapshotError::NotVersioned
        | SnapshotError::HasSnapshots
        | SnapshotError::InUse
        | SnapshotError::ForkFailed => Code::InvalidBucketState,
        SnapshotError::NotCounted | SnapshotError::Filling => Code::ServiceUnavailable,
        SnapshotError::OtherTenant => Code::AccessDenied,
    };
    ApiError::with(code, error.to_string())
}
