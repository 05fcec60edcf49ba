//! An item as text: plain JSON where that loses nothing, and DynamoDB's typed JSON otherwise.
//!
//! Numbers pass as their digits, never as floats: an item's numbers have up to 38.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::shape::{TypedItem, list_of, text_of};

/// Bounds the recursion. DynamoDB refuses more than 32 levels with its own message.
const DEPTH_MAX: usize = 40;
/// A typed value of this length stays on its attribute's line.
const LINE_BYTES: usize = 80;

#[derive(Serialize)]
#[serde(untagged)]
enum PlainValue<'a> {
    Number(&'a RawValue),
    Same(&'a Value),
    List(Vec<PlainValue<'a>>),
    Map(BTreeMap<&'a str, PlainValue<'a>>),
}

/// The type and the content of `{"S": "text"}`.
pub(super) fn parts(typed: &Value) -> (&str, &Value) {
    let first = typed.as_object().and_then(|map| map.iter().next());
    first.map_or(("", &Value::Null), |(kind, content)| (kind, content))
}

/// `None` for a value with a set or a binary, unless `is_lossy` lets them pass as lists and base64.
fn plain(typed: &Value, is_lossy: bool) -> Option<PlainValue<'_>> {
    let number = |digits| serde_json::from_str(text_of(digits)).ok().map(PlainValue::Number);
    Some(match parts(typed) {
        ("S" | "BOOL", content) => PlainValue::Same(content),
        ("NULL", _) => PlainValue::Same(&Value::Null),
        ("N", digits) => number(digits)?,
        ("L", list) => PlainValue::List(
            list_of(list).iter().map(|it| plain(it, is_lossy)).collect::<Option<_>>()?,
        ),
        ("M", map) => {
            let members = map.as_object()?.iter();
            let members = members.map(|(name, it)| Some((name.as_str(), plain(it, is_lossy)?)));
            PlainValue::Map(members.collect::<Option<_>>()?)
        }
        _ if !is_lossy => return None,
        ("NS", set) => PlainValue::List(list_of(set).iter().filter_map(number).collect()),
        (_, content) => PlainValue::Same(content),
    })
}

/// A value on one line, for reading only.
pub(super) fn summary(typed: &Value) -> String {
    match parts(typed) {
        ("S" | "N" | "B", content) => text_of(content).to_owned(),
        _ => serde_json::to_string(&plain(typed, true)).unwrap_or_default(),
    }
}

/// `None` if plain JSON would lose a type. The attributes `first` lead.
pub(super) fn write_plain(item: &TypedItem, first: &[&str]) -> Option<String> {
    write(item, first, |value| serde_json::to_string_pretty(&plain(value, false)?).ok())
}

pub(super) fn write_typed(item: &TypedItem, first: &[&str]) -> String {
    let text = write(item, first, |value| {
        let line = Some(value.to_string()).filter(|line| line.len() <= LINE_BYTES);
        Some(line.unwrap_or_else(|| format!("{value:#}")))
    });
    text.unwrap_or_default()
}

fn write(
    item: &TypedItem,
    first: &[&str],
    show: impl Fn(&Value) -> Option<String>,
) -> Option<String> {
    let mut attributes = Vec::from_iter(item);
    attributes
        .sort_by_key(|(name, _)| first.iter().position(|it| it == name).unwrap_or(usize::MAX));
    let lines = attributes.into_iter().map(|(name, value)| {
        Some(format!("  {}: {}", json!(name), show(value)?.replace('\n', "\n  ")))
    });
    Some(format!("{{\n{}\n}}", lines.collect::<Option<Vec<_>>>()?.join(",\n")))
}

/// The error is a sentence for the user.
pub(super) fn read(text: &str, is_typed: bool) -> Result<TypedItem, String> {
    let malformed = |error| format!("This is not a JSON object: {error}.");
    if !is_typed {
        return typed_members(serde_json::from_str(text).map_err(malformed)?, 0);
    }
    let item: TypedItem = serde_json::from_str(text).map_err(malformed)?;
    match item.iter().find(|(_, value)| value.as_object().is_none_or(|map| map.len() != 1)) {
        Some((name, _)) => {
            Err(format!(r#"In typed JSON, {name} needs one type, as in {{"S": "text"}}."#))
        }
        None => Ok(item),
    }
}

fn typed_members(members: BTreeMap<String, &RawValue>, depth: usize) -> Result<TypedItem, String> {
    members.into_iter().map(|(name, value)| Ok((name, typed(value, depth + 1)?))).collect()
}

fn typed(value: &RawValue, depth: usize) -> Result<Value, String> {
    if depth > DEPTH_MAX {
        return Err("Lists and maps may nest 32 levels deep.".to_owned());
    }
    let (text, malformed) = (value.get(), |error| format!("This is not valid JSON: {error}."));
    Ok(match text.as_bytes().first() {
        Some(b'"') => json!({ "S": serde_json::from_str::<String>(text).map_err(malformed)? }),
        Some(b't' | b'f') => json!({ "BOOL": text == "true" }),
        Some(b'n') => json!({ "NULL": true }),
        Some(b'{') => {
            json!({ "M": typed_members(serde_json::from_str(text).map_err(malformed)?, depth)? })
        }
        Some(b'[') => {
            let members: Vec<&RawValue> = serde_json::from_str(text).map_err(malformed)?;
            let members = members.into_iter().map(|member| typed(member, depth + 1));
            json!({ "L": members.collect::<Result<Vec<_>, _>>()? })
        }
        _ => json!({ "N": text }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(value: Value) -> TypedItem {
        serde_json::from_value(value).expect("an object")
    }

    #[test]
    fn plain_json_keeps_every_digit_and_type() {
        let stored = item(json!({
            "id": { "S": "a\r\n\"b" },
            "big": { "N": "-1234567890123456789012345678.9012345678" },
            "looks typed": { "M": { "S": { "S": "1" } } },
            "list": { "L": [{ "NULL": true }, { "BOOL": false }, { "L": [] }, { "N": "1E+100" }] },
        }));
        let text = write_plain(&stored, &["id"]).expect("plain");
        assert!(text.starts_with("{\n  \"id\": \"a\\r"), "{text}");
        assert_eq!(read(&text, false), Ok(stored));
    }

    #[test]
    fn sets_and_binaries_need_typed_json() {
        for (value, line) in [
            (json!({ "B": "AAE=" }), "AAE="),
            (json!({ "L": [{ "NS": ["1", "2.5"] }] }), "[[1,2.5]]"),
            (json!({ "M": { "a": { "SS": ["x"] } } }), r#"{"a":["x"]}"#),
        ] {
            assert_eq!(summary(&value), line);
            let stored = item(json!({ "a": value }));
            assert_eq!(write_plain(&stored, &[]), None);
            assert_eq!(read(&write_typed(&stored, &[]), true), Ok(stored));
        }
    }

    #[test]
    fn other_texts_are_refused() {
        let deep = format!(r#"{{"a": {}{}}}"#, "[".repeat(10_000), "]".repeat(10_000));
        for (text, is_typed) in [("[]", false), ("{", false), (&deep, false), (r#"{"a": 1}"#, true)]
        {
            assert!(read(text, is_typed).is_err(), "{text}");
        }
    }
}
