//! Shows what a request would make of a queue's settings, for callers that validate before they write.

use events::{Events, QueueSettings};
use http::StatusCode;
use serde_json::Value;
use types::AccountId;

use super::attributes::{AttributeChanges, refuse_fifo};
use super::tags;
use crate::error::ApiError;

/// The face would not make a change.
#[derive(Debug)]
pub enum PreviewError {
    /// It is wrong, or not implemented.
    Refused(String),
    /// It cannot be judged now.
    Unavailable(String),
}

impl From<ApiError> for PreviewError {
    fn from(error: ApiError) -> Self {
        match error.status {
            StatusCode::BAD_REQUEST | StatusCode::NOT_IMPLEMENTED => Self::Refused(error.message),
            _ => Self::Unavailable(error.message),
        }
    }
}

/// Changes `settings` as SetQueueAttributes would. Nothing is stored.
///
/// # Errors
/// [`PreviewError`]
pub async fn preview_attributes(
    events: &Events,
    tenant: AccountId,
    attributes: &Value,
    settings: &mut QueueSettings,
) -> Result<(), PreviewError> {
    refuse_fifo(attributes)?;
    AttributeChanges::of_tenant(events, tenant, attributes).await?.apply(settings);
    Ok(())
}

/// Gives `settings` these tags and no others. Nothing is stored.
///
/// # Errors
/// The message with which TagQueue would be refused.
pub fn preview_tags(tags: &Value, settings: &mut QueueSettings) -> Result<(), String> {
    settings.tags = tags::parse(tags).map_err(|error| error.message)?;
    Ok(())
}
