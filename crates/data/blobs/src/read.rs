//! Reads a range of a blob in windows of stripes. A window is fetched whole and verified before any of it is given out.
//!
//! While the drives answer from memory, the consumer's own task fetches small windows just in time, so the bytes stay in the
//! processor's cache between reading, verifying and sending. Once a read has waited, tasks fetch ahead. Their windows stay small
//! while page caches answer, and otherwise follow the body's [`Pace`] and the budget. A paused client gives its windows back when memory is short.

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use erasure::{BlobShape, Geometry};
use futures::future::BoxFuture;
use futures::{FutureExt as _, Stream, stream};
use keys::frames::FrameCipher;
use parking_lot::Mutex;
use runtime::Clock;
use tokio::task::coop;
use tracing::Instrument as _;
use types::limits::FRAME_BYTES;

use super::budget::{Budget, Held};
use super::fetch::{Fetcher, FrameCheck};
use super::opener::{Piece, SealedRead, open_window};
use super::pace::{Pace, Source, Stall};
use super::states::SLOW_ROUND_TRIP;
use super::task::Task;
use super::{Inner, OnDamage, Relocate, StoredBlob};
use crate::OutputStream;
use crate::error::ReadError;
use crate::spans;

/// About how many bytes the first window has: a reader waits for all of it.
const FIRST_BYTES: usize = 1 << 20;
/// About how many bytes later windows have while no read has waited.
const CACHED_BYTES: usize = 512 << 10;
/// The least bytes of a window that page caches serve through another thread or machine. Each window costs calls and wakes.
const NEARBY_BYTES: usize = 2 << 20;
/// Such windows grow with the round trip, so that all together carry this many bytes a second.
const NEARBY_BYTES_PER_SECOND: f64 = 800e6;
/// Such windows that a reader has in flight.
const NEARBY_WINDOWS: usize = 2;
/// With more windows in flight in the process, each reader has one: a second would only cost memory and connections.
const UNCROWDED_WINDOWS: usize = 4;
/// The largest window reads 4 MiB of each shard: a spinning disk then transfers for longer than it seeks.
const WINDOW_MAX_STRIPES: usize = 64;
/// The same limit for wide geometries.
const WINDOW_MAX_BYTES: usize = 32 << 20;
/// Windows in flight over a slow line. From disks nearby it is one, because two reads of one file make a disk seek between them.
const SLOW_LINE_WINDOWS: usize = 3;
/// The largest window that a paused client may keep when memory is short.
const KEPT_MAX_BYTES: usize = 2 << 20;
/// How often a reader that holds more checks whether its client has paused.
const WATCH_PERIOD: Duration = Duration::from_millis(250);

/// What the reads of one body share: memory for a stripe, so that none of them waits for memory, and the body's pace.
pub struct ReadBase {
    _held: Held,
    budget: Budget,
    pace: Arc<Pace>,
    stripe_bytes: usize,
}

impl ReadBase {
    /// For a body of `len` bytes that is cut `like` this.
    pub(crate) async fn acquire(
        store: &Inner,
        len: u64,
        like: Geometry,
    ) -> Result<Arc<Self>, ReadError> {
        let stripe_bytes = like.data() * FRAME_BYTES;
        // A frame is always read whole.
        let bytes = usize::try_from(len).unwrap_or(usize::MAX).saturating_add(2 * FRAME_BYTES);
        let held = store.budget.acquire(bytes.min(stripe_bytes)).instrument(spans::memory()).await;
        Ok(Arc::new(Self {
            _held: held.map_err(|_| ReadError::Busy)?,
            budget: store.budget.clone(),
            pace: Pace::new(store.runtime.clock.clone()),
            stripe_bytes,
        }))
    }

    /// A base for a later blob of the body, if that should begin now: it starts `distance` bytes ahead of the client.
    pub fn try_ahead(&self, distance: u64) -> Option<Arc<Self>> {
        let source = self.pace.source();
        let window_bytes = max_stripes(self.stripe_bytes) * self.stripe_bytes;
        let max_bytes = windows_in_flight(source) * at_most_needed(source, window_bytes);
        if distance >= max_bytes as u64 {
            return None;
        }
        if distance >= self.pace.lead_bytes().min(self.budget.window_max_bytes()) as u64 {
            return None;
        }
        Some(Arc::new(Self {
            _held: self.budget.try_extra(self.stripe_bytes)?,
            budget: self.budget.clone(),
            pace: self.pace.clone(),
            stripe_bytes: self.stripe_bytes,
        }))
    }
}

fn max_stripes(stripe_bytes: usize) -> usize {
    (WINDOW_MAX_BYTES / stripe_bytes).min(WINDOW_MAX_STRIPES)
}

fn windows_in_flight(source: Source) -> usize {
    match source {
        Source::Memory => 0,
        Source::Caches { windows, .. } => windows,
        Source::Drives => 1,
        Source::SlowLine => SLOW_LINE_WINDOWS,
    }
}

/// The bytes of a window that could have `bytes`. Only a disk or a slow line gains from a large one, which leaves the
/// processor's cache before it is sent.
fn at_most_needed(source: Source, bytes: usize) -> usize {
    match source {
        Source::Caches { window_bytes, .. } => bytes.min(window_bytes),
        Source::Memory | Source::Drives | Source::SlowLine => bytes,
    }
}

/// Counts the windows of all readers that are in flight. Each holds a clone.
#[derive(Clone, Default)]
pub(crate) struct FetchCount(Arc<()>);

impl FetchCount {
    fn windows(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

/// Where the window of `bytes` came from that `fetcher` has just fetched.
fn source_of(fetcher: &Fetcher, bytes: usize, fetches: &FetchCount) -> Source {
    if !fetcher.has_waited() && !fetcher.has_met_device() {
        return Source::Memory;
    }
    // The round trip does not matter to a small body, and may take a probe to find out.
    let round_trip = if bytes >= CACHED_BYTES { fetcher.round_trip() } else { Duration::ZERO };
    if !fetcher.has_met_device() {
        cached_source(round_trip, fetches.windows())
    } else if round_trip >= SLOW_ROUND_TRIP {
        Source::SlowLine
    } else {
        Source::Drives
    }
}

/// All windows `in_flight` fill the line together. Many of them also lengthen the measured round trip, because they queue at
/// the processors, and larger ones would then only cost memory.
fn cached_source(round_trip: Duration, in_flight: usize) -> Source {
    let line_bytes = (round_trip.as_secs_f64() * NEARBY_BYTES_PER_SECOND) as usize;
    Source::Caches {
        window_bytes: NEARBY_BYTES.max(line_bytes / in_flight.max(NEARBY_WINDOWS)),
        windows: if in_flight > UNCROWDED_WINDOWS { 1 } else { NEARBY_WINDOWS },
    }
}

/// What to read.
pub(crate) struct ReadOrder {
    pub(crate) blob: StoredBlob,
    pub(crate) cipher: Option<FrameCipher>,
    /// Of the plaintext, if there is a cipher.
    pub(crate) range: Range<u64>,
    pub(crate) on_damage: OnDamage,
    pub(crate) relocate: Option<Relocate>,
}

impl ReadOrder {
    /// The bytes of the blob that hold the range.
    fn stored_range(&self) -> Range<u64> {
        let range = match &self.cipher {
            Some(cipher) if !self.range.is_empty() => cipher.sealed_range(&self.range),
            _ => self.range.clone(),
        };
        range.start..range.end.min(self.blob.len)
    }
}

/// Begins now: the first window is here when this returns.
pub(crate) async fn open(store: Arc<Inner>, order: ReadOrder) -> Result<OutputStream, ReadError> {
    let range = order.stored_range();
    if range.is_empty() {
        return Ok(Box::pin(stream::empty()));
    }
    let base = ReadBase::acquire(&store, range.end - range.start, order.blob.geometry).await?;
    let output = Output::new(Reader::new(store, order, base));
    std::future::poll_fn(|cx| output.reader.lock().poll_window(cx).map_ok(|_| ())).await?;
    Ok(Box::pin(output))
}

/// Begins with the first poll; `base` pays.
pub(crate) fn lazy(store: Arc<Inner>, order: ReadOrder, base: Arc<ReadBase>) -> OutputStream {
    Box::pin(Output::new(Reader::new(store, order, base)))
}

/// A range of a blob, window by window.
struct Reader {
    store: Arc<Inner>,
    /// Each window is fetched by a clone, which takes this one's place with what it has learned.
    fetcher: Fetcher,
    base: Arc<ReadBase>,
    sealed: Option<Arc<SealedRead>>,
    /// The stored bytes that the consumer has yet to take.
    range: Range<u64>,
    /// The stripes that no window covers yet.
    unplanned: Range<u64>,
    /// The source of this blob's last window; `None` before the first.
    source: Option<Source>,
    current: Option<PaidWindow>,
    ahead: VecDeque<Task<Fetched>>,
    stall: Option<Stall>,
}

/// The stripes of a window, and what pays for them unless the base does.
struct WindowPlan {
    stripes: u64,
    credit: Option<Held>,
}

/// The outcome of a [`WindowPlan`].
struct Fetched {
    fetcher: Fetcher,
    window: Result<PaidWindow, ReadError>,
    took: Duration,
}

struct PaidWindow {
    pieces: VecDeque<Piece>,
    /// The stripe behind its last one.
    end: u64,
    bytes: usize,
    _credit: Option<Held>,
}

impl Reader {
    fn new(store: Arc<Inner>, order: ReadOrder, base: Arc<ReadBase>) -> Self {
        let range = order.stored_range();
        let ReadOrder { blob, cipher, range: plain, on_damage, relocate } = order;
        let sealed = cipher.map(|cipher| Arc::new(SealedRead { cipher, plain }));
        let mut fetcher = Fetcher::new(store.clone(), blob, on_damage, relocate);
        if sealed.is_some() {
            fetcher.check = FrameCheck::Tags;
        }
        Self {
            unplanned: stripes_of(fetcher.shape(), &range),
            sealed,
            store,
            fetcher,
            base,
            range,
            source: None,
            current: None,
            ahead: VecDeque::new(),
            stall: None,
        }
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, ReadError>> {
        let current = ready!(self.poll_window(cx))?;
        let piece = current.pieces.pop_front().ok_or(ReadError::Corrupt)?;
        self.current.take_if(|current| current.pieces.is_empty());
        self.base.pace.taken((piece.stored_end - self.range.start) as usize);
        self.range.start = piece.stored_end;
        self.read_ahead();
        Poll::Ready(Ok(piece.bytes))
    }

    /// The window with the next byte of the range, which is not empty.
    fn poll_window(&mut self, cx: &mut Context<'_>) -> Poll<Result<&mut PaidWindow, ReadError>> {
        if self.current.is_none() {
            let Poll::Ready(fetched) = self.poll_fetched(cx) else {
                self.stall.get_or_insert_with(|| self.base.pace.stall());
                return Poll::Pending;
            };
            self.stall = None;
            self.take_in(fetched?)?;
        }
        Poll::Ready(self.current.as_mut().ok_or(ReadError::Corrupt))
    }

    fn poll_fetched(&mut self, cx: &mut Context<'_>) -> Poll<Result<Fetched, ReadError>> {
        let mut task = match self.ahead.pop_front() {
            Some(task) => task,
            None => {
                let mut fetch = self.begin(self.plan_needed());
                if let Some(fetched) = fetch.as_mut().now_or_never() {
                    return Poll::Ready(Ok(fetched));
                }
                // The deadlines of shard reads must not depend on the consumer's polls.
                Task::spawn(fetch)
            }
        };
        let fetched = task.poll_unpin(cx);
        if fetched.is_pending() {
            self.ahead.push_front(task);
        }
        fetched
    }

    fn take_in(&mut self, Fetched { fetcher, window, took }: Fetched) -> Result<(), ReadError> {
        let window = window?;
        let source = source_of(&fetcher, window.bytes, &self.store.fetches);
        self.base.pace.fetched(window.bytes, took, source);
        self.source = Some(source);
        self.fetcher = fetcher;
        self.current = Some(window);
        Ok(())
    }

    /// Begins the windows behind the current one, as far as the pace asks and the budget pays for them.
    fn read_ahead(&mut self) {
        let windows = self.source.map_or(0, windows_in_flight);
        while self.ahead.len() < windows && !self.unplanned.is_empty() {
            let Some(plan) = self.plan_ahead() else { return };
            let fetch = self.begin(plan);
            self.ahead.push_back(Task::spawn(fetch));
        }
    }

    /// The window that the consumer waits for. The base pays for one stripe, so there always is one.
    fn plan_needed(&self) -> WindowPlan {
        let bytes = match (self.source, self.base.pace.source()) {
            (None, Source::Memory) => FIRST_BYTES,
            (Some(Source::Memory), _) => CACHED_BYTES,
            (_, source) => at_most_needed(source, self.base.pace.lead_bytes()),
        };
        let stripes = self.window_stripes(bytes);
        let paid = if stripes > 1 { self.pay(stripes) } else { None };
        paid.unwrap_or(WindowPlan { stripes: 1, credit: None })
    }

    fn plan_ahead(&self) -> Option<WindowPlan> {
        let lead_bytes = self.base.pace.lead_bytes();
        let current_end = match &self.current {
            Some(current) => current.end,
            None => self.fetcher.shape().stripe_of(self.range.start),
        };
        let in_flight = self.unplanned.start.saturating_sub(current_end);
        if in_flight >= (lead_bytes / self.stripe_bytes()).max(1) as u64 {
            return None;
        }
        self.pay(self.window_stripes(at_most_needed(self.source?, lead_bytes)))
    }

    /// The stripes in a window of about `bytes`, halved until the budget can afford them.
    fn window_stripes(&self, bytes: usize) -> u64 {
        let usual = (bytes / self.stripe_bytes()).clamp(1, max_stripes(self.stripe_bytes())) as u64;
        let left = self.unplanned.end - self.unplanned.start;
        // A short rest is not worth a window of its own. A range that is not aligned touches one more stripe.
        let mut stripes = if left <= usual + (usual / 4).max(1) { left } else { usual };
        let affordable = (self.store.budget.window_max_bytes() / self.stripe_bytes()) as u64;
        while stripes > affordable.max(1) {
            stripes = stripes.div_ceil(2);
        }
        stripes
    }

    fn pay(&self, stripes: u64) -> Option<WindowPlan> {
        let credit = self.store.budget.try_extra(stripes as usize * self.stripe_bytes())?;
        Some(WindowPlan { stripes, credit: Some(credit) })
    }

    fn begin(&mut self, plan: WindowPlan) -> BoxFuture<'static, Fetched> {
        let stripes = self.unplanned.start..self.unplanned.start + plan.stripes;
        self.unplanned.start = stripes.end;
        let bytes = plan.stripes as usize * self.stripe_bytes();
        let end = stripes.end;
        let sealed = self.sealed.clone();
        let mut fetcher = self.fetcher.clone();
        let range = self.range.clone();
        let clock = self.store.runtime.clock.clone();
        let counted = self.store.fetches.clone();
        Box::pin(async move {
            let _counted = counted;
            let began = clock.monotonic();
            let pieces = open_window(&mut fetcher, stripes, &range, sealed.as_deref()).await;
            let window =
                pieces.map(|pieces| PaidWindow { pieces, end, bytes, _credit: plan.credit });
            Fetched { fetcher, window, took: clock.monotonic().saturating_sub(began) }
        })
    }

    fn holds_much(&self) -> bool {
        let is_large = |current: &PaidWindow| current.bytes > KEPT_MAX_BYTES;
        !self.ahead.is_empty() || self.current.as_ref().is_some_and(is_large)
    }

    /// Drops all windows. The next poll reads their bytes again.
    fn release(&mut self) {
        self.current = None;
        self.ahead.clear();
        self.unplanned = stripes_of(self.fetcher.shape(), &self.range);
    }

    fn stripe_bytes(&self) -> usize {
        self.fetcher.shape().stripe_bytes() as usize
    }
}

fn stripes_of(shape: BlobShape, range: &Range<u64>) -> Range<u64> {
    match range.is_empty() {
        true => 0..0,
        false => shape.stripe_of(range.start)..shape.stripe_of(range.end - 1) + 1,
    }
}

/// The stream. A paused client does not poll it, so a task watches the reader.
struct Output {
    reader: Arc<Mutex<Reader>>,
    watch: Option<Task<()>>,
}

impl Output {
    fn new(reader: Reader) -> Self {
        Self { reader: Arc::new(Mutex::new(reader)), watch: None }
    }
}

impl Stream for Output {
    type Item = Result<Bytes, ReadError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        // A cached blob never waits: without this, a fast client would keep other tasks off the thread.
        let turn = ready!(coop::poll_proceed(cx));
        let mut reader = this.reader.lock();
        if reader.range.is_empty() {
            return Poll::Ready(None);
        }
        let piece = ready!(reader.poll_piece(cx));
        turn.made_progress();
        if piece.is_err() {
            reader.range.start = reader.range.end;
            reader.release();
        }
        if this.watch.is_none() && reader.holds_much() {
            let clock = reader.store.runtime.clock.clone();
            this.watch = Some(Task::spawn(watch(Arc::downgrade(&this.reader), clock)));
        }
        Poll::Ready(Some(piece))
    }
}

/// Releases the reader's windows whenever its client has paused and memory is short.
async fn watch(reader: Weak<Mutex<Reader>>, clock: Arc<dyn Clock>) {
    loop {
        clock.sleep(WATCH_PERIOD).await;
        let Some(shared) = reader.upgrade() else { return };
        // A reader that is locked is being polled.
        let Some(mut reader) = shared.try_lock() else { continue };
        if reader.holds_much() && reader.base.pace.is_paused() && reader.store.budget.is_short() {
            reader.release();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_windows_grow_with_the_round_trip_and_a_crowd_has_one_for_each_reader() {
        let source = |ms, in_flight| cached_source(Duration::from_millis(ms), in_flight);
        let cached = |window_bytes, windows| Source::Caches { window_bytes, windows };
        assert_eq!([0, 4].map(|in_flight| source(1, in_flight)), [cached(2 << 20, 2); 2]);
        assert_eq!([5, 100].map(|in_flight| source(1, in_flight)), [cached(2 << 20, 1); 2]);
        assert_eq!(source(125, 0), cached(50_000_000, 2));
        assert_eq!(source(125, 20), cached(5_000_000, 1));
        assert_eq!(source(40, 40), cached(2 << 20, 1));
    }
}
