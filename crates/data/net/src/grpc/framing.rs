//! gRPC's messages in the bodies of HTTP/2, without a copy of their payloads.
//!
//! ```text
//! message    0, for "not compressed" (1); length (4, big-endian); bytes
//! response   messages, then the trailer `grpc-status: 0`; or only headers with another status
//! ```
//!
//! A sender ends each frame of HTTP/2 with a whole piece, so the receiver finds each frame of a shard in one buffer. Only
//! requests on a narrow line have shorter frames.

use std::convert::Infallible;
use std::error::Error;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use http::{HeaderMap, HeaderName, HeaderValue};
use hyper::body::{Body, Frame, Incoming};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::why;
use crate::limits::{BULK_MIN_BYTES, HTTP2_FRAME_BYTES, MESSAGE_MAX_BYTES, NARROW_FRAME_BYTES};
use crate::link::{LinkError, Message, cut};
use crate::peer_line::PeerLine;
use crate::pieces::Pieces;

/// The header or trailer with the outcome of a call.
pub(super) const STATUS: HeaderName = HeaderName::from_static("grpc-status");
const STATUS_OK: &str = "0";
const UNCOMPRESSED: u8 = 0;
const PREFIX_BYTES: usize = 5;

/// The messages of one side of a call, as the body of its request or response. The default is empty.
#[derive(Default)]
pub(super) struct MessageBody {
    messages: Option<mpsc::Receiver<Message>>,
    /// The rest of the current message.
    unsent: Pieces,
    trailers: Option<HeaderMap>,
    line: Option<PeerLine>,
    /// hyper drops a response when the peer has dropped the call, which ends this task.
    _answering: Option<JoinSet<()>>,
}

impl MessageBody {
    pub(super) fn request(messages: mpsc::Receiver<Message>) -> Self {
        Self { messages: Some(messages), ..Self::default() }
    }

    /// The same body, with short frames while `line` is narrow.
    pub(super) fn over(self, line: PeerLine) -> Self {
        Self { line: Some(line), ..self }
    }

    /// The body for the `messages` that the task in `answering` sends.
    pub(super) fn response(messages: mpsc::Receiver<Message>, answering: JoinSet<()>) -> Self {
        let trailers = HeaderMap::from_iter([(STATUS, HeaderValue::from_static(STATUS_OK))]);
        Self { trailers: Some(trailers), _answering: Some(answering), ..Self::request(messages) }
    }
}

impl Body for MessageBody {
    type Data = Pieces;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Pieces>, Infallible>>> {
        if !self.unsent.has_remaining() {
            let Some(messages) = &mut self.messages else { return Poll::Ready(None) };
            let Some(message) = ready!(messages.poll_recv(context)) else {
                return Poll::Ready(self.trailers.take().map(Frame::trailers).map(Ok));
            };
            self.unsent = encode(message);
        }
        let is_long = self.unsent.remaining() > NARROW_FRAME_BYTES;
        let data = match is_long && self.line.as_ref().is_some_and(PeerLine::is_narrow) {
            true => self.unsent.split_to(NARROW_FRAME_BYTES),
            false => self.unsent.split_whole(HTTP2_FRAME_BYTES as usize),
        };
        Poll::Ready(Some(Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.messages.is_none()
    }
}

fn encode(message: Message) -> Pieces {
    let len_bytes = message.len_bytes();
    // A write that is short of memory sends few frames at a time, and needs their buffers back even if this peer stalls.
    let is_copied = len_bytes < BULK_MIN_BYTES;
    let mut encoded = Pieces::default();
    encoded.reserve(PREFIX_BYTES + if is_copied { len_bytes } else { 0 });
    encoded.copy(&[UNCOMPRESSED]);
    encoded.copy(&(len_bytes as u32).to_be_bytes());
    for piece in message.pieces {
        if is_copied { encoded.copy(&piece) } else { encoded.push(piece) }
    }
    encoded
}

/// Reads the messages of the other side of a call.
pub(super) struct MessageReader<B = Incoming> {
    body: B,
    message_max_bytes: usize,
    received: Pieces,
    /// The length of the next message, once its prefix is read.
    awaited_bytes: Option<usize>,
    /// Set for a response until its trailers report success.
    lacks_status: bool,
    end: Option<Result<(), LinkError>>,
}

impl<B: Body<Data = Bytes, Error: Error> + Unpin> MessageReader<B> {
    pub(super) fn request(body: B, message_max_bytes: usize) -> Self {
        Self {
            body,
            message_max_bytes,
            received: Pieces::default(),
            awaited_bytes: None,
            lacks_status: false,
            end: None,
        }
    }

    pub(super) fn response(body: B) -> Self {
        Self { lacks_status: true, ..Self::request(body, MESSAGE_MAX_BYTES) }
    }

    /// The next message; `None` after the last. Dropping the future loses no bytes.
    pub(super) async fn next(&mut self) -> Result<Option<Pieces>, LinkError> {
        if let Some(end) = &self.end {
            return end.clone().map(|()| None);
        }
        let next = self.read().await;
        self.end = match &next {
            Ok(Some(_)) => None,
            Ok(None) => Some(Ok(())),
            Err(error) => Some(Err(error.clone())),
        };
        next
    }

    async fn read(&mut self) -> Result<Option<Pieces>, LinkError> {
        loop {
            if let Some(message) = self.take_message()? {
                return Ok(Some(message));
            }
            let frame = poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await;
            let Some(frame) = frame else { break };
            match frame.map_err(|error| cut(why(&error)))?.into_data() {
                Ok(data) => self.received.push(data),
                Err(frame) => {
                    let status = frame.trailers_ref().and_then(|trailers| trailers.get(STATUS));
                    self.lacks_status &= status.is_none_or(|status| status != STATUS_OK);
                    break;
                }
            }
        }
        if self.awaited_bytes.is_some() || self.received.has_remaining() {
            return Err(cut("a message ends too early"));
        }
        if self.lacks_status { Err(cut("the call ended without success")) } else { Ok(None) }
    }

    fn take_message(&mut self) -> Result<Option<Pieces>, LinkError> {
        if self.awaited_bytes.is_none() && self.received.remaining() >= PREFIX_BYTES {
            if self.received.get_u8() != UNCOMPRESSED {
                return Err(cut("a compressed message"));
            }
            let len = self.received.get_u32() as usize;
            if len > self.message_max_bytes {
                return Err(cut(format_args!("a message of {len} bytes exceeds the limit")));
            }
            self.awaited_bytes = Some(len);
        }
        let complete = self.awaited_bytes.take_if(|len| *len <= self.received.remaining());
        Ok(complete.map(|len| self.received.split_to(len)))
    }
}

#[cfg(test)]
mod tests;
