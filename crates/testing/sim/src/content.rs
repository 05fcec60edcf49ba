//! Bodies that can be told apart by their length, and each of whose pieces says where it is from.

use bytes::Bytes;
use futures::stream;
use objects::BodyStream;

/// A body, by its length in bytes. No two writes have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Content(pub u64);

/// The byte at `at` depends on the length, and on where it is.
fn word(len: u64, number: u64) -> [u8; 8] {
    ((len << 32) ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes()
}

impl Content {
    /// The bytes from `from` on, up to `end`.
    pub(crate) fn slice(self, from: u64, end: u64) -> Bytes {
        let mut bytes = Vec::with_capacity((end - from) as usize + 16);
        for number in from / 8..end.div_ceil(8) {
            bytes.extend_from_slice(&word(self.0, number));
        }
        let skip = (from % 8) as usize;
        Bytes::from(bytes).slice(skip..skip + (end - from) as usize)
    }

    /// As a client sends it: in one piece, or in two.
    pub(crate) fn stream(self) -> BodyStream {
        let all = self.slice(0, self.0);
        let half = all.len() / 2;
        Box::pin(stream::iter([Ok(all.slice(..half)), Ok(all.slice(half..))]))
    }
}
