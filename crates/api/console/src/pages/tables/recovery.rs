//! A table's point-in-time recovery, and its newest backups.

use serde_json::{Value, json};

use super::backups;
use super::shape::TableClient;
use crate::pages::moments;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const NEWEST_BACKUPS: usize = 3;

pub(super) async fn view(visit: &Visit, table: &TableClient<'_>) -> Result<Value, Problem> {
    let millis = |seconds: &Value| seconds.as_f64().map(|seconds| (seconds * 1000.0) as u64);
    let described = table.call("DescribeContinuousBackups", json!({})).await.unless_denied()?;
    let window = described.map(|reply| {
        let window = &reply["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"];
        json!({
            "since": millis(&window["EarliestRestorableDateTime"]),
            "until": millis(&window["LatestRestorableDateTime"]),
            "days": window["RecoveryPeriodInDays"],
        })
    });
    let backups = backups::read(visit, Some(table.name)).await?.map(|history| {
        json!({
            "count": history.entries.iter().filter(|it| it["BackupStatus"] == "AVAILABLE").count(),
            "is_partial": history.is_partial,
            "newest": Vec::from_iter(history.entries.iter().take(NEWEST_BACKUPS)),
        })
    });
    Ok(json!({ "window": window, "backups": backups }))
}

pub(super) async fn set(visit: &Visit) -> Outcome {
    let wanted = json!({ "PointInTimeRecoveryEnabled": visit.form.is_checked("enabled") });
    let input = json!({ "PointInTimeRecoverySpecification": wanted });
    TableClient::of(visit)?.call("UpdateContinuousBackups", input).await?;
    Ok(Reply::Back)
}

pub(super) async fn restore_to_time(visit: &Visit) -> Outcome {
    let mut input = json!({ "SourceTableName": visit.path.text("table") });
    match moments::posted(&visit.form, "time")? {
        None => input["UseLatestRestorableTime"] = true.into(),
        Some(time) => input["RestoreDateTime"] = time.seconds().into(),
    }
    backups::restore_with(visit, "RestoreTableToPointInTime", input).await
}
