//! Writes the records of a result as CSV or JSON.

use crate::error::{SelectError, SelectResult};
use crate::value::{Node, Value};
use crate::{CsvDialect, OutputFormat, RECORD_MAX_BYTES};

/// Collects whole records.
pub(crate) struct RecordWriter<'a> {
    format: &'a OutputFormat,
    pub(crate) bytes: Vec<u8>,
    /// The start of the open record in `bytes`, and the number of its columns.
    start: usize,
    columns: usize,
}

impl<'a> RecordWriter<'a> {
    pub(crate) fn new(format: &'a OutputFormat) -> Self {
        Self { format, bytes: Vec::new(), start: 0, columns: 0 }
    }

    pub(crate) fn begin(&mut self) {
        (self.start, self.columns) = (self.bytes.len(), 0);
        if let OutputFormat::Json(_) = self.format {
            self.bytes.push(b'{');
        }
    }

    pub(crate) fn column(&mut self, name: &str, value: &Value<'_>) {
        let out = &mut self.bytes;
        match self.format {
            // `end` refuses the record.
            _ if out.len() - self.start > RECORD_MAX_BYTES => return,
            OutputFormat::Json(_) if *value == Value::Missing => return,
            OutputFormat::Json(_) => write_member(out, self.columns, name, value),
            OutputFormat::Csv(dialect, always_quotes) => {
                if self.columns > 0 {
                    out.extend_from_slice(dialect.field.encode_utf8(&mut [0; 4]).as_bytes());
                }
                write_field(out, &value.to_text(), dialect, *always_quotes);
            }
        }
        self.columns += 1;
    }

    pub(crate) fn end(&mut self) -> SelectResult<()> {
        if self.bytes.len() - self.start > RECORD_MAX_BYTES {
            return Err(SelectError::too_long("a record of the result"));
        }
        match self.format {
            OutputFormat::Json(after) => self.bytes.extend(b"}".iter().chain(after.as_bytes())),
            OutputFormat::Csv(dialect, _) => {
                self.bytes.extend(dialect.row.as_deref().unwrap_or("\n").as_bytes())
            }
        }
        Ok(())
    }
}

fn write_field(out: &mut Vec<u8>, text: &str, dialect: &CsvDialect, always_quotes: bool) {
    let CsvDialect { field, row, quote, escape, .. } = dialect;
    let Some(quote) = quote else { return out.extend_from_slice(text.as_bytes()) };
    let is_special = |c: char| c == *field || c == char::from(*quote) || c == '\n' || c == '\r';
    if !always_quotes
        && !text.contains(is_special)
        && !row.as_deref().is_some_and(|row| text.contains(row))
    {
        return out.extend_from_slice(text.as_bytes());
    }
    out.push(*quote);
    for byte in text.bytes() {
        if byte == *quote || byte == *escape {
            out.push(*escape);
        }
        out.push(byte);
    }
    out.push(*quote);
}

fn write_member(out: &mut Vec<u8>, index: usize, name: &str, value: &Value<'_>) {
    out.extend((index > 0).then_some(b','));
    write_json(out, &Value::Field(name));
    out.push(b':');
    write_json(out, value);
}

pub(crate) fn write_json(out: &mut Vec<u8>, value: &Value<'_>) {
    match value {
        Value::Field(_) | Value::Text(_) | Value::Time(_) => {
            serde_json::to_writer(out, &*value.to_text()).expect("a vector takes any text");
        }
        Value::Nested(Node::List(items)) => write_list(out, items.iter()),
        Value::Matches(items) => write_list(out, items.iter().copied()),
        Value::Nested(Node::Object(members)) => {
            out.push(b'{');
            for (index, (name, node)) in members.iter().enumerate() {
                write_member(out, index, name, &node.value());
            }
            out.push(b'}');
        }
        Value::Float(number) if number.is_finite() => out.extend(value.to_text().as_bytes()),
        // JSON has no number for NaN and the infinities.
        Value::Float(_) => write_json(out, &Value::Text(value.to_text())),
        Value::Bool(_) | Value::Int(_) | Value::Decimal(_) => {
            out.extend(value.to_text().as_bytes())
        }
        Value::Missing | Value::Null | Value::Nested(_) => out.extend(b"null"),
    }
}

fn write_list<'a>(out: &mut Vec<u8>, items: impl Iterator<Item = &'a Node>) {
    out.push(b'[');
    for (index, item) in items.enumerate() {
        out.extend((index > 0).then_some(b','));
        write_json(out, &item.value());
    }
    out.push(b']');
}
