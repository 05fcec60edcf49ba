//! MinIO's `x-minio-force-delete`: removes every version in a bucket, or under a path. Each needs its own permission.

use front::signature::VendorHeader;
use objects::{DeleteConditions, ListRequest, VersionsRequest};
use tenancy::action::ListBucketVersions;
use types::limits;

use super::delete_object::{DeleteTarget, authorize};
use crate::address::{clip, parse_key};
use crate::call::Call;
use crate::condition_keys::KeyScope;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::lock::{self, BucketLock};
use crate::headers::only_header;
use crate::mapping;

const HEADER: &str = VendorHeader::ForceDelete.name();

pub(super) fn is_asked(call: &Call) -> ApiResult<bool> {
    let text =
        only_header(&call.headers, HEADER)?.filter(|text| !text.is_empty()).unwrap_or("false");
    let invalid = |_| ApiError::argument(HEADER, clip(text), "The value must be true or false.");
    text.to_ascii_lowercase().parse().map_err(invalid)
}

/// Removes the key `path` and all keys below it; without a path, all keys. It stops at the first refusal.
pub(super) async fn purge(call: &Call, path: Option<&str>) -> ApiResult<()> {
    // The request itself names the key `path`, so the caller must only be allowed to list what lies below it.
    let folder = path.map(|path| format!("{path}/")).unwrap_or_default();
    let bucket = call.bucket()?;
    let may_list =
        || call.may_within::<ListBucketVersions>(bucket.clone(), KeyScope::Listing(&folder));
    may_list().await?;
    refuse_lock(call).await?;
    let prefix = path.unwrap_or_default();
    let is_meant = |key: &str| {
        path.is_none_or(|path| key == path || key.as_bytes().get(path.len()) == Some(&b'/'))
    };
    let (_place, mut next) = (call.page_place().await?, Some(None));
    while let Some(after) = next {
        let (after, after_version) = Option::unzip(after);
        let list = ListRequest {
            prefix: prefix.to_owned(),
            after,
            max: limits::LIST_PAGE_MAX_KEYS,
            ..ListRequest::default()
        };
        let request = VersionsRequest { list, after_version: after_version.flatten() };
        let proof = may_list().await?;
        let page = call.engine().list_versions(proof, request).await.map_err(mapping::failure)?;
        if path.is_none() {
            Box::pin(refuse_replication(call)).await?;
        }
        let mut targets = Vec::new();
        for version in page.versions.iter().filter(|version| is_meant(version.key())) {
            targets.push(DeleteTarget::new(
                parse_key(version.key())?,
                Some(version.name),
                DeleteConditions::default(),
            )?);
        }
        let requests = authorize(call, &Vec::from_iter(&targets))
            .await?
            .into_iter()
            .collect::<ApiResult<_>>()?;
        for (target, outcome) in targets.iter().zip(call.engine().delete_objects(requests).await) {
            target.judge(outcome)?;
        }
        next = page.next.map(Some);
    }
    Ok(())
}

/// Deleting a bucket leaves its replicas, but these removals would reach them. Each page checks, as a rule may be new.
async fn refuse_replication(call: &Call) -> ApiResult<()> {
    let proof = call.shared.config.gate.own_settings(call.bucket()?.clone()).await;
    let replicates = call.engine().replicates_removals(proof.map_err(mapping::refusal)?).await;
    if replicates.map_err(mapping::failure)? {
        return Err(ApiError::with(
            Code::MethodNotAllowed,
            "The bucket replicates deletions, so a forced deletion would empty its target too. The bucket was kept. \
             Delete its replication configuration first.",
        ));
    }
    Ok(())
}

/// A lock would stop the removal halfway.
async fn refuse_lock(call: &Call) -> ApiResult<()> {
    match lock::of_bucket(call).await? {
        BucketLock::Off => Ok(()),
        BucketLock::On(_) => Err(ApiError::with(
            Code::InvalidBucketState,
            "A bucket with object lock allows no forced deletion, so nothing was deleted. Delete its versions one by one.",
        )),
    }
}
