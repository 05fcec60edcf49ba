//! Object lock in headers, and its words and errors on the wire.

use objects::{Failure, LockError, ObjectLock, Retention, RetentionMode};
use tenancy::action::{PutObjectLegalHold, PutObjectRetention};
use types::UnixMillis;

use super::permission;
use crate::address::clip;
use crate::call::{Call, CallHead};
use crate::dates::{iso8601_millis, parse_iso8601};
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::only_header;
use crate::mapping;
use crate::reply::Reply;

const PREFIX: &str = "x-amz-object-lock-";
const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";
const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";

/// The lock that a write asks for. A retention and a legal hold each need their own permission.
pub(crate) async fn requested(call: &Call) -> ApiResult<ObjectLock> {
    let mut names = call.headers.keys().map(|name| name.as_str());
    let is_unknown =
        |name: &&str| name.starts_with(PREFIX) && ![MODE, UNTIL, LEGAL_HOLD].contains(name);
    if let Some(name) = names.find(is_unknown) {
        return Err(ApiError::unbuilt(name).detail("Header", name));
    }
    let lock = of_headers(call)?;
    if lock.retention.is_some() {
        permission::on_new_object::<PutObjectRetention>(call, None).await?;
    }
    if lock.legal_hold.is_some() {
        permission::on_new_object::<PutObjectLegalHold>(call, None).await?;
    }
    Ok(lock)
}

/// The object lock of a bucket.
pub(crate) enum BucketLock {
    Off,
    /// With the mode of the default retention, if there is one.
    On(Option<RetentionMode>),
}

/// The object lock of the request's bucket. It binds every caller, so the caller needs no right to read it.
pub(crate) async fn of_bucket(call: &Call) -> ApiResult<BucketLock> {
    let proof = call.shared.config.gate.own_settings(call.bucket()?.clone()).await;
    match call.engine().own_lock_configuration(proof.map_err(mapping::refusal)?).await {
        Ok(default) => Ok(BucketLock::On(default.map(|retention| retention.mode))),
        Err(Failure::Lock(LockError::NotEnabled)) => Ok(BucketLock::Off),
        Err(failure) => Err(mapping::failure(failure)),
    }
}

/// The lock that the headers of a write name.
pub(crate) fn of_headers(call: &CallHead) -> ApiResult<ObjectLock> {
    Ok(ObjectLock { retention: requested_retention(call)?, legal_hold: requested_hold(call)? })
}

fn requested_retention(call: &CallHead) -> ApiResult<Option<Retention>> {
    let incomplete =
        |name| ApiError::argument(name, "", format!("{UNTIL} and {MODE} must both be supplied"));
    let (mode, until) =
        match (only_header(&call.headers, MODE)?, only_header(&call.headers, UNTIL)?) {
            (None, None) => return Ok(None),
            (Some(_), None) => return Err(incomplete(UNTIL)),
            (None, Some(_)) => return Err(incomplete(MODE)),
            (Some(mode), Some(until)) => (mode, until),
        };
    let unknown =
        || ApiError::argument(MODE, clip(mode), "The mode must be GOVERNANCE or COMPLIANCE.");
    let mode = parse_mode(mode).ok_or_else(unknown)?;
    // The retention of a replica may have ended on its way.
    let is_replica = call.is_replica();
    let now = if is_replica { UnixMillis(0) } else { call.context.time };
    Ok(Some(Retention::new(mode, future_date(UNTIL, until, now)?)))
}

fn requested_hold(call: &CallHead) -> ApiResult<Option<bool>> {
    let Some(text) = only_header(&call.headers, LEGAL_HOLD)? else { return Ok(None) };
    let unknown = || ApiError::argument(LEGAL_HOLD, clip(text), "A legal hold must be ON or OFF.");
    parse_hold(text).map(Some).ok_or_else(unknown)
}

/// The end of a retention, from the argument `name`.
pub(crate) fn future_date(
    name: &'static str,
    text: &str,
    now: UnixMillis,
) -> ApiResult<UnixMillis> {
    let message = match parse_iso8601(text) {
        Some(date) if date > now => return Ok(date),
        Some(_) => "The retain until date must be in the future!",
        None => "The retain until date must be provided in ISO 8601 format",
    };
    Err(ApiError::argument(name, clip(text), message))
}

pub(crate) fn mode_name(mode: RetentionMode) -> &'static str {
    match mode {
        RetentionMode::Governance => "GOVERNANCE",
        RetentionMode::Compliance => "COMPLIANCE",
    }
}

pub(crate) fn parse_mode(text: &str) -> Option<RetentionMode> {
    let modes = [RetentionMode::Governance, RetentionMode::Compliance];
    modes.into_iter().find(|mode| mode_name(*mode) == text)
}

pub(crate) fn hold_name(is_on: bool) -> &'static str {
    if is_on { "ON" } else { "OFF" }
}

pub(crate) fn parse_hold(text: &str) -> Option<bool> {
    [true, false].into_iter().find(|is_on| hold_name(*is_on) == text)
}

/// Sets the headers of a version's lock.
pub(crate) fn describe(reply: &mut Reply, lock: &ObjectLock) {
    if let Some(retention) = lock.retention {
        reply.set_amz(MODE, mode_name(retention.mode));
        reply.set_amz(UNTIL, &iso8601_millis(retention.until));
    }
    if let Some(is_on) = lock.legal_hold {
        reply.set_amz(LEGAL_HOLD, hold_name(is_on));
    }
}

/// The S3 error for a refusal. Clients match on some of AWS's messages, so these keep them.
pub(crate) fn error(error: LockError) -> ApiError {
    const PROTECTED: &str = "Access Denied because object protected by object lock.";
    match error {
        LockError::Protected => ApiError::with(Code::AccessDenied, PROTECTED),
        LockError::NotElapsed { missing_s } => ApiError::with(
            Code::AccessDenied,
            format!(
                "{PROTECTED} Its date has passed, but the server was stopped during the retention or its clock \
                 has jumped. The retention ends when the server has run for {missing_s} more seconds."
            ),
        ),
        LockError::NotEnabled => {
            ApiError::with(Code::InvalidRequest, "Bucket is missing Object Lock Configuration")
        }
        LockError::NotVersioned => ApiError::with(
            Code::InvalidBucketState,
            "Object Lock needs versioning. Enable it with PutBucketVersioning first.",
        ),
        LockError::MissingDigest => super::dialect::hint(ApiError::with(
            Code::InvalidRequest,
            "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters",
        )),
    }
}
