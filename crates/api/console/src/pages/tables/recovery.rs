//! A table's backups and point-in-time recovery.

use serde_json::{Value, json};
use time::PrimitiveDateTime;
use time::macros::format_description;

use super::shape::{TableClient, list_of};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn view(table: &TableClient<'_>) -> Result<Value, Problem> {
    let millis = |seconds: &Value| seconds.as_f64().map(|seconds| (seconds * 1000.0) as u64);
    let described = table.call("DescribeContinuousBackups", json!({})).await.unless_denied()?;
    let window = described.map(|reply| {
        let window = &reply["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"];
        json!({ "since": millis(&window["EarliestRestorableDateTime"]) })
    });
    let listed = table
        .call("ListBackups", json!({ "BackupType": "ALL", "Limit": 100 }))
        .await
        .unless_denied()?;
    let backup =
        |it: &Value| json!({ "facts": it, "created": millis(&it["BackupCreationDateTime"]) });
    let restore = |it: &Value| json!({ "facts": it, "failed": millis(&it["FailureDateTime"]) });
    let failed_restores = Vec::from_iter(
        listed.iter().flat_map(|reply| list_of(&reply["FailedRestores"])).map(restore),
    );
    Ok(json!({
        "failed_restores": failed_restores,
        "window": window,
        "backups": listed.as_ref().map(|reply| Vec::from_iter(list_of(&reply["BackupSummaries"]).iter().map(backup))),
        "has_more": listed.is_some_and(|reply| reply["LastEvaluatedBackupArn"].is_string()),
    }))
}

pub(super) async fn set(visit: &Visit) -> Outcome {
    let wanted = json!({ "PointInTimeRecoveryEnabled": visit.form.is_checked("enabled") });
    let input = json!({ "PointInTimeRecoverySpecification": wanted });
    TableClient::of(visit)?.call("UpdateContinuousBackups", input).await?;
    Ok(Reply::Back)
}

pub(super) async fn restore_to_time(visit: &Visit) -> Outcome {
    let table = TableClient::of(visit)?;
    let mut input =
        json!({ "SourceTableName": table.name, "TargetTableName": visit.form.required("target")? });
    match visit.form.text("time").trim() {
        "" => input["UseLatestRestorableTime"] = true.into(),
        text => {
            let form = format_description!("[year]-[month]-[day] [hour]:[minute]:[second]");
            let unread = |_| Problem::invalid("Write it as 2026-03-15 08:00:00.").at("time");
            let time = PrimitiveDateTime::parse(text, form).map_err(unread)?;
            input["RestoreDateTime"] = time.assume_utc().unix_timestamp().into();
        }
    }
    table.client.dynamodb("RestoreTableToPointInTime", &input).await?;
    Ok(Reply::Go(Link::to(["tables"])))
}

pub(super) async fn create_backup(visit: &Visit) -> Outcome {
    let input = json!({ "BackupName": visit.form.required("name")? });
    TableClient::of(visit)?
        .call("CreateBackup", input)
        .await
        .map_err(|problem| problem.at("name"))?;
    Ok(Reply::Back)
}

pub(super) async fn restore_backup(visit: &Visit) -> Outcome {
    let input = json!({ "BackupArn": visit.form.required("arn")?, "TargetTableName": visit.form.required("target")? });
    visit
        .client()?
        .dynamodb("RestoreTableFromBackup", &input)
        .await
        .map_err(|problem| problem.at("target"))?;
    Ok(Reply::Go(Link::to(["tables"])))
}

pub(super) async fn delete_backup(visit: &Visit) -> Outcome {
    visit
        .client()?
        .dynamodb("DeleteBackup", &json!({ "BackupArn": visit.form.required("arn")? }))
        .await?;
    Ok(Reply::Back)
}
