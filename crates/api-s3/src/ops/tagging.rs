//! Operations on tagging.

use tenancy::action;

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::reply::Reply;

pub(super) async fn get_bucket_tagging(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetBucketTagging>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Missing(crate::error::Code::NoSuchTagSet),
    )
}

pub(super) async fn get_object_tagging(call: Call) -> ApiResult<Reply> {
    call.engine()
        .object_owner(call.may_version::<action::GetObjectTagging>().await?)
        .await
        .map_err(|error| crate::mapping::get(error, None))?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Found("Tagging", "<TagSet></TagSet>"),
    )
}

pub(super) async fn put_bucket_tagging(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutBucketTagging>().await?;
    Err(ApiError::unbuilt("?tagging"))
}

pub(super) async fn delete_bucket_tagging(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutBucketTagging>().await?;
    Err(ApiError::unbuilt("?tagging"))
}

pub(super) async fn put_object_tagging(call: Call) -> ApiResult<Reply> {
    call.may_version::<action::PutObjectTagging>().await?;
    Err(ApiError::unbuilt("?tagging"))
}

pub(super) async fn delete_object_tagging(call: Call) -> ApiResult<Reply> {
    call.may_version::<action::DeleteObjectTagging>().await?;
    Err(ApiError::unbuilt("?tagging"))
}
