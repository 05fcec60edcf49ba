//! Sets a bucket's quota, and refuses writes before their bodies. The commit decides: see `Committer::commit_growth`.
//!
//! Only a bucket with a quota keeps the totals that its writes guard. They start in two commits, so that writers need not
//! pause. After the first, every write adds to the totals, so their distance from the truth is constant. The second adds
//! that distance, which one snapshot shows, and stores the quota.

use std::sync::Arc;

use kv::{Cursor, Reader};
use object_records::bucket::{self, Bucket, Counting};
use object_records::usage::UsageCounter;
use object_records::{Home, Place, Record as _, upload};
use tenancy::directory::{self, BucketEntry};
use tenancy::metering::{Growth, GrowthLimit, Quota, QuotaExceeded, QuotaLimit};
use tenancy::{BucketRef, ObjectRef};
use types::BucketName;

use super::{ListedBucket, read_usages, value_of};
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::ledger::Ledger;

impl Engine {
    /// Sets the limit of tenants that each growing write consults. Only the first call has an effect.
    pub fn set_growth_limit(&self, limit: Arc<dyn GrowthLimit>) {
        self.inner.growth_limit.get_or_init(|| limit);
    }

    /// Replaces a bucket's quota; the default removes it. It holds on all machines when this returns.
    ///
    /// # Errors
    /// [`Failure::NoSuchBucket`], [`Failure::NeedsFormat3`], or those of the store.
    #[runtime::boxed]
    pub async fn set_bucket_quota(&self, name: &BucketName, quota: Quota) -> Result<(), Failure> {
        self.change_bucket_quota(name, &|_| quota).await
    }

    /// Applies `change` to a bucket's quota, without losing a concurrent change.
    ///
    /// # Errors
    /// As [`Self::set_bucket_quota`].
    #[runtime::boxed]
    pub async fn change_bucket_quota(
        &self,
        name: &BucketName,
        change: &(dyn Fn(Quota) -> Quota + Sync),
    ) -> Result<(), Failure> {
        let listed = &self.listed_bucket(name).await?;
        let home = Home::of(listed.1.id);
        self.require_format_3("a quota").await?;
        let flags = self.read_bucket_even_if_filling(home).await?.flags;
        if change(flags.quota) != Quota::default() && flags.counting != Counting::Complete {
            // The totals need all uploads, but not the classes of objects.
            self.raise_counting(home, Counting::Begun).await?;
            let mut uploads = Cursor::live(&*self.inner.kv, upload::range(home, ""));
            while let Some(entry) = uploads.next().await? {
                if let Some((_, _, id)) = upload::parse_key(entry.key.as_bytes()) {
                    self.count_upload(home, &entry.key, id).await?;
                }
            }
        }
        let attempt = |reader: Arc<dyn Reader>| async move {
            self.try_set_quota(&*reader, listed, change).await
        };
        kv::transact(&self.inner.runtime, || Box::pin(kv::read_snapshot(&*self.inner.kv, attempt)))
            .await
    }

    /// `None` after a conflict, and after the first of two commits.
    async fn try_set_quota(
        &self,
        reader: &dyn Reader,
        listed: &ListedBucket,
        change: &(dyn Fn(Quota) -> Quota + Sync),
    ) -> Result<Option<()>, Failure> {
        let home = Home::of(listed.1.id);
        let (mut record, mut ledger) =
            self.begin_bucket_change(home, reader.get(&bucket::key(home)).await?)?;
        let quota = change(record.flags.quota);
        let is_last = plan_quota(reader, listed, quota, &mut record, &mut ledger).await?;
        ledger.put(bucket::key(home), record.encode());
        let mut batch = ledger.finish();
        // The guard of the bucket's record fails if another bucket has taken the name.
        let found = directory::find(&*self.inner.kv, &listed.0).await?;
        let (entry, revision) = found.ok_or(Failure::NoSuchBucket)?;
        let entry = BucketEntry { has_quota: record.flags.quota != Quota::default(), ..entry };
        directory::rewrite(&mut batch, &listed.0, &entry, revision)?;
        batch.frees_room();
        Ok((self.commit_once(batch).await?.is_committed() && is_last).then_some(()))
    }

    /// Checks that the quotas of a bucket and its tenant have room for later writes. This reserves nothing.
    ///
    /// # Errors
    /// [`Failure::Quota`], that of a fork that is not complete, or those of the store.
    #[runtime::boxed]
    pub async fn check_room(&self, bucket: &BucketRef, growth: Growth) -> Result<(), Failure> {
        self.read_bucket(Home::of(bucket.id)).await?;
        self.admit(bucket, growth).await
    }

    /// Refuses an object of `len` bytes for which the quotas have no room, even without the version that it replaces.
    pub(crate) async fn admit_object(&self, target: &ObjectRef, len: u64) -> Result<(), Failure> {
        match self.admit(&target.bucket, Growth { bytes: len, objects: 1 }).await {
            Err(Failure::Quota(refusal)) => {
                let freed = Box::pin(self.replaced_len(Place::of(target))).await?.ok_or(refusal)?;
                let growth = Growth { bytes: len.saturating_sub(freed), objects: 0 };
                self.admit(&target.bucket, growth).await
            }
            admitted => admitted,
        }
    }

    /// Refuses `growth` for which the quotas have no room. It reads nothing for a bucket without a quota.
    pub(crate) async fn admit(&self, bucket: &BucketRef, growth: Growth) -> Result<(), Failure> {
        if growth == Growth::default() {
            return Ok(());
        }
        if let Some(limit) = self.inner.growth_limit.get() {
            limit.check(bucket.owner, growth)?;
        }
        if !bucket.has_quota {
            return Ok(());
        }
        let (quota, used) = Box::pin(self.read_quota(Home::of(bucket.id))).await?;
        let exceeded = |limit: Option<u64>, used: u64, more: u64| {
            limit.filter(|limit| more > limit.saturating_sub(used))
        };
        let bytes = exceeded(quota.bytes, used.bytes, growth.bytes).map(QuotaLimit::Bytes);
        let objects =
            exceeded(quota.objects, used.objects, growth.objects).map(QuotaLimit::Objects);
        bytes
            .or(objects)
            .map_or(Ok(()), |limit| Err(QuotaExceeded { is_tenants: false, limit }.into()))
    }

    /// A bucket's quota and, if it has one, its totals.
    pub(crate) async fn read_quota(&self, home: Home) -> Result<(Quota, Growth), Failure> {
        let (bytes, objects) =
            (UsageCounter::TotalBytes.key(home), UsageCounter::TotalObjects.key(home));
        let [bucket, totals @ ..] = self.look([bucket::key(home), bytes, objects]).await?;
        let [bytes, objects] = totals.map(|found| value_of(found.as_ref()).max(0) as u64);
        Ok((BucketState::from_look_up(home, bucket)?.flags.quota, Growth { bytes, objects }))
    }
}

/// Adds one of the two commits of a new `quota` to `ledger`, and changes `record`, which `reader` has read. Returns whether
/// it is the last. The caller stores the record and the directory's entry.
pub(crate) async fn plan_quota(
    reader: &dyn Reader,
    listed: &ListedBucket,
    quota: Quota,
    record: &mut Bucket,
    ledger: &mut Ledger,
) -> Result<bool, Failure> {
    let home = Home::of(listed.1.id);
    let usage = read_usages(reader, std::slice::from_ref(listed))
        .await?
        .pop()
        .ok_or(Failure::NoSuchBucket)?;
    let has_limit = quota != Quota::default();
    for (total, truth) in
        [(UsageCounter::TotalBytes, usage.bytes()), (UsageCounter::TotalObjects, usage.objects())]
    {
        if has_limit {
            let stored = value_of(reader.get(&total.key(home)).await?.as_ref());
            ledger.counts.add(home, total, (truth as i64).saturating_sub(stored));
        } else {
            ledger.delete(total.key(home));
        }
    }
    let is_last = record.flags.has_totals || !has_limit;
    record.flags.has_totals = has_limit;
    if is_last {
        record.flags.quota = quota;
    }
    Ok(is_last)
}
