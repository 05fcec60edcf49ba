//! Operations on object_lock.

use tenancy::action;

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::reply::Reply;

pub(super) async fn get_object_lock_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetBucketObjectLockConfiguration>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Missing(crate::error::Code::ObjectLockConfigurationNotFound),
    )
}

pub(super) async fn get_object_retention(call: Call) -> ApiResult<Reply> {
    call.may_version::<action::GetObjectRetention>().await?;
    Err(ApiError::with(
        crate::error::Code::InvalidRequest,
        "Bucket is missing Object Lock Configuration",
    ))
}

pub(super) async fn get_object_legal_hold(call: Call) -> ApiResult<Reply> {
    call.may_version::<action::GetObjectLegalHold>().await?;
    Err(ApiError::with(
        crate::error::Code::InvalidRequest,
        "Bucket is missing Object Lock Configuration",
    ))
}

pub(super) async fn put_object_lock_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutBucketObjectLockConfiguration>().await?;
    Err(ApiError::unbuilt("?object-lock"))
}

pub(super) async fn put_object_retention(call: Call) -> ApiResult<Reply> {
    call.may_version::<action::PutObjectRetention>().await?;
    Err(ApiError::unbuilt("?retention"))
}

pub(super) async fn put_object_legal_hold(call: Call) -> ApiResult<Reply> {
    call.may_version::<action::PutObjectLegalHold>().await?;
    Err(ApiError::unbuilt("?legal-hold"))
}
