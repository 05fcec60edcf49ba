//! Looks at blobs: compares their records with what their drives have, and makes a [`Job`] of each that needs shards.
//!
//! Not here: what is to be done (`plan`), when (`mod`, `queue`), and doing it (`mend`, `new_copies`).

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use blobs::BlobStore;
use futures::future::join_all;
use kv::{Guard, Key, Versioned};
use net::{DriveState, Presence, ScrubBudget, ShardError, ShardId};
use object_records::blob::{self, Blob};
use object_records::reference::Target;
use object_records::repair::{Fault, Reason};
use object_records::{BlobLocation, CopyPlace, Home, Record as _};
use runtime::Urgency;
use types::{BlobId, CopyId, DriveId, Revision};

use super::file::{self, Stored, replace_tasks, task_for};
use super::plan::{Drives, Plan, Seen, plan};
use super::queue::Queued;
use super::retired::pack;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::ledger::Ledger;

/// How long a drive may think about whether it has a copy.
const ASK_MAX: Duration = Duration::from_secs(10);
/// And about whether every byte of the copy is whole.
const VERIFY_MAX: Duration = Duration::from_secs(120);
/// How long one turn of background work is held, about.
pub(crate) const TURN: Duration = Duration::from_millis(100);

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
    /// It cannot be read until a removed drive is added again, or its objects are refilled from another site.
    Unreadable,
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
    pub(super) plan: Plan,
    pub(super) urgency: Urgency,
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

impl Job {
    pub(super) fn key(&self) -> Key {
        blob::key(self.home, self.id())
    }

    pub(crate) fn id(&self) -> BlobId {
        self.blob.location.id
    }

    /// Whether its shards are whole and only change drives.
    pub(super) fn is_move(&self) -> bool {
        self.urgency == Urgency::Upkeep
    }

    /// Whether it may read or write across a slow line.
    pub(super) fn is_distant(&self, blobs: &BlobStore) -> bool {
        let sources = self.plan.sources.iter().map(|place| place.drive);
        let targets = self.plan.make.iter().map(|(_, drive)| *drive);
        blobs.is_any_distant(&sources.chain(targets).collect::<Vec<_>>())
    }

    /// Bytes of memory that mending holds.
    pub(super) fn memory_bytes(&self, blobs: &BlobStore) -> usize {
        let location = &self.blob.location;
        blobs.rebuild_bytes(location.geometry, location.len, self.plan.make.len())
    }

    /// The reason that is left once all shards are whole.
    pub(super) fn reason_left(&self, blobs: &BlobStore) -> Option<Reason> {
        let location = &self.blob.location;
        let is = |reason| self.tasks.iter().any(|stored| stored.task.reason == reason);
        let is_small = location.geometry.total() < blobs.wanted(location.asked).total();
        let asked = is(Reason::SmallGeometry) || is(Reason::DegradedWrite);
        (is_small && asked).then_some(Reason::SmallGeometry)
    }
}

/// A blob's record and tasks, as they were read.
struct StoredState {
    record: Blob,
    revision: Revision,
    tasks: Vec<Stored>,
}

impl Engine {
    /// Looks at the blobs of some tasks, with two reads of the store and one question to each drive. Removes the tasks
    /// that need nothing.
    pub(super) async fn look_at_all(
        &self,
        queued: &[Queued],
        now: &Now,
    ) -> Result<Vec<Result<Look, Failure>>, Failure> {
        let keys: Vec<Key> = queued.iter().map(|it| blob::key(it.home, it.blob)).collect();
        let decode = |found: Versioned| Ok((Blob::decode(&found.value)?, found.revision));
        let found = self.inner.kv.multi_get(&keys).await?.into_iter();
        let found: Vec<Option<Result<(Blob, Revision), Failure>>> =
            found.map(|found| found.map(decode)).collect();
        let blobs: Vec<(Home, &BlobLocation)> = (queued.iter().zip(&found))
            .filter_map(|(it, found)| Some((it.home, &found.as_ref()?.as_ref().ok()?.0.location)))
            .collect();
        let mut tasks = self.tasks_of_all(&blobs).await?.into_iter();
        let present = &self.presences(&blobs).await;
        let looks = queued.iter().zip(found).map(|(queued, found)| {
            let state = found.map(|found| {
                let (record, revision) = found?;
                Ok::<_, Failure>(StoredState {
                    record,
                    revision,
                    tasks: tasks.next().unwrap_or_default(),
                })
            });
            async move { self.look_at(queued, state.transpose()?, present, now).await }
        });
        Ok(join_all(looks).await)
    }

    async fn look_at(
        &self,
        queued: &Queued,
        state: Option<StoredState>,
        present: &HashMap<ShardId, Seen>,
        now: &Now,
    ) -> Result<Look, Failure> {
        let Queued { key, blob, home, .. } = queued;
        let Some(StoredState { record, revision, tasks }) = state else {
            // Collected: an id is never used again.
            let mut ledger = Ledger::new(self.now());
            ledger.guard(Guard::Revision(key.clone(), queued.revision));
            ledger.delete(key.clone());
            self.commit_once(ledger.finish()).await?;
            return Ok(Look::Done);
        };
        let named = file::named(&record.location, &tasks);
        let seen = self.see(&record, &named, present).await;
        let topology = self.topology();
        let drives = Drives { layout: &topology.layout, states: &now.states, out: &now.out };
        let plan = plan(&record.location, &seen, &drives);
        let has_redundancy = plan.make.len() + plan.wait.len() < record.location.geometry.parity();
        let urgency = if has_redundancy { Urgency::Repair } else { Urgency::Critical };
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
            false if has_enough && self.is_live(home.token(), *blob).await? => Look::Unreadable,
            false if !has_enough && self.is_referenced(*home, Target::Blob(*blob)).await? => {
                Look::Lost(job)
            }
            false => {
                tracing::warn!(%blob, "a blob that no object uses is lost: an older backup may need it");
                self.report_held_loss(*home, &job.blob.location).await?;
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
        present: &HashMap<ShardId, Seen>,
    ) -> Vec<(CopyPlace, Seen)> {
        let id = record.location.id;
        let looks = record.location.copies.iter().map(|place| async move {
            let shard = ShardId { blob: id, index: place.index, copy: place.copy };
            let fault = named.get(&(place.index, place.copy));
            let seen = present.get(&shard).copied().unwrap_or(Seen::Away);
            let doubted = matches!(fault, Some(Fault::Corrupt | Fault::Missing));
            let seen = match seen {
                Seen::Whole if doubted => self.verified(place.drive, shard).await,
                seen => seen,
            };
            (*place, seen)
        });
        join_all(looks).await
    }

    /// Asks each drive once for all copies of `blobs`. The copies of a drive that does not answer are left out.
    async fn presences(&self, blobs: &[(Home, &BlobLocation)]) -> HashMap<ShardId, Seen> {
        let mut by_drive: BTreeMap<DriveId, Vec<ShardId>> = BTreeMap::new();
        for (_, blob) in blobs {
            for CopyPlace { index, drive, copy } in blob.copies.iter().copied() {
                by_drive.entry(drive).or_default().push(ShardId { blob: blob.id, index, copy });
            }
        }
        let asks = by_drive.into_iter().map(|(drive, ids)| async move {
            let seen = self.presence_of(drive, ids.clone()).await;
            ids.into_iter().zip(seen)
        });
        join_all(asks).await.into_iter().flatten().collect()
    }

    pub(super) async fn presence(&self, drive: DriveId, shard: ShardId) -> Seen {
        self.presence_of(drive, vec![shard]).await.pop().unwrap_or(Seen::Away)
    }

    /// Empty when the drive does not answer.
    async fn presence_of(&self, drive: DriveId, shards: Vec<ShardId>) -> Vec<Seen> {
        let asked = self.inner.carrier.presence(drive, shards);
        let answer = runtime::timeout(&*self.inner.runtime.clock, ASK_MAX, asked).await;
        let seen = |presence| match presence {
            Presence::Whole => Seen::Whole,
            Presence::Damaged => Seen::Corrupt,
            Presence::Absent => Seen::Absent,
        };
        answer.into_iter().flatten().flatten().map(seen).collect()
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
}
