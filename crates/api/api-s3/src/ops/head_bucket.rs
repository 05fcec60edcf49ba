//! HeadBucket.

use http::StatusCode;
use objects::SnapshotError;
use tenancy::action::ListBucket;

use crate::call::Call;
use crate::error::ApiResult;
use crate::features::snapshot;
use crate::headers::BUCKET_REGION;
use crate::mapping;
use crate::reply::Reply;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let region = &call.shared.config.region;
    let proof = call.may_bucket::<ListBucket>().await?;
    let lineage = call.engine().bucket_lineage(proof).await.map_err(mapping::failure)?;
    if let Some(cause) = &lineage.failure {
        return Err(snapshot::failed_fork(cause));
    }
    if lineage.is_filling {
        // So a client can wait for a fork as for any bucket.
        return Err(snapshot::error(SnapshotError::Filling));
    }
    let mut reply = Reply::empty(StatusCode::OK);
    reply.set(BUCKET_REGION, region);
    reply.set_amz("x-amz-access-point-alias", "false");
    if lineage.is_versioned {
        reply.set_amz(snapshot::ENABLE, "true");
    }
    if let Some((bucket, id)) = lineage.source {
        reply.set_amz(snapshot::FORK_SOURCE, &bucket);
        reply.set_amz(snapshot::FORK_SNAPSHOT, &id.to_string());
    }
    Ok(reply)
}
