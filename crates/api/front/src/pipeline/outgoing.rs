//! A reply's body: sent without copying, and measured until its last byte.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, TryStreamExt as _};
use http::{Response, header};
use http_body::{Body, Frame, SizeHint};

use super::exchange::Exchange;
use super::pacing::BodyPacer;

/// The body that a face answers with.
#[derive(Default)]
pub enum ReplyBody {
    /// No body.
    #[default]
    Empty,
    /// A body in memory.
    Bytes(Bytes),
    /// A stream, and its exact length in bytes if that is known.
    Stream(BoxStream<'static, Result<Bytes, Box<dyn Error + Send + Sync>>>, Option<u64>),
}

impl ReplyBody {
    /// A stream of exactly `len` bytes. An error or another length breaks the connection.
    pub fn stream<E: Error + Send + Sync + 'static>(
        stream: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
        len: u64,
    ) -> Self {
        Self::Stream(Box::pin(stream.err_into()), Some(len))
    }

    /// A stream of unknown length, which HTTP/1.1 sends in chunks. An error breaks the connection.
    pub fn open_stream<E: Error + Send + Sync + 'static>(
        stream: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
    ) -> Self {
        Self::Stream(Box::pin(stream.err_into()), None)
    }

    fn len(&self) -> Option<u64> {
        match self {
            Self::Empty => Some(0),
            Self::Bytes(bytes) => Some(bytes.len() as u64),
            Self::Stream(_, len) => *len,
        }
    }
}

/// The reply cannot be completed, so the server breaks the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the reply could not be completed")]
pub struct IncompleteReply;

/// A [`ReplyBody`] on its way to the client. Dropping it ends the request's [`Exchange`].
pub struct OutgoingBody {
    body: ReplyBody,
    pacer: BodyPacer,
    exchange: Exchange,
}

impl OutgoingBody {
    /// Declares the body's length, and leaves the body out of the reply to a HEAD request.
    pub(super) fn attach(
        mut response: Response<ReplyBody>,
        is_head: bool,
        exchange: Exchange,
    ) -> Response<Self> {
        if let Some(len @ 1..) = response.body().len() {
            response.headers_mut().entry(header::CONTENT_LENGTH).or_insert_with(|| len.into());
        }
        response.map(|body| Self {
            body: if is_head { ReplyBody::Empty } else { body },
            pacer: BodyPacer::default(),
            exchange,
        })
    }

    fn poll_face(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, IncompleteReply>>> {
        let Self { body, exchange, .. } = self;
        let (stream, left) = match body {
            ReplyBody::Empty | ReplyBody::Stream(_, Some(0)) => return Poll::Ready(None),
            ReplyBody::Bytes(bytes) => {
                let bytes = std::mem::take(bytes);
                return Poll::Ready((!bytes.is_empty()).then_some(Ok(bytes)));
            }
            ReplyBody::Stream(stream, left) => (stream, left),
        };
        exchange.meter().resume_foreground();
        let Poll::Ready(piece) = exchange.span().in_scope(|| stream.as_mut().poll_next(cx)) else {
            exchange.begin_stall();
            return Poll::Pending;
        };
        exchange.end_stall();
        exchange.meter().pause_foreground();
        let why = match piece {
            Some(Ok(bytes)) if left.is_none_or(|left| bytes.len() as u64 <= left) => {
                *left = left.map(|left| left - bytes.len() as u64);
                return Poll::Ready(Some(Ok(bytes)));
            }
            Some(Ok(_)) => "more bytes than promised".to_owned(),
            Some(Err(error)) => error.to_string(),
            None if left.is_none() => {
                *left = Some(0);
                return Poll::Ready(None);
            }
            None => "fewer bytes than promised".to_owned(),
        };
        exchange.break_off(&why);
        Poll::Ready(Some(Err(IncompleteReply)))
    }
}

impl Body for OutgoingBody {
    type Data = Bytes;
    type Error = IncompleteReply;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, IncompleteReply>>> {
        let this = &mut *self;
        if this.pacer.held_bytes() == 0 {
            let Some(frame) = ready!(this.poll_face(cx)?) else { return Poll::Ready(None) };
            this.pacer.hold(frame);
        }
        let piece = ready!(this.pacer.poll_piece(this.exchange.meter(), cx));
        this.exchange.count_sent(piece.len());
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.len() == Some(0) && self.pacer.held_bytes() == 0
    }

    fn size_hint(&self) -> SizeHint {
        let exact = |len| SizeHint::with_exact(len + self.pacer.held_bytes());
        self.body.len().map(exact).unwrap_or_default()
    }
}
