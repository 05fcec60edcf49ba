//! Bytes as hexadecimal digits: written in lower case, read in either case.

use std::fmt;

use data_encoding::{Encoding, HEXLOWER_PERMISSIVE};

static HEX: Encoding = HEXLOWER_PERMISSIVE;

/// Encodes each byte as two digits.
pub fn encode(bytes: &[u8]) -> String {
    HEX.encode(bytes)
}

/// Encodes into `digits` without allocating.
///
/// # Panics
/// `digits` is not twice as long as `bytes`.
pub fn encode_into<'a>(bytes: &[u8], digits: &'a mut [u8]) -> &'a str {
    HEX.encode_mut_str(bytes, digits)
}

/// Encodes into a formatter without allocating.
pub fn display(bytes: &[u8]) -> impl fmt::Display {
    HEX.encode_display(bytes)
}

/// Decodes an even number of digits; `None` for any other text.
pub fn decode(digits: &str) -> Option<Vec<u8>> {
    HEX.decode(digits.as_bytes()).ok()
}

/// Decodes exactly `2 * N` digits without allocating.
pub fn decode_array<const N: usize>(digits: impl AsRef<[u8]>) -> Option<[u8; N]> {
    let (digits, mut bytes) = (digits.as_ref(), [0; N]);
    (digits.len() == 2 * N && HEX.decode_mut(digits, &mut bytes).is_ok()).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_and_nothing_else() {
        let bytes = [0, 0x1f, 0xff];
        assert_eq!(encode(&bytes), "001fff");
        assert_eq!(encode_into(&bytes, &mut [0; 6]), "001fff");
        assert_eq!(display(&bytes).to_string(), "001fff");
        assert_eq!(decode("001fFf"), Some(bytes.to_vec()));
        assert_eq!(decode_array("001fFf"), Some(bytes));
        assert_eq!(decode_array::<2>("001fff"), None);
        for wrong in ["0", "+1", "0g", "é"] {
            assert_eq!((decode(wrong), decode_array::<1>(wrong)), (None, None), "{wrong}");
        }
    }
}
