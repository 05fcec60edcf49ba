//! Operations on versioning.

use tenancy::action;

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::reply::Reply;

pub(super) async fn get_bucket_versioning(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetBucketVersioning>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Found("VersioningConfiguration", ""),
    )
}

pub(super) async fn put_bucket_versioning(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutBucketVersioning>().await?;
    Err(ApiError::unbuilt("?versioning"))
}
