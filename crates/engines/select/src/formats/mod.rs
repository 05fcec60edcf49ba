//! The readers of the input formats. Each hands its records to the scan while that wants more.

mod csv;
mod json;
mod parquet;
mod parquet_bytes;
mod row_groups;

use std::io::Read;
use std::ops::Range;
use std::sync::Arc;

use saved_files::{Input, decompressed};

use crate::error::{SelectError, SelectResult};
use crate::scan::Scan;
use crate::{InputFormat, SelectRequest, SelectSource};

type TextInput = Input<Box<dyn Read>>;

/// Gives the bytes that it has processed.
pub(crate) fn read(
    request: &SelectRequest,
    source: Arc<dyn SelectSource>,
    scan: &mut Scan<'_>,
) -> SelectResult<u64> {
    let range = request.range.clone().unwrap_or(0..u64::MAX);
    let is_json = matches!(request.input, InputFormat::JsonLines | InputFormat::JsonDocument);
    if !is_json && !scan.query.from.is_empty() {
        return Err(SelectError::unsupported("only JSON takes a path after FROM S3Object"));
    }
    match &request.input {
        InputFormat::Csv(dialect, header) => csv::read(&*source, range, (dialect, *header), scan),
        InputFormat::JsonLines => json::read_lines(&*source, range, scan),
        InputFormat::JsonDocument => json::read_document(from_start(&*source)?, scan),
        InputFormat::Parquet => parquet::read(source, range, scan),
    }
}

fn from_start(source: &dyn SelectSource) -> SelectResult<TextInput> {
    Ok(Input::new(decompressed(source.open(0..source.size())?)?)?)
}

/// The text from `before` bytes ahead of `range`, where the end of a former record would lie, and the offset of that text.
fn from_within(
    source: &dyn SelectSource,
    range: &Range<u64>,
    before: u64,
) -> SelectResult<(TextInput, u64)> {
    let offset = range.start.saturating_sub(before).min(source.size());
    Ok((Input::within(source.open(offset..source.size())?), offset))
}
