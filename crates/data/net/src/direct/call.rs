//! Either end of a direct connection, and of the call that runs on it.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::IoSlice;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf as _, Bytes};
use tokio::io::{AsyncBufReadExt as _, AsyncWrite as _};
use tokio::sync::OwnedSemaphorePermit;
use tokio_rustls::TlsStream;

use super::framing::{self, PieceReader};
use crate::landing::FrameLanding;
use crate::link::{Call, DeliveryMeter, LinkError, Message, Refusal, cut};
use crate::pieces::Pieces;
use crate::socket::SocketMeter;
use crate::tcp::BufferedSocket;

/// The pieces that one write offers to TLS: more than it takes at once.
const WRITE_SLICES: usize = 16;
/// The most messages that a caller collects while it only sends.
const UNREAD_MAX: usize = 4;

/// A connection, with the state of its current call.
pub(super) struct DirectConnection {
    stream: TlsStream<BufferedSocket>,
    reader: PieceReader,
    unsent: Pieces,
    /// Messages that [`Self::look`] has found.
    unread: VecDeque<Pieces>,
    has_sent_end: bool,
    /// How the messages of the other side have ended. An error ends the connection too.
    heard_end: Option<Result<(), LinkError>>,
    _place: OwnedSemaphorePermit,
}

impl DirectConnection {
    /// `place` counts it among the connections of the process.
    pub(super) fn new(
        stream: impl Into<TlsStream<BufferedSocket>>,
        place: OwnedSemaphorePermit,
    ) -> Box<Self> {
        Box::new(Self {
            stream: stream.into(),
            reader: PieceReader::default(),
            unsent: Pieces::default(),
            unread: VecDeque::new(),
            has_sent_end: false,
            heard_end: None,
            _place: place,
        })
    }

    pub(super) fn meter(&self) -> SocketMeter {
        self.stream.get_ref().0.get_ref().meter()
    }

    /// Waits for the first bytes of a call. False if the connection has ended instead.
    pub(super) async fn has_call(&mut self) -> bool {
        self.stream.fill_buf().await.is_ok_and(|bytes| !bytes.is_empty())
    }

    /// Whether nothing has arrived since its last call, not even the end of the connection.
    pub(super) fn is_quiet(&mut self) -> bool {
        self.look();
        self.heard_end.is_none() && self.unread.is_empty()
    }

    /// Whether this side has queued all of its call, and nothing has failed.
    pub(super) fn has_finished(&self) -> bool {
        self.has_sent_end && !matches!(self.heard_end, Some(Err(_)))
    }

    /// Queues the end of this side's messages.
    pub(super) fn finish(&mut self) {
        if !std::mem::replace(&mut self.has_sent_end, true) {
            framing::put_end(&mut self.unsent);
        }
    }

    /// Queues the notice that this server takes no call, in place of its messages.
    pub(super) fn refuse(&mut self, refusal: Option<Refusal>) {
        self.has_sent_end = true;
        framing::put_refusal(&mut self.unsent, refusal);
    }

    /// Sends what is queued, and discards the messages of the other side up to their end. The next call can then begin.
    pub(super) async fn wind_up(&mut self) -> Result<(), LinkError> {
        while self.receive(None).await?.is_some() {}
        self.flush().await?;
        self.has_sent_end = false;
        self.heard_end = None;
        Ok(())
    }

    pub(super) async fn flush(&mut self) -> Result<(), LinkError> {
        poll_fn(|context| self.poll_flush(context)).await
    }

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<Result<(), LinkError>> {
        while self.unsent.has_remaining() {
            let mut slices = [IoSlice::new(&[]); WRITE_SLICES];
            let count = self.unsent.chunks_vectored(&mut slices);
            let written = Pin::new(&mut self.stream).poll_write_vectored(context, &slices[..count]);
            match ready!(written).map_err(cut)? {
                0 => return Poll::Ready(Err(cut("the connection takes no more bytes"))),
                bytes => self.unsent.advance(bytes),
            }
        }
        Pin::new(&mut self.stream).poll_flush(context).map_err(cut)
    }

    /// Sends what is queued only if it has to wait, so that an answer that is ready at once shares its write.
    async fn receive(
        &mut self,
        mut landing: Option<&mut FrameLanding>,
    ) -> Result<Option<Pieces>, LinkError> {
        if let Some(message) = self.unread.pop_front() {
            return Ok(Some(message));
        }
        poll_fn(|context| {
            let next = self.poll_message(context, landing.as_deref_mut());
            if next.is_pending() {
                ready!(self.poll_flush(context))?;
            }
            next
        })
        .await
    }

    fn poll_message(
        &mut self,
        context: &mut Context<'_>,
        landing: Option<&mut FrameLanding>,
    ) -> Poll<Result<Option<Pieces>, LinkError>> {
        if let Some(end) = &self.heard_end {
            return Poll::Ready(end.clone().map(|()| None));
        }
        let next = ready!(self.reader.poll_message(Pin::new(&mut self.stream), context, landing));
        self.heard_end = match &next {
            Ok(Some(_)) => None,
            Ok(None) => Some(Ok(())),
            Err(error) => Some(Err(error.clone())),
        };
        Poll::Ready(next)
    }

    /// Takes in what has arrived, without waiting.
    fn look(&mut self) {
        let mut context = Context::from_waker(Waker::noop());
        while self.unread.len() < UNREAD_MAX
            && let Poll::Ready(Ok(Some(message))) = self.poll_message(&mut context, None)
        {
            self.unread.push_back(message);
        }
    }
}

/// Which end of a call this is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CallSide {
    Caller,
    Server,
}

/// Takes the connection back when its call is dropped.
type TakeBack = Box<dyn FnOnce(Box<DirectConnection>) + Send>;

/// A call that has a connection to itself.
pub(super) struct DirectCall {
    /// `None` only during the drop.
    lent: Option<(Box<DirectConnection>, TakeBack)>,
    side: CallSide,
    meter: SocketMeter,
}

impl DirectCall {
    pub(super) fn begin(
        connection: Box<DirectConnection>,
        side: CallSide,
        take_back: impl FnOnce(Box<DirectConnection>) + Send + 'static,
    ) -> Box<dyn Call> {
        let meter = connection.meter();
        Box::new(Self { lent: Some((connection, Box::new(take_back))), side, meter })
    }

    fn connection(&mut self) -> &mut DirectConnection {
        &mut self.lent.as_mut().expect("it is lent until the drop").0
    }

    fn queue(&mut self, message: Message) -> Result<(), LinkError> {
        let is_caller = self.side == CallSide::Caller;
        let connection = self.connection();
        if connection.has_sent_end {
            return Err(cut("this side has ended its messages"));
        }
        // A server's end is the end of the whole call. A caller that only sends must notice it.
        if is_caller {
            connection.look();
            if let Some(end) = connection.heard_end.clone() {
                return end.and(Err(cut("the other side has ended the call")));
            }
        }
        framing::put_message(&mut connection.unsent, &message);
        Ok(())
    }
}

#[async_trait::async_trait]
impl Call for DirectCall {
    async fn send(&mut self, message: Message) -> Result<(), LinkError> {
        self.queue(message)?;
        self.connection().flush().await
    }

    async fn send_with_next(&mut self, message: Message) -> Result<(), LinkError> {
        self.queue(message)
    }

    fn finish(&mut self) {
        self.connection().finish();
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, LinkError> {
        Ok(self.receive_pieces().await?.map(Pieces::into_bytes))
    }

    async fn receive_pieces(&mut self) -> Result<Option<Pieces>, LinkError> {
        self.connection().receive(None).await
    }

    async fn receive_frames(
        &mut self,
        landing: &mut FrameLanding,
    ) -> Result<Option<Pieces>, LinkError> {
        self.connection().receive(Some(landing)).await
    }

    fn delivery(&self) -> Option<DeliveryMeter> {
        let meter = self.meter.clone();
        Some(DeliveryMeter::new(move || meter.traffic().unwrap_or_default().moved_bytes()))
    }
}

impl Drop for DirectCall {
    fn drop(&mut self) {
        if let Some((connection, take_back)) = self.lent.take() {
            take_back(connection);
        }
    }
}
