//! Reads what buckets store from their counters. [`recount`] completes the counters of older buckets, and [`quota`] limits them.

pub(crate) mod quota;
mod recount;

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use kv::{Cursor, Key, Reader, Versioned};
use object_records::bucket::{self, Bucket, Counting};
use object_records::counter::{self, Counter};
use object_records::site::SiteMark;
use object_records::usage::{self, StoredAs, UsageCounter};
use object_records::{Home, Record as _};
use tenancy::directory::{self, BucketEntry};
use tenancy::metering::Quota;
use types::{AccountId, BucketId, BucketName, StorageClass, limits};

pub use recount::RecountStep;

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::counts::StoredAmount;

const KEYS_PER_BUCKET: usize = 10;
const BUCKETS_PER_READ: usize = 64;
const READS_AT_ONCE: usize = 4;

/// What a bucket stores, at one revision. Bytes are logical: without parity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketUsage {
    /// Its name.
    pub name: BucketName,
    /// Its id.
    pub id: BucketId,
    /// Its tenant.
    pub owner: AccountId,
    /// The classes in which it has an object or a part.
    pub classes: BTreeMap<StorageClass, ClassUsage>,
    /// Delete markers.
    pub markers: u64,
    /// Unfinished uploads.
    pub uploads: u64,
    /// The deleted objects that only snapshots keep. They are among the noncurrent ones.
    pub kept: StoredAmount,
    /// Its quota.
    pub quota: Quota,
    /// Unset until its recount ends: objects of other classes may show as `STANDARD`, and uploads may be missing.
    pub is_counted: bool,
}

/// The part of a [`BucketUsage`] in one storage class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClassUsage {
    /// Current objects.
    pub current: StoredAmount,
    /// Noncurrent objects.
    pub noncurrent: StoredAmount,
    /// Parts of unfinished uploads.
    pub parts: StoredAmount,
}

impl BucketUsage {
    /// The bytes of all objects and parts.
    pub fn bytes(&self) -> u64 {
        self.classes
            .values()
            .map(|it| it.current.bytes + it.noncurrent.bytes + it.parts.bytes)
            .sum()
    }

    /// Current and noncurrent objects.
    pub fn objects(&self) -> u64 {
        self.classes.values().map(|it| it.current.count + it.noncurrent.count).sum()
    }
}

impl ClassUsage {
    fn amount(&mut self, form: StoredAs) -> &mut StoredAmount {
        match form {
            StoredAs::Current => &mut self.current,
            StoredAs::Noncurrent => &mut self.noncurrent,
            StoredAs::Part => &mut self.parts,
        }
    }
}

impl Engine {
    /// The usage of one tenant's buckets, or of all, in order of name.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn bucket_usages(
        &self,
        owner: Option<AccountId>,
    ) -> Result<Vec<BucketUsage>, Failure> {
        let (kv, limit) = (&*self.inner.kv, limits::KV_SCAN_MAX_ENTRIES);
        let (mut usages, mut after) = (Vec::new(), None::<BucketName>);
        loop {
            let (page, has_more) = match owner {
                Some(owner) => {
                    let after = after.as_ref().map(BucketName::as_str);
                    directory::list(kv, owner, "", after, limit).await?
                }
                None => directory::list_all(kv, after.as_ref(), limit).await?,
            };
            let reads: Vec<_> =
                page.chunks(BUCKETS_PER_READ).map(|some| self.usages_of(some)).collect();
            let found: Vec<_> = stream::iter(reads).buffered(READS_AT_ONCE).try_collect().await?;
            usages.extend(found.into_iter().flatten());
            after = page.last().map(|(name, _)| name.clone());
            if !has_more || after.is_none() {
                return Ok(usages);
            }
        }
    }

    /// The usage of one bucket.
    ///
    /// # Errors
    /// [`Failure::NoSuchBucket`], or those of the store.
    #[runtime::boxed]
    pub async fn bucket_usage_of(&self, name: &BucketName) -> Result<BucketUsage, Failure> {
        let listed = [self.listed_bucket(name).await?];
        self.usages_of(&listed).await?.pop().ok_or(Failure::NoSuchBucket)
    }

    async fn listed_bucket(&self, name: &BucketName) -> Result<ListedBucket, Failure> {
        let (entry, _) =
            directory::find(&*self.inner.kv, name).await?.ok_or(Failure::NoSuchBucket)?;
        Ok((name.clone(), entry))
    }

    async fn usages_of(&self, buckets: &[ListedBucket]) -> Result<Vec<BucketUsage>, Failure> {
        kv::read_snapshot(
            &*self.inner.kv,
            |reader| async move { read_usages(&*reader, buckets).await },
        )
        .await
    }
}

type ListedBucket = (BucketName, BucketEntry);

/// Omits the buckets that were deleted since they were listed.
async fn read_usages(
    reader: &dyn Reader,
    buckets: &[ListedBucket],
) -> Result<Vec<BucketUsage>, Failure> {
    let keys: Vec<_> = buckets.iter().flat_map(|(_, entry)| keys_of(Home::of(entry.id))).collect();
    let found = reader.multi_get(&keys).await?;
    let mut reads = Vec::with_capacity(buckets.len());
    for (listed, found) in buckets.iter().zip(found.as_chunks().0) {
        reads.push(read_usage(reader, listed, found));
    }
    Ok(future::try_join_all(reads).await?.into_iter().flatten().collect())
}

fn keys_of(home: Home) -> [Key; KEYS_PER_BUCKET] {
    let [objects, bytes, noncurrent, noncurrent_bytes, markers] =
        Counter::ALL.map(|which| counter::key(home, which));
    let (uploads, classed) = (UsageCounter::Uploads.key(home), UsageCounter::Classed.key(home));
    let (kept, kept_bytes) =
        (UsageCounter::KeptObjects.key(home), UsageCounter::KeptBytes.key(home));
    let bucket = bucket::key(home);
    [
        bucket,
        objects,
        bytes,
        noncurrent,
        noncurrent_bytes,
        markers,
        uploads,
        classed,
        kept,
        kept_bytes,
    ]
}

/// Completes the look-up of [`keys_of`]. Most buckets need no further read.
async fn read_usage(
    reader: &dyn Reader,
    (name, entry): &ListedBucket,
    found: &[Option<Versioned>; KEYS_PER_BUCKET],
) -> Result<Option<BucketUsage>, Failure> {
    let [Some(record), counters @ ..] = found else { return Ok(None) };
    // A damaged record must not hide the other buckets. Its bucket shows as not counted, and the recount reports it.
    let flags = Bucket::decode(&record.value).map(|record| record.flags).unwrap_or_default();
    // The tenant has deleted what a site keeps hidden, so no quota or bill may count it.
    if entry.is_internal && matches!(flags.site.mark, SiteMark::Aside | SiteMark::Discarded) {
        return Ok(None);
    }
    let [objects, bytes, noncurrent, noncurrent_bytes, markers, uploads, classed, kept, kept_bytes] =
        counters.each_ref().map(|found| value_of(found.as_ref()).max(0) as u64);
    let mut classes = BTreeMap::<StorageClass, ClassUsage>::new();
    if let Some(range) = usage::class_range(Home::of(entry.id)).filter(|_| uploads + classed > 0) {
        let mut counters = Cursor::new(reader, range);
        while let Some(counter) = counters.next().await? {
            let value = kv::decode_counter(&counter.value).unwrap_or(0).max(0) as u64;
            match UsageCounter::parse_key(counter.key.as_bytes()) {
                Some((_, UsageCounter::Count(class, form))) => {
                    classes.entry(class).or_default().amount(form).count = value;
                }
                Some((_, UsageCounter::Bytes(class, form))) => {
                    classes.entry(class).or_default().amount(form).bytes = value;
                }
                _ => {}
            }
        }
    }
    for (form, count, bytes) in
        [(StoredAs::Current, objects, bytes), (StoredAs::Noncurrent, noncurrent, noncurrent_bytes)]
    {
        let mut rest = StoredAmount { count, bytes };
        for other in classes.values_mut().map(|class| *class.amount(form)) {
            rest.count = rest.count.saturating_sub(other.count);
            rest.bytes = rest.bytes.saturating_sub(other.bytes);
        }
        *classes.entry(StorageClass::STANDARD).or_default().amount(form) = rest;
    }
    classes.retain(|_, class| *class != ClassUsage::default());
    Ok(Some(BucketUsage {
        name: name.clone(),
        id: entry.id,
        owner: entry.owner,
        classes,
        markers,
        uploads,
        kept: StoredAmount { count: kept, bytes: kept_bytes },
        quota: flags.quota,
        is_counted: flags.counting == Counting::Complete,
    }))
}

fn value_of(counter: Option<&Versioned>) -> i64 {
    counter.and_then(|found| kv::decode_counter(&found.value)).unwrap_or(0)
}
