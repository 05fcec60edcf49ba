//! Tracks the streams of one HTTP/2 connection: how long none has been open, and how long the client has stalled a reply.
//!
//! An HTTP/2 client stalls a reply by withholding flow-control credit, which the socket does not show. hyper queues a reply's
//! last chunk and drops the body, so a stream counts as open until its last *chunk* is sent or dropped.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes};
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use runtime::Clock;
use tokio::sync::OwnedSemaphorePermit;

/// The streams of one connection. Times are monotonic.
pub(super) struct StreamWatch {
    clock: Arc<dyn Clock>,
    streams: Mutex<Vec<Weak<OpenStream>>>,
    last_closed: Mutex<Duration>,
}

impl StreamWatch {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let last_closed = Mutex::new(clock.monotonic());
        Arc::new(Self { clock, streams: Mutex::default(), last_closed })
    }

    /// Registers a stream. It is open, and holds `permit`, until all clones of the result are dropped.
    pub(super) fn open(self: &Arc<Self>, permit: Option<OwnedSemaphorePermit>) -> Arc<OpenStream> {
        let stream = Arc::new(OpenStream {
            watch: self.clone(),
            backlog: Mutex::default(),
            _permit: permit,
        });
        let mut streams = self.streams.lock();
        streams.retain(|stream| stream.strong_count() > 0);
        streams.push(Arc::downgrade(&stream));
        stream
    }

    /// How long no stream has been open; zero while one is.
    pub(super) fn idle_for(&self) -> Duration {
        if self.streams.lock().iter().any(|stream| stream.strong_count() > 0) {
            return Duration::ZERO;
        }
        self.clock.monotonic().saturating_sub(*self.last_closed.lock())
    }

    pub(super) fn stalls(&self) -> Stalls {
        let now = self.clock.monotonic();
        let stall = |stream: Arc<OpenStream>| match *stream.backlog.lock() {
            Backlog { chunks: 0, .. } => Duration::ZERO,
            Backlog { last_progress, .. } => now.saturating_sub(last_progress),
        };
        let streams = self.streams.lock();
        let stalls = || streams.iter().filter_map(Weak::upgrade).map(stall);
        Stalls {
            shortest: stalls().min().unwrap_or_default(),
            longest: stalls().max().unwrap_or_default(),
        }
    }
}

/// How long the open streams have had bytes to send and have sent none; zero when no stream is open.
pub(super) struct Stalls {
    pub(super) shortest: Duration,
    pub(super) longest: Duration,
}

/// A stream whose request is running or whose reply is not yet sent.
pub(super) struct OpenStream {
    watch: Arc<StreamWatch>,
    backlog: Mutex<Backlog>,
    _permit: Option<OwnedSemaphorePermit>,
}

#[derive(Clone, Copy, Default)]
struct Backlog {
    chunks: usize,
    last_progress: Duration,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        *self.watch.last_closed.lock() = self.watch.clock.monotonic();
    }
}

/// A reply's body whose chunks report their progress.
pub(super) struct WatchedBody<B> {
    inner: B,
    stream: Arc<OpenStream>,
}

impl<B> WatchedBody<B> {
    pub(super) fn new(inner: B, stream: Arc<OpenStream>) -> Self {
        Self { inner, stream }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for WatchedBody<B> {
    type Data = WatchedChunk;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<WatchedChunk>, B::Error>>> {
        let Self { inner, stream } = self.get_mut();
        let watched = |bytes| WatchedChunk::new(bytes, stream.clone());
        Pin::new(inner).poll_frame(cx).map_ok(|frame| frame.map_data(watched))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// Bytes of a reply that wait to be sent.
pub(super) struct WatchedChunk {
    bytes: Bytes,
    stream: Arc<OpenStream>,
}

impl WatchedChunk {
    fn new(bytes: Bytes, stream: Arc<OpenStream>) -> Self {
        let mut backlog = stream.backlog.lock();
        if backlog.chunks == 0 {
            backlog.last_progress = stream.watch.clock.monotonic();
        }
        backlog.chunks += 1;
        drop(backlog);
        Self { bytes, stream }
    }
}

impl Buf for WatchedChunk {
    fn remaining(&self) -> usize {
        self.bytes.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.bytes.chunk()
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        if count > 0 {
            self.stream.backlog.lock().last_progress = self.stream.watch.clock.monotonic();
        }
    }
}

impl Drop for WatchedChunk {
    fn drop(&mut self) {
        self.stream.backlog.lock().chunks -= 1;
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn a_slow_face_is_no_stall_and_an_unsent_chunk_is() {
        let clock = Arc::new(SimClock::default());
        let watch = StreamWatch::new(clock.clone());
        let after_a_minute = || {
            clock.advance(MINUTE);
            (watch.idle_for(), watch.stalls().longest)
        };
        assert_eq!(after_a_minute(), (MINUTE, Duration::ZERO));
        let stream = watch.open(None);
        assert_eq!(after_a_minute(), (Duration::ZERO, Duration::ZERO));
        let mut last = WatchedChunk::new(Bytes::from_static(b"reply"), stream);
        assert_eq!(after_a_minute(), (Duration::ZERO, MINUTE));
        assert_eq!(after_a_minute(), (Duration::ZERO, 2 * MINUTE));
        assert_eq!(watch.stalls().shortest, 2 * MINUTE);
        let running = watch.open(None);
        assert_eq!(watch.stalls().shortest, Duration::ZERO, "it keeps the connection alive");
        drop(running);
        last.advance(1);
        assert_eq!(after_a_minute(), (Duration::ZERO, MINUTE));
        drop(last);
        assert_eq!(after_a_minute(), (MINUTE, Duration::ZERO));
    }
}
