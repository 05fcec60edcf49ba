//! Percent-encoding in listings. `front` decodes paths and queries.

use front::signature::InvalidQuery;

use crate::error::{ApiError, Code};

pub(crate) use front::signature::Query;

impl From<InvalidQuery> for ApiError {
    fn from(_: InvalidQuery) -> Self {
        Code::InvalidUri.into()
    }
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

    proptest::proptest! {
        #[test]
        fn encoding_round_trips(text in ".{0,60}") {
            let encoded = encode_url(&text);
            proptest::prop_assert_eq!(front::percent_decode(&encoded), Some(text.clone()));
            let query = Query::parse(Some(&format!("k={encoded}"))).expect("valid");
            proptest::prop_assert_eq!(query.get("k"), Some(text.as_str()));
        }
    }
}
