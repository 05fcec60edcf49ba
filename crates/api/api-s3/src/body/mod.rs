//! A request's body on its way in: framing taken off, length, hash, chunk signatures and trailer verified, silence
//! noticed.
//!
//! The last piece of a body is held back until everything has been verified, so a reader that has all the declared
//! bytes knows that they are the signer's.

mod chunked;

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use aws_lc_rs::digest;
use bytes::Bytes;
use front::Idle;
use front::signature::ChunkSigner;
use futures::{Stream, StreamExt};
use http_body::Body;
use http_body_util::combinators::UnsyncBoxBody;
use objects::{BodyError, BodyStream, ChecksumAlgorithm, ChecksumValue};
use parking_lot::Mutex;

use crate::error::Code;
use crate::request_checks::{Payload, Trailer};
use chunked::Chunked;

/// The connection failed or ended too early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Broken;

/// Bytes as they come from the connection.
pub(crate) type Wire = UnsyncBoxBody<Bytes, Broken>;

/// Why a body is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// It ended before its declared length.
    Incomplete,
    /// It went on behind its declared length.
    TooLong,
    /// Anything that has an S3 code of its own.
    Refused(Code),
}

impl From<Fault> for BodyError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Incomplete => Self::Incomplete,
            Fault::TooLong => Self::TooLong,
            Fault::Refused(code) => crate::mapping::refused_body(code),
        }
    }
}

/// Where the trailer's checksum is found once the body has been read.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrailerSlot(Arc<Mutex<Option<ChecksumValue>>>);

impl TrailerSlot {
    /// Takes the value out, if the trailer has come.
    pub(crate) fn take(&self) -> Option<ChecksumValue> {
        self.0.lock().take()
    }

    fn set(&self, value: ChecksumValue) {
        *self.0.lock() = Some(value);
    }
}

/// A body that verifies itself as it is read.
pub(crate) struct RequestBody {
    wire: Wire,
    framing: Framing,
    ready: VecDeque<Bytes>,
    /// Declared bytes that the reader has not got yet.
    unread: u64,
    state: State,
    idle: Idle,
    len: u64,
    trailer: TrailerSlot,
    trailer_algorithm: Option<ChecksumAlgorithm>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Reading,
    /// Verified, or refused and emptied.
    Ended,
}

enum Framing {
    Plain {
        left: u64,
        hash: Option<(digest::Context, [u8; 32])>,
        /// The first bytes, while they may still turn out to be framing that nothing declares.
        doubtful: Option<Vec<u8>>,
    },
    Chunked(Box<Chunked>),
    /// Signed chunks behind a signature that they cannot continue.
    Unverifiable,
}

impl RequestBody {
    /// A body of `len` decoded bytes that is protected as `payload` says. `signer` continues the request's
    /// signature.
    pub(crate) fn new(
        wire: Wire,
        payload: Payload,
        len: u64,
        signer: impl FnOnce() -> Option<ChunkSigner>,
        idle: Idle,
    ) -> Self {
        let trailer = TrailerSlot::default();
        let mut trailer_algorithm = None;
        let framing = match payload {
            Payload::Unsigned => Framing::Plain { left: len, hash: None, doubtful: None },
            Payload::Hash(expected) => {
                let hash = Some((digest::Context::new(&digest::SHA256), expected));
                Framing::Plain { left: len, hash, doubtful: None }
            }
            Payload::Chunked { signed, trailer: declared } => {
                if let Trailer::Checksum(algorithm) = declared {
                    trailer_algorithm = Some(algorithm);
                }
                match signed.then(signer) {
                    Some(None) => Framing::Unverifiable,
                    signer => {
                        let chunked =
                            Chunked::new(len, signer.flatten(), declared, trailer.clone());
                        Framing::Chunked(Box::new(chunked))
                    }
                }
            }
        };
        let (ready, unread, state) = (VecDeque::new(), len, State::Reading);
        Self { wire, framing, ready, unread, state, idle, len, trailer, trailer_algorithm }
    }

    /// Length of the decoded body in bytes.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Refuses a body that begins like one in aws-chunked framing. For one that says so (`Content-Encoding`) and has no
    /// decoded length: clients also copy that header from other stores, to bodies without framing.
    pub(crate) fn refuse_framing(&mut self) {
        if let Framing::Plain { doubtful, .. } = &mut self.framing {
            *doubtful = Some(Vec::new());
        }
    }

    /// The checksum that the trailer will bring, and where to find it.
    pub(crate) fn trailer(&self) -> Option<(ChecksumAlgorithm, TrailerSlot)> {
        self.trailer_algorithm.map(|algorithm| (algorithm, self.trailer.clone()))
    }

    /// The body as the engine reads it. One without bytes is verified at once: nobody would poll for them.
    ///
    /// # Errors
    /// What is wrong with a body without bytes.
    pub(crate) async fn into_stream(mut self) -> Result<BodyStream, BodyError> {
        if self.len > 0 {
            return Ok(Box::pin(self));
        }
        while let Some(piece) = self.next().await {
            piece?;
        }
        Ok(Box::pin(futures::stream::empty()))
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Fault>>> {
        loop {
            // Only the last piece waits: the connection reuses its buffer if the reader has dropped all pieces of it.
            let is_last = |piece: &Bytes| piece.len() as u64 >= self.unread;
            if self.state == State::Ended || self.ready.front().is_some_and(|piece| !is_last(piece))
            {
                let piece = self.ready.pop_front();
                let len = piece.as_ref().map_or(0, |piece| piece.len() as u64);
                self.unread = self.unread.saturating_sub(len);
                return Poll::Ready(piece.map(Ok));
            }
            let step = match Pin::new(&mut self.wire).poll_frame(cx) {
                Poll::Pending => {
                    ready!(self.idle.poll(cx));
                    Err(Fault::Refused(Code::RequestTimeout))
                }
                Poll::Ready(Some(Ok(frame))) => {
                    self.idle.touch();
                    match frame.into_data() {
                        Ok(data) => self.framing.push(data, &mut self.ready),
                        // HTTP trailers are not S3 trailers.
                        Err(_) => Ok(()),
                    }
                }
                Poll::Ready(Some(Err(Broken))) => Err(Fault::Incomplete),
                Poll::Ready(None) => self.framing.finish().map(|()| self.state = State::Ended),
            };
            if let Err(fault) = step {
                self.state = State::Ended;
                self.ready.clear();
                return Poll::Ready(Some(Err(fault)));
            }
        }
    }
}

impl Stream for RequestBody {
    type Item = Result<Bytes, BodyError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_piece(cx).map(|piece| piece.map(|piece| piece.map_err(BodyError::from)))
    }
}

impl Framing {
    fn push(&mut self, data: Bytes, ready: &mut VecDeque<Bytes>) -> Result<(), Fault> {
        match self {
            Self::Plain { left, hash, doubtful } => {
                let len = data.len() as u64;
                if let Some(first) = doubtful {
                    let whole = first.len() as u64 + *left;
                    first.extend(data.iter().take(chunked::LINE_MAX_BYTES - first.len()));
                    match chunked::is_framed(first, whole) {
                        Some(true) => return Err(Fault::Refused(Code::InvalidArgument)),
                        Some(false) => *doubtful = None,
                        None => {}
                    }
                }
                *left = left.checked_sub(len).ok_or(Fault::TooLong)?;
                if let Some((context, _)) = hash {
                    context.update(&data);
                }
                if !data.is_empty() {
                    ready.push_back(data);
                }
                Ok(())
            }
            Self::Chunked(chunked) => chunked.push(data, ready),
            Self::Unverifiable => Err(Fault::Refused(Code::SignatureDoesNotMatch)),
        }
    }

    fn finish(&mut self) -> Result<(), Fault> {
        match self {
            Self::Plain { left: 0, hash, .. } => {
                let matches = |(context, expected): (digest::Context, [u8; 32])| {
                    context.finish().as_ref() == expected
                };
                if hash.take().is_none_or(matches) {
                    Ok(())
                } else {
                    Err(Fault::Refused(Code::XAmzContentSha256Mismatch))
                }
            }
            Self::Plain { .. } => Err(Fault::Incomplete),
            Self::Chunked(chunked) => chunked.finish(),
            Self::Unverifiable => Err(Fault::Refused(Code::SignatureDoesNotMatch)),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
