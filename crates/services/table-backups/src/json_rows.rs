//! Splits a file into its JSON values, whether or not line breaks separate them.

use std::io::{self, BufRead, Read as _};

use serde::Deserialize as _;
use serde_json::value::RawValue;

/// An item of 400 KB may take several times that as JSON.
const ROW_MAX_BYTES: u64 = 4 << 20;

/// One value of a file.
pub(crate) struct JsonRow {
    /// Its line, plus one for each value so far that followed another in its line. Imports resume by this number.
    pub(crate) number: u64,
    pub(crate) value: Box<RawValue>,
}

pub(crate) struct JsonRows<R> {
    source: R,
    /// The number of the row that is being read.
    number: u64,
}

impl<R: BufRead> JsonRows<R> {
    pub(crate) fn new(source: R) -> Self {
        Self { source, number: 0 }
    }

    /// The next value; `None` at the end. An error is the text for the user.
    pub(crate) fn next_row(&mut self) -> Result<Option<JsonRow>, String> {
        let Some(breaks) = self.skip_space().map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        let number = if self.number == 0 { breaks + 1 } else { self.number + breaks.max(1) };
        // The parser reads no byte behind the end of an object.
        let mut bounded = self.source.by_ref().take(ROW_MAX_BYTES);
        let parsed =
            Box::<RawValue>::deserialize(&mut serde_json::Deserializer::from_reader(&mut bounded));
        let value = parsed.map_err(|error| match bounded.limit() {
            0 => format!("row {number} is longer than {ROW_MAX_BYTES} bytes"),
            _ => format!("row {number}: it cannot be read as JSON: {error}"),
        })?;
        self.number = number + line_breaks(value.get().as_bytes());
        Ok(Some(JsonRow { number, value }))
    }

    /// Gives the number of line breaks before the next value; `None` if no value follows.
    fn skip_space(&mut self) -> io::Result<Option<u64>> {
        let mut breaks = 0;
        loop {
            let unread = self.source.fill_buf()?;
            let space = unread.len() - unread.trim_ascii_start().len();
            if space == 0 {
                return Ok((!unread.is_empty()).then_some(breaks));
            }
            breaks += line_breaks(&unread[..space]);
            self.source.consume(space);
        }
    }
}

fn line_breaks(text: &[u8]) -> u64 {
    text.iter().filter(|byte| **byte == b'\n').count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(file: &str) -> Result<Vec<String>, String> {
        let mut rows = JsonRows::new(io::BufReader::with_capacity(3, file.as_bytes()));
        let mut all = Vec::new();
        while let Some(JsonRow { number, value }) = rows.next_row()? {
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
        assert_eq!(read("{\"}{\":1}{} {}\n{}").unwrap(), ["1 {\"}{\":1}", "2 {}", "3 {}", "4 {}"]);
    }

    #[test]
    fn a_cut_or_overlong_value_is_refused_by_its_row() {
        for file in ["{}\n{\"a\":", "{},{}"] {
            assert!(read(file).unwrap_err().starts_with("row 2:"), "{file}");
        }
        let long = format!("{{\"{}\":1}}", "a".repeat(ROW_MAX_BYTES as usize));
        assert_eq!(read(&long).unwrap_err(), "row 1 is longer than 4194304 bytes");
    }
}
