//! Percent-encoding (RFC 3986). A set names the ASCII bytes to escape; all bytes above ASCII are escaped too.

pub use percent_encoding::{
    AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str as decode_leniently,
    percent_encode as encode_bytes, percent_encode_byte as escape, utf8_percent_encode as encode,
};

/// Escapes all but letters, digits and `-._~`.
pub const COMPONENT: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// As [`COMPONENT`], but keeps `/`.
pub const PATH: &AsciiSet = &COMPONENT.remove(b'/');

/// Decodes `%XX` strictly: `None` when an escape is broken or the result is not UTF-8.
pub fn decode(text: &str) -> Option<String> {
    if !text.contains('%') {
        return Some(text.to_owned());
    }
    let decoded = decode_leniently(text).decode_utf8().ok()?;
    // The library keeps a broken escape as it is, and shortens a valid one by two bytes.
    (decoded.len() + 2 * text.matches('%').count() == text.len()).then(|| decoded.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreserved_characters_stay() {
        assert_eq!(encode("aZ0-._~ /+*é", COMPONENT).to_string(), "aZ0-._~%20%2F%2B%2A%C3%A9");
        assert_eq!(encode("a/b%", PATH).to_string(), "a/b%25");
    }

    #[test]
    fn strict_decoding() {
        assert_eq!(decode("a%2Fb+c%2541%c3%a9").as_deref(), Some("a/b+c%41é"));
        for wrong in ["%", "%a", "%zz", "%ff", "%+1", "%%41", "%41%"] {
            assert_eq!(decode(wrong), None, "{wrong}");
        }
    }
}
