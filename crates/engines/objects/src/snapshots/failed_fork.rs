//! Ends a fork that cannot be completed.
//!
//! One commit records the cause and lets go of the snapshot. The fork never opens. Steps then remove its objects, so that
//! they take no quota, and the empty bucket reports the cause until its owner deletes it.

use futures::future;
use kv::{Direction, Entry};
use object_records::snapshot::SnapshotWork;
use object_records::version::Version;
use object_records::{Home, Place, Record as _, object};
use types::{BucketId, BucketName};

use super::fork::OBJECTS_PER_SMALL_BATCH;
use crate::engine::Engine;
use crate::error::{DeleteBucketError, Failure, SnapshotError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::ledger::Ledger;
use crate::metadata::versions::StoredVersion;
use crate::model::ListedObject;
use crate::ops::list::Listable as _;
use crate::sealing::SealError;

const BATCHES_PER_STEP: usize = 32;

impl Engine {
    /// Ends a fork that is being filled as failed. Leaves any other bucket unchanged.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn fail_fork(&self, fork: BucketId, cause: &str) -> Result<(), Failure> {
        kv::transact(&self.inner.runtime, || async {
            let Some((work, revision)) = self.read_work(fork).await? else { return Ok(Some(())) };
            let Some(source) = work.source.filter(|_| work.failure.is_none()) else {
                return Ok(Some(()));
            };
            Ok(self.end_fill((&work, revision), source, Some(cause)).await?.then_some(()))
        })
        .await
    }

    /// Why the fork has failed; `None` for any other bucket.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn fork_failure(&self, fork: BucketId) -> Result<Option<String>, Failure> {
        Ok(self.read_work(fork).await?.and_then(|(work, _)| work.failure))
    }

    /// The name of a fork, for messages to operators.
    ///
    /// # Errors
    /// [`Failure::NoSuchBucket`], or those of the store.
    #[runtime::boxed]
    pub async fn fork_name(&self, fork: BucketId) -> Result<BucketName, Failure> {
        Ok(self.read_bucket_ref(Place { home: Home::of(fork), key: "" }).await?.name)
    }

    /// The answer for the caller that has waited for a fork: `Ok` if it is complete or still being filled. If the
    /// `last_error` of the caller's steps has failed the fork, this deletes it, so that a refused request leaves nothing.
    ///
    /// # Errors
    /// `last_error`; [`SnapshotError::ForkFailed`] or [`Failure::NoSuchBucket`] when another process has ended the fork.
    #[runtime::boxed]
    pub async fn conclude_fork(
        &self,
        fork: BucketId,
        last_error: Option<&Failure>,
    ) -> Result<(), Failure> {
        if self.fork_failure(fork).await?.is_none() {
            return self.read_bucket_even_if_filling(Home::of(fork)).await.map(drop);
        }
        let refusal =
            last_error.filter(|error| is_final(error)).ok_or(SnapshotError::ForkFailed)?;
        if let Err(error) = Box::pin(self.remove_fork(fork)).await {
            tracing::warn!(bucket = %fork, %error, "a refused fork stays until its owner deletes it");
        }
        Err(refusal.duplicate())
    }

    async fn remove_fork(&self, fork: BucketId) -> Result<(), DeleteBucketError> {
        let bucket = self.read_bucket_ref(Place { home: Home::of(fork), key: "" }).await?;
        self.remove_bucket(&bucket).await
    }

    /// Fails the fork if no retry of its step can get past `error`.
    pub(super) async fn fail_fork_if_final(
        &self,
        work: &SnapshotWork,
        error: &Failure,
    ) -> Result<(), Failure> {
        if !work.may_fail || !is_final(error) {
            return Ok(());
        }
        let cause = match (error, &work.author) {
            (Failure::AccessDenied, Some(author)) => {
                format!("{author} may no longer read the source, or write to the fork")
            }
            _ => error.to_string(),
        };
        self.fail_fork(work.bucket, &cause).await
    }

    /// Removes one page of a failed fork's objects. The result is that of [`Self::fill_page`].
    pub(super) async fn empty_page(
        &self,
        work: &SnapshotWork,
    ) -> Result<Option<(usize, Option<String>)>, Failure> {
        let home = Home::of(work.bucket);
        let fork = self.read_bucket_even_if_filling(home).await?;
        // No record of work may cost a bucket that serves clients its objects.
        if !fork.flags.is_filling {
            return Err(Failure::Damaged(SnapshotWork::NAME));
        }
        let all = object::range(home, "");
        let rest = match &work.after {
            Some(key) => all.starting_at(Place { home, key }.current_key().successor()),
            None => Some(all),
        };
        let Some(rest) = rest else { return Ok(Some((0, None))) };
        let page = self
            .inner
            .kv
            .scan(&rest, OBJECTS_PER_SMALL_BATCH * BATCHES_PER_STEP, Direction::Forward)
            .await?;
        let last = page.entries.last().filter(|_| page.more).map(key_of).transpose()?;
        let batches: Vec<_> = page
            .entries
            .chunks(OBJECTS_PER_SMALL_BATCH)
            .map(|some| self.remove_copies(&fork, some))
            .collect();
        let done = future::try_join_all(batches).await?;
        Ok((!done.contains(&false)).then_some((page.entries.len(), last)))
    }

    /// `false` after a conflict.
    async fn remove_copies(&self, fork: &BucketState, entries: &[Entry]) -> Result<bool, Failure> {
        let mut ledger = Ledger::new(self.now());
        ledger.bucket_unchanged(fork)?;
        ledger.use_reserve();
        for entry in entries {
            let version = Version::decode(&entry.value)?;
            let copy = StoredVersion { version, revision: entry.revision, is_head: true };
            ledger.free(Place { home: fork.home, key: &key_of(entry)? }, &copy)?;
        }
        Ok(self.commit_once(ledger.finish()).await?.is_committed())
    }
}

/// Whether the error lasts until a person acts.
fn is_final(error: &Failure) -> bool {
    matches!(
        error,
        Failure::AccessDenied
            | Failure::Quota(_)
            | Failure::Damaged(_)
            | Failure::Seal(
                SealError::NoSuchKey(_) | SealError::KeyDisabled(_) | SealError::TooManyKeys(_)
            )
    )
}

fn key_of(entry: &Entry) -> Result<String, Failure> {
    Ok(ListedObject::parse_key(entry.key.as_bytes())?.0.into_owned())
}
