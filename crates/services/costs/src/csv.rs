//! Writes CSV in which a spreadsheet runs no cell as a formula (<https://owasp.org/www-community/attacks/CSV_Injection>).

/// A CSV document in memory, quoted as in RFC 4180. Lines end with a line feed.
pub struct CsvWriter(csv::Writer<Vec<u8>>);

impl CsvWriter {
    /// Begins with the names of the columns.
    pub fn new(header: impl IntoIterator<Item: AsRef<str>>) -> Self {
        let mut writer = Self(csv::WriterBuilder::new().flexible(true).from_writer(Vec::new()));
        writer.row(header);
        writer
    }

    /// Adds a line. A cell that begins like a formula, or with an apostrophe, gets an apostrophe before it.
    pub fn row(&mut self, cells: impl IntoIterator<Item: AsRef<str>>) {
        let cells = cells.into_iter().map(|cell| as_text(cell.as_ref()));
        self.0.write_record(cells).expect("a write to memory succeeds");
    }

    /// The bytes so far, without the few KiB in the buffer.
    pub(crate) fn written_bytes(&self) -> usize {
        self.0.get_ref().len()
    }

    /// The document.
    pub fn finish(self) -> String {
        let bytes = self.0.into_inner().expect("a write to memory succeeds");
        String::from_utf8(bytes).expect("all cells are text")
    }
}

fn as_text(cell: &str) -> String {
    let is_formula = cell.trim_start().starts_with(['=', '+', '-', '@']);
    if is_formula || cell.starts_with(['\t', '\r', '\n', '\'']) {
        format!("'{cell}")
    } else {
        cell.to_owned()
    }
}
