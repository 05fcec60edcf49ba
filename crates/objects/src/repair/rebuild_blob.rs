//! Looking at one blob and making it whole: what its record says against what its drives have, the bytes moved, and
//! the new copies committed under the revision of the record that was read.
//!
//! Not here: what is to be done (`plan`), and when (`mod`, `queue`).

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use blobs::{BlobStore, Held, Made, OnDamage, Rebuild, ShardCopy, StoredBlob};
use futures::future::join_all;
use kv::{Guard, Key};
use net::{DriveState, Presence, ScrubBudget, ShardError, ShardId};
use object_records::blob::{self, Blob};
use object_records::reference::Target;
use object_records::repair::{Fault, Missed, Reason};
use object_records::{BlobLocation, CopyPlace, Home, Record as _};
use parking_lot::Mutex;
use runtime::Urgency;
use types::{BlobId, CopyId, DriveId, Revision};

use super::file::{self, Finding, Stored, replace_tasks, task_for};
use super::plan::{Drives, Plan, Seen, plan};
use super::queue::Queued;
use super::retired::pack;
use crate::engine::Engine;
use crate::error::{Failure, ReadError};
use crate::metadata::commit::Verdict;
use crate::metadata::ledger::Ledger;
use crate::repair::damage;

/// How long a drive may think about whether it has a copy.
const ASK_MAX: Duration = Duration::from_secs(10);
/// And about whether every byte of the copy is whole.
const VERIFY_MAX: Duration = Duration::from_secs(120);
/// How long one turn of background work is held, about.
pub(crate) const TURN: Duration = Duration::from_millis(100);
/// How often a commit is tried again because tasks have changed, and not the blob.
const COMMITS_MAX: usize = 4;

/// How the drives are now.
#[derive(Clone, Default)]
pub(super) struct Now {
    pub(super) states: Arc<HashMap<DriveId, DriveState>>,
    pub(super) out: Arc<HashSet<DriveId>>,
}

/// What was found when a task was looked at.
pub(super) enum Look {
    /// There is nothing to do any more; the task is gone.
    Done,
    /// It cannot be helped now; a drive may come back.
    Wait,
    /// Re-encoding would make it no safer, so a new drive has some time to come.
    Postponed,
    /// It cannot be helped, whatever drive of the layout comes back.
    Lost(Box<Job>),
    /// Shards are to be made.
    Mend(Box<Job>),
    /// The blob is to be encoded again, and enough drives are up for that.
    Reencode(Box<Job>),
}

/// A blob that was looked at.
pub(crate) struct Job {
    pub(crate) home: Home,
    pub(super) blob: Blob,
    pub(super) revision: Revision,
    pub(super) tasks: Vec<Stored>,
    plan: Plan,
    urgency: Urgency,
}

/// Whether shards of a blob can move.
pub(super) enum Ready {
    Now(Box<Job>),
    /// It lacks something, which comes first, or has changed.
    Later,
    /// The blob is no more.
    Gone,
}

/// What became of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mended {
    /// New copies were committed: bytes of shards that were written, and whether nothing is left to do.
    Yes { bytes: u64, whole: bool },
    /// The blob has changed meanwhile: look again.
    Again,
    /// It could not be done now.
    No,
    /// Too few frames of it verify.
    Lost,
}

/// New copies of which nobody can say whether they were committed.
pub(super) struct Doubt {
    home: Home,
    blob: BlobId,
    /// The revision that the open commit guards.
    guarded: Revision,
    made: Made,
}

impl Job {
    pub(super) fn key(&self) -> Key {
        blob::key(self.home, self.id())
    }

    pub(crate) fn id(&self) -> BlobId {
        self.blob.location.id
    }

    /// Bytes of memory that mending holds.
    pub(super) fn memory_bytes(&self) -> usize {
        let location = &self.blob.location;
        BlobStore::rebuild_bytes(location.geometry, location.len, self.plan.make.len())
    }

    /// The reason that is left once all shards are whole.
    fn reason_left(&self, blobs: &BlobStore) -> Option<Reason> {
        let location = &self.blob.location;
        let is = |reason| self.tasks.iter().any(|stored| stored.task.reason == reason);
        let is_small = location.geometry.total() < blobs.wanted(location.asked).total();
        let asked = is(Reason::SmallGeometry) || is(Reason::DegradedWrite);
        (is_small && asked).then_some(Reason::SmallGeometry)
    }
}

impl Engine {
    /// Looks at the blob of a task. Removes the task when there is nothing to do.
    pub(super) async fn look_at(&self, queued: &Queued, now: &Now) -> Result<Look, Failure> {
        let Queued { key, revision, blob, home } = queued;
        let Some(found) = self.inner.kv.get(&blob::key(*home, *blob)).await? else {
            // Collected: an id is never used again.
            let mut ledger = Ledger::new(self.now());
            ledger.guard(Guard::Revision(key.clone(), *revision));
            ledger.delete(key.clone());
            self.commit_once(ledger.finish()).await?;
            return Ok(Look::Done);
        };
        let record = Blob::decode(&found.value)?;
        let tasks = self.tasks_of(*home, &record.location).await?;
        let named = file::named(&record.location, &tasks);
        let seen = self.see(&record, &named).await;
        let (topology, revision) = (self.topology(), found.revision);
        let drives = Drives { layout: &topology.layout, states: &now.states, out: &now.out };
        let plan = plan(&record.location, &seen, &drives);
        let urgency = Urgency::Repair;
        let job = Box::new(Job { home: *home, blob: record, revision, tasks, plan, urgency });
        let needed = job.blob.location.geometry.data();
        let plan = &job.plan;
        if plan.is_whole() {
            return self.settled(job, &drives).await;
        }
        let may_return = |(place, seen): &&(CopyPlace, Seen)| {
            *seen == Seen::Away && drives.layout.drive(place.drive).is_some()
        };
        let returning = seen.iter().filter(may_return).count().min(plan.away);
        let has_enough = plan.readable + plan.away >= needed;
        Ok(match plan.readable >= needed {
            true if plan.make.is_empty() => self.without_free_drive(job, &seen, &drives).await?,
            true => Look::Mend(job),
            false if plan.readable + returning >= needed => Look::Wait,
            // Only an object waits for a removed drive to be added again.
            false if has_enough && self.is_live(home.token(), *blob).await? => Look::Wait,
            false if !has_enough && self.is_referenced(*home, Target::Blob(*blob)).await? => {
                Look::Lost(job)
            }
            false => {
                tracing::warn!(%blob, "a blob that no object uses is lost: an older backup may need it");
                self.remove_tasks(&job).await?;
                Look::Done
            }
        })
    }

    /// Decides about a readable blob whose missing shards have no drive. It waits, unless the layout is too small for it.
    async fn without_free_drive(
        &self,
        mut job: Box<Job>,
        seen: &[(CopyPlace, Seen)],
        drives: &Drives<'_>,
    ) -> Result<Look, Failure> {
        let (topology, blob) = (self.topology(), &job.blob.location);
        if !topology.is_too_wide(blob.geometry) {
            return Ok(Look::Wait);
        }
        let takes = |drive| drives.takes(drive);
        if !self.has_owner(job.home, blob).await? {
            let mut lost = job.plan.wait.clone();
            for (place, seen) in seen.iter().filter(|(place, _)| !drives.is_out(place.drive)) {
                lost.retain(|index| (*index, *seen) != (place.index, Seen::Away));
            }
            job.plan.make = pack(blob, &lost, drives.layout, takes);
            let is_useful = !job.plan.make.is_empty() && self.keeps_retired().await?;
            return Ok(if is_useful { Look::Mend(job) } else { Look::Wait });
        }
        let margin = blob.geometry.parity().checked_sub(job.plan.wait.len());
        // A wrong clock only changes how long a new drive is awaited.
        let age =
            |stored: &Stored| Duration::from_millis(self.now().0.abs_diff(stored.task.filed_at.0));
        let is_recent = job.tasks.iter().all(|stored| age(stored) < self.inner.options.out_after);
        Ok(match topology.writable(blob.asked, takes) {
            Some(new) if Some(new.parity()) > margin => Look::Reencode(job),
            new if new != Some(topology.wanted(blob.asked)) => Look::Wait,
            _ if is_recent => Look::Postponed,
            _ => Look::Reencode(job),
        })
    }

    /// Nothing is wrong with the shards: the tasks go, but for the wish for another geometry.
    async fn settled(&self, job: Box<Job>, drives: &Drives<'_>) -> Result<Look, Failure> {
        let (topology, blob) = (self.topology(), &job.blob.location);
        // A hold may keep a blob without owners for weeks.
        if job.reason_left(&self.inner.blobs).is_none()
            || (!self.has_owner(job.home, blob).await? && self.keeps_retired().await?)
        {
            self.note_spread(blob);
            self.remove_tasks(&job).await?;
            let mut named = job.tasks.iter().flat_map(|stored| &stored.task.copies);
            // Reads that find corrupt what the disk has whole would file it again at once, again and again.
            if named.all(|missed| missed.fault != Fault::Corrupt) {
                self.inner.damage.repaired(job.id());
            }
            return Ok(Look::Done);
        }
        let writable = topology.writable(blob.asked, |drive| drives.takes(drive));
        Ok(if writable == Some(topology.wanted(blob.asked)) {
            Look::Reencode(job)
        } else {
            Look::Wait
        })
    }

    /// Removes the tasks of a blob, unless they have changed: then they are looked at again.
    pub(super) async fn remove_tasks(&self, job: &Job) -> Result<(), Failure> {
        let mut ledger = Ledger::new(self.now());
        replace_tasks(&mut ledger, job.home, job.id(), &job.tasks, None);
        self.commit_once(ledger.finish()).await.map(|_| ())
    }

    /// What the drives have of the copies that a record names. Those that somebody found corrupt or missing are
    /// read from the disk to their end.
    async fn see(
        &self,
        record: &Blob,
        named: &BTreeMap<(u8, CopyId), Fault>,
    ) -> Vec<(CopyPlace, Seen)> {
        let id = record.location.id;
        let looks = record.location.copies.iter().map(|place| async move {
            let shard = ShardId { blob: id, index: place.index, copy: place.copy };
            let fault = named.get(&(place.index, place.copy));
            let seen = self.presence(place.drive, shard).await;
            let doubted = matches!(fault, Some(Fault::Corrupt | Fault::Missing));
            let seen = match seen {
                Seen::Whole if doubted => self.verified(place.drive, shard).await,
                seen => seen,
            };
            (*place, seen)
        });
        join_all(looks).await
    }

    pub(super) async fn presence(&self, drive: DriveId, shard: ShardId) -> Seen {
        let asked = self.inner.carrier.presence(drive, vec![shard]);
        let answer = tokio::select! {
            biased;
            answer = asked => answer,
            () = self.inner.runtime.clock.sleep(ASK_MAX) => Err(ShardError::Away(drive)),
        };
        match answer.as_deref() {
            Ok([Presence::Whole]) => Seen::Whole,
            Ok([Presence::Damaged]) => Seen::Corrupt,
            Ok([Presence::Absent]) => Seen::Absent,
            Ok(_) | Err(_) => Seen::Away,
        }
    }

    /// Reads one copy as a scrub does: from the disk, where it is.
    pub(super) async fn verified(&self, drive: DriveId, shard: ShardId) -> Seen {
        let before = ShardId { copy: CopyId::new(shard.copy.get().saturating_sub(1)), ..shard };
        let budget = ScrubBudget { bytes: 1, shards: 1 };
        let slice = tokio::select! {
            biased;
            slice = self.inner.carrier.scrub(drive, Some(before), budget) => slice,
            () = self.inner.runtime.clock.sleep(VERIFY_MAX) => Err(ShardError::Away(drive)),
        };
        match slice {
            Ok(slice) => match slice.seen.iter().find(|scrubbed| scrubbed.id == shard) {
                Some(scrubbed) if scrubbed.is_whole() => Seen::Whole,
                Some(_) => Seen::Corrupt,
                None => Seen::Absent,
            },
            Err(ShardError::Away(_)) => Seen::Away,
            Err(_) => Seen::Corrupt,
        }
    }

    /// Looks whether these shards of a blob can move: its record must still say what was `seen`.
    pub(super) async fn ready_to_move(
        &self,
        home: Home,
        seen: &BlobLocation,
        shards: &[(u8, DriveId)],
    ) -> Result<Ready, Failure> {
        let Some(found) = self.inner.kv.get(&blob::key(home, seen.id)).await? else {
            return Ok(Ready::Gone);
        };
        let blob = Blob::decode(&found.value)?;
        let tasks = self.tasks_of(home, seen).await?;
        if blob.location != *seen || tasks.iter().any(|stored| !stored.task.missed.is_empty()) {
            return Ok(Ready::Later);
        }
        let (revision, urgency) = (found.revision, Urgency::Upkeep);
        let sources = seen.copies.clone();
        let plan = Plan { make: shards.to_vec(), sources, ..Plan::default() };
        Ok(Ready::Now(Box::new(Job { home, blob, revision, tasks, plan, urgency })))
    }

    /// Does a job of any size, in as many turns as it takes.
    pub(super) async fn mend_alone(
        &self,
        job: &Job,
        doubts: &Mutex<Vec<Doubt>>,
    ) -> Result<Mended, Failure> {
        let held = self.inner.blobs.budget().acquire_patiently(job.memory_bytes()).await;
        self.mend(job, held, true, doubts).await
    }

    /// Does small jobs, as many in one turn as there is memory for. What became of each, in their order.
    pub(super) async fn mend_together(
        &self,
        jobs: &[Job],
        doubts: &Mutex<Vec<Doubt>>,
    ) -> Vec<Result<Mended, Failure>> {
        let mut mended = Vec::with_capacity(jobs.len());
        while let Some(rest @ [first, ..]) = jobs.get(mended.len()..) {
            let sizes: Vec<usize> = rest.iter().map(Job::memory_bytes).collect();
            let held = self.inner.blobs.budget().acquire_some(&sizes).await;
            let _turn = self.inner.throttle.turn(first.urgency).await;
            let mend = |(job, held)| self.mend(job, held, false, doubts);
            mended.extend(join_all(rest.iter().zip(held).map(mend)).await);
        }
        mended
    }

    /// Makes the shards of a job and commits them, in turns if it is to take several. `held` is what
    /// [`Job::memory_bytes`] says.
    async fn mend(
        &self,
        job: &Job,
        held: Held,
        in_turns: bool,
        doubts: &Mutex<Vec<Doubt>>,
    ) -> Result<Mended, Failure> {
        let Some(_mark) = self.inner.upkeep.begin_repair(job.id()) else {
            return Ok(Mended::Again);
        };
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
        let rebuild = self.inner.blobs.rebuild(home, sources, make, on_damage, held).await;
        let rebuild = match job.urgency {
            Urgency::Repair => rebuild,
            Urgency::Upkeep => rebuild.taking_over(&location.shard_copies()),
        };
        let made = match self.move_bytes(rebuild, in_turns.then_some(job.urgency)).await {
            Ok(made) => made,
            Err(error) => {
                tracing::warn!(blob = %job.id(), %error, "a blob could not be repaired now");
                return Ok(if error == ReadError::Corrupt { Mended::Lost } else { Mended::No });
            }
        };
        if made.copies().is_empty() {
            return Ok(Mended::No);
        }
        let written = StoredBlob { copies: made.copies().to_vec(), ..location.to_stored() };
        let mended = self.commit_copies(job, made, doubts).await?;
        if let Mended::Yes { .. } = mended {
            self.inner.damage.repaired(job.id());
            self.recheck_slow_write(job.home, &written, began).await;
            let met = std::mem::take(&mut *damage.lock());
            self.file_met(job, met).await?;
            if job.urgency == Urgency::Upkeep
                && let Err(failure) = self.tell_owners(job.home, job.id()).await
            {
                tracing::debug!(blob = %job.id(), %failure, "objects have an old hint");
            }
        }
        Ok(mended)
    }

    /// In turns of this urgency, if any.
    async fn move_bytes(
        &self,
        mut rebuild: Rebuild,
        turns: Option<Urgency>,
    ) -> Result<Made, ReadError> {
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
        Ok(rebuild.commit().await)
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

    async fn commit_copies(
        &self,
        job: &Job,
        mut made: Made,
        doubts: &Mutex<Vec<Doubt>>,
    ) -> Result<Mended, Failure> {
        let mut tasks = job.tasks.clone();
        for _ in 0..COMMITS_MAX {
            let (mut ledger, location, whole) = self.batch(job, &tasks, made.copies());
            // A new drive relieves the full ones only if shards can move.
            ledger.use_reserve();
            made.release();
            match self.commit_once(ledger.finish()).await {
                Ok(Verdict::Committed(_)) => {
                    self.note_spread(&location);
                    let bytes = job.blob.location.shard_bytes() * made.copies().len() as u64;
                    return Ok(Mended::Yes { bytes, whole });
                }
                // The blob's record has changed: nothing that was decided counts.
                Ok(Verdict::Conflict(0)) => {
                    made.hold();
                    self.give_back(job.id(), made).await;
                    return Ok(Mended::Again);
                }
                Ok(Verdict::Conflict(_)) => {
                    made.hold();
                    tasks = self.tasks_of(job.home, &job.blob.location).await?;
                }
                Err(Failure::Unknown) => {
                    let (home, blob, guarded) = (job.home, job.id(), job.revision);
                    doubts.lock().push(Doubt { home, blob, guarded, made });
                    return Ok(Mended::Again);
                }
                Err(failure) => {
                    made.hold();
                    return Err(failure);
                }
            }
        }
        self.give_back(job.id(), made).await;
        Ok(Mended::Again)
    }

    async fn give_back(&self, blob: BlobId, mut made: Made) {
        made.release();
        self.inner.blobs.remove(blob, made.copies()).await;
    }

    /// The batch that puts new copies in their places, its first guard the blob's record; the new location; and
    /// whether nothing is left to do then.
    fn batch(
        &self,
        job: &Job,
        tasks: &[Stored],
        new: &[ShardCopy],
    ) -> (Ledger, BlobLocation, bool) {
        let mut location = job.blob.location.clone();
        let is_replaced = |place: &CopyPlace| new.iter().any(|copy| copy.index == place.index);
        let replaced = location.copies.iter().copied().filter(is_replaced).collect();
        location.copies.retain(|place| !is_replaced(place));
        let place = |c: &ShardCopy| CopyPlace { index: c.index, drive: c.drive, copy: c.copy };
        location.copies.extend(new.iter().map(place));
        location.copies.sort_unstable_by_key(|place| place.index);
        let mut ledger = Ledger::new(self.now());
        ledger.guard(Guard::Revision(job.key(), job.revision));
        let record = Blob { location: location.clone(), created_at: job.blob.created_at };
        ledger.put(job.key(), record.encode());
        ledger.file_copies(job.home, job.id(), replaced);
        let mut bad = file::named(&location, tasks);
        bad.extend(job.plan.bad.iter().map(|(&copy, &fault)| (copy, fault)));
        let is_current = |(index, copy): &(u8, CopyId)| {
            location.copies.iter().any(|c| (c.index, c.copy) == (*index, *copy))
        };
        // What was seen to be whole when the job was looked at is not bad, whatever its task says.
        bad.retain(|copy, _| is_current(copy) && job.plan.bad.contains_key(copy));
        let small = job.reason_left(&self.inner.blobs);
        let reason = small.or(job.tasks.first().map(|stored| stored.task.reason));
        let (margin, mut task) =
            task_for(&location, &bad, reason.unwrap_or(Reason::Scrub), job.home);
        task.filed_at = job.tasks.first().map_or(self.now(), |stored| stored.task.filed_at);
        let whole = task.missed.is_empty();
        let left = (!whole || small.is_some()).then_some((margin, &task));
        replace_tasks(&mut ledger, job.home, job.id(), tasks, left);
        (ledger, location, whole)
    }

    /// Puts the task of a blob that cannot be made whole in front of all others.
    pub(super) async fn mark_lost(&self, job: &Job) -> Result<(), Failure> {
        if matches!(job.tasks.first(), Some(first) if first.margin == 0) {
            return Ok(());
        }
        let reason = job.tasks.first().map_or(Reason::Scrub, |stored| stored.task.reason);
        let (_, mut task) = task_for(&job.blob.location, &job.plan.bad, reason, job.home);
        task.filed_at = self.now();
        let mut ledger = Ledger::new(self.now());
        ledger.guard(Guard::Revision(job.key(), job.revision));
        replace_tasks(&mut ledger, job.home, job.id(), &job.tasks, Some((0, &task)));
        self.commit_once(ledger.finish()).await.map(|_| ())
    }

    /// Finds out what became of commits whose outcome was not known. Those that are still open are left in
    /// `doubts`.
    pub(super) async fn settle(&self, doubts: &Mutex<Vec<Doubt>>) -> Result<(), Failure> {
        let open = std::mem::take(&mut *doubts.lock());
        let mut open = open.into_iter();
        while let Some(mut doubt) = open.next() {
            match self.settle_one(&doubt).await {
                Ok(true) => {}
                Ok(false) => {
                    doubt.made.hold();
                    self.give_back(doubt.blob, doubt.made).await;
                }
                Err(failure) => {
                    doubts.lock().extend(std::iter::once(doubt).chain(open));
                    return Err(failure);
                }
            }
        }
        Ok(())
    }

    /// Whether the copies were committed. When the record is as it was, it is put once more: whatever happens to
    /// the open commit then, its guard no longer holds.
    async fn settle_one(&self, doubt: &Doubt) -> Result<bool, Failure> {
        loop {
            let key = blob::key(doubt.home, doubt.blob);
            let Some(found) = self.inner.kv.get(&key).await? else { return Ok(false) };
            let copies = Blob::decode(&found.value)?.location.shard_copies();
            if doubt.made.copies().iter().any(|copy| copies.contains(copy)) {
                return Ok(true);
            }
            if found.revision != doubt.guarded {
                return Ok(false);
            }
            let mut ledger = Ledger::new(self.now());
            ledger.guard(Guard::Revision(key.clone(), found.revision));
            ledger.put(key, found.value);
            // On a conflict the next look tells.
            self.commit_once(ledger.finish()).await?;
        }
    }
}
