//! Finds the first row of a scan range, usually without reading the file up to there.
//!
//! A line in the middle of a file begins either a row or within a quoted field. The search tries both from a little
//! before the range. The wrong guess soon breaks the syntax or the limit of a row, or arrives at the same row as the
//! right one. Otherwise the search starts further back.

use std::io::{self, Read};

use saved_files::{CsvDialect, CsvReader, FileError, Input, LineStart};

use super::from_within;
use crate::SelectSource;
use crate::error::SelectResult;

const FIRST_LOOK_BACK_BYTES: u64 = 256;
const LOOK_BACK_GROWTH: u64 = 64;

type Rows = CsvReader<Box<dyn Read>>;

/// Moves a reader from the first rows to the first row that begins at or after `start`. Returns the offset in the file
/// from which the reader then counts.
pub(super) fn seek(
    reader: &mut Rows,
    source: &dyn SelectSource,
    dialect: &CsvDialect,
    start: u64,
) -> SelectResult<u64> {
    let head_end = reader.consumed();
    if start <= head_end {
        return Ok(0);
    }
    // An open read holds buffers of the store, for which a second read might wait. So only one is open at a time.
    let closed: Box<dyn Read> = Box::new(io::empty());
    *reader = reader.for_part(Input::within(closed));
    let mut back = FIRST_LOOK_BACK_BYTES;
    while has_distinct_lines(dialect) && start.saturating_sub(back) > head_end {
        let offset = start - back;
        let guess = |line: LineStart| -> SelectResult<Option<Rows>> {
            let mut part = reader.for_part(from_within(source, offset)?);
            match part.skip_to_next_row(line).and_then(|()| part.skip_rows_before(back)) {
                Ok(()) => Ok(Some(part)),
                Err(FileError::Row(..) | FileError::RowTooLong(..)) => Ok(None),
                Err(error) => Err(error.into()),
            }
        };
        let after_quotes = match dialect.quote {
            Some(_) => guess(LineStart::InQuotes)?.map(|part| part.consumed()),
            None => None,
        };
        match (guess(LineStart::Row)?, after_quotes) {
            (Some(part), other) if other.is_none_or(|it| it == part.consumed()) => {
                *reader = part;
                return Ok(offset);
            }
            (None, Some(len)) => {
                *reader = reader.for_part(from_within(source, offset + len)?);
                return Ok(offset + len);
            }
            _ => back = back.saturating_mul(LOOK_BACK_GROWTH),
        }
    }
    *reader = reader.for_part(from_within(source, head_end)?);
    reader.skip_rows_before(start - head_end)?;
    Ok(head_end)
}

/// Whether a search from any byte finds a true end of a line. With the delimiter `^^`, it may not in `^^^`.
fn has_distinct_lines(dialect: &CsvDialect) -> bool {
    let mark = dialect.row.as_deref().unwrap_or("\r\n").as_bytes();
    let overlaps_itself = (1..mark.len()).any(|len| mark.ends_with(&mark[..len]));
    let has_quote = mark.iter().any(|byte| Some(*byte) == dialect.quote || *byte == dialect.escape);
    !overlaps_itself && !has_quote
}
