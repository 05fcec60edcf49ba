//! DeleteBucket.

use http::StatusCode;
use tenancy::action::DeleteBucket;

use super::forced_delete;
use crate::call::Call;
use crate::error::{ApiResult, Code};
use crate::mapping;
use crate::reply::Reply;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let is_forced = forced_delete::is_asked(&call)?;
    let delete = || async {
        let proof = call.may_bucket::<DeleteBucket>().await?;
        call.engine().delete_bucket(proof).await.map_err(mapping::delete_bucket)
    };
    match Box::pin(delete()).await {
        Err(error) if is_forced && error.code() == Code::BucketNotEmpty => {
            Box::pin(forced_delete::purge(&call, None)).await?;
            Box::pin(delete()).await?;
        }
        outcome => outcome?,
    }
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}
