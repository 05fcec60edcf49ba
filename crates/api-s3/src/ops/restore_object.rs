//! Operations on restore_object.

use tenancy::action;

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::reply::Reply;

pub(super) async fn restore_object(call: Call) -> ApiResult<Reply> {
    call.may_version::<action::RestoreObject>().await?;
    Err(ApiError::unbuilt("?restore"))
}
