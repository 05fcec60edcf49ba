//! Reads a range of a blob in windows of stripes. A window is fetched whole and verified before any of it is given out.
//!
//! While the drives answer from memory, the consumer's own task fetches small windows just in time, so the bytes stay in the
//! processor's cache between reading, verifying and sending. Once a read has waited, windows are large, and a task fetches the
//! next one while the last one is consumed.

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use erasure::BlobShape;
use futures::{FutureExt as _, Stream};
use tokio::task::{JoinHandle, coop};
use tracing::Instrument as _;
use types::limits::FRAME_BYTES;

use super::budget::Held;
use super::fetch::Fetcher;
use super::{Inner, OnDamage, Relocate, StoredBlob};
use crate::OutputStream;
use crate::error::ReadError;
use crate::spans;

/// About how many bytes the first window has: a reader waits for all of it.
const FIRST_BYTES: usize = 1 << 20;
/// About how many bytes later windows have while no read has waited.
const CACHED_BYTES: usize = 512 << 10;
/// About how many bytes they have afterwards; twice as many are held.
const AHEAD_BYTES: usize = 4 << 20;

/// A range of a blob, window by window.
struct Reader {
    store: Arc<Inner>,
    fetcher: Fetcher,
    range: Range<u64>,
    /// The next stripe to fetch.
    next: u64,
    /// One behind the last.
    end: u64,
    windows: u64,
    /// Pays for one stripe at a time, for the reader's whole life.
    base: Option<Arc<Held>>,
}

/// Verified pieces of the blob, in order.
type Window = VecDeque<Bytes>;

/// A piece that keeps its window paid for: a connection holds pieces, and so their buffers, until its client takes them.
struct PaidPiece {
    bytes: Bytes,
    _credit: Arc<Held>,
}

impl AsRef<[u8]> for PaidPiece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Reader {
    fn new(
        store: Arc<Inner>,
        blob: StoredBlob,
        range: Range<u64>,
        on_damage: OnDamage,
        relocate: Option<Relocate>,
    ) -> Self {
        let shape = BlobShape { geometry: blob.geometry, len: blob.len };
        let range = range.start..range.end.min(blob.len);
        let (next, end) = match range.is_empty() {
            true => (0, 0),
            false => (shape.stripe_of(range.start), shape.stripe_of(range.end - 1) + 1),
        };
        let fetcher = Fetcher::new(store.clone(), blob, on_damage, relocate);
        Self { store, fetcher, range, next, end, windows: 0, base: None }
    }

    fn stripe_bytes(&self) -> usize {
        self.fetcher.shape().stripe_bytes() as usize
    }

    fn base_bytes(&self) -> usize {
        base_bytes(self.range.end.saturating_sub(self.range.start), self.stripe_bytes())
    }

    /// The next stripes to fetch and what pays for them. While something is still `unread`, only what can be
    /// paid for beyond the base. `None`: not now.
    fn plan(&mut self, unread: bool) -> Option<(Range<u64>, Option<Held>)> {
        let about = match (self.windows, self.fetcher.has_waited()) {
            (0, _) => FIRST_BYTES,
            (_, false) if unread => return None,
            (_, false) => CACHED_BYTES,
            (_, true) => AHEAD_BYTES,
        };
        let (usual, left) = ((about / self.stripe_bytes()).max(1) as u64, self.end - self.next);
        // A range that is not aligned touches one more stripe, which is not worth a window of its own.
        let count = if left <= usual + 1 { left } else { usual };
        let credit = match (count, unread) {
            (0, _) => return None,
            (1, false) => None,
            _ => self.store.budget.try_extra(count as usize * self.stripe_bytes()),
        };
        let count = match (&credit, unread) {
            (Some(_), _) => count,
            (None, false) => 1,
            (None, true) => return None,
        };
        Some((self.next..self.next + count, credit))
    }

    async fn fetch(
        &mut self,
        stripes: Range<u64>,
        credit: Option<Held>,
    ) -> Result<Window, ReadError> {
        let pieces = self.fetcher.fetch(stripes.clone(), &self.range).await?;
        self.next = stripes.end;
        self.windows += 1;
        let Some(credit) = credit.map(Arc::new) else { return Ok(pieces) };
        let paid = |bytes| Bytes::from_owner(PaidPiece { bytes, _credit: credit.clone() });
        Ok(pieces.into_iter().map(paid).collect())
    }
}

/// Begins now: the first window is here when this returns.
pub(crate) async fn open(
    store: Arc<Inner>,
    blob: StoredBlob,
    range: Range<u64>,
    (on_damage, relocate): (OnDamage, Option<Relocate>),
) -> Result<OutputStream, ReadError> {
    let mut reader = Box::new(Reader::new(store, blob, range, on_damage, relocate));
    let mut window = Window::new();
    if reader.next < reader.end {
        let base = reader.store.budget.acquire(reader.base_bytes());
        let base = base.instrument(spans::memory()).await;
        reader.base = Some(base.map(Arc::new).map_err(|_| ReadError::Busy)?);
        if let Some((stripes, credit)) = reader.plan(false) {
            window = reader.fetch(stripes, credit).await?;
        }
    }
    Ok(Box::pin(Output { window, ahead: Ahead::Idle(reader) }))
}

/// Bytes that a reader of `len` bytes holds for its whole life.
pub(crate) fn base_bytes(len: u64, stripe_bytes: usize) -> usize {
    // A frame is always read whole.
    let len = usize::try_from(len).unwrap_or(usize::MAX);
    len.saturating_add(2 * FRAME_BYTES).min(stripe_bytes)
}

/// Begins with the first poll; `base` pays.
pub(crate) fn lazy(
    store: Arc<Inner>,
    blob: StoredBlob,
    range: Range<u64>,
    (on_damage, relocate): (OnDamage, Option<Relocate>),
    base: Arc<Held>,
) -> OutputStream {
    let mut reader = Box::new(Reader::new(store, blob, range, on_damage, relocate));
    reader.base = Some(base);
    Box::pin(Output { window: Window::new(), ahead: Ahead::Idle(reader) })
}

/// The stream: the window being consumed, and the one behind it.
struct Output {
    window: Window,
    ahead: Ahead,
}

enum Ahead {
    Idle(Box<Reader>),
    Fetched(Fetched),
    Fetching(Task),
    Over,
}

type Fetched = (Box<Reader>, Result<Window, ReadError>);

/// A window on its way; dropping it stops it.
struct Task(JoinHandle<Fetched>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Ahead {
    /// Begins the next window, if the reader plans one. While the last one is `unread`, or if the drives do not answer at
    /// once, a task fetches it: the deadlines of shard reads must not depend on the consumer's polls.
    fn begin(mut reader: Box<Reader>, unread: bool) -> Self {
        let Some((stripes, credit)) = reader.plan(unread) else { return Self::Idle(reader) };
        let mut fetch = Box::pin(async move {
            let window = reader.fetch(stripes, credit).await;
            (reader, window)
        });
        if !unread && let Some(fetched) = fetch.as_mut().now_or_never() {
            return Self::Fetched(fetched);
        }
        Self::Fetching(Task(tokio::spawn(fetch.in_current_span())))
    }
}

impl Stream for Output {
    type Item = Result<Bytes, ReadError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        // A cached blob never waits: without this, a fast client would keep other tasks off the thread.
        let turn = ready!(coop::poll_proceed(cx));
        loop {
            let ahead = match std::mem::replace(&mut this.ahead, Ahead::Over) {
                Ahead::Idle(reader) => Ahead::begin(reader, !this.window.is_empty()),
                ahead => ahead,
            };
            if let Some(piece) = this.window.pop_front() {
                this.ahead = ahead;
                turn.made_progress();
                return Poll::Ready(Some(Ok(piece)));
            }
            let (reader, window) = match ahead {
                Ahead::Idle(_) | Ahead::Over => return Poll::Ready(None),
                Ahead::Fetched(fetched) => fetched,
                Ahead::Fetching(mut task) => match task.0.poll_unpin(cx) {
                    Poll::Ready(Ok(fetched)) => fetched,
                    // The runtime is shutting down, or a panic that the hook has reported.
                    Poll::Ready(Err(_)) => return Poll::Ready(Some(Err(ReadError::Unavailable))),
                    Poll::Pending => {
                        this.ahead = Ahead::Fetching(task);
                        return Poll::Pending;
                    }
                },
            };
            this.window = window?;
            this.ahead = Ahead::Idle(reader);
        }
    }
}
