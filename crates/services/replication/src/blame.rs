//! Decides whether a failure concerns one version or the whole link.
//!
//! No code of S3 tells that reliably, so a probe decides: if the target's bucket answers right after the failure, the
//! version is at fault. The codes only choose its class, and a wrong class loses nothing, because both are retried.

use std::sync::atomic::{AtomicU64, Ordering};

use feed::{DeliveryOutcome, ParkingClass};
use objects::Failure;
use s3_client::S3Error;
use tokio::sync::Mutex;
use types::ErrorKind;

use crate::fault::{LinkOutage, SendError};
use crate::link::OpenLink;
use crate::store::TargetVersioning;

/// Codes with a status of 4xx that concern the target's state or the moment, and not the content of the version.
#[rustfmt::skip]
const PASSING_CODES: &[&str] = &[
    "AccountProblem", "AuthorizationHeaderMalformed", "ExpiredToken", "IncompleteBody", "InvalidAccessKeyId", "InvalidBucketState",
    "InvalidPart", "InvalidStorageClass", "NoSuchBucket", "NoSuchUpload", "OperationAborted", "QuotaExceeded", "RequestTimeTooSkewed",
    "RequestTimeout", "SignatureDoesNotMatch", "XMinioAdminBucketQuotaExceeded",
];

/// The effect that a failed request would have had at the target.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SendEffect {
    Stores,
    /// A delete marker, or the removal of a version.
    Deletes,
}

/// Probes one target. Failures that happen together share a probe.
#[derive(Default)]
pub(crate) struct LinkProber {
    begun: AtomicU64,
    last: Mutex<ProbeResult>,
}

#[derive(Default)]
struct ProbeResult {
    number: u64,
    fault: Option<LinkOutage>,
}

impl LinkProber {
    /// The result of a probe that has begun after this call.
    pub(crate) async fn probe(&self, link: &OpenLink) -> Result<(), LinkOutage> {
        let earlier = self.begun.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if last.number <= earlier {
            let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
            *last = ProbeResult { number, fault: fault_of(link).await };
        }
        last.fault.clone().map_or(Ok(()), Err)
    }

    /// Fails if the whole link is at fault.
    pub(crate) async fn blame(
        &self,
        link: &OpenLink,
        error: &SendError,
        effect: SendEffect,
    ) -> Result<DeliveryOutcome, LinkOutage> {
        self.require_working(link, error).await?;
        Ok(match class_of(error, effect) {
            ParkingClass::Stalled => DeliveryOutcome::Stalled(error.to_string()),
            ParkingClass::Refused => DeliveryOutcome::Refused(error.to_string()),
        })
    }

    /// Fails unless `error` concerns a single version.
    pub(crate) async fn require_working(
        &self,
        link: &OpenLink,
        error: &SendError,
    ) -> Result<(), LinkOutage> {
        match error {
            SendError::Source(Failure::Kv(_)) => Err(LinkOutage::Source(error.to_string())),
            SendError::Target(_) | SendError::Unversioned => self.probe(link).await,
            _ => Ok(()),
        }
    }
}

/// Reads the bucket's versioning, as `replicate add` has done with the same key.
async fn fault_of(link: &OpenLink) -> Option<LinkOutage> {
    let error = match link.store.versioning().await {
        Ok(TargetVersioning::Off) if link.keeps_ids() || link.is_backup() => {
            return Some(LinkOutage::Unversioned);
        }
        Ok(_) => return None,
        Err(error) => error,
    };
    Some(LinkOutage::Target(match error.code() {
        "NoSuchBucket" => {
            format!("{error}; `undercroft replicate add --replace` creates and fills it again")
        }
        "AccessDenied" => format!("{error}; the key may not even use s3:GetBucketVersioning"),
        _ => error.to_string(),
    }))
}

fn class_of(error: &SendError, effect: SendEffect) -> ParkingClass {
    let is_refusal = match error {
        SendError::Impossible(_) | SendError::Target(S3Error::Unsendable) => true,
        // An unversioned copy is no backup, which must degrade health.
        SendError::Target(S3Error::Transport(_) | S3Error::Malformed)
        | SendError::Unversioned
        | SendError::TargetUnreadable => false,
        SendError::Source(failure) => {
            ![ErrorKind::Unavailable, ErrorKind::Unknown].contains(&failure.kind())
        }
        SendError::Target(S3Error::Refused { status, code, message, .. }) => {
            match status.as_u16() {
                _ if PASSING_CODES.contains(&code.as_str()) => false,
                // The target's encryption key fails every object alike.
                _ if code.to_ascii_uppercase().contains("KMS") => false,
                // Targets deny deletions on purpose. A denied object has no second copy, which must degrade health.
                403 => effect == SendEffect::Deletes || message.contains("object lock"),
                400 | 405 | 409 | 414 | 431 | 501 => true,
                _ => false,
            }
        }
    };
    if is_refusal { ParkingClass::Refused } else { ParkingClass::Stalled }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fault_of_the_content_or_a_guard_against_deletion_is_a_refusal() {
        for (status, code, effect, class) in [
            (400, "", SendEffect::Stores, ParkingClass::Refused),
            (400, "InvalidPart", SendEffect::Stores, ParkingClass::Stalled),
            (400, "KMS.DisabledException", SendEffect::Stores, ParkingClass::Stalled),
            (403, "AccessDenied", SendEffect::Deletes, ParkingClass::Refused),
            (403, "AccessDenied", SendEffect::Stores, ParkingClass::Stalled),
            (403, "SignatureDoesNotMatch", SendEffect::Deletes, ParkingClass::Stalled),
            (503, "SlowDown", SendEffect::Stores, ParkingClass::Stalled),
        ] {
            let error = SendError::Target(S3Error::Refused {
                status: http::StatusCode::from_u16(status).unwrap(),
                code: code.to_owned(),
                message: String::new(),
                region: None,
                retry_after: None,
            });
            assert_eq!(class_of(&error, effect), class, "{error}");
        }
    }
}
