//! Reads the values of user metadata, which servers return raw or encoded.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use types::percent;

/// The text of a header that may be in the encoded words of RFC 2047.
pub fn metadata_text(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value);
    let decoded: Option<String> = text.split(' ').map(decode_word).collect();
    decoded.unwrap_or_else(|| text.trim().to_owned())
}

fn decode_word(word: &str) -> Option<String> {
    let (charset, rest) = word.strip_prefix("=?")?.strip_suffix("?=")?.split_once('?')?;
    let (form, data) = rest.split_once('?').filter(|_| charset.eq_ignore_ascii_case("utf-8"))?;
    if form.eq_ignore_ascii_case("b") {
        return String::from_utf8(BASE64_STANDARD.decode(data).ok()?).ok();
    }
    percent::decode(&data.replace('%', "%25").replace('=', "%").replace('_', " "))
}
