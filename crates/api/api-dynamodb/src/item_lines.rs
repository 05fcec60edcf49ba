//! An item as a line of an export or an import: `{"Item": …}` in DynamoDB's JSON.

use serde::{Deserialize, Serialize};
use tables::Item;

use crate::error::ApiError;
use crate::wire::{RawItem, Shown, to_item};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ItemLine<T> {
    item: T,
}

/// The line, without its end.
pub fn write_item_line(item: &Item) -> String {
    serde_json::to_string(&ItemLine { item: Shown(item) }).expect("every item has a text")
}

/// The item of a line.
///
/// # Errors
/// What is wrong with the line.
pub fn read_item_line(line: &[u8]) -> Result<Item, String> {
    let raw: ItemLine<RawItem> = serde_json::from_slice(line)
        .map_err(|error| format!("it is no {{\"Item\": …}}: {error}"))?;
    to_item(raw.item).map_err(|error| ApiError::from(error).into_message())
}
