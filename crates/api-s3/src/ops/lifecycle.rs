//! Operations on lifecycle.

use tenancy::action;

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::reply::Reply;

pub(super) async fn get_bucket_lifecycle_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetLifecycleConfiguration>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Missing(crate::error::Code::NoSuchLifecycleConfiguration),
    )
}

pub(super) async fn put_bucket_lifecycle_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutLifecycleConfiguration>().await?;
    Err(ApiError::unbuilt("?lifecycle"))
}

pub(super) async fn delete_bucket_lifecycle(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutLifecycleConfiguration>().await?;
    Err(ApiError::unbuilt("?lifecycle"))
}
