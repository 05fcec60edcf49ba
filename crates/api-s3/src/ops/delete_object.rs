//! DeleteObject: 204, whether or not there was one.

use http::StatusCode;
use objects::{DeleteConditions, DeleteOutcome, DeleteRequest};
use tenancy::action::DeleteObject;

use crate::call::Call;
use crate::error::ApiResult;
use crate::features::version;
use crate::mapping;
use crate::reply::Reply;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let proof = call.may_version::<DeleteObject>().await?;
    let request = DeleteRequest { proof, conditions: DeleteConditions::default(), bypass: None };
    let outcome = call.engine().delete_object(request).await.map_err(mapping::failure)?;
    let mut reply = Reply::empty(StatusCode::NO_CONTENT);
    if let DeleteOutcome::Marked(name) = outcome {
        reply.set_amz(version::MARKER_HEADER, "true");
        version::describe(&mut reply, version::HEADER, Some(name));
    }
    Ok(reply)
}
