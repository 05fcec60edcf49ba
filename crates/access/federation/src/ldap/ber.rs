//! The subset of ASN.1's Basic Encoding Rules that LDAP uses (RFC 4511, section 5.1): tags of one byte, and definite lengths.

pub(super) const BOOLEAN: u8 = 0x01;
pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTETS: u8 = 0x04;
pub(super) const ENUMERATED: u8 = 0x0a;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;

/// Encodes one element.
pub(super) fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    if content.len() < 0x80 {
        return [&[tag, content.len() as u8], content].concat();
    }
    let len = content.len().to_be_bytes();
    let digits = &len[content.len().leading_zeros() as usize / 8..];
    [&[tag, 0x80 | digits.len() as u8], digits, content].concat()
}

/// The count of length bytes that follow this first one; `None` for an indefinite length and for one beyond 32 bits.
pub(super) fn further_length_bytes(first: u8) -> Option<usize> {
    match first {
        ..=0x7f => Some(0),
        0x81..=0x84 => Some(usize::from(first & 0x7f)),
        _ => None,
    }
}

/// The length that a first byte and its further bytes give.
pub(super) fn length(first: u8, further: &[u8]) -> usize {
    if further.is_empty() { first.into() } else { number(further) }
}

/// The value of big-endian bytes; it saturates.
pub(super) fn number(bytes: &[u8]) -> usize {
    bytes.iter().fold(0, |sum: usize, byte| sum.saturating_mul(256) | usize::from(*byte))
}

/// Reads elements one after another.
pub(super) struct ElementReader<'a>(pub(super) &'a [u8]);

impl<'a> ElementReader<'a> {
    /// The tag and the content of the next element; `None` at the end and for a malformed one.
    pub(super) fn any(&mut self) -> Option<(u8, &'a [u8])> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        let (further, rest) = rest.split_at_checked(further_length_bytes(first)?)?;
        let (content, rest) = rest.split_at_checked(length(first, further))?;
        self.0 = rest;
        Some((tag, content))
    }

    /// The content of the next element, which must have this tag.
    pub(super) fn take(&mut self, tag: u8) -> Option<&'a [u8]> {
        self.any().filter(|(found, _)| *found == tag).map(|(_, content)| content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn elements_round_trip_and_a_truncated_one_is_refused(len in 0usize..70_000, cut: usize) {
            let content = vec![7; len];
            let encoded = element(OCTETS, &content);
            assert_eq!(ElementReader(&encoded).take(OCTETS), Some(&content[..]));
            assert_eq!(ElementReader(&encoded[..cut % encoded.len()]).any(), None);
        }
    }
}
