//! Lays items out as rows. A table has no schema, so the columns come from the items.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::item_text::{parts, summary};
use super::shape::KeySchema;

const COLUMNS_MAX: usize = 24;
const CELL_CHARS: usize = 100;

/// With the table's `keys`, their columns lead and each row links to its item. The keys of an index follow them.
pub(super) fn of(items: &[Value], keys: Option<&KeySchema>, index: Option<&KeySchema>) -> Value {
    let items: Vec<_> = items.iter().filter_map(Value::as_object).collect();
    let mut counts = BTreeMap::<&str, usize>::new();
    items
        .iter()
        .flat_map(|item| item.keys())
        .for_each(|name| *counts.entry(name).or_default() += 1);
    let leading: Vec<_> = keys.into_iter().chain(index).flat_map(KeySchema::all).collect();
    let mut columns = Vec::from_iter(counts.keys().copied());
    columns.sort_by_key(|name| {
        (
            leading.iter().position(|key| key.name == *name).unwrap_or(usize::MAX),
            Reverse(counts[name]),
        )
    });
    columns.truncate(COLUMNS_MAX);
    let rows = items.iter().map(|item| {
        let key = keys.and_then(|keys| keys.key_of(item)).map(|key| Value::Object(key).to_string());
        let cells: Vec<_> = columns.iter().map(|name| item.get(*name).map(cell)).collect();
        json!({ "key": key, "cells": cells })
    });
    let heads = columns.iter().map(|name| {
        let mut values = items.iter().filter_map(|item| item.get(*name));
        json!({ "name": shortened(name), "is_number": values.all(|value| parts(value).0 == "N") })
    });
    json!({
        "columns": heads.collect::<Vec<_>>(),
        "rows": rows.collect::<Vec<_>>(),
        "hidden_columns": counts.len() - columns.len(),
    })
}

fn cell(typed: &Value) -> Value {
    json!({ "kind": parts(typed).0, "text": shortened(&summary(typed)) })
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(CELL_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::shape::KeyAttribute;
    use super::*;

    #[test]
    fn keys_lead_and_common_attributes_follow() {
        let id = KeyAttribute { name: "z".into(), kind: "N".into() };
        let keys = KeySchema { partition: vec![id], sort: Vec::new() };
        let long = json!({ "S": "é".repeat(200) });
        let items = [json!({ "a": long, "b": long, "z": { "N": "1" } }), json!({ "b": long })];
        let grid = of(&items, Some(&keys), None);
        assert_eq!([0, 1, 2].map(|at| &grid["columns"][at]["name"]), ["z", "b", "a"]);
        assert_eq!(grid["rows"][0]["key"], r#"{"z":{"N":"1"}}"#);
        assert_eq!(grid["rows"][0]["cells"][1]["text"], "é".repeat(100) + "…");
        assert!(grid["rows"][1]["key"].is_null() && grid["rows"][1]["cells"][0].is_null());
    }
}
