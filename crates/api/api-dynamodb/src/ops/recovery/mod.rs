//! Backups, point-in-time recovery, exports and imports: what their operations share.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/Backup-and-Restore.html>

pub(super) mod backups;
pub(super) mod files;
pub(super) mod restores;

use serde_json::{Value as Json, json};
use table_backups::{BackupError, TableBackups, Transfer, TransferFailure};
use tables::{CreateError, Failure};
use tenancy::action::Action;
use tenancy::{Authorized, TableRef};
use types::{TableName, UnixMillis};

use super::unbuilt;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::names::NamedTable;
use crate::validation::Breaches;

pub(super) fn service(call: &Call) -> ApiResult<&TableBackups> {
    call.config.backups.as_ref().ok_or_else(|| unbuilt("The recovery of tables"))
}

fn required<'a>(at: &str, given: Option<&'a str>) -> ApiResult<&'a str> {
    given.ok_or_else(|| Breaches::one("null", at, "Member must not be null"))
}

/// A table of the caller's own tenant: a backup lives in the account of its table.
fn own_table(call: &Call, given: Option<&str>) -> ApiResult<NamedTable> {
    let table = call.table_itself(given)?;
    let refused = || {
        ApiError::new(
            Code::AccessDenied,
            "Only a table's own tenant can back it up, restore it or export it.",
        )
    };
    if table.is_foreign() { Err(refused()) } else { Ok(table) }
}

fn seconds(at: UnixMillis) -> f64 {
    at.0 as f64 / 1000.0
}

/// The message of a refusal for a time between `from` and `until`.
fn lost_span(error: &BackupError, from: UnixMillis, until: UnixMillis) -> String {
    let last_kept = from.to_rfc3339_seconds().unwrap_or_default();
    format!("{error} Choose a time up to {last_kept}, or from {} on.", date(until))
}

/// The first whole second that is not before `at`.
fn date(at: UnixMillis) -> String {
    UnixMillis(at.0.saturating_add(999)).to_rfc3339_seconds().unwrap_or_default()
}

fn millis(seconds: f64) -> UnixMillis {
    UnixMillis((seconds * 1000.0).round() as u64)
}

fn table_arn(call: &Call, transfer: &Transfer) -> String {
    call.arn(transfer.table.owner, transfer.table.name.as_str())
}

fn arn(call: &Call, transfer: &Transfer) -> String {
    format!("{}/{}/{}", table_arn(call, transfer), transfer.noun(), transfer.id)
}

/// The permission to do `A` to the backup, export or import that `given` names, and that transfer.
async fn find<A: Action<Resource = TableRef>>(
    call: &Call,
    noun: &str,
    given: Option<&str>,
) -> ApiResult<(Authorized<A>, Transfer)> {
    let given = required(&format!("{noun}Arn"), given)?;
    let missing = || match noun {
        "backup" => ApiError::new(Code::NoBackup, format!("Backup not found: {given}")),
        "export" => ApiError::new(Code::NoExport, format!("Export not found: {given}")),
        _ => ApiError::new(
            Code::NoImport,
            format!("Import not found: Import with arn: {given} doesn't exist"),
        ),
    };
    let own = call.split_arn(given).filter(|(owner, _)| *owner == call.principal.account);
    let (name, id) =
        own.and_then(|(_, rest)| rest.split_once(&format!("/{noun}/"))).ok_or_else(missing)?;
    let table = call.table_of(call.principal.account, TableName::new(name).map_err(|_| missing())?);
    let case = call.case(&table, Some(format!("{noun}/{id}"))).await?;
    let proof = call.decide::<A>(&case, &Default::default()).await?;
    match call.config.backups.as_ref().ok_or_else(missing)?.find(&proof, noun, id).await {
        Ok(transfer) => Ok((proof, transfer)),
        Err(BackupError::NotFound) => Err(missing()),
        Err(error) => Err(refusal(error, &table)),
    }
}

/// DynamoDB has no status or member for a failed backup, so only an error brings the cause through an SDK.
fn refuse_failed(call: &Call, backup: &Transfer) -> ApiResult<()> {
    let Some(failure) = backup.final_failure() else { return Ok(()) };
    let message = format!("Backup not found: {}. It {}", arn(call, backup), failure_text(failure));
    Err(ApiError::new(Code::NoBackup, message))
}

/// The error for a missing table of the caller, if a failed restore explains it.
pub(super) async fn failed_restore(call: &Call, table: &NamedTable) -> Option<ApiError> {
    let backups = call.config.backups.as_ref().filter(|_| !table.is_foreign())?;
    // The table is missing whether or not this look-up succeeds.
    let restore = backups.last_restore_into(table.owner, &table.name).await.ok()??;
    let cause = failure_text(restore.final_failure()?);
    let missing = mapping::of_table(table)(Failure::NoTable).into_message();
    Some(ApiError::new(Code::NotFound, format!("{missing}. Its restore {cause}")))
}

fn failure_text(failure: &TransferFailure) -> String {
    format!("failed at {} with {}: {}", date(failure.at_ms), failure.code, failure.message)
}

/// The caller's transfers that a list shows.
struct TransferFilter<'a> {
    noun: &'a str,
    /// `None` for all tables.
    table: Option<&'a str>,
    is_wanted: &'a (dyn Fn(&Transfer) -> bool + Sync),
}

/// Up to `max` transfers behind the ARN `after`, the oldest first.
async fn list(
    call: &Call,
    filter: &TransferFilter<'_>,
    after: Option<&str>,
    max: usize,
) -> ApiResult<Vec<Transfer>> {
    let table = filter.table.map(|it| call.table_itself(Some(it))).transpose()?;
    let own = call.principal.account;
    let Some(backups) = &call.config.backups else { return Ok(Vec::new()) };
    let is_wanted = |it: &Transfer| {
        it.noun() == filter.noun
            && table.as_ref().is_none_or(|table| table.owner == own && table.name == it.table.name)
            && (filter.is_wanted)(it)
    };
    let after = after.and_then(|arn| arn.rsplit('/').next()).unwrap_or_default();
    let found = backups.list_after(own, after, max, &is_wanted).await;
    found.map_err(|error| ApiError::new(Code::Unavailable, BackupError::from(error)))
}

/// The reply with up to `limit` transfers behind the ARN `after`. `names` are those of the list and of the next position.
async fn page(
    call: &Call,
    filter: &TransferFilter<'_>,
    (after, limit): (Option<&str>, Option<i64>),
    names: [&str; 2],
    summary: impl Fn(&Transfer) -> Json,
) -> ApiResult<Json> {
    let mut breaches = Breaches::default();
    let limit = breaches.limit(limit, 100);
    breaches.finish()?;
    let rest = list(call, filter, after, limit + 1).await?;
    let mut reply = json!({ names[0]: Vec::from_iter(rest.iter().take(limit).map(summary)) });
    if let Some(last) = rest.get(limit.saturating_sub(1)).filter(|_| rest.len() > limit) {
        reply[names[1]] = arn(call, last).into();
    }
    Ok(without_nulls(reply))
}

/// AWS omits what it does not have.
fn without_nulls(mut json: Json) -> Json {
    match &mut json {
        Json::Object(members) => {
            members.retain(|_, member| !member.is_null());
            members.values_mut().for_each(|member| *member = without_nulls(member.take()));
        }
        Json::Array(items) => items.iter_mut().for_each(|item| *item = without_nulls(item.take())),
        _ => {}
    }
    json
}

pub(super) fn refusal(error: BackupError, table: &NamedTable) -> ApiError {
    match error {
        BackupError::NotFound => ApiError::new(Code::NoBackup, "Backup not found"),
        BackupError::InUse => ApiError::new(Code::BackupInUse, error),
        BackupError::NoRecovery => ApiError::new(
            Code::NoRecovery,
            format!("Point in time recovery is not enabled for table '{table}'"),
        ),
        BackupError::OutsideWindow(earliest) => ApiError::new(
            Code::RestoreTime,
            format!("{error} That reaches from {} until now.", date(earliest)),
        ),
        BackupError::LostSpan { from, until } => {
            ApiError::new(Code::RestoreTime, lost_span(&error, from, until))
        }
        BackupError::TooMany => ApiError::new(Code::LimitExceeded, error),
        BackupError::NotFinalized | BackupError::TokenReused | BackupError::Failed(..) => {
            ApiError::invalid(error)
        }
        BackupError::Delete(error) => mapping::delete(table)(error),
        BackupError::Create(error @ CreateError::Exists(_)) => {
            ApiError::new(Code::TableExists, error)
        }
        BackupError::Create(error) => mapping::create(error),
        BackupError::Tables(Failure::NoTable) => {
            ApiError::new(Code::NoTable, format!("Table not found: {table}"))
        }
        BackupError::Tables(failure) => mapping::failure(failure),
        BackupError::Objects(failure) => ApiError::new(Code::Unavailable, failure),
    }
}
