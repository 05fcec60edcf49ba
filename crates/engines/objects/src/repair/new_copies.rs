//! Commits the new copies of repairs and moves, those of several blobs in one batch.
//!
//! Each blob's part of a batch guards the revision of its record from before the copies were written. The scrub of any
//! machine raises that revision when it files a copy that no record names, so a filed copy is never committed. A
//! conflict removes only its blob from the batch.

use std::collections::BTreeMap;

use blobs::{Made, ShardCopy};
use futures::future::join_all;
use kv::{Batch, Guard};
use object_records::blob::{self, Blob};
use object_records::repair::Reason;
use object_records::{BlobLocation, CopyPlace, Home, Record as _};
use parking_lot::Mutex;
use types::limits::SMALL_BATCH_MAX_OPS;
use types::{BlobId, CopyId, Revision};

use super::file::{self, Stored, replace_tasks, task_for};
use super::rebuild_blob::{Job, Mended};
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::commit::Verdict;
use crate::metadata::layout_guard::LAYOUT_GUARD_OPS;
use crate::metadata::ledger::Ledger;

/// Conflicts over its tasks after which a blob's copies are given up.
const CONFLICTS_MAX: usize = 4;
const OPS_MAX: usize = SMALL_BATCH_MAX_OPS - LAYOUT_GUARD_OPS;
/// A blob usually takes five guards and writes.
const BLOBS_PER_BATCH: usize = (OPS_MAX - 2) / 5;

/// New copies whose commit has an unknown outcome.
pub(super) struct Doubt {
    home: Home,
    blob: BlobId,
    /// The revision that the open commit guards.
    guarded: Revision,
    made: Made,
}

/// Durable copies of one blob that wait for their commit.
pub(super) struct NewCopies<'a> {
    job: &'a Job,
    made: Made,
    tasks: Vec<Stored>,
    conflicts: usize,
}

impl<'a> NewCopies<'a> {
    pub(super) fn new(job: &'a Job, made: Made) -> Self {
        Self { job, made, tasks: job.tasks.clone(), conflicts: 0 }
    }
}

/// One blob's part of a batch.
struct BatchPart<'a> {
    copies: NewCopies<'a>,
    /// The position of the guard on the blob's record; the guards on its tasks follow.
    first_guard: usize,
    location: BlobLocation,
    whole: bool,
}

/// The outcome for each blob. A blob without one is to be looked at again.
pub(super) type CommitOutcomes = BTreeMap<BlobId, Result<Mended, Failure>>;

impl Engine {
    /// Commits the copies of distinct blobs. The batches run concurrently, so the store syncs them together.
    pub(super) async fn commit_copies(
        &self,
        all: Vec<NewCopies<'_>>,
        doubts: &Mutex<Vec<Doubt>>,
    ) -> CommitOutcomes {
        // The records of one batch share their token.
        let mut groups: Vec<Vec<NewCopies<'_>>> = Vec::new();
        for copies in all {
            let fits = |group: &&mut Vec<NewCopies<'_>>| {
                group.len() < BLOBS_PER_BATCH
                    && group.iter().all(|it| it.job.home == copies.job.home)
            };
            match groups.iter_mut().find(fits) {
                Some(group) => group.push(copies),
                None => groups.push(vec![copies]),
            }
        }
        let commits = groups.into_iter().map(|group| self.commit_group(group, doubts));
        join_all(commits).await.into_iter().flatten().collect()
    }

    async fn commit_group(
        &self,
        mut left: Vec<NewCopies<'_>>,
        doubts: &Mutex<Vec<Doubt>>,
    ) -> CommitOutcomes {
        let mut outcomes = CommitOutcomes::new();
        while let Some(first) = left.last().map(|copies| copies.job.id()) {
            if let Err(failure) = self.commit_some(&mut left, &mut outcomes, doubts).await {
                outcomes.insert(first, Err(failure));
                break;
            }
        }
        outcomes
    }

    /// Commits one batch from the end of `left`, and puts back the blobs that may try again.
    async fn commit_some<'a>(
        &self,
        left: &mut Vec<NewCopies<'a>>,
        outcomes: &mut CommitOutcomes,
        doubts: &Mutex<Vec<Doubt>>,
    ) -> Result<(), Failure> {
        let (batch, mut parts) = self.fill_batch(left);
        parts.iter_mut().for_each(|part| part.copies.made.release());
        let verdict = self.commit_once(batch).await;
        if !matches!(verdict, Ok(Verdict::Committed(_)) | Err(Failure::Unknown)) {
            parts.iter_mut().for_each(|part| part.copies.made.hold());
        }
        match verdict {
            Ok(Verdict::Committed(_)) => {
                for BatchPart { copies, location, whole, .. } in parts {
                    self.note_spread(&location);
                    let bytes = location.shard_bytes() * copies.made.copies().len() as u64;
                    outcomes.insert(location.id, Ok(Mended::Yes { bytes, whole }));
                }
            }
            Ok(Verdict::Conflict(guard)) => {
                let at = parts.iter().rposition(|part| part.first_guard <= guard);
                let BatchPart { mut copies, first_guard, .. } = parts.remove(at.unwrap_or(0));
                left.extend(parts.into_iter().map(|part| part.copies));
                copies.conflicts += 1;
                let job = copies.job;
                if guard == first_guard || copies.conflicts == CONFLICTS_MAX {
                    self.give_back(job.id(), copies.made).await;
                } else {
                    copies.tasks = self.tasks_of(job.home, &job.blob.location).await?;
                    left.push(copies);
                }
            }
            Err(Failure::Unknown) => doubts.lock().extend(parts.into_iter().map(|part| {
                let NewCopies { job, made, .. } = part.copies;
                Doubt { home: job.home, blob: job.id(), guarded: job.revision, made }
            })),
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    /// Takes as many blobs as fit one batch, and at least one.
    fn fill_batch<'a>(&self, left: &mut Vec<NewCopies<'a>>) -> (Batch, Vec<BatchPart<'a>>) {
        let ops = |batch: &Batch| batch.guards.len() + batch.writes.len();
        let mut batch = Batch::default();
        // A new drive relieves the full ones only if shards can move.
        batch.frees_room();
        let mut parts = Vec::new();
        while let Some(copies) = left.pop() {
            let (own, location, whole) =
                self.changes_for(copies.job, &copies.tasks, copies.made.copies());
            if !parts.is_empty() && ops(&batch) + ops(&own) > OPS_MAX {
                left.push(copies);
                break;
            }
            parts.push(BatchPart { copies, first_guard: batch.guards.len(), location, whole });
            batch.guards.extend(own.guards);
            batch.writes.extend(own.writes);
        }
        (batch, parts)
    }

    async fn give_back(&self, blob: BlobId, mut made: Made) {
        made.release();
        self.inner.blobs.remove(blob, made.copies()).await;
    }

    /// The changes that put new copies in their places, with the blob's record as the first guard; the new location;
    /// and whether the blob is whole then.
    fn changes_for(
        &self,
        job: &Job,
        tasks: &[Stored],
        new: &[ShardCopy],
    ) -> (Batch, BlobLocation, bool) {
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
        (ledger.finish(), location, whole)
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
            let location = Blob::decode(&found.value)?.location;
            let copies = location.shard_copies();
            if doubt.made.copies().iter().any(|copy| copies.contains(copy)) {
                self.recheck_copies(doubt.home, location).await;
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
