//! Operations on encryption.

use tenancy::action;

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::reply::Reply;

pub(super) async fn get_bucket_encryption(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetEncryptionConfiguration>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Missing(
            crate::error::Code::ServerSideEncryptionConfigurationNotFound,
        ),
    )
}

pub(super) async fn put_bucket_encryption(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutEncryptionConfiguration>().await?;
    Err(ApiError::unbuilt("?encryption"))
}

pub(super) async fn delete_bucket_encryption(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutEncryptionConfiguration>().await?;
    Err(ApiError::unbuilt("?encryption"))
}
