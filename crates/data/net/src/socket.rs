//! A TCP socket that counts its traffic, so that another task can tell a slow connection from a dead one, and close it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

/// The socket. Dropping it closes the connection.
pub(crate) struct MeteredSocket(Arc<Mutex<SocketState>>);

/// Observes a [`MeteredSocket`] without keeping it open.
#[derive(Clone)]
pub(crate) struct SocketMeter(Weak<Mutex<SocketState>>);

/// The bytes of a connection since it was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) received: u64,
    /// Sent, and acknowledged by the peer's kernel.
    pub(crate) delivered: u64,
    /// Written, and not yet acknowledged.
    pub(crate) backlog: u64,
}

impl Traffic {
    /// In both directions.
    pub(crate) fn moved_bytes(self) -> u64 {
        self.received + self.delivered
    }
}

struct SocketState {
    /// `None` after [`SocketMeter::cut`].
    tcp: Option<TcpStream>,
    received: u64,
    written: u64,
    /// The tasks that a cut must wake, by [`Direction`].
    waiting: [Option<Waker>; 2],
}

#[derive(Clone, Copy)]
enum Direction {
    Read,
    Write,
}

impl MeteredSocket {
    pub(crate) fn new(tcp: TcpStream) -> Self {
        let state = SocketState { tcp: Some(tcp), received: 0, written: 0, waiting: [None, None] };
        Self(Arc::new(Mutex::new(state)))
    }

    pub(crate) fn meter(&self) -> SocketMeter {
        SocketMeter(Arc::downgrade(&self.0))
    }

    /// Sets options of the socket.
    pub(crate) fn configure(&self, set: fn(&TcpStream) -> io::Result<()>) -> io::Result<()> {
        self.0.lock().tcp.as_ref().map_or(Ok(()), set)
    }

    /// Runs one `step` of the stream, which gives the number of bytes that it has moved.
    fn poll(
        &self,
        direction: Direction,
        context: &mut Context<'_>,
        step: impl FnOnce(Pin<&mut TcpStream>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let state = &mut *self.0.lock();
        let Some(tcp) = &mut state.tcp else {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the peer is silent")));
        };
        let outcome = step(Pin::new(tcp), context);
        match (&outcome, direction) {
            (Poll::Ready(Ok(bytes)), Direction::Read) => state.received += *bytes as u64,
            (Poll::Ready(Ok(bytes)), Direction::Write) => state.written += *bytes as u64,
            (Poll::Ready(Err(_)), _) => {}
            (Poll::Pending, _) => state.waiting[direction as usize] = Some(context.waker().clone()),
        }
        outcome
    }
}

impl SocketMeter {
    /// `None` once the socket is closed.
    pub(crate) fn traffic(&self) -> Option<Traffic> {
        let state = self.0.upgrade()?;
        let state = state.lock();
        let backlog = unacknowledged_bytes(state.tcp.as_ref()?).min(state.written);
        Some(Traffic { received: state.received, delivered: state.written - backlog, backlog })
    }

    /// Whether the socket was dropped.
    pub(crate) fn is_gone(&self) -> bool {
        self.0.strong_count() == 0
    }

    /// Whether either side has closed the connection, even if bytes before its end are still unread.
    pub(crate) fn is_closed(&self) -> bool {
        let Some(state) = self.0.upgrade() else { return true };
        let state = state.lock();
        let Some(tcp) = &state.tcp else { return true };
        let readiness = tcp.ready(Interest::READABLE).now_or_never();
        readiness.is_some_and(|readiness| readiness.map_or(true, |it| it.is_read_closed()))
    }

    /// Closes the socket because its peer is silent. Its reads and writes fail from now on.
    pub(crate) fn cut(&self) {
        let Some(state) = self.0.upgrade() else { return };
        let mut state = state.lock();
        state.tcp = None;
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        waiting.into_iter().flatten().for_each(Waker::wake);
    }
}

/// The bytes that the kernel still keeps for sending. 0 if it does not say.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "rustix has no safe form of this request")]
fn unacknowledged_bytes(tcp: &TcpStream) -> u64 {
    use std::os::fd::AsRawFd as _;

    let mut bytes: libc::c_int = 0;
    // SAFETY: the socket is open, and this request writes one `int`.
    let outcome = unsafe { libc::ioctl(tcp.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    if outcome == 0 { u64::try_from(bytes).unwrap_or(0) } else { 0 }
}

#[cfg(not(target_os = "linux"))]
fn unacknowledged_bytes(_: &TcpStream) -> u64 {
    0
}

impl AsyncRead for MeteredSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = self.poll(Direction::Read, context, |tcp, context| {
            tcp.poll_read(context, buffer).map_ok(|()| buffer.filled().len() - before)
        });
        read.map_ok(drop)
    }
}

impl AsyncWrite for MeteredSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(Direction::Write, context, |tcp, context| tcp.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(Direction::Write, context, |tcp, context| {
            tcp.poll_write_vectored(context, slices)
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let ended = self.poll(Direction::Write, context, |tcp, context| {
            tcp.poll_shutdown(context).map_ok(|()| 0)
        });
        ended.map_ok(drop)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    async fn connected() -> (MeteredSocket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let near = TcpStream::connect(address).await.expect("connected");
        (MeteredSocket::new(near), listener.accept().await.expect("accepted").0)
    }

    #[tokio::test]
    async fn bytes_count_as_delivered_only_when_the_peer_has_room_for_them() {
        let (mut near, mut far) = connected().await;
        let meter = near.meter();
        let block = vec![7; 1 << 20];
        let mut written = near.write(&block).await.unwrap();
        while let Some(bytes) = near.write(&block).now_or_never() {
            written += bytes.unwrap();
        }
        let full = meter.traffic().unwrap();
        assert!(full.backlog > 0 && full.delivered + full.backlog == written as u64, "{full:?}");

        far.read_exact(&mut vec![0; written]).await.unwrap();
        far.write_all(b"ok").await.unwrap();
        near.read_exact(&mut [0; 2]).await.unwrap();
        let drained = Traffic { received: 2, delivered: written as u64, backlog: 0 };
        assert_eq!(meter.traffic(), Some(drained));
    }

    #[tokio::test]
    async fn a_cut_wakes_the_reader_and_closes_the_connection() {
        let (mut near, mut far) = connected().await;
        let meter = near.meter();
        let reading = tokio::spawn(async move { near.read(&mut [0]).await });
        tokio::task::yield_now().await;
        meter.cut();
        assert_eq!(reading.await.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(far.read(&mut [0]).await.unwrap(), 0);
        assert_eq!(meter.traffic(), None);
    }

    #[tokio::test]
    async fn the_end_of_a_connection_shows_behind_unread_bytes() {
        let (mut near, mut far) = connected().await;
        far.write_all(b"ab").await.unwrap();
        near.read_exact(&mut [0]).await.unwrap();
        assert!(!near.meter().is_closed());
        drop(far);
        while !near.meter().is_closed() {
            tokio::task::yield_now().await;
        }
    }
}
