//! Sets a whole bucket aside, and gives a kept bucket back to its tenant.
//!
//! A kept bucket is an ordinary internal bucket under the name `kept-ID`, so repair, scrub and `check` need not know it.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kv::{Batch, Cursor, KeyRange, KvError, Write, control};
use object_records::bucket::{self, Bucket, Versioning};
use object_records::counter::{self, Counter};
use object_records::site::{KeepingCause, KeptBucket, SiteFacts, SiteMark};
use object_records::{Home, Place, Record as _};
use tenancy::BucketRef;
use tenancy::directory::{self, BucketEntry};
use tenancy::holdings::KEPT_BUCKET_PREFIX;
use tenancy::sharing::{self, BucketAccess};
use tenancy::site::{SiteReading, SiteRecord};
use types::{BucketId, BucketName, Revision, UnixMillis};

use super::aside::{AsideId, Succession, VersionMove, end_of_removals};
use super::copy::NamedBucket;
use super::marks::count_of;
use super::{RowPosition, SiteError, VersionRow, term_of};
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::ledger::Ledger;

/// The versions that one step of a recovery or a discard reads.
pub(super) const ROWS_PER_STEP: usize = 512;
/// Concurrent commits share a sync of the metadata store.
const KEYS_AT_ONCE: usize = 32;

/// A kept bucket with all its records.
pub(super) struct StoredKept {
    pub(super) kept: KeptBucket,
    pub(super) revision: Revision,
    pub(super) found: NamedBucket,
}

pub(super) fn hidden_name(bucket: BucketId) -> Result<BucketName, Failure> {
    BucketName::new(&format!("{KEPT_BUCKET_PREFIX}{bucket}"))
        .map_err(|_| Failure::Damaged("name of a bucket"))
}

pub(super) fn later(time: UnixMillis, by: Duration) -> UnixMillis {
    UnixMillis(time.0.saturating_add(by.as_millis().try_into().unwrap_or(u64::MAX)))
}

/// The batch that replaces the record of `found`, and lists it under the name in `record`. Without `access` it is private.
pub(super) fn plan_rename(
    found: &NamedBucket,
    record: &Bucket,
    access: Option<&BucketAccess>,
) -> Result<Batch, Failure> {
    let id = found.entry.id;
    let is_internal = record.name == hidden_name(id)?;
    let entry = BucketEntry { has_access: access.is_some(), is_internal, ..found.entry.clone() };
    let mut batch = Batch::default();
    let key = bucket::key(found.home());
    batch.unchanged(key.clone(), Some(found.revision)).put(key, record.encode());
    if record.name == found.record.name {
        directory::rewrite(&mut batch, &record.name, &entry, found.listed_at)?;
    } else {
        directory::release(&mut batch, &found.record.name, entry.owner, found.listed_at)?;
        directory::claim(&mut batch, &record.name, &entry)?;
    }
    match access {
        Some(access) => sharing::put(&mut batch, id, access)?,
        None => sharing::release(&mut batch, id)?,
    }
    batch.frees_room();
    Ok(batch)
}

/// Runs `work` for all rows, and gives the sum of its results. Those of one key run in their order.
pub(super) async fn for_each_row<'a>(
    rows: &'a [VersionRow],
    work: &(dyn Fn(&'a VersionRow) -> BoxFuture<'a, Result<u64, SiteError>> + Sync),
) -> Result<u64, SiteError> {
    let mut keys = Vec::new();
    for of_key in rows.chunk_by(|one, other| one.position.key == other.position.key) {
        keys.push(async move {
            let mut sum = 0;
            for row in of_key {
                sum += work(row).await?;
            }
            Ok::<_, SiteError>(sum)
        });
    }
    let sums: Vec<u64> = stream::iter(keys).buffer_unordered(KEYS_AT_ONCE).try_collect().await?;
    Ok(sums.into_iter().sum())
}

impl Engine {
    /// All kept buckets, also those that only collect removals.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn kept_buckets(&self) -> Result<Vec<KeptBucket>, KvError> {
        let mut all = self.kept_in(KeyRange::prefix(&control::KEPT_BUCKET.prefix(&[])?)).await?;
        let Some((site, _)) = tenancy::site::read(&*self.inner.kv).await? else { return Ok(all) };
        // An operator who shortens `--keep-deleted` wants the space of earlier removals too.
        for kept in all.iter_mut().filter(|kept| kept.cause == KeepingCause::Removed) {
            let end = end_of_removals(&site, kept.kept_at_ms);
            kept.expires_at_ms = kept.expires_at_ms.map(|stored| stored.min(end));
        }
        Ok(all)
    }

    /// The bytes of the versions in a kept bucket.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn kept_bytes(&self, kept: &KeptBucket) -> Result<u64, Failure> {
        let home = Home::of(kept.bucket);
        let counters = [Counter::Bytes, Counter::NoncurrentBytes];
        let found = self.look(counters.map(|which| counter::key(home, which))).await?;
        Ok(found.iter().map(|found| count_of(found.as_ref())).sum())
    }

    /// Those of one source, by their numbers.
    pub(super) async fn kept_of(&self, source: BucketId) -> Result<Vec<KeptBucket>, KvError> {
        self.kept_in(KeptBucket::range_of(source)?).await
    }

    /// A damaged record keeps its bucket, and stops no other.
    async fn kept_in(&self, range: KeyRange) -> Result<Vec<KeptBucket>, KvError> {
        let mut entries = Cursor::live(&*self.inner.kv, range);
        let mut all = Vec::new();
        while let Some(entry) = entries.next().await? {
            all.extend(control::parse::<KeptBucket>(&entry.value));
        }
        Ok(all)
    }

    /// The present records of `kept`; `None` if it is not kept any more.
    pub(super) async fn read_kept(&self, kept: &KeptBucket) -> Result<Option<StoredKept>, Failure> {
        let found = control::read::<KeptBucket>(&*self.inner.kv, &kept.key()?).await?;
        let Some((kept, revision)) = found.filter(|(now, _)| now.bucket == kept.bucket) else {
            return Ok(None);
        };
        let name = kept.shown_as.clone().map_or_else(|| hidden_name(kept.bucket), Ok)?;
        let found = self.find_named(&name).await?.filter(|found| found.entry.id == kept.bucket);
        Ok(found.map(|found| StoredKept { kept, revision, found }))
    }

    /// The batch that hides a bucket that has followed the primary.
    pub(super) async fn plan_keeping(
        &self,
        site: &SiteRecord,
        found: NamedBucket,
        cause: KeepingCause,
    ) -> Result<Batch, SiteError> {
        let id = found.entry.id;
        let now = self.inner.runtime.clock.timestamp();
        let access = self.inner.kv.get(&sharing::bucket_key(id)?).await?;
        let kept = KeptBucket {
            v: control::FORMAT_VERSION,
            bucket: id,
            source: id,
            number: 0,
            name: found.record.name.clone(),
            account: found.entry.owner,
            cause,
            term: term_of(site),
            kept_at_ms: now,
            expires_at_ms: (cause == KeepingCause::Deleted)
                .then(|| later(now, site.keep_deleted())),
            access: access.and_then(|found| control::parse(&found.value)),
            shown_as: None,
            discard: None,
        };
        let mut record = Bucket { name: hidden_name(id)?, ..found.record.clone() };
        record.flags.site = SiteFacts { mark: SiteMark::Aside, ..SiteFacts::default() };
        let mut batch = plan_rename(&found, &record, None)?;
        control::put(&mut batch, kept.key()?, None, &kept)?;
        Ok(batch)
    }

    /// The batch that hides a recovered bucket again, because the primary needs its name.
    pub(super) async fn plan_hiding_again(&self, shown: NamedBucket) -> Result<Batch, SiteError> {
        let all = self.kept_buckets().await?;
        let kept =
            all.iter().find(|kept| kept.bucket == shown.entry.id).ok_or(SiteError::NotKept)?;
        let stored = self.read_kept(kept).await?.ok_or(Failure::Contended)?;
        let record = Bucket { name: hidden_name(kept.bucket)?, ..shown.record.clone() };
        let mut batch = plan_rename(&shown, &record, None)?;
        let kept = KeptBucket { shown_as: None, ..stored.kept };
        control::put(&mut batch, kept.key()?, Some(stored.revision), &kept)?;
        Ok(batch)
    }

    /// Makes ordinary buckets with this `mark` of those that were recovered while the site took no writes.
    pub(super) async fn release_shown_buckets(
        &self,
        mark: SiteMark,
        site: &SiteRecord,
    ) -> Result<(), SiteError> {
        for kept in self.kept_buckets().await?.iter().filter(|kept| kept.shown_as.is_some()) {
            kv::transact(&self.inner.runtime, || async {
                let stored = self.read_kept(kept).await?;
                let Some(StoredKept { revision, mut found, .. }) =
                    stored.filter(|it| it.kept.shown_as.is_some())
                else {
                    return Ok::<_, SiteError>(Some(()));
                };
                found.record.flags.site.mark = mark;
                let key = bucket::key(found.home());
                let mut batch = Batch::default();
                self.read_site(site).await?.guard(&mut batch)?;
                batch.unchanged(key.clone(), Some(found.revision)).put(key, found.record.encode());
                batch.unchanged(kept.key()?, Some(revision)).write(Write::Delete(kept.key()?));
                Ok(self.commit_once(batch).await?.is_committed().then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    /// Gives a kept bucket back to its tenant under `name`, with the versions that were removed before its deletion. At a site
    /// that takes no writes it stays kept, and can only be read. A repetition continues an interrupted recovery.
    ///
    /// # Errors
    /// [`SiteError::NameTaken`], [`SiteError::NotKept`], or a [`Failure`].
    #[runtime::boxed]
    pub async fn recover_bucket(
        &self,
        kept: &KeptBucket,
        name: &BucketName,
    ) -> Result<(), SiteError> {
        let bucket = self.stop_expiry(kept, name).await?;
        if kept.number == 0 {
            // The newest removal of a key comes first, because a bucket without versioning takes only one.
            for removed in self.kept_of(kept.source).await?.iter().rev() {
                if removed.goes_with_its_source() && removed.discard.is_none() {
                    Box::pin(self.put_back(removed, &bucket)).await?;
                    self.discard_bucket(removed).await?;
                }
            }
        }
        kv::transact(&self.inner.runtime, || Box::pin(self.try_show(kept, name))).await
    }

    async fn require_free(&self, name: &BucketName, own: BucketId) -> Result<(), SiteError> {
        let is_taken =
            directory::find(&*self.inner.kv, name).await?.is_some_and(|(it, _)| it.id != own);
        if is_taken || *name == hidden_name(own)? {
            Err(SiteError::NameTaken(name.clone()))
        } else {
            Ok(())
        }
    }

    async fn stop_expiry(
        &self,
        kept: &KeptBucket,
        name: &BucketName,
    ) -> Result<BucketRef, SiteError> {
        kv::transact(&self.inner.runtime, || async {
            let stored = self.read_kept(kept).await?.ok_or(SiteError::NotKept)?;
            self.require_free(name, kept.bucket).await?;
            let StoredKept { kept, revision, mut found } = stored;
            // The new revision of the bucket's record stops a discard that is under way.
            found.record.flags.site.mark = SiteMark::Aside;
            let key = bucket::key(found.home());
            let mut batch = Batch::default();
            batch.unchanged(key.clone(), Some(found.revision)).put(key, found.record.encode());
            let kept = KeptBucket { expires_at_ms: None, discard: None, ..kept };
            control::put(&mut batch, kept.key()?, Some(revision), &kept)?;
            Ok(self.commit_once(batch).await?.is_committed().then(|| found.to_ref()))
        })
        .await
    }

    /// `None` after a conflict.
    async fn try_show(
        &self,
        kept: &KeptBucket,
        name: &BucketName,
    ) -> Result<Option<()>, SiteError> {
        let stored = self.read_kept(kept).await?.filter(|it| it.kept.discard.is_none());
        let StoredKept { kept, revision, found } = stored.ok_or(SiteError::NotKept)?;
        self.require_free(name, kept.bucket).await?;
        let site = SiteReading::read(&*self.inner.kv).await?;
        let mark = match site.record() {
            None => SiteMark::Alone,
            Some(record) if record.refusal().is_none() => SiteMark::Leading,
            Some(_) => SiteMark::Aside,
        };
        let mut record = Bucket { name: name.clone(), ..found.record.clone() };
        // The other site may still know the former identity, as that of a deleted bucket.
        let identity = Some(BucketId::new(self.inner.runtime.entropy.nonzero_u64()));
        record.flags.site = SiteFacts { mark, identity, ..SiteFacts::default() };
        let access = kept.access.as_ref().filter(|_| *name == kept.name);
        let mut batch = plan_rename(&found, &record, access)?;
        site.guard(&mut batch)?;
        if mark == SiteMark::Aside {
            let shown = KeptBucket { shown_as: Some(name.clone()), ..kept.clone() };
            control::put(&mut batch, kept.key()?, Some(revision), &shown)?;
        } else {
            batch.unchanged(kept.key()?, Some(revision)).write(Write::Delete(kept.key()?));
        }
        Ok(self.commit_once(batch).await?.is_committed().then_some(()))
    }

    /// Moves all versions of a collecting bucket back `to` their source.
    async fn put_back(&self, removed: &KeptBucket, to: &BucketRef) -> Result<(), SiteError> {
        let home = Home::of(removed.bucket);
        let mut next = Some(RowPosition::before(String::new()));
        while let Some(from) = next {
            let page = self.version_rows(removed.bucket, &from, ROWS_PER_STEP).await?;
            for_each_row(&page.rows, &|row| Box::pin(self.put_version_back(home, row, to))).await?;
            next = page.next;
        }
        Ok(())
    }

    async fn put_version_back(
        &self,
        home: Home,
        row: &VersionRow,
        to: &BucketRef,
    ) -> Result<u64, SiteError> {
        let from = Place { home, key: &row.position.key };
        kv::transact(&self.inner.runtime, || async {
            let (key, Some(stored)) = self.find_version(from, Some(row.name)).await? else {
                return Ok(Some(0));
            };
            let back = VersionMove { engine: self, from, stored: &stored, to };
            let there = back.read_destination().await?.ok_or(SiteError::NotKept)?;
            let is_superseded =
                there.key.bucket.flags.versioning == Versioning::Off && there.key.head.is_some();
            let mut ledger = Ledger::new(self.now()).past_fence();
            self.plan_leaving(from, &key.bucket, &stored, Succession::Next, &mut ledger).await?;
            if !there.is_taken && !is_superseded {
                let Some(arrival) = Box::pin(back.plan(there.key, AsideId::Own)).await? else {
                    return Ok(None);
                };
                ledger.absorb(arrival);
            }
            Ok(self.commit_once(ledger.finish()).await?.is_committed().then_some(1))
        })
        .await
    }
}
