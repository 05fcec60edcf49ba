//! Builds the canonical request of Version 4, the text whose hash a client signs.

use std::borrow::Cow;
use std::cmp::Ordering;

use aws_lc_rs::digest::{Digest, SHA256, digest};
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use types::percent;

use super::{Query, Service};

/// Holds the canonical request of most requests without growing.
const USUAL_BYTES: usize = 1024;
const ACCEPT_ENCODING: &str = "accept-encoding";
/// The beginnings of the headers whose values a refusal repeats.
const SHOWN_HEADERS: [&str; 8] =
    ["accept", "amz-sdk-", "content-", "expect", "host", "if-", "range", "x-amz-"];
const SHOWN_MAX_CHARS: usize = 8192;

/// The parts of a request that a signature covers.
pub(super) struct CanonicalRequest<'a> {
    pub(super) service: Service,
    pub(super) head: &'a Parts,
    pub(super) query: &'a Query,
    /// For a presigned URL, the headers that it carries as parameters. AWS's SDK 2 for JavaScript signs them both as parameters and as
    /// headers, and the holder of the URL need not repeat them.
    pub(super) url_headers: Option<&'a HeaderMap>,
    /// Unique lower-case names, joined by `;`.
    pub(super) signed_headers: &'a str,
    /// The SHA-256 of the body in hexadecimal, or the keyword that replaces it.
    pub(super) payload: &'a [u8],
}

/// A departure of a client or a proxy from the specification. No variant changes what the request reads or writes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Variant {
    /// The client signs the path as it sends it, with reserved characters unescaped.
    raw_path: bool,
    /// The client does not sort the values of a repeated parameter.
    unsorted_values: bool,
    /// The client has signed this `Accept-Encoding`, which a proxy has replaced or removed.
    accept_encoding: Option<&'static str>,
    blanks: FoldedBlanks,
}

/// The characters of a header's value that a client of S3 folds into one space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FoldedBlanks {
    /// All whitespace, as boto3 and MinIO's clients do.
    #[default]
    Unicode,
    /// Spaces and tabs, as release 0.3 does.
    Ascii,
    /// Only spaces, as AWS's SDKs for Go and Rust do.
    Spaces,
}

impl FoldedBlanks {
    fn contains(self, letter: char) -> bool {
        match self {
            Self::Unicode => letter.is_whitespace(),
            Self::Ascii => letter.is_ascii_whitespace(),
            Self::Spaces => letter == ' ',
        }
    }
}

impl CanonicalRequest<'_> {
    /// The specified form, then the variants that can differ from it for this request.
    pub(super) fn variants(&self) -> impl Iterator<Item = Variant> {
        let all = [None, Some("identity"), Some("gzip")].into_iter().flat_map(|accept_encoding| {
            [(false, false), (true, false), (false, true), (true, true)].map(
                |(raw_path, unsorted_values)| Variant {
                    raw_path,
                    unsorted_values,
                    accept_encoding,
                    blanks: FoldedBlanks::Unicode,
                },
            )
        });
        let possible = all.filter(|variant| {
            let is_s3 = self.service == Service::S3;
            let has_odd_path = || is_s3 && !self.head.uri.path().bytes().all(is_plain_in_path);
            let has_unsorted_values = || is_s3 && self.parameters(true) != self.parameters(false);
            let signs_encoding = || self.signed_names().any(|name| name == ACCEPT_ENCODING);
            (variant.accept_encoding.is_none() || signs_encoding())
                && (!variant.raw_path || has_odd_path())
                && (!variant.unsorted_values || has_unsorted_values())
        });
        let foldings = [FoldedBlanks::Unicode, FoldedBlanks::Ascii, FoldedBlanks::Spaces];
        possible
            .flat_map(move |variant| foldings.map(|blanks| Variant { blanks, ..variant }))
            .filter(|variant| variant.blanks == FoldedBlanks::Unicode || self.has_odd_blanks())
    }

    /// Whether a header of S3 may have whitespace other than spaces.
    fn has_odd_blanks(&self) -> bool {
        let in_url = self.url_headers.into_iter().flat_map(HeaderMap::values);
        let mut bytes = self.head.headers.values().chain(in_url).flat_map(HeaderValue::as_bytes);
        self.service == Service::S3 && bytes.any(|byte| *byte == b'\t' || !byte.is_ascii())
    }

    /// The SHA-256 of the canonical request; `None` when a signed header is missing.
    pub(super) fn hash(&self, variant: Variant) -> Option<Digest> {
        self.text(variant, |_| true).map(|text| digest(&SHA256, &text))
    }

    /// The first signed header that has not arrived, unless a variant stands in for it.
    pub(super) fn absent_header(&self) -> Option<&str> {
        let variant = Variant { accept_encoding: Some(""), ..Variant::default() };
        self.signed_names().find(|name| self.write_values(&mut Vec::new(), name, variant).is_none())
    }

    /// The text for a client to compare with its own. A stranger can ask for it, so it hides each header that may hold
    /// a secret, such as one that a proxy has added.
    pub(super) fn for_client(&self) -> Option<String> {
        let is_shown = |name: &str| {
            SHOWN_HEADERS.iter().any(|start| name.starts_with(start))
                && !name.ends_with("-token")
                && !name.ends_with("-key")
        };
        let text = self.text(Variant::default(), is_shown)?;
        Some(String::from_utf8_lossy(&text).chars().take(SHOWN_MAX_CHARS).collect())
    }

    fn signed_names(&self) -> impl Iterator<Item = &str> {
        self.signed_headers.split(';')
    }

    fn text(&self, variant: Variant, is_shown: impl Fn(&str) -> bool) -> Option<Vec<u8>> {
        let mut text = Vec::with_capacity(USUAL_BYTES);
        text.extend_from_slice(self.head.method.as_str().as_bytes());
        text.push(b'\n');
        self.write_path(&mut text, variant);
        text.push(b'\n');
        for (at, (name, value)) in self.parameters(variant.unsorted_values).into_iter().enumerate()
        {
            text.extend((at > 0).then_some(b'&'));
            escape(&mut text, name.bytes(), is_unreserved);
            text.push(b'=');
            escape(&mut text, value.bytes(), is_unreserved);
        }
        text.push(b'\n');
        for name in self.signed_names() {
            text.extend_from_slice(name.as_bytes());
            text.push(b':');
            match is_shown(name) {
                true => self.write_values(&mut text, name, variant)?,
                false => text.extend_from_slice(b"(hidden)"),
            }
            text.push(b'\n');
        }
        for part in [b"\n", self.signed_headers.as_bytes(), b"\n", self.payload] {
            text.extend_from_slice(part);
        }
        Some(text)
    }

    /// S3 escapes the decoded path and keeps every segment, because `a/../b` is a key. The other services resolve dot segments and escape
    /// the path as it was sent, so a second time.
    fn write_path(&self, text: &mut Vec<u8>, variant: Variant) {
        let path = self.head.uri.path();
        if self.service != Service::S3 {
            escape(text, normalized(path).bytes(), is_plain_in_path);
        } else if variant.raw_path {
            text.extend_from_slice(path.as_bytes());
        } else {
            escape(text, percent::decode_leniently(path), is_plain_in_path);
        }
    }

    /// The signed parameters in the order of their escaped forms.
    fn parameters(&self, unsorted_values: bool) -> Vec<(&str, &str)> {
        let is_signature = |name| self.url_headers.is_some() && name == "X-Amz-Signature";
        let mut pairs: Vec<_> =
            self.query.iter().filter(|(name, _)| !is_signature(*name)).collect();
        pairs.sort_by(|one, other| match escaped_order(one.0, other.0) {
            Ordering::Equal if !unsorted_values => escaped_order(one.1, other.1),
            order => order,
        });
        pairs
    }

    fn write_values(&self, text: &mut Vec<u8>, name: &str, variant: Variant) -> Option<()> {
        let mut values = self.head.headers.get_all(name).iter();
        let first = values.next().or_else(|| self.url_headers?.get(name));
        match (name, first, variant.accept_encoding) {
            (ACCEPT_ENCODING, _, Some(signed)) => text.extend_from_slice(signed.as_bytes()),
            // A proxy answers this header itself, and HTTP defines only one value.
            ("expect", None, _) => text.extend_from_slice(b"100-continue"),
            _ => {
                self.write_value(text, first?, variant.blanks);
                for value in values {
                    text.push(b',');
                    self.write_value(text, value, variant.blanks);
                }
            }
        }
        Some(())
    }

    /// Trims a value and folds each run of blanks into one space. Clients of other services than S3 fold only spaces.
    fn write_value(&self, text: &mut Vec<u8>, value: &HeaderValue, blanks: FoldedBlanks) {
        let bytes = value.as_bytes();
        if bytes.iter().all(u8::is_ascii_graphic) {
            return text.extend_from_slice(bytes);
        }
        // Some clients, boto3 among them, sign a value in UTF-8 and send it in ISO-8859-1.
        let value: Cow<'_, str> = match std::str::from_utf8(bytes) {
            Ok(value) => value.into(),
            Err(_) => bytes.iter().copied().map(char::from).collect(),
        };
        let blanks = if self.service == Service::S3 { blanks } else { FoldedBlanks::Spaces };
        let words = value.split(|letter: char| blanks.contains(letter));
        for (at, word) in words.filter(|word| !word.is_empty()).enumerate() {
            text.extend((at > 0).then_some(b' '));
            text.extend_from_slice(word.as_bytes());
        }
    }
}

fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'~')
}

fn is_plain_in_path(byte: u8) -> bool {
    is_unreserved(byte) || byte == b'/'
}

/// Writes every byte that is not plain as `%XX`.
fn escape(text: &mut Vec<u8>, bytes: impl Iterator<Item = u8>, is_plain: impl Fn(u8) -> bool) {
    for byte in bytes {
        if is_plain(byte) {
            text.push(byte);
        } else {
            text.extend_from_slice(percent::escape(byte).as_bytes());
        }
    }
}

/// Compares two texts as if they were escaped: `%` sorts before every unreserved character.
fn escaped_order(one: &str, other: &str) -> Ordering {
    let key = |byte| (is_unreserved(byte), byte);
    one.bytes().map(key).cmp(other.bytes().map(key))
}

/// The path without empty and dot segments (RFC 3986, section 5.2.4).
fn normalized(path: &str) -> Cow<'_, str> {
    if path.starts_with('/') && !path.contains("/.") && !path.contains("//") {
        return path.into();
    }
    let mut kept = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(kept.pop()),
            _ => kept.push(segment),
        }
    }
    if matches!(path.rsplit('/').next(), Some("" | "." | "..")) {
        kept.push("");
    }
    format!("/{}", kept.join("/")).into()
}
