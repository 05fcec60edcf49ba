//! Reads `multipart/form-data` (RFC 7578) as S3 takes it: a few text fields, then one file, then whatever else, which is ignored.
//!
//! The fields are held in memory. The file is streamed; its length is known only at its end.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes, BytesMut};
use futures::{StreamExt as _, stream};
use objects::{BodyError, BodyStream, ESTIMATE_ERROR_MAX_BYTES};

use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;

/// AWS's limit on the names and values of the fields before the file.
const FIELDS_MAX_BYTES: usize = 20 * 1024;
/// The limit on all bytes before the file, with boundaries and the headers of parts.
const HEAD_MAX_BYTES: usize = 64 * 1024;
/// RFC 2046's limit.
const BOUNDARY_MAX_BYTES: usize = 70;
/// The bytes that usually follow the last delimiter.
const USUAL_END: &[u8] = b"--\r\n";
const FILENAME: &str = "${filename}";

/// The fields of a form by their names in lower case. The values of a repeated name are joined by commas.
pub(crate) type FormFields = BTreeMap<String, String>;

/// A form's body, from which the bytes before `buffer` have been read.
pub(crate) struct FormReader {
    body: BodyStream,
    buffer: BytesMut,
    /// The bytes of the body that are not yet in `buffer`.
    unread_bytes: u64,
    /// CRLF, two hyphens and the boundary.
    delimiter: Bytes,
    head_budget_bytes: usize,
}

impl FormReader {
    /// For a body of `len` bytes with this `Content-Type`.
    pub(crate) fn new(content_type: &str, body: BodyStream, len: u64) -> ApiResult<Self> {
        let is_usable = |text: &String| (1..=BOUNDARY_MAX_BYTES).contains(&text.len());
        let boundary =
            parameter(content_type, "boundary").filter(is_usable).ok_or(Code::MalformedPost)?;
        Ok(Self {
            body: Box::pin(body.fuse()),
            // The first delimiter needs no line before it.
            buffer: BytesMut::from("\r\n"),
            unread_bytes: len,
            delimiter: format!("\r\n--{boundary}").into(),
            head_budget_bytes: HEAD_MAX_BYTES,
        })
    }

    /// Reads up to the first byte of the file, and gives the fields with `${filename}` replaced.
    pub(crate) async fn read_fields(&mut self) -> ApiResult<FormFields> {
        let (mut fields, mut size, delimiter) = (FormFields::new(), 0, self.delimiter.clone());
        self.read_until(&delimiter).await?;
        loop {
            self.fill(2).await?;
            if self.buffer.starts_with(b"--") {
                let message = "POST requires exactly one file upload per request.";
                return Err(ApiError::argument("file", "0", message));
            }
            let (name, filename) = disposition(&self.read_until(b"\r\n\r\n").await?)?;
            if name == "file" {
                return with_filename(fields, size, &filename);
            }
            let value = self.read_until(&delimiter).await?;
            let value = std::str::from_utf8(&value).map_err(|_| Code::MalformedPost)?;
            size += name.len() + value.len() + 1;
            check_size(size)?;
            match fields.get_mut(&name) {
                Some(_) if name == "key" => {
                    return Err(ApiError::argument(
                        "key",
                        "",
                        "POST only supports one key parameter.",
                    ));
                }
                Some(earlier) => earlier.extend([",", value]),
                None => drop(fields.insert(name, value.to_owned())),
            }
        }
    }

    /// The file's length if the form ends as usual: with the file, the last delimiter and a line break.
    pub(crate) fn estimated_len(&self) -> u64 {
        let end_bytes = self.delimiter.len() + USUAL_END.len();
        (self.unread_bytes + self.buffer.len() as u64).saturating_sub(end_bytes as u64)
    }

    /// The file. Its stream ends without an error only after the whole form has arrived.
    pub(crate) fn into_file(self) -> BodyStream {
        Box::pin(stream::try_unfold(Some(self), |reader| async move {
            let Some(mut reader) = reader else { return Ok(None) };
            let (piece, is_last) = reader.next_piece().await?;
            Ok(Some((piece, (!is_last).then_some(reader))))
        }))
    }

    /// Some bytes of the file, and whether they are its last.
    async fn next_piece(&mut self) -> Result<(Bytes, bool), BodyError> {
        loop {
            if let Some(at) = find(&self.buffer, &self.delimiter) {
                let piece = self.buffer.split_to(at).freeze();
                return self.read_end().await.map(|()| (piece, true));
            }
            // The last bytes may begin a delimiter.
            let certain = self.buffer.len().saturating_sub(self.delimiter.len() - 1);
            if certain > 0 {
                return Ok((self.buffer.split_to(certain).freeze(), false));
            }
            if !self.receive().await? {
                return Err(mapping::refused_body(Code::MalformedPost));
            }
        }
    }

    /// Reads from the file's delimiter to the end of the body, which must have the last delimiter.
    async fn read_end(&mut self) -> Result<(), BodyError> {
        if self.unread_bytes + self.buffer.len() as u64 > ESTIMATE_ERROR_MAX_BYTES {
            return Err(mapping::refused_body(Code::MalformedPost));
        }
        while self.receive().await? {}
        let last = [&self.delimiter[..], b"--"].concat();
        let next = self.buffer.get(self.delimiter.len()..).unwrap_or_default();
        let is_delimiter = next.starts_with(b"--") || next.starts_with(b"\r\n");
        if is_delimiter && find(&self.buffer, &last).is_some() {
            Ok(())
        } else {
            Err(mapping::refused_body(Code::MalformedPost))
        }
    }

    /// Appends the body's next piece to the buffer; `false` at its end.
    async fn receive(&mut self) -> Result<bool, BodyError> {
        let Some(piece) = self.body.next().await.transpose()? else { return Ok(false) };
        self.unread_bytes = self.unread_bytes.saturating_sub(piece.len() as u64);
        self.buffer.extend_from_slice(&piece);
        Ok(true)
    }

    async fn fill(&mut self, len: usize) -> ApiResult<()> {
        while self.buffer.len() < len {
            if !self.receive().await.map_err(mapping::body)? {
                return Err(Code::MalformedPost.into());
            }
        }
        Ok(())
    }

    /// Gives the bytes before `end`, and skips `end`.
    async fn read_until(&mut self, end: &[u8]) -> ApiResult<BytesMut> {
        let mut from = 0;
        loop {
            let allowed = self.buffer.len().min(self.head_budget_bytes);
            if let Some(at) = find(&self.buffer[from..allowed], end) {
                let bytes = self.buffer.split_to(from + at);
                self.buffer.advance(end.len());
                self.head_budget_bytes -= bytes.len() + end.len();
                return Ok(bytes);
            }
            if allowed == self.head_budget_bytes {
                return Err(too_long());
            }
            from = allowed.saturating_sub(end.len());
            self.fill(allowed + 1).await?;
        }
    }
}

/// The first place of `needle`, which begins with a carriage return.
fn find(bytes: &[u8], needle: &[u8]) -> Option<usize> {
    bytes.windows(needle.len()).position(|window| window[0] == b'\r' && window == needle)
}

fn too_long() -> ApiError {
    ApiError::new(Code::MaxPostPreDataLengthExceeded)
        .detail("MaxPostPreDataLengthBytes", FIELDS_MAX_BYTES.to_string())
}

fn check_size(size: usize) -> ApiResult<()> {
    if size > FIELDS_MAX_BYTES { Err(too_long()) } else { Ok(()) }
}

/// The name in lower case and the file name, from the rest of a delimiter's line and the part's headers.
fn disposition(head: &[u8]) -> ApiResult<(String, String)> {
    let mut lines = std::str::from_utf8(head).map_err(|_| Code::MalformedPost)?.split("\r\n");
    let is_delimiter = lines.next().is_some_and(|rest| rest.trim().is_empty());
    let mut headers = lines.filter_map(|line| line.split_once(':'));
    let found = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-disposition"));
    let (_, value) = found.filter(|_| is_delimiter).ok_or(Code::MalformedPost)?;
    let name = parameter(value, "name").ok_or(Code::MalformedPost)?;
    Ok((name.to_ascii_lowercase(), parameter(value, "filename").unwrap_or_default()))
}

/// The parameter `wanted` of a header such as `form-data; name="a;b"`. In quotes only `\"` is an escape, because browsers send paths as they are.
fn parameter(header: &str, wanted: &str) -> Option<String> {
    let mut rest = header;
    loop {
        let (name, text) = rest.split_once(';')?.1.split_once('=')?;
        let text = text.trim_start();
        let value;
        (value, rest) = match text.strip_prefix('"') {
            Some(quoted) => {
                let is_end = |at: &usize| !quoted[..*at].ends_with('\\');
                quoted.split_at(quoted.match_indices('"').map(|(at, _)| at).find(is_end)?)
            }
            None => text.split_at(text.find([';', ' ']).unwrap_or(text.len())),
        };
        if name.trim().eq_ignore_ascii_case(wanted) {
            return Some(value.replace("\\\"", "\""));
        }
    }
}

/// Replaces `${filename}` by the last part of the file's path. The fields had `size` bytes, and stay within their limit.
fn with_filename(mut fields: FormFields, mut size: usize, path: &str) -> ApiResult<FormFields> {
    let name = path.rsplit(['/', '\\']).next().unwrap_or_default();
    for value in fields.values_mut() {
        size += value.matches(FILENAME).count() * name.len();
        check_size(size)?;
        *value = value.replace(FILENAME, name);
    }
    Ok(fields)
}

/// Reads a whole form whose bytes arrive in pieces of `piece_len`: its fields, the estimate of the file's length, and the file.
pub(crate) async fn read_whole(
    content_type: &str,
    form: &[u8],
    piece_len: usize,
) -> ApiResult<(FormFields, u64, Vec<u8>)> {
    let pieces: Vec<_> =
        form.chunks(piece_len).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
    let mut reader =
        FormReader::new(content_type, Box::pin(stream::iter(pieces)), form.len() as u64)?;
    let (fields, estimate) = (reader.read_fields().await?, reader.estimated_len());
    let (mut pieces, mut file) = (reader.into_file(), Vec::new());
    while let Some(piece) = pieces.next().await {
        file.extend_from_slice(&piece.map_err(mapping::body)?);
    }
    Ok((fields, estimate, file))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TYPE: &str = "multipart/form-data; charset=utf-8; Boundary=\"b;1\"";
    const FILE: &str = "x\r\n--b;\r\n\r\n--b;2\r";

    fn part(disposition: &str, value: &str) -> String {
        format!("--b;1\r\nContent-Disposition: form-data; {disposition}\r\n\r\n{value}\r\n")
    }

    async fn refusal(form: &str) -> Option<Code> {
        read_whole(TYPE, form.as_bytes(), 1000).await.err().map(|error| error.code())
    }

    #[tokio::test]
    async fn the_cut_of_the_body_and_its_end_change_neither_fields_nor_file() {
        let head = [
            part("name=\"Key\"", "in/${filename}"),
            part("name=a", ""),
            part("filename=\"x; name=file\"; name=\"A\"", "2\r\n3"),
            part("name=\"file\"; filename=\"C:\\a\\\"b\\\".txt\"", FILE),
        ];
        let submit = part("name=submit", "Go");
        for (end, error) in [
            ("--b;1--\r\n", 0),
            ("--b;1--", -2),
            (&format!("{submit}--b;1--\r\n"), submit.len() as i64),
        ] {
            let form = format!("preamble\r\n{}{end}", head.concat());
            for piece_len in 1..=form.len() {
                let (fields, estimate, file) =
                    read_whole(TYPE, form.as_bytes(), piece_len).await.expect("a form");
                let fields: Vec<_> =
                    fields.iter().map(|(name, value)| format!("{name}={value}")).collect();
                assert_eq!(fields, ["a=,2\r\n3", "key=in/a\"b\".txt"]);
                assert_eq!(
                    (estimate as i64, &file[..]),
                    (FILE.len() as i64 + error, FILE.as_bytes())
                );
            }
        }
    }

    #[tokio::test]
    async fn cut_and_oversized_forms_are_refused() {
        let (key, file) = (part("name=key", "k"), part("name=file", "data"));
        let form = format!("{key}{file}--b;1--");
        for len in 0..form.len() {
            assert_eq!(refusal(&form[..len]).await, Some(Code::MalformedPost), "{len}");
        }
        let long = part("name=a", &"a".repeat(FIELDS_MAX_BYTES));
        let growing = part("name=a", &FILENAME.repeat(300));
        let named = part(&format!("name=file; filename={}", "n".repeat(100)), "");
        for (form, code) in [
            (format!("{key}--b;1--\r\n"), Code::InvalidArgument),
            (format!("{key}{form}"), Code::InvalidArgument),
            (format!("{}{form}", part("filename=a", "")), Code::MalformedPost),
            (format!("{key}{file}{}--b;1--", long.repeat(4)), Code::MalformedPost),
            (format!("{long}{form}"), Code::MaxPostPreDataLengthExceeded),
            (
                format!("{}{form}", "\r\n".repeat(HEAD_MAX_BYTES)),
                Code::MaxPostPreDataLengthExceeded,
            ),
            (format!("{growing}{named}--b;1--"), Code::MaxPostPreDataLengthExceeded),
        ] {
            assert_eq!(refusal(&form).await, Some(code), "{form:.80}");
        }
    }
}
