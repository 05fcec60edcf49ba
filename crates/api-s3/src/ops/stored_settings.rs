//! Operations on stored_settings.

use tenancy::action;

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::reply::Reply;

pub(super) async fn get_bucket_request_payment(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetBucketRequestPayment>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Found(
            "RequestPaymentConfiguration",
            "<Payer>BucketOwner</Payer>",
        ),
    )
}

pub(super) async fn get_bucket_accelerate_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetAccelerateConfiguration>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Found("AccelerateConfiguration", ""),
    )
}

pub(super) async fn get_bucket_analytics_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetAnalyticsConfiguration>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Missing(crate::error::Code::NoSuchConfiguration),
    )
}

pub(super) async fn list_bucket_analytics_configurations(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetAnalyticsConfiguration>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Found(
            "ListBucketAnalyticsConfigurationResult",
            "<IsTruncated>false</IsTruncated>",
        ),
    )
}

pub(super) async fn get_bucket_metrics_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetMetricsConfiguration>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Missing(crate::error::Code::NoSuchConfiguration),
    )
}

pub(super) async fn list_bucket_metrics_configurations(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetMetricsConfiguration>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Found(
            "ListMetricsConfigurationsResult",
            "<IsTruncated>false</IsTruncated>",
        ),
    )
}

pub(super) async fn get_bucket_intelligent_tiering_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetIntelligentTieringConfiguration>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Missing(crate::error::Code::NoSuchConfiguration),
    )
}

pub(super) async fn list_bucket_intelligent_tiering_configurations(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::GetIntelligentTieringConfiguration>().await?;
    super::unset_settings::answer(
        &call,
        super::unset_settings::Answer::Found(
            "ListBucketIntelligentTieringConfigurationsOutput",
            "<IsTruncated>false</IsTruncated>",
        ),
    )
}

pub(super) async fn put_bucket_request_payment(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutBucketRequestPayment>().await?;
    Err(ApiError::unbuilt("?requestPayment"))
}

pub(super) async fn put_bucket_accelerate_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutAccelerateConfiguration>().await?;
    Err(ApiError::unbuilt("?accelerate"))
}

pub(super) async fn put_bucket_analytics_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutAnalyticsConfiguration>().await?;
    Err(ApiError::unbuilt("?analytics"))
}

pub(super) async fn delete_bucket_analytics_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutAnalyticsConfiguration>().await?;
    Err(ApiError::unbuilt("?analytics"))
}

pub(super) async fn put_bucket_metrics_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutMetricsConfiguration>().await?;
    Err(ApiError::unbuilt("?metrics"))
}

pub(super) async fn delete_bucket_metrics_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutMetricsConfiguration>().await?;
    Err(ApiError::unbuilt("?metrics"))
}

pub(super) async fn put_bucket_intelligent_tiering_configuration(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<action::PutIntelligentTieringConfiguration>().await?;
    Err(ApiError::unbuilt("?intelligent-tiering"))
}

pub(super) async fn delete_bucket_intelligent_tiering_configuration(
    call: Call,
) -> ApiResult<Reply> {
    call.may_bucket::<action::PutIntelligentTieringConfiguration>().await?;
    Err(ApiError::unbuilt("?intelligent-tiering"))
}
