//! The bytes of one object, as a download or a preview.
//!
//! A stored file is a stranger's, and it comes from the console's own origin. So its stored media type never reaches the browser: a
//! download has none, and a preview has one from a list without HTML. A sandbox stops the scripts of an SVG file that is opened alone.

use front::{OutgoingBody, ReplyBody};
use http::{HeaderValue, Method, Response, StatusCode, header};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use serde::Serialize;

use super::{NamedObject, header_text, names};
use crate::problem::Problem;
use crate::reply::Outcome;
use crate::visit::Visit;

const SANDBOX: &str = "sandbox; default-src 'none'; style-src 'unsafe-inline'; img-src data:; \
    frame-ancestors 'none'";
/// Browsers show no PDF in a sandbox. Their viewers have an origin of their own.
const PDF_POLICY: &str =
    "default-src 'none'; object-src 'self'; style-src 'unsafe-inline'; frame-ancestors 'self'";
const PDF: &str = "application/pdf";
/// The characters from 0x80 on that differ from Latin-1.
const WINDOWS_1252: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";
const TEXT_PREVIEW_BYTES: u64 = 64 << 10;

/// The media types that have a preview, with their extensions.
const MEDIA: &[(&str, &[&str])] = &[
    ("image/avif", &["avif"]),
    ("image/bmp", &["bmp"]),
    ("image/gif", &["gif"]),
    ("image/jpeg", &["jpg", "jpeg"]),
    ("image/png", &["png"]),
    ("image/svg+xml", &["svg"]),
    ("image/webp", &["webp"]),
    ("video/mp4", &["mp4", "m4v"]),
    ("video/quicktime", &["mov"]),
    ("video/webm", &["webm"]),
    ("audio/flac", &["flac"]),
    ("audio/mp4", &["m4a"]),
    ("audio/mpeg", &["mp3"]),
    ("audio/ogg", &["ogg", "opus"]),
    ("audio/wav", &["wav"]),
    (PDF, &["pdf"]),
];

/// The beginning of a text file.
#[derive(Serialize)]
pub(super) struct TextPreview {
    text: String,
    /// Zero if the text is the whole file.
    shown_bytes: u64,
}

/// Goes by the stored type, or else by the extension, because many clients store no type.
pub(super) fn media_type(key: &str, reply: &http::HeaderMap) -> Option<&'static str> {
    let stored = header_text(reply, header::CONTENT_TYPE).unwrap_or_default();
    let stored = stored.split(';').next().unwrap_or_default().trim();
    let extension = key.rsplit_once('.').unwrap_or_default().1.to_ascii_lowercase();
    let by_type = MEDIA.iter().find(|(name, _)| name.eq_ignore_ascii_case(stored));
    let found = by_type.or_else(|| MEDIA.iter().find(|(_, own)| own.contains(&&*extension)));
    found.filter(|_| !reply.contains_key(header::CONTENT_ENCODING)).map(|(name, _)| *name)
}

pub(super) async fn download(visit: &Visit) -> Outcome {
    let object = NamedObject::of(visit)?;
    let reply = Box::pin(fetch(visit, &object)).await?;
    pass_on(reply, "application/octet-stream", "attachment", object.key)
}

pub(super) async fn preview(visit: &Visit) -> Outcome {
    let object = NamedObject::of(visit)?;
    let reply = Box::pin(fetch(visit, &object)).await?;
    let media_type = media_type(object.key, reply.headers())
        .ok_or_else(|| Problem::invalid("This kind of file has no preview. Download it."))?;
    pass_on(reply, media_type, "inline", object.key)
}

/// `None` if the object does not look like text.
pub(super) async fn text(
    object: &NamedObject<'_>,
    size: u64,
) -> Result<Option<TextPreview>, Problem> {
    let range = format!("bytes=0-{}", TEXT_PREVIEW_BYTES - 1);
    let bytes = object.call(Method::GET)?.header("range", &range).bytes().await?;
    let shown_bytes = if size > TEXT_PREVIEW_BYTES { TEXT_PREVIEW_BYTES } else { 0 };
    Ok(decode(&bytes).map(|text| TextPreview { text, shown_bytes }))
}

/// Reads UTF-8, UTF-16 with its mark, and else Windows-1252. The bytes may end within a character.
fn decode(bytes: &[u8]) -> Option<String> {
    let wide = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&rest.as_chunks().0.iter().copied().map(unit).collect::<Vec<_>>())
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => String::from_utf8_lossy(rest).into_owned(),
        _ if str::from_utf8(bytes).is_err_and(|error| error.error_len().is_some()) => {
            let own = |byte: u8| WINDOWS_1252.chars().nth(usize::from(byte.checked_sub(0x80)?));
            bytes.iter().map(|&byte| own(byte).unwrap_or(byte.into())).collect()
        }
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    let is_odd = |c: &char| c.is_control() && !c.is_whitespace() && *c != '\x1b';
    let is_text = text.chars().filter(is_odd).count() * 20 <= text.chars().count();
    (is_text && !text.contains('\0')).then_some(text)
}

/// S3 knows no `If-Range`. Without it, a resumed download could join the halves of two objects.
async fn fetch(visit: &Visit, object: &NamedObject<'_>) -> Result<Response<OutgoingBody>, Problem> {
    let asked = |name| header_text(&visit.head.headers, name);
    let call = || object.call(visit.head.method.clone());
    if let Some(range) = asked("range") {
        let ranged = call()?.header("range", range);
        match ranged.header("if-match", asked("if-range").unwrap_or("*")).send().await {
            Err(problem) if problem.status == StatusCode::PRECONDITION_FAILED => {}
            reply => return reply,
        }
    }
    call()?.send().await
}

fn pass_on(
    reply: Response<OutgoingBody>,
    media_type: &'static str,
    disposition: &str,
    key: &str,
) -> Outcome {
    let (head, body) = reply.into_parts();
    let length = body.size_hint().lower();
    let body = ReplyBody::stream(body.into_data_stream(), length);
    let mut response = file_reply(body, media_type, disposition, names::split_name(key).1)?;
    *response.status_mut() = head.status;
    for name in [header::CONTENT_LENGTH, header::CONTENT_RANGE, header::ACCEPT_RANGES, header::ETAG]
    {
        if let Some(value) = head.headers.get(&name) {
            response.headers_mut().insert(name, value.clone());
        }
    }
    Ok(response.into())
}

pub(super) fn file_reply(
    body: ReplyBody,
    media_type: &'static str,
    disposition: &str,
    name: &str,
) -> Result<Response<ReplyBody>, Problem> {
    let policy = if media_type == PDF { PDF_POLICY } else { SANDBOX };
    Response::builder()
        .header(header::CONTENT_TYPE, HeaderValue::from_static(media_type))
        .header(header::CONTENT_DISPOSITION, names::disposition(disposition, name))
        .header(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy))
        .body(body)
        .map_err(Problem::internal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_as_people_save_it() {
        for (bytes, text) in [
            (&b"\xef\xbb\xbfa\r\n"[..], Some("a\r\n")),
            (b"\xff\xfea\0\xe9\0", Some("aé")),
            (b"\xfe\xff\0a\0", Some("a")),
            (b"Gr\xf6\xdfe \x80 \x9f\xa0", Some("Größe € Ÿ\u{a0}")),
            (b"\xc3\xa9\xc3", Some("é\u{fffd}")),
            (b"a long text with a \0", None),
            (b"\x1f\x8b\x08\xf3ab", None),
        ] {
            assert_eq!(decode(bytes).as_deref(), text);
        }
    }

    #[test]
    fn html_has_no_media_type() {
        for (key, stored, found) in [
            ("a.html", "text/html", None),
            ("a.PNG", "text/html", Some("image/png")),
            ("a.png", "Image/JPEG; q=1", Some("image/jpeg")),
            ("png", "binary/octet-stream", None),
        ] {
            let headers = [(header::CONTENT_TYPE, HeaderValue::from_static(stored))];
            assert_eq!(media_type(key, &headers.into_iter().collect()), found, "{key}");
        }
    }
}
