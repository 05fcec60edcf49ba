//! Doors for the fuzz targets of `conformance`: items in JSON, without the server around them. The product does not use them.

use tables::Item;

use crate::wire::{RawItem, Shown, to_item};

/// The item that this is the JSON of, if it is one.
pub fn item(json: &[u8]) -> Option<Item> {
    to_item(serde_json::from_slice::<RawItem>(json).ok()?).ok()
}

/// An item as replies have it.
///
/// # Panics
/// Never: every item has its JSON.
pub fn json(item: &Item) -> String {
    serde_json::to_string(&Shown(item)).expect("an item in JSON")
}
