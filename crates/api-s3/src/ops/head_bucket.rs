//! HeadBucket.

use http::StatusCode;
use tenancy::action::ListBucket;

use crate::call::Call;
use crate::error::ApiResult;
use crate::headers::BUCKET_REGION;
use crate::reply::Reply;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let region = &call.shared.config.region;
    call.may_bucket::<ListBucket>().await?;
    let mut reply = Reply::empty(StatusCode::OK);
    reply.set(BUCKET_REGION, region);
    reply.set_amz("x-amz-access-point-alias", "false");
    Ok(reply)
}
