//! Refuses the members of a request that its operation does not read, before the operation has any effect.
//!
//! AWS keeps adding members, and an ignored one turns a request into another: an export without its filter writes the
//! whole table. So a member that is no field of the request's type gets 501, unless it asks for nothing or is a listed
//! hint. `#[serde(flatten)]` hides unread members, so the types that pass through here must not use it.

use std::cell::OnceCell;

use serde::de::DeserializeOwned;
use serde_ignored::Path;
use serde_json::Value as Json;

use crate::call::require_object;
use crate::error::{ApiError, ApiResult, Code};

/// A JSON tree takes many times the memory of its text. In a longer body even an empty unread member is refused.
const TREE_MAX_BYTES: usize = 128 << 10;

/// Parses the body of `operation`, and refuses the first member that `T` would drop.
pub(crate) fn read_all<T: DeserializeOwned>(operation: &str, body: &[u8]) -> ApiResult<T> {
    require_object(body)?;
    let mut unread = UnreadMembers { operation, body, tree: OnceCell::new(), refused: None };
    let mut parser = serde_json::Deserializer::from_slice(body);
    let malformed = |error: serde_json::Error| ApiError::new(Code::Serialization, error);
    let request = serde_ignored::deserialize(&mut parser, |path| unread.judge(&path));
    let request: T = request.map_err(malformed)?;
    parser.end().map_err(malformed)?;
    let Some(name) = unread.refused else { return Ok(request) };
    let message =
        format!("The member {name:.200} of {operation} is not implemented. Nothing was changed.");
    Err(ApiError::new(Code::NotImplemented, message))
}

struct UnreadMembers<'a> {
    operation: &'a str,
    body: &'a [u8],
    /// Parsed only when a verdict needs a member's value.
    tree: OnceCell<Option<Json>>,
    refused: Option<String>,
}

impl UnreadMembers<'_> {
    fn judge(&mut self, path: &Path<'_>) {
        // An operation with a constant answer ignores its whole body, whose path has no key.
        let Path::Map { key, .. } = path else { return };
        if self.refused.is_some() || is_hint(self.operation, key) {
            return;
        }
        let value = self.tree().and_then(|tree| value_at(tree, path));
        if !value.is_some_and(|value| asks_for_nothing(key, value)) {
            // The library writes each `Option` on the way as a question mark.
            self.refused = Some(path.to_string().replace(".?", ""));
        }
    }

    fn tree(&self) -> Option<&Json> {
        if self.body.len() > TREE_MAX_BYTES {
            return None;
        }
        self.tree.get_or_init(|| serde_json::from_slice(self.body).ok()).as_ref()
    }
}

/// Whether no value of the member can change a result here. `docs/reference/request-members.md` gives the reasons.
fn is_hint(operation: &str, name: &str) -> bool {
    matches!(
        (operation, name),
        (_, "SSEType" | "WarmThroughput")
            | ("DescribeStream", "ShardId")
            | ("ImportTable", "InputCompressionType")
            | ("ListContributorInsights", "MaxResults" | "NextToken")
            | ("ListTagsOfResource", "NextToken")
            | ("PutResourcePolicy", "ConfirmRemoveSelfResourceAccess")
    )
}

/// Generated clients send empty and default values for the settings that their user left out.
fn asks_for_nothing(name: &str, value: &Json) -> bool {
    match value {
        Json::Null | Json::Bool(false) => true,
        Json::Bool(true) | Json::Number(_) => false,
        Json::String(text) => matches!(
            (name, text.as_str()),
            (_, "")
                | ("GlobalTableSettingsReplicationMode", "DISABLED")
                | ("MultiRegionConsistency", "EVENTUAL")
        ),
        Json::Array(items) => items.is_empty(),
        Json::Object(members) => members.iter().all(|(name, value)| asks_for_nothing(name, value)),
    }
}

fn value_at<'t>(tree: &'t Json, path: &Path<'_>) -> Option<&'t Json> {
    match path {
        Path::Root => Some(tree),
        Path::Seq { parent, index } => value_at(tree, parent)?.get(*index),
        Path::Map { parent, key } => value_at(tree, parent)?.get(key.as_str()),
        Path::Some { parent }
        | Path::NewtypeStruct { parent }
        | Path::NewtypeVariant { parent } => value_at(tree, parent),
    }
}
