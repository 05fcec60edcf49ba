//! DescribeTable.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_DescribeTable.html>

use serde::Deserialize;
use serde_json::json;
use tables::Failure;

use super::recovery;
use crate::call::{Call, write};
use crate::error::ApiResult;
use crate::mapping;
use crate::wire::describe;

/// A request that names a table, and nothing else.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    pub(super) table_name: Option<String>,
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let name = call.table_itself(request.table_name.as_deref())?;
    let table = call.engine().describe_table(call.may(&name).await?).await;
    if matches!(table, Err(Failure::NoTable))
        && let Some(error) = recovery::failed_restore(call, &name).await
    {
        return Err(error);
    }
    let table = table.map_err(mapping::of_table(&name))?;
    write(&json!({ "Table": describe(call, &table, "ACTIVE") }))
}
