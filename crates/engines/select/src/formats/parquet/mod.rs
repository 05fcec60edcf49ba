//! Parquet: reads only the columns that the query names, in the row groups that may have a match.
//!
//! The library decodes the footer and the columns. It trusts the sizes that a file declares, and neither a failed
//! allocation nor a stack overflow can be caught, so [`footer`] and [`pages`] check them first. Its reader of rows
//! loses digits and nested types, so [`rows`] assembles the records.

mod column;
mod delta;
mod footer;
mod leaf;
mod pages;
mod row_groups;
mod rows;
mod shape;
#[cfg(test)]
mod tests;
mod thrift;
mod windows;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parquet::errors::ParquetError;
use parquet::file::reader::Length as _;
use parquet::schema::types::SchemaDescriptor;

use self::row_groups::GroupFilter;
use self::rows::RowReader;
use self::shape::Projection;
use self::windows::ParquetBytes;
use crate::SelectSource;
use crate::error::{SelectError, SelectResult, clip};
use crate::query::{PathStep, Query};
use crate::scan::Scan;

/// As on AWS, of the columns that a query reads.
const GROUP_MAX_BYTES: u64 = 512 << 20;

/// The columns that a query names.
struct Binding {
    /// For each field of the root, whether the query reads it.
    is_read: Vec<bool>,
    /// For each path of the query, the leaf column that it is, if it is one.
    leaves: Vec<Option<usize>>,
}

impl From<ParquetError> for SelectError {
    fn from(error: ParquetError) -> Self {
        if let ParquetError::External(cause) = &error
            && let Some(own) = cause.downcast_ref::<Self>()
        {
            return own.clone();
        }
        unreadable(&error.to_string())
    }
}

fn unreadable(cause: &str) -> SelectError {
    let cause = &cause[..cause.floor_char_boundary(300)];
    SelectError::new("ParquetParsingError", format!("the file cannot be read as Parquet: {cause}"))
}

fn unsupported_type(name: &str) -> SelectError {
    let message = format!("S3 Select lacks the Parquet type {name}; select the other columns");
    SelectError::new("UnsupportedParquetType", message)
}

fn group_too_large() -> SelectError {
    SelectError::new("OverMaxParquetBlockSize", "a row group needs over 512 MiB for these columns")
}

pub(super) fn read(
    source: Arc<dyn SelectSource>,
    range: Range<u64>,
    scan: &mut Scan<'_>,
) -> SelectResult<u64> {
    let bytes = ParquetBytes::new(source);
    // The library panics on some damage.
    let read = catch_unwind(AssertUnwindSafe(|| read_groups(&bytes, range, scan)));
    read.unwrap_or_else(|_| Err(unreadable("it is damaged")))?;
    Ok(bytes.read_bytes())
}

fn read_groups(bytes: &ParquetBytes, range: Range<u64>, scan: &mut Scan<'_>) -> SelectResult<()> {
    let query = scan.query;
    let mut file_memory = scan.memory.reserve(bytes.kept_max_bytes())?;
    let metadata = footer::read(bytes, &mut file_memory)?;
    let schema = metadata.file_metadata().schema_descr();
    let binding = bind(query, schema)?;
    let projection = Projection::new(schema, &binding.is_read)?;
    let mut before = 0_u64;
    for group in metadata.row_groups().iter().filter(|group| group.num_rows() != 0) {
        let count = u64::try_from(group.num_rows()).ok();
        let end = count.and_then(|count| before.checked_add(count));
        let rows = before..end.ok_or_else(|| unreadable("a count of rows is damaged"))?;
        before = rows.end;
        // Even a group with a wrong offset must belong to one range of the file.
        let begins = group.columns().first().map_or(0, pages::start_of).min(bytes.len() - 1);
        let filter = GroupFilter { group, leaves: &binding.leaves };
        let may_match = query.filter.as_ref().is_none_or(|it| filter.may_hold(it));
        if !range.contains(&begins) || !may_match || !scan.wants_more() {
            continue;
        }
        let mut reader = RowReader::open(bytes, group, &projection, &scan.memory)?;
        for row in rows {
            if !scan.wants_more() {
                return Ok(());
            }
            let record = reader.read(&projection.root).map_err(|error| error.in_row(row + 1))?;
            scan.take_tree(&record, row + 1)?;
        }
    }
    Ok(())
}

fn bind(query: &Query, schema: &SchemaDescriptor) -> SelectResult<Binding> {
    let names = schema.root_schema().get_fields().iter().map(|field| field.name());
    let mut is_read = vec![query.columns.is_empty(); names.len()];
    let mut leaves = Vec::new();
    for path in &query.paths {
        let Some(first @ PathStep::Name { text, .. }) = path.first() else {
            is_read.fill(true);
            leaves.push(None);
            continue;
        };
        let Some(root) = first.position(names.clone())? else {
            let all = names.collect::<Vec<_>>().join(", ");
            let message =
                format!("there is no column {:?}: the columns are {}", clip(text), clip(&all));
            return Err(SelectError::new("EvaluatorBindingDoesNotExist", message));
        };
        is_read[root] = true;
        leaves.push(leaf_of(schema, root).filter(|_| path.len() == 1));
    }
    Ok(Binding { is_read, leaves })
}

fn leaf_of(schema: &SchemaDescriptor, root: usize) -> Option<usize> {
    let leaf = (0..schema.num_columns()).find(|leaf| schema.get_column_root_idx(*leaf) == root)?;
    (schema.get_column_root(leaf).is_primitive() && schema.column(leaf).max_rep_level() == 0)
        .then_some(leaf)
}
