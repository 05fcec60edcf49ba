//! A read returns one version that was written, whole: never bytes of two, nor others.

use crate::content::Content;

/// Checks the `bytes` at `at` of what should be `content`.
pub(crate) fn check(key: &str, content: Content, at: u64, bytes: &[u8]) -> Result<(), String> {
    let end = at + bytes.len() as u64;
    if end <= content.0 && content.bytes(at, end) == bytes {
        return Ok(());
    }
    Err(format!("{key} is {content:?}, and its bytes from {at} to {end} are not"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mixture_is_noticed() {
        let (one, two) = (Content(9_001), Content(9_002));
        let bytes = one.bytes(0, one.0);
        assert!(check("key", one, 0, &bytes).is_ok());
        assert!(check("key", one, 77, &bytes[77..1077]).is_ok());
        assert!(check("key", one, 76, &bytes[77..1077]).is_err());
        let mixed = [&bytes[..5000], &two.bytes(5000, one.0)[..]].concat();
        assert!(check("key", one, 0, &mixed).is_err());
    }
}
