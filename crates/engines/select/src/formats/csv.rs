//! CSV: binds the query's names to columns, and reads the rows.

use std::io::Read;
use std::ops::Range;

use saved_files::{CsvDialect, CsvReader};

use super::{csv_range, from_start};
use crate::error::{SelectError, SelectResult, clip};
use crate::eval::Record;
use crate::query::PathStep;
use crate::scan::Scan;
use crate::value::Value;
use crate::{CsvHeader, SelectSource};

/// A column's name, and the bounds of its field.
const COLUMN_BYTES: u64 = 64;

struct CsvRecord {
    reader: CsvReader<Box<dyn Read>>,
    names: Vec<String>,
    /// The column of each path of the query.
    columns: Vec<usize>,
}

impl Record for CsvRecord {
    fn get(&self, path: usize) -> SelectResult<Value<'_>> {
        Ok(self.reader.field(self.columns[path]).map_or(Value::Missing, Value::Field))
    }

    fn each(&self, visit: &mut dyn FnMut(&str, &Value<'_>)) {
        for (index, field) in self.reader.fields().enumerate() {
            match self.names.get(index) {
                Some(name) => visit(name, &Value::Field(field)),
                None => visit(&format!("_{}", index + 1), &Value::Field(field)),
            }
        }
    }
}

pub(super) fn read(
    source: &dyn SelectSource,
    range: Range<u64>,
    (dialect, header): (&CsvDialect, CsvHeader),
    scan: &mut Scan<'_>,
) -> SelectResult<u64> {
    let mut reader = CsvReader::new(from_start(source)?, dialect.clone());
    loop {
        if !reader.advance()? {
            return Ok(reader.consumed());
        }
        // A spreadsheet may have unused rows above its header.
        if header == CsvHeader::None || !reader.is_blank() {
            break;
        }
    }
    let name = |(index, field): (usize, &str)| match field.trim() {
        name if header == CsvHeader::Use && !name.is_empty() => name.to_owned(),
        _ => format!("_{}", index + 1),
    };
    let mut memory = scan.memory.reserve(reader.fields().len() as u64 * COLUMN_BYTES)?;
    let names: Vec<_> = reader.fields().enumerate().map(name).collect();
    let columns = scan.query.paths.iter().map(|path| bind(path, &names, reader.likely_separator()));
    let mut record = CsvRecord { columns: columns.collect::<SelectResult<_>>()?, names, reader };
    if header == CsvHeader::None && range.contains(&record.reader.began_at()) && scan.wants_more() {
        scan.take(&record, record.reader.number())?;
    }
    let offset = csv_range::seek(&mut record.reader, source, dialect, range.start)?;
    while scan.wants_more()
        && offset + record.reader.consumed() < range.end
        && record.reader.advance()?
        && offset + record.reader.began_at() < range.end
    {
        memory.grow_to(record.reader.fields().len() as u64 * COLUMN_BYTES)?;
        scan.take(&record, record.reader.number())?;
    }
    Ok(record.reader.consumed())
}

fn bind(
    path: &[PathStep],
    names: &[String],
    likely_separator: Option<char>,
) -> SelectResult<usize> {
    let [step @ PathStep::Name { text, .. }] = path else {
        return Err(SelectError::unsupported(
            "a column of CSV has a plain name, which differs from the alias of S3Object",
        ));
    };
    let position = step.position(names.iter().map(String::as_str))?;
    let hint = match (position.or(step.column_index()), likely_separator) {
        (Some(0), _) => return Ok(0),
        (Some(index), None) => return Ok(index),
        (_, Some(separator)) => {
            format!("row 1 is one field with {separator:?} in it; set FieldDelimiter")
        }
        (None, None) if names[0] == "_1" => {
            "set FileHeaderInfo to USE, or write _1, _2, …".to_owned()
        }
        (None, None) => format!("the columns are {}", clip(&names.join(", "))),
    };
    Err(SelectError::new(
        "EvaluatorBindingDoesNotExist",
        format!("there is no column {:?}: {hint}", clip(text)),
    ))
}
