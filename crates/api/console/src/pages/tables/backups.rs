//! The backups of all tables, also of deleted ones, and the restores of the last days.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::history::{History, ListShape, PAGE_ROWS};
use super::list::table_choices;
use super::shape::{TableClient, list_of, table_arn, text_of, typed_name};
use crate::pages::buckets::listing::ListPage;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const BACKUPS: ListShape = ListShape {
    operation: "ListBackups",
    limit: "Limit",
    start: "ExclusiveStartBackupArn",
    entries: "BackupSummaries",
    next: "LastEvaluatedBackupArn",
};
/// Restores that run or have failed are all shown.
const COMPLETED_RESTORES_MAX: usize = 3;

/// The backups of one table or of all, with the failed ones; `None` if the visitor may not list them.
pub(super) async fn read(visit: &Visit, table: Option<&str>) -> Result<Option<History>, Problem> {
    BACKUPS.read(&visit.client()?, json!({ "BackupType": "ALL", "TableName": table })).await
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let table = visit.query.optional("table");
    let search = visit.query.text("search").trim().to_lowercase();
    let history = read(visit, table).await?;
    let may_list = history.is_some();
    let History { mut entries, is_partial, first_reply } = history.unwrap_or_default();
    let has_search = |name: &Value| text_of(name).to_lowercase().contains(&search);
    entries.retain(|it| has_search(&it["BackupName"]) || has_search(&it["TableName"]));
    let available = entries.iter().filter(|it| it["BackupStatus"] == "AVAILABLE");
    let bytes: u64 = available.filter_map(|it| it["BackupSizeBytes"].as_u64()).sum();
    let page = ListPage::of(entries, visit.query.text("page"), PAGE_ROWS);
    let may_create = visit.may("dynamodb:CreateBackup", &table_arn(visit, "*")?).await?;
    let data = json!({
        "table": table,
        "search": search,
        "may_list": may_list,
        "may_create": may_create,
        "is_partial": is_partial,
        "bytes": bytes,
        "backups": rows(visit, &page.rows).await?,
        "page": page,
        "restores": shown_restores(list_of(&first_reply["Restores"])),
        "tables": if may_create { table_choices(visit).await? } else { None },
    });
    Reply::page("tables/backups.html", data)
}

async fn rows(visit: &Visit, backups: &[Value]) -> Result<Vec<Value>, Problem> {
    let mut present = BTreeMap::new();
    let mut rows = Vec::new();
    for backup in backups {
        let name = text_of(&backup["TableName"]);
        if !present.contains_key(name) {
            present.insert(name, present_id(visit, name).await?);
        }
        let present_id = present.get(name).and_then(Option::as_ref);
        let actions = ["dynamodb:RestoreTableFromBackup", "dynamodb:DeleteBackup"];
        rows.push(json!({
            "facts": backup,
            "is_name_free": present_id.is_some_and(Value::is_null),
            "is_table_deleted": present_id.is_some_and(|id| *id != backup["TableId"]),
            "may": visit.may_each(&actions, text_of(&backup["BackupArn"])).await?,
        }));
    }
    Ok(rows)
}

/// The id of the table that has this name today, or null if none has; `None` if the visitor may not know.
async fn present_id(visit: &Visit, name: &str) -> Result<Option<Value>, Problem> {
    match (TableClient { client: visit.client()?, name }).describe().await {
        Err(problem) if problem.code == "ResourceNotFoundException" => Ok(Some(Value::Null)),
        shape => Ok(shape.unless_denied()?.map(|mut shape| shape.facts["TableId"].take())),
    }
}

fn shown_restores(newest_first: &[Value]) -> Vec<&Value> {
    let mut completed = 0;
    let is_shown = |restore: &&Value| {
        let is_completed = restore["RestoreStatus"] == "COMPLETED";
        completed += usize::from(is_completed);
        !is_completed || completed <= COMPLETED_RESTORES_MAX
    };
    newest_first.iter().filter(is_shown).collect()
}

/// Backs up the table of the page.
pub(super) async fn create(visit: &Visit) -> Outcome {
    back_up(visit, TableClient::of(visit)?).await?;
    Ok(Reply::Back)
}

/// Backs up the table that the form names.
pub(super) async fn create_of_chosen(visit: &Visit) -> Outcome {
    let table = TableClient { client: visit.client()?, name: typed_name(&visit.form, "table")? };
    back_up(visit, table).await?;
    Ok(Reply::Go(link()))
}

async fn back_up(visit: &Visit, table: TableClient<'_>) -> Result<(), Problem> {
    let input = json!({ "BackupName": typed_name(&visit.form, "name")? });
    table.call("CreateBackup", input).await.map(drop)
}

pub(super) async fn restore(visit: &Visit) -> Outcome {
    let input = json!({ "BackupArn": visit.form.required("arn")? });
    restore_with(visit, "RestoreTableFromBackup", input).await
}

/// Restores into the table that the field `target` names, and leads to the page that follows the restore.
pub(super) async fn restore_with(visit: &Visit, operation: &str, mut input: Value) -> Outcome {
    let target = typed_name(&visit.form, "target")?;
    input["TargetTableName"] = target.into();
    let may_follow = visit.may("dynamodb:ListBackups", "*").await?;
    let begun = Box::pin(visit.client()?.dynamodb(operation, &input)).await;
    begun.map_err(|problem| match &*problem.code {
        "TableAlreadyExistsException" => {
            let message = format!("The table {target} exists already. Choose another name.");
            Problem { message, ..problem }.at("target")
        }
        "InvalidRestoreTimeException" => problem.at("time"),
        _ => problem,
    })?;
    Ok(Reply::Go(if may_follow { link() } else { Link::to(["tables"]) }))
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    let input = json!({ "BackupArn": visit.form.required("arn")? });
    visit.client()?.dynamodb("DeleteBackup", &input).await?;
    Ok(Reply::Back)
}

fn link() -> Link {
    Link::to(["tables", "-", "backups"])
}
