//! JSON documents as items, and items as JSON documents.
//!
//! The members of an object are attributes. What cannot be that is kept whole in the attribute `_value`: a document that is no object, or one
//! with a member that is named like a key of the table, like `_value`, or not at all. Either way what comes back is what was sent, but for the
//! order of members and the way in which numbers are written, which are exact to 38 digits.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::value::RawValue;
use tables::definition::Keys;
use tables::value::{DEPTH_MAX, ITEM_MAX_BYTES};
use tables::{Item, Number, NumberError, Value};

/// The attribute of a document that is kept whole.
const WHOLE: &str = "_value";

/// Why a body is no document.
#[derive(Debug, thiserror::Error)]
pub(super) enum DocumentError {
    #[error("the body is no JSON: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("{0}")]
    Number(#[from] NumberError),
    #[error("lists and objects lie more than {DEPTH_MAX} deep in each other")]
    TooDeep,
    #[error("the document is larger than 400 KB")]
    TooLarge,
}

/// Reads any JSON.
pub(super) fn parse(text: &[u8]) -> Result<Value, DocumentError> {
    // Numbers are taken as they are written: through a floating-point number they would lose digits.
    read(serde_json::from_slice(text)?, DEPTH_MAX, &mut ITEM_MAX_BYTES.clone())
}

/// `left` is how large what is still to come may be: many short values take far more memory than their text.
fn read(raw: &RawValue, levels: usize, left: &mut usize) -> Result<Value, DocumentError> {
    let text = raw.get();
    *left = left.checked_sub(1).ok_or(DocumentError::TooLarge)?;
    let below = || levels.checked_sub(1).ok_or(DocumentError::TooDeep);
    Ok(match text.as_bytes().first() {
        Some(b'{') => {
            let (levels, members) =
                (below()?, serde_json::from_str::<BTreeMap<String, &RawValue>>(text)?);
            let member = |(name, raw)| Ok((name, read(raw, levels, left)?));
            Value::Map(members.into_iter().map(member).collect::<Result<_, DocumentError>>()?)
        }
        Some(b'[') => {
            let (levels, members) = (below()?, serde_json::from_str::<Vec<&RawValue>>(text)?);
            let members = members.into_iter().map(|raw| read(raw, levels, left));
            Value::List(members.collect::<Result<_, _>>()?)
        }
        Some(b'"') => Value::String(serde_json::from_str(text)?),
        Some(b't' | b'f') => Value::Bool(serde_json::from_str(text)?),
        Some(b'n') => Value::Null,
        _ => Value::Number(text.parse()?),
    })
}

/// The item that has this document under this key.
pub(super) fn to_item(document: Value, keys: &Keys, key: Item) -> Item {
    let is_free = |name: &String| {
        !name.is_empty() && name != WHOLE && keys.all().all(|attribute| attribute.name != *name)
    };
    let mut item = match document {
        Value::Map(members) if members.keys().all(is_free) => members,
        whole => Item::from_iter([(WHOLE.to_owned(), whole)]),
    };
    item.extend(key);
    item
}

/// The document that an item has under its key.
pub(super) fn of_item(item: &Item, keys: &Keys) -> Value {
    let mut members = item.clone();
    keys.all().for_each(|attribute| drop(members.remove(&attribute.name)));
    match members.remove(WHOLE) {
        Some(whole) if members.is_empty() => whole,
        Some(whole) => {
            members.insert(WHOLE.to_owned(), whole);
            Value::Map(members)
        }
        None => Value::Map(members),
    }
}

/// What a patch makes of a document: RFC 7386.
pub(super) fn merge(document: Option<Value>, patch: Value) -> Value {
    let Value::Map(patch) = patch else { return patch };
    // A tree: there may be many of both.
    let mut members: BTreeMap<String, Value> = match document {
        Some(Value::Map(members)) => members.into_iter().collect(),
        _ => BTreeMap::new(),
    };
    for (name, patch) in patch {
        let before = members.remove(&name);
        if patch != Value::Null {
            members.insert(name, merge(before, patch));
        }
    }
    Value::Map(members.into_iter().collect())
}

/// As JSON. Bytes are in base64, and sets are lists.
pub(super) fn to_text(document: &Value) -> String {
    let mut text = String::new();
    write(document, &mut text);
    text
}

fn write(value: &Value, out: &mut String) {
    match value {
        Value::Null => out.push_str("null"),
        Value::Bool(is) => out.push_str(if *is { "true" } else { "false" }),
        Value::Number(number) => write_number(*number, out),
        Value::String(text) => write_text(text, out),
        Value::Binary(bytes) => write_text(&STANDARD.encode(bytes), out),
        Value::List(members) => write_list(members, write, out),
        Value::StringSet(members) => write_list(members, |text, out| write_text(text, out), out),
        Value::NumberSet(members) => {
            write_list(members, |number, out| write_number(*number, out), out);
        }
        Value::BinarySet(members) => {
            write_list(members, |bytes, out| write_text(&STANDARD.encode(bytes), out), out);
        }
        Value::Map(members) => {
            out.push('{');
            for (at, (name, value)) in members.iter().enumerate() {
                if at > 0 {
                    out.push(',');
                }
                write_text(name, out);
                out.push(':');
                write(value, out);
            }
            out.push('}');
        }
    }
}

/// Zeros that stand for a power of ten are written as one: else a number of two bytes would be a text of 126.
fn write_number(number: Number, out: &mut String) {
    const ZEROS_MAX: usize = 20;
    let text = number.to_string();
    let digits = text.trim_end_matches('0');
    let zeros = text.len() - digits.len();
    let (sign, small) = match text.strip_prefix("-") {
        Some(small) => ("-", small),
        None => ("", text.as_str()),
    };
    let fraction = small.strip_prefix("0.").unwrap_or_default();
    let _ = if !text.contains('.') && zeros > ZEROS_MAX {
        write!(out, "{digits}E{zeros}")
    } else if fraction.len() > 2 * ZEROS_MAX {
        write!(out, "{sign}{}E-{}", fraction.trim_start_matches('0'), fraction.len())
    } else {
        out.write_str(&text)
    };
}

fn write_text(text: &str, out: &mut String) {
    out.push_str(&serde_json::Value::from(text).to_string());
}

fn write_list<'a, T: 'a>(
    members: impl IntoIterator<Item = &'a T>,
    write: impl Fn(&T, &mut String),
    out: &mut String,
) {
    out.push('[');
    for (at, member) in members.into_iter().enumerate() {
        if at > 0 {
            out.push(',');
        }
        write(member, out);
    }
    out.push(']');
}

#[cfg(test)]
mod tests {
    use tables::definition::{KeyAttribute, KeyKind};

    use super::*;

    fn keys() -> Keys {
        let partition = KeyAttribute { name: "id".to_owned(), kind: KeyKind::String };
        Keys { partition: vec![partition], sort: Vec::new() }
    }

    fn key() -> Item {
        Item::from_iter([("id".to_owned(), Value::String("7".to_owned()))])
    }

    #[test]
    fn any_document_comes_back() {
        for text in [
            "{}",
            r#"{"a":1,"b":{"c":[true,false,null,"x\"\n",1.5]}}"#,
            "null",
            "[1,2]",
            "\"text\"",
            r#"{"id":"7"}"#,
            r#"{"_value":1}"#,
            r#"{"":1}"#,
            "12345678901234567890123456789012345678",
        ] {
            let document = parse(text.as_bytes()).expect(text);
            let item = to_item(document.clone(), &keys(), key());
            assert_eq!(item.get("id"), key().get("id"), "{text}");
            assert_eq!(of_item(&item, &keys()), document, "{text}");
            assert_eq!(to_text(&document), text);
        }
        let item = to_item(parse(br#"{"a":1}"#).expect("JSON"), &keys(), key());
        assert!(item.contains_key("a"), "members are attributes");
    }

    #[test]
    fn what_is_no_document_is_refused() {
        for text in ["", "{", "{\"a\":}", "1 2", "nul", "01", "{\"a\":1e999}", "tru"] {
            assert!(parse(text.as_bytes()).is_err(), "{text}");
        }
        for levels in [DEPTH_MAX + 1, 100_000] {
            let deep = "[".repeat(levels) + &"]".repeat(levels);
            assert!(matches!(parse(deep.as_bytes()), Err(DocumentError::TooDeep)), "{levels}");
        }
    }

    #[test]
    fn documents_are_as_long_as_items() {
        let many = format!("[{}0]", "0,".repeat(500_000));
        assert!(matches!(parse(many.as_bytes()), Err(DocumentError::TooLarge)));
        for (text, written) in [
            ("1e125", "1E125"),
            ("-12e30", "-12E30"),
            ("1e-130", "1E-130"),
            ("-25e-60", "-25E-60"),
            ("1000", "1000"),
            ("0.001", "0.001"),
        ] {
            let number = parse(text.as_bytes()).expect(text);
            assert_eq!(to_text(&number), written);
            assert_eq!(parse(written.as_bytes()).ok(), Some(number), "{text}");
        }
    }

    /// The examples of RFC 7386, appendix A, that objects are.
    #[test]
    fn patches_are_merged() {
        for (before, patch, after) in [
            (r#"{"a":"b"}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
            (r#"{"a":"b"}"#, r#"{"b":"c"}"#, r#"{"a":"b","b":"c"}"#),
            (r#"{"a":"b","b":"c"}"#, r#"{"a":null}"#, r#"{"b":"c"}"#),
            (r#"{"a":{"b":"c"}}"#, r#"{"a":{"b":"d","c":null}}"#, r#"{"a":{"b":"d"}}"#),
            (r#"{"a":[{"b":"c"}]}"#, r#"{"a":[1]}"#, r#"{"a":[1]}"#),
            (r#"["a","b"]"#, r#"{"a":"b"}"#, r#"{"a":"b"}"#),
            ("{}", r#"{"a":{"bb":{"ccc":null}}}"#, r#"{"a":{"bb":{}}}"#),
            (r#"{"a":"foo"}"#, "null", "null"),
        ] {
            let [before, patch] = [before, patch].map(|text| parse(text.as_bytes()).expect(text));
            assert_eq!(to_text(&merge(Some(before), patch)), after);
        }
    }
}
