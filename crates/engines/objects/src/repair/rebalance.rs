//! The worker `rebalance`: brings the copies to where the layout wants them, once for each change of it, and empties
//! drives that are draining.
//!
//! A pass first adds up what the drives have and what placement wants there, from the records alone, and then goes over
//! the blobs again and moves what [`super::moves`] says, by the same means as a repair: new copies with new ids,
//! committed under the revision of the blob's record, and the old ones go when no read needs them any more. Blobs that lack
//! something are left to repair, and while repair has work nothing is moved. Where a pass is, is recorded, so that it goes
//! on there after a restart. Copies that could not move are looked after by another pass: when a drive returns, and once in
//! a while.
//!
//! A pass also begins when a sweep, a repair or health's census sees a blob that does not survive a machine or zone although
//! it could. Each start has a census, so this finds the blobs of older releases, and those whose hint a kill has lost.
//!
//! The leader runs the pass and re-encodes; all machines move shards for it ([`super::movers`]).
//!
//! A process may have a stale layout, so a drive's absence from the layout never proves that its copies are useless. Such
//! copies are rebuilt elsewhere and committed as usual; the drive's own scrub later finds what could not be deleted there.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use kv::{Batch, Key};
use net::{DriveState, DriveStatus};
use object_records::{BlobLocation, Record as _, blob, kind_of, rebalance as schema};
use placement::DriveRole;
use runtime::{Backoff, Gauge, Progress, Urgency, Worker};
use types::{BlobId, DriveId, NodeId, Token};

use super::movers::{MoveOrder, MoveOutcome};
use super::moves::{Balance, Moves};
use super::retired::pack;
use super::{SMALL_AT_ONCE, SMALL_BYTES};
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::pass_cost::PassCost;
use crate::metadata::scan::Homes;

/// How soon a change of the layout is noticed, and how often the drives are looked at.
const LOOK: Duration = Duration::from_secs(1);
/// Records that are gone over in one step.
pub(super) const PAGE: u64 = 2000;
/// Where a pass is, is recorded at least this often.
const SAVE_EVERY: Duration = Duration::from_secs(10);
/// When another pass looks after copies that could not move: the pause doubles up to [`AGAIN`].
const AGAIN_MIN: Duration = Duration::from_secs(4);
const AGAIN: Duration = Duration::from_secs(60);
/// It rests this many times as long as the last one took to go over the records.
const REST: u32 = 10;
/// Batches of one step for each machine, so that fast machines need not wait for a slow one after each batch.
const BATCHES_EACH: usize = 2;

/// Whether a drive can take `bytes` of optional work and still keep a fiftieth of its size for clients.
pub fn has_spare_room(status: &DriveStatus, bytes: u64) -> bool {
    status.state == DriveState::Up && status.room_bytes >= bytes + status.capacity_bytes / 50
}

/// Moves copies.
pub(crate) struct Rebalancer {
    engine: Engine,
    homes: Homes,
    pass: Option<Pass>,
    /// The epoch whose pass is over, and when there is another one all the same.
    over: Option<(u64, Duration)>,
    is_asked: bool,
    /// The last pause between passes that left copies; zero if the last pass left none.
    pause: Duration,
    bytes: u64,
    /// Bytes moved and to be moved, of the last pass.
    last: Option<(u64, u64)>,
}

/// A pass under way.
struct Pass {
    record: schema::Progress,
    balance: Balance,
    stage: Stage,
    /// Blobs of the last page of which something moves.
    waiting: VecDeque<Task>,
    /// Whether anything was moved since the pass was last recorded.
    has_moved: bool,
    /// The least parity of the blobs that stay as they are cut.
    least_parity: usize,
    /// There are others.
    has_short: bool,
    /// Exposed blobs that it has yet to reach.
    exposed: u64,
    /// Urgent blobs that it could not help.
    blocked: u64,
    /// Exposed blobs that only a hold keeps.
    held: u64,
    states: HashMap<DriveId, DriveStatus>,
    looked: Duration,
    saved: Duration,
    /// Time that it took to go over the records.
    reading: PassCost,
}

/// What a pass does; and the first record that was not looked at, if it is not the first of all.
enum Stage {
    /// Adds up what is where.
    Weigh(Option<Key>),
    Move(Option<Key>),
    /// All records were looked at.
    End,
}

/// A blob of which something moves.
struct Task {
    token: Token,
    blob: BlobLocation,
    moves: Moves,
}

/// What the records say of a drive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Remaining {
    /// Copies of shards that they name there.
    pub copies: u64,
    /// Bytes of these.
    pub bytes: u64,
}

impl Engine {
    /// The copies that the records of blobs name on this drive. Goes over all blob records.
    ///
    /// # Errors
    /// As the metadata store has them.
    #[runtime::boxed]
    pub async fn remaining(&self, drive: DriveId) -> Result<Remaining, Failure> {
        let (mut remaining, mut from) = (Remaining::default(), None);
        loop {
            let mut count = |_, blob: BlobLocation| {
                let copies = blob.copies.iter().filter(|copy| copy.drive == drive).count() as u64;
                remaining.copies += copies;
                remaining.bytes += copies * blob.shard_bytes();
            };
            from = self.visit_blobs(from.as_ref(), PAGE, &mut count).await?;
            if from.is_none() {
                return Ok(remaining);
            }
        }
    }
}

impl Rebalancer {
    pub(crate) fn new(engine: Engine) -> Self {
        Self {
            engine,
            homes: Homes::default(),
            pass: None,
            over: None,
            is_asked: false,
            pause: Duration::ZERO,
            bytes: 0,
            last: None,
        }
    }

    fn now(&self) -> Duration {
        self.engine.inner.runtime.clock.monotonic()
    }

    async fn work(&mut self) -> Result<Progress, Failure> {
        self.engine.settle_moves().await?;
        let is_asked = std::mem::take(&mut self.is_asked);
        let epoch = self.engine.topology().layout.epoch;
        let pass = self.pass.take().filter(|pass| pass.record.epoch == epoch);
        let pass = match pass {
            None => self.begin(is_asked).await?,
            pass => pass,
        };
        let Some(mut pass) = pass else { return Ok(Progress::Idle(LOOK)) };
        let movers = match self.engine.inner.upkeep.repairing.load(Ordering::Acquire) {
            true => None,
            false if pass.waiting.is_empty() => Some(Vec::new()),
            false => self.engine.movers().await,
        };
        let Some(movers) = movers else {
            self.pass = Some(pass);
            return Ok(Progress::Idle(LOOK));
        };
        // After a failure it goes on from what is recorded.
        if self.advance(&mut pass, &movers).await? {
            self.pass = Some(pass);
            return Ok(Progress::More);
        }
        self.end(pass).await?;
        Ok(Progress::Idle(LOOK))
    }

    /// Begins a pass, or goes on with the one that is recorded, if there is cause.
    async fn begin(&mut self, is_asked: bool) -> Result<Option<Pass>, Failure> {
        let (engine, now) = (&self.engine, self.now());
        let upkeep = &engine.inner.upkeep;
        let by_repair = upkeep.rebalance_asked.notified().now_or_never().is_some();
        // What waited for that drive can move now. Whether anything did is looked up below.
        let has_returned = upkeep.drive_returned.notified().now_or_never().is_some();
        let topology = engine.topology();
        // While the drive was offline, other tiers may have filled in for it.
        let is_asked = is_asked || by_repair || (has_returned && topology.layout.has_tiers());
        // After a pass that left copies, the next one comes anyway.
        let saw_exposed = upkeep.saw_exposed.swap(false, Ordering::AcqRel);
        let is_asked = is_asked || (saw_exposed && self.pause.is_zero());
        let epoch = topology.layout.epoch;
        if has_returned || self.over.is_some_and(|(over, _)| over != epoch) {
            self.pause = Duration::ZERO;
        }
        let is_resting = self.over.is_some_and(|(over, again)| over == epoch && now < again);
        if is_resting && !is_asked && !has_returned {
            return Ok(None);
        }
        let mut record = self.recorded().await?;
        let is_over = record.epoch == epoch && record.ended_at_ms.is_some();
        let drains = topology.layout.drives.iter().any(|d| d.state == DriveRole::Draining);
        // Where others know of a later layout, this one says nothing any more.
        let is_old = record.epoch > epoch;
        if is_old || (is_over && !is_asked && record.left == 0 && !drains) {
            // Another node may have finished what this one left.
            (self.pause, upkeep.waits.lock().moves) = (Duration::ZERO, 0);
            self.over = Some((epoch, if is_old { now + LOOK } else { Duration::MAX }));
            return Ok(None);
        }
        if is_over || record.epoch != epoch {
            upkeep.draining.lock().clear();
            let began_at_ms = engine.now();
            record = schema::Progress { v: 1, epoch, began_at_ms, ..schema::Progress::default() };
        }
        let out = topology.layout.drives.iter().map(|drive| drive.id);
        let out = Arc::new(out.filter(|drive| engine.is_out(*drive)).collect());
        Ok(Some(Pass {
            record,
            least_parity: topology.geometry.parity(),
            has_short: false,
            exposed: 0,
            blocked: 0,
            held: 0,
            balance: Balance::new(topology, out),
            stage: Stage::Weigh(None),
            waiting: VecDeque::new(),
            has_moved: false,
            states: self.takers().await,
            looked: now,
            saved: now,
            reading: PassCost::default(),
        }))
    }

    async fn recorded(&self) -> Result<schema::Progress, Failure> {
        let Some(found) = self.engine.inner.kv.get(&schema::key()).await? else {
            return Ok(schema::Progress::default());
        };
        Ok(schema::Progress::decode(&found.value).unwrap_or_else(|error| {
            tracing::warn!(%error, "all blobs are gone over again to see where their copies are");
            schema::Progress::default()
        }))
    }

    /// Does a piece of a pass. Whether there is more.
    async fn advance(&mut self, pass: &mut Pass, movers: &[NodeId]) -> Result<bool, Failure> {
        let began = self.now();
        if pass.waiting.is_empty() {
            match std::mem::replace(&mut pass.stage, Stage::End) {
                Stage::Weigh(from) => self.weigh(pass, from).await?,
                Stage::Move(from) => self.find(pass, from).await?,
                Stage::End => return Ok(false),
            }
        } else {
            self.move_some(pass, movers).await?;
        }
        if !pass.has_moved {
            pass.reading.add_step(self.now().saturating_sub(began));
        }
        self.engine.inner.upkeep.waits.lock().exposed = pass.exposed;
        if !matches!(pass.stage, Stage::Weigh(_)) {
            *self.engine.inner.upkeep.draining.lock() = pass.balance.draining();
        }
        if pass.has_moved || self.now() >= pass.saved + SAVE_EVERY {
            self.save(pass).await?;
        }
        Ok(true)
    }

    /// Adds up what is where, and what is wanted where, for a page of blobs.
    async fn weigh(&self, pass: &mut Pass, from: Option<Key>) -> Result<(), Failure> {
        let _turn = self.engine.inner.throttle.turn(Urgency::Upkeep).await;
        let topology = self.engine.topology();
        let mut weigh = |_, blob: BlobLocation| {
            pass.balance.weigh(&blob);
            pass.exposed += u64::from(blob.is_exposed(&topology));
            let is_misshapen =
                topology.is_misshapen(blob.asked, blob.geometry, &blob.copy_drives());
            match is_misshapen || pass.balance.is_short(&blob) {
                true => pass.has_short = true,
                false => pass.least_parity = pass.least_parity.min(blob.geometry.parity()),
            }
        };
        let next = self.engine.visit_blobs(from.as_ref(), PAGE, &mut weigh).await?;
        pass.stage = match next {
            Some(next) => Stage::Weigh(Some(next)),
            None => Stage::Move(pass.record.position()),
        };
        if let Stage::Move(_) = pass.stage {
            pass.record.total_bytes = pass.record.moved_bytes + pass.balance.bytes_to_move();
        }
        Ok(())
    }

    /// Looks for blobs that are not where they should be, in a page of them.
    async fn find(&mut self, pass: &mut Pass, from: Option<Key>) -> Result<(), Failure> {
        self.look_at_drives(pass).await;
        let _turn = self.engine.inner.throttle.turn(Urgency::Upkeep).await;
        let Pass { balance, states, waiting, record, .. } = pass;
        let takes = |drive| is_up(states, drive);
        let mut look = |token, blob: BlobLocation| {
            if !balance.is_in_place(&blob) {
                let moves = balance.moves(&blob, takes);
                if balance.is_urgent(&blob) || !moves.shards.is_empty() {
                    waiting.push_back(Task { token, blob, moves });
                } else {
                    record.left += moves.stuck as u64;
                }
            }
        };
        let next = self.engine.visit_blobs(from.as_ref(), PAGE, &mut look).await?;
        pass.stage = next.map_or(Stage::End, |next| Stage::Move(Some(next)));
        Ok(())
    }

    async fn look_at_drives(&self, pass: &mut Pass) {
        if self.now() >= pass.looked + LOOK {
            (pass.states, pass.looked) = (self.takers().await, self.now());
        }
    }

    /// How the drives are that may take copies.
    async fn takers(&self) -> HashMap<DriveId, DriveStatus> {
        let statuses = self.engine.drive_statuses().await.into_iter();
        let active = statuses.filter(|(drive, _)| drive.state == DriveRole::Active);
        active.map(|(drive, status)| (drive.id, status)).collect()
    }

    /// Moves what waits, in batches: some small blobs together, or a large one.
    async fn move_some(&mut self, pass: &mut Pass, movers: &[NodeId]) -> Result<(), Failure> {
        let is_small = |task: &&Task| task.blob.len <= SMALL_BYTES && !task.moves.is_recut;
        let count = if movers.is_empty() { 1 } else { BATCHES_EACH * (movers.len() + 1) };
        let most = pass.waiting.len().div_ceil(count).min(SMALL_AT_ONCE);
        let (mut ordered, mut batches) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let small = pass.waiting.iter().take(most).take_while(is_small).count();
            let len = small.max(1).min(pass.waiting.len());
            let (tasks, mut batch): (Vec<Task>, _) = (pass.waiting.drain(..len).collect(), vec![]);
            self.look_at_drives(pass).await;
            for mut task in tasks {
                if let Some(order) = self.prepare(pass, &mut task).await? {
                    batch.push(order);
                    ordered.push(task);
                }
            }
            batches.extend((!batch.is_empty()).then_some(batch));
        }
        let outcomes = self.engine.move_batches(movers, &batches).await?;
        for (task, outcome) in ordered.iter().zip(outcomes) {
            match outcome {
                MoveOutcome::Moved(bytes) => self.note_moved(pass, task, bytes),
                MoveOutcome::Gone => {}
                MoveOutcome::Later | MoveOutcome::Failed if self.is_held_loss(task).await? => {
                    pass.give_up(task);
                }
                MoveOutcome::Later => pass.keep(task),
                MoveOutcome::Failed => {
                    pass.blocked +=
                        u64::from(task.moves.stuck == 0 && pass.balance.is_urgent(&task.blob));
                    pass.keep(task);
                }
            }
        }
        Ok(())
    }

    async fn is_held_loss(&mut self, task: &Task) -> Result<bool, Failure> {
        match self.homes.find(&self.engine, task.token, &task.blob).await? {
            Some(home) => self.engine.find_held_loss(home, &task.blob).await,
            None => Ok(false),
        }
    }

    /// What is to be done for a task now. `None`: it is done, or left for another pass.
    async fn prepare(
        &mut self,
        pass: &mut Pass,
        task: &mut Task,
    ) -> Result<Option<MoveOrder>, Failure> {
        let engine = self.engine.clone();
        let Some(home) = self.homes.find(&engine, task.token, &task.blob).await? else {
            pass.keep(task);
            return Ok(None);
        };
        let is_exposed = task.blob.is_exposed(&engine.topology());
        pass.exposed = pass.exposed.saturating_sub(is_exposed.into());
        if task.moves.stuck > 0 && pass.balance.is_urgent(&task.blob) {
            let blob = &task.blob;
            if self.may_recut(pass, task) && engine.reencode(home, blob.id).await? {
                self.note_moved(pass, task, blob.shard_bytes() * blob.copies.len() as u64);
                self.retire(pass, task).await?;
            } else if !engine.has_owner(home, blob).await? {
                self.retire(pass, task).await?;
            }
            pass.blocked += u64::from(task.moves.stuck > 0);
        }
        pass.record.left += task.moves.stuck as u64;
        let shards = &task.moves.shards;
        Ok((!shards.is_empty()).then(|| MoveOrder::new(home, &task.blob, shards)))
    }

    /// A blob that is only exposed waits until the wanted geometry can be written without filling the drives.
    fn may_recut(&self, pass: &Pass, Task { blob, moves, .. }: &Task) -> bool {
        let topology = self.engine.topology();
        let wanted = topology.wanted(blob.asked);
        let bytes = blob.len / wanted.data() as u64;
        let has_room = |drive| pass.states.get(&drive).is_some_and(|it| has_spare_room(it, bytes));
        let is_due = pass.balance.is_short(blob) || !pass.balance.leaving(blob).is_empty();
        let fits = || {
            let group = topology.layout.group_of(blob.id);
            let drives = topology.place(group, wanted, blob.asked.tier, has_room);
            drives.len() == wanted.total() && topology.excess(wanted, &drives) == 0
        };
        moves.is_recut && (is_due || fits())
    }

    /// Plans again for a blob without owners: its shards only leave draining drives, and only for a backup.
    async fn retire(
        &self,
        pass: &mut Pass,
        Task { blob, moves, .. }: &mut Task,
    ) -> Result<(), Failure> {
        pass.balance.undo(blob, &std::mem::take(moves).shards);
        if !self.engine.keeps_retired().await? {
            pass.balance.recut(blob);
            return Ok(());
        }
        let (topology, leaving) = (self.engine.topology(), pass.balance.leaving(blob));
        moves.shards = pack(blob, &leaving, &topology.layout, |drive| is_up(&pass.states, drive));
        moves.stuck = leaving.len() - moves.shards.len();
        pass.balance.apply(blob, &moves.shards);
        pass.held += 1;
        Ok(())
    }

    fn note_moved(&mut self, pass: &mut Pass, task: &Task, bytes: u64) {
        let wanted = task.blob.shard_bytes() * task.moves.shards.len() as u64;
        // A drive that failed meanwhile has not taken its copy.
        pass.record.left += wanted.saturating_sub(bytes) / task.blob.shard_bytes().max(1);
        pass.record.moved_bytes += bytes;
        pass.has_moved = true;
        self.bytes += bytes;
    }

    async fn save(&self, pass: &mut Pass) -> Result<(), Failure> {
        (pass.saved, pass.has_moved) = (self.now(), false);
        if let Some(next) = pass.position() {
            pass.record.set_position(Some(next));
        }
        let mut batch = Batch::default();
        batch.put(schema::key(), pass.record.encode());
        self.engine.commit_once(batch).await.map(drop)
    }

    async fn end(&mut self, mut pass: Pass) -> Result<(), Failure> {
        pass.record.set_position(None);
        pass.record.total_bytes = pass.record.moved_bytes;
        pass.record.ended_at_ms = Some(self.engine.now());
        // Those that were cut anew bear what new ones bear.
        let is_cut_anew = !pass.has_short || pass.record.left == 0;
        pass.record.least_parity = Some(if is_cut_anew { pass.least_parity } else { 0 });
        self.save(&mut pass).await?;
        let schema::Progress { epoch, moved_bytes, left, .. } = pass.record;
        if moved_bytes > 0 || left > 0 {
            tracing::info!(
                epoch,
                moved_bytes,
                left,
                "copies were brought to where the layout wants them"
            );
        }
        let now = self.now();
        let backoff = Backoff::new(AGAIN_MIN, AGAIN);
        self.pause = if left == 0 { Duration::ZERO } else { backoff.pause_after(self.pause) };
        let rest = if left == 0 { AGAIN } else { self.pause }.max(pass.reading.rest(REST));
        let mut waits = self.engine.inner.upkeep.waits.lock();
        (waits.moves, waits.exposed) = (pass.blocked, 0);
        waits.held = (pass.held > 0).then(|| (pass.held, self.engine.now()));
        // Whether there is cause for another is looked up then.
        self.over = Some((epoch, now + rest));
        self.last = Some(pass.round());
        Ok(())
    }
}

impl Engine {
    /// The drives that are being emptied, and the bytes that are left on each as far as this process knows: only the
    /// leader counts them.
    pub fn draining(&self) -> BTreeMap<DriveId, Option<u64>> {
        let (topology, known) = (self.topology(), self.inner.upkeep.draining.lock());
        let drives = topology.layout.drives.iter();
        let drives = drives.filter(|drive| drive.state == DriveRole::Draining);
        drives.map(|drive| (drive.id, known.get(&drive.id).copied())).collect()
    }
}

fn is_up(states: &HashMap<DriveId, DriveStatus>, drive: DriveId) -> bool {
    states.get(&drive).is_some_and(|status| status.state == DriveState::Up)
}

impl Pass {
    /// The copies of this task stay where they are, for now.
    fn keep(&mut self, task: &Task) {
        self.balance.undo(&task.blob, &task.moves.shards);
        self.record.left += task.moves.shards.len() as u64;
    }

    /// The copies of this task stay where they are, and no drain waits for them.
    fn give_up(&mut self, task: &Task) {
        self.balance.undo(&task.blob, &task.moves.shards);
        self.balance.recut(&task.blob);
    }

    /// The first blob that is not settled; `None` when none is known.
    fn position(&self) -> Option<(Token, BlobId)> {
        if let Some(task) = self.waiting.front() {
            return Some((task.token, task.blob.id));
        }
        let Stage::Move(Some(next)) = &self.stage else { return None };
        let (token, _) = kind_of(next.as_bytes())?;
        Some((token, blob::parse_key(next.as_bytes())?))
    }

    /// Bytes moved, and to be moved.
    fn round(&self) -> (u64, u64) {
        let moved = self.record.moved_bytes;
        (moved, self.record.total_bytes.max(moved))
    }
}

#[async_trait::async_trait]
impl Worker for Rebalancer {
    fn name(&self) -> &'static str {
        "rebalance"
    }

    fn about(&self) -> &'static str {
        "Moves copies to where the drives of the cluster want them: to new ones, and off those that are to leave."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.work().await.map_err(|failure| failure.to_string())
    }

    fn round_asked(&mut self) {
        self.is_asked = true;
    }

    fn gauge(&self) -> Gauge {
        let round = self.pass.as_ref().map(Pass::round).or(self.last);
        Gauge { done: self.bytes, round, unit: "bytes" }
    }
}
