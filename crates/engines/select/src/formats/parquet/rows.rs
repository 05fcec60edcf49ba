//! Assembles the records of a row group from the entries of its columns.

use parquet::file::metadata::RowGroupMetaData;

use super::column::{self, Column, rows_missing};
use super::pages::{CheckedPages, GroupLimit};
use super::shape::{Nesting, Projection, Shape};
use super::windows::ParquetBytes;
use super::{GROUP_MAX_BYTES, group_too_large, unreadable};
use crate::error::{SelectError, SelectResult};
use crate::memory::{QueryMemory, Reservation};
use crate::value::Node;

/// Of a record in memory. A few bytes of a file can repeat a long value millions of times.
const ROW_MAX_BYTES: usize = 64 << 20;
/// The record, the spare room of its vectors, and its text in the result.
const ROW_COPIES: u64 = 3;

pub(super) struct RowReader {
    columns: Vec<Box<dyn Column>>,
    row_bytes: usize,
    row_memory: Reservation,
}

fn columns_disagree() -> SelectError {
    unreadable("its columns disagree about the nesting of a row")
}

/// JSON takes six bytes for a control character, so it counts three times in each of the [`ROW_COPIES`].
fn text_bytes(text: &str) -> usize {
    text.len() + 2 * text.bytes().filter(u8::is_ascii_control).count()
}

impl RowReader {
    pub(super) fn open(
        bytes: &ParquetBytes,
        group: &RowGroupMetaData,
        projection: &Projection,
        memory: &QueryMemory,
    ) -> SelectResult<Self> {
        let limit = GroupLimit::default();
        let mut declared_bytes = 0;
        let mut columns = Vec::new();
        for leaf in &projection.leaves {
            let chunk = group.columns().get(*leaf).ok_or_else(rows_missing)?;
            declared_bytes += chunk.uncompressed_size().max(0) as u64;
            if declared_bytes > GROUP_MAX_BYTES {
                return Err(group_too_large());
            }
            let pages = CheckedPages::open(bytes, chunk, &limit, memory)?;
            columns.push(column::open(chunk.column_descr_ptr(), pages)?);
        }
        let mut reader = Self { columns, row_bytes: 0, row_memory: memory.empty() };
        reader.check_row_boundary()?;
        Ok(reader)
    }

    pub(super) fn read(&mut self, root: &Shape) -> SelectResult<Node> {
        self.row_bytes = 0;
        let record = self.node(root)?;
        self.check_row_boundary()?;
        Ok(record)
    }

    fn check_row_boundary(&mut self) -> SelectResult<()> {
        for column in &mut self.columns {
            if column.peek()?.is_some_and(|next| next.repetition != 0) {
                return Err(columns_disagree());
            }
        }
        Ok(())
    }

    fn node(&mut self, shape: &Shape) -> SelectResult<Node> {
        let node = match shape {
            Shape::Leaf(index) => self.columns[*index].pop()?.ok_or_else(columns_disagree)?,
            Shape::Optional(field) => match self.enter(field)? {
                true => return self.node(&field.content),
                false => Node::Null,
            },
            Shape::Struct(fields) => {
                let mut members = Vec::with_capacity(fields.len());
                for (name, field) in fields {
                    members.push(self.member(name.clone(), field)?);
                }
                Node::Object(members)
            }
            Shape::List(field) => {
                Node::List(self.repeat(field, |reader| reader.node(&field.content))?)
            }
            Shape::Map(keys, value) => Node::Object(self.repeat(keys, |reader| {
                let name = reader.node(&keys.content)?.value().to_text().into_owned();
                reader.member(name, value)
            })?),
        };
        let heap_bytes = match &node {
            Node::Text(text) => text_bytes(text),
            other => other.heap_bytes(),
        };
        self.charge(size_of::<Node>() + heap_bytes)?;
        Ok(node)
    }

    fn member(&mut self, name: String, shape: &Shape) -> SelectResult<(String, Node)> {
        self.charge(size_of::<String>() + text_bytes(&name))?;
        Ok((name, self.node(shape)?))
    }

    fn repeat<T>(
        &mut self,
        field: &Nesting,
        read: impl Fn(&mut Self) -> SelectResult<T>,
    ) -> SelectResult<Vec<T>> {
        let mut items = Vec::new();
        let mut has_more = self.enter(field)?;
        while has_more {
            items.push(read(self)?);
            let next = self.columns[field.columns.start].peek()?;
            has_more = next.is_some_and(|it| it.repetition == field.levels.repetition);
        }
        Ok(items)
    }

    /// Whether the field is present. An absent one has one entry in each of its columns, which this consumes.
    fn enter(&mut self, field: &Nesting) -> SelectResult<bool> {
        let next = self.columns[field.columns.start].peek()?.ok_or_else(rows_missing)?;
        if next.definition >= field.levels.definition {
            return Ok(true);
        }
        for column in &mut self.columns[field.columns.clone()] {
            loop {
                if column.pop()?.is_some() {
                    return Err(columns_disagree());
                }
                // For a null array of fixed length, DuckDB writes an entry for each item.
                if column.peek()?.is_none_or(|it| it.repetition <= field.levels.repetition) {
                    break;
                }
            }
        }
        Ok(false)
    }

    fn charge(&mut self, bytes: usize) -> SelectResult<()> {
        self.row_bytes += bytes;
        match self.row_bytes > ROW_MAX_BYTES {
            true => {
                Err(SelectError::new("OverMaxRecordSize", "the record needs over 64 MiB of memory"))
            }
            false => self.row_memory.grow_to(self.row_bytes as u64 * ROW_COPIES),
        }
    }
}
