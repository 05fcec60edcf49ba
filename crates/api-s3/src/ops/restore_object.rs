//! RestoreObject: makes an archived version readable for some days.

use std::num::NonZeroU32;

use http::{HeaderMap, StatusCode};
use objects::Restore;
use tenancy::action;

use crate::address::clip;
use crate::call::{Call, check_checksum};
use crate::error::{ApiError, ApiResult, Code};
use crate::features::version;
use crate::headers::checksum_value;
use crate::mapping;
use crate::reply::Reply;
use crate::xml::{Element, Malformed};

const DOCUMENT_MAX_BYTES: usize = 16 << 10;
const DAYS_MAX: u32 = 36_500;
/// AWS's speeds of retrieval. All restores have the same speed here.
const SPEEDS: [&str; 3] = ["Expedited", "Standard", "Bulk"];

pub(super) async fn restore_object(mut call: Call) -> ApiResult<Reply> {
    let proof = call.may_version::<action::RestoreObject>().await?;
    let check = |headers: &HeaderMap, bytes: &[u8]| {
        checksum_value(headers)?.map_or(Ok(()), |value| check_checksum(&value, bytes))
    };
    let document = call.document("RestoreRequest", DOCUMENT_MAX_BYTES, check).await?;
    let days = read_days(&*document.ok_or(Code::MalformedXml)?)?;
    let result = call.engine().restore_object(proof, days).await;
    let result = result.map_err(|error| mapping::get(error, None))?;
    let mut reply = Reply::empty(match result.state {
        Restore::Running { .. } => StatusCode::ACCEPTED,
        Restore::Ready { .. } => StatusCode::OK,
    });
    version::describe(&mut reply, version::HEADER, result.version);
    Ok(reply)
}

/// Validates the whole request, of which only the days have an effect.
fn read_days(request: &Element) -> ApiResult<NonZeroU32> {
    let is_speed = |child: &Element| child.name == "Tier" && SPEEDS.contains(&child.text.trim());
    for child in &request.children {
        match child.name.as_str() {
            "Days" | "Description" => {}
            "Tier" if is_speed(child) => {}
            "GlacierJobParameters" if child.children.iter().all(is_speed) => {}
            "Type" | "SelectParameters" | "OutputLocation" => {
                return Err(ApiError::unbuilt("a restore of type SELECT"));
            }
            _ => return Err(Code::MalformedXml.into()),
        }
    }
    let text = request.only("Days").map_err(|Malformed| Code::MalformedXml)?;
    let text =
        text.ok_or_else(|| ApiError::with(Code::MalformedXml, "A RestoreRequest needs Days"))?;
    let days: i64 = text.trim().parse().map_err(|_| Code::MalformedXml)?;
    let days = u32::try_from(days).ok().filter(|days| *days <= DAYS_MAX).and_then(NonZeroU32::new);
    days.ok_or_else(|| {
        ApiError::argument("Days", clip(text), format!("Days must be between 1 and {DAYS_MAX}"))
    })
}
