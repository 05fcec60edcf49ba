//! PutItem.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_PutItem.html>

use super::writing::{Kind, Request, Returned};
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::mapping;

pub(super) async fn run(call: &Call, mut request: Request) -> ApiResult<Vec<u8>> {
    let checked = request.check(call, Kind::Put)?;
    let wanted = request.read(&checked).map_err(ApiError::detected)?;
    let proof = call.may_access(&checked.table, &checked.access(&wanted)).await?;
    let written = call.engine().put_item(proof, wanted.item, wanted.condition).await;
    let written = written.map_err(|error| mapping::write(error, checked.tells_item))?;
    let old = written.old.as_deref().filter(|_| checked.returned == Returned::AllOld);
    checked.reply(call, &written, old).await
}
