//! The document of SelectObjectContent.

use select::{CsvDialect, CsvHeader, InputFormat, OutputFormat, SelectRequest};
use xml::Element;

use crate::error::{ApiError, ApiResult, Code};
use crate::ops::strict_document::{fields, text};

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::with(Code::InvalidRequestParameter, message.into())
}

/// The upper-case word of an optional field.
fn word(field: Option<&Element>) -> String {
    field.map(|field| field.text.trim().to_ascii_uppercase()).unwrap_or_default()
}

/// The request for an object of `size` bytes, and whether the client wants reports of progress.
pub(super) fn read(root: &Element, size: u64, now_ms: u64) -> ApiResult<(SelectRequest, bool)> {
    let names = [
        "Expression",
        "ExpressionType",
        "InputSerialization",
        "OutputSerialization",
        "RequestProgress",
        "ScanRange",
    ];
    let [Some(expression), kind, Some(input), Some(output), progress, range] = fields(root, names)?
    else {
        return Err(invalid(
            "Expression, InputSerialization and OutputSerialization are required.",
        ));
    };
    if word(kind) != "SQL" {
        return Err(Code::InvalidExpressionType.into());
    }
    let [compression, forms @ ..] = fields(input, ["CompressionType", "CSV", "JSON", "Parquet"])?;
    let is_compressed = match word(compression).as_str() {
        "" | "NONE" => false,
        "GZIP" | "BZIP2" | "ZSTD" if forms[2].is_none() => true,
        _ => return Err(Code::InvalidCompressionFormat.into()),
    };
    let input = match forms {
        [Some(csv), None, None] => csv_input(csv)?,
        [None, Some(json), None] => match word(fields(json, ["Type"])?[0]).as_str() {
            "LINES" => InputFormat::JsonLines,
            "DOCUMENT" | "" => InputFormat::JsonDocument,
            _ => return Err(invalid("The Type of JSON is LINES or DOCUMENT.")),
        },
        [None, None, Some(parquet)] => fields(parquet, []).map(|_| InputFormat::Parquet)?,
        _ => return Err(invalid("InputSerialization has one of CSV, JSON and Parquet.")),
    };
    let range = range.map(|range| scan_range(range, size)).transpose()?.flatten();
    if range.is_some() && (is_compressed || matches!(input, InputFormat::JsonDocument)) {
        return Err(invalid("ScanRange needs Parquet, or CSV or JSON lines without compression."));
    }
    let wants_progress = match progress {
        Some(progress) => word(fields(progress, ["Enabled"])?[0]) == "TRUE",
        None => false,
    };
    Ok((
        SelectRequest {
            expression: expression.text.clone(),
            input,
            output: output_format(output)?,
            range,
            now_ms,
        },
        wants_progress,
    ))
}

/// Both ends count. An end alone asks for that many last bytes.
fn scan_range(range: &Element, size: u64) -> ApiResult<Option<std::ops::Range<u64>>> {
    let number = |field| {
        text(Some(field))?.parse::<u64>().map_err(|_| invalid("The ends of ScanRange are offsets."))
    };
    let [start, end] = fields(range, ["Start", "End"])?
        .map(|field| field.filter(|it| !it.text.trim().is_empty()).map(number));
    Ok(match (start.transpose()?, end.transpose()?) {
        (None, None) => None,
        (None, Some(last)) => Some(size.saturating_sub(last)..size),
        (Some(start), Some(end)) if end < start => {
            return Err(invalid("ScanRange ends before its start."));
        }
        (Some(start), end) => Some(start..end.map_or(size, |end| end.saturating_add(1))),
    })
}

fn csv_input(csv: &Element) -> ApiResult<InputFormat> {
    let names = [
        "FileHeaderInfo",
        "Comments",
        "AllowQuotedRecordDelimiter",
        "FieldDelimiter",
        "RecordDelimiter",
        "QuoteCharacter",
        "QuoteEscapeCharacter",
    ];
    // AllowQuotedRecordDelimiter is a hint at speed: the reader always takes quoted line breaks.
    let [header, comments, _, field, row, quote, escape] = fields(csv, names)?;
    let header = match word(header).as_str() {
        "" | "NONE" => CsvHeader::None,
        "IGNORE" => CsvHeader::Ignore,
        "USE" => CsvHeader::Use,
        _ => return Err(invalid("FileHeaderInfo is NONE, IGNORE or USE.")),
    };
    let mut dialect = dialect([field, row, quote, escape])?;
    // As on MinIO, LF and CRLF each accept the other.
    if dialect.row.as_deref() == Some("\r\n") {
        dialect.row = Some("\n".to_owned());
    }
    // An absent mark has its default, and an empty one is turned off.
    if quote.is_some() {
        dialect.quote = ascii(quote)?;
    }
    dialect.comment = match comments {
        Some(_) => ascii(comments)?,
        // A row may begin with its separator or its quote.
        None if dialect.field == '#' || dialect.quote == Some(b'#') => None,
        None => Some(b'#'),
    };
    dialect.keeps_empty_rows = true;
    Ok(InputFormat::Csv(dialect, header))
}

fn output_format(output: &Element) -> ApiResult<OutputFormat> {
    match fields(output, ["CSV", "JSON"])? {
        [Some(csv), None] => {
            let names = [
                "QuoteFields",
                "FieldDelimiter",
                "RecordDelimiter",
                "QuoteCharacter",
                "QuoteEscapeCharacter",
            ];
            let [quotes, marks @ ..] = fields(csv, names)?;
            match word(quotes).as_str() {
                quotes @ ("" | "ASNEEDED" | "ALWAYS") => {
                    Ok(OutputFormat::Csv(dialect(marks)?, quotes == "ALWAYS"))
                }
                _ => Err(invalid("QuoteFields is ASNEEDED or ALWAYS.")),
            }
        }
        [None, Some(json)] => Ok(OutputFormat::Json(
            mark(fields(json, ["RecordDelimiter"])?[0], 2)?.unwrap_or_else(|| "\n".to_owned()),
        )),
        _ => Err(invalid("OutputSerialization has CSV or JSON.")),
    }
}

fn dialect([field, row, quote, escape]: [Option<&Element>; 4]) -> ApiResult<CsvDialect> {
    let usual = CsvDialect::default();
    let quote = ascii(quote)?.or(usual.quote);
    let field = mark(field, 1)?.and_then(|it| it.chars().next()).unwrap_or(usual.field);
    Ok(CsvDialect {
        field,
        row: mark(row, 2)?,
        quote,
        escape: ascii(escape)?.or(quote).unwrap_or(usual.escape),
        ..usual
    })
}

/// The text of a delimiter; `None` if it is absent or empty.
fn mark(field: Option<&Element>, most: usize) -> ApiResult<Option<String>> {
    match field.filter(|field| !field.text.is_empty()) {
        Some(field) if field.text.chars().count() > most => Err(invalid(format!(
            "{} has at most {most} character(s); send a tab or a line break as itself.",
            field.name
        ))),
        field => Ok(field.map(|field| field.text.clone())),
    }
}

fn ascii(field: Option<&Element>) -> ApiResult<Option<u8>> {
    match mark(field, 1)?.as_ref().map(String::as_bytes) {
        None => Ok(None),
        Some([byte]) => Ok(Some(*byte)),
        Some(_) => {
            Err(invalid("A quote, its escape and the mark of comments are ASCII characters."))
        }
    }
}
