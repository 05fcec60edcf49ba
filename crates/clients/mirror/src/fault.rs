//! Failures by what the mirror does about them, and retries.

use std::fmt::Display;
use std::time::Duration;

use runtime::{Backoff, Clock};
use s3_client::S3Error;

use crate::report::Severity;

/// With the pauses, a call is given up after about 25 s.
const ATTEMPTS: u32 = 8;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::MAX);

pub(crate) type MirrorResult<T> = Result<T, MirrorFault>;

/// A call to the source or the target has failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct MirrorFault {
    pub(crate) kind: FaultKind,
    /// S3's code, or nothing.
    pub(crate) code: String,
    pub(crate) message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultKind {
    /// The same call may succeed later.
    Passing,
    /// The thing is not there, or no longer as it was listed.
    Gone,
    /// No run can carry it over.
    Impossible,
    /// The source has lost it, or drives are missing.
    Damaged,
    /// The server has not built the call.
    Unbuilt,
    /// The operator must act.
    Refused,
}

impl MirrorFault {
    pub(crate) fn new(kind: FaultKind, message: impl Display) -> Self {
        Self { kind, code: String::new(), message: message.to_string() }
    }

    /// `side` is `the source` or `the target`.
    pub(crate) fn of_server(side: &str, error: S3Error) -> Self {
        let kind = match (&error, error.code()) {
            (S3Error::Unsendable, _) => FaultKind::Impossible,
            (S3Error::Transport(cause), _) if cause.is_refusal() => FaultKind::Refused,
            (S3Error::Transport(_) | S3Error::Malformed, _) => FaultKind::Passing,
            (_, "RequestTimeout" | "IncompleteBody" | "OperationAborted") => FaultKind::Passing,
            (_, "InvalidObjectState") => FaultKind::Impossible,
            _ => match error.status().unwrap_or_default() {
                501 => FaultKind::Unbuilt,
                507 => FaultKind::Refused,
                408 | 429 | 500.. => FaultKind::Passing,
                404 | 412 | 416 => FaultKind::Gone,
                _ => FaultKind::Refused,
            },
        };
        let message = match &error {
            S3Error::Refused { status, code, message, .. } => {
                let answer = format!("{} {code}", status.as_u16());
                format!("{side} answered {}: {message}", answer.trim_end())
            }
            S3Error::Malformed => {
                format!("{side} does not answer as an S3 server does: is this its S3 port?")
            }
            other => format!("{side} failed: {other}"),
        };
        Self { kind, code: error.code().to_owned(), message }
    }

    pub(crate) fn severity(&self) -> Severity {
        match self.kind {
            FaultKind::Impossible => Severity::Left,
            FaultKind::Damaged => Severity::Differs,
            _ => Severity::Failed,
        }
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.kind == FaultKind::Gone
    }
}

/// Repeats `call` while its failures may pass, with growing pauses.
pub(crate) async fn retry<T, F: Future<Output = MirrorResult<T>>>(
    clock: &dyn Clock,
    call: impl Fn() -> F,
) -> MirrorResult<T> {
    let mut attempts = 1;
    loop {
        match call().await {
            Err(fault) if fault.kind == FaultKind::Passing && attempts < ATTEMPTS => {}
            result => return result,
        }
        clock.sleep(BACKOFF.nth_pause(attempts - 1)).await;
        attempts += 1;
    }
}
