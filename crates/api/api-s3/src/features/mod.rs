//! The headers of features that several operations share. Each module reads its request headers, writes its reply headers and maps its errors.

pub(crate) mod acl;
pub(crate) mod dialect;
pub(crate) mod encryption;
pub(crate) mod expiration;
pub(crate) mod lock;
mod ownership;
pub(crate) mod permission;
pub(crate) mod replica;
pub(crate) mod restore;
pub(crate) mod snapshot;
pub(crate) mod stored;
pub(crate) mod tags;
pub(crate) mod version;

use objects::{ObjectInfo, WriteOptions, WriteResult};
use tenancy::Authorized;
use tenancy::action::{GetObjectLegalHold, GetObjectRetention, GetObjectTagging, PutObject};
use types::AccountId;

use crate::call::Call;
use crate::error::ApiResult;
use crate::reply::Reply;

/// The options of PutObject and CreateMultipartUpload. Tags, locks and grants need permissions of their own.
pub(crate) async fn write_options(
    call: &Call,
    proof: &Authorized<PutObject>,
) -> ApiResult<WriteOptions> {
    let encryption = encryption::of_write(call, proof.resource().bucket.owner)?;
    let (tags, lock, replica) = if call.is_replica() {
        let (source, tags, lock) = Box::pin(replica::requested(call)).await?;
        (Some(tags), lock, Some(Box::new(source)))
    } else {
        (tags::of_write(call).await?, lock::requested(call).await?, None)
    };
    Ok(WriteOptions {
        tags,
        lock,
        encryption,
        replica,
        waives_digest: dialect::is_on(call),
        waives_quota: false,
        acl: ownership::of_write(call, proof).await?,
    })
}

/// The options of CopyObject.
pub(crate) async fn copy_options(
    call: &Call,
    proof: &Authorized<PutObject>,
) -> ApiResult<WriteOptions> {
    let encryption = encryption::of_write(call, proof.resource().bucket.owner)?;
    Ok(WriteOptions {
        tags: tags::of_copy(call).await?,
        lock: lock::requested(call).await?,
        encryption,
        replica: None,
        waives_digest: false,
        waives_quota: false,
        acl: ownership::of_write(call, proof).await?,
    })
}

/// Sets the headers that describe a write.
pub(crate) fn describe_write(
    call: &Call,
    owner: AccountId,
    reply: &mut Reply,
    result: &WriteResult,
) {
    version::describe_write(reply, result.version);
    version::describe(reply, "x-amz-copy-source-version-id", result.source_version);
    encryption::describe(call, owner, reply, result.encryption.as_ref());
    expiration::describe(reply, result.expiry.as_ref());
}

/// Removes the lock and the tags from `info`, as far as the caller may not read them.
pub(crate) async fn hide_forbidden(call: &Call, info: &mut ObjectInfo) -> ApiResult<()> {
    use permission::allows;
    if info.lock.retention.is_some() && !allows::<GetObjectRetention>(call, info).await? {
        info.lock.retention = None;
    }
    if info.lock.legal_hold.is_some() && !allows::<GetObjectLegalHold>(call, info).await? {
        info.lock.legal_hold = None;
    }
    // Last, because the decisions may depend on the tags.
    if !info.tags.is_empty() && !allows::<GetObjectTagging>(call, info).await? {
        info.tags.clear();
    }
    Ok(())
}

/// Sets the headers that describe an object to GET and HEAD.
pub(crate) fn describe_object(call: &Call, owner: AccountId, reply: &mut Reply, info: &ObjectInfo) {
    version::describe(reply, version::HEADER, info.version);
    encryption::describe(call, owner, reply, info.encryption.as_ref());
    expiration::describe(reply, info.expiry.as_ref());
    tags::describe(call, reply, &info.tags);
    lock::describe(reply, &info.lock);
    restore::describe(reply, info.restore.as_ref());
    replica::describe(reply, info.replication);
}
