//! Opens the frames of a sealed blob as the consumer asks for them, each into a pooled buffer.
//!
//! In full stripes a sealed frame is one piece of the stream, and the cipher reads it where it lies. Only the frames of the last,
//! shorter stripe are gathered first. The read pays for its sealed window; a connection holds at most its write buffer of plaintext.

use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use futures::{Stream, StreamExt as _};
use keys::frames::{FrameCipher, PLAIN_FRAME_BYTES, TAG_BYTES};
use types::BlobId;
use types::limits::FRAME_BYTES;

use super::BlobStore;
use super::buffers::{Buffer, BufferPool};
use crate::OutputStream;
use crate::error::ReadError;

impl BlobStore {
    /// The plaintext bytes `range` of `blob`. `sealed` yields the blob's bytes in [`FrameCipher::sealed_range`].
    pub fn unseal(
        &self,
        blob: BlobId,
        sealed: OutputStream,
        cipher: FrameCipher,
        range: Range<u64>,
    ) -> OutputStream {
        let pool = self.inner.frame_pools.of(blob);
        let rest = Bytes::new();
        Box::pin(FrameOpener { blob, sealed, cipher, range, pool, rest, gathered: None })
    }
}

struct FrameOpener {
    blob: BlobId,
    sealed: OutputStream,
    cipher: FrameCipher,
    /// The plaintext that is still to come.
    range: Range<u64>,
    pool: Arc<BufferPool>,
    /// The unread end of the last piece.
    rest: Bytes,
    /// The start of a frame that spans pieces, and its length.
    gathered: Option<(Buffer, usize)>,
}

impl FrameOpener {
    /// A buffer that starts with the plaintext of frame `index`.
    fn poll_frame(&mut self, cx: &mut Context<'_>, index: u64) -> Poll<Result<Buffer, ReadError>> {
        let len = self.cipher.frame_len(index) + TAG_BYTES;
        loop {
            if self.rest.is_empty() {
                let piece = ready!(self.sealed.poll_next_unpin(cx));
                self.rest = piece.unwrap_or(Err(ReadError::Corrupt))?;
            }
            let fresh = || (self.pool.take(FRAME_BYTES, None), 0);
            let (mut buffer, filled) = self.gathered.take().unwrap_or_else(fresh);
            let (room, count) = (buffer.as_mut(), self.rest.len().min(len - filled));
            let opened = if count == len {
                Some(self.cipher.open(index, &self.rest[..len], room))
            } else {
                room[filled..][..count].copy_from_slice(&self.rest[..count]);
                (filled + count == len).then(|| self.cipher.open_in_place(index, room))
            };
            self.rest.advance(count);
            if self.rest.is_empty() {
                // An empty slice would keep its window in memory.
                self.rest = Bytes::new();
            }
            match opened {
                None => self.gathered = Some((buffer, filled + count)),
                Some(Ok(())) => return Poll::Ready(Ok(buffer)),
                Some(Err(_)) => {
                    tracing::error!(blob = %self.blob, frame = index, "a sealed frame does not verify");
                    return Poll::Ready(Err(ReadError::Corrupt));
                }
            }
        }
    }
}

impl Stream for FrameOpener {
    type Item = Result<Bytes, ReadError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.range.is_empty() {
            return Poll::Ready(None);
        }
        let (Range { start, end }, full) = (this.range.clone(), PLAIN_FRAME_BYTES as u64);
        let index = start / full;
        let frame = ready!(this.poll_frame(cx, index));
        let wanted = (start % full) as usize..(end - index * full).min(full) as usize;
        this.range.start = if frame.is_ok() { (index + 1) * full } else { end };
        Poll::Ready(Some(frame.map(|buffer| Bytes::from_owner(buffer).slice(wanted))))
    }
}
