//! Turns a range of the source into the body of a request.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use md5_lanes::Md5State;
use outbound::RequestBody;
use parking_lot::Mutex;

use super::{SourceBytes, UploadError};

/// The MD5 of a streamed body, or the failure that its request reports only as a broken connection. It stays empty
/// until the stream ends.
pub(super) type StreamOutcome<E> = Arc<Mutex<Option<Result<[u8; 16], UploadError<E>>>>>;

/// Reads exactly one range.
pub(super) struct RangeReader<E> {
    bytes: SourceBytes<E>,
    left: u64,
    /// Saves the hashing. The target verifies it.
    known_md5: Option<[u8; 16]>,
    hasher: Md5State,
}

impl<E: Send + 'static> RangeReader<E> {
    pub(super) fn new(bytes: SourceBytes<E>, len: u64, known_md5: Option<[u8; 16]>) -> Self {
        Self { bytes, left: len, known_md5, hasher: Md5State::default() }
    }

    /// The MD5 of the range, once it is read.
    pub(super) fn md5(&self) -> [u8; 16] {
        self.known_md5.unwrap_or_else(|| self.hasher.clone().finish())
    }

    pub(super) async fn next_piece(&mut self) -> Result<Option<Bytes>, UploadError<E>> {
        if self.left == 0 {
            return Ok(None);
        }
        let Some(piece) = self.bytes.try_next().await.map_err(UploadError::Source)? else {
            return Err(UploadError::WrongLength);
        };
        let Some(left) = self.left.checked_sub(piece.len() as u64) else {
            return Err(UploadError::WrongLength);
        };
        self.left = left;
        // The last piece lets the target commit, so the source must end cleanly first.
        if left == 0 {
            while let Some(excess) = self.bytes.try_next().await.map_err(UploadError::Source)? {
                if !excess.is_empty() {
                    return Err(UploadError::WrongLength);
                }
            }
        }
        if self.known_md5.is_none() {
            self.hasher.update(&piece);
        }
        Ok(Some(piece))
    }

    pub(super) async fn buffered(&mut self) -> Result<RequestBody, UploadError<E>> {
        let mut all = BytesMut::with_capacity(self.left as usize);
        while let Some(piece) = self.next_piece().await? {
            all.extend_from_slice(&piece);
        }
        Ok(RequestBody::Repeatable(all.freeze()))
    }

    pub(super) fn streamed(self, outcome: StreamOutcome<E>) -> RequestBody {
        let pieces =
            stream::try_unfold(self, move |reader| reader.advance(outcome.clone())).boxed();
        RequestBody::Streamed(StreamBody::new(pieces.map_ok(Frame::data)).boxed_unsync())
    }

    async fn advance(mut self, outcome: StreamOutcome<E>) -> io::Result<Option<(Bytes, Self)>> {
        match self.next_piece().await {
            Ok(None) => Ok(None),
            Ok(Some(piece)) => {
                if self.left == 0 {
                    *outcome.lock() = Some(Ok(self.md5()));
                }
                Ok(Some((piece, self)))
            }
            Err(error) => {
                *outcome.lock() = Some(Err(error));
                Err(io::Error::other("the source has failed"))
            }
        }
    }
}
