//! The tags of queues.

use std::collections::BTreeMap;

use events::{EventError, QueueSettings};
use serde_json::{Value, json};
use tenancy::action::events as action;
use tenancy::policy::KeyValues;

use crate::call::{EventCall, entries, texts};
use crate::error::{ApiError, ApiResult, clip};

const TAGS_MAX: usize = 50;
const KEY_MAX_CHARS: usize = 128;
const VALUE_MAX_CHARS: usize = 256;

type Tags = BTreeMap<String, String>;

pub(super) fn parse(tags: &Value) -> ApiResult<Tags> {
    let fits = |text: &str, max| text.chars().count() <= max && !text.contains(char::is_control);
    let mut parsed = Tags::new();
    for (key, value) in entries(tags, "Tags")? {
        let is_reserved = key.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("aws:"));
        let is_key = !key.is_empty() && fits(key, KEY_MAX_CHARS) && !is_reserved;
        let Some(value) = value.as_str().filter(|it| is_key && fits(it, VALUE_MAX_CHARS)) else {
            return Err(ApiError::invalid(format!(
                "The tag {} is invalid. A key has 1 to {KEY_MAX_CHARS} characters and does not begin with aws:, and a \
                 value has at most {VALUE_MAX_CHARS}.",
                clip(key)
            )));
        };
        parsed.insert(key.clone(), value.to_owned());
    }
    require_few(&parsed)?;
    Ok(parsed)
}

fn require_few(tags: &Tags) -> Result<(), EventError> {
    if tags.len() > TAGS_MAX {
        return Err(EventError::Invalid(format!("A queue has at most {TAGS_MAX} tags.")));
    }
    Ok(())
}

/// The condition keys of a request that sets these tags.
pub(super) fn request_keys(tags: &Tags) -> KeyValues {
    let mut keys = KeyValues::new();
    for (key, value) in tags {
        keys.push("aws:TagKeys", key.as_str());
        keys.push(&format!("aws:RequestTag/{key}"), value.as_str());
    }
    keys
}

pub(super) async fn add(call: &EventCall<'_>) -> ApiResult<Value> {
    let tags = parse(&call.input["Tags"])?;
    let queue = call.own_queue::<action::TagQueue>(&request_keys(&tags)).await?;
    let edit = |settings: &mut QueueSettings| {
        settings.tags.extend(tags.clone());
        require_few(&settings.tags)
    };
    call.events.change_queue(&queue, &edit).await?;
    Ok(json!({}))
}

pub(super) async fn remove(call: &EventCall<'_>) -> ApiResult<Value> {
    let removed = texts(&call.input, "TagKeys")?;
    let mut keys = KeyValues::new();
    removed.iter().for_each(|key| keys.push("aws:TagKeys", *key));
    let queue = call.own_queue::<action::UntagQueue>(&keys).await?;
    let edit = |settings: &mut QueueSettings| {
        settings.tags.retain(|key, _| !removed.contains(&key.as_str()));
        Ok(())
    };
    call.events.change_queue(&queue, &edit).await?;
    Ok(json!({}))
}

pub(super) async fn list(call: &EventCall<'_>) -> ApiResult<Value> {
    let tags = call.own_queue::<action::ListQueueTags>(&KeyValues::new()).await?.settings.tags;
    Ok(if tags.is_empty() { json!({}) } else { json!({ "Tags": tags }) })
}
