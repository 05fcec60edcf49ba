//! Deletes kept buckets in repeatable steps: when their time is over, or when an operator asks.
//!
//! The first commit hides the bucket, takes away whatever would react to a removal, and lifts its fence. The steps then
//! remove its versions as a client would, so that each lock holds.

use std::cmp::Reverse;
use std::time::Duration;

use feed::FeedEdit;
use kv::{Batch, Guard, Write, control};
use object_records::bucket::{self, Bucket};
use object_records::change::{EVENT_CONSUMERS, REPLICATION_CONSUMERS};
use object_records::setting::{self, BucketSetting};
use object_records::site::{DiscardProgress, KeepingCause, KeptBucket, SiteMark};
use object_records::snapshot::{self, SnapshotList, SnapshotWork};
use object_records::{Home, Place, Record as _};

use super::kept::{ROWS_PER_STEP, StoredKept, for_each_row, hidden_name, later, plan_rename};
use super::{RowPosition, SiteError, VersionRow};
use crate::engine::Engine;
use crate::error::{Failure, SnapshotError};
use crate::metadata::ledger::Ledger;
use crate::settings::feeds::feed_of;

/// The pause between two passes over a bucket that has locked versions.
const LOCKED_PAUSE: Duration = Duration::from_secs(6 * 3600);

/// The settings that a bucket loses before it is emptied.
const REACTING: [BucketSetting; 4] = [
    BucketSetting::Lifecycle,
    BucketSetting::Notification,
    BucketSetting::Replication,
    BucketSetting::Snapshots,
];

/// What begins a discard.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Expiry,
    Operator,
}

enum DiscardStep {
    More,
    Done,
    /// The pass has ended, and left this many versions.
    Locked(u64),
}

impl Engine {
    /// Works for about `time` on the kept buckets whose time is over.
    ///
    /// # Errors
    /// The last failure; it has not stopped the work on the other buckets.
    #[runtime::boxed]
    pub async fn expire_kept_buckets(&self, time: Duration) -> Result<(), SiteError> {
        let clock = &self.inner.runtime.clock;
        let ends_at = clock.monotonic() + time;
        let now = clock.certain();
        let all = self.kept_buckets().await?;
        let mut result = Ok(());
        for of_source in all.chunk_by(|one, other| one.source == other.source) {
            let is_recoverable = |it: &KeptBucket| it.number == 0 && it.discard.is_none();
            let keeps_removals = of_source.iter().any(is_recoverable);
            for kept in of_source {
                let is_due = match &kept.discard {
                    Some(progress) => progress.again_at_ms.is_none_or(|at| at <= now),
                    None if kept.cause == KeepingCause::Removed && keeps_removals => false,
                    None => kept.expires_at_ms.is_some_and(|at| at <= now),
                };
                while is_due && clock.monotonic() < ends_at {
                    match self.discard_step(kept, Occasion::Expiry).await {
                        Ok(DiscardStep::More) => continue,
                        Ok(DiscardStep::Done | DiscardStep::Locked(_)) => {}
                        Err(error) => result = Err(error),
                    }
                    break;
                }
            }
        }
        result
    }

    /// Deletes a kept bucket, and the removals that were collected for a deleted one. If the caller stops waiting,
    /// [`Self::expire_kept_buckets`] continues.
    ///
    /// # Errors
    /// [`SiteError::Locked`], or a [`Failure`].
    #[runtime::boxed]
    pub async fn discard_bucket(&self, kept: &KeptBucket) -> Result<(), SiteError> {
        let mut all = Vec::new();
        if kept.number == 0 {
            all = self.kept_of(kept.source).await?;
            all.retain(KeptBucket::goes_with_its_source);
        }
        // It goes last, so that an operator still finds it after an interruption.
        all.push(kept.clone());
        let mut locked = 0;
        for kept in &all {
            locked += loop {
                let step = match self.discard_step(kept, Occasion::Operator).await {
                    // The leader continues each discard that has begun, and may have ended this one.
                    Err(SiteError::Failure(Failure::NoSuchBucket)) => self.forget(kept).await?,
                    step => step?,
                };
                match step {
                    DiscardStep::More => {}
                    DiscardStep::Done => break 0,
                    DiscardStep::Locked(count) => break count,
                }
            };
        }
        if locked == 0 { Ok(()) } else { Err(SiteError::Locked(locked)) }
    }

    #[runtime::boxed]
    async fn discard_step(
        &self,
        kept: &KeptBucket,
        occasion: Occasion,
    ) -> Result<DiscardStep, SiteError> {
        let Some(stored) = self.read_kept(kept).await? else { return self.forget(kept).await };
        let Some(progress) = stored.kept.discard.clone() else {
            // A recovery has begun since the caller's listing.
            if occasion == Occasion::Expiry && stored.kept.expires_at_ms.is_none() {
                return Ok(DiscardStep::Done);
            }
            self.commit_once(self.plan_discard(stored).await?).await?;
            return Ok(DiscardStep::More);
        };
        let mut progress = match progress.again_at_ms {
            Some(_) => DiscardProgress::default(),
            None => progress,
        };
        let home = stored.found.home();
        // The deletion of an unfinished fork removes its objects itself.
        if !stored.found.record.flags.is_filling {
            let from = progress.from.take().map(|(key, id)| RowPosition { key, id: Reverse(id) });
            let from = from.unwrap_or_else(|| RowPosition::before(String::new()));
            let page = self.version_rows(home.bucket(), &from, ROWS_PER_STEP).await?;
            progress.locked +=
                for_each_row(&page.rows, &|row| Box::pin(self.discard_version(home, row))).await?;
            progress.from = page.next.map(|next| (next.key, next.id.0));
        }
        let step = match (&progress.from, progress.locked) {
            (Some(_), _) => DiscardStep::More,
            (None, 0) => {
                Box::pin(self.remove_bucket(&stored.found.to_ref())).await?;
                return self.forget(kept).await;
            }
            (None, locked) => {
                progress.again_at_ms =
                    Some(later(self.inner.runtime.clock.certain(), LOCKED_PAUSE));
                DiscardStep::Locked(locked)
            }
        };
        let kept = KeptBucket { discard: Some(progress), ..stored.kept };
        let mut batch = Batch::default();
        control::put(&mut batch, kept.key()?, Some(stored.revision), &kept)?;
        batch.frees_room();
        Ok(if self.commit_once(batch).await?.is_committed() { step } else { DiscardStep::More })
    }

    /// Deletes the record of a kept bucket that is gone.
    async fn forget(&self, kept: &KeptBucket) -> Result<DiscardStep, SiteError> {
        let found = control::read::<KeptBucket>(&*self.inner.kv, &kept.key()?).await?;
        if let Some((_, revision)) = found.filter(|(now, _)| now.bucket == kept.bucket) {
            let mut batch = Batch::default();
            batch.guard(Guard::Absent(bucket::key(Home::of(kept.bucket))));
            batch.unchanged(kept.key()?, Some(revision)).write(Write::Delete(kept.key()?));
            let is_deleted = self.commit_once(batch).await?.is_committed();
            if !is_deleted && self.inner.kv.get(&kept.key()?).await?.is_some() {
                return Err(Failure::Contended.into());
            }
        }
        Ok(DiscardStep::Done)
    }

    async fn plan_discard(&self, stored: StoredKept) -> Result<Batch, SiteError> {
        let StoredKept { kept, revision, found } = stored;
        let home = found.home();
        let (_, snapshots) = self.read_setting::<SnapshotList>(home).await?;
        let snapshots = snapshots.unwrap_or_default().snapshots;
        if snapshots.iter().any(|snapshot| !snapshot.forks.is_empty()) {
            return Err(Failure::from(SnapshotError::InUse).into());
        }
        let mut record = Bucket { name: hidden_name(kept.bucket)?, ..found.record.clone() };
        record.flags.site.mark = SiteMark::Discarded;
        record.flags.has_feed = false;
        record.flags.newest_snapshot = 0;
        REACTING.iter().for_each(|which| record.flags.settings.set(*which, false));
        let mut batch = plan_rename(&found, &record, None)?;
        batch.writes.extend(REACTING.map(|which| Write::Delete(setting::key(home, which))));
        if let Some(newest) = snapshots.last() {
            let work = SnapshotWork {
                deleted_snapshot: newest.id,
                ..SnapshotWork::new(kept.bucket, None)
            };
            batch.put(snapshot::work_key(kept.bucket), work.encode());
        }
        if let Some(mut feed) = FeedEdit::find(&*self.inner.kv, feed_of(home)).await? {
            feed.remove_group(EVENT_CONSUMERS);
            feed.remove_group(REPLICATION_CONSUMERS);
            feed.record.is_closed = true;
            feed.finish(&mut batch)?;
        }
        let kept = KeptBucket { shown_as: None, discard: Some(DiscardProgress::default()), ..kept };
        control::put(&mut batch, kept.key()?, Some(revision), &kept)?;
        Ok(batch)
    }

    /// Gives 1 if a lock keeps the version.
    async fn discard_version(&self, home: Home, row: &VersionRow) -> Result<u64, SiteError> {
        let place = Place { home, key: &row.position.key };
        kv::transact(&self.inner.runtime, || async {
            let (key, found) = self.find_version(place, Some(row.name)).await?;
            if key.bucket.flags.site.mark != SiteMark::Discarded {
                return Err(SiteError::NotKept);
            }
            let Some(stored) = found else { return Ok(Some(0)) };
            let ledger = Ledger::new(self.now());
            match self.plan_removal(place, &key.bucket, &stored, false, ledger).await {
                Ok((ledger, _)) => {
                    Ok(self.commit_once(ledger.finish()).await?.is_committed().then_some(0))
                }
                Err(Failure::Lock(_)) => Ok(Some(1)),
                Err(failure) => Err(failure.into()),
            }
        })
        .await
    }
}
