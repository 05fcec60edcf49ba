//! Read operations on resources that cannot exist here: backups, exports, imports, bulk operations, global tables, contributor insights, Kinesis
//! destinations and resource policies. Lists are empty, and single resources are not found: programs ask before they do something else.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_Operations_Amazon_DynamoDB.html>

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use types::TableName;

use super::tags::resource;
use crate::call::{Call, not_found, write};
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::validation::Breaches;

macro_rules! lists {
    ($($list:ident: $member:literal;)*) => {$(
        pub(super) async fn $list(_: &Call, _: IgnoredAny) -> ApiResult<Vec<u8>> {
            write(&json!({ $member: [] }))
        }
    )*};
}

lists! {
    backups: "BackupSummaries";
    bulk_operations: "BulkOperationsSummaryList";
    exports: "ExportSummaries";
    global_tables: "GlobalTables";
    imports: "ImportSummaryList";
}

/// The names and ARNs that these operations take.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    backup_arn: Option<String>,
    export_arn: Option<String>,
    global_table_name: Option<String>,
    import_arn: Option<String>,
    index_name: Option<String>,
    resource_arn: Option<String>,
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

pub(super) async fn backup(_: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let told = |arn: &str| format!("Backup not found: {arn}");
    none(Code::NoBackup, "backupArn", request.backup_arn.as_ref(), told)
}

pub(super) async fn export(_: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let told = |arn: &str| format!("Export not found: {arn}");
    none(Code::NoExport, "exportArn", request.export_arn.as_ref(), told)
}

pub(super) async fn import(_: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let told = |arn: &str| format!("Import not found: Import with arn: {arn} doesn't exist");
    none(Code::NoImport, "importArn", request.import_arn.as_ref(), told)
}

pub(super) async fn global_table(_: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let told = |name: &str| {
        format!("Global table not found: Global table with name: '{name}' does not exist.")
    };
    none(Code::NoGlobalTable, "globalTableName", request.global_table_name.as_ref(), told)
}

/// Checks that the table, and the index if one is given, exist.
async fn check(call: &Call, table: &TableName, index: Option<&str>) -> ApiResult<()> {
    let found = call.engine().describe_table(call.may(table).await?).await;
    let found = found.map_err(mapping::of_table(table))?;
    let mut indexes = found.table.definition.indexes();
    match index {
        Some(name) if !indexes.any(|index| index.name == name) => Err(not_found()),
        _ => Ok(()),
    }
}

pub(super) async fn insights(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    if let Some(name) = &request.table_name {
        check(call, &call.table_itself(Some(name))?, None).await?;
    }
    write(&json!({ "ContributorInsightsSummaries": [] }))
}

pub(super) async fn insights_of(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let table = call.table_itself(request.table_name.as_deref())?;
    check(call, &table, request.index_name.as_deref()).await?;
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
    check(call, &table, None).await?;
    write(&json!({ "TableName": table.as_str(), "KinesisDataStreamDestinations": [] }))
}

pub(super) async fn policy(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let arn = request.resource_arn.as_deref();
    let named = resource(call, arn)?;
    let table = named.split_once("/stream/").map_or(named, |(table, _)| table);
    check(call, &TableName::new(table).map_err(|_| not_found())?, None).await?;
    let arn = arn.unwrap_or_default();
    let told = format!("Resource-based policy not found for the provided ResourceArn: {arn}");
    Err(ApiError::new(Code::NoPolicy, told))
}
