//! Does the jobs of repair and rebalancing: reads the sources, writes the new shards, and has them committed.
//!
//! The throttle charges a turn's elapsed time, and under load most of that is waiting. So small blobs go in large
//! groups whose waits overlap, and only the reading takes a turn: the group's syncs and commits, which it shares with
//! the clients, fall into the rest after the turn.
//!
//! Large blobs take a lane each, so that the drives read one blob while they sync another. They share their commits too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use blobs::{Held, Made, OnDamage, Rebuild, StoredBlob};
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, stream};
use object_records::repair::{Missed, Reason};
use parking_lot::Mutex;
use runtime::Urgency;

use super::damage;
use super::file::Finding;
use super::new_copies::{Doubt, NewCopies};
use super::rebuild_blob::{Job, Mended, TURN};
use crate::engine::Engine;
use crate::error::{Failure, ReadError};
use crate::repair::marks::InRepair;

/// Bytes of the small blobs of one turn.
const GROUP_BYTES: u64 = 32 << 20;
/// Small blobs that are read at a time: a client's read may queue behind them.
const READS_AT_ONCE: usize = 64;
/// No large blob joins a group after this time. The group commits when its slowest blob is done.
const LARGE_GROUP_TIME: Duration = Duration::from_secs(3);
/// Large blobs together hold one such part of the budget. They keep it while they rest, and clients need room to read ahead.
const LARGE_BUDGET_PARTS: usize = 4;
/// A slow line may be narrow too. More large blobs at once could all miss their deadlines, in every round.
const DISTANT_LANES_MAX: usize = 2;

/// A job whose shards are written but not yet durable, or the reason why they are not.
type WrittenShards<'a> = Result<(Rebuild, RunningJob<'a>), Mended>;
/// The same with durable shards, which hold no memory.
type SyncedShards<'a> = Result<(Made, RunningJob<'a>), Mended>;

struct RunningJob<'a> {
    job: &'a Job,
    /// Damage that the reads have met.
    damage: Arc<Mutex<Vec<Missed>>>,
    began: Duration,
    _mark: InRepair<'a>,
}

impl Engine {
    /// Does the first of some large jobs, and those behind it that can begin within [`LARGE_GROUP_TIME`]. Returns their
    /// outcomes in order.
    pub(super) async fn mend_large(
        &self,
        jobs: &[Job],
        doubts: &Mutex<Vec<Doubt>>,
    ) -> Vec<Result<Mended, Failure>> {
        let clock = &self.inner.runtime.clock;
        let budget = self.inner.blobs.budget();
        let last_start = clock.monotonic() + LARGE_GROUP_TIME;
        let mut waiting = jobs.iter().enumerate().peekable();
        let mut running = FuturesUnordered::new();
        let mut held_bytes = 0;
        let mut synced = BTreeMap::new();
        loop {
            while let Some(&(place, job)) = waiting.peek()
                && running.len() < self.lanes_for(job)
                && (place == 0 || clock.monotonic() < last_start)
                // A blob without redundancy must not wait for the commit of a throttled one.
                && jobs.first().is_some_and(|first| first.urgency == job.urgency)
            {
                let bytes = job.memory_bytes(&self.inner.blobs);
                // Running jobs stand still while this loop waits, so only a job that is alone may wait for memory.
                let held = if running.is_empty() {
                    Some(self.wait_for_memory(job).await)
                } else if held_bytes + bytes <= budget.total_bytes() / LARGE_BUDGET_PARTS {
                    budget.try_extra(bytes)
                } else {
                    None
                };
                let Some(held) = held else { break };
                waiting.next();
                held_bytes += bytes;
                running.push(async move {
                    let written = self.write_shards(job, held, Some(job.urgency)).await;
                    (place, bytes, sync_shards(written).await)
                });
            }
            let Some((place, bytes, shards)) = running.next().await else { break };
            held_bytes -= bytes;
            synced.insert(place, shards);
        }
        self.commit_jobs(synced.into_values().collect(), doubts).await
    }

    /// Does small jobs, as many in one turn as there is memory for. Returns their outcomes in order.
    pub(super) async fn mend_small(
        &self,
        jobs: &[Job],
        doubts: &Mutex<Vec<Doubt>>,
    ) -> Vec<Result<Mended, Failure>> {
        let mut mended = Vec::with_capacity(jobs.len());
        while let Some(rest @ [first, ..]) = jobs.get(mended.len()..) {
            let (mut sizes, mut bytes) = (Vec::new(), 0);
            for job in rest {
                if job.urgency != first.urgency || bytes >= GROUP_BYTES {
                    break;
                }
                sizes.push(job.memory_bytes(&self.inner.blobs));
                bytes += job.blob.location.len;
            }
            let mut held = vec![self.wait_for_memory(first).await];
            held.extend(self.inner.blobs.budget().try_extras(sizes.into_iter().skip(1)));
            let writes: Vec<_> = rest
                .iter()
                .zip(held)
                .map(|(job, held)| self.write_shards(job, held, None))
                .collect();
            let turn = self.inner.throttle.turn(first.urgency).await;
            let written: Vec<_> = stream::iter(writes).buffered(READS_AT_ONCE).collect().await;
            drop(turn);
            let synced = join_all(written.into_iter().map(sync_shards)).await;
            mended.extend(self.commit_jobs(synced, doubts).await);
        }
        mended
    }

    fn lanes_for(&self, job: &Job) -> usize {
        let lanes = self.inner.throttle.lanes();
        if job.is_distant(&self.inner.blobs) { lanes.min(DISTANT_LANES_MAX) } else { lanes }
    }

    /// A move lets clients go first. A repair queues with them, because paused downloads may keep the extras for hours.
    async fn wait_for_memory(&self, job: &Job) -> Held {
        let budget = self.inner.blobs.budget();
        let bytes = job.memory_bytes(&self.inner.blobs);
        match job.is_move() {
            true => budget.acquire_patiently(bytes).await,
            false => budget.acquire_in_turn(bytes).await,
        }
    }

    /// Reads the sources and writes the new shards, in `turns` of its own if given. `held` covers [`Job::memory_bytes`].
    async fn write_shards<'a>(
        &'a self,
        job: &'a Job,
        held: Held,
        turns: Option<Urgency>,
    ) -> WrittenShards<'a> {
        let mark = self.inner.upkeep.in_repair.begin(job.id()).ok_or(Mended::Again)?;
        let damage: Arc<Mutex<Vec<Missed>>> = Arc::default();
        let on_damage: OnDamage = {
            let damage = damage.clone();
            Arc::new(move |_, found| damage.lock().push(damage::missed(found)))
        };
        let location = &job.blob.location;
        let mut sources = location.to_stored();
        sources.copies.retain(|copy| job.plan.sources.iter().any(|place| place.copy == copy.copy));
        let (home, make) = (job.home.bucket(), &job.plan.make);
        let began = self.inner.runtime.clock.monotonic();
        let mut rebuild = self.inner.blobs.rebuild(home, sources, make, on_damage, held).await;
        if job.is_move() {
            rebuild = rebuild.taking_over(&location.shard_copies());
        }
        if let Err(error) = self.move_bytes(&mut rebuild, turns).await {
            tracing::warn!(blob = %job.id(), %error, "a blob could not be repaired now");
            // The read has not seen the shards of drives that are away, and they may make up for the damaged ones.
            let is_lost = error == ReadError::Corrupt && !job.plan.awaits_drive;
            if is_lost && job.is_move() {
                // No task knows of this damage yet, and without one every later move would fail in the same way.
                let met = std::mem::take(&mut *damage.lock());
                if let Err(failure) = self.file_met(job, met).await {
                    tracing::debug!(blob = %job.id(), %failure, "the damage that a move met was not filed");
                }
            }
            return Err(if is_lost { Mended::Lost } else { Mended::No });
        }
        Ok((rebuild, RunningJob { job, damage, began, _mark: mark }))
    }

    async fn move_bytes(
        &self,
        rebuild: &mut Rebuild,
        turns: Option<Urgency>,
    ) -> Result<(), ReadError> {
        let clock = &self.inner.runtime.clock;
        let mut more = true;
        while more {
            let _turn = match turns {
                Some(urgency) => Some(self.inner.throttle.turn(urgency).await),
                None => None,
            };
            let until = clock.monotonic() + TURN;
            while more && (turns.is_none() || clock.monotonic() < until) {
                more = rebuild.advance().await?;
            }
        }
        Ok(())
    }

    /// Commits the shards of all jobs together. Returns their outcomes in order.
    async fn commit_jobs(
        &self,
        all: Vec<SyncedShards<'_>>,
        doubts: &Mutex<Vec<Doubt>>,
    ) -> Vec<Result<Mended, Failure>> {
        let (mut new, mut jobs) = (Vec::new(), Vec::new());
        for synced in all {
            jobs.push(synced.map(|(made, running)| {
                let (job, copies) = (running.job, made.copies().to_vec());
                new.push(NewCopies::new(job, made));
                (running, StoredBlob { copies, ..job.blob.location.to_stored() })
            }));
        }
        let mut outcomes = self.commit_copies(new, doubts).await;
        // A move goes on to update its objects, which is work for the metadata store.
        let _turn = match jobs.iter().flatten().any(|(running, _)| running.job.is_move()) {
            true => Some(self.inner.throttle.turn(Urgency::Upkeep).await),
            false => None,
        };
        let ends = jobs.into_iter().map(|job| {
            let outcome = job.as_ref().ok().and_then(|(_, written)| outcomes.remove(&written.id));
            async move {
                match (job, outcome) {
                    (Ok((running, written)), Some(Ok(mended))) => {
                        self.after_commit(running, &written).await.map(|()| mended)
                    }
                    (Ok(_), outcome) => outcome.unwrap_or(Ok(Mended::Again)),
                    (Err(mended), _) => Ok(mended),
                }
            }
        });
        join_all(ends).await
    }

    async fn after_commit(
        &self,
        running: RunningJob<'_>,
        written: &StoredBlob,
    ) -> Result<(), Failure> {
        let job = running.job;
        self.inner.damage.repaired(job.id());
        self.recheck_slow_write(job.home, written, running.began).await;
        let met = std::mem::take(&mut *running.damage.lock());
        self.file_met(job, met).await?;
        if job.is_move()
            && let Err(failure) = self.tell_owners(job.home, job.id()).await
        {
            tracing::debug!(blob = %job.id(), %failure, "objects have an old hint");
        }
        Ok(())
    }

    /// Damage of other copies, met while these were made.
    async fn file_met(&self, job: &Job, met: Vec<Missed>) -> Result<(), Failure> {
        let is_known = |missed: &Missed| job.plan.bad.contains_key(&(missed.index, missed.copy));
        let copies: Vec<Missed> = met.into_iter().filter(|missed| !is_known(missed)).collect();
        if copies.is_empty() {
            return Ok(());
        }
        let finding = Finding { home: job.home, blob: job.id(), reason: Reason::Read, copies };
        self.file_repair(&[finding]).await.map(|_| ())
    }
}

async fn sync_shards(written: WrittenShards<'_>) -> SyncedShards<'_> {
    let (rebuild, running) = written?;
    let made = rebuild.commit().await;
    if made.copies().is_empty() { Err(Mended::No) } else { Ok((made, running)) }
}
