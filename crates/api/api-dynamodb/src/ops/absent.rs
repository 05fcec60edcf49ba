//! Read operations on resources that cannot exist here: bulk operations, global tables, contributor insights and Kinesis
//! destinations. Lists are empty, and single resources are not found: programs ask before they do something else.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_Operations_Amazon_DynamoDB.html>

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use tenancy::TableRef;
use tenancy::action::{self, Action};

use crate::call::{Call, not_found, write};
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::names::NamedTable;
use crate::validation::Breaches;

macro_rules! lists {
    ($($list:ident: $action:ident $member:literal;)*) => {$(
        pub(super) async fn $list(call: &Call, _: IgnoredAny) -> ApiResult<Vec<u8>> {
            call.may_account::<action::$action>().await?;
            write(&json!({ $member: [] }))
        }
    )*};
}

lists! {
    bulk_operations: ListBulkOperations "BulkOperationsSummaryList";
    global_tables: ListGlobalTables "GlobalTables";
}

/// The names and ARNs that these operations take.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    global_table_name: Option<String>,
    index_name: Option<String>,
    table_name: Option<String>,
}

/// The refusal for a resource that does not exist. Its name is a required parameter.
fn none(
    code: Code,
    at: &str,
    name: Option<&String>,
    told: impl FnOnce(&str) -> String,
) -> ApiResult<Vec<u8>> {
    let mut breaches = Breaches::default();
    breaches.need(at, name);
    breaches.finish()?;
    Err(ApiError::new(code, told(name.map_or("", String::as_str))))
}

pub(super) async fn global_table(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    call.may_account::<action::DescribeGlobalTable>().await?;
    no_global_table(&request)
}

pub(super) async fn global_table_settings(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    call.may_account::<action::DescribeGlobalTableSettings>().await?;
    no_global_table(&request)
}

fn no_global_table(request: &Request) -> ApiResult<Vec<u8>> {
    let told = |name: &str| {
        format!("Global table not found: Global table with name: '{name}' does not exist.")
    };
    none(Code::NoGlobalTable, "globalTableName", request.global_table_name.as_ref(), told)
}

/// Authorises `A`, and checks that the table, and the index if one is given, exist.
async fn check<A>(call: &Call, table: &NamedTable, index: Option<&str>) -> ApiResult<()>
where
    A: Action<Resource = TableRef>,
{
    let found = call.table_for::<A>(table, index.map(|index| format!("index/{index}"))).await?;
    let found = found.map_err(mapping::of_table(table))?;
    let mut indexes = found.definition.indexes();
    match index {
        Some(name) if !indexes.any(|index| index.name == name) => Err(not_found()),
        _ => Ok(()),
    }
}

pub(super) async fn insights(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    call.may_account::<action::ListContributorInsights>().await?;
    if let Some(name) = &request.table_name {
        call.own_table(&call.table_itself(Some(name))?).await?;
    }
    write(&json!({ "ContributorInsightsSummaries": [] }))
}

pub(super) async fn insights_of(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let table = call.table_itself(request.table_name.as_deref())?;
    check::<action::DescribeContributorInsights>(call, &table, request.index_name.as_deref())
        .await?;
    let mut reply = json!({
        "TableName": table.as_str(),
        "ContributorInsightsStatus": "DISABLED",
    });
    if let Some(index) = request.index_name {
        reply["IndexName"] = index.into();
    }
    write(&reply)
}

pub(super) async fn destinations(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let table = call.table_itself(request.table_name.as_deref())?;
    check::<action::DescribeKinesisStreamingDestination>(call, &table, None).await?;
    write(&json!({ "TableName": table.as_str(), "KinesisDataStreamDestinations": [] }))
}
