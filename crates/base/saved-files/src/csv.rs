//! CSV. The crate `csv` accepts every input, so a quote that is never closed would swallow the following rows in silence.
//!
//! By default, a row ends with LF, CRLF or CR. Blank lines are skipped. Quoted fields may hold line breaks.

use std::io::Read;

use memchr::{memchr, memchr2, memmem};

use crate::{FileError, Input};

/// The separators of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CsvDialect {
    /// Between fields.
    pub field: char,
    /// Between rows; `None` for line breaks of any system. LF includes a CR before it.
    pub row: Option<String>,
    /// Around fields; `None` turns quoting off.
    pub quote: Option<u8>,
    /// Before a quote within a quoted field.
    pub escape: u8,
    /// At the start of a row that is skipped.
    pub comment: Option<u8>,
    /// Whether `,,,` is a row. Spreadsheets save their unused rows that way.
    pub keeps_empty_rows: bool,
    /// The longest row.
    pub row_max_bytes: usize,
}

impl Default for CsvDialect {
    fn default() -> Self {
        Self {
            field: ',',
            row: None,
            quote: Some(b'"'),
            escape: b'"',
            comment: None,
            keeps_empty_rows: false,
            row_max_bytes: 1 << 20,
        }
    }
}

/// The two places at which a line can begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineStart {
    /// At the start of a row.
    Row,
    /// Within a quoted field.
    InQuotes,
}

/// Reads one row at a time.
pub struct CsvReader<R> {
    input: Input<R>,
    parser: RowParser,
    text: String,
    number: u64,
    began_at: u64,
}

struct RowParser {
    dialect: CsvDialect,
    separator: Vec<u8>,
    /// The fields of the row without their quotes, and the place of each.
    bytes: Vec<u8>,
    fields: Vec<(usize, usize)>,
    has_quotes: bool,
}

enum ParseStop {
    NeedsMore,
    Fault(&'static str),
}

impl<R: Read> CsvReader<R> {
    /// Reads from the start of a row.
    pub fn new(input: Input<R>, dialect: CsvDialect) -> Self {
        let separator = dialect.field.to_string().into_bytes();
        let parser = RowParser {
            dialect,
            separator,
            bytes: Vec::new(),
            fields: Vec::new(),
            has_quotes: false,
        };
        Self { input, parser, text: String::new(), number: 0, began_at: 0 }
    }

    /// A reader for a later part of the same file. It keeps a separator that the first row has named.
    pub fn for_part(&self, input: Input<R>) -> Self {
        let mut reader = Self::new(input, self.parser.dialect.clone());
        reader.parser.separator.clone_from(&self.parser.separator);
        reader.number = self.number;
        reader
    }

    /// Goes from any byte to the start of a row, assuming that the next line begins at `next_line`.
    ///
    /// # Errors
    /// [`FileError`], also when the text contradicts the assumption.
    pub fn skip_to_next_row(&mut self, next_line: LineStart) -> Result<(), FileError> {
        self.take(|parser, data, is_last| Ok(parser.line_end(data, is_last)?.1))?;
        if next_line == LineStart::InQuotes {
            self.take(|parser, data, is_last| parser.parse(data, is_last, next_line))?;
        }
        Ok(())
    }

    /// Skips the rows that begin before this offset in the input.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn skip_rows_before(&mut self, offset: u64) -> Result<(), FileError> {
        while self.consumed() < offset && self.parse_row()? {}
        Ok(())
    }

    /// Goes to the next row that has content; `false` at the end.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn advance(&mut self) -> Result<bool, FileError> {
        loop {
            if !self.parse_row()? {
                return Ok(false);
            }
            let RowParser { bytes, fields, dialect, .. } = &self.parser;
            if (fields.len() < 2 || !dialect.keeps_empty_rows) && self.is_blank() {
                continue;
            }
            let text = std::str::from_utf8(bytes).map_err(|_| {
                FileError::Encoding(format!(
                    "row {} is not UTF-8; save the file as UTF-8",
                    self.number
                ))
            })?;
            text.clone_into(&mut self.text);
            // Excel's hint at the separator.
            let may_be_hint = self.number == 1 && !self.parser.has_quotes;
            match text.strip_prefix("sep=").filter(|rest| may_be_hint && rest.len() == 1) {
                Some(separator) => self.parser.separator = separator.into(),
                None => return Ok(true),
            }
        }
    }

    /// Whether the row has only separators and white space.
    pub fn is_blank(&self) -> bool {
        let RowParser { bytes, fields, has_quotes, .. } = &self.parser;
        !has_quotes && fields.iter().all(|&(start, end)| bytes[start..end].trim_ascii().is_empty())
    }

    /// The number of the row, from 1. Skipped rows count.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The offset of the row in the input.
    pub fn began_at(&self) -> u64 {
        self.began_at
    }

    /// The bytes of the input up to the row's end.
    pub fn consumed(&self) -> u64 {
        self.input.consumed()
    }

    /// A field of the row.
    pub fn field(&self, index: usize) -> Option<&str> {
        self.parser.fields.get(index).and_then(|&(start, end)| self.text.get(start..end))
    }

    /// All fields of the row.
    pub fn fields(&self) -> impl ExactSizeIterator<Item = &str> {
        (0..self.parser.fields.len()).map(|index| self.field(index).unwrap_or_default())
    }

    /// If the row is one field with another usual separator in it: that separator.
    pub fn likely_separator(&self) -> Option<char> {
        let only = self.field(0).filter(|_| self.fields().len() == 1)?;
        [';', '\t', '|', ','].into_iter().find(|separator| only.contains(*separator))
    }

    /// Parses the next row, even a blank one or a comment; `false` at the end.
    fn parse_row(&mut self) -> Result<bool, FileError> {
        if self.input.unread().is_empty() && !self.input.is_at_end() {
            self.input.fill()?;
        }
        if self.input.unread().is_empty() {
            return Ok(false);
        }
        self.number += 1;
        self.began_at = self.input.consumed();
        self.take(|parser, data, is_last| parser.parse(data, is_last, LineStart::Row))?;
        Ok(true)
    }

    /// Consumes what `parse` has used, and gives it more input while it needs that.
    fn take(
        &mut self,
        parse: impl Fn(&mut RowParser, &[u8], bool) -> Result<usize, ParseStop>,
    ) -> Result<(), FileError> {
        let most = self.parser.dialect.row_max_bytes;
        loop {
            match parse(&mut self.parser, self.input.unread(), self.input.is_at_end()) {
                Ok(len) if len <= most + 2 => {
                    self.input.consume(len);
                    return Ok(());
                }
                Err(ParseStop::Fault(fault)) => return Err(FileError::Row(self.number, fault)),
                Err(ParseStop::NeedsMore) if self.input.unread().len() <= most + 2 => {
                    self.input.fill()?
                }
                Ok(_) | Err(ParseStop::NeedsMore) => {
                    return Err(FileError::RowTooLong(self.number, most));
                }
            }
        }
    }
}

impl RowParser {
    /// The end of the first line of `data`, and the start of the next.
    fn line_end(&self, data: &[u8], is_last: bool) -> Result<(usize, usize), ParseStop> {
        let found = match self.dialect.row.as_deref() {
            Some("\n") => memchr(b'\n', data)
                .map(|at| (at - usize::from(data[..at].ends_with(b"\r")), at + 1)),
            Some(mark) => memmem::find(data, mark.as_bytes()).map(|at| (at, at + mark.len())),
            None => memchr2(b'\n', b'\r', data).and_then(|at| match (data[at], data.get(at + 1)) {
                (b'\r', None) if !is_last => None,
                (b'\r', Some(b'\n')) => Some((at, at + 2)),
                _ => Some((at, at + 1)),
            }),
        };
        found.or(is_last.then_some((data.len(), data.len()))).ok_or(ParseStop::NeedsMore)
    }

    fn find_separator(&self, data: &[u8]) -> Option<usize> {
        match self.separator[..] {
            // Most fields are too short for a vector search to pay.
            [byte] => data.iter().position(|it| *it == byte),
            _ => memmem::find(data, &self.separator),
        }
    }

    /// Parses the first row of `data`, and gives its length.
    fn parse(&mut self, data: &[u8], is_last: bool, line: LineStart) -> Result<usize, ParseStop> {
        let (mut end, mut next) = self.line_end(data, is_last)?;
        self.bytes.clear();
        self.fields.clear();
        self.has_quotes = false;
        let is_continued = line == LineStart::InQuotes;
        if !is_continued && data.first().copied() == self.dialect.comment {
            return Ok(next);
        }
        let quote = self.dialect.quote;
        self.has_quotes =
            is_continued || quote.is_some_and(|quote| memchr(quote, &data[..end]).is_some());
        if !self.has_quotes {
            self.bytes.extend_from_slice(&data[..end]);
        }
        let mut at = 0;
        loop {
            let start = self.bytes.len();
            let is_open = is_continued && at == 0;
            let is_quoted = is_open || (at < end && Some(data[at]) == quote);
            if is_quoted && let Some(quote) = quote {
                at += usize::from(!is_open);
                at += self.unquote(&data[at..], quote, is_last)?;
                if at > end {
                    let (line, after) = self.line_end(&data[at..], is_last)?;
                    (end, next) = (at + line, at + after);
                }
            }
            let separator = self.find_separator(&data[at..end]);
            let rest = &data[at..separator.map_or(end, |len| at + len)];
            match (self.has_quotes, is_quoted) {
                (false, _) => self.fields.push((at, at + rest.len())),
                (true, true) if !rest.trim_ascii().is_empty() => {
                    return Err(ParseStop::Fault(
                        "has text after a closing quote: a quote is missing or not doubled, or the file has another separator",
                    ));
                }
                (true, _) => {
                    self.bytes.extend_from_slice(if is_quoted { &[] } else { rest });
                    self.fields.push((start, self.bytes.len()));
                    // Keeps a broken character from joining with the next field.
                    self.bytes.push(b',');
                }
            }
            match separator {
                Some(len) => at += len + self.separator.len(),
                None => return Ok(next),
            }
        }
    }

    /// Copies the content of a field from behind its opening quote, and gives its length with the closing one.
    fn unquote(&mut self, data: &[u8], quote: u8, is_last: bool) -> Result<usize, ParseStop> {
        let escape = self.dialect.escape;
        let mut at = 0;
        loop {
            let Some(len) = memchr2(quote, escape, &data[at..]) else {
                return Err(match is_last {
                    true => ParseStop::Fault("has a quote that is never closed"),
                    false => ParseStop::NeedsMore,
                });
            };
            self.bytes.extend_from_slice(&data[at..at + len]);
            let mark = data[at + len];
            at += len + 1;
            match data.get(at) {
                None if !is_last => return Err(ParseStop::NeedsMore),
                Some(&next) if next == quote || (mark == escape && next == escape) => {
                    self.bytes.push(next);
                    at += 1;
                }
                _ if mark == quote => return Ok(at),
                _ => self.bytes.push(mark),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives one byte at a time, so that every boundary of the buffer occurs.
    struct Trickle<'a>(&'a [u8]);

    impl Read for Trickle<'_> {
        fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
            self.0.read(&mut out[..1])
        }
    }

    fn rows_of(source: impl Read, dialect: &CsvDialect) -> Result<String, FileError> {
        let (mut reader, mut rows) =
            (CsvReader::new(Input::new(source)?, dialect.clone()), Vec::new());
        while reader.advance()? {
            rows.push(reader.fields().collect::<Vec<_>>().join("|"));
        }
        Ok(rows.join("/"))
    }

    fn read(file: &[u8], dialect: &CsvDialect) -> String {
        let [whole, pieces] = [rows_of(file, dialect), rows_of(Trickle(file), dialect)]
            .map(|rows| rows.unwrap_or_else(|error| error.to_string()));
        assert_eq!(whole, pieces);
        whole
    }

    #[test]
    fn files_as_people_save_them_read_as_the_clean_one() {
        for file in [
            "a,b\n1,2\n",
            "\u{feff}a,b\r\n1,2",
            "a,b\r1,2\r",
            "\n\"a\",\"b\" \r\n\r\n,\n  \n1,\"2\"",
            "sep=;\r\na;b\r\n1;2\r\n;\r\n",
        ] {
            assert_eq!(read(file.as_bytes(), &CsvDialect::default()), "a|b/1|2", "{file:?}");
        }
        let quoted = b"\"x,\r\ny\",\"say \"\"hi\"\"\",5\" nail,\n\"\"\n";
        assert_eq!(read(quoted, &CsvDialect::default()), "x,\r\ny|say \"hi\"|5\" nail|/");
    }

    #[test]
    fn other_separators_work() {
        let (row, comment) = (Some("^^".to_owned()), Some(b'#'));
        let dialect = CsvDialect {
            field: '§',
            row,
            quote: Some(b'\''),
            escape: b'\\',
            comment,
            ..Default::default()
        };
        assert_eq!(read(r"#it's^^a§'b\'^^\\\x'^^c§".as_bytes(), &dialect), r"a|b'^^\\x/c|");
    }

    #[test]
    fn options_turn_marks_into_content() {
        let only_lf = CsvDialect { row: Some("\n".to_owned()), ..CsvDialect::default() };
        assert_eq!(read(b"a\rb,c\r\n\"d\r\"\r\n", &only_lf), "a\rb|c/d\r");
        let unquoted = CsvDialect { quote: None, ..CsvDialect::default() };
        assert_eq!(read(b"\"a,b\"\n\"c", &unquoted), "\"a|b\"/\"c");
        let with_empty = CsvDialect { keeps_empty_rows: true, ..CsvDialect::default() };
        assert_eq!(read(b"a,b\n\n,\n", &with_empty), "a|b/|");
    }

    #[test]
    fn a_fault_names_its_row_and_cause() {
        let dialect = CsvDialect { row_max_bytes: 20, ..CsvDialect::default() };
        for (file, message) in [
            (&b"a\n\n\"b\nc\n"[..], "row 3 has a quote that is never closed"),
            (b"1,\"a\n2,\"b\n", "row 1 has text after a closing quote"),
            (b"a\nK\xf6ln\n", "row 2 is not UTF-8"),
            (b"\"\xc3\",\xa4\n", "row 1 is not UTF-8"),
            (b"\xff\xfea\0", "the file is UTF-16"),
            (b"a\n012345678901234567890123456789\n", "row 2 is longer than 20 bytes"),
        ] {
            assert!(read(file, &dialect).starts_with(message), "{}", read(file, &dialect));
        }
    }
}
