//! Reads the entries of one leaf column: the levels of each, and its value unless it is null.

use parquet::basic::Type as PhysicalType;
use parquet::column::reader::ColumnReaderImpl;
use parquet::data_type::{
    BoolType, ByteArrayType, DataType, DoubleType, FixedLenByteArrayType, FloatType, Int32Type,
    Int64Type, Int96Type,
};
use parquet::schema::types::ColumnDescPtr;

use super::leaf::{self, LeafType};
use super::pages::{BATCH_ROWS, CheckedPages};
use super::unreadable;
use crate::error::{SelectError, SelectResult};
use crate::value::Node;

#[derive(Clone, Copy, Default)]
pub(super) struct Levels {
    /// The number of optional and repeated fields on the path that are present.
    pub(super) definition: i16,
    /// The depth of the list that the entry continues; 0 begins a row.
    pub(super) repetition: i16,
}

pub(super) trait Column {
    /// The levels of the next entry; `None` at the end.
    fn peek(&mut self) -> SelectResult<Option<Levels>>;

    /// Consumes the next entry, and returns its value if it has one.
    fn pop(&mut self) -> SelectResult<Option<Node>>;
}

type Convert<V> = fn(LeafType, &V) -> SelectResult<Node>;

struct TypedColumn<T: DataType> {
    reader: ColumnReaderImpl<T>,
    descriptor: ColumnDescPtr,
    leaf: LeafType,
    convert: Convert<T::T>,
    /// The levels of the batch. Each vector stays empty if the column has no such levels.
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    values: Vec<T::T>,
    entries: usize,
    next_entry: usize,
    next_value: usize,
}

pub(super) fn rows_missing() -> SelectError {
    unreadable("a column has fewer rows than its row group")
}

pub(super) fn open(column: ColumnDescPtr, pages: CheckedPages) -> SelectResult<Box<dyn Column>> {
    match column.physical_type() {
        PhysicalType::BOOLEAN => typed::<BoolType>(column, pages, |_, it| Ok(Node::Bool(*it))),
        PhysicalType::INT32 => typed::<Int32Type>(column, pages, |leaf, it| leaf.int32(*it)),
        PhysicalType::INT64 => typed::<Int64Type>(column, pages, |leaf, it| leaf.int64(*it)),
        PhysicalType::INT96 => typed::<Int96Type>(column, pages, |_, it| leaf::int96(it)),
        PhysicalType::FLOAT => typed::<FloatType>(column, pages, |_, it| Ok(leaf::float32(*it))),
        PhysicalType::DOUBLE => typed::<DoubleType>(column, pages, |_, it| Ok(Node::Float(*it))),
        PhysicalType::BYTE_ARRAY => {
            typed::<ByteArrayType>(column, pages, |leaf, it| leaf.bytes(it.data()))
        }
        PhysicalType::FIXED_LEN_BYTE_ARRAY => {
            typed::<FixedLenByteArrayType>(column, pages, |leaf, it| leaf.bytes(it.data()))
        }
    }
}

fn typed<T: DataType>(
    descriptor: ColumnDescPtr,
    pages: CheckedPages,
    convert: Convert<T::T>,
) -> SelectResult<Box<dyn Column>> {
    Ok(Box::new(TypedColumn::<T> {
        reader: ColumnReaderImpl::<T>::new(descriptor.clone(), Box::new(pages)),
        leaf: LeafType::of(&descriptor)?,
        descriptor,
        convert,
        definitions: Vec::new(),
        repetitions: Vec::new(),
        values: Vec::new(),
        entries: 0,
        next_entry: 0,
        next_value: 0,
    }))
}

impl<T: DataType> TypedColumn<T> {
    /// Returns whether the new batch has entries.
    fn read_batch(&mut self) -> SelectResult<bool> {
        self.definitions.clear();
        self.repetitions.clear();
        self.values.clear();
        self.next_entry = 0;
        self.next_value = 0;
        let (_, _, entries) = self.reader.read_records(
            BATCH_ROWS,
            Some(&mut self.definitions),
            Some(&mut self.repetitions),
            &mut self.values,
        )?;
        self.entries = entries;
        Ok(entries > 0)
    }
}

impl<T: DataType> Column for TypedColumn<T> {
    fn peek(&mut self) -> SelectResult<Option<Levels>> {
        if self.next_entry == self.entries && !self.read_batch()? {
            // One empty batch may be only the pause after a page.
            self.read_batch()?;
        }
        Ok((self.next_entry < self.entries).then(|| Levels {
            definition: self.definitions.get(self.next_entry).copied().unwrap_or(0),
            repetition: self.repetitions.get(self.next_entry).copied().unwrap_or(0),
        }))
    }

    fn pop(&mut self) -> SelectResult<Option<Node>> {
        let levels = self.peek()?.ok_or_else(rows_missing)?;
        self.next_entry += 1;
        if levels.definition != self.descriptor.max_def_level() {
            return Ok(None);
        }
        let stored = self.values.get(self.next_value).ok_or_else(rows_missing)?;
        self.next_value += 1;
        let value = (self.convert)(self.leaf, stored);
        value.map(Some).map_err(|error| error.in_column(&self.descriptor.path().string()))
    }
}
