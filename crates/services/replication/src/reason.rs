//! The `failureReason` of an event (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/replication-failure-codes.html>).
//!
//! The cause of a failure is for operators, and may name the target's address. A tenant's event gets only a code.

use crate::fault::SendRefusal;

const UNKNOWN: &str = "Unknown";

/// AWS's code for the cause of a parked change, or else the target's own.
pub(crate) fn failure_reason(cause: &str) -> &str {
    let is = |refusal: SendRefusal| refusal.is(Some(cause));
    if is(SendRefusal::Deleted) {
        "DstObjectHardDeleted"
    } else if is(SendRefusal::Superseded) || is(SendRefusal::CustomerKey) {
        "SrcObjectNotEligible"
    } else {
        reason_of_refusal(cause).unwrap_or(UNKNOWN)
    }
}

/// Reads the text of [`s3_client::S3Error::Refused`], which is all that a parked change keeps of it.
fn reason_of_refusal(cause: &str) -> Option<&str> {
    let (answer, message) = cause.strip_prefix("the target answered ")?.split_once(": ")?;
    let lacks_lock = message.to_ascii_lowercase().replace(' ', "").contains("missingobjectlock");
    match answer.split_once(' ')? {
        _ if lacks_lock => Some("DstBucketObjectLockConfigMissing"),
        // The refusal of a HEAD has no code.
        ("403", "AccessDenied" | "") => Some("DstPutObjectNotPermitted"),
        (_, "NoSuchBucket") => Some("DstBucketNotFound"),
        (_, "") => None,
        (_, code) => Some(code),
    }
}

#[cfg(test)]
mod tests {
    use s3_client::S3Error;

    use super::*;
    use crate::fault::SendError;

    #[test]
    fn a_reason_is_a_code_and_never_the_text_of_the_cause() {
        let no_lock = "Bucket is missing Object Lock Configuration";
        for (status, code, message, reason) in [
            (403, "AccessDenied", "Access Denied", "DstPutObjectNotPermitted"),
            (403, "", "Forbidden", "DstPutObjectNotPermitted"),
            (400, "InvalidRequest", no_lock, "DstBucketObjectLockConfigMissing"),
            (403, "QuotaExceeded", "at host: full", "QuotaExceeded"),
            (500, "", "Internal Server Error", "Unknown"),
        ] {
            let error = SendError::Target(S3Error::Refused {
                status: http::StatusCode::from_u16(status).unwrap(),
                code: code.to_owned(),
                message: message.to_owned(),
                region: None,
                retry_after: None,
            });
            assert_eq!(failure_reason(&error.to_string()), reason, "{error}");
        }
        assert_eq!(failure_reason("cannot connect to replica.example: refused"), "Unknown");
    }
}
