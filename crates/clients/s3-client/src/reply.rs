//! Reads the documents and the ETags of replies.

use http::HeaderMap;
use quick_xml::Reader;
use quick_xml::events::Event;
use serde::de::DeserializeOwned;

use crate::S3Error;

/// S3's limit on the parts of an object.
pub(crate) const PARTS_MAX: usize = 10_000;

/// The content of an ETag that has the form of a digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtagDigest {
    /// The MD5 of the bytes, or of the parts' MD5s.
    pub md5: [u8; 16],
    /// The number of parts; 0 for an object that was written whole.
    pub parts: usize,
}

/// Reads an ETag with or without quotes. `None` if it has another form.
pub fn parse_etag(etag: &str) -> Option<EtagDigest> {
    let etag = etag.trim_matches('"');
    let (digits, parts) = etag.split_once('-').unwrap_or((etag, "0"));
    let parts = parts.parse::<usize>().ok().filter(|parts| *parts <= PARTS_MAX)?;
    Some(EtagDigest { md5: types::hex::decode_array(digits)?, parts })
}

/// Whether S3 defines the ETag in this reply as a digest. Under SSE-KMS and SSE-C it only looks like one.
pub fn etag_is_digest(headers: &HeaderMap) -> bool {
    headers.get("x-amz-server-side-encryption").is_none_or(|it| it == "AES256")
        && !headers.contains_key("x-amz-server-side-encryption-customer-algorithm")
}

/// The name of a document's root. AWS may send any number of blanks before it.
pub fn root_element(body: &[u8]) -> Option<String> {
    let mut reader = Reader::from_reader(body);
    loop {
        match reader.read_event().ok()? {
            Event::Start(tag) | Event::Empty(tag) => {
                return Some(tag.local_name().as_ref().to_owned());
            }
            Event::Text(text) if text.trim_ascii().is_empty() => {}
            Event::Decl(_) | Event::Comment(_) | Event::PI(_) => {}
            _ => return None,
        }
    }
}

/// Reads a document with this root.
///
/// # Errors
/// [`S3Error::Malformed`], also if it is cut short.
pub fn parse_document<T: DeserializeOwned>(body: &[u8], root: &str) -> Result<T, S3Error> {
    if root_element(body).as_deref() == Some(root) {
        parse_xml(body)
    } else {
        Err(S3Error::Malformed)
    }
}

/// Reads an element of any name. A reply needs [`parse_document`], because another document may read as an empty one.
///
/// # Errors
/// [`S3Error::Malformed`].
pub fn parse_xml<T: DeserializeOwned>(body: &[u8]) -> Result<T, S3Error> {
    quick_xml::de::from_reader(body).map_err(|_| S3Error::Malformed)
}
