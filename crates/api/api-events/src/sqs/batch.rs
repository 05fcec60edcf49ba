//! The entries of a batch, and its reply.

use std::collections::BTreeSet;

use events::BATCH_MAX_MESSAGES;
use serde_json::{Value, json};

use crate::call::{is_label, text};
use crate::error::{ApiError, ApiResult};

/// The entries of a request, which have distinct ids.
pub(super) fn entries(input: &Value) -> ApiResult<&[Value]> {
    let entries = input["Entries"].as_array().map_or(&[][..], Vec::as_slice);
    let ids = entries.iter().map(|entry| text(entry, "Id")).collect::<ApiResult<Vec<_>>>()?;
    if ids.is_empty() {
        let message = "There should be at least one entry in the request.";
        return Err(ApiError::new("AWS.SimpleQueueService.EmptyBatchRequest", message));
    }
    if ids.len() > BATCH_MAX_MESSAGES {
        let message = format!(
            "Maximum number of entries per request are {BATCH_MAX_MESSAGES}. You have sent {}.",
            ids.len()
        );
        return Err(ApiError::new("AWS.SimpleQueueService.TooManyEntriesInBatchRequest", message));
    }
    if BTreeSet::from_iter(&ids).len() < ids.len() {
        let message = "Two entries of the batch have the same Id.";
        return Err(ApiError::new("AWS.SimpleQueueService.BatchEntryIdsNotDistinct", message));
    }
    if !ids.iter().all(|id| is_label(id)) {
        let message = "A batch entry id can only contain alphanumeric characters, hyphens and underscores. It can be at \
                       most 80 letters long.";
        return Err(ApiError::new("AWS.SimpleQueueService.InvalidBatchEntryId", message));
    }
    Ok(entries)
}

/// The reply for `entries`, each of which has one of the `results`.
pub(super) fn reply(entries: &[Value], results: Vec<ApiResult<Value>>) -> Value {
    let mut successful = Vec::new();
    let mut failed = Vec::new();
    for (entry, result) in entries.iter().zip(results) {
        match result {
            Ok(mut output) => {
                output["Id"] = entry["Id"].clone();
                successful.push(output);
            }
            Err(ApiError { status, code, message }) => failed.push(json!({
                "Id": entry["Id"],
                "Code": code,
                "Message": message,
                "SenderFault": status.is_client_error(),
            })),
        }
    }
    json!({ "Successful": successful, "Failed": failed })
}
