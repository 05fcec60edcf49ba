//! What the engine says, as clients are told it.

use serde_json::json;
use tables::engine::TablePolicyError;
use tables::throughput::{Access, Throttled};
use tables::{
    CreateError, DeleteError, Failure, ReadError, TransactError, UpdateTableError, WriteError,
};
use tenancy::site::NotPrimary;
use types::ErrorKind;

use crate::call::not_found;
use crate::error::{ApiError, Code, Members};
use crate::names::NamedTable;
use crate::ops::REPLY_MAX_BYTES;
use crate::wire::Shown;

/// Why the policy of the table with this `arn` was not read or changed.
pub(crate) fn policy(error: TablePolicyError, table: &NamedTable, arn: Option<&str>) -> ApiError {
    match error {
        TablePolicyError::Invalid(_)
        | TablePolicyError::Public
        | TablePolicyError::NeedsFormat2 => ApiError::invalid(error),
        TablePolicyError::NotFound => {
            let arn = arn.unwrap_or(table.as_str());
            ApiError::new(Code::NoPolicy, format!("{error} for the provided ResourceArn: {arn}"))
        }
        TablePolicyError::Failure(error) => of_table(table)(error),
    }
}

/// A write on a site that takes none. Clients retry while the roles change.
pub(crate) fn not_primary(refusal: &NotPrimary) -> ApiError {
    let code = if refusal.is_temporary() { Code::Unavailable } else { Code::AccessDenied };
    ApiError::new(code, refusal.to_string())
}

/// What can go wrong with everything.
pub(crate) fn failure(error: Failure) -> ApiError {
    match error {
        Failure::NoTable => return not_found(),
        Failure::Throttled(error) => return throttled(&error),
        // SDKs retry LimitExceededException, which cannot help here.
        Failure::Quota(error) => return ApiError::invalid(format!("QuotaExceeded: {error}")),
        _ => {}
    }
    let code = match error.kind() {
        ErrorKind::Invalid => Code::Validation,
        ErrorKind::NotFound => Code::NotFound,
        ErrorKind::Unavailable | ErrorKind::Conflict | ErrorKind::Unknown => Code::Unavailable,
        ErrorKind::NotImplemented => Code::NotImplemented,
        ErrorKind::Denied | ErrorKind::Full | ErrorKind::Corrupt | ErrorKind::Internal => {
            Code::Internal
        }
    };
    if code == Code::Internal {
        tracing::error!(%error, "a request failed");
    }
    ApiError::new(code, error)
}

/// <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_ThrottlingReason.html>
fn throttled(error: &Throttled) -> ApiError {
    let what = if error.index.is_some() { "Index" } else { "Table" };
    let access = match error.access {
        Access::Read => "Read",
        Access::Write => "Write",
    };
    let (code, bound) = match error.is_on_demand {
        true => (Code::Throttling, "MaxOnDemandThroughputExceeded"),
        false => (Code::Throughput, "ProvisionedThroughputExceeded"),
    };
    let reason = json!({ "reason": format!("{what}{access}{bound}") });
    // Both exceptions tell it, and each writes it otherwise.
    let name = if error.is_on_demand { "throttlingReasons" } else { "ThrottlingReasons" };
    ApiError::new(code, error).with(name, &[reason])
}

/// Of a table that is named: AWS says which.
pub(crate) fn of_table(table: &NamedTable) -> impl Fn(Failure) -> ApiError + use<'_> {
    move |error| match error {
        Failure::NoTable => ApiError::new(
            Code::NotFound,
            format!("Requested resource not found: Table: {table} not found"),
        ),
        other => failure(other),
    }
}

/// Why a table was not made.
pub(crate) fn create(error: CreateError) -> ApiError {
    match error {
        CreateError::Definition(error) => ApiError::invalid(error),
        CreateError::Exists(_) => ApiError::new(Code::InUse, error),
        CreateError::Failure(error) => failure(error),
    }
}

/// Why a table was not removed.
pub(crate) fn delete(table: &NamedTable) -> impl Fn(DeleteError) -> ApiError + use<'_> {
    move |error| match error {
        DeleteError::Protected | DeleteError::NeedsBackup => ApiError::invalid(error),
        DeleteError::InUse => ApiError::new(Code::InUse, error),
        DeleteError::Failure(error) => of_table(table)(error),
    }
}

/// Why a table was not changed.
pub(crate) fn update(table: &NamedTable) -> impl Fn(UpdateTableError) -> ApiError + use<'_> {
    move |error| match error {
        UpdateTableError::SameThroughput { .. }
        | UpdateTableError::NotOnDemand
        | UpdateTableError::Definition(_)
        | UpdateTableError::GoesAlready
        | UpdateTableError::OtherExpiry(_)
        | UpdateTableError::StaysAnyway
        | UpdateTableError::TooManyTags => ApiError::invalid(error),
        UpdateTableError::HasStream | UpdateTableError::HasNoStream => {
            ApiError::invalid(format!("{error}: TableName: {table}"))
        }
        UpdateTableError::NoIndex(_) => not_found(),
        UpdateTableError::Busy | UpdateTableError::TooManyStreams => {
            ApiError::new(Code::LimitExceeded, error)
        }
        UpdateTableError::Failure(error) => of_table(table)(error),
    }
}

/// Why an item was not written. `tells_item`: whether the one that is there is told when it is not as the condition says.
pub(crate) fn write(error: WriteError, tells_item: bool) -> ApiError {
    match error {
        WriteError::Condition(item) => {
            let refused = ApiError::new(Code::ConditionFailed, "The conditional request failed");
            match item.filter(|_| tells_item) {
                Some(item) => refused.with("Item", &Shown(&*item)),
                None => refused,
            }
        }
        WriteError::Key(_)
        | WriteError::Value(_)
        | WriteError::TooLarge
        | WriteError::ChangesKey(_)
        | WriteError::Duplicates
        | WriteError::NoKey
        | WriteError::Update(_) => ApiError::invalid(error),
        WriteError::Exists => ApiError::new(Code::Duplicate, error),
        WriteError::Failure(error) => failure(error),
    }
}

/// Why a transaction was not made. `tells_item`: of which of its parts the item is told that is not as the condition says.
pub(crate) fn transact(error: TransactError, tells_item: &[bool]) -> ApiError {
    match error {
        TransactError::Cancelled(reasons) => {
            let mut len = 0;
            let reason = |(at, error): (usize, Option<WriteError>)| match error {
                None => ("None", Members::default().with("Code", &"None")),
                Some(error) => {
                    // No more items are told than fit into a reply.
                    let tells_item = tells_item.get(at) == Some(&true) && len < REPLY_MAX_BYTES;
                    let error = write(error, tells_item);
                    let (code, told) = (error.statement_code(), error.into_statement_error());
                    len += told.text_len();
                    (code, told)
                }
            };
            let (codes, reasons): (Vec<&str>, Vec<Members>) =
                reasons.into_iter().enumerate().map(reason).unzip();
            let message = format!(
                "Transaction cancelled, please refer cancellation reasons for specific reasons [{}]",
                codes.join(", ")
            );
            ApiError::new(Code::Cancelled, message).with("CancellationReasons", &reasons)
        }
        TransactError::Malformed(error) => write(error, false),
        TransactError::NoKey(_)
        | TransactError::NoTest(_)
        | TransactError::Duplicates
        | TransactError::TooLarge => ApiError::invalid(error),
        TransactError::TooMuch => ApiError::new(Code::NotImplemented, error),
        TransactError::OtherRequest => ApiError::new(Code::OtherRequest, error),
        TransactError::Failure(error) => failure(error),
    }
}

/// Why a statement read nothing: AWS tells some of it in other words.
pub(crate) fn select(error: ReadError) -> ApiError {
    match error {
        ReadError::NoIndex(_) => ApiError::invalid("The table does not have the specified index"),
        ReadError::Consistent => ApiError::invalid(
            "Strongly consistent read is not supported on Global Secondary Indexes",
        ),
        other => read(other),
    }
}

/// Why nothing was read.
pub(crate) fn read(error: ReadError) -> ApiError {
    match error {
        ReadError::Failure(error) => failure(error),
        ReadError::Key(_)
        | ReadError::Condition(_)
        | ReadError::NoIndex(_)
        | ReadError::Filling(_)
        | ReadError::Consistent
        | ReadError::NotWhole(_)
        | ReadError::NotProjected { .. }
        | ReadError::NotTested { .. }
        | ReadError::SeveralKeys
        | ReadError::Duplicates
        | ReadError::Unordered
        | ReadError::OtherOrder
        | ReadError::NoKey
        | ReadError::OtherKind
        | ReadError::Start
        | ReadError::StartOutside
        | ReadError::StartAlone
        | ReadError::StartUnmatched
        | ReadError::StartElsewhere
        | ReadError::FiltersKey(_) => ApiError::invalid(error),
    }
}
