//! Repair: makes blobs whole again, those first that could lose the fewest more shards.
//!
//! A task in the metadata only says where to look. What is to be done is decided by comparing the blob's record with
//! what the drives have ([`plan`]); then the missing shards are made from the others and committed under the
//! record's revision ([`rebuild_blob`]). Every new copy has a copy id of its own, so that a late return of an old one harms
//! nothing. A blob that cannot be helped now rests for a while that grows, and is looked at again at once when a
//! drive comes back.
//!
//! In a cluster each machine handles the tasks of its share (`upkeep/shares`).
//!
//! Copies of whole blobs that should be on other drives are moved by the same means ([`rebalance`]), once nothing is
//! left to be made whole.

mod adopt;
pub(crate) mod damage;
mod file;
mod leftovers;
mod marks;
mod mend;
mod movers;
mod moves;
mod new_copies;
mod plan;
mod queue;
mod rebalance;
mod rebuild_blob;
mod removal;
mod retired;

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use net::DriveState;
use parking_lot::Mutex;
use runtime::{Gauge, Progress, Urgency, Worker};
use types::{BlobId, DriveId};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::share::Share;

pub use adopt::{AdoptError, AdoptedPage};
pub(crate) use file::{Finding, Stored, replace_tasks};
pub(crate) use marks::RepairMarks;
pub(crate) use movers::MoveDoubts;
pub use movers::{MoveOrder, MoveReport};
use new_copies::Doubt;
use queue::{Queue, Queued};
pub(crate) use rebalance::Rebalancer;
pub use rebalance::{Remaining, has_spare_room};
pub(crate) use rebuild_blob::{Job, TURN};
use rebuild_blob::{Look, Mended, Now};
pub use removal::{DriveRemoval, Leaving, RemovalError};

/// Tasks looked at together.
const AT_ONCE: usize = 256;
/// Small blobs made whole together.
const SMALL_AT_ONCE: usize = 256;
/// Up to this length a blob is small.
const SMALL_BYTES: u64 = 1 << 20;
/// How often the tasks are gone over when nothing was filed here.
const ROUND: Duration = Duration::from_secs(10);
/// How often somebody asks whether something was filed.
const LOOK: Duration = Duration::from_secs(1);
/// Blobs that wait to be encoded again, remembered until the repairs are done.
const REENCODES_MAX: usize = 256;
/// Blobs known to be lost that are remembered, so that each is told once.
const LOST_MAX: usize = 100_000;

impl Engine {
    /// Whether this machine has repairs that it can do now.
    pub fn is_repairing(&self) -> bool {
        self.inner.upkeep.repairing.load(Ordering::Acquire)
    }
}

/// Drains the repair tasks.
pub(crate) struct Repairer {
    engine: Engine,
    queue: Queue,
    now: Now,
    /// When the drives were last looked at.
    looked: Option<Duration>,
    /// When the next round begins; `None` while one is under way.
    rest_until: Option<Duration>,
    /// The number of wakes that the queue has followed.
    wakes: u64,
    /// Tasks were filed during this round, so another follows at once.
    has_news: bool,
    asked: bool,
    /// Whether tasks went since the last census.
    changed: bool,
    /// Large blobs that were looked at: a step makes one group of them whole.
    large: Vec<Job>,
    reencodes: VecDeque<Job>,
    /// Whether one was encoded again in this round: there may be more than were remembered.
    reencoded: bool,
    /// Whether the queue has given out all tasks of this round.
    round_over: bool,
    lost: HashSet<BlobId>,
    postponed: HashSet<BlobId>,
    /// When the last round ended.
    ended: Duration,
    /// Of the next look. It escapes the throttle only after a look that found critical work to do.
    urgency: Urgency,
    doubts: Mutex<Vec<Doubt>>,
    bytes: u64,
}

impl Repairer {
    pub(crate) fn new(engine: Engine) -> Self {
        Self {
            engine,
            queue: Queue::default(),
            now: Now::default(),
            looked: None,
            rest_until: None,
            wakes: 0,
            has_news: false,
            asked: false,
            changed: false,
            large: Vec::new(),
            reencodes: VecDeque::new(),
            reencoded: false,
            round_over: false,
            lost: HashSet::new(),
            postponed: HashSet::new(),
            ended: Duration::ZERO,
            urgency: Urgency::Repair,
            doubts: Mutex::default(),
            bytes: 0,
        }
    }

    fn monotonic(&self) -> Duration {
        self.engine.inner.runtime.clock.monotonic()
    }

    /// Once ranges are assigned, the leader watches the drives with each assignment, also while its own repair is paused.
    fn watches_drives(&self) -> bool {
        self.engine.leads() && !self.engine.is_upkeep_shared()
    }

    /// Looks how the drives are, once in a while.
    async fn look_at_drives(&mut self) {
        let now = self.monotonic();
        if self.looked.is_some_and(|at| now < at + LOOK) {
            return;
        }
        self.looked = Some(now);
        let engine = &self.engine;
        let statuses = engine.drive_statuses().await;
        if self.watches_drives() {
            engine.watch_drives(&statuses);
        }
        let states: Vec<(DriveId, DriveState)> =
            statuses.iter().map(|(drive, status)| (drive.id, status.state)).collect();
        // Also drives that records name and the layout does not are out; those are found one by one.
        let out = states.iter().map(|(drive, _)| *drive).filter(|drive| engine.is_out(*drive));
        self.now =
            Now { out: Arc::new(out.collect()), states: Arc::new(states.into_iter().collect()) };
    }

    /// Forgets the blobs of ranges that have gone to other machines.
    fn follow_share(&mut self) {
        let share = self.engine.share();
        if std::mem::replace(&mut self.queue.share, share) == share {
            return;
        }
        let holds = |blob: &BlobId| share.holds(&blob.to_bytes());
        self.large.retain(|job| holds(&job.id()));
        self.reencodes.retain(|job| holds(&job.id()));
        self.lost.retain(holds);
        self.postponed.retain(holds);
        self.count_lost();
        self.asked = true;
    }

    /// Takes note of what others asked for.
    fn listen(&mut self) {
        let shared = &self.engine.inner.upkeep;
        let wakes = shared.wakes.load(Ordering::Acquire);
        let filed = shared.repair_filed.notified().now_or_never().is_some();
        if std::mem::take(&mut self.asked) || wakes != self.wakes {
            (self.wakes, self.looked) = (wakes, self.looked.filter(|_| self.watches_drives()));
            self.queue.wake();
        } else if filed {
            let heard = shared.shares.heard_margin.lock().take();
            let margin = heard.into_iter().chain(shared.margins.smallest().flatten()).min();
            let is_urgent = margin.is_some_and(|margin| self.queue.has_passed(margin));
            let is_under_way = self.rest_until.is_none() && !self.round_over;
            // A restart would skip the backlog of slower machines again, each time a sweep files a page.
            self.has_news = is_under_way && !is_urgent && self.queue.share != Share::ALL;
            if self.has_news {
                return;
            }
            self.queue.restart();
        } else if self.rest_until.is_none_or(|until| self.monotonic() < until) {
            return;
        } else if shared.has_refilled.swap(false, Ordering::AcqRel) {
            self.queue.wake();
        }
        (self.rest_until, self.round_over) = (None, false);
    }

    async fn work(&mut self) -> Result<Progress, Failure> {
        if self.watches_drives() {
            self.look_at_drives().await;
        }
        self.follow_share();
        if self.queue.share == Share::NONE {
            return self.engine.settle(&self.doubts).await.map(|()| Progress::Idle(LOOK));
        }
        if !self.large.is_empty() {
            // Taken out first, so that a step that panics does not meet the same jobs again.
            let mut jobs = std::mem::take(&mut self.large);
            let mended = self.engine.mend_large(&jobs, &self.doubts).await;
            self.large = jobs.split_off(mended.len());
            self.note_all(&jobs, mended).await?;
            return Ok(Progress::More);
        }
        self.listen();
        if self.rest_until.is_some() {
            return Ok(Progress::Idle(LOOK));
        }
        self.engine.settle(&self.doubts).await?;
        if !self.round_over {
            let (kv, now) = (self.engine.inner.kv.clone(), self.monotonic());
            let scope = || self.engine.inner.upkeep.repairs.scope();
            let tasks = self.queue.next(kv.as_ref(), scope, AT_ONCE, now).await;
            let tasks = tasks.map_err(Failure::from)?;
            self.round_over = tasks.is_none();
            let tasks = tasks.unwrap_or_default();
            if !tasks.is_empty() {
                self.look_at_drives().await;
            }
            self.follow(tasks).await?;
        } else if let Some(job) = self.reencodes.pop_front() {
            if self.engine.reencode(job.home, job.id()).await? {
                self.reencoded = true;
                self.bytes += job.blob.location.len;
                self.forget(job.id());
            } else {
                self.queue.rest(job.id(), self.monotonic());
            }
        } else {
            return self.end_round().await;
        }
        Ok(Progress::More)
    }

    async fn follow(&mut self, tasks: Vec<Queued>) -> Result<(), Failure> {
        if tasks.is_empty() {
            return Ok(());
        }
        let (small, large) = self.look(tasks).await?;
        for jobs in small.chunks(SMALL_AT_ONCE) {
            let mended = self.engine.mend_small(jobs, &self.doubts).await;
            self.note_all(jobs, mended).await?;
        }
        self.large.extend(large);
        Ok(())
    }

    /// Nothing is left that can be done now: the figures are brought up to date.
    async fn end_round(&mut self) -> Result<Progress, Failure> {
        self.round_over = false;
        if std::mem::take(&mut self.reencoded) | std::mem::take(&mut self.has_news) {
            return Ok(Progress::More);
        }
        if std::mem::take(&mut self.changed) {
            self.engine.take_census().await?;
        }
        self.count_waits();
        self.rest_until = Some(self.monotonic() + ROUND);
        Ok(Progress::Idle(LOOK))
    }

    fn count_waits(&mut self) {
        let waiting = self.queue.waiting(self.ended).filter(|blob| !self.lost.contains(blob));
        let (postponed, others): (HashSet<BlobId>, _) =
            waiting.partition(|blob| self.postponed.contains(blob));
        (self.postponed, self.ended) = (postponed, self.monotonic());
        let mut waits = self.engine.inner.upkeep.waits.lock();
        (waits.repairs, waits.postponed) = (others.len() as u64, self.postponed.len() as u64);
    }

    /// Looks at the blobs of some tasks, in one turn. The jobs that are left: small ones and large ones.
    async fn look(&mut self, tasks: Vec<Queued>) -> Result<(Vec<Job>, Vec<Job>), Failure> {
        let looks = {
            let engine = &self.engine;
            let _turn = engine.inner.throttle.turn(self.urgency).await;
            engine.look_at_all(&tasks, &self.now).await?
        };
        let (mut small, mut large, mut seen) = (Vec::new(), Vec::new(), HashSet::new());
        for (queued, look) in tasks.iter().zip(looks) {
            if !seen.insert(queued.blob) {
                continue;
            }
            match look {
                Ok(Look::Postponed) if self.postponed.len() < LOST_MAX => {
                    self.postponed.insert(queued.blob)
                }
                _ => self.postponed.remove(&queued.blob),
            };
            match look {
                Ok(Look::Done) => self.forget(queued.blob),
                Ok(Look::Wait | Look::Postponed) => {
                    self.found(queued.blob);
                    self.queue.rest(queued.blob, self.monotonic());
                }
                Ok(Look::Unreadable) => {
                    self.found(queued.blob);
                    self.queue.rest_unreadable(queued.blob, self.monotonic());
                }
                Ok(Look::Mend(job)) if job.blob.location.len <= SMALL_BYTES => small.push(*job),
                Ok(Look::Mend(job)) => large.push(*job),
                Ok(Look::Lost(job)) => self.lost(&job).await?,
                Ok(Look::Reencode(job)) => self.wait_for_reencode(*job),
                Err(failure @ Failure::Damaged(_)) => {
                    tracing::error!(blob = %queued.blob, %failure, "a repair task cannot be followed");
                    self.queue.rest(queued.blob, self.monotonic());
                }
                Err(failure) => return Err(failure),
            }
        }
        let urgencies = small.iter().chain(&large).map(|job| job.urgency);
        self.urgency = urgencies.min().unwrap_or(Urgency::Repair);
        Ok((small, large))
    }

    /// Notes every outcome, and returns the first failure.
    async fn note_all(
        &mut self,
        jobs: &[Job],
        mended: Vec<Result<Mended, Failure>>,
    ) -> Result<(), Failure> {
        let mut noted = Ok(());
        for (job, mended) in jobs.iter().zip(mended) {
            noted = noted.and(self.note(job, mended).await);
        }
        noted
    }

    async fn note(&mut self, job: &Job, mended: Result<Mended, Failure>) -> Result<(), Failure> {
        match mended? {
            Mended::Yes { bytes, whole } => {
                self.found(job.id());
                self.bytes += bytes;
                let figures = &self.engine.inner.figures;
                figures.repaired_bytes.fetch_add(bytes, Ordering::Relaxed);
                if whole {
                    figures.repaired_blobs.fetch_add(1, Ordering::Relaxed);
                    self.forget(job.id());
                } else {
                    self.queue.rest(job.id(), self.monotonic());
                }
            }
            Mended::Again => self.engine.inner.upkeep.repair_filed.notify_one(),
            Mended::No => self.queue.rest(job.id(), self.monotonic()),
            Mended::Lost => self.lost(job).await?,
        }
        Ok(())
    }

    /// A task is done.
    fn forget(&mut self, blob: BlobId) {
        self.queue.forget(blob);
        self.changed = true;
        self.found(blob);
    }

    /// It is not lost, or is no longer wanted.
    fn found(&mut self, blob: BlobId) {
        if self.lost.remove(&blob) {
            self.count_lost();
        }
    }

    async fn lost(&mut self, job: &Job) -> Result<(), Failure> {
        self.queue.rest_unreadable(job.id(), self.monotonic());
        if !self.engine.is_live(job.home.token(), job.id()).await? {
            self.found(job.id());
            self.engine.report_held_loss(job.home, &job.blob.location).await?;
        } else if self.lost.len() < LOST_MAX && self.lost.insert(job.id()) {
            self.count_lost();
            let owners = self.engine.owners_for_people(job.home, job.id()).await?;
            tracing::error!(blob = %job.id(), bytes = job.blob.location.len, %owners,
                "fewer shards of a blob are whole than it takes to read it: unless a drive that has more of them \
                 comes back, these objects are lost. Its task is kept");
        }
        self.engine.mark_lost(job).await
    }

    fn count_lost(&self) {
        let figures = &self.engine.inner.figures;
        figures.unrecoverable.store(self.lost.len() as u64, Ordering::Relaxed);
    }

    fn wait_for_reencode(&mut self, job: Job) {
        let known = self.reencodes.iter().any(|other| other.id() == job.id());
        self.found(job.id());
        if !known && self.reencodes.len() < REENCODES_MAX {
            self.reencodes.push_back(job);
        }
    }
}

#[async_trait::async_trait]
impl Worker for Repairer {
    fn name(&self) -> &'static str {
        "repair"
    }

    fn about(&self) -> &'static str {
        "Makes shards again that are missing or damaged, those of the most endangered objects first."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let worked = self.work().await;
        let has_more = matches!(worked, Ok(Progress::More));
        self.engine.inner.upkeep.repairing.store(has_more, Ordering::Release);
        worked.map_err(|failure| failure.to_string())
    }

    fn round_asked(&mut self) {
        self.asked = true;
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.bytes, round: None, unit: "bytes" }
    }
}

#[cfg(test)]
mod tests {
    /// A line's target is its module's path, and operators name this one in `--log-level`.
    #[test]
    fn repair_keeps_its_documented_log_target() {
        assert_eq!(module_path!(), "objects::repair::tests");
    }
}
