//! A TCP stream that lets the kernel drop a reply's body instead of copying it.
//!
//! The copy out of the socket is most of a client's work for a large GET, and it would take that
//! time from a server on the same processors. The load generator checks only the length of a body.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use rustix::net::{RecvFlags, recv};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

/// The HTTP library asks for less than this in one read.
const DISCARD_MAX_BYTES: usize = 512 * 1024;

/// Turns discarding on and off from outside the task that owns the stream.
#[derive(Clone, Default)]
pub(crate) struct DiscardSwitch(Arc<AtomicBool>);

impl DiscardSwitch {
    /// Must be on only while all bytes that can arrive belong to a body of known length.
    pub(crate) fn set(&self, is_on: bool) {
        self.0.store(is_on, Ordering::Relaxed);
    }
}

/// While its switch is on, a read returns zeros in place of the bytes that arrived.
pub(crate) struct DiscardingStream {
    stream: TcpStream,
    switch: DiscardSwitch,
    /// `recv` needs a buffer, but Linux never writes to it, so it takes no resident memory.
    unused: Box<[MaybeUninit<u8>]>,
}

impl DiscardingStream {
    pub(crate) fn new(stream: TcpStream, switch: DiscardSwitch) -> Self {
        Self { stream, switch, unused: Box::new_uninit_slice(DISCARD_MAX_BYTES) }
    }
}

impl AsyncRead for DiscardingStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, switch, unused } = self.get_mut();
        if !switch.0.load(Ordering::Relaxed) {
            return Pin::new(stream).poll_read(context, buffer);
        }
        loop {
            ready!(stream.poll_read_ready(context))?;
            let unused = &mut unused[..buffer.remaining().min(DISCARD_MAX_BYTES)];
            let discard = || Ok(recv(&*stream, unused, RecvFlags::TRUNC)?.1);
            match stream.try_io(Interest::READABLE, discard) {
                Ok(len) => {
                    buffer.initialize_unfilled_to(len);
                    buffer.advance(len);
                    return Poll::Ready(Ok(()));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }
}

impl AsyncWrite for DiscardingStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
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
