//! The work that follows a fork or the deletion of a snapshot, in repeatable steps. Its record has the position, so the
//! request that began it and a job on any machine may both advance it.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kv::{Batch, Direction, Entry, Guard, Write, control};
use object_records::snapshot::{self, FormerHead, SnapshotList, SnapshotWork};
use object_records::{Home, Place, Record as _};
use tenancy::Gate;
use types::{AccountId, BucketId, Revision};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::ledger::Ledger;
use crate::metadata::versions::StoredVersion;

const FORMER_HEADS_PER_STEP: usize = 256;
const COMMITS_AT_ONCE: usize = 32;

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkStep {
    /// The bucket has no work left.
    Done,
    /// The step has passed this many objects, and more may follow.
    Advanced(u64),
}

impl Engine {
    /// The unfinished work of all buckets.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn snapshot_work(&self) -> Result<Vec<SnapshotWork>, Failure> {
        let all =
            control::read_all::<SnapshotWork>(&*self.inner.kv, control::SNAPSHOT_WORK).await?;
        Ok(all.into_iter().map(|(work, _)| work).filter(|work| !work.is_emptied).collect())
    }

    /// The tenant for which a bucket's work runs.
    ///
    /// # Errors
    /// [`Failure::NoSuchBucket`], or those of the store.
    #[runtime::boxed]
    pub async fn snapshot_work_owner(&self, bucket: BucketId) -> Result<AccountId, Failure> {
        Ok(self.read_bucket_ref(Place { home: Home::of(bucket), key: "" }).await?.owner)
    }

    /// Advances a bucket's work until it is done, or for about `time`. Gives whether it is done.
    ///
    /// # Errors
    /// As [`Self::advance_snapshot_work`].
    #[runtime::boxed]
    pub async fn finish_snapshot_work(
        &self,
        bucket: BucketId,
        gate: &Gate,
        time: Duration,
    ) -> Result<bool, Failure> {
        let clock = &self.inner.runtime.clock;
        let end = clock.monotonic().saturating_add(time);
        while self.advance_snapshot_work(bucket, gate).await? != WorkStep::Done {
            if clock.monotonic() >= end {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Does one step of a bucket's work. `gate` decides whether the author of a fork may still fill it.
    ///
    /// # Errors
    /// Those of the store, after which the step can be repeated. A denial, a quota, an unusable key or a damaged record
    /// also fails the fork; see [`Self::fork_failure`].
    #[runtime::boxed]
    pub async fn advance_snapshot_work(
        &self,
        bucket: BucketId,
        gate: &Gate,
    ) -> Result<WorkStep, Failure> {
        let found = self.read_work(bucket).await?;
        let Some((work, revision)) = found.filter(|(work, _)| !work.is_emptied) else {
            return Ok(WorkStep::Done);
        };
        let passed = match work.source {
            Some(_) if work.failure.is_some() => Box::pin(self.empty_page(&work)).await,
            Some(source) => Box::pin(self.fill_page(&work, source, gate)).await,
            None => Box::pin(self.free_page(&work)).await,
        };
        let passed = match passed {
            Ok(passed) => passed,
            // Another process has ended the fork, and its snapshot with it.
            Err(_) if self.read_work(bucket).await?.is_none_or(|(_, now)| now != revision) => None,
            Err(error) => {
                self.fail_fork_if_final(&work, &error).await?;
                return Err(error);
            }
        };
        let Some((count, after)) = passed else { return Ok(WorkStep::Advanced(0)) };
        self.store_position(SnapshotWork { after, ..work }, revision).await?;
        Ok(WorkStep::Advanced(count as u64))
    }

    /// Frees what deleted snapshots have kept, for about `time`. It is for a site whose jobs rest, and leaves forks alone.
    ///
    /// # Errors
    /// Those of the store. One bucket's failure holds back no other.
    #[runtime::boxed]
    pub async fn free_deleted_snapshots(&self, time: Duration) -> Result<(), Failure> {
        let end = self.inner.runtime.clock.monotonic().saturating_add(time);
        let mut result = Ok(());
        for work in self.snapshot_work().await? {
            result = result.and(Box::pin(self.free_until(work.bucket, end)).await);
        }
        result
    }

    async fn free_until(&self, bucket: BucketId, end: Duration) -> Result<(), Failure> {
        while self.inner.runtime.clock.monotonic() < end
            && let Some((work, revision)) = self.read_work(bucket).await?
            && work.source.is_none()
        {
            if let Some((_, after)) = Box::pin(self.free_page(&work)).await? {
                self.store_position(SnapshotWork { after, ..work }, revision).await?;
            }
        }
        Ok(())
    }

    /// Stores the position behind a page, or without one ends the work. After a conflict the next step reads the record again.
    async fn store_position(&self, work: SnapshotWork, read: Revision) -> Result<(), Failure> {
        let key = snapshot::work_key(work.bucket);
        let mut batch = Batch::default();
        batch.unchanged(key.clone(), Some(read));
        if work.after.is_some() {
            batch.put(key, work.encode());
        } else if work.failure.is_some() {
            batch.put(key, SnapshotWork { is_emptied: true, ..work }.encode());
        } else if let Some(source) = work.source {
            return Box::pin(self.end_fill((&work, read), source, None)).await.map(drop);
        } else {
            batch.write(Write::Delete(key));
        }
        self.commit_once(batch).await.map(drop)
    }

    /// Prepares the deletion of a bucket without snapshots: fails and empties an unfinished fork, and frees what snapshots
    /// kept. If the caller stops waiting, the job continues.
    pub(crate) async fn end_snapshot_work(&self, bucket: BucketId) -> Result<(), Failure> {
        self.fail_fork(bucket, "a DeleteBucket request stopped it").await?;
        // An emptied fork is searched again, because a machine of release 0.3 may have finished a step after the failure.
        while let Some((work, revision)) = self.read_work(bucket).await? {
            let is_fork = work.source.is_some();
            let passed = match is_fork {
                true => Box::pin(self.empty_page(&work)).await?,
                false => Box::pin(self.free_page(&work)).await?,
            };
            let Some((_, after)) = passed else { continue };
            let is_emptied = is_fork && after.is_none();
            self.store_position(SnapshotWork { after, ..work }, revision).await?;
            if is_emptied {
                break;
            }
        }
        Ok(())
    }

    pub(super) async fn read_work(
        &self,
        bucket: BucketId,
    ) -> Result<Option<(SnapshotWork, Revision)>, Failure> {
        Ok(control::read(&*self.inner.kv, &snapshot::work_key(bucket)).await?)
    }

    /// Removes the former heads behind `work.after` that no snapshot sees. The result is that of [`Self::fill_page`].
    async fn free_page(
        &self,
        work: &SnapshotWork,
    ) -> Result<Option<(usize, Option<String>)>, Failure> {
        let home = Home::of(work.bucket);
        let (bucket, list) = match self.read_setting::<SnapshotList>(home).await {
            Err(Failure::NoSuchBucket) => return Ok(Some((0, None))),
            read => read?,
        };
        let (list, all) = (list.unwrap_or_default(), snapshot::former_range(home, ""));
        let rest = match &work.after {
            Some(key) => all.starting_at(snapshot::former_range_of_key(home, key).end().clone()),
            None => Some(all),
        };
        let Some(rest) = rest else { return Ok(Some((0, None))) };
        let page = self.inner.kv.scan(&rest, FORMER_HEADS_PER_STEP, Direction::Forward).await?;
        let (mut entries, mut last) = (page.entries, None);
        if let Some(entry) = entries.last().filter(|_| page.more).cloned() {
            // The position is a key, so the page ends with all records of one.
            let key = key_of(&entry)?;
            let of_key =
                snapshot::former_range_of_key(home, &key).starting_at(entry.key.successor());
            if let Some(range) = of_key {
                let mut more = kv::Cursor::live(&*self.inner.kv, range);
                while let Some(entry) = more.next().await? {
                    entries.push(entry);
                }
            }
            last = Some(key);
        }
        let mut removals = Vec::new();
        for entry in &entries {
            let former = FormerHead::decode(&entry.value)?;
            // A snapshot that is newer than the list may see a record of a later epoch.
            if former.until <= bucket.flags.epoch && !list.sees(&former) {
                removals.push(self.remove_former_head(&bucket, entry, former));
            }
        }
        let done: Vec<bool> =
            stream::iter(removals).buffer_unordered(COMMITS_AT_ONCE).try_collect().await?;
        Ok((!done.contains(&false)).then_some((entries.len(), last)))
    }

    /// The last former head of a kept version frees it. `false` after a conflict.
    async fn remove_former_head(
        &self,
        bucket: &BucketState,
        entry: &Entry,
        former: FormerHead,
    ) -> Result<bool, Failure> {
        let key = key_of(entry)?;
        let place = Place { home: bucket.home, key: &key };
        let mut ledger = Ledger::new(self.now()).past_fence();
        ledger.bucket_unchanged(bucket)?;
        ledger.use_reserve();
        ledger.guard(Guard::Exists(entry.key.clone()));
        ledger.delete(entry.key.clone());
        let [kept] = self.look([place.kept_key(former.version)]).await?;
        match StoredVersion::from_look_up(kept, false)? {
            None => ledger.guard(Guard::Absent(place.kept_key(former.version))),
            Some(kept) => {
                match self.find_former_head_of(place, former.version, Some(&entry.key)).await? {
                    Some(other) => ledger.guard(Guard::Exists(other)),
                    None => ledger.free(place, &kept)?,
                }
            }
        }
        Ok(self.commit_once(ledger.finish()).await?.is_committed())
    }
}

fn key_of(former: &Entry) -> Result<String, Failure> {
    let parsed = snapshot::parse_former_key(former.key.as_bytes());
    Ok(parsed.ok_or(Failure::Damaged(FormerHead::NAME))?.1)
}
