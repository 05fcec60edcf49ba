//! The worker `scrub`: verifies every frame of this machine's drives, slice by slice, and compares the shards with the
//! records.
//!
//! All drives read a small piece at the same time, in one turn of the throttle. A drive that outlasts the turn goes on
//! by itself, so that it holds up no other. A drive that is away is left out until it is back.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, MaybeDone, join_all, maybe_done};
use kv::Batch;
use net::{DriveState, ScrubBudget, ScrubSlice, ShardError};
use object_records::Record as _;
use object_records::scrub as schema;
use runtime::{Gauge, Progress, Urgency, Worker};
use types::DriveId;
use types::limits::SMALL_BATCH_MAX_OPS;

use super::add;
use super::judge::Verdict;
use super::pace::{self, Size, Tour};
use crate::engine::Engine;
use crate::error::Failure;

/// The most that one piece reads.
const PIECE_BYTES: u64 = 8 << 20;
/// The most shards of one piece.
const PIECE_SHARDS: u64 = 256;
/// A piece of full size has as many parts; smaller pieces have fewer.
const PARTS: u64 = 64;
/// A piece that takes longer is given up: the drive hangs. A large shard on a slow disk takes its time.
const PATIENCE: Duration = Duration::from_secs(300);
/// A step waits this long for its pieces, which is the most that the throttle charges.
const STEP_MAX: Duration = Duration::from_secs(10);
/// The time after which the worker notices a new drive.
const LOOK_EVERY: Duration = Duration::from_secs(30);

/// Verifies all shards.
pub(crate) struct Scrub {
    engine: Engine,
    drives: BTreeMap<DriveId, ScrubbedDrive>,
    /// When the drives were last listed, on the monotonic clock.
    listed_at: Duration,
    /// When the positions were last saved, on the monotonic clock.
    saved_at: Duration,
    is_asked: bool,
    bytes: u64,
}

struct ScrubbedDrive {
    tour: Tour,
    size: Size,
    is_in_slice: bool,
    /// The piece that is being read.
    piece: Option<MaybeDone<BoxFuture<'static, ReadPiece>>>,
    /// Set when a slice has ended since the position was saved.
    is_unsaved: bool,
    /// Set until the first slice is saved, so that a machine that keeps restarting still advances.
    is_new: bool,
}

struct ReadPiece {
    found: Result<(ScrubSlice, Result<Verdict, Failure>), ShardError>,
    took: Duration,
}

impl ScrubbedDrive {
    fn new(tour: Tour) -> Self {
        let size = Size::new(1, 1, PARTS);
        Self { tour, size, is_in_slice: false, piece: None, is_unsaved: false, is_new: true }
    }

    fn begin_piece(&mut self, engine: Engine) -> &mut MaybeDone<BoxFuture<'static, ReadPiece>> {
        let (drive, after, parts) = (self.tour.drive, self.tour.after, self.size.get());
        let budget = ScrubBudget {
            bytes: self.tour.piece(PIECE_BYTES * parts / PARTS),
            shards: usize::try_from(PIECE_SHARDS * parts / PARTS).unwrap_or(1),
        };
        let read = async move {
            let (clock, carrier) = (&engine.inner.runtime.clock, &engine.inner.carrier);
            let look = async {
                let slice = carrier.scrub(drive, after, budget).await?;
                let verdict = engine.judge(drive, &slice.seen).await;
                Ok((slice, verdict))
            };
            let began = clock.monotonic();
            let found = engine.patiently(drive, PATIENCE, look).await;
            ReadPiece { found, took: clock.monotonic().saturating_sub(began) }
        };
        self.piece.insert(maybe_done(read.boxed()))
    }

    /// Takes the piece if it has been read.
    fn take_piece(&mut self) -> Option<ReadPiece> {
        let piece = self.piece.as_mut()?;
        (&mut *piece).now_or_never()?;
        let read = Pin::new(piece).take_output();
        self.piece = None;
        read
    }

    /// Acts on what a piece found, and goes on behind it. Returns the bytes that were verified.
    async fn account(&mut self, engine: &Engine, piece: ReadPiece) -> Result<u64, String> {
        let (drive, clock) = (self.tour.drive, &engine.inner.runtime.clock);
        self.size.took(piece.took);
        let (slice, verdict) = match piece.found {
            Ok(found) => found,
            Err(error) => {
                self.is_in_slice = false;
                self.tour.give_up(clock.monotonic());
                // Health reports a drive that is away.
                let is_away = matches!(error, ShardError::Away(_));
                return if is_away { Ok(0) } else { Err(error.to_string()) };
            }
        };
        let settle = async {
            let verdict = verdict?;
            engine.file_repair(&verdict.findings).await?;
            engine.settle_strays(drive, &verdict.strays).await?;
            Ok::<usize, Failure>(verdict.findings.len())
        };
        let settled = engine.patiently(drive, PATIENCE, settle.map(Ok)).await;
        // When this fails, the piece is verified again.
        let damaged = settled.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
        let (figures, tour) = (&engine.inner.scrub, &mut self.tour);
        let frames = slice.seen.iter().filter_map(|seen| seen.header).map(|header| header.frames());
        figures.frames.fetch_add(frames.sum(), Ordering::Relaxed);
        figures.bytes.fetch_add(slice.bytes, Ordering::Relaxed);
        // A drive that does not advance would be read without end.
        let next = slice.next.filter(|next| Some(*next) > tour.after);
        tour.progress.shards += slice.seen.len() as u64;
        tour.progress.damaged += damaged as u64;
        if tour.advance(next, slice.bytes, clock.monotonic(), engine.now()) {
            (self.is_in_slice, self.is_unsaved) = (false, true);
        }
        if next.is_none() {
            add(&figures.passes, 1);
            let (shards, damaged) = (tour.progress.shards, tour.progress.damaged);
            // The pass over a new drive takes no time and proves nothing.
            if shards > 0 {
                tracing::info!(%drive, shards, damaged, "the scrub has finished a pass over a drive");
            }
        }
        Ok(slice.bytes)
    }
}

impl Scrub {
    pub(crate) fn new(engine: Engine) -> Self {
        let (drives, never) = (BTreeMap::new(), Duration::ZERO);
        Self { engine, drives, listed_at: never, saved_at: never, is_asked: false, bytes: 0 }
    }

    fn now(&self) -> Duration {
        self.engine.inner.runtime.clock.monotonic()
    }

    /// Follows the drives that this process scrubs.
    async fn list_drives(&mut self) -> Result<(), Failure> {
        let engine = self.engine.clone();
        let every = pace::interval(engine.inner.options.scrub_pass);
        let (own, carrier) = (engine.drives_to_scrub().await?, &engine.inner.carrier);
        let statuses = join_all(own.iter().map(|drive| carrier.status(*drive))).await;
        let there: BTreeMap<DriveId, u64> = (own.into_iter().zip(statuses))
            .filter(|(_, status)| status.state != DriveState::Away)
            .map(|(drive, status)| (drive, status.used_bytes))
            .collect();
        self.drives.retain(|id, _| there.contains_key(id));
        let new: Vec<_> =
            there.keys().copied().filter(|id| !self.drives.contains_key(id)).collect();
        for (id, progress) in engine.scrub_positions(&new).await? {
            self.drives.insert(id, ScrubbedDrive::new(Tour::new(id, progress, self.now(), every)));
        }
        for (drive, used) in self.drives.values_mut().zip(there.into_values()) {
            drive.tour.used = used;
            if self.is_asked {
                (drive.is_in_slice, drive.piece) = (false, None);
                drive.tour.hurry();
            }
        }
        (self.is_asked, self.listed_at) = (false, self.now());
        Ok(())
    }

    /// Begins the slices that are due. If no drive is in a slice then, returns the time until the next look.
    fn begin_slices(&mut self) -> Option<Duration> {
        let (now, wall) = (self.now(), self.engine.now());
        let pass = self.engine.inner.options.scrub_pass;
        for drive in self.drives.values_mut() {
            if !drive.is_in_slice && drive.tour.due(now) <= now {
                drive.tour.begin(pass, now, wall);
                drive.is_in_slice = true;
            }
        }
        let rests = self.drives.values().map(|drive| drive.tour.due(now).saturating_sub(now));
        self.is_resting().then(|| rests.fold(LOOK_EVERY, Duration::min))
    }

    fn is_resting(&self) -> bool {
        self.drives.values().all(|drive| !drive.is_in_slice)
    }

    /// Reads a piece of each drive that is ready for one; if none is, waits for the slow ones.
    async fn read_pieces(&mut self) {
        let engine = &self.engine;
        let clock = &*engine.inner.runtime.clock;
        let is_ready = |drive: &ScrubbedDrive| drive.is_in_slice && drive.piece.is_none();
        if self.drives.values().any(is_ready) {
            let _turn = engine.throttle().turn(Urgency::Upkeep).await;
            let ready = self.drives.values_mut().filter(|drive| is_ready(drive));
            let pieces: Vec<_> = ready.map(|drive| drive.begin_piece(engine.clone())).collect();
            runtime::timeout(clock, STEP_MAX, join_all(pieces)).await;
        } else {
            let slow: Vec<_> =
                self.drives.values_mut().filter_map(|it| it.piece.as_mut()).collect();
            runtime::timeout(clock, STEP_MAX, join_all(slow)).await;
        }
    }

    /// Saves the positions of all drives together, because each commit costs every replica a sync.
    async fn save(&mut self) -> Result<(), Failure> {
        let mut unsaved: Vec<_> = self.drives.values_mut().filter(|it| it.is_unsaved).collect();
        for drives in unsaved.chunks_mut(SMALL_BATCH_MAX_OPS) {
            let mut batch = Batch::default();
            for drive in drives.iter() {
                batch.put(schema::key(drive.tour.drive), drive.tour.progress.encode());
            }
            self.engine.commit_once(batch).await?;
            for drive in drives {
                (drive.is_unsaved, drive.is_new) = (false, false);
            }
        }
        self.saved_at = self.now();
        Ok(())
    }
}

#[async_trait::async_trait]
impl Worker for Scrub {
    fn name(&self) -> &'static str {
        "scrub"
    }

    fn about(&self) -> &'static str {
        "Verifies all bytes on this machine's drives, and that a record names them."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        if self.is_asked || self.is_resting() || self.now() >= self.listed_at + LOOK_EVERY {
            self.list_drives().await.map_err(|failure| failure.to_string())?;
        }
        if let Some(rest) = self.begin_slices() {
            return Ok(Progress::Idle(rest));
        }
        self.read_pieces().await;
        let every = pace::save_interval(self.engine.inner.options.scrub_pass);
        let is_due = self.now() >= self.saved_at + every;
        let (mut outcome, mut saves) = (Ok(Progress::More), false);
        for drive in self.drives.values_mut() {
            let Some(piece) = drive.take_piece() else { continue };
            let is_awaited = drive.is_new || drive.tour.hurried;
            match drive.account(&self.engine, piece).await {
                Ok(bytes) => self.bytes += bytes,
                Err(error) => outcome = Err(error),
            }
            saves |= !drive.is_in_slice && (is_due || is_awaited);
        }
        if saves {
            self.save().await.map_err(|failure| failure.to_string())?;
        }
        outcome
    }

    fn round_asked(&mut self) {
        self.is_asked = true;
    }

    fn gauge(&self) -> Gauge {
        let rounds = self.drives.values().map(|drive| drive.tour.round());
        let round = rounds.fold((0, 0), |sum, round| (sum.0 + round.0, sum.1 + round.1));
        Gauge { done: self.bytes, round: Some(round), unit: "bytes" }
    }
}
