//! Answers DescribeLimits and DescribeEndpoints.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_DescribeLimits.html>,
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_DescribeEndpoints.html>

use serde::de::IgnoredAny;
use serde_json::json;
use tenancy::action::{DescribeEndpoints, DescribeLimits};

use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult, Code};

/// What AWS gives each account; nothing here is so strong that it would matter.
const UNITS_MAX: u64 = 80_000;
const TABLE_UNITS_MAX: u64 = 40_000;
/// Clients ask again when this is over.
const MINUTES: u32 = 1440;

pub(super) async fn limits(call: &Call, _: IgnoredAny) -> ApiResult<Vec<u8>> {
    call.may_account::<DescribeLimits>().await?;
    write(&json!({
        "AccountMaxReadCapacityUnits": UNITS_MAX,
        "AccountMaxWriteCapacityUnits": UNITS_MAX,
        "TableMaxReadCapacityUnits": TABLE_UNITS_MAX,
        "TableMaxWriteCapacityUnits": TABLE_UNITS_MAX,
    }))
}

/// The one endpoint is where the client is already.
pub(super) async fn endpoints(call: &Call, _: IgnoredAny) -> ApiResult<Vec<u8>> {
    call.may_account::<DescribeEndpoints>().await?;
    let host = call.host.clone().ok_or_else(|| {
        ApiError::new(Code::Validation, "The request does not say which host it was sent to")
    })?;
    write(&json!({ "Endpoints": [{ "Address": host, "CachePeriodInMinutes": MINUTES }] }))
}
