//! xxh3-64 of bytes that come in pieces.

use std::hash::Hasher as _;

use twox_hash::xxhash3_64::{DEFAULT_SECRET_LENGTH, RawHasher, SecretBuffer};

/// A hash in the making.
pub(super) struct Xxh3(RawHasher<[u8; DEFAULT_SECRET_LENGTH]>);

impl Xxh3 {
    /// Of nothing, seeded.
    #[allow(clippy::expect_used, reason = "the room is exactly as long as the library says")]
    pub(super) fn new(seed: u64) -> Self {
        let room = SecretBuffer::with_seed(seed, [0; DEFAULT_SECRET_LENGTH]);
        Self(RawHasher::new(room.expect("room for a secret")))
    }

    /// Adds bytes.
    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
    }

    /// The hash of all that was added.
    pub(super) fn value(&self) -> u64 {
        self.0.finish()
    }
}

#[cfg(test)]
mod tests {
    use twox_hash::XxHash3_64;

    use super::*;

    #[test]
    fn pieces_have_the_hash_of_the_whole() {
        let bytes: Vec<u8> = (0..3000_u32).map(|n| (n * n) as u8).collect();
        for seed in [0, 7, u64::MAX] {
            for cut in [0, 1, 200, 256, 1500] {
                let mut hash = Xxh3::new(seed);
                hash.add(&bytes[..cut]);
                hash.add(&bytes[cut..]);
                assert_eq!(hash.value(), XxHash3_64::oneshot_with_seed(seed, &bytes));
            }
        }
    }
}
