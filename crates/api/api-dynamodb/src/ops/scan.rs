//! Scan.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_Scan.html>

use tables::access::ItemChoice;

use super::reading::{Kind, Request};
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::mapping;
use crate::validation::{Breaches, quoted};

/// Most parts that a table can be scanned in.
const SEGMENTS_MAX: i64 = 1_000_000;

pub(super) async fn run(call: &Call, mut request: Request) -> ApiResult<Vec<u8>> {
    let mut checked = request.check(call, Kind::Scan)?;
    let segment = segment(request.segment, request.total_segments)?;
    checked.finish()?;
    let proof = call.may_access(&checked.table, &checked.access(ItemChoice::Nothing)).await?;
    let told = |item| checked.told(item);
    let found = call.engine().scan(proof, segment, &checked.selection, told).await;
    checked.reply(found.map_err(mapping::read)?)
}

/// Which part of how many.
fn segment(segment: Option<i64>, total: Option<i64>) -> ApiResult<Option<(u32, u32)>> {
    let mut breaches = Breaches::default();
    if let Some(segment) = segment.filter(|segment| *segment < 0) {
        let constraint = "Member must have value greater than or equal to 0";
        breaches.add(&quoted(segment), "segment", constraint);
    }
    breaches.positive("totalSegments", total);
    if let Some(total) = total.filter(|total| *total > SEGMENTS_MAX) {
        let constraint = format!("Member must have value less than or equal to {SEGMENTS_MAX}");
        breaches.add(&quoted(total), "totalSegments", constraint);
    }
    breaches.finish()?;
    let begin = "parameter is required but was not present in the request when";
    match (segment, total) {
        (None, None) => Ok(None),
        (Some(_), None) => Err(ApiError::invalid(format!(
            "The TotalSegments {begin} Segment parameter is present"
        ))),
        (None, Some(_)) => Err(ApiError::invalid(format!(
            "The Segment {begin} parameter TotalSegments is present"
        ))),
        (Some(segment), Some(total)) if segment >= total => Err(ApiError::invalid(format!(
            "The Segment parameter is zero-based and must be less than parameter TotalSegments: \
             Segment: {segment} is not less than TotalSegments: {total}"
        ))),
        // Both are small enough: that was checked.
        (Some(segment), Some(total)) => {
            Ok(u32::try_from(segment).ok().zip(u32::try_from(total).ok()))
        }
    }
}
