//! Reads files that people and other programs have written: compressed or not, CSV, and tar. Each reader gives the
//! content of a clean file or an error with the place and the cause, and bounds its memory.
//!
//! All calls block. Not here: the meaning of the content (`select`, `table-backups`, `api-s3`).

mod archive;
mod compression;
mod csv;
mod input;

use std::io;

pub use archive::{ArchiveEntry, EntryKind, leaves_its_folder, read_archive};
pub use compression::{Compression, MAGIC_BYTES};
pub use csv::{CsvDialect, CsvReader, LineStart};
pub use input::{Allowance, Input, decompressed};

/// A file cannot be read to its end.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// Its source or its decompression failed, or it exceeds a limit.
    #[error("{0}")]
    Read(#[from] io::Error),
    /// It is no UTF-8.
    #[error("{0}")]
    Encoding(String),
    /// The row of this number, counted from 1, exceeds the limit.
    #[error("row {0} is longer than {1} bytes, or has a quote that is never closed")]
    RowTooLong(u64, usize),
    /// The row of this number has this fault.
    #[error("row {0} {1}")]
    Row(u64, &'static str),
}
