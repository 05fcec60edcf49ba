//! Hexadecimal digits, in which signatures and hashes travel.

/// The 64 lower-case digits of a SHA-256 hash or of a signature.
pub(super) type Digits = [u8; 64];

/// Encodes exactly 32 bytes without allocating.
pub(super) fn digits(bytes: &[u8]) -> Digits {
    let mut digits = [0; 64];
    types::hex::encode_into(bytes, &mut digits);
    digits
}
