//! `x-amz-restore`, `RestoreStatus` in listings, and the refusals of archived objects.

use http::HeaderMap;
use objects::{ArchiveError, Restore};
use xml::Writer;

use crate::dates::{http_date, iso8601};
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

pub(crate) fn is_wanted_in_listing(headers: &HeaderMap) -> bool {
    let lists = headers.get_all("x-amz-optional-object-attributes").into_iter();
    let mut names = lists.filter_map(|list| list.to_str().ok()).flat_map(|list| list.split(','));
    names.any(|name| name.trim() == "RestoreStatus")
}

pub(crate) fn write_status(xml: &mut Writer, restore: Restore) {
    xml.open("RestoreStatus");
    xml.flag("IsRestoreInProgress", matches!(restore, Restore::Running { .. }));
    if let Restore::Ready { until } = restore {
        xml.text("RestoreExpiryDate", &iso8601(until));
    }
    xml.close("RestoreStatus");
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
