//! Lists the buckets that a pair of sites shares, and gives them the mark of the site's role.

use std::collections::BTreeSet;

use feed::{FeedCursor, FeedEdit, FeedRescan};
use futures::{StreamExt as _, stream};
use kv::{Batch, Cursor, KeyRange, KvError, Write, control};
use object_records::bucket::{self, Bucket, BucketFlags};
use object_records::change::{REPLICATION_CONSUMERS, SITE_CONSUMERS, STANDBY_CONSUMER};
use object_records::counter::{self, Counter};
use object_records::site::{SiteFacts, SiteMark};
use object_records::usage::UsageCounter;
use object_records::{Home, Record as _};
use serde_json::Value;
use tenancy::directory::{self, BucketEntry};
use tenancy::site::SiteRecord;
use types::{AccountId, BucketId, BucketName, Revision, limits};

use super::SiteError;
use super::buckets::ticket_key;
use crate::engine::Engine;
use crate::error::Failure;
use crate::settings::feeds::feed_of;

/// Each takes two keys of a look-up.
const BUCKETS_PER_READ: usize = limits::SMALL_BATCH_MAX_OPS / 2;
const READS_AT_ONCE: usize = 8;
const MARKS_AT_ONCE: usize = 64;

/// A bucket of clients, as one look has found it.
#[derive(Clone, Debug)]
pub struct SiteBucket {
    /// Its id at this site.
    pub id: BucketId,
    /// Its name.
    pub name: BucketName,
    /// Its tenant.
    pub owner: AccountId,
    /// The flags of its record.
    pub flags: BucketFlags,
    /// The last change of its settings or its sharing.
    pub settings_revision: Revision,
    /// The head of its feed.
    pub head: FeedCursor,
}

/// All buckets but the internal ones.
#[derive(Clone, Debug, Default)]
pub struct BucketSurvey {
    /// In the order of their names.
    pub buckets: Vec<SiteBucket>,
    /// The names whose records cannot be read. Their state is unknown.
    pub damaged: BTreeSet<BucketName>,
}

struct ListedBucket {
    name: BucketName,
    id: BucketId,
    revision: Revision,
}

impl SiteBucket {
    /// The id under which both sites know it.
    pub fn identity(&self) -> BucketId {
        self.flags.site.identity.unwrap_or(self.id)
    }
}

impl Engine {
    /// Reads the directory, and each bucket's record and the head of its feed.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn survey_buckets(&self) -> Result<BucketSurvey, Failure> {
        let mut survey = BucketSurvey::default();
        let listed = self.list_directory(&mut survey.damaged).await?;
        let reads = Vec::from_iter(listed.chunks(BUCKETS_PER_READ).map(|it| self.survey_some(it)));
        let mut reads = stream::iter(reads).buffered(READS_AT_ONCE);
        while let Some(some) = reads.next().await {
            let some = some?;
            survey.buckets.extend(some.buckets);
            survey.damaged.extend(some.damaged);
        }
        Ok(survey)
    }

    async fn list_directory(
        &self,
        damaged: &mut BTreeSet<BucketName>,
    ) -> Result<Vec<ListedBucket>, KvError> {
        let prefix = control::BUCKET.prefix(&[])?;
        let range = KeyRange::prefix(&prefix);
        let mut entries = Cursor::live(&*self.inner.kv, range).page_entries(usize::MAX);
        let mut listed = Vec::new();
        while let Some(found) = entries.next().await? {
            let name = found.key.as_bytes().strip_prefix(prefix.as_bytes()).unwrap_or_default();
            let Ok(name) = BucketName::new(&String::from_utf8_lossy(name)) else { continue };
            match control::parse::<BucketEntry>(&found.value) {
                Some(entry) if entry.is_internal => {}
                Some(entry) => {
                    listed.push(ListedBucket { name, id: entry.id, revision: found.revision });
                }
                None => drop(damaged.insert(name)),
            }
        }
        Ok(listed)
    }

    async fn survey_some(&self, listed: &[ListedBucket]) -> Result<BucketSurvey, Failure> {
        let homes = listed.iter().map(|bucket| Home::of(bucket.id));
        let keys = homes.flat_map(|home| [bucket::key(home), feed_of(home).head_key()]);
        let found = self.inner.kv.multi_get(&Vec::from_iter(keys)).await?;
        let mut survey = BucketSurvey::default();
        for (listed, [record, head]) in listed.iter().zip(found.as_chunks::<2>().0) {
            let name = listed.name.clone();
            let decoded = record.as_ref().and_then(|it| Bucket::decode(&it.value).ok());
            let Some((record, decoded)) = record.as_ref().zip(decoded) else {
                // Only the directory can tell a deletion since the listing from a lost record.
                let now = directory::find(&*self.inner.kv, &name).await?;
                survey.damaged.extend(now.filter(|(it, _)| it.id == listed.id).map(|_| name));
                continue;
            };
            survey.buckets.push(SiteBucket {
                id: listed.id,
                name,
                owner: decoded.owner,
                flags: decoded.flags,
                settings_revision: record.revision.max(listed.revision),
                head: FeedCursor::of_head(head.as_ref()),
            });
        }
        Ok(survey)
    }

    /// The number of a bucket's versions and delete markers.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn count_versions(&self, bucket: BucketId) -> Result<u64, Failure> {
        let counters = [Counter::Objects, Counter::Noncurrent, Counter::Markers];
        let found = self.look(counters.map(|which| counter::key(Home::of(bucket), which))).await?;
        Ok(found.iter().map(|found| count_of(found.as_ref())).sum())
    }

    /// The number of open uploads in each of `buckets`.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn count_uploads(&self, buckets: &[SiteBucket]) -> Result<Vec<u64>, Failure> {
        let mut counts = Vec::with_capacity(buckets.len());
        for some in buckets.chunks(limits::SMALL_BATCH_MAX_OPS) {
            let keys =
                Vec::from_iter(some.iter().map(|it| UsageCounter::Uploads.key(Home::of(it.id))));
            let found = self.inner.kv.multi_get(&keys).await?;
            counts.extend(found.iter().map(|found| count_of(found.as_ref())));
        }
        Ok(counts)
    }

    /// Gives all buckets `mark`, while the site's record equals `site`. A bucket that turns from following to leading equals
    /// that of the other site, so its feed gets the standby's consumer at once, with the notes `in_step`.
    ///
    /// # Errors
    /// [`SiteError::RoleChanged`], or those of the store. A repetition marks the rest.
    #[runtime::boxed]
    pub async fn mark_buckets(
        &self,
        mark: SiteMark,
        site: &SiteRecord,
        in_step: &Value,
    ) -> Result<(), SiteError> {
        self.read_site(site).await?;
        if !mark.is_fenced() {
            self.release_shown_buckets(mark, site).await?;
        }
        // A damaged record takes no write, so it needs no fence.
        let survey = self.survey_buckets().await?;
        let is_due = |it: &&SiteBucket| ![mark, SiteMark::Aside].contains(&it.flags.site.mark);
        let marks = survey.buckets.iter().filter(is_due);
        let marks = Vec::from_iter(marks.map(|it| self.mark_bucket(it.id, mark, site, in_step)));
        let results: Vec<_> = stream::iter(marks).buffer_unordered(MARKS_AT_ONCE).collect().await;
        results.into_iter().collect::<Result<(), _>>()?;
        if mark != SiteMark::Following && self.inner.kv.get(&ticket_key()?).await?.is_some() {
            let mut batch = Batch::default();
            self.read_site(site).await?.guard(&mut batch)?;
            batch.write(Write::Delete(ticket_key()?));
            self.commit_once(batch).await?;
        }
        Ok(())
    }

    async fn mark_bucket(
        &self,
        id: BucketId,
        mark: SiteMark,
        site: &SiteRecord,
        in_step: &Value,
    ) -> Result<(), SiteError> {
        let home = Home::of(id);
        kv::transact(&self.inner.runtime, || async {
            let [found @ Some(_)] = self.look([bucket::key(home)]).await? else {
                return Ok(Some(()));
            };
            let (mut record, ledger) = self.begin_change_past_fence(home, found)?;
            let former = record.flags.site;
            if [mark, SiteMark::Aside, SiteMark::Discarded].contains(&former.mark) {
                return Ok(Some(()));
            }
            let mut batch = ledger.finish();
            self.read_site(site).await?.guard(&mut batch)?;
            Box::pin(self.edit_consumers(home, &mut record, mark, in_step, &mut batch)).await?;
            record.flags.site = match mark {
                SiteMark::Alone => SiteFacts::default(),
                _ => SiteFacts {
                    mark,
                    identity: former.identity,
                    has_customer_keys: former.has_customer_keys,
                    ..SiteFacts::default()
                },
            };
            batch.put(bucket::key(home), record.encode()).frees_room();
            Ok(self.commit_once(batch).await?.is_committed().then_some(()))
        })
        .await
    }

    /// Adds the changes to the feed that go with the new `mark`.
    async fn edit_consumers(
        &self,
        home: Home,
        record: &mut Bucket,
        mark: SiteMark,
        in_step: &Value,
        batch: &mut Batch,
    ) -> Result<(), KvError> {
        let has_followed = record.flags.site.mark == SiteMark::Following;
        let subscribes = has_followed && mark == SiteMark::Leading && !record.flags.is_filling;
        if !subscribes && !record.flags.has_feed {
            return Ok(());
        }
        let kv = &*self.inner.kv;
        let mut feed =
            FeedEdit::open(kv, feed_of(home), record.name.as_str(), record.owner).await?;
        let former = feed.record.clone();
        if subscribes {
            feed.subscribe_pulling(SITE_CONSUMERS, STANDBY_CONSUMER, in_step.clone());
            record.flags.has_feed = true;
        } else if matches!(mark, SiteMark::Alone | SiteMark::Following) {
            feed.remove_group(SITE_CONSUMERS);
        }
        if has_followed {
            // The feed lacks what the bucket has received, so its links must look for that.
            for (link, _) in former.group(REPLICATION_CONSUMERS) {
                let rescan = FeedRescan { since_ms: self.now(), ..FeedRescan::default() };
                feed.rescan(REPLICATION_CONSUMERS, link, rescan).await?;
            }
        }
        if feed.record == former { Ok(()) } else { feed.finish(batch) }
    }

    /// Gives the bucket's feed the standby's consumer, unless it has that. Each later change has an entry.
    ///
    /// # Errors
    /// [`SiteError::RoleChanged`], [`Failure::NoSuchBucket`], or those of the store.
    #[runtime::boxed]
    pub async fn subscribe_standby(
        &self,
        bucket: BucketId,
        site: &SiteRecord,
    ) -> Result<(), SiteError> {
        let home = Home::of(bucket);
        let kv = &*self.inner.kv;
        kv::transact(&self.inner.runtime, || async {
            let [found] = self.look([bucket::key(home)]).await?;
            let (mut record, ledger) = self.begin_change_past_fence(home, found)?;
            if !matches!(record.flags.site.mark, SiteMark::Leading | SiteMark::Frozen) {
                return Err(SiteError::RoleChanged);
            }
            let mut feed =
                FeedEdit::open(kv, feed_of(home), record.name.as_str(), record.owner).await?;
            if feed.record.group(SITE_CONSUMERS).next().is_some() {
                return Ok(Some(()));
            }
            feed.subscribe_pulling(SITE_CONSUMERS, STANDBY_CONSUMER, Value::Null);
            record.flags.has_feed = true;
            let mut batch = ledger.finish();
            self.read_site(site).await?.guard(&mut batch)?;
            batch.put(bucket::key(home), record.encode());
            feed.finish(&mut batch)?;
            Ok(self.commit_once(batch).await?.is_committed().then_some(()))
        })
        .await
    }

    /// Sets [`SiteFacts::has_customer_keys`].
    ///
    /// # Errors
    /// [`Failure::NoSuchBucket`], or those of the store.
    #[runtime::boxed]
    pub async fn note_customer_keys(&self, bucket: BucketId, has_any: bool) -> Result<(), Failure> {
        let home = Home::of(bucket);
        kv::transact(&self.inner.runtime, || async {
            let [found] = self.look([bucket::key(home)]).await?;
            let (mut record, ledger) = self.begin_change_past_fence(home, found)?;
            let facts = &mut record.flags.site;
            if facts.has_customer_keys == has_any || facts.mark == SiteMark::Alone {
                return Ok(Some(()));
            }
            facts.has_customer_keys = has_any;
            let mut batch = ledger.finish();
            batch.put(bucket::key(home), record.encode()).frees_room();
            Ok(self.commit_once(batch).await?.is_committed().then_some(()))
        })
        .await
    }
}

pub(super) fn count_of(counter: Option<&kv::Versioned>) -> u64 {
    let count = counter.and_then(|found| kv::decode_counter(&found.value));
    count.unwrap_or(0).try_into().unwrap_or(0)
}
