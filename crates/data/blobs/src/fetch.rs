//! Fetching one window of stripes: runs the grid's decisions against the drives.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use erasure::{BlobShape, Codec};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use net::{Frame, FrameRun, ReadSource, ShardError, ShardId};
use parking_lot::Mutex;
use tracing::field::display;
use tracing::{Instrument as _, Span, debug, error, warn};
use types::BlobId;
use types::limits::FRAME_BYTES;

use super::distance::Distance;
use super::latency::ReadKind;
use super::plan::{Ask, Grid, Next, Trust};
use super::states::SLOW_ROUND_TRIP;
use super::window::Window;
use super::{Damage, DamageKind, Inner, OnDamage, Relocate, ShardCopy, StoredBlob};
use crate::error::ReadError;
use crate::spans;

/// A shard that was overtaken is left alone for so many windows.
const AVOID_WINDOWS: u32 = 16;
/// A drive that has not answered a read by now will not.
const READ_MAX: Duration = Duration::from_secs(30);
/// The same for a read whose carrier ends it when it stops making progress. Many such reads may share a narrow line.
const WATCHED_READ_MAX: Duration = Duration::from_secs(600);
/// While a read waits, it looks the copies up again this often, because a shard may have left the drive that hangs.
const STUCK_AFTER: Duration = Duration::from_secs(2);
/// While a read can go on, a missing shard causes a new look-up at most this often.
const LOOK_UP_LIFE: Duration = Duration::from_secs(30);

/// Fetches windows of one blob, one after the other, and remembers what it learns about the shards. Clones fetch side by
/// side, and each learns for itself.
#[derive(Clone)]
pub(crate) struct Fetcher {
    store: Arc<Inner>,
    id: BlobId,
    shape: BlobShape,
    codec: Codec,
    shards: Vec<Shard>,
    callbacks: Arc<Callbacks>,
    /// The true copies could not be looked up: what is missing may just be elsewhere, or the blob deleted.
    unsure: bool,
    /// The start of the newest look-up that was followed. An older one could move a shard back to a drive that it has left.
    followed_at: Duration,
    pub(crate) check: FrameCheck,
    has_waited: bool,
    has_met_device: bool,
}

/// What proves that the full frames of a read are sound. Short frames, and the lengths of all, are always checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameCheck {
    /// The fetcher verifies their checksums.
    Checksums,
    /// The caller verifies the cipher's tags over all bytes that it uses.
    Tags,
}

/// What all clones of a fetcher share.
struct Callbacks {
    on_damage: OnDamage,
    reported: Mutex<Vec<ShardCopy>>,
    relocate: Option<Relocate>,
    last_look_up: tokio::sync::Mutex<Option<CopyLookUp>>,
}

#[derive(Clone)]
struct CopyLookUp {
    /// On the monotonic clock.
    began: Duration,
    /// `None` if it has failed.
    copies: Option<Vec<ShardCopy>>,
}

/// What a read knows of one shard.
#[derive(Clone, Copy, Default)]
struct Shard {
    place: Option<ShardCopy>,
    /// Why it is not used any more.
    out: Option<DamageKind>,
    /// Windows for which it is asked last.
    avoid: u32,
}

/// A read under way.
struct Pending {
    ask: Ask,
    place: ShardCopy,
    since: Duration,
    late_after: Duration,
    lost_after: Duration,
    /// The wait after which it is judged next.
    judged_after: Duration,
    span: Span,
}

impl Pending {
    fn is_stuck(&self, now: Duration) -> bool {
        now >= self.since + self.late_after.max(STUCK_AFTER)
    }
}

struct Reply {
    ask: Ask,
    place: ShardCopy,
    took: Duration,
    /// Set unless the drive answered within the call.
    has_waited: bool,
    frames: Result<FrameRun, ShardError>,
}

type Running = FuturesUnordered<BoxFuture<'static, Reply>>;

impl Fetcher {
    pub(crate) fn new(
        store: Arc<Inner>,
        blob: StoredBlob,
        on_damage: OnDamage,
        relocate: Option<Relocate>,
    ) -> Self {
        let shape = BlobShape { geometry: blob.geometry, len: blob.len };
        let codec = store.codec(blob.geometry, blob.matrix);
        let mut shards = vec![Shard::default(); blob.geometry.total()];
        for copy in blob.copies {
            if let Some(shard) = shards.get_mut(usize::from(copy.index)) {
                shard.place = Some(copy);
            }
        }
        let callbacks = Callbacks {
            on_damage,
            reported: Mutex::default(),
            relocate,
            last_look_up: tokio::sync::Mutex::default(),
        };
        Self {
            store,
            id: blob.id,
            shape,
            codec,
            shards,
            callbacks: Arc::new(callbacks),
            unsure: false,
            followed_at: Duration::ZERO,
            check: FrameCheck::Checksums,
            has_waited: false,
            has_met_device: false,
        }
    }

    pub(crate) fn id(&self) -> BlobId {
        self.id
    }

    pub(crate) fn shape(&self) -> BlobShape {
        self.shape
    }

    /// Whether a read of the last window had to wait for a disk, a thread or the network.
    pub(crate) fn has_waited(&self) -> bool {
        self.has_waited
    }

    /// Whether any read so far went past a page cache. Later ones may be cached only because the kernel has read ahead.
    pub(crate) fn has_met_device(&self) -> bool {
        self.has_met_device
    }

    /// The round trip to the farthest of the shards that a whole stripe needs; zero if they are on this machine.
    pub(crate) fn round_trip(&self) -> Duration {
        let usable = self.shards.iter().filter(|shard| shard.out.is_none());
        let drives = usable.filter_map(|shard| shard.place).map(|place| place.drive);
        let (local, remote): (Vec<_>, Vec<_>) =
            drives.partition(|drive| self.store.carrier.is_local(*drive));
        let needed = self.shape.geometry.data().saturating_sub(local.len());
        if needed == 0 {
            return Duration::ZERO;
        }
        let mut round_trips = self.store.drives.round_trips(&remote);
        round_trips.sort_unstable();
        round_trips.get(needed - 1).copied().unwrap_or(SLOW_ROUND_TRIP)
    }

    /// The bytes of `range` that lie in `stripes`, in order.
    pub(crate) async fn fetch(
        &mut self,
        stripes: Range<u64>,
        range: &Range<u64>,
    ) -> Result<VecDeque<Bytes>, ReadError> {
        let stripes: Result<Vec<_>, ReadError> = self.window(stripes, range).await?.collect();
        Ok(stripes?.into_iter().flatten().collect())
    }

    /// The same, decoded stripe by stripe.
    pub(crate) async fn window(
        &mut self,
        stripes: Range<u64>,
        range: &Range<u64>,
    ) -> Result<Window, ReadError> {
        self.has_waited = false;
        let mut grid = self.grid(&stripes, range);
        let clock = self.store.runtime.clock.clone();
        let mut running = Running::new();
        let mut pending: Vec<Pending> = Vec::new();
        let mut look_ups = FuturesUnordered::new();
        let mut timer = clock.sleep(READ_MAX);
        let began = clock.monotonic();
        loop {
            match grid.next() {
                Next::Complete => break,
                // Shards may move many times during a slow read, so it never fails on an older look-up.
                Next::Hopeless(_) if self.relocated(&mut grid, began).await => continue,
                Next::Hopeless(row) => return Err(self.verdict(&grid, row)),
                Next::Wait(asks) if asks.is_empty() => {}
                Next::Wait(asks) => {
                    for ask in asks {
                        self.start(ask, stripes.start, &mut grid, &running, &mut pending);
                    }
                    let now = clock.monotonic();
                    timer = clock.sleep(next_look(&pending, now));
                }
            }
            tokio::select! {
                biased;
                Some(reply) = running.next() => {
                    pending.retain(|it| it.ask != reply.ask || it.place != reply.place);
                    self.take_in(reply, stripes.start, &mut grid).await;
                }
                () = &mut timer => {
                    let now = clock.monotonic();
                    self.judge(&mut pending, now, &mut grid);
                    timer = clock.sleep(next_look(&pending, now));
                    if look_ups.is_empty() && pending.iter().any(|it| it.is_stuck(now)) {
                        look_ups.extend(self.look_up_aside(now));
                    }
                }
                // Concurrent with the reads, which must not wait for the metadata.
                Some(found) = look_ups.next() => {
                    self.follow(found, &mut grid);
                }
            }
        }
        self.remember_late(&pending, &grid);
        Ok(Window {
            blob: self.id,
            shape: self.shape,
            codec: self.codec.clone(),
            pool: self.store.frames.clone(),
            grid,
            range: range.clone(),
            first: stripes.start,
            stripes,
        })
    }

    fn grid(&mut self, stripes: &Range<u64>, range: &Range<u64>) -> Grid {
        let rows = (stripes.end - stripes.start) as usize;
        let touched = |stripe: u64, shard: usize| {
            let frame = self.shape.frame_range(stripe, shard);
            frame.start.max(range.start) < frame.end.min(range.end)
        };
        // A range is contiguous, so the frames of one shard that it touches are, too.
        let wanted = (0..self.shape.geometry.data()).map(|shard| {
            let row_touched = |row: &usize| touched(stripes.start + *row as u64, shard);
            let first = (0..rows).find(row_touched).unwrap_or(0);
            first..(first..rows).rfind(row_touched).map_or(first, |last| last + 1)
        });
        let wanted = wanted.collect();
        let (latency, now) = (&self.store.latency, self.store.runtime.clock.monotonic());
        let trust = self.shards.iter_mut().map(|shard| match (shard.place, shard.out) {
            (None, _) | (_, Some(_)) => Trust::Out,
            (Some(_), None) if shard.avoid > 0 => {
                shard.avoid -= 1;
                Trust::Slow
            }
            (Some(place), None) if latency.is_late(place.drive, now) => Trust::Slow,
            (Some(_), None) => Trust::Good,
        });
        let mut grid = Grid::new(rows, wanted, trust.collect());
        let carrier = &*self.store.carrier;
        let zone = self.store.own_zone.drives(&self.store.drives.topology().layout, carrier, now);
        for place in self.shards.iter().filter_map(|shard| shard.place) {
            if carrier.is_local(place.drive) {
                grid.set_distance(usize::from(place.index), Distance::Machine);
            } else if zone.contains(&place.drive) {
                grid.set_distance(usize::from(place.index), Distance::Zone);
            }
        }
        grid
    }

    fn start(
        &self,
        ask: Ask,
        base: u64,
        grid: &mut Grid,
        running: &Running,
        pending: &mut Vec<Pending>,
    ) {
        let Some(place) = self.shards.get(ask.shard).and_then(|shard| shard.place) else {
            ask.stripes.clone().for_each(|row| grid.lost(ask.shard, row));
            return;
        };
        let store = self.store.clone();
        let since = store.runtime.clock.monotonic();
        let span = spans::shard_read(place.drive, place.index, ask.stripes.len());
        let late_after = self.store.latency.late_after(kind_of(&ask, grid));
        let judged_after = late_after;
        let is_watched = store.carrier.watches_reads(place.drive);
        pending.push(Pending {
            ask: ask.clone(),
            place,
            since,
            late_after,
            lost_after: if is_watched { WATCHED_READ_MAX } else { READ_MAX },
            judged_after,
            span: span.clone(),
        });
        let id = self.shard_id(place);
        running.push(Box::pin(async move {
            let (first, count) = (base + ask.stripes.start as u64, ask.stripes.len() as u32);
            let read = store.carrier.read_pooled(place.drive, id, first, count, &store.frames);
            let mut read = read.instrument(span.clone());
            let (frames, has_waited) = match (&mut read).now_or_never() {
                Some(frames) => (frames, false),
                None => (read.await, true),
            };
            if let Err(error) = &frames {
                span.record("error", display(error));
            }
            let took = store.runtime.clock.monotonic().saturating_sub(since);
            Reply { ask, place, took, has_waited, frames }
        }));
    }

    async fn take_in(&mut self, reply: Reply, base: u64, grid: &mut Grid) {
        let Reply { ask, place, took, has_waited, frames } = reply;
        self.has_waited |= has_waited;
        match frames {
            Ok(FrameRun { frames, source }) => {
                self.has_met_device |= source == ReadSource::Device;
                // Reads from the page cache would make every read of a disk seem late.
                if has_waited {
                    self.store.latency.record(kind_of(&ask, grid), took);
                }
                self.store.latency.answered(place.drive, kind_of(&ask, grid), took);
                self.verify(frames, &ask, place, base, grid);
            }
            Err(error) => {
                ask.stripes.clone().for_each(|row| grid.lost(ask.shard, row));
                let kind = match error {
                    ShardError::NotFound(_) => DamageKind::Missing,
                    ShardError::Corrupt { .. } => DamageKind::Corrupt,
                    ShardError::Away(_) => DamageKind::Away,
                    ShardError::Full { .. } | ShardError::Io { .. } | ShardError::Misuse(_) => {
                        DamageKind::Failed
                    }
                };
                // What was on a drive that has left the layout has been moved before.
                let has_left = || self.store.drives.topology().layout.drive(place.drive).is_none();
                if kind == DamageKind::Missing || (kind == DamageKind::Away && has_left()) {
                    let now = self.store.runtime.clock.monotonic();
                    self.relocated(grid, now.saturating_sub(LOOK_UP_LIFE)).await;
                }
                self.give_up(ask.shard, place, kind, grid);
            }
        }
        // An answer of a copy that the shard has meanwhile turned out not to be: the right one is still to be asked.
        let now = self.shards.get(ask.shard).and_then(|shard| shard.place);
        if now.is_some_and(|now| now != place) {
            grid.revive(ask.shard);
        }
    }

    fn verify(
        &mut self,
        frames: Vec<Frame>,
        ask: &Ask,
        place: ShardCopy,
        base: u64,
        grid: &mut Grid,
    ) {
        let id = self.shard_id(place);
        let mut frames = frames.into_iter();
        let mut damaged = false;
        for row in ask.stripes.clone() {
            let stripe = base + row as u64;
            let len = self.shape.frame_len(stripe);
            let is_left_to_tags = self.check == FrameCheck::Tags && len == FRAME_BYTES;
            let sound = |frame: &Frame| {
                frame.payload.len() == len && (is_left_to_tags || frame.verifies(&id, stripe))
            };
            match frames.next().filter(sound) {
                Some(frame) => grid.arrived(ask.shard, row, frame.payload),
                None => {
                    damaged = true;
                    grid.lost(ask.shard, row);
                }
            }
        }
        if damaged {
            self.report(place, DamageKind::Corrupt);
        }
    }

    /// Stops using a copy, unless the shard has turned out to be elsewhere.
    fn give_up(&mut self, shard: usize, place: ShardCopy, kind: DamageKind, grid: &mut Grid) {
        if self.shards.get(shard).is_some_and(|shard| shard.place == Some(place)) {
            self.shards[shard].out = Some(kind);
            grid.set_trust(shard, Trust::Out);
            if kind != DamageKind::Missing || !self.unsure {
                self.report(place, kind);
            }
        }
    }

    fn report(&self, copy: ShardCopy, kind: DamageKind) {
        if self.callbacks.is_first_report(copy) {
            match kind {
                // Said once for the drive, not for each of its shards.
                DamageKind::Away => {
                    debug!(blob = %self.id, index = copy.index, drive = %copy.drive, "read around an absent drive");
                }
                _ => {
                    warn!(blob = %self.id, index = copy.index, drive = %copy.drive, ?kind, "a shard could not be used");
                }
            }
            (self.callbacks.on_damage)(self.id, Damage { copy, kind });
        }
    }

    /// Looks the copies up again, unless a look-up has begun at `since` or later. Whether any shard is elsewhere than was thought.
    async fn relocated(&mut self, grid: &mut Grid, since: Duration) -> bool {
        let Some(relocate) = &self.callbacks.relocate else { return false };
        // Held during the look-up, so that clones share it.
        let mut last = self.callbacks.last_look_up.lock().await;
        let found = match last.clone().filter(|last| last.began >= since.max(self.followed_at)) {
            Some(found) => found,
            None => {
                let began = self.store.runtime.clock.monotonic();
                last.insert(CopyLookUp { began, copies: relocate(self.id).await }).clone()
            }
        };
        drop(last);
        self.unsure = found.copies.is_none();
        self.follow(found, grid)
    }

    /// A look-up that does not hold the shared lock, because the reads may need that while it runs.
    fn look_up_aside(&self, began: Duration) -> Option<BoxFuture<'static, CopyLookUp>> {
        let copies = self.callbacks.relocate.as_ref()?(self.id);
        Some(copies.map(move |copies| CopyLookUp { began, copies }).boxed())
    }

    /// Takes the places of the shards from a look-up. Whether any has moved.
    fn follow(&mut self, found: CopyLookUp, grid: &mut Grid) -> bool {
        let is_newest = found.began >= self.followed_at;
        let Some(copies) = found.copies.filter(|_| is_newest) else { return false };
        self.followed_at = found.began;
        let mut moved = false;
        for copy in copies {
            let index = usize::from(copy.index);
            let Some(shard) = self.shards.get_mut(index) else { continue };
            if shard.place != Some(copy) {
                *shard = Shard { place: Some(copy), ..Shard::default() };
                grid.revive(index);
                moved = true;
            }
        }
        moved
    }

    /// Marks what is late, and gives up what will not come.
    fn judge(&mut self, pending: &mut Vec<Pending>, now: Duration, grid: &mut Grid) {
        pending.retain(|it| self.shards[it.ask.shard].place == Some(it.place));
        for read in pending.iter_mut() {
            let waited = now.saturating_sub(read.since);
            if waited >= read.late_after {
                read.judged_after = read.lost_after.min(waited + STUCK_AFTER);
            }
            let Pending { ask, place, late_after, lost_after, span, .. } = &*read;
            if waited >= *lost_after {
                ask.stripes.clone().for_each(|row| grid.lost(ask.shard, row));
                self.give_up(ask.shard, *place, DamageKind::Away, grid);
            } else if waited >= *late_after && grid.trust(ask.shard) == Trust::Good {
                debug!(blob = %self.id, shard = ask.shard, "a shard is late, asking others too");
                span.record("hedged", true);
                grid.set_trust(ask.shard, Trust::Slow);
            }
        }
        pending.retain(|pending| now.saturating_sub(pending.since) < pending.lost_after);
    }

    /// What others overtook is left alone for a while; and its time so far is a measurement too.
    fn remember_late(&mut self, pending: &[Pending], grid: &Grid) {
        let now = self.store.runtime.clock.monotonic();
        for Pending { ask, since, .. } in pending {
            if grid.trust(ask.shard) == Trust::Slow {
                self.store.latency.record(kind_of(ask, grid), now.saturating_sub(*since));
                let shard = &mut self.shards[ask.shard];
                shard.avoid = AVOID_WINDOWS;
                if let Some(place) = shard.place {
                    self.store.latency.overtaken(place.drive, now);
                }
            }
        }
    }

    /// Why a stripe cannot be read: for ever, or until drives come back.
    fn verdict(&self, grid: &Grid, row: usize) -> ReadError {
        let may_come_back = |(index, shard): &(usize, &Shard)| {
            let gone = matches!(shard.out, Some(DamageKind::Away | DamageKind::Failed));
            gone && grid.frame(*index, row).is_none()
        };
        // Frames that were not asked for, or are not awaited any more, may be whole too.
        let here = (0..self.shards.len()).filter(|&index| grid.may_be_whole(index, row)).count();
        let away = self.shards.iter().enumerate().filter(may_come_back).count();
        let verdict = match here + away >= self.shape.geometry.data() {
            true => ReadError::Unavailable,
            false => ReadError::Corrupt,
        };
        error!(blob = %self.id, whole = here, away, %verdict, "a blob could not be read");
        verdict
    }

    fn shard_id(&self, place: ShardCopy) -> ShardId {
        ShardId { blob: self.id, index: place.index, copy: place.copy }
    }
}

impl Callbacks {
    fn is_first_report(&self, copy: ShardCopy) -> bool {
        let mut reported = self.reported.lock();
        let is_first = !reported.contains(&copy);
        if is_first {
            reported.push(copy);
        }
        is_first
    }
}

fn kind_of(ask: &Ask, grid: &Grid) -> ReadKind {
    ReadKind { distance: grid.distance(ask.shard), frames: ask.stripes.len() }
}

/// When the next pending read becomes late or stuck, or is to be given up.
fn next_look(pending: &[Pending], now: Duration) -> Duration {
    let looks = pending.iter().map(|it| (it.since + it.judged_after).saturating_sub(now));
    looks.min().unwrap_or(READ_MAX)
}
