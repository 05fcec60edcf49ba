//! The headers of features that several operations share. Each module reads its request headers, writes its reply headers and maps its errors.

pub(crate) mod encryption;
pub(crate) mod expiration;
pub(crate) mod lock;
pub(crate) mod restore;
pub(crate) mod stored;
pub(crate) mod tags;
pub(crate) mod version;

use futures::FutureExt as _;
use objects::{ObjectInfo, WriteOptions, WriteResult};
use tenancy::action::{GetObjectLegalHold, GetObjectRetention, GetObjectTagging, VersionedAction};

use crate::call::Call;
use crate::error::{ApiResult, Code};
use crate::reply::Reply;

/// The options of PutObject and CreateMultipartUpload. Tags and locks need permissions of their own.
pub(crate) async fn write_options(call: &Call) -> ApiResult<WriteOptions> {
    let encryption = encryption::requested(call)?;
    Ok(WriteOptions {
        tags: tags::of_write(call).await?,
        lock: lock::requested(call).await?,
        encryption,
    })
}

/// The options of CopyObject.
pub(crate) async fn copy_options(call: &Call) -> ApiResult<WriteOptions> {
    let encryption = encryption::requested(call)?;
    Ok(WriteOptions {
        tags: tags::of_copy(call).await?,
        lock: lock::requested(call).await?,
        encryption,
    })
}

/// Sets the headers that describe a write.
pub(crate) fn describe_write(call: &Call, reply: &mut Reply, result: &WriteResult) {
    version::describe_write(reply, result.version);
    version::describe(reply, "x-amz-copy-source-version-id", result.source_version);
    encryption::describe(call, reply, result.encryption.as_ref());
    expiration::describe(reply, result.expiry.as_ref());
}

/// Removes the lock and the tags from `info`, as far as the caller may not read them.
pub(crate) async fn hide_forbidden(call: &Call, info: &mut ObjectInfo) -> ApiResult<()> {
    if info.lock.retention.is_some() && !is_allowed::<GetObjectRetention>(call).await? {
        info.lock.retention = None;
    }
    if info.lock.legal_hold.is_some() && !is_allowed::<GetObjectLegalHold>(call).await? {
        info.lock.legal_hold = None;
    }
    if !info.tags.is_empty() && !is_allowed::<GetObjectTagging>(call).await? {
        info.tags.clear();
    }
    Ok(())
}

async fn is_allowed<A: VersionedAction>(call: &Call) -> ApiResult<bool> {
    match call.may_version::<A>().boxed().await {
        Err(error) if error.code() == Code::AccessDenied => Ok(false),
        answer => answer.map(|_| true),
    }
}

/// Sets the headers that describe an object to GET and HEAD.
pub(crate) fn describe_object(call: &Call, reply: &mut Reply, info: &ObjectInfo) {
    version::describe(reply, version::HEADER, info.version);
    encryption::describe(call, reply, info.encryption.as_ref());
    expiration::describe(reply, info.expiry.as_ref());
    tags::describe(call, reply, &info.tags);
    lock::describe(reply, &info.lock);
    restore::describe(reply, info.restore.as_ref());
}
