//! The shard writers of one blob: fed in step, replaced while that is still possible, committed together.

use std::collections::HashSet;
use std::time::Duration;

use erasure::{BlobShape, Geometry};
use futures::StreamExt;
use futures::channel::oneshot;
use futures::stream::FuturesUnordered;
use net::{DeliveryMeter, ShardError, ShardHeader, ShardId, ShardTransport, ShardWriter};
use runtime::Clock;
use tracing::{error, warn};
use types::{BlobId, BucketId, DriveId};

use super::cutter::Batch;
use super::drives::Choice;
use super::patience::{LaggardAllowance, Laggards, QUORUM_MAX, STEP_MAX};
use super::{BlobSpec, Inner, ShardCopy, VoidCopy, copy_id};
use crate::error::{BodyError, StoreError};
use crate::spans::ShardWrite;
use crate::under_way::ListedWrite;

/// How often a write that waits for its body checks that its shards still exist.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What is being written.
#[derive(Clone, Copy)]
pub(crate) struct What {
    pub(crate) blob: BlobId,
    /// See [`super::StoredBlob::asked`].
    pub(crate) asked: BlobSpec,
    /// Length in bytes.
    pub(crate) len: u64,
    /// The bucket under which its record will be.
    pub(crate) home: BucketId,
}

/// All shards of one blob being written. A drive that fails is replaced by the next one for as long as every byte
/// of its shard is at hand, which is while the first batch is under way (1 to 2 MiB of the blob; memory for more
/// would be taken from other requests). A shard that is lost later is left out: as long as a write quorum is left
/// the write goes on, and repair fills the shard in. With fewer it goes on, too, while the blob can be read and there are
/// drives for a smaller geometry: its caller writes it again in that one. What was made, or may have been made, by writers
/// that did not end in a commit becomes void.
pub(crate) struct Writers<'a> {
    store: &'a Inner,
    what: What,
    choice: Choice,
    shards: Vec<Shard>,
    /// Drives that failed this blob.
    failed: HashSet<DriveId>,
    /// All that was fed so far, if that is one batch: a new writer can still begin.
    replay: Option<Batch>,
    fed: usize,
    any_full: bool,
    /// Copies that may be durable, until it is settled which of them count.
    begun: Vec<VoidCopy>,
    listed: ListedWrite,
    allowance: LaggardAllowance,
}

struct Shard {
    id: ShardId,
    drive: DriveId,
    state: State,
}

enum State {
    New(ShardWrite),
    Open(Box<dyn ShardWriter>, ShardWrite),
    Durable,
    Lost(ShardError),
}

/// The way to the drives, and a clock.
type Means<'a> = (&'a dyn ShardTransport, &'a dyn Clock);

/// What a write came to.
pub(crate) struct Written {
    /// The durable copies, by index.
    pub(crate) copies: Vec<ShardCopy>,
    /// Indexes without one.
    pub(crate) missing: Vec<u8>,
    /// Drives that failed the blob.
    pub(crate) failed: HashSet<DriveId>,
    /// Lists the durable copies.
    pub(crate) listed: ListedWrite,
}

/// A step that all shards take.
#[derive(Clone, Copy)]
struct Step<'b> {
    action: Action<'b>,
    /// For shards that begin now.
    catch_up: Option<&'b Batch>,
}

/// What a step does with the shards.
#[derive(Clone, Copy)]
enum Action<'b> {
    Open,
    Feed(&'b Batch),
    /// Finds the shards that were lost since the last step.
    Check,
    Commit,
}

impl<'a> Writers<'a> {
    /// Begins a shard on each chosen drive, or on the next best one.
    ///
    /// # Errors
    /// [`StoreError::Full`] or [`StoreError::TooFewDrives`]; the drives that failed are added to `failed`.
    pub(crate) async fn open(
        store: &'a Inner,
        what: What,
        choice: Choice,
        failed: &mut HashSet<DriveId>,
    ) -> Result<Self, StoreError> {
        let drives = choice.drives.iter().copied().collect();
        let mut writers = Self {
            store,
            what,
            shards: Vec::new(),
            failed: failed.clone(),
            replay: None,
            fed: 0,
            any_full: false,
            begun: Vec::new(),
            allowance: LaggardAllowance::default(),
            listed: ListedWrite::new(&store.under_way, choice.geometry, drives),
            choice,
        };
        writers.shards = (0..)
            .zip(writers.choice.drives.clone())
            .map(|(index, drive)| writers.new_shard(index, drive))
            .collect();
        let opened = writers.step(Step { action: Action::Open, catch_up: None }).await;
        failed.extend(&writers.failed);
        opened.map(|()| writers)
    }

    /// Hands `batch` to every shard while the `next` one is cut, and returns that.
    ///
    /// A client can pause for minutes, and health counts the shards of this write meanwhile. So they are checked while it
    /// waits: a machine that restarts has dropped its shards, although its drives are up again.
    ///
    /// # Errors
    /// Those of `next`, and as [`Self::open`]: fewer shards than a write quorum are left.
    pub(crate) async fn feed_until(
        &mut self,
        batch: Option<Batch>,
        next: impl Future<Output = Result<Option<Batch>, BodyError>>,
    ) -> Result<Option<Batch>, StoreError> {
        let (cutting, mut is_cut) = oneshot::channel::<()>();
        let next = async move {
            let next = next.await;
            drop(cutting);
            next.map_err(StoreError::from)
        };
        let clock = self.store.runtime.clock.clone();
        let tend = async {
            if let Some(batch) = batch {
                self.feed(batch).await?;
            }
            // A check runs to its end, because a step that is dropped loses its shards.
            loop {
                tokio::select! {
                    biased;
                    _ = &mut is_cut => return Ok(()),
                    () = clock.sleep(CHECK_INTERVAL) => self.step_with_replay(Action::Check).await?,
                }
            }
        };
        // The drives get a batch before the next one is cut.
        let ((), next) = futures::try_join!(tend, next)?;
        Ok(next)
    }

    async fn feed(&mut self, batch: Batch) -> Result<(), StoreError> {
        self.fed += 1;
        self.replay = (self.fed == 1).then(|| batch.clone());
        self.step_with_replay(Action::Feed(&batch)).await
    }

    /// Takes a step in which a new shard first gets all that was fed.
    async fn step_with_replay(&mut self, action: Action<'_>) -> Result<(), StoreError> {
        let replay = self.replay.clone();
        self.step(Step { action, catch_up: replay.as_ref() }).await
    }

    /// Makes all shards durable: at least as many as it takes to read the blob.
    ///
    /// # Errors
    /// As [`Self::open`]; what was already durable has been removed, or is void.
    pub(crate) async fn commit(mut self) -> Result<Written, StoreError> {
        let committed = self.step_with_replay(Action::Commit).await;
        let copies = self.shards.iter().filter(|shard| matches!(shard.state, State::Durable));
        let mut copies: Vec<ShardCopy> = copies.map(Shard::copy).collect();
        copies.sort_unstable_by_key(|copy| copy.index);
        if let Err(error) = committed {
            let begun = std::mem::take(&mut self.begun);
            self.store.remove(begun).await;
            return Err(error);
        }
        // What is left was not durable in time, and may be some day.
        self.begun.retain(|begun| !copies.iter().any(|copy| copy.void(begun.shard.blob) == *begun));
        let total = self.choice.geometry.total() as u8;
        let is_missing = |index: &u8| !copies.iter().any(|copy| copy.index == *index);
        let missing = (0..total).filter(is_missing).collect();
        // This entry begins before that of the writers ends, so that the blob is listed at every moment.
        let drives = copies.iter().map(|copy| copy.drive).collect();
        let listed = ListedWrite::new(&self.store.under_way, self.geometry(), drives);
        Ok(Written { copies, missing, failed: std::mem::take(&mut self.failed), listed })
    }

    /// How the blob is cut.
    pub(crate) fn geometry(&self) -> Geometry {
        self.choice.geometry
    }

    /// The ids of the shards' current copies, by index.
    pub(crate) fn ids(&self) -> Vec<ShardId> {
        let mut ids: Vec<ShardId> = self.shards.iter().map(|shard| shard.id).collect();
        ids.sort_unstable();
        ids
    }

    fn new_shard(&self, index: u8, drive: DriveId) -> Shard {
        let copy = copy_id::original(&*self.store.runtime.entropy);
        let state = State::New(ShardWrite::begin(drive, index));
        Shard { id: ShardId { blob: self.what.blob, index, copy }, drive, state }
    }

    fn header(&self, id: ShardId) -> ShardHeader {
        let geometry = self.geometry();
        let shape = BlobShape { geometry, len: self.what.len };
        ShardHeader {
            id,
            data_shards: geometry.data() as u8,
            parity_shards: geometry.parity() as u8,
            blob_len: self.what.len,
            payload_len: shape.shard_len(),
            home: self.what.home.get(),
        }
    }

    /// Takes one step with every shard that is not lost, all at the same time.
    async fn step(&mut self, step: Step<'_>) -> Result<(), StoreError> {
        let (data, quorum) = (self.geometry().data(), self.geometry().write_quorum());
        let (clock, carrier) = (self.store.runtime.clock.clone(), self.store.carrier.clone());
        let (lost, alive): (Vec<Shard>, Vec<Shard>) =
            std::mem::take(&mut self.shards).into_iter().partition(Shard::is_lost);
        let mut used: HashSet<DriveId> = alive.iter().map(|shard| shard.drive).collect();
        let mut behind = Laggards::default();
        let mut running = FuturesUnordered::new();
        let start =
            |shard: Shard, header: ShardHeader| shard.advance((&*carrier, &*clock), header, step);
        for shard in alive {
            self.note_begun(&shard, step);
            behind.add(shard.id, shard.drive, shard.delivery());
            let header = self.header(shard.id);
            running.push(start(shard, header));
        }
        self.shards = lost;
        let (mut done, mut awaited, mut timed_out) = (0, 0, false);
        let began = clock.monotonic();
        let mut limit = clock.sleep(STEP_MAX);
        while !timed_out && !running.is_empty() && self.may_go_on(done + running.len(), step) {
            tokio::select! {
                biased;
                Some(shard) = running.next() => {
                    behind.remove(shard.id);
                    if matches!(shard.state, State::Durable) {
                        self.store.drives.came_along(shard.drive);
                    }
                    match self.replace(&shard, &mut used) {
                        Some(new) => {
                            self.note_begun(&new, step);
                            behind.add(new.id, new.drive, None);
                            let header = self.header(new.id);
                            running.push(start(new, header));
                        }
                        None => {
                            done += usize::from(!shard.is_lost());
                            self.shards.push(shard);
                        }
                    }
                    if done > awaited && awaited < quorum {
                        if done >= quorum {
                            let took = clock.monotonic().saturating_sub(began);
                            self.allowance.earn(took);
                            let drives = behind.shards().map(|(_, drive)| drive);
                            limit = clock.sleep(self.store.drives.grace(drives, took));
                        } else if done >= data {
                            limit = clock.sleep(QUORUM_MAX);
                        }
                        awaited = done;
                    }
                }
                () = &mut limit => {
                    let waited = clock.monotonic().saturating_sub(began);
                    match self.further_wait(step, done, &mut behind, waited) {
                        Some(wait) => limit = clock.sleep(wait),
                        None => timed_out = true,
                    }
                }
            }
        }
        drop(running);
        self.abandon(&behind, timed_out.then(|| clock.monotonic().saturating_sub(began)));
        if self.may_go_on(done, step) { Ok(()) } else { Err(self.shortage()) }
    }

    /// How much longer a step that `done` shards have taken waits for the others, when a wait has ended.
    fn further_wait(
        &mut self,
        step: Step<'_>,
        done: usize,
        behind: &mut Laggards,
        waited: Duration,
    ) -> Option<Duration> {
        if done >= self.geometry().write_quorum() {
            self.allowance.extend(behind)
        } else if behind.are_worth_another_wait() {
            Some(QUORUM_MAX)
        } else if self.may_go_on(done, step) {
            None
        } else {
            STEP_MAX.checked_sub(waited).filter(|rest| !rest.is_zero())
        }
    }

    /// Counts the shards that have not finished a step as lost. Their drives are to blame only after a timeout: a step
    /// also ends when too few shards are left anyway.
    fn abandon(&mut self, behind: &Laggards, timed_out_after: Option<Duration>) {
        for (id, drive) in behind.shards() {
            if let Some(waited) = timed_out_after {
                self.store.drives.left_behind(drive, waited);
                self.note_loss(id, drive, &ShardError::Away(drive));
            }
            self.shards.push(Shard { id, drive, state: State::Lost(ShardError::Away(drive)) });
        }
    }

    /// Whether the write goes on when so many shards take a step.
    fn may_go_on(&self, shards: usize, step: Step<'_>) -> bool {
        let geometry = self.geometry();
        if shards >= geometry.write_quorum() {
            return true;
        }
        // Before the body, another choice costs nothing.
        let has_body = !matches!(step.action, Action::Open);
        has_body
            && shards >= geometry.data()
            && self.store.drives.can_narrow(&self.choice, self.what.asked, &self.failed)
    }

    /// For a shard that has just been lost, one in its place, if there is a drive for it and every byte of it
    /// is still at hand.
    fn replace(&mut self, shard: &Shard, used: &mut HashSet<DriveId>) -> Option<Shard> {
        let State::Lost(error) = &shard.state else { return None };
        self.note_loss(shard.id, shard.drive, error);
        used.remove(&shard.drive);
        if self.fed > 0 && self.replay.is_none() {
            return None;
        }
        let drive = self.store.drives.replacement(&self.choice, &self.failed, used)?;
        used.insert(drive);
        self.listed.add_drive(drive);
        Some(self.new_shard(shard.id.index, drive))
    }

    fn note_begun(&mut self, shard: &Shard, step: Step<'_>) {
        if matches!(step.action, Action::Commit) {
            self.begun.push(shard.copy().void(shard.id.blob));
        }
    }

    fn note_loss(&mut self, id: ShardId, drive: DriveId, cause: &ShardError) {
        match cause {
            ShardError::Misuse(_) => error!(%drive, shard = ?id, "{cause}"),
            _ => warn!(%drive, shard = ?id, %cause, "a shard could not be written"),
        }
        self.any_full |= matches!(cause, ShardError::Full { .. });
        self.failed.insert(drive);
        self.listed.remove_drive(drive);
        self.store.drives.forget();
    }

    fn shortage(&self) -> StoreError {
        if self.any_full { StoreError::Full } else { StoreError::TooFewDrives }
    }
}

impl Drop for Writers<'_> {
    fn drop(&mut self) {
        self.store.void.add(self.begun.drain(..));
    }
}

impl Shard {
    fn is_lost(&self) -> bool {
        matches!(self.state, State::Lost(_))
    }

    fn delivery(&self) -> Option<DeliveryMeter> {
        let State::Open(writer, _) = &self.state else { return None };
        writer.delivery()
    }

    fn copy(&self) -> ShardCopy {
        ShardCopy { index: self.id.index, drive: self.drive, copy: self.id.copy }
    }

    async fn advance(self, means: Means<'_>, header: ShardHeader, step: Step<'_>) -> Self {
        let Self { id, drive, state } = self;
        let state = match advanced(state, means, drive, header, step).await {
            Ok(state) => state,
            Err(error) => State::Lost(error),
        };
        Self { id, drive, state }
    }
}

async fn advanced(
    state: State,
    (carrier, clock): Means<'_>,
    drive: DriveId,
    header: ShardHeader,
    step: Step<'_>,
) -> Result<State, ShardError> {
    let frames_of = |batch: &Batch| batch.frames(&header.id);
    let (mut writer, frames, mut told) = match state {
        State::New(mut told) => {
            told.asks(clock);
            (carrier.create(drive, header).await?, step.catch_up.map(frames_of), told)
        }
        State::Open(writer, mut told) => {
            told.asks(clock);
            let frames = match step.action {
                Action::Feed(batch) => Some(frames_of(batch)),
                Action::Check => Some(Vec::new()),
                Action::Open | Action::Commit => None,
            };
            (writer, frames, told)
        }
        state @ (State::Durable | State::Lost(_)) => return Ok(state),
    };
    if let Some(frames) = frames {
        writer.write(frames).await?;
    }
    if !matches!(step.action, Action::Commit) {
        told.done(clock);
        return Ok(State::Open(writer, told));
    }
    writer.commit().await?;
    told.done(clock);
    Ok(State::Durable)
}
