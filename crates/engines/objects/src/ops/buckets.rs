//! Removes and lists buckets.
//!
//! # Why a bucket is empty when it is removed
//!
//! The store evaluates guards one after the other while every other commit waits, and to find a range empty it passes
//! over each record that was deleted there. So no guard of [`Engine::delete_bucket`] is over a range: the look for an
//! object runs beside the commits, and the batch guards that nothing has come since.
//!
//! The witness is the *revision* of the bucket's counters, never their value, so that a counter that is wrong costs
//! nothing. A batch that puts the first object into an empty bucket raises [`Counter::Objects`], for it has none to take
//! away; the first delete marker raises [`Counter::Markers`]; a noncurrent version needs one of the two before it; and a batch
//! that begins an upload writes [`Counter::Bytes`], by adding 0. Both guard the bucket's record. Hence,
//! with counters read first and the ranges looked at next: when the bucket's record and the counters are unchanged at the
//! commit, the ranges are still as empty as they were found. Counters go only with their bucket, whose id never comes
//! back.
//!
//! The first release begins uploads without touching a counter. While a machine of it serves in the same cluster, such an
//! upload can slip in between the look and the commit; so uploads are looked for once more behind the commit, when no
//! other can begin.

use kv::{Attempt, Step, Write};
use object_records::bucket::{self, Bucket, Counting};
use object_records::counter::{self, Counter};
use object_records::setting::{self, BucketSetting};
use object_records::{Home, Record as _, object, snapshot, usage, version};
use tenancy::action::{DeleteBucket, ListAllMyBuckets};
use tenancy::directory::{self, BucketEntry};
use tenancy::{Authorized, BucketRef};
use types::{BucketId, BucketName, Revision, limits};

use crate::engine::Engine;
use crate::error::{DeleteBucketError, Failure, SnapshotError};
use crate::metadata::bucket_settings::require_writable;
use crate::metadata::commit::{Committer, Verdict};
use crate::metadata::ledger::Ledger;
use crate::model::BucketInfo;

/// The positions of the guards of [`SeenBucket::guard_objects`] on an empty ledger.
pub(crate) const BUCKET_GUARD: usize = 0;
pub(crate) const OBJECTS_GUARD: usize = 1;
pub(crate) const MARKERS_GUARD: usize = 2;

/// The revisions of a bucket's records as they were read: `None` where there was none, as in a bucket that is gone.
#[derive(Default)]
pub(crate) struct SeenBucket {
    bucket: Option<Revision>,
    objects: Option<Revision>,
    markers: Option<Revision>,
    bytes: Option<Revision>,
    has_usage: bool,
    has_feed: bool,
    has_snapshot_work: bool,
    is_unfinished_fork: bool,
}

impl SeenBucket {
    /// Guards that the bucket is the one that was seen, and, if it was without versions behind that, still is.
    pub(crate) fn guard_objects(&self, ledger: &mut Ledger, home: Home) {
        ledger.guard_unchanged(bucket::key(home), self.bucket);
        ledger.guard_unchanged(counter::key(home, Counter::Objects), self.objects);
        ledger.guard_unchanged(counter::key(home, Counter::Markers), self.markers);
    }
}

impl Engine {
    /// Removes a bucket without versions and delete markers; its settings and uploads in progress end with it, as on AWS.
    /// An unfinished fork goes with the objects that it has so far, which no client has seen.
    ///
    /// # Errors
    /// [`DeleteBucketError::NotEmpty`] when it holds an object, or got one meanwhile: then no upload has been touched since
    /// there was one.
    #[runtime::boxed]
    pub async fn delete_bucket(
        &self,
        proof: Authorized<DeleteBucket>,
    ) -> Result<(), DeleteBucketError> {
        self.remove_bucket(&proof.into_resource()).await
    }

    pub(crate) async fn remove_bucket(&self, place: &BucketRef) -> Result<(), DeleteBucketError> {
        let home = Home::of(place.id);
        let committer = &Committer::new(self, bucket::key(home));
        kv::transact_with(&self.inner.runtime, None, |searched_at| async move {
            let mut seen = self.see_bucket(home).await?;
            if seen.has_snapshot_work {
                Box::pin(self.end_snapshot_work(place.id)).await?;
                seen = self.see_bucket(home).await?;
            }
            // The search is slow where many objects were deleted, so it runs once for each revision of the counters.
            if searched_at != Some((seen.objects, seen.markers)) {
                self.refuse_objects(home).await?;
            }
            self.abort_uploads_of(home, &seen).await?;
            let mut ledger = Ledger::new(self.now());
            seen.guard_objects(&mut ledger, home);
            ledger.guard_unchanged(counter::key(home, Counter::Bytes), seen.bytes);
            ledger.delete(bucket::key(home));
            if seen.is_unfinished_fork {
                ledger.delete(snapshot::work_key(place.id));
            }
            Counter::ALL.iter().for_each(|&which| ledger.delete(counter::key(home, which)));
            BucketSetting::ALL.iter().for_each(|&which| ledger.delete(setting::key(home, which)));
            let mut batch = ledger.finish();
            batch
                .writes
                .extend(usage::range(home).filter(|_| seen.has_usage).map(Write::DeleteRange));
            // A conflict may have come from a change to the bucket's sharing, which rewrites its entry.
            let listed_at = match searched_at {
                None => place.directory_revision,
                Some(_) => self.directory_revision(&place.name, place.id).await?,
            };
            directory::release(&mut batch, &place.name, place.owner, listed_at)
                .map_err(Failure::from)?;
            tenancy::sharing::release(&mut batch, place.id).map_err(Failure::from)?;
            bucket_keys::release(&mut batch, place.id).map_err(Failure::from)?;
            if seen.has_feed {
                Box::pin(self.end_feed(home, &mut batch)).await?;
            }
            match committer.commit(batch).await? {
                Verdict::Committed(_) => Ok(Attempt::Done(())),
                Verdict::Conflict(OBJECTS_GUARD | MARKERS_GUARD) => {
                    Err(DeleteBucketError::NotEmpty)
                }
                Verdict::Conflict(_) => Ok(Attempt::Retry(Some((seen.objects, seen.markers)))),
            }
        })
        .await?;
        if let Err(error) = self.abort_uploads_of(home, &SeenBucket::default()).await {
            tracing::warn!(bucket = %place.id, %error, "the bucket is removed, and uploads into it may be left");
        }
        Ok(())
    }

    /// The current revision of a bucket's directory entry.
    pub(crate) async fn directory_revision(
        &self,
        name: &BucketName,
        id: BucketId,
    ) -> Result<Revision, Failure> {
        let found = directory::find(&*self.inner.kv, name).await?;
        let (_, revision) =
            found.filter(|(entry, _)| entry.id == id).ok_or(Failure::NoSuchBucket)?;
        Ok(revision)
    }

    /// The revisions of a bucket's record and counters.
    async fn see_bucket(&self, home: Home) -> Result<SeenBucket, Failure> {
        let [objects, markers, bytes] = [Counter::Objects, Counter::Markers, Counter::Bytes]
            .map(|which| counter::key(home, which));
        let [bucket, objects, markers, bytes] =
            self.look([bucket::key(home), objects, markers, bytes]).await?;
        let bucket = bucket.ok_or(Failure::NoSuchBucket)?;
        let flags = Bucket::decode(&bucket.value).ok().map(|record| record.flags);
        flags.as_ref().map_or(Ok(()), require_writable)?;
        if flags.is_some_and(|flags| flags.newest_snapshot > 0) {
            return Err(SnapshotError::HasSnapshots.into());
        }
        let revision = |found: Option<kv::Versioned>| found.map(|found| found.revision);
        Ok(SeenBucket {
            bucket: Some(bucket.revision),
            objects: revision(objects),
            markers: revision(markers),
            bytes: revision(bytes),
            has_usage: flags.is_none_or(|flags| flags.counting != Counting::Off),
            has_feed: flags.is_none_or(|flags| flags.has_feed),
            has_snapshot_work: flags.is_some_and(|flags| flags.epoch > 0 || flags.is_filling),
            is_unfinished_fork: flags.is_some_and(|flags| flags.is_filling),
        })
    }

    /// Searches a bucket for an object, a delete marker or a noncurrent version.
    async fn refuse_objects(&self, home: Home) -> Result<(), DeleteBucketError> {
        let search = kv::read_snapshot(&*self.inner.kv, |reader| async move {
            let mut is_empty = true;
            let mut visit = |_: &[u8], _: &[u8], _| {
                is_empty = false;
                Step::Stop
            };
            for range in [
                object::range(home, ""),
                version::marker_range(home, ""),
                version::noncurrent_range(home, ""),
                snapshot::former_range(home, ""),
            ] {
                reader.visit(&range, &mut visit).await?;
            }
            Ok::<_, Failure>(is_empty)
        });
        if search.await? { Ok(()) } else { Err(DeleteBucketError::NotEmpty) }
    }

    /// The account's buckets that begin with `prefix` and lie behind `after`, in order of name, at most `max`
    /// (0 to 1000), and whether there are more.
    ///
    /// # Errors
    /// [`Failure::Kv`].
    #[runtime::boxed]
    pub async fn list_buckets(
        &self,
        proof: Authorized<ListAllMyBuckets>,
        prefix: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<(Vec<BucketInfo>, bool), Failure> {
        let (owner, max) = (proof.into_resource(), max.min(limits::LIST_PAGE_MAX_KEYS));
        let kv = self.inner.kv.as_ref();
        // Most tenants have at most one internal bucket, so one page is enough.
        let asked = max + usize::from(max > 0);
        let mut after = after.map(str::to_owned);
        let mut found = Vec::new();
        let more = loop {
            let (page, more) = directory::list(kv, owner, prefix, after.as_deref(), asked).await?;
            after = page.last().map(|(name, _)| name.to_string());
            found.extend(page.into_iter().filter(|(_, entry)| !entry.is_internal));
            if !more || found.len() >= max {
                break more;
            }
        };
        let more = more || found.len() > max;
        found.truncate(max);
        let info = |(name, entry): (_, BucketEntry)| BucketInfo {
            name,
            id: entry.id,
            owner: entry.owner,
            created_at: entry.created_at_ms,
        };
        Ok((found.into_iter().map(info).collect(), more))
    }
}
