//! CreateBackup, DescribeBackup, DeleteBackup and ListBackups; DescribeContinuousBackups and UpdateContinuousBackups.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Value as Json, json};
use table_backups::{Transfer, TransferKind, TransferStatus};
use tables::engine::Description;
use tables::recovery::{RECOVERY_MAX_DAYS, RecoveryWindow};
use tenancy::action::{DeleteBackup, DescribeBackup, DescribeContinuousBackups, ListBackups};

use super::{
    TransferFilter, arn, find, millis, own_table, page, refusal, refuse_failed, seconds, service,
    table_arn, without_nulls,
};
use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult};
use crate::names;
use crate::validation::Breaches;
use crate::wire::describe;

const RESTORES_MAX: usize = 100;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(in crate::ops) struct Request {
    table_name: Option<String>,
    backup_name: Option<String>,
    backup_arn: Option<String>,
    backup_type: Option<String>,
    exclusive_start_backup_arn: Option<String>,
    limit: Option<i64>,
    time_range_lower_bound: Option<f64>,
    time_range_upper_bound: Option<f64>,
    point_in_time_recovery_specification: Option<RecoverySpecification>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RecoverySpecification {
    point_in_time_recovery_enabled: bool,
    recovery_period_in_days: Option<i64>,
}

pub(in crate::ops) async fn create(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let (table, mut breaches) =
        (own_table(call, request.table_name.as_deref())?, Breaches::default());
    names::check(&mut breaches, "backupName", request.backup_name.as_deref());
    breaches.finish()?;
    let (proof, name) = (call.may(&table).await?, request.backup_name.unwrap_or_default());
    let backup =
        service(call)?.create_backup(proof, &name).await.map_err(|error| refusal(error, &table))?;
    write(&without_nulls(json!({ "BackupDetails": details(call, &backup) })))
}

pub(in crate::ops) async fn describe_backup(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let (_, backup) = find::<DescribeBackup>(call, "backup", request.backup_arn.as_deref()).await?;
    refuse_failed(call, &backup)?;
    description(call, &backup)
}

pub(in crate::ops) async fn delete(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let (proof, backup) =
        find::<DeleteBackup>(call, "backup", request.backup_arn.as_deref()).await?;
    let table = call.table_of(backup.table.owner, backup.table.name.clone());
    description(
        call,
        &service(call)?
            .delete_backup(proof, &backup.id)
            .await
            .map_err(|error| refusal(error, &table))?,
    )
}

pub(in crate::ops) async fn list(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    call.may_account::<ListBackups>().await?;
    let wanted = request.backup_type.as_deref().unwrap_or("USER");
    let (from, until) =
        (request.time_range_lower_bound.map(millis), request.time_range_upper_bound.map(millis));
    let is_wanted = |it: &Transfer| {
        let is_within =
            Some(it.began_at_ms) >= from && until.is_none_or(|until| it.began_at_ms < until);
        // A script that keeps its newest backups must not count a failed one, so only `ALL` lists those.
        let is_of_type =
            it.status() != TransferStatus::Failed && details(call, it)["BackupType"] == wanted;
        is_within && (wanted == "ALL" || is_of_type)
    };
    let table = request.table_name.as_deref();
    let filter = TransferFilter { noun: "backup", table, is_wanted: &is_wanted };
    let position = (request.exclusive_start_backup_arn.as_deref(), request.limit);
    let mut reply =
        page(call, &filter, position, ["BackupSummaries", "LastEvaluatedBackupArn"], |backup| {
            let mut summary = details(call, backup);
            summary["TableName"] = backup.table.name.as_str().into();
            summary["TableArn"] = table_arn(call, backup).into();
            summary["TableId"] = source(call, backup)["TableId"].take();
            summary
        })
        .await?;
    if wanted == "ALL" && request.exclusive_start_backup_arn.is_none() {
        let filter = TransferFilter { noun: "restore", table, is_wanted: &|_| true };
        let restores = super::list(call, &filter, None, usize::MAX).await?;
        if !restores.is_empty() {
            let newest = restores.iter().rev().take(RESTORES_MAX);
            reply["Restores"] = newest.map(restore_summary).collect();
        }
    }
    write(&reply)
}

/// An entry of `Restores`, our addition for the console: DynamoDB has no operation that lists restores.
fn restore_summary(restore: &Transfer) -> Json {
    without_nulls(json!({
        "SourceTableName": restore.table.name.as_str(),
        "TargetTableName": restore.filled_table().map(|target| target.name.as_str()),
        "StartTime": seconds(restore.began_at_ms),
        "RestoreStatus": match restore.status() {
            TransferStatus::Running => "IN_PROGRESS",
            TransferStatus::Complete => "COMPLETED",
            TransferStatus::Failed => "FAILED",
        },
        "FailureMessage": restore.final_failure().map(|failure| &failure.message),
    }))
}

fn details(call: &Call, backup: &Transfer) -> Json {
    let TransferKind::Backup { name, expires_at_ms, is_deleted, .. } = &backup.kind else {
        return Json::Null;
    };
    let failure = backup.final_failure().map(|failure| failure.message.as_str());
    json!({
        "BackupArn": arn(call, backup),
        "BackupName": name,
        "BackupSizeBytes": backup.bytes,
        // DynamoDB has no status for a backup that has failed, or is lost.
        "BackupStatus": match backup.status() {
            TransferStatus::Running => "CREATING",
            TransferStatus::Complete if !is_deleted && !backup.is_lost => "AVAILABLE",
            TransferStatus::Complete | TransferStatus::Failed => "DELETED",
        },
        "BackupType": if expires_at_ms.is_some() { "SYSTEM" } else { "USER" },
        "BackupCreationDateTime": seconds(backup.began_at_ms),
        "BackupExpiryDateTime": expires_at_ms.map(seconds),
        "FailureMessage": failure.or(backup.is_lost.then_some(table_backups::LOST_FILES)),
    })
}

/// The description that the table had.
fn source(call: &Call, backup: &Transfer) -> Json {
    let TransferKind::Backup { source, .. } = &backup.kind else { return Json::Null };
    let (owner, name, table) =
        (backup.table.owner, backup.table.name.clone(), Arc::new((**source).clone()));
    let (items, bytes, indexes) = (backup.items, backup.bytes, BTreeMap::new());
    json!(describe(
        call,
        &Description { owner, name, table, version: Default::default(), items, bytes, indexes },
        "ACTIVE"
    ))
}

fn description(call: &Call, backup: &Transfer) -> ApiResult<Vec<u8>> {
    let table = source(call, backup);
    let pick =
        |names: &[&str]| Json::from_iter(names.iter().map(|name| (*name, table[name].clone())));
    let mut own = pick(&[
        "TableName",
        "TableId",
        "TableArn",
        "TableSizeBytes",
        "KeySchema",
        "ProvisionedThroughput",
        "ItemCount",
    ]);
    own["TableCreationDateTime"] = table["CreationDateTime"].clone();
    own["BillingMode"] =
        table["BillingModeSummary"]["BillingMode"].as_str().unwrap_or("PROVISIONED").into();
    write(&without_nulls(json!({ "BackupDescription": {
        "BackupDetails": details(call, backup),
        "SourceTableDetails": own,
        "SourceTableFeatureDetails": pick(&["LocalSecondaryIndexes", "GlobalSecondaryIndexes", "SSEDescription"]),
    } })))
}

pub(in crate::ops) async fn describe_recovery(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let name = call.table_itself(request.table_name.as_deref())?;
    let table = call.table_for::<DescribeContinuousBackups>(&name, None).await?;
    let table = table.map_err(|failure| refusal(failure.into(), &name))?;
    recovery(call, table.settings.log.as_ref().and_then(|log| log.window))
}

pub(in crate::ops) async fn update_recovery(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let table = own_table(call, request.table_name.as_deref())?;
    let wanted = request.point_in_time_recovery_specification;
    let wanted = wanted.ok_or_else(|| {
        Breaches::one("null", "pointInTimeRecoverySpecification", "Member must not be null")
    })?;
    let days = wanted.recovery_period_in_days.map_or(Ok(RECOVERY_MAX_DAYS), u8::try_from).ok();
    let days = days.filter(|days| (1..=RECOVERY_MAX_DAYS).contains(days));
    let days =
        days.ok_or_else(|| ApiError::invalid("RecoveryPeriodInDays must be between 1 and 35"))?;
    let proof = call.may(&table).await?;
    let window = service(call)?
        .set_recovery(proof, wanted.point_in_time_recovery_enabled.then_some(days))
        .await;
    recovery(call, window.map_err(|error| refusal(error, &table))?)
}

fn recovery(call: &Call, window: Option<RecoveryWindow>) -> ApiResult<Vec<u8>> {
    let (now, word) =
        (call.config.runtime.clock.now(), |is_on| if is_on { "ENABLED" } else { "DISABLED" });
    write(&without_nulls(json!({ "ContinuousBackupsDescription": {
        "ContinuousBackupsStatus": word(call.config.backups.is_some()),
        "PointInTimeRecoveryDescription": {
            "PointInTimeRecoveryStatus": word(window.is_some()),
            "RecoveryPeriodInDays": window.map(|window| window.days),
            "EarliestRestorableDateTime": window.map(|window| seconds(window.earliest(now))),
            "LatestRestorableDateTime": window.map(|_| seconds(now)),
        },
    } })))
}
