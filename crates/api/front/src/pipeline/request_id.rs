//! Request ids.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use http::HeaderValue;
use runtime::Entropy;

/// The id of a request in its reply, its log lines and its trace: 16 hexadecimal digits. It is no secret.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RequestId([u8; 16]);

impl RequestId {
    fn new(number: u64) -> Self {
        Self(std::array::from_fn(|at| match (number >> (60 - 4 * at)) as u8 & 0xF {
            digit @ 0..=9 => b'0' + digit,
            digit => b'A' + digit - 10,
        }))
    }

    /// The number that the digits spell.
    pub(super) fn number(self) -> u64 {
        let value = |digit: u8| if digit < b'A' { digit - b'0' } else { digit - b'A' + 10 };
        self.0.iter().fold(0, |number, digit| number << 4 | u64::from(value(*digit)))
    }

    /// The digits.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }

    pub(super) fn to_header(self) -> HeaderValue {
        HeaderValue::from_bytes(&self.0).unwrap_or(HeaderValue::from_static(""))
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Steps from a random start by a random odd stride: no id repeats within 2^64 requests, and none costs a call for entropy.
pub(super) struct RequestIds {
    next: AtomicU64,
    stride: u64,
}

impl RequestIds {
    pub(super) fn new(entropy: &dyn Entropy) -> Self {
        Self { next: AtomicU64::new(entropy.nonzero_u64()), stride: entropy.nonzero_u64() | 1 }
    }

    pub(super) fn next(&self) -> RequestId {
        RequestId::new(self.next.fetch_add(self.stride, Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_have_sixteen_digits() {
        assert_eq!(RequestId::new(0x0123_4567_89AB_CDEF).as_str(), "0123456789ABCDEF");
        assert_eq!(RequestId::new(0xF123_4567_89AB_CDE0).number(), 0xF123_4567_89AB_CDE0);
    }
}
