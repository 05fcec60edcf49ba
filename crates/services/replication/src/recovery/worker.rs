//! The worker `replica-refill`: begins the passes that are due, and advances each by a page.

use std::collections::HashMap;
use std::time::Duration;

use kv::control::{self, REPLICATION_TARGET};
use runtime::{Backoff, Gauge, Progress, Worker};
use types::BucketId;

use super::state::{CheckPass, CheckStage, LinkRecovery, RefillPass, shortened};
use crate::error::ReplicationError;
use crate::fault::LinkOutage;
use crate::handle::{LinkStatus, Replication};
use crate::sink::LinkSink;
use crate::target::ReplicationTarget;

const LOOK: Duration = Duration::from_secs(1);
/// The pauses of a pass that meets an outage.
const OUTAGE: Backoff = Backoff::new(LOOK, Duration::from_secs(15));
const FIRST_PAUSE: Duration = Duration::from_secs(10);
/// The pauses between refills while versions stay lost.
const REFILLS: Backoff = Backoff::new(FIRST_PAUSE, Duration::from_secs(900));
/// The pauses between checks while the sides differ. Each check costs the target a request for each version.
const CHECKS: Backoff = Backoff::new(FIRST_PAUSE, Duration::from_secs(24 * 3600));
/// Passes that bring nothing back take at most this part of the time.
const REST_FACTOR: u32 = 10;

/// The worker `replica-refill`.
pub struct RecoveryWorker {
    replication: Replication,
    schedules: HashMap<(BucketId, String), LinkSchedule>,
    recovered: u64,
}

#[derive(Clone, Default)]
struct LinkSchedule {
    refill: PassSchedule,
    check: PassSchedule,
    /// The damage at the start of the last refill.
    seen: Damage,
}

/// Times on the monotonic clock.
#[derive(Clone, Copy, Default)]
struct PassSchedule {
    /// The earliest time of the next page.
    resume_at: Duration,
    outage_pause: Duration,
    /// The time that the pages of the pass have taken without bringing a version back.
    in_vain: Duration,
    /// The earliest start of the next pass.
    rested_at: Duration,
    pause: Duration,
}

/// Figures that rise when bytes may have been lost.
#[derive(Clone, Copy, Default)]
struct Damage {
    /// Set while a blob has no shard to spare, or too few.
    is_critical: bool,
    repair_tasks: u64,
    lost_blobs: u64,
}

/// The result of one page.
struct PageEnd {
    took: Duration,
    recovered: u64,
    is_outage: bool,
    is_last: bool,
}

impl PassSchedule {
    fn note(&mut self, page: &PageEnd, pauses: &Backoff, now: Duration) {
        if page.is_outage {
            self.outage_pause = OUTAGE.pause_after(self.outage_pause);
            self.resume_at = now + self.outage_pause;
            return;
        }
        self.outage_pause = Duration::ZERO;
        if page.recovered == 0 {
            self.in_vain += page.took;
        }
        if page.is_last {
            self.rested_at = now + std::mem::take(&mut self.in_vain) * REST_FACTOR;
            self.pause = pauses.pause_after(self.pause);
        }
    }

    fn is_due(&self, now: Duration) -> bool {
        now >= self.rested_at + self.pause
    }
}

impl LinkSchedule {
    fn wants_refill(&mut self, last: Option<&RefillPass>, damage: Damage, now: Duration) -> bool {
        if last.is_some_and(RefillPass::is_running) {
            return false;
        }
        if damage.repair_tasks > self.seen.repair_tasks || damage.lost_blobs > self.seen.lost_blobs
        {
            self.refill.pause = self.refill.pause.min(FIRST_PAUSE);
        }
        self.seen = damage;
        let has_rest = last.is_some_and(|last| last.offline + last.unavailable > 0);
        (damage.is_critical || has_rest) && self.refill.is_due(now)
    }
}

impl RecoveryWorker {
    /// The worker of a cluster's links.
    pub fn new(replication: Replication) -> Self {
        Self { replication, schedules: HashMap::new(), recovered: 0 }
    }

    fn now(&self) -> Duration {
        self.replication.feeds.runtime.clock.monotonic()
    }

    fn damage(&self) -> Damage {
        let figures = self.replication.engine.metrics_snapshot();
        Damage {
            is_critical: figures.smallest_margin == Some(Some(0)),
            repair_tasks: figures.under_replicated,
            lost_blobs: figures.unrecoverable,
        }
    }

    async fn work(&mut self) -> Result<Progress, ReplicationError> {
        let replication = self.replication.clone();
        let kv = &*replication.feeds.kv;
        let targets = control::read_all::<ReplicationTarget>(kv, REPLICATION_TARGET).await?;
        let mut former = std::mem::take(&mut self.schedules);
        for (target, _) in &targets {
            let id = (target.bucket_id, target.name.clone());
            let schedule = former.remove(&id).unwrap_or_default();
            self.schedules.insert(id, schedule);
        }
        if targets.is_empty() {
            return Ok(Progress::Idle(LOOK));
        }
        let epoch = feed::read_epoch(kv).await?;
        let mut has_work = false;
        for (target, _) in &targets {
            has_work |= self.begin_passes(target, epoch).await?;
        }
        let mut progress = Progress::Idle(LOOK);
        let links = if has_work { replication.links().await? } else { Vec::new() };
        for link in links.iter().filter(|link| link.progress.is_some() && !link.is_orphan) {
            let has_refilled = Box::pin(self.advance_refill(link)).await?;
            if Box::pin(self.advance_check(link)).await? || has_refilled {
                progress = Progress::More;
            }
        }
        Ok(progress)
    }

    /// Returns whether the link has a running pass.
    async fn begin_passes(
        &mut self,
        target: &ReplicationTarget,
        epoch: u64,
    ) -> Result<bool, ReplicationError> {
        let now = self.now();
        let damage = self.damage();
        let schedule = self.schedule_of(target);
        let wants_refill = schedule.wants_refill(target.recovery.refill.as_ref(), damage, now);
        // The other site may have settled the differences, and health names them until a check says so.
        let wants_check = schedule.check.is_due(now);
        let begin = |recovery: &mut LinkRecovery| {
            recovery.follow_restore(epoch);
            if wants_refill {
                recovery.begin_refill(epoch);
            }
            if wants_check {
                recovery.queue_check();
            }
        };
        let mut recovery = target.recovery.clone();
        begin(&mut recovery);
        if recovery != target.recovery {
            self.replication.change_recovery(target, &begin).await?;
        }
        Ok(recovery.refill.is_some_and(|it| it.is_running())
            || recovery.check.is_some_and(|it| it.is_running()))
    }

    fn schedule_of(&mut self, target: &ReplicationTarget) -> &mut LinkSchedule {
        self.schedules.entry((target.bucket_id, target.name.clone())).or_default()
    }

    async fn open(&self, link: &LinkStatus) -> Result<LinkSink, LinkOutage> {
        let opened = self.replication.open_listed(link).await?;
        Ok(LinkSink::new(self.replication.feeds.clone(), opened))
    }

    /// Returns whether the pass has advanced.
    async fn advance_refill(&mut self, link: &LinkStatus) -> Result<bool, ReplicationError> {
        let target = &link.target;
        let began = self.now();
        let before = target.recovery.refill.as_ref().filter(|pass| pass.is_running());
        let resume_at = self.schedule_of(target).refill.resume_at;
        let Some(before) = before.filter(|_| began >= resume_at) else { return Ok(false) };
        let mut pass = before.clone();
        let advanced = async { self.open(link).await?.advance_refill(&mut pass).await }.await;
        pass.error = advanced.as_ref().err().map(|cause| shortened(&cause.to_string()));
        let save = |recovery: &mut LinkRecovery| {
            if recovery.refill.as_ref() == Some(before) {
                recovery.refill = Some(pass.clone());
            }
        };
        self.replication.change_recovery(target, &save).await?;
        let now = self.now();
        let page = PageEnd {
            took: now.saturating_sub(began),
            recovered: pass.refilled - before.refilled,
            is_outage: advanced.is_err(),
            is_last: !pass.is_running(),
        };
        if page.is_last && pass.lost > pass.offline {
            let RefillPass { lost, unavailable, .. } = pass;
            tracing::info!(
                bucket = target.bucket,
                from = target.name,
                lost,
                unavailable,
                "a refill has ended"
            );
        }
        self.recovered += page.recovered;
        self.schedule_of(target).refill.note(&page, &REFILLS, now);
        Ok(!page.is_outage)
    }

    /// Returns whether the pass has advanced.
    async fn advance_check(&mut self, link: &LinkStatus) -> Result<bool, ReplicationError> {
        let target = &link.target;
        let began = self.now();
        let is_resyncing = link.progress.as_ref().is_some_and(|it| it.state.rescan.is_some());
        let waits = |pass: &CheckPass| pass.stage == CheckStage::Queued && is_resyncing;
        let before =
            target.recovery.check.as_ref().filter(|pass| pass.is_running() && !waits(pass));
        let resume_at = self.schedule_of(target).check.resume_at;
        let Some(before) = before.filter(|_| began >= resume_at) else { return Ok(false) };
        let mut pass = before.clone();
        let advanced = async { self.open(link).await?.advance_check(&mut pass).await }.await;
        pass.error = advanced.as_ref().err().map(|cause| shortened(&cause.to_string()));
        let save = |recovery: &mut LinkRecovery| {
            // A request may have replaced the pass during this page.
            if recovery.check.as_ref() != Some(before) {
                return;
            }
            if !pass.is_running() {
                recovery.verified_epoch = pass.epoch;
            }
            recovery.check = Some(pass.clone());
        };
        self.replication.change_recovery(target, &save).await?;
        let now = self.now();
        let page = PageEnd {
            took: now.saturating_sub(began),
            recovered: pass.fetched.saturating_sub(before.fetched),
            is_outage: advanced.is_err(),
            is_last: !pass.is_running(),
        };
        self.recovered += page.recovered;
        self.schedule_of(target).check.note(&page, &CHECKS, now);
        Ok(!page.is_outage)
    }
}

#[async_trait::async_trait]
impl Worker for RecoveryWorker {
    fn name(&self) -> &'static str {
        "replica-refill"
    }

    fn about(&self) -> &'static str {
        "Fetches lost versions from replication targets, and compares each link after a restore."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.work().await.map_err(|error| error.to_string())
    }

    fn round_asked(&mut self) {
        self.schedules.clear();
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.recovered, round: None, unit: "versions" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_loss_is_tried_ever_more_seldom_until_the_damage_grows() {
        let second = Duration::from_secs;
        let damage = Damage { is_critical: true, repair_tasks: 5, lost_blobs: 0 };
        let in_vain = PageEnd { took: second(1), recovered: 0, is_outage: false, is_last: true };
        let mut schedule = LinkSchedule::default();
        assert!(!schedule.wants_refill(None, Damage::default(), second(0)));
        assert!(schedule.wants_refill(None, damage, second(0)));
        for _ in 0..20 {
            schedule.refill.note(&in_vain, &REFILLS, second(100));
        }
        assert!(!schedule.wants_refill(None, damage, second(900)));
        assert!(schedule.wants_refill(None, damage, second(1010)));
        let worse = Damage { repair_tasks: 6, ..damage };
        assert!(!schedule.wants_refill(None, worse, second(105)));
        assert!(schedule.wants_refill(None, worse, second(120)));
    }
}
