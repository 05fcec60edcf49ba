//! Fetches a window and makes it ready for a client: decoded, verified and, if the blob is sealed, decrypted in place.
//!
//! A healthy frame is verified once. For a sealed blob that is the cipher's tag, which covers every byte that the client gets,
//! however it was decoded. Only after a tag has failed is the window read again with the shards' checksums, which name the
//! damaged shard.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Buf as _, Bytes, BytesMut};
use keys::frames::{FrameCipher, PLAIN_FRAME_BYTES, TAG_BYTES};
use net::FramePool;
use types::limits::FRAME_BYTES;

use crate::error::ReadError;
use crate::fetch::{Fetcher, FrameCheck};

/// Other tasks get the thread after this many bytes of a window.
const TURN_BYTES: u64 = 2 << 20;

/// The key of a sealed blob, and the part of its plaintext that is wanted.
pub(crate) struct SealedRead {
    pub(crate) cipher: FrameCipher,
    pub(crate) plain: Range<u64>,
}

/// Bytes for the client, which keep no other frame in memory.
pub(crate) struct Piece {
    pub(crate) bytes: Bytes,
    /// The offset in the stored blob at which the next piece begins.
    pub(crate) stored_end: u64,
}

enum OpenFailure {
    Read(ReadError),
    /// The sealed frame of this index does not verify.
    Tag(u64),
}

/// The pieces of `range` of the stored blob that lie in `stripes`. For a sealed blob, `range` has whole sealed frames.
pub(crate) async fn open_window(
    fetcher: &mut Fetcher,
    stripes: Range<u64>,
    range: &Range<u64>,
    sealed: Option<&SealedRead>,
) -> Result<VecDeque<Piece>, ReadError> {
    loop {
        match try_window(fetcher, stripes.clone(), range, sealed).await {
            Ok(pieces) => return Ok(pieces),
            Err(OpenFailure::Read(error)) => return Err(error),
            Err(OpenFailure::Tag(_)) if fetcher.check == FrameCheck::Tags => {
                fetcher.check = FrameCheck::Checksums;
            }
            Err(OpenFailure::Tag(frame)) => {
                tracing::error!(blob = %fetcher.id(), frame, "a sealed frame does not verify");
                return Err(ReadError::Corrupt);
            }
        }
    }
}

async fn try_window(
    fetcher: &mut Fetcher,
    stripes: Range<u64>,
    range: &Range<u64>,
    sealed: Option<&SealedRead>,
) -> Result<VecDeque<Piece>, OpenFailure> {
    let mut offset = range.start.max(fetcher.shape().stripe_range(stripes.start).start);
    let mut turn_end = offset + TURN_BYTES;
    let window = fetcher.window(stripes, range).await.map_err(OpenFailure::Read)?;
    let pool = window.pool.clone();
    let mut pieces = VecDeque::new();
    for stripe in window {
        if offset >= turn_end {
            tokio::task::yield_now().await;
            turn_end = offset + TURN_BYTES;
        }
        let mut stored = VecDeque::from(stripe.map_err(OpenFailure::Read)?);
        while !stored.is_empty() {
            let piece = match sealed {
                Some(sealed) => sealed.open_frame(offset, &mut stored, &pool)?,
                None => plain_piece(offset, stored.pop_front().unwrap_or_default(), &pool),
            };
            offset = piece.stored_end;
            pieces.push_back(piece);
        }
    }
    Ok(pieces)
}

/// A piece that shares its buffer is copied: in the buffer of a paused connection it would keep a whole message in memory.
fn plain_piece(offset: u64, stored: Bytes, pool: &FramePool) -> Piece {
    let stored_end = offset + stored.len() as u64;
    Piece { bytes: pool.lend(pool.unshare(stored).freeze()), stored_end }
}

impl SealedRead {
    /// Opens the frame at `offset`, and takes its bytes off the front of `stored`, the rest of its stripe.
    fn open_frame(
        &self,
        offset: u64,
        stored: &mut VecDeque<Bytes>,
        pool: &FramePool,
    ) -> Result<Piece, OpenFailure> {
        let index = offset / FRAME_BYTES as u64;
        let plain_len = self.cipher.frame_len(index);
        let stored_len = plain_len + TAG_BYTES;
        let mut frame = take_front(stored, stored_len, pool);
        self.cipher.open_in_place(index, &mut frame).map_err(|_| OpenFailure::Tag(index))?;
        let start = index * PLAIN_FRAME_BYTES as u64;
        frame.truncate(self.plain.end.saturating_sub(start).min(plain_len as u64) as usize);
        frame.advance((self.plain.start.saturating_sub(start) as usize).min(frame.len()));
        Ok(Piece { bytes: pool.lend(frame.freeze()), stored_end: offset + stored_len as u64 })
    }
}

/// The first `len` bytes of `pieces`, or all if there are fewer. In a full stripe they are one piece, which is not copied.
fn take_front(pieces: &mut VecDeque<Bytes>, len: usize, pool: &FramePool) -> BytesMut {
    if let Some(whole) = pieces.pop_front_if(|piece| piece.len() == len) {
        return pool.unshare(whole);
    }
    let mut gathered = pool.take(len);
    while gathered.len() < len
        && let Some(mut piece) = pieces.pop_front()
    {
        let count = piece.len().min(len - gathered.len());
        gathered.extend_from_slice(&piece[..count]);
        piece.advance(count);
        if piece.is_empty() { pool.give_back(piece) } else { pieces.push_front(piece) }
    }
    Bytes::from(gathered).into()
}
