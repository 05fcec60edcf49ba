//! Decodes request bodies that have `Content-Encoding: gzip`, within a size limit and a memory budget.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use http::{HeaderMap, header};

use crate::bodies::{BodyError, Budget, Share};

/// Encoded bytes that the decoder takes before it yields to other tasks.
const STEP_BYTES: usize = 16 << 10;

/// Decodes a body from [`crate::receive`] if `headers` declare gzip; any other body passes unchanged. Call it after authentication: a signature
/// covers the encoded bytes, and decoding costs more than sending. `budget` must not be the one that holds the encoded body, or concurrent
/// requests would wait for each other's memory.
///
/// # Errors
/// [`BodyError::TooLong`] when the decoded body exceeds `max_bytes`, [`BodyError::Gzip`] or [`BodyError::Busy`].
pub async fn decode_gzip(
    headers: &HeaderMap,
    (body, held): (Bytes, Share),
    max_bytes: usize,
    budget: &Budget,
) -> Result<(Bytes, Share), BodyError> {
    let encoding = headers.get(header::CONTENT_ENCODING).map_or(&[][..], |value| value.as_bytes());
    let is_gzip = [&b"gzip"[..], b"x-gzip"].iter().any(|name| encoding.eq_ignore_ascii_case(name));
    if !is_gzip || body.is_empty() {
        return Ok((body, held));
    }
    // The trailer declares the length of the last member. It is a hint that saves memory; a body of several members exceeds it.
    let declared = body.last_chunk().map_or(0, |len| u32::from_le_bytes(*len) as usize);
    match inflate(&body, declared.min(max_bytes), budget).await {
        Err(BodyError::TooLong) if declared < max_bytes => inflate(&body, max_bytes, budget).await,
        decoded => decoded,
    }
}

async fn inflate(
    encoded: &[u8],
    max_bytes: usize,
    budget: &Budget,
) -> Result<(Bytes, Share), BodyError> {
    let held = budget.reserve(max_bytes).await?;
    let mut decoder =
        MultiGzDecoder::new(Capped { bytes: Vec::with_capacity(max_bytes), max_bytes });
    let failure = |error: io::Error| match error.kind() {
        io::ErrorKind::FileTooLarge => BodyError::TooLong,
        _ => BodyError::Gzip,
    };
    for (number, step) in encoded.chunks(STEP_BYTES).enumerate() {
        if number > 0 {
            tokio::task::yield_now().await;
        }
        decoder.write_all(step).map_err(failure)?;
    }
    Ok((decoder.finish().map_err(failure)?.bytes.into(), held))
}

/// A buffer that refuses to grow beyond its limit.
struct Capped {
    bytes: Vec<u8>,
    max_bytes: usize,
}

impl Write for Capped {
    fn write(&mut self, more: &[u8]) -> io::Result<usize> {
        if self.bytes.len() + more.len() > self.max_bytes {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.bytes.extend_from_slice(more);
        Ok(more.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use http::HeaderValue;
    use runtime::RealClock;

    use super::*;
    use crate::Busy;

    fn gzip(plain: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(plain).expect("it is written");
        encoder.finish().expect("it ends")
    }

    /// Decodes at most 100 KiB.
    async fn decode(encoded: &[u8], budget_bytes: usize) -> Result<Bytes, BodyError> {
        let budget = Budget::new(budget_bytes, Arc::new(RealClock::new()), Duration::ZERO);
        let encoding = (header::CONTENT_ENCODING, HeaderValue::from_static("GZip"));
        let received = (Bytes::copy_from_slice(encoded), Share::default());
        let decoded =
            decode_gzip(&HeaderMap::from_iter([encoding]), received, 100 << 10, &budget).await;
        decoded.map(|(body, _)| body)
    }

    #[tokio::test]
    async fn bodies_are_decoded_within_the_limit_and_the_budget() {
        let (longest, plenty) = (vec![7; 100 << 10], 1 << 20);
        assert_eq!(decode(&gzip(b"short"), 1024).await, Ok("short".into()));
        assert_eq!(
            decode(&[gzip(b"two "), gzip(b"parts")].concat(), plenty).await,
            Ok("two parts".into())
        );
        assert_eq!(decode(&gzip(&longest), plenty).await, Ok(longest.clone().into()));
        assert_eq!(decode(&gzip(&longest), 99 << 10).await, Err(Busy.into()));
        let mut bomb = gzip(&[7; (100 << 10) + 1]);
        assert_eq!(decode(&bomb, plenty).await, Err(BodyError::TooLong));
        bomb.splice(bomb.len() - 4.., [1, 0, 0, 0]);
        assert_eq!(decode(&bomb, plenty).await, Err(BodyError::TooLong));
    }

    #[tokio::test]
    async fn damaged_bodies_are_refused() {
        let whole = gzip(b"some text");
        let mut flipped = whole.clone();
        flipped[whole.len() - 6] ^= 1;
        let trailing = [&whole[..], b"x"].concat();
        let cut = (1..whole.len()).map(|len| &whole[..len]);
        for damaged in cut.chain([&b"{\"plain\": true}"[..], &flipped, &trailing]) {
            assert_eq!(decode(damaged, 1 << 20).await, Err(BodyError::Gzip), "{damaged:?}");
        }
    }
}
