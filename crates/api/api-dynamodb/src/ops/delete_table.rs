//! DeleteTable. What was in it is gone at once.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_DeleteTable.html>

use serde_json::json;
use tables::DeleteError;

use super::describe_table::Request;
use super::recovery;
use crate::call::{Call, write};
use crate::error::ApiResult;
use crate::mapping;
use crate::wire::describe;

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let name = call.table_itself(request.table_name.as_deref())?;
    let gone = match call.engine().delete_table(call.may(&name).await?).await {
        Err(DeleteError::NeedsBackup) => {
            let closed = recovery::service(call)?.delete_table(call.may(&name).await?).await;
            closed.map_err(|error| recovery::refusal(error, &name))?
        }
        gone => gone.map_err(mapping::delete(&name))?,
    };
    write(&json!({ "TableDescription": describe(call, &gone, "DELETING") }))
}
