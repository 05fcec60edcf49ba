//! Splits a file into its JSON values, whether or not line breaks separate them.

use std::io::{self, BufRead, Read as _};

use serde::Deserialize as _;
use serde_json::value::RawValue;

use crate::transfer::FilePosition;

/// An item of 400 KB may take several times that as JSON.
const ROW_MAX_BYTES: u64 = 4 << 20;

/// One value of a file.
pub(crate) struct JsonRow {
    /// The line in which it begins.
    pub(crate) number: u64,
    /// The position behind it.
    pub(crate) end: FilePosition,
    pub(crate) value: Box<RawValue>,
}

pub(crate) struct JsonRows<R> {
    source: R,
    position: FilePosition,
}

impl<R: BufRead> JsonRows<R> {
    pub(crate) fn new(source: R) -> Self {
        Self { source, position: FilePosition::default() }
    }

    /// The next value; `None` at the end. An error is the text for the user.
    pub(crate) fn next_row(&mut self) -> Result<Option<JsonRow>, String> {
        if !self.skip_space().map_err(|error| error.to_string())? {
            return Ok(None);
        }
        let number = self.position.rows + 1;
        // The parser reads no byte behind the end of an object.
        let mut bounded = self.source.by_ref().take(ROW_MAX_BYTES);
        let parsed =
            Box::<RawValue>::deserialize(&mut serde_json::Deserializer::from_reader(&mut bounded));
        let value = parsed.map_err(|error| match bounded.limit() {
            0 => format!("row {number} is longer than {ROW_MAX_BYTES} bytes"),
            _ => format!("row {number}: it cannot be read as JSON: {error}"),
        })?;
        self.position.pass_lines_of(value.get().as_bytes());
        self.position.values += 1;
        // Only the space behind a value tells whether it completes its line.
        let rows = self.position.rows;
        let has_more = self.skip_space().map_err(|error| error.to_string())?;
        let shares_line = has_more && self.position.rows == rows;
        let end =
            if shares_line { self.position } else { FilePosition { rows: rows + 1, values: 0 } };
        Ok(Some(JsonRow { number, end, value }))
    }

    /// Gives whether a value follows.
    fn skip_space(&mut self) -> io::Result<bool> {
        loop {
            let unread = self.source.fill_buf()?;
            let space = unread.len() - unread.trim_ascii_start().len();
            if space == 0 {
                return Ok(!unread.is_empty());
            }
            self.position.pass_lines_of(&unread[..space]);
            self.source.consume(space);
        }
    }
}

impl FilePosition {
    fn pass_lines_of(&mut self, text: &[u8]) {
        let breaks = text.iter().filter(|byte| **byte == b'\n').count() as u64;
        if breaks > 0 {
            *self = Self { rows: self.rows + breaks, values: 0 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(file: &str) -> Result<Vec<String>, String> {
        let mut rows = JsonRows::new(io::BufReader::with_capacity(3, file.as_bytes()));
        let mut all = Vec::new();
        while let Some(JsonRow { number, value, .. }) = rows.next_row()? {
            all.push(format!("{number} {value}"));
        }
        Ok(all)
    }

    #[test]
    fn values_in_lines_of_their_own_have_the_numbers_of_these_lines() {
        assert_eq!(read("\n{}\r\n \n{\n}\n{}\n\n").unwrap(), ["2 {}", "4 {\n}", "6 {}"]);
        assert!(read(" \n").unwrap().is_empty());
    }

    #[test]
    fn values_need_no_separator() {
        assert_eq!(read("{\"}{\":1}{} {}\n{}").unwrap(), ["1 {\"}{\":1}", "1 {}", "1 {}", "2 {}"]);
    }

    #[test]
    fn a_line_counts_as_read_only_with_its_last_value() {
        let mut rows = JsonRows::new(&b"{} \n\n{}{} {}\n{}{\n}{}"[..]);
        let ends = std::iter::from_fn(|| rows.next_row().unwrap()).map(|row| row.end);
        let ends = Vec::from_iter(ends.map(|end| [end.rows, end.values]));
        assert_eq!(ends, [[1, 0], [2, 1], [2, 2], [3, 0], [3, 1], [4, 1], [5, 0]]);
    }

    #[test]
    fn a_cut_or_overlong_value_is_refused_by_its_row() {
        for file in ["{}\n{\"a\":", "\n{},{}"] {
            assert!(read(file).unwrap_err().starts_with("row 2:"), "{file}");
        }
        let long = format!("{{\"{}\":1}}", "a".repeat(ROW_MAX_BYTES as usize));
        assert_eq!(read(&long).unwrap_err(), "row 1 is longer than 4194304 bytes");
    }
}
