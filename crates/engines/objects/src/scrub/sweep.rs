//! The worker `sweep`: goes over all blob records, asks the drives for the copies that they name, and files repair
//! tasks for those that are lost. On request, once in the time of a scrub pass, and for drives that were made again empty,
//! until one round has found nothing missing on them. Only the leader sweeps: it moves no bytes.
//!
//! In format 3 it saves its position and its end, so a restart or a new leader continues the round and begins no other.
//! Without that record a round begins soon after the start.
//!
//! A record is read before the drives are asked, and its copies were durable before it was written: so a copy that is
//! absent is lost, or was replaced meanwhile. Filing reads the record again and ignores copies that it does not
//! name any more.
//!
//! The drives answer from their indexes and directory listings, because a header costs a seek for each large shard. The
//! scrub finds damage inside files. Only a round that an operator has asked for reads the headers too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use blobs::StoredBlob;
use futures::FutureExt as _;
use futures::future::join_all;
use kv::{Batch, Key, KvError, control};
use net::{CopyEvidence, DriveState, Presence, ShardError, ShardId};
use object_records::repair::{Fault, Missed, Reason};
use object_records::upkeep::SweepPass;
use object_records::{BlobLocation, CopyPlace, Home, Record as _};
use runtime::{Gauge, Progress, Urgency, Worker};
use types::{BlobId, CopyId, DriveId, Revision, Token};

use super::add;
use super::pace::Size;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::commit::Verdict;
use crate::metadata::scan::Homes;
use crate::repair::Finding;
use crate::upkeep::refills;

/// The first round begins so long after a start: drives may still be coming.
const AFTER_START: Duration = Duration::from_secs(10);
/// How soon it is noticed that a round was asked for.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The interval at which the position is saved, and the record is read for the work of another leader.
const SAVE_EVERY: Duration = Duration::from_secs(10);
/// Rounds follow each other no faster, however short a scrub pass is.
const ROUND_EVERY_MIN: Duration = Duration::from_secs(600);
/// A drive that takes longer to say what it has is left out.
const PATIENCE: Duration = Duration::from_secs(60);
/// The same limit while a client waits.
const RECHECK_PATIENCE: Duration = Duration::from_secs(2);
/// Blobs in the first piece.
const PIECE_FIRST: u64 = 8;
/// Under load a piece mostly waits for its two round trips, so a smaller one would end no sooner.
const PIECE_MIN: u64 = 256;
const PIECE_MAX: u64 = 1024;

/// Looks for all copies.
pub(crate) struct Sweep {
    engine: Engine,
    round: Option<Round>,
    /// When the next round begins at the latest, on the monotonic clock.
    due: Duration,
    is_asked: bool,
    /// What the next round asks of the drives.
    next_evidence: CopyEvidence,
    size: Size,
    done: u64,
    /// Blobs of the last round.
    last: Option<u64>,
    homes: Homes,
    started: Duration,
    /// The current or last round, as the record shows it or will.
    pass: Option<SweepPass>,
    /// The revision of the record that this worker has last read or written.
    revision: Option<Revision>,
    /// Whether the cluster uses format 3.
    may_save: bool,
    next_load: Duration,
    next_save: Duration,
}

/// A round under way.
#[derive(Default)]
struct Round {
    evidence: CopyEvidence,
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
    /// Those of them that are offline.
    away: Vec<DriveId>,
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
        let started = engine.inner.runtime.clock.monotonic();
        Self {
            engine,
            round: None,
            due: started + AFTER_START,
            is_asked: false,
            next_evidence: CopyEvidence::Names,
            size: Size::new(PIECE_FIRST, PIECE_MIN, PIECE_MAX),
            done: 0,
            last: None,
            homes: Homes::default(),
            started,
            pass: None,
            revision: None,
            may_save: false,
            next_load: Duration::ZERO,
            next_save: Duration::ZERO,
        }
    }

    fn now(&self) -> Duration {
        self.engine.inner.runtime.clock.monotonic()
    }

    fn interval(&self) -> Duration {
        self.engine.inner.options.scrub_pass.max(ROUND_EVERY_MIN)
    }

    /// Takes over the saved round, if another process has written the record.
    async fn load(&mut self) -> Result<(), Failure> {
        let (engine, now) = (self.engine.clone(), self.now());
        if now < self.next_load {
            return Ok(());
        }
        let kv = &*engine.inner.kv;
        self.may_save = self.may_save || tenancy::formats::is_format_3(kv).await?;
        let found = if self.may_save { kv.get(&pass_key()?).await? } else { None };
        self.next_load = now + SAVE_EVERY;
        let Some(found) = found.filter(|it| Some(it.revision) != self.revision) else {
            return Ok(());
        };
        self.revision = Some(found.revision);
        // The next round replaces a damaged record.
        let Ok(pass) = SweepPass::decode(&found.value) else { return Ok(()) };
        let requests = &engine.inner.upkeep.sweep;
        // The saved round replaces this one, whose cause must not be lost.
        if requests.is_unsaved.load(Ordering::Acquire) {
            self.is_asked = true;
            if let Some(Round { evidence: CopyEvidence::Headers, .. }) = self.round {
                self.next_evidence = CopyEvidence::Headers;
            }
        }
        for drive in &pass.skipped {
            if engine.inner.carrier.status(*drive).await.state != DriveState::Away {
                requests.returned.lock().insert(*drive);
            }
        }
        // A resumed round has not seen all records, so it ends no refill.
        let (from, blobs) = (pass.position(), pass.blobs);
        let evidence = if pass.reads_headers { CopyEvidence::Headers } else { CopyEvidence::Names };
        let resumed = Round { from, blobs, evidence, began: now, ..Round::default() };
        self.round = pass.ended_at_ms.is_none().then_some(resumed);
        if let Some(ended) = pass.ended_at_ms {
            // A wrong clock advances the next round, or delays it by one interval at most.
            let age = Duration::from_millis(engine.now().0.saturating_sub(ended.0));
            (self.due, self.last) = (now + self.interval().saturating_sub(age), Some(blobs));
        }
        self.pass = Some(pass);
        Ok(())
    }

    /// A failure only costs the progress since the last save, so the round goes on, also in a full store.
    async fn save(&mut self, round: &Round, has_ended: bool) {
        self.next_save = self.now() + SAVE_EVERY;
        let engine = &self.engine;
        let Some(pass) = &mut self.pass else { return };
        pass.set_position(round.from.as_ref());
        (pass.blobs, pass.ended_at_ms) = (round.blobs, has_ended.then(|| engine.now()));
        let mut is_safe = has_ended;
        if let (true, Ok(key)) = (self.may_save, pass_key()) {
            let mut batch = Batch::default();
            batch.put(key, pass.encode());
            match engine.commit_once(batch).await {
                Ok(Verdict::Committed(revision)) => {
                    (self.revision, is_safe) = (Some(revision), true);
                }
                outcome => tracing::debug!(?outcome, "the position of the sweep is not saved"),
            }
        }
        engine.inner.upkeep.sweep.is_unsaved.fetch_and(!is_safe, Ordering::AcqRel);
    }

    fn should_begin(&self) -> bool {
        let (now, upkeep) = (self.now(), &self.engine.inner.upkeep);
        let (requests, is_set) = (&upkeep.sweep, |flag: &AtomicBool| flag.load(Ordering::Acquire));
        let returned = std::mem::take(&mut *requests.returned.lock());
        let recorded = requests.recorded.load(Ordering::Acquire);
        // A restore may renumber revisions, so any other request counts as new.
        let is_new = recorded != 0 && self.pass.as_ref().is_none_or(|it| it.answers.0 != recorded);
        let is_outdated = self.pass.as_ref().is_some_and(|pass| {
            pass.epoch < self.engine.topology().layout.epoch
                || pass.skipped.iter().any(|drive| returned.contains(drive))
        });
        self.is_asked
            || is_set(&requests.is_asked)
            || is_new
            || is_outdated
            || (is_set(&requests.after_start) && now >= self.started + AFTER_START)
            || upkeep.refills.wants_sweep(now, is_set(&upkeep.repairing))
            || now >= self.due
    }

    /// One round answers all requests together.
    fn begin(&mut self) -> Round {
        let (began, upkeep) = (self.now(), &self.engine.inner.upkeep);
        let requests = &upkeep.sweep;
        requests.is_unsaved.store(true, Ordering::Release);
        requests.is_asked.store(false, Ordering::Release);
        requests.after_start.store(false, Ordering::Release);
        let answers = Revision(requests.recorded.load(Ordering::Acquire));
        let epoch = self.engine.topology().layout.epoch;
        let evidence = std::mem::take(&mut self.next_evidence);
        let reads_headers = matches!(evidence, CopyEvidence::Headers);
        self.pass = Some(SweepPass { v: 1, answers, epoch, reads_headers, ..SweepPass::default() });
        (self.is_asked, self.next_save) = (false, began);
        Round { evidence, began, refills: upkeep.refills.begin(began), ..Round::default() }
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
        for (_, blob) in &blobs {
            engine.note_spread(blob);
        }
        let Looked { losses, silent, away, error } =
            engine.losses(blobs, round.evidence, PATIENCE).await;
        if let Some(SweepPass { skipped, .. }) = &mut self.pass {
            skipped.extend(away);
            skipped.sort_unstable();
            skipped.dedup();
        }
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
        self.save(&round, true).await;
        let now = self.now();
        self.due = now + self.interval();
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

fn pass_key() -> Result<Key, KvError> {
    Ok(control::SWEEP_PASS.key(&[])?)
}

impl Engine {
    /// Files a repair task for lost copies of a blob that was just committed, if its write was slow: since it `began`, a
    /// drive may have been replaced, and a sweep may have ended the refill without seeing this record.
    pub(crate) async fn recheck_slow_write(&self, home: Home, blob: &StoredBlob, began: Duration) {
        if self.inner.runtime.clock.monotonic() >= began + refills::SETTLED_AFTER {
            // Boxed, so that this rare path does not enlarge the future of every write.
            self.recheck_copies(home, BlobLocation::of(blob)).boxed().await;
        }
    }

    /// As [`Self::recheck_slow_write`], for a commit that may have taken any time.
    pub(crate) async fn recheck_copies(&self, home: Home, location: BlobLocation) {
        let blob = location.id;
        let blobs = vec![(home.token(), location)];
        let looked = self.losses(blobs, CopyEvidence::Headers, RECHECK_PATIENCE).boxed().await;
        let copies: Vec<Missed> = looked.losses.into_iter().flat_map(|loss| loss.copies).collect();
        if copies.is_empty() {
            return;
        }
        let findings = [Finding { home, blob, reason: Reason::Scrub, copies }];
        if let Err(failure) = self.file_repair(&findings).boxed().await {
            tracing::warn!(%blob, %failure, "cannot file the repair of a slow write");
        }
    }

    /// The copies of `blobs` that their drives are sure to lack, each as its blob, shard and copy. A client waits for this.
    pub(crate) async fn absent_copies(
        &self,
        home: Home,
        blobs: impl Iterator<Item = BlobLocation>,
    ) -> BTreeSet<(BlobId, u8, CopyId)> {
        let blobs = blobs.map(|blob| (home.token(), blob)).collect();
        let looked = self.losses(blobs, CopyEvidence::Names, RECHECK_PATIENCE).await;
        let mut absent = BTreeSet::new();
        for Loss { location, copies, .. } in looked.losses {
            let missing = copies.into_iter().filter(|missed| missed.fault == Fault::Missing);
            absent.extend(missing.map(|missed| (location.id, missed.index, missed.copy)));
        }
        absent
    }

    /// What is lost of these blobs.
    async fn losses(
        &self,
        blobs: Vec<(Token, BlobLocation)>,
        evidence: CopyEvidence,
        patience: Duration,
    ) -> Looked {
        let mut by_drive: BTreeMap<DriveId, Vec<(usize, CopyPlace)>> = BTreeMap::new();
        for (at, (_, location)) in blobs.iter().enumerate() {
            for place in &location.copies {
                by_drive.entry(place.drive).or_default().push((at, *place));
            }
        }
        let mut lost: Vec<Vec<Missed>> = blobs.iter().map(|_| Vec::new()).collect();
        let (mut silent, mut away, mut error) = (Vec::new(), Vec::new(), None);
        let ask = by_drive.into_iter().map(|(drive, places)| {
            let answer = self.lost_on(drive, places, &blobs, evidence, patience);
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
                Err(ShardError::Away(_)) => away.push(drive),
                Err(failed) => error = Some(failed.to_string()),
            }
        }
        let losses = blobs.into_iter().zip(lost).map(|((token, location), copies)| Loss {
            token,
            location,
            copies,
        });
        let losses = losses.filter(|loss| !loss.copies.is_empty() || loss.location.lacks_shards());
        Looked { losses: losses.collect(), silent, away, error }
    }

    /// Which of these copies on `drive` are lost; each with the number of its blob.
    async fn lost_on(
        &self,
        drive: DriveId,
        places: Vec<(usize, CopyPlace)>,
        blobs: &[(Token, BlobLocation)],
        evidence: CopyEvidence,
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
        let ask = match evidence {
            CopyEvidence::Names => self.inner.carrier.listed(drive, ids),
            CopyEvidence::Headers => self.inner.carrier.presence(drive, ids),
        };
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
        self.load().await.map_err(|failure| failure.to_string())?;
        let mut round = match self.round.take() {
            Some(round) => round,
            None if self.should_begin() => self.begin(),
            None => return Ok(Progress::Idle(LOOK_EVERY)),
        };
        let outcome = self.piece(&mut round).await;
        if outcome.is_ok() && round.from.is_none() {
            return self.end(round).await;
        }
        if outcome.is_ok() && self.now() >= self.next_save {
            self.save(&round, false).await;
        }
        self.round = Some(round);
        outcome.map(|()| Progress::More).map_err(|failure| failure.to_string())
    }

    fn round_asked(&mut self) {
        self.is_asked = true;
        self.next_evidence = CopyEvidence::Headers;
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
