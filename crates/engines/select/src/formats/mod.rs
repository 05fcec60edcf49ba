//! The readers of the input formats. Each hands its records to the scan while that wants more.

mod csv;
mod csv_range;
mod json;
mod json_record;
mod parquet;
#[cfg(test)]
mod range_tests;

use std::io::Read;
use std::sync::Arc;

use saved_files::{Compression, Input, MAGIC_BYTES, decompressed};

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
    let mut range = request.range.clone().unwrap_or(0..u64::MAX);
    let is_json = matches!(request.input, InputFormat::JsonLines | InputFormat::JsonDocument);
    if !is_json && !scan.query.from.is_empty() {
        return Err(SelectError::unsupported("only JSON takes a path after FROM S3Object"));
    }
    if request.range.is_some() && !matches!(request.input, InputFormat::Parquet) {
        // The first record begins at 0, whether or not a byte order mark precedes it.
        let mark_bytes = check_splittable(&request.input, &*source)?;
        let place = |offset: u64| match offset {
            0 => 0,
            _ => offset.max(mark_bytes + 1).min(source.size()),
        };
        range = place(range.start)..place(range.end);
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

fn from_within(source: &dyn SelectSource, offset: u64) -> SelectResult<TextInput> {
    Ok(Input::within(source.open(offset..source.size())?))
}

/// Refuses a text whose records have no offsets in the file. Returns the length of its byte order mark.
fn check_splittable(format: &InputFormat, source: &dyn SelectSource) -> SelectResult<u64> {
    let refusal = |kind: &str| {
        let message = format!(
            "ScanRange needs Parquet, or CSV or JSON lines without compression; this file is {kind}"
        );
        Err(SelectError::new("InvalidRequestParameter", message))
    };
    if matches!(format, InputFormat::JsonDocument) {
        return refusal("a JSON document");
    }
    let mut head = Vec::new();
    source.open(0..source.size().min(MAGIC_BYTES))?.read_to_end(&mut head)?;
    if Compression::detect(&head)?.is_some() {
        return refusal("compressed");
    }
    Ok(Input::new(head.as_slice())?.consumed())
}
