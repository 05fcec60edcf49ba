//! S3 Select: runs one SQL query over the bytes of a CSV, JSON or Parquet file, in bounded memory.
//!
//! [`sql`] turns the text into a [`query::Query`]. A reader in [`formats`] hands each record to the [`scan::Scan`], which
//! evaluates it ([`eval`], [`functions`]) and writes the result ([`output`]). All calls block.
//!
//! Not here: the request's XML, the event stream and the object's bytes (`api-s3`).

mod aggregate;
mod decimal;
mod error;
mod eval;
mod formats;
mod functions;
mod memory;
mod output;
mod query;
mod scan;
mod sql;
#[cfg(test)]
mod tests;
mod timestamps;
mod value;

use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;

pub use error::SelectError;
pub use memory::{FixedMemory, SelectMemory};
pub use saved_files::CsvDialect;

/// The stack that [`run`] may need for the deepest query that it accepts.
pub const STACK_BYTES: usize = 64 << 20;
/// The longest record of the input and of the result, as on AWS.
const RECORD_MAX_BYTES: usize = 1 << 20;

/// A query, and the forms of its input and its result.
#[derive(Clone, Debug)]
pub struct SelectRequest {
    /// The SQL.
    pub expression: String,
    /// The form of the file.
    pub input: InputFormat,
    /// The form of the result.
    pub output: OutputFormat,
    /// Only the records, or Parquet's row groups, that begin at these bytes of a file without compression.
    pub range: Option<Range<u64>>,
    /// The value of `UTCNOW()`, in milliseconds since 1970.
    pub now_ms: u64,
}

/// The form of a file. CSV and JSON may be compressed.
#[derive(Clone, Debug)]
pub enum InputFormat {
    /// CSV.
    Csv(CsvDialect, CsvHeader),
    /// One JSON value in each line.
    JsonLines,
    /// JSON values in any layout.
    JsonDocument,
    /// Parquet.
    Parquet,
}

/// The meaning of a CSV file's first row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CsvHeader {
    /// It is a record.
    None,
    /// It is skipped.
    Ignore,
    /// It names the columns.
    Use,
}

/// The form of a result.
#[derive(Clone, Debug)]
pub enum OutputFormat {
    /// CSV. The flag puts every field in quotes.
    Csv(CsvDialect, bool),
    /// JSON objects, each followed by this text.
    Json(String),
}

/// The file that a query reads.
pub trait SelectSource: Send + Sync {
    /// Its length in bytes.
    fn size(&self) -> u64;

    /// The bytes of `range`, which lies within the file.
    ///
    /// # Errors
    /// When they cannot be read.
    fn open(&self, range: Range<u64>) -> io::Result<Box<dyn Read>>;
}

/// The receiver of a result.
pub trait SelectSink {
    /// Takes whole records.
    fn write(&mut self, records: Vec<u8>);

    /// Whether the result is still wanted. The query ends when it is not.
    fn is_open(&self) -> bool;
}

/// Runs a query, and gives the bytes that it has processed after decompression.
///
/// # Errors
/// [`SelectError`]. The sink may have got some of the records before the fault.
pub fn run(
    request: &SelectRequest,
    source: Arc<dyn SelectSource>,
    memory: Arc<dyn SelectMemory>,
    sink: &mut dyn SelectSink,
) -> Result<u64, SelectError> {
    let memory = memory::QueryMemory::new(memory);
    let mut query_memory = memory.empty();
    let query = sql::parse(&request.expression, request.now_ms, &mut query_memory)?;
    let mut scan = scan::Scan::new(&query, &request.output, memory, sink);
    let processed = formats::read(request, source, &mut scan)?;
    scan.finish()?;
    scan.flush();
    Ok(processed)
}

impl SelectSource for Vec<u8> {
    fn size(&self) -> u64 {
        self.len() as u64
    }

    fn open(&self, range: Range<u64>) -> io::Result<Box<dyn Read>> {
        Ok(Box::new(io::Cursor::new(self[range.start as usize..range.end as usize].to_vec())))
    }
}

impl SelectSink for Vec<u8> {
    fn write(&mut self, records: Vec<u8>) {
        self.extend(records);
    }

    fn is_open(&self) -> bool {
        true
    }
}
