//! Parses TOML or JSON, as editors save it and as people paste it, into one tree with the line of each field.

use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Map, Number, Value};
use toml::de::{DeTable, DeValue};

use crate::faults::{FieldPath, FileFault, FileLines};
use crate::revocations;

const DEPTH_MAX: usize = 32;
/// A value takes hundreds of bytes of the server's memory, however short its text is.
const FILE_VALUES_MAX: usize = 200_000;
/// The server converts a setting several times. The most lifecycle rules that S3 takes, with filters, have fewer values.
const SETTING_VALUES_MAX: usize = 32_768;

/// The part of a file that is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadScope {
    Whole,
    /// Only the fields that may take access away, so that no fault of another field hides them.
    Revocations,
}

/// Builds the tree of one text.
struct TreeBuilder<'a> {
    text: &'a str,
    scope: ReadScope,
    /// The offset of each line end.
    line_ends: Vec<usize>,
    lines: &'a mut FileLines,
    file_values: usize,
    /// The number of values so far within the present setting.
    setting_values: usize,
}

/// The members of a JSON object in their order, repeated ones included.
struct JsonMembers<'a>(Vec<(String, &'a RawValue)>);

/// The content decides the syntax, because a mounted or piped file often has no telling name.
pub(crate) fn parse(
    bytes: &[u8],
    scope: ReadScope,
    lines: &mut FileLines,
) -> Result<Value, FileFault> {
    let encoding = |error: settings::EncodingError| {
        at_line(error.line, "the text is not UTF-8: save the file as UTF-8")
    };
    let text = settings::plain_text(bytes).map_err(encoding)?;
    if serde_json::from_str::<&RawValue>(&text).is_ok() {
        return TreeBuilder::new(&text, scope, lines).json_root();
    }
    // Comments go first, because an apostrophe in one would open a string for the next step.
    let json = settings::toml_text(without_comments(&text).as_bytes()).map_err(encoding)?;
    if json.trim_start().starts_with('{') {
        return TreeBuilder::new(&without_trailing_commas(&json), scope, lines).json_root();
    }
    let toml = settings::toml_text(bytes).map_err(encoding)?;
    TreeBuilder::new(&toml, scope, lines).toml_root()
}

fn at_line(line: usize, cause: &str) -> FileFault {
    FileFault { line: Some(line), path: FieldPath::default(), cause: cause.to_owned() }
}

/// The characters of JSON with their offsets, and whether each belongs to a string.
fn with_strings(text: &str) -> impl Iterator<Item = (usize, char, bool)> {
    let mut is_inside = false;
    let mut is_escaped = false;
    text.char_indices().map(move |(at, character)| {
        let was_inside = is_inside;
        is_inside ^= character == '"' && !is_escaped;
        is_escaped = is_inside && character == '\\' && !is_escaped;
        (at, character, was_inside || is_inside)
    })
}

/// Removes `//` and `/* */` outside strings. Each line keeps its number.
fn without_comments(text: &str) -> String {
    let mut plain = String::new();
    let mut rest = text;
    // The distance of the last `*/` from the end. A search from each `/*` would take quadratic time.
    let last_end = text.rfind("*/").map(|at| text.len() - at);
    loop {
        // The colon keeps a URL between typographic quotes.
        let opens = |at: usize| {
            (rest[at..].starts_with("//") && !rest[..at].ends_with(':'))
                || (rest[at..].starts_with("/*")
                    && last_end.is_some_and(|distance| distance <= rest.len() - at - 2)
                    && is_after_gap(&rest[..at]))
        };
        let found = with_strings(rest).find(|(at, c, is_text)| *c == '/' && !is_text && opens(*at));
        let Some((start, ..)) = found else { return plain + rest };
        let (before, comment) = rest.split_at(start);
        let len = match comment.starts_with("//") {
            true => comment.find('\n'),
            false => comment[2..].find("*/").map(|end| end + 4),
        };
        let (comment, after) = comment.split_at(len.unwrap_or(comment.len()));
        plain.push_str(before);
        plain.extend(comment.matches('\n'));
        rest = after;
    }
}

/// Tells a comment from the end of an ARN between typographic quotes.
fn is_after_gap(before: &str) -> bool {
    before.chars().next_back().is_none_or(|c| c.is_whitespace() || ",:[]{}\"".contains(c))
}

fn without_trailing_commas(text: &str) -> String {
    let is_last = |at: usize| text[at + 1..].trim_start().starts_with(['}', ']']);
    let kept = with_strings(text).filter(|(at, c, is_text)| *is_text || *c != ',' || !is_last(*at));
    kept.map(|(_, character, _)| character).collect()
}

fn json_fault(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let cause = message.rsplit_once(" at line ").map_or(message.as_str(), |(cause, _)| cause);
    format!("this is not JSON: {cause}")
}

impl<'a> TreeBuilder<'a> {
    fn new(text: &'a str, scope: ReadScope, lines: &'a mut FileLines) -> Self {
        let line_ends = text.match_indices('\n').map(|(at, _)| at).collect();
        Self { text, scope, line_ends, lines, file_values: 0, setting_values: 0 }
    }

    fn skips(&self, path: &FieldPath) -> bool {
        self.scope == ReadScope::Revocations && !revocations::may_lie_in(path)
    }

    fn line_at(&self, offset: usize) -> usize {
        1 + self.line_ends.partition_point(|end| *end < offset)
    }

    fn enter(&mut self, path: &FieldPath, offset: usize) -> Result<(), FileFault> {
        self.lines.note(path, self.line_at(offset));
        self.file_values += 1;
        self.setting_values = if path.is_within_setting() { self.setting_values + 1 } else { 0 };
        let cause = if path.depth() > DEPTH_MAX {
            "the fields are nested too deeply".to_owned()
        } else if self.setting_values > SETTING_VALUES_MAX {
            format!("this setting has more than {SETTING_VALUES_MAX} values")
        } else if self.file_values > FILE_VALUES_MAX {
            format!("the file has more than {FILE_VALUES_MAX} values: split it by tenants")
        } else {
            return Ok(());
        };
        Err(at_line(self.line_at(offset), &cause))
    }

    fn json_root(mut self) -> Result<Value, FileFault> {
        let root: &RawValue = serde_json::from_str(self.text)
            .map_err(|error| at_line(error.line(), &json_fault(&error)))?;
        self.json(root, &FieldPath::default())
    }

    fn offset_of(&self, raw: &RawValue) -> usize {
        raw.get().as_ptr().addr() - self.text.as_ptr().addr()
    }

    fn json(&mut self, raw: &'a RawValue, path: &FieldPath) -> Result<Value, FileFault> {
        let text = raw.get();
        let line = self.line_at(self.offset_of(raw));
        let invalid = |error| at_line(line, &json_fault(&error));
        if text.starts_with('[') {
            let mut items = Vec::new();
            for item in serde_json::from_str::<Vec<&RawValue>>(text).map_err(invalid)? {
                let path = path.join(items.len());
                self.enter(&path, self.offset_of(item))?;
                items.push(self.json(item, &path)?);
            }
            return Ok(items.into());
        }
        if !text.starts_with('{') {
            return serde_json::from_str(text).map_err(invalid);
        }
        let mut members = Map::new();
        for (name, raw) in serde_json::from_str::<JsonMembers<'a>>(text).map_err(invalid)?.0 {
            let path = path.join(&name);
            if self.skips(&path) {
                continue;
            }
            self.enter(&path, self.offset_of(raw))?;
            let value = self.json(raw, &path)?;
            match (members.get_mut(&name), self.scope) {
                (None, _) => drop(members.insert(name, value)),
                (Some(first), ReadScope::Revocations) => revocations::merge(first, value),
                // Which of the two counts differs between programs, and one may be a deny.
                (Some(_), ReadScope::Whole) => {
                    let line = Some(self.line_at(self.offset_of(raw)));
                    return Err(FileFault { line, path, cause: "it is given twice".to_owned() });
                }
            }
        }
        Ok(members.into())
    }

    fn toml_root(mut self) -> Result<Value, FileFault> {
        let table = DeTable::parse(self.text).map_err(|error| {
            let line = self.line_at(error.span().map_or(0, |span| span.start));
            let text = self.text.lines().nth(line - 1).unwrap_or_default().trim();
            let is_yaml = text == "---" || (text.contains(':') && !text.contains(['=', '[', '"']));
            let hint = if is_yaml { ". Write TOML or JSON: YAML is not read" } else { "" };
            at_line(line, &format!("this is not TOML: {}{hint}", error.message()))
        })?;
        self.toml_table(table.get_ref(), &FieldPath::default())
    }

    fn toml_table(&mut self, table: &DeTable<'_>, path: &FieldPath) -> Result<Value, FileFault> {
        let mut members = Map::new();
        for (name, value) in table {
            let path = path.join(name.get_ref());
            if self.skips(&path) {
                continue;
            }
            self.enter(&path, name.span().start)?;
            members.insert(name.get_ref().to_string(), self.toml(value.get_ref(), &path)?);
        }
        Ok(members.into())
    }

    fn toml(&mut self, value: &DeValue<'_>, path: &FieldPath) -> Result<Value, FileFault> {
        let number = match value {
            DeValue::String(text) => return Ok(text.as_ref().into()),
            DeValue::Boolean(flag) => return Ok((*flag).into()),
            // `Version = 2012-10-17` is a date to TOML.
            DeValue::Datetime(time) => return Ok(time.to_string().into()),
            DeValue::Table(table) => return self.toml_table(table, path),
            DeValue::Array(array) => {
                let mut items = Vec::new();
                for item in array.iter() {
                    let path = path.join(items.len());
                    self.enter(&path, item.span().start)?;
                    items.push(self.toml(item.get_ref(), &path)?);
                }
                return Ok(items.into());
            }
            DeValue::Integer(it) => {
                i64::from_str_radix(it.as_str(), it.radix()).ok().map(Number::from)
            }
            DeValue::Float(it) => it.as_str().parse().ok().and_then(Number::from_f64),
        };
        number.map(Value::from).ok_or_else(|| self.lines.fault(path, "the number is out of range"))
    }
}

impl<'de> Deserialize<'de> for JsonMembers<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for JsonMembers<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
