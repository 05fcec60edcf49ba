//! The worker `sweep`: goes over all blob records, asks the drives for the copies that they name, and files repair
//! tasks for those that are lost. Once soon after a start, on request, once in the time of a scrub pass, and
//! for drives that were made again empty, until one round has found nothing missing on them.
//!
//! A record is read before the drives are asked, and its copies were durable before it was written: so a copy that is
//! absent is lost, or was replaced meanwhile. Filing reads the record again and ignores copies that it does not
//! name any more.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use blobs::StoredBlob;
use futures::FutureExt as _;
use futures::future::join_all;
use kv::Key;
use net::{Presence, ShardError, ShardId};
use object_records::repair::{Fault, Missed, Reason};
use object_records::{BlobLocation, CopyPlace, Home};
use runtime::{Gauge, Progress, Urgency, Worker};
use types::{DriveId, Token};

use super::add;
use super::pace::Size;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::scan::Homes;
use crate::repair::Finding;
use crate::upkeep::refills;

/// The first round begins so long after a start: drives may still be coming.
const AFTER_START: Duration = Duration::from_secs(10);
/// How soon it is noticed that a round was asked for.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Rounds follow each other no faster, however short a scrub pass is.
const ROUND_EVERY_MIN: Duration = Duration::from_secs(600);
/// A drive that takes longer to say what it has is left out.
const PATIENCE: Duration = Duration::from_secs(60);
/// The same limit after a slow write, whose client waits.
const RECHECK_PATIENCE: Duration = Duration::from_secs(2);
/// Blobs of a piece.
const PIECE_MIN: u64 = 8;
/// See [`PIECE_MIN`].
const PIECE_MAX: u64 = 1024;

/// Looks for all copies.
pub(crate) struct Sweep {
    engine: Engine,
    round: Option<Round>,
    /// When the next round begins at the latest, on the monotonic clock.
    due: Duration,
    is_asked: bool,
    size: Size,
    done: u64,
    /// Blobs of the last round.
    last: Option<u64>,
    homes: Homes,
}

/// A round under way.
#[derive(Default)]
struct Round {
    /// The first record that was not looked at.
    from: Option<Key>,
    blobs: u64,
    filed: usize,
    began: Duration,
    /// What it finds of drives that were made again empty.
    refills: refills::Verdict,
    /// What a drive said that could not be asked.
    error: Option<String>,
}

/// What was found of some blobs.
struct Looked {
    losses: Vec<Loss>,
    /// Drives that could not say what they have.
    silent: Vec<DriveId>,
    /// What the last of them said, unless it is away.
    error: Option<String>,
}

/// What is lost of a blob.
struct Loss {
    token: Token,
    location: BlobLocation,
    copies: Vec<Missed>,
}

impl Sweep {
    pub(crate) fn new(engine: Engine) -> Self {
        let due = engine.inner.runtime.clock.monotonic() + AFTER_START;
        let (size, homes) = (Size::new(PIECE_MIN, PIECE_MAX), Homes::default());
        Self { engine, round: None, due, is_asked: false, size, done: 0, last: None, homes }
    }

    fn now(&self) -> Duration {
        self.engine.inner.runtime.clock.monotonic()
    }

    fn should_begin(&mut self) -> bool {
        // All are taken: one round answers them together.
        let asked = self.engine.inner.upkeep.sweep_asked.notified().now_or_never().is_some();
        let (now, upkeep) = (self.now(), &self.engine.inner.upkeep);
        let is_repairing = upkeep.repairing.load(Ordering::Acquire);
        let for_refills = upkeep.refills.wants_sweep(now, is_repairing);
        std::mem::take(&mut self.is_asked) || asked || for_refills || now >= self.due
    }

    fn begin(&self) -> Round {
        let began = self.now();
        let refills = self.engine.inner.upkeep.refills.begin(began);
        Round { began, refills, ..Round::default() }
    }

    /// Looks for the copies of a page of blobs.
    async fn piece(&mut self, round: &mut Round) -> Result<(), Failure> {
        let engine = self.engine.clone();
        let turn = engine.throttle().turn(Urgency::Upkeep).await;
        let began = self.now();
        let mut blobs = Vec::new();
        let mut note = |token, location| blobs.push((token, location));
        let next = engine.visit_blobs(round.from.as_ref(), self.size.get(), &mut note).await?;
        let count = blobs.len();
        blobs.iter().for_each(|(_, blob)| engine.note_spread(blob));
        let Looked { losses, silent, error } = engine.losses(blobs, PATIENCE).await;
        silent.into_iter().for_each(|drive| round.refills.lacks(drive));
        self.size.took(self.now().saturating_sub(began));
        drop(turn);
        let mut findings = Vec::with_capacity(losses.len());
        for loss in losses {
            loss.lacking_drives().for_each(|drive| round.refills.lacks(drive));
            let missing =
                loss.copies.iter().filter(|missed| missed.fault != Fault::Corrupt).count();
            add(&engine.inner.scrub.missing, missing);
            add(&engine.inner.scrub.corrupt, loss.copies.len() - missing);
            findings.extend(self.finding(loss).await?);
        }
        round.filed += engine.file_repair(&findings).await?;
        add(&engine.inner.scrub.blobs, count);
        self.done += count as u64;
        round.blobs += count as u64;
        round.from = next;
        round.error = error.or(round.error.take());
        Ok(())
    }

    async fn finding(&mut self, loss: Loss) -> Result<Option<Finding>, Failure> {
        let id = loss.location.id;
        let home = self.homes.find(&self.engine, loss.token, &loss.location).await?;
        let Some(home) = home else {
            tracing::error!(blob = %id, "all copies of a blob are lost, and nobody knows its bucket");
            return Ok(None);
        };
        Ok(Some(Finding { home, blob: id, reason: Reason::Scrub, copies: loss.copies }))
    }

    async fn end(&mut self, round: Round) -> Result<Progress, String> {
        self.last = Some(round.blobs);
        let every = self.engine.inner.options.scrub_pass.max(ROUND_EVERY_MIN);
        let now = self.now();
        self.due = now + every;
        self.engine.inner.upkeep.refills.end(now, now.saturating_sub(round.began));
        for (drive, refill) in round.refills.done() {
            match self.engine.inner.carrier.refilled(drive, refill).await {
                Ok(()) => tracing::info!(%drive, "a drive has all its shards again"),
                Err(error) => {
                    tracing::warn!(%drive, %error, "a refilled drive still counts as lost")
                }
            }
        }
        if round.filed > 0 {
            tracing::info!(
                blobs = round.blobs,
                filed = round.filed,
                "copies are missing; repairs are filed"
            );
        }
        match round.error {
            Some(error) => Err(format!("not every drive could be asked: {error}")),
            None => Ok(Progress::Idle(LOOK_EVERY)),
        }
    }
}

impl Engine {
    /// Files a repair task for lost copies of a blob that was just committed, if its write was slow: since it `began`, a
    /// drive may have been replaced, and a sweep may have ended the refill without seeing this record.
    pub(crate) async fn recheck_slow_write(&self, home: Home, blob: &StoredBlob, began: Duration) {
        if self.inner.runtime.clock.monotonic() < began + refills::SETTLED_AFTER {
            return;
        }
        // Boxed, so that this rare path does not enlarge the future of every write.
        let blobs = vec![(home.token(), BlobLocation::of(blob))];
        let looked = self.losses(blobs, RECHECK_PATIENCE).boxed().await;
        let copies: Vec<Missed> = looked.losses.into_iter().flat_map(|loss| loss.copies).collect();
        if copies.is_empty() {
            return;
        }
        let findings = [Finding { home, blob: blob.id, reason: Reason::Scrub, copies }];
        if let Err(failure) = self.file_repair(&findings).boxed().await {
            tracing::warn!(blob = %blob.id, %failure, "cannot file the repair of a slow write");
        }
    }

    /// What is lost of these blobs.
    async fn losses(&self, blobs: Vec<(Token, BlobLocation)>, patience: Duration) -> Looked {
        let mut by_drive: BTreeMap<DriveId, Vec<(usize, CopyPlace)>> = BTreeMap::new();
        for (at, (_, location)) in blobs.iter().enumerate() {
            for place in &location.copies {
                by_drive.entry(place.drive).or_default().push((at, *place));
            }
        }
        let mut lost: Vec<Vec<Missed>> = blobs.iter().map(|_| Vec::new()).collect();
        let (mut silent, mut error) = (Vec::new(), None);
        let ask = by_drive.into_iter().map(|(drive, places)| {
            let answer = self.lost_on(drive, places, &blobs, patience);
            async move { (drive, answer.await) }
        });
        for (drive, answer) in join_all(ask).await {
            if answer.is_err() {
                silent.push(drive);
            }
            match answer {
                Ok(found) => found.into_iter().for_each(|(at, missed)| {
                    lost.get_mut(at).into_iter().for_each(|lost| lost.push(missed));
                }),
                // It is told elsewhere, and asked again when it is back or has been away for too long.
                Err(ShardError::Away(_)) => {}
                Err(failed) => error = Some(failed.to_string()),
            }
        }
        let losses = blobs.into_iter().zip(lost).map(|((token, location), copies)| Loss {
            token,
            location,
            copies,
        });
        let losses = losses.filter(|loss| !loss.copies.is_empty() || loss.location.lacks_shards());
        Looked { losses: losses.collect(), silent, error }
    }

    /// Which of these copies on `drive` are lost; each with the number of its blob.
    async fn lost_on(
        &self,
        drive: DriveId,
        places: Vec<(usize, CopyPlace)>,
        blobs: &[(Token, BlobLocation)],
        patience: Duration,
    ) -> Result<Vec<(usize, Missed)>, ShardError> {
        let missed =
            |place: &CopyPlace, fault| Missed { index: place.index, copy: place.copy, fault };
        if self.is_out(drive) {
            return Ok(places.iter().map(|(at, p)| (*at, missed(p, Fault::Away))).collect());
        }
        let id = |(at, place): &(usize, CopyPlace)| {
            let (_, location) = blobs.get(*at)?;
            Some(ShardId { blob: location.id, index: place.index, copy: place.copy })
        };
        let ids: Vec<ShardId> = places.iter().filter_map(id).collect();
        let ask = self.inner.carrier.presence(drive, ids);
        let presences = self.patiently(drive, patience, ask).await?;
        let lost = places.iter().zip(presences).filter_map(|((at, place), presence)| {
            let fault = match presence {
                Presence::Whole => return None,
                Presence::Damaged => Fault::Corrupt,
                Presence::Absent => Fault::Missing,
            };
            Some((*at, missed(place, fault)))
        });
        Ok(lost.collect())
    }
}

impl Loss {
    /// The drives that lack a copy which can be made again. Of a blob that is beyond help none is: it says nothing of
    /// them, and would keep them from ever being whole.
    fn lacking_drives(&self) -> impl Iterator<Item = DriveId> {
        let BlobLocation { copies, geometry, .. } = &self.location;
        let is_lost = |place: &CopyPlace| {
            self.copies
                .iter()
                .any(|missed| (missed.index, missed.copy) == (place.index, place.copy))
        };
        let left: BTreeSet<u8> =
            copies.iter().filter(|place| !is_lost(place)).map(|place| place.index).collect();
        let can_be_made = left.len() >= geometry.data();
        copies.iter().filter(move |place| can_be_made && is_lost(place)).map(|place| place.drive)
    }
}

#[async_trait::async_trait]
impl Worker for Sweep {
    fn name(&self) -> &'static str {
        "sweep"
    }

    fn about(&self) -> &'static str {
        "Looks on the drives for all copies that the records name, and files repairs for lost ones."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let mut round = match self.round.take() {
            Some(round) => round,
            None if self.should_begin() => self.begin(),
            None => return Ok(Progress::Idle(LOOK_EVERY)),
        };
        let outcome = self.piece(&mut round).await;
        if outcome.is_ok() && round.from.is_none() {
            return self.end(round).await;
        }
        self.round = Some(round);
        outcome.map(|()| Progress::More).map_err(|failure| failure.to_string())
    }

    fn round_asked(&mut self) {
        self.is_asked = true;
    }

    fn gauge(&self) -> Gauge {
        let position = self.round.as_ref().map(|round| round.blobs);
        let round = self.last.map(|last| {
            let position = position.unwrap_or(last);
            (position, last.max(position))
        });
        Gauge { done: self.done, round, unit: "blobs" }
    }
}
