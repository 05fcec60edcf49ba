//! What an error of the server means for what was asked.

use kv::KvError;
use kv::engine::remote::Trouble;
use tokio_postgres::error::SqlState;

/// What is to be done about an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    /// Ask again, on another connection: it is away, busy, or two got into each other's way.
    Repeat,
    /// There is no room.
    Full,
    /// What is stored does not verify.
    Corrupt,
    /// Asking again does not help.
    Refuse,
}

/// Judges an error.
pub(super) fn remedy(error: &tokio_postgres::Error) -> Remedy {
    let Some(code) = error.code() else {
        // Nothing that the server said: the connection is at fault, unless an answer was of another shape.
        let shape = error.to_string();
        let is_shape = shape.starts_with("error deserializing")
            || shape.starts_with("error serializing")
            || shape.starts_with("invalid column");
        return if is_shape { Remedy::Corrupt } else { Remedy::Repeat };
    };
    if *code == SqlState::DISK_FULL {
        return Remedy::Full;
    }
    if *code == SqlState::READ_ONLY_SQL_TRANSACTION || *code == SqlState::LOCK_NOT_AVAILABLE {
        return Remedy::Repeat;
    }
    // The server ended a transaction that had waited too long for its client, or what came behind that.
    if matches!(code.code(), "25P02" | "25P03" | "25P04") {
        return Remedy::Repeat;
    }
    if is_of_pooler(code) {
        return Remedy::Refuse;
    }
    match code.code().get(..2) {
        // Connection, transaction rolled back, resources, operator intervention, system error.
        Some("08" | "40" | "53" | "57" | "58") => Remedy::Repeat,
        Some("XX") => Remedy::Corrupt,
        // A column that is missing or of another type: not our tables.
        Some("42") if *code != SqlState::INSUFFICIENT_PRIVILEGE => Remedy::Corrupt,
        _ => Remedy::Refuse,
    }
}

/// A prepared statement is missing, or is another client's.
fn is_of_pooler(code: &SqlState) -> bool {
    [SqlState::DUPLICATE_PSTATEMENT, SqlState::UNDEFINED_PSTATEMENT].contains(code)
}

/// Whether the server ended a statement that ran, or waited for a lock, too long.
pub(super) fn is_timeout(error: &tokio_postgres::Error) -> bool {
    error
        .code()
        .is_some_and(|code| [SqlState::QUERY_CANCELED, SqlState::LOCK_NOT_AVAILABLE].contains(code))
}

/// An error for people, in one line and with its causes. None of them holds what was sent.
pub(super) fn describe(error: &tokio_postgres::Error) -> String {
    if let Some(db) = error.as_db_error() {
        let mut text = format!("PostgreSQL says: {} ({})", db.message(), db.code().code());
        if let Some(hint) = db.hint() {
            text.push_str("; ");
            text.push_str(hint);
        }
        if is_of_pooler(db.code()) {
            text.push_str("; ");
            text.push_str(crate::pooler::REFUSAL);
        }
        if db.message().ends_with("no encryption") {
            text.push_str("; if it wants TLS, add sslmode=verify-full");
        }
        return text.replace('\n', " ");
    }
    let mut text = format!("PostgreSQL: {error}");
    let mut cause = std::error::Error::source(error);
    while let Some(inner) = cause {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        cause = inner.source();
    }
    if text.contains("UnknownIssuer") {
        text.push_str("; name its authority with sslrootcert=FILE");
    }
    if text.contains("NotValidForName") || text.contains("not valid for name") {
        text.push_str("; use the host that it names, or sslmode=verify-ca&sslrootcert=FILE&check_hostname=off");
    }
    text.replace('\n', " ")
}

/// As the trait says it.
pub(super) fn error(error: &tokio_postgres::Error) -> KvError {
    let text = describe(error);
    match remedy(error) {
        Remedy::Repeat | Remedy::Refuse => KvError::Unavailable(text),
        Remedy::Full => KvError::Full(text),
        Remedy::Corrupt => KvError::Corrupt(text),
    }
}

/// As a turn says it, when nothing was written.
pub(super) fn trouble(error: &tokio_postgres::Error) -> Trouble {
    match remedy(error) {
        Remedy::Repeat => Trouble::Retry(describe(error)),
        _ => Trouble::Refused(self::error(error)),
    }
}
