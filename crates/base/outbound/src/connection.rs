//! One connection of a pool, and what a call can learn about it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::Extensions;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{CaptureConnection, Connected, Connection};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use runtime::Clock;
use tokio::sync::OwnedSemaphorePermit;

use crate::OutboundStream;

#[derive(Clone)]
pub(crate) struct ConnectionFacts {
    /// A client numbers its connections as it opens them.
    pub(crate) number: u64,
    /// The monotonic time of the last write.
    pub(crate) wrote_at: Arc<Mutex<Duration>>,
}

impl ConnectionFacts {
    /// `None` until the request has a connection.
    pub(crate) fn of(captured: &CaptureConnection) -> Option<Self> {
        let mut extras = Extensions::new();
        captured.connection_metadata().as_ref()?.get_extras(&mut extras);
        extras.remove()
    }
}

pub(crate) struct PooledStream {
    pub(crate) stream: TokioIo<Box<dyn OutboundStream>>,
    pub(crate) facts: ConnectionFacts,
    /// Set when a proxy reads the requests, which then carry the whole URL.
    pub(crate) is_forwarded: bool,
    /// Without a place in the pool, the connection closes after one call.
    pub(crate) place: Option<OwnedSemaphorePermit>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Connection for PooledStream {
    fn connected(&self) -> Connected {
        let connected = Connected::new().proxy(self.is_forwarded).extra(self.facts.clone());
        if self.place.is_none() {
            connected.poison();
        }
        connected
    }
}

impl Read for PooledStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl Write for PooledStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices));
        *self.facts.wrote_at.lock() = self.clock.monotonic();
        Poll::Ready(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
