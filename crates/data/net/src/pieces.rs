//! A string of bytes that lies in several buffers, so that payloads pass between sockets and drives without a copy.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, BufMut as _, Bytes, BytesMut};

use crate::limits::PIECE_MIN_BYTES;

/// Consecutive bytes in several buffers. [`Buf::copy_to_bytes`] copies only bytes that span two of them.
#[derive(Debug, Default)]
pub struct Pieces {
    /// None is empty.
    shared: VecDeque<Bytes>,
    /// Copies that follow `shared`.
    tail: BytesMut,
    len_bytes: usize,
}

impl Pieces {
    /// Makes room for copies of this many bytes.
    pub(crate) fn reserve(&mut self, len_bytes: usize) {
        self.tail.reserve(len_bytes);
    }

    /// Appends a copy of `bytes`.
    pub(crate) fn copy(&mut self, bytes: &[u8]) {
        self.len_bytes += bytes.len();
        self.tail.extend_from_slice(bytes);
    }

    /// Appends `piece`. A short one is copied: it would keep a far larger buffer alive, and lengthen vectored writes.
    pub(crate) fn push(&mut self, piece: Bytes) {
        if piece.len() < PIECE_MIN_BYTES {
            return self.copy(&piece);
        }
        self.share_tail();
        self.share(piece);
    }

    /// Removes the first `len_bytes` bytes, or all if there are fewer.
    pub(crate) fn split_to(&mut self, len_bytes: usize) -> Self {
        self.share_tail();
        let mut front = Self::default();
        while front.len_bytes < len_bytes && self.has_remaining() {
            let step = self.chunk().len().min(len_bytes - front.len_bytes);
            front.share(self.copy_to_bytes(step));
        }
        front
    }

    /// Removes as many whole pieces as fit into `max_bytes`, and at least one.
    pub(crate) fn split_whole(&mut self, max_bytes: usize) -> Self {
        self.share_tail();
        let mut len_bytes = self.chunk().len();
        for piece in self.shared.iter().skip(1) {
            if len_bytes + piece.len() > max_bytes {
                break;
            }
            len_bytes += piece.len();
        }
        self.split_to(len_bytes)
    }

    /// All bytes in one buffer.
    pub(crate) fn into_bytes(mut self) -> Bytes {
        self.copy_to_bytes(self.len_bytes)
    }

    /// The tail must be empty.
    fn share(&mut self, piece: Bytes) {
        self.len_bytes += piece.len();
        if !piece.is_empty() {
            self.shared.push_back(piece);
        }
    }

    fn share_tail(&mut self) {
        if !self.tail.is_empty() {
            self.shared.push_back(self.tail.split().freeze());
        }
    }
}

impl From<Bytes> for Pieces {
    fn from(bytes: Bytes) -> Self {
        let mut pieces = Self::default();
        pieces.share(bytes);
        pieces
    }
}

impl Buf for Pieces {
    fn remaining(&self) -> usize {
        self.len_bytes
    }

    fn chunk(&self) -> &[u8] {
        self.shared.front().map_or(&self.tail[..], |piece| &piece[..])
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let tail = Some(&self.tail[..]).filter(|tail| !tail.is_empty());
        let chunks = self.shared.iter().map(|piece| &piece[..]).chain(tail);
        let mut count = 0;
        for (slice, chunk) in slices.iter_mut().zip(chunks) {
            *slice = IoSlice::new(chunk);
            count += 1;
        }
        count
    }

    fn advance(&mut self, mut count: usize) {
        self.len_bytes -= count;
        while let Some(first) = self.shared.front_mut() {
            if count < first.len() {
                return first.advance(count);
            }
            count -= first.len();
            self.shared.pop_front();
        }
        self.tail.advance(count);
    }

    fn copy_to_bytes(&mut self, len: usize) -> Bytes {
        self.share_tail();
        if let Some(first) = self.shared.front().filter(|first| first.len() >= len) {
            let bytes = first.slice(..len);
            self.advance(len);
            return bytes;
        }
        let mut joined = BytesMut::with_capacity(len);
        joined.put(self.take(len));
        joined.freeze()
    }
}
