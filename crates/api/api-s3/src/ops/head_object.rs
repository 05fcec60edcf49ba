//! HeadObject: what GetObject says, without the body.

use objects::GetError;

use super::get_object::{Wanted, range_text};
use super::object_reply::{Overrides, described};
use crate::call::Call;
use crate::error::ApiResult;
use crate::features::{replica, snapshot};
use crate::mapping;
use crate::reply::Reply;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let (wanted, overrides) = (Wanted::read(&call)?, Overrides::read(&call.query)?);
    let proof = snapshot::may_read(&call).await?;
    let owner = proof.bucket().owner;
    let mut result = call.engine().head_object(proof, wanted.request.clone()).await;
    if let (Err(GetError::PreconditionFailed), Some(whole)) = (&result, &wanted.otherwise) {
        let proof = snapshot::may_read(&call).await?;
        result = call.engine().head_object(proof, whole.clone()).await;
    }
    if let Err(GetError::NoSuchVersion(name)) = result {
        return Err(Box::pin(replica::explain_absence(&call, name)).await?);
    }
    let mut info = result.map_err(|error| mapping::get(error, range_text(&call.headers)))?;
    crate::features::hide_forbidden(&call, &mut info).await?;
    Ok(described(&call, owner, &info, overrides))
}
