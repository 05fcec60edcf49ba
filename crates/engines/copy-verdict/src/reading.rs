//! Judges a copy by reading it. A read that fails is an error, which only its caller can interpret.

use blobs::digest::{ChecksumValue, Hasher, composite};
use bytes::Bytes;
use futures::TryStreamExt as _;
use futures::stream::BoxStream;

use crate::verdict::{CopyEvidence, CopyVerdict};

/// What is known of some bytes.
#[derive(Clone, Debug, Default)]
pub struct BodyDigests {
    /// Their number.
    pub len: u64,
    /// Their MD5.
    pub md5: Option<[u8; 16]>,
    /// Another digest of them.
    pub checksum: Option<ChecksumValue>,
}

fn verdict_of(is_same: bool) -> CopyVerdict {
    CopyVerdict::fresh(if is_same { CopyEvidence::BytesRead } else { CopyEvidence::OtherContent })
}

/// Reads all of `copy`, and compares it with `expected`.
///
/// # Errors
/// That of the stream.
pub async fn read_whole<E>(
    mut copy: BoxStream<'_, Result<Bytes, E>>,
    expected: &BodyDigests,
) -> Result<CopyVerdict, E> {
    let algorithm = expected.checksum.as_ref().map(ChecksumValue::algorithm);
    let mut hasher = Hasher::new(expected.md5.is_some(), algorithm);
    let mut len = 0;
    while let Some(bytes) = copy.try_next().await? {
        len += bytes.len() as u64;
        if len > expected.len {
            return Ok(verdict_of(false));
        }
        hasher.update(bytes).await;
    }
    let found = hasher.finish().await;
    let has_digests = found.md5 == expected.md5 && found.checksum == expected.checksum;
    Ok(verdict_of(len == expected.len && has_digests))
}

/// Reads a copy whose digest is one of its parts' digests.
pub struct PartsReading {
    len: u64,
    expected_len: u64,
    expected: ChecksumValue,
    parts: Vec<ChecksumValue>,
}

impl PartsReading {
    /// For a copy of `len` bytes. `expected` is a composite checksum, or the MD5 in an ETag.
    pub fn new(len: u64, expected: ChecksumValue) -> Self {
        Self { len: 0, expected_len: len, expected, parts: Vec::new() }
    }

    /// Reads all of the next part.
    ///
    /// # Errors
    /// That of the stream.
    pub async fn read<E>(&mut self, mut part: BoxStream<'_, Result<Bytes, E>>) -> Result<(), E> {
        let mut hasher = Hasher::new(false, Some(self.expected.algorithm()));
        while self.len <= self.expected_len
            && let Some(bytes) = part.try_next().await?
        {
            self.len += bytes.len() as u64;
            hasher.update(bytes).await;
        }
        self.parts.extend(hasher.finish().await.checksum);
        Ok(())
    }

    /// The verdict after the last part.
    pub fn verdict(self) -> CopyVerdict {
        let algorithm = self.expected.algorithm();
        let has_digest = composite(algorithm, &self.parts) == Some(self.expected);
        verdict_of(self.len == self.expected_len && has_digest)
    }
}

/// Reads `copy` and the `original` together, up to their first difference.
///
/// # Errors
/// That of either stream.
pub async fn compare_bytes<E>(
    mut original: BoxStream<'_, Result<Bytes, E>>,
    mut copy: BoxStream<'_, Result<Bytes, E>>,
) -> Result<CopyVerdict, E> {
    let mut expected = Bytes::new();
    while let Some(mut found) = copy.try_next().await? {
        while !found.is_empty() {
            if expected.is_empty() {
                let Some(next) = original.try_next().await? else { return Ok(verdict_of(false)) };
                expected = next;
            }
            let common = found.len().min(expected.len());
            if found.split_to(common) != expected.split_to(common) {
                return Ok(verdict_of(false));
            }
        }
    }
    while expected.is_empty() {
        let Some(next) = original.try_next().await? else { return Ok(verdict_of(true)) };
        expected = next;
    }
    Ok(verdict_of(false))
}

#[cfg(test)]
mod tests {
    use blobs::digest::ChecksumAlgorithm;
    use futures::{StreamExt as _, stream};

    use super::*;

    #[tokio::test]
    async fn the_digest_of_parts_covers_their_bytes_and_their_bounds() {
        let md5 = |bytes: &[u8]| ChecksumValue::of(blobs::digest::ChecksumAlgorithm::Md5, bytes);
        let etag = md5(&[md5(b"ab").as_bytes(), md5(b"c").as_bytes()].concat());
        for (parts, is_same) in [(["ab", "c"], true), (["ab", "x"], false), (["a", "bc"], false)] {
            let mut reading = PartsReading::new(3, etag.clone());
            for part in parts {
                let bytes = futures::stream::iter([Ok::<_, ()>(Bytes::from(part))]);
                reading.read(Box::pin(bytes)).await.unwrap();
            }
            assert_eq!(reading.verdict().is_readable(), is_same, "{parts:?}");
        }
    }

    fn body(pieces: &'static [&'static str]) -> BoxStream<'static, Result<Bytes, ()>> {
        stream::iter(pieces).map(|piece| Ok(Bytes::from_static(piece.as_bytes()))).boxed()
    }

    #[tokio::test]
    async fn only_all_of_the_right_bytes_are_readable() {
        let checksum = Some(ChecksumValue::of(ChecksumAlgorithm::Crc32, b"abcd"));
        let digests = BodyDigests { len: 4, md5: None, checksum };
        for (copy, is_readable) in [
            (&["a", "", "bcd"][..], true),
            (&["abc"], false),
            (&["ab"], false),
            (&["abcd", "e"], false),
            (&["abXd"], false),
        ] {
            let compared = compare_bytes(body(&["ab", "cd", ""]), body(copy)).await.unwrap();
            assert_eq!(compared.is_readable(), is_readable, "{copy:?}");
            assert_eq!(read_whole(body(copy), &digests).await.unwrap(), compared);
        }
    }
}
