//! Reads the footer, after checking its types and reserving its memory. The field ids are those of `parquet.thrift`.

use parquet::basic::ColumnOrder;
use parquet::file::metadata::{
    ColumnChunkMetaData, KeyValue, ParquetMetaData, ParquetMetaDataOptions, ParquetMetaDataReader,
    RowGroupMetaData, SortingColumn,
};
use parquet::file::reader::{ChunkReader as _, Length as _};

use super::thrift::{self, ITEM, ThriftValue, damaged};
use super::unreadable;
use super::windows::{PIECE_MAX_BYTES, ParquetBytes, too_large};
use crate::error::SelectResult;
use crate::memory::Reservation;

/// The footer's length and the magic word.
const TAIL_BYTES: usize = 8;
/// A list or a map takes two levels.
const DEPTH_MAX: usize = 256;
const SCHEMA_MAX_BYTES: u64 = 128 << 20;
/// The library's memory for an element of the schema, without its path.
const ELEMENT_BYTES: u64 = 320;

const SCHEMA: i16 = 2;
const NAME: i16 = 4;
const CHILDREN: i16 = 5;
const LOGICAL_TYPE: i16 = 10;

const ROW_GROUPS: i16 = 4;
const CHUNKS: i16 = 1;
const METADATA: i16 = 3;
const STATISTICS: i16 = 12;
const SORTING: i16 = 4;

const KEY_VALUES: i16 = 5;
const COLUMN_ORDERS: i16 = 7;

pub(super) fn read(
    bytes: &ParquetBytes,
    memory: &mut Reservation,
) -> SelectResult<ParquetMetaData> {
    let tail_at = bytes.len().saturating_sub(TAIL_BYTES as u64);
    let tail = bytes.get_bytes(tail_at, TAIL_BYTES)?;
    let len = match tail.split_first_chunk::<4>() {
        Some((len, b"PAR1")) => u32::from_le_bytes(*len),
        Some((_, b"PARE")) => return Err(unreadable("it is encrypted")),
        _ => return Err(unreadable("it does not end with PAR1")),
    };
    let start = tail_at.checked_sub(len.into()).ok_or_else(damaged)?;
    if u64::from(len) > PIECE_MAX_BYTES {
        return Err(too_large().into());
    }
    // Two copies exist at a time: the stored and the needed form, and then that and the library's texts.
    memory.add(2 * u64::from(len))?;
    let footer = bytes.get_bytes(start, len as usize)?;
    let mut check = SchemaCheck::default();
    thrift::walk(&footer, &mut |path, value, _| match path {
        // The library allocates room for the declared children of each group.
        [SCHEMA] if value != ThriftValue::List || !check.ancestors.is_empty() => Err(damaged()),
        [SCHEMA, ITEM, field @ ..] => check.visit(field, value),
        _ => Ok(()),
    })?;
    // The projection repeats the schema.
    memory.add(2 * check.total_bytes)?;
    // This call finds the schema as the check did. The second then skips any other.
    let schema = ParquetMetaDataReader::decode_schema(&footer)?;
    let options = ParquetMetaDataOptions::new().with_schema(schema);
    let needed = without_chunk_extras(&footer)?;
    drop(footer);
    memory.add(lists_bytes(&needed)?)?;
    Ok(ParquetMetaDataReader::decode_metadata_with_options(&needed, Some(&options))?)
}

/// The library's memory for the lists outside the schema.
fn lists_bytes(footer: &[u8]) -> SelectResult<u64> {
    let mut bytes = 0;
    thrift::walk(footer, &mut |path, value, _| {
        bytes += match path {
            [ROW_GROUPS, ITEM] => size_of::<RowGroupMetaData>(),
            [ROW_GROUPS, ITEM, CHUNKS, ITEM] => size_of::<ColumnChunkMetaData>(),
            [ROW_GROUPS, ITEM, SORTING, ITEM] => size_of::<SortingColumn>(),
            [KEY_VALUES, ITEM] => size_of::<KeyValue>(),
            [COLUMN_ORDERS, ITEM] => size_of::<ColumnOrder>(),
            _ => 0,
        };
        if fits_file(path, value) { Ok(()) } else { Err(damaged()) }
    })?;
    Ok(bytes as u64)
}

/// Whether a field of `FileMetaData` has the type that the library reads. The library checks the items of lists.
fn fits_file(field: &[i16], value: ThriftValue) -> bool {
    match field {
        [1 | 3] => value.is_int(),
        [ROW_GROUPS | KEY_VALUES | COLUMN_ORDERS] => value == ThriftValue::List,
        [6] | [KEY_VALUES, ITEM, 1 | 2] => matches!(value, ThriftValue::Binary(_)),
        [COLUMN_ORDERS, ITEM, _] => value == ThriftValue::Struct,
        [ROW_GROUPS, ITEM, part @ ..] => fits_group(part, value),
        _ => true,
    }
}

fn fits_group(field: &[i16], value: ThriftValue) -> bool {
    match field {
        [CHUNKS | SORTING] => value == ThriftValue::List,
        [2 | 3 | 5 | 7] | [SORTING, ITEM, 1] => value.is_int(),
        [SORTING, ITEM, 2 | 3] => value == ThriftValue::Bool,
        [CHUNKS, ITEM, part @ ..] => fits_chunk(part, value),
        _ => true,
    }
}

fn fits_chunk(field: &[i16], value: ThriftValue) -> bool {
    match field {
        [1] | [METADATA, STATISTICS, 1 | 2 | 5 | 6] => matches!(value, ThriftValue::Binary(_)),
        [2 | 4..=7] | [METADATA, 1 | 4..=7 | 9..=11] | [METADATA, STATISTICS, 3 | 4 | 9] => {
            value.is_int()
        }
        [METADATA] | [METADATA, STATISTICS] => value == ThriftValue::Struct,
        [METADATA, 2] => value == ThriftValue::List,
        [METADATA, STATISTICS, 7 | 8] => value == ThriftValue::Bool,
        // An extra field is left only if the fields are out of order.
        [METADATA, id] => *id < STATISTICS,
        _ => true,
    }
}

/// Drops the fields behind the statistics of each column chunk, which no query needs. Dremio has put its own there,
/// under an id that the format later gave another type, and the library fails on them.
fn without_chunk_extras(footer: &[u8]) -> SelectResult<Vec<u8>> {
    let mut kept = Vec::with_capacity(footer.len());
    let mut start = 0;
    let mut needed_end = None;
    thrift::walk(footer, &mut |path, value, rest_len| {
        let end = footer.len() - rest_len;
        match path {
            [ROW_GROUPS, ITEM, CHUNKS, ITEM, METADATA, 1..=STATISTICS] => needed_end = Some(end),
            [ROW_GROUPS, ITEM, CHUNKS, ITEM, METADATA] if value == ThriftValue::Struct => {
                let cut: usize = needed_end.take().ok_or_else(damaged)?;
                kept.extend_from_slice(&footer[start..cut]);
                // The byte that ends the structure stays.
                start = end - 1;
            }
            _ => {}
        }
        Ok(())
    })?;
    kept.extend_from_slice(&footer[start..]);
    Ok(kept)
}

/// Follows the elements of a schema, which come depth first.
#[derive(Default)]
struct SchemaCheck {
    current: SchemaElement,
    ancestors: Vec<SchemaElement>,
    total_bytes: u64,
}

#[derive(Default)]
struct SchemaElement {
    children_left: u64,
    /// The library copies the names of all ancestors into each column.
    path_bytes: u64,
}

impl SchemaCheck {
    fn visit(&mut self, field: &[i16], value: ThriftValue) -> SelectResult<()> {
        if !fits_element(field, value) {
            return Err(damaged());
        }
        match (field, value) {
            ([NAME], ThriftValue::Binary(len)) => {
                self.current.path_bytes = len + size_of::<String>() as u64
            }
            ([CHILDREN], _) => self.current.children_left = value.size()?,
            ([], _) => self.end_element()?,
            _ => {}
        }
        Ok(())
    }

    fn end_element(&mut self) -> SelectResult<()> {
        let mut element = std::mem::take(&mut self.current);
        if let Some(parent) = self.ancestors.last_mut() {
            parent.children_left -= 1;
            element.path_bytes += parent.path_bytes;
        }
        self.total_bytes += ELEMENT_BYTES + element.path_bytes;
        if self.ancestors.len() > DEPTH_MAX || self.total_bytes > SCHEMA_MAX_BYTES {
            return Err(unreadable("its schema has over 256 levels, or needs over 128 MiB"));
        }
        self.ancestors.push(element);
        while self.ancestors.pop_if(|it| it.children_left == 0).is_some() {}
        Ok(())
    }
}

fn fits_element(field: &[i16], value: ThriftValue) -> bool {
    const DECIMAL: i16 = 5;
    const TIME: i16 = 7;
    const TIMESTAMP: i16 = 8;
    const INTEGER: i16 = 10;
    const VARIANT: i16 = 16;
    const GEOMETRY: i16 = 17;
    const GEOGRAPHY: i16 = 18;
    match field {
        [] => value == ThriftValue::Struct,
        [NAME] => matches!(value, ThriftValue::Binary(_)),
        [1..=9] => value.is_int(),
        [LOGICAL_TYPE, part @ ..] => match part {
            [] | [_] | [TIME | TIMESTAMP, 2] | [TIME | TIMESTAMP, 2, _] => {
                value == ThriftValue::Struct
            }
            [DECIMAL, 1 | 2] | [GEOGRAPHY, 2] => value.is_int(),
            [TIME | TIMESTAMP, 1] | [INTEGER, 2] => value == ThriftValue::Bool,
            [INTEGER | VARIANT, 1] => value == ThriftValue::Byte,
            [GEOMETRY | GEOGRAPHY, 1] => matches!(value, ThriftValue::Binary(_)),
            _ => true,
        },
        _ => true,
    }
}
