//! RestoreObject: makes an archived version readable for some days.

use std::num::NonZeroU32;

use http::StatusCode;
use objects::Restore;
use tenancy::action;
use xml::Element;

use super::strict_document::{self, fields};
use crate::address::clip;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::permission;
use crate::features::{snapshot, version};
use crate::mapping;
use crate::reply::Reply;

const DOCUMENT_MAX_BYTES: usize = 16 << 10;
const DAYS_MAX: u32 = 36_500;
/// AWS's speeds of retrieval. All restores have the same speed here.
const SPEEDS: [&str; 3] = ["Expedited", "Standard", "Bulk"];

pub(super) async fn restore_object(mut call: Call) -> ApiResult<Reply> {
    let result = match snapshot::named(&call)?.map(str::to_owned) {
        Some(snapshot) => {
            let proof = Box::pin(call.may_object::<action::RestoreObject>()).await?;
            let days = requested_days(&mut call).await?;
            call.engine().restore_in_snapshot(proof, &snapshot, days).await
        }
        None => {
            let proof = permission::to_change::<action::RestoreObject>(&call).await?;
            let days = requested_days(&mut call).await?;
            call.engine().restore_object(proof, days).await
        }
    };
    let result = result.map_err(|error| mapping::get(error, None))?;
    let mut reply = Reply::empty(match result.state {
        Restore::Running { .. } => StatusCode::ACCEPTED,
        Restore::Ready { .. } => StatusCode::OK,
    });
    version::describe(&mut reply, version::HEADER, result.version);
    Ok(reply)
}

async fn requested_days(call: &mut Call) -> ApiResult<NonZeroU32> {
    let document = strict_document::read(call, "RestoreRequest", DOCUMENT_MAX_BYTES).await?;
    read_days(&document)
}

/// Validates the whole request, of which only the days have an effect.
fn read_days(request: &Element) -> ApiResult<NonZeroU32> {
    let is_select = |name: &str| matches!(name, "Type" | "SelectParameters" | "OutputLocation");
    if let Some(child) = request.children.iter().find(|child| is_select(&child.name)) {
        return Err(ApiError::unbuilt(&format!("a restore of type SELECT ({})", child.name)));
    }
    let [days, speed, job, _] =
        fields(request, ["Days", "Tier", "GlacierJobParameters", "Description"])?;
    let [job_speed] = job.map_or(Ok([None]), |job| fields(job, ["Tier"]))?;
    for speed in [speed, job_speed].into_iter().flatten() {
        if !SPEEDS.contains(&strict_document::text(Some(speed))?) {
            return Err(Code::MalformedXml.into());
        }
    }
    let days =
        days.ok_or_else(|| ApiError::with(Code::MalformedXml, "A RestoreRequest needs Days"))?;
    let text = strict_document::text(Some(days))?;
    let days: i64 = text.parse().map_err(|_| Code::MalformedXml)?;
    let days = u32::try_from(days).ok().filter(|days| *days <= DAYS_MAX).and_then(NonZeroU32::new);
    days.ok_or_else(|| {
        ApiError::argument("Days", clip(text), format!("Days must be between 1 and {DAYS_MAX}"))
    })
}
