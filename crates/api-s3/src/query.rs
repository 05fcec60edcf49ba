//! Percent-encoding in paths and listings. The query itself is decoded in `front`, where the signature covers the same decoding.

use front::signature::{InvalidQuery, hex};

use crate::error::{ApiError, Code};

pub(crate) use front::signature::Query;

impl From<InvalidQuery> for ApiError {
    fn from(_: InvalidQuery) -> Self {
        Code::InvalidUri.into()
    }
}

/// Decodes `%XX` strictly: `None` when an escape is broken or the result is not UTF-8.
pub(crate) fn decode_strict(text: &str) -> Option<String> {
    if !text.contains('%') {
        return Some(text.to_owned());
    }
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte == b'%' {
            out.push(hex::decode_pair(bytes.next()?, bytes.next()?)?);
        } else {
            out.push(byte);
        }
    }
    String::from_utf8(out).ok()
}

/// Encodes for `encoding-type=url`: unreserved characters and `/` stand for themselves.
pub(crate) fn encode_url(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 16);
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' | b'/' => {
                out.push(char::from(byte));
            }
            _ => {
                const HEX: &[u8; 16] = b"0123456789ABCDEF";
                out.push('%');
                for digit in [byte >> 4, byte & 15] {
                    out.push(char::from(HEX.get(usize::from(digit)).copied().unwrap_or(b'0')));
                }
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strict_decoding() {
        assert_eq!(decode_strict("a%2Fb+c").as_deref(), Some("a/b+c"));
        for bad in ["%", "%a", "%zz", "%ff"] {
            assert_eq!(decode_strict(bad), None, "{bad}");
        }
    }

    proptest::proptest! {
        #[test]
        fn encoding_round_trips(text in ".{0,60}") {
            let encoded = encode_url(&text);
            proptest::prop_assert_eq!(decode_strict(&encoded), Some(text.clone()));
            let query = Query::parse(Some(&format!("k={encoded}"))).expect("valid");
            proptest::prop_assert_eq!(query.get("k"), Some(text.as_str()));
        }
    }
}
