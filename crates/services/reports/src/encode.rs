//! Rows as CSV, Parquet and JSON. No amount of money passes through a float.

use std::sync::Arc;

use costs::Money;
use costs::csv::CsvWriter;
use parquet::basic::Compression;
use parquet::data_type::{
    ByteArray, ByteArrayType, FixedLenByteArray, FixedLenByteArrayType, Int64Type,
};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::parser::parse_message_type;
use serde_json::{Map, Value};

use crate::dataset::{Cell, ColumnKind, Dataset, PRECISION, Row};

const PAGE_MAX_ROWS: usize = 1000;
/// Below the 1 MiB that nginx takes by default. A row with the most tags is far smaller.
const PAGE_MAX_BYTES: usize = 512 * 1024;

pub(crate) fn csv(dataset: &Dataset, rows: &[Row]) -> Vec<u8> {
    let mut writer = CsvWriter::new(dataset.names());
    rows.iter().for_each(|row| writer.row(row.iter().map(Cell::to_string)));
    writer.finish().into_bytes()
}

/// Takes at least one row from the front of `rows`, and returns a JSON array of objects.
pub(crate) fn json_page(dataset: &Dataset, rows: &mut &[Row]) -> String {
    let field = |(name, cell): (&&str, &Cell)| {
        let value = match cell {
            Cell::Null => Value::Null,
            Cell::Count(count) => Value::from(*count),
            Cell::Text(_) | Cell::Time(_) | Cell::Decimal(_) => Value::from(cell.to_string()),
        };
        ((*name).to_owned(), value)
    };
    let (names, mut objects, mut len) = (dataset.names(), Vec::new(), 1);
    for row in rows.iter().take(PAGE_MAX_ROWS) {
        let object: Map<_, _> = names.iter().zip(row).map(field).collect();
        let text = Value::Object(object).to_string();
        len += text.len() + 1;
        if len > PAGE_MAX_BYTES && !objects.is_empty() {
            break;
        }
        objects.push(text);
    }
    *rows = &rows[objects.len()..];
    format!("[{}]", objects.join(","))
}

pub(crate) fn parquet(dataset: &Dataset, rows: &[Row]) -> Result<Vec<u8>, ParquetError> {
    let field = |(name, kind)| match kind {
        ColumnKind::Text => format!("optional binary {name} (STRING);"),
        ColumnKind::Time => format!("optional int64 {name} (TIMESTAMP(MILLIS,true));"),
        ColumnKind::Count => format!("optional int64 {name};"),
        ColumnKind::Decimal => {
            let scale = Money::DECIMALS;
            format!("optional fixed_len_byte_array(16) {name} (DECIMAL({PRECISION},{scale}));")
        }
    };
    let fields: String = dataset.columns().into_iter().map(field).collect();
    let schema = parse_message_type(&format!("message {} {{ {fields} }}", dataset.name))?;
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
    let mut file = SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(properties))?;
    let mut group = file.next_row_group()?;
    for (index, (_, kind)) in dataset.columns().into_iter().enumerate() {
        let column = group.next_column()?.expect("the schema has each column");
        write_column(column, kind, rows.iter().map(|row| &row[index]))?;
    }
    group.close()?;
    file.into_inner()
}

fn write_column<'a>(
    mut column: SerializedColumnWriter<'_>,
    kind: ColumnKind,
    cells: impl Iterator<Item = &'a Cell>,
) -> Result<(), ParquetError> {
    let (mut present, mut texts, mut numbers, mut decimals) = (vec![], vec![], vec![], vec![]);
    for cell in cells {
        present.push(i16::from(!matches!(cell, Cell::Null)));
        match cell {
            Cell::Null => {}
            Cell::Text(text) => texts.push(ByteArray::from(&**text)),
            Cell::Time(hour) => numbers.push(i64::try_from(hour.start().0).unwrap_or(i64::MAX)),
            Cell::Count(count) => numbers.push(*count),
            Cell::Decimal(units) => {
                decimals.push(FixedLenByteArray::from(units.to_be_bytes().to_vec()))
            }
        }
    }
    let present = Some(present.as_slice());
    match kind {
        ColumnKind::Text => column.typed::<ByteArrayType>().write_batch(&texts, present, None),
        ColumnKind::Time | ColumnKind::Count => {
            column.typed::<Int64Type>().write_batch(&numbers, present, None)
        }
        ColumnKind::Decimal => {
            column.typed::<FixedLenByteArrayType>().write_batch(&decimals, present, None)
        }
    }?;
    column.close()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_bounded_and_lose_no_row() {
        let dataset = Dataset { name: "x", column_groups: &[&[("key", ColumnKind::Text)]] };
        for (count, len, expected) in [(2001, 1, [1000, 1000, 1]), (5, 200_000, [2, 2, 1])] {
            let all = vec![vec![Cell::text("x".repeat(len))]; count];
            let mut rows = all.as_slice();
            for expected in expected {
                let page = json_page(&dataset, &mut rows);
                let parsed: Vec<Value> = serde_json::from_str(&page).expect("JSON");
                assert!(page.len() <= PAGE_MAX_BYTES && parsed.len() == expected);
            }
            assert!(rows.is_empty());
        }
    }
}
