//! Hexadecimal digits, in which signatures and hashes travel.

/// The 64 lower-case digits of a SHA-256 hash or of a signature.
pub(super) type Digits = [u8; 64];

/// Encodes the first 32 bytes without allocating.
pub(super) fn digits(bytes: &[u8]) -> Digits {
    let mut digits = [b'0'; 64];
    for (pair, byte) in digits.as_chunks_mut().0.iter_mut().zip(bytes) {
        *pair = pair_of(*byte);
    }
    digits
}

/// The two lower-case digits of a byte.
pub(super) fn pair_of(byte: u8) -> [u8; 2] {
    [byte >> 4, byte & 15].map(|value| b"0123456789abcdef"[usize::from(value)])
}

/// Encodes in lower case.
pub fn encode(bytes: &[u8]) -> String {
    bytes.iter().flat_map(|byte| pair_of(*byte)).map(char::from).collect()
}

/// The byte that two digits of either case stand for.
pub fn decode_pair(high: u8, low: u8) -> Option<u8> {
    let value = |digit: u8| char::from(digit).to_digit(16);
    u8::try_from(value(high)? << 4 | value(low)?).ok()
}

/// Decodes exactly 64 digits of either case.
pub fn decode_32(text: &str) -> Option<[u8; 32]> {
    let digits: &Digits = text.as_bytes().try_into().ok()?;
    let mut bytes = [0; 32];
    for (byte, [high, low]) in bytes.iter_mut().zip(digits.as_chunks::<2>().0) {
        *byte = decode_pair(*high, *low)?;
    }
    Some(bytes)
}
