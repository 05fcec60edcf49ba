//! `x-amz-restore`, and the refusals of archived objects.

use objects::{ArchiveError, Restore};

use crate::dates::http_date;
use crate::error::{ApiError, Code};
use crate::reply::Reply;

pub(crate) fn describe(reply: &mut Reply, restore: Option<&Restore>) {
    let value = match restore {
        None => return,
        Some(Restore::Running { .. }) => r#"ongoing-request="true""#.to_owned(),
        Some(Restore::Ready { until }) => {
            format!(r#"ongoing-request="false", expiry-date="{}""#, http_date(*until))
        }
    };
    reply.set_amz("x-amz-restore", &value);
}

pub(crate) fn error(error: ArchiveError) -> ApiError {
    let message = error.to_string();
    match error {
        ArchiveError::Archived(class) | ArchiveError::NotArchived(class) => {
            ApiError::with(Code::InvalidObjectState, message).detail("StorageClass", class.as_str())
        }
        ArchiveError::RestoreRunning => ApiError::with(Code::RestoreAlreadyInProgress, message),
    }
}
