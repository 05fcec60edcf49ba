//! Keeps a client's text within its field of a record, and secrets out of it.

use types::percent;

/// The longest field, after escaping.
const FIELD_MAX_BYTES: usize = 4096;
/// A parameter whose name contains one of these carries a credential or a key.
const SECRET_NAMES: [&str; 6] =
    ["signature", "security-token", "access_token", "customer-key", "identitytoken", "password"];

/// A field without quotes; `-` when it is empty.
pub(super) fn bare(text: &[u8]) -> String {
    escaped(text, b" []")
}

/// A field in quotes.
pub(super) fn quoted(text: &[u8]) -> String {
    format!("\"{}\"", escaped(text, b""))
}

/// Percent-encodes quotes, backslashes, `more`, and all but printable ASCII.
fn escaped(text: &[u8], more: &[u8]) -> String {
    let mut out = String::with_capacity(text.len().min(FIELD_MAX_BYTES));
    for &byte in text {
        let needs_escape = matches!(byte, ..b' ' | 0x7f.. | b'"' | b'\\') || more.contains(&byte);
        if out.len() + if needs_escape { 3 } else { 1 } > FIELD_MAX_BYTES {
            break;
        }
        if needs_escape {
            out.push_str(percent::escape(byte));
        } else {
            out.push(char::from(byte));
        }
    }
    if out.is_empty() { "-".to_owned() } else { out }
}

/// The URL with `XXXX` for the values of secret parameters.
pub(super) fn without_secrets(url: &str) -> String {
    let Some((path, query)) = url.split_once('?') else { return url.to_owned() };
    let is_secret = |name: &str| {
        let name = percent::decode(name).unwrap_or_else(|| name.to_owned()).to_ascii_lowercase();
        SECRET_NAMES.iter().any(|secret| name.contains(secret))
    };
    let hide = |pair: &str| match pair.split_once('=') {
        Some((name, _)) if is_secret(name) => format!("{name}=XXXX"),
        _ => pair.to_owned(),
    };
    format!("{path}?{}", query.split('&').map(hide).collect::<Vec<_>>().join("&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_cannot_leave_its_field() {
        assert_eq!(quoted("a \"b\"\\\né".as_bytes()), "\"a %22b%22%5C%0A%C3%A9\"");
        assert_eq!([bare(b"[a b]"), bare(b""), quoted(b"")], ["%5Ba%20b%5D", "-", "\"-\""]);
        assert_eq!(bare(&[b'a'; 9000]).len(), FIELD_MAX_BYTES);
        assert_eq!(bare(&[0xff; 9000]), "%FF".repeat(FIELD_MAX_BYTES / 3));
    }

    #[test]
    fn a_bearer_token_in_the_query_is_hidden() {
        assert_eq!(without_secrets("/b/k?access_token=ID.secret"), "/b/k?access_token=XXXX");
    }

    #[test]
    fn signatures_tokens_and_keys_are_hidden_in_any_spelling() {
        let url = "/b/k?acl&X-Amz-%53ignature=1&Signature=2&x-amz-security-token=3&x-amz-server-side-encryption-customer-key=4&a=5";
        let hidden = url
            .replace("=1", "=XXXX")
            .replace("=2", "=XXXX")
            .replace("=3", "=XXXX")
            .replace("=4", "=XXXX");
        assert_eq!(without_secrets(url), hidden);
    }
}
