//! Reads the footer, after checking the depth and the size of its schema. The field ids are those of `parquet.thrift`.

use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataOptions, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader as _, Length as _};

use super::thrift::{self, ITEM, ThriftValue, damaged};
use super::unreadable;
use super::windows::ParquetBytes;
use crate::error::SelectResult;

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

pub(super) fn read(bytes: &ParquetBytes) -> SelectResult<ParquetMetaData> {
    let tail_at = bytes.len().saturating_sub(TAIL_BYTES as u64);
    let tail = bytes.get_bytes(tail_at, TAIL_BYTES)?;
    let len = match tail.split_first_chunk::<4>() {
        Some((len, b"PAR1")) => u32::from_le_bytes(*len),
        Some((_, b"PARE")) => return Err(unreadable("it is encrypted")),
        _ => return Err(unreadable("it does not end with PAR1")),
    };
    let start = tail_at.checked_sub(len.into()).ok_or_else(damaged)?;
    let footer = bytes.get_bytes(start, len as usize)?;
    let mut check = SchemaCheck::default();
    thrift::walk(&footer, &mut |path, value, _| match path {
        [SCHEMA] if value != ThriftValue::List => Err(damaged()),
        [SCHEMA, ITEM, field @ ..] => check.visit(field, value),
        _ => Ok(()),
    })?;
    // This call finds the schema as the check did. The second then skips any other.
    let schema = ParquetMetaDataReader::decode_schema(&footer)?;
    let options = ParquetMetaDataOptions::new().with_schema(schema);
    let needed = without_chunk_extras(&footer)?;
    Ok(ParquetMetaDataReader::decode_metadata_with_options(&needed, Some(&options))?)
}

/// Drops the fields behind the statistics of each column chunk, which no query needs. Dremio has put its own there,
/// under an id that the format later gave another type, and the library fails on them.
fn without_chunk_extras(footer: &[u8]) -> SelectResult<Vec<u8>> {
    const ROW_GROUPS: i16 = 4;
    const CHUNKS: i16 = 1;
    const METADATA: i16 = 3;
    const STATISTICS: i16 = 12;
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
        if !has_right_type(field, value) {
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

fn has_right_type(field: &[i16], value: ThriftValue) -> bool {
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
