//! Creates, changes and drops the buckets of a standby.
//!
//! A deleted bucket leaves no record that could refuse a late call to create it. So a creation needs a *ticket*: the
//! revision of the record `/site-buckets/ticket/current`, which each listing of the standby's buckets rewrites. The sender
//! lists them before it drops a bucket, and describes only buckets that it has read after its listing.

use std::sync::Arc;

use bucket_rules::NotificationRules;
use feed::FeedEdit;
use kv::{Batch, Guard, Key, KvError, Reader, Write, control};
use lifecycle::LifecycleRules;
use object_records::bucket::{self, Bucket, BucketFlags, Counting, Versioning};
use object_records::change::EVENT_CONSUMERS;
use object_records::setting::{self, BucketSetting};
use object_records::site::{KeepingCause, SiteFacts, SiteMark};
use object_records::{Home, Record as _};
use tenancy::directory::{self, BucketEntry};
use tenancy::metering::Quota;
use tenancy::sharing::{self, BucketAccess};
use tenancy::site::SiteRecord;
use types::{BucketId, BucketName, Revision, StorageClass};

use super::copy::{NamedBucket, check_order};
use super::export::followed_settings;
use super::{BucketDescription, SiteError, term_of};
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::SettingRecord as _;
use crate::metadata::commit::Verdict;
use crate::metadata::ledger::Ledger;
use crate::settings::feeds::{event_consumers, feed_of};
use crate::usage::quota::plan_quota;

/// The buckets that follow the primary.
#[derive(Clone, Debug)]
pub struct FollowedBuckets {
    /// Permits the creation of buckets until the next listing.
    pub ticket: Revision,
    /// The name of each, and the id under which both sites know it.
    pub buckets: Vec<(BucketName, BucketId)>,
}

/// One call that describes a bucket.
struct Description<'a> {
    engine: &'a Engine,
    site: &'a SiteRecord,
    sent: &'a BucketDescription,
    identity: BucketId,
    as_of: Revision,
    ticket: Revision,
}

pub(super) fn ticket_key() -> Result<Key, KvError> {
    Ok(control::SITE_BUCKETS.key(&[&"ticket", &"current"])?)
}

/// The entry of a bucket that has no sharing settings yet.
pub(super) fn new_entry(id: BucketId, record: &Bucket) -> BucketEntry {
    BucketEntry {
        v: control::FORMAT_VERSION,
        id,
        owner: record.owner,
        created_at_ms: record.created_at,
        has_access: false,
        has_quota: record.flags.quota != Quota::default(),
        is_internal: false,
    }
}

impl Engine {
    /// Ends all tickets, and lists the buckets that follow. An unfinished fork is this site's own.
    ///
    /// # Errors
    /// [`SiteError::RoleChanged`] until all buckets follow, or those of the store.
    #[runtime::boxed]
    pub async fn list_followed(&self, site: &SiteRecord) -> Result<FollowedBuckets, SiteError> {
        let mut batch = Batch::default();
        self.read_site(site).await?.guard(&mut batch)?;
        let value = control::encode(&serde_json::json!({ "v": control::FORMAT_VERSION }))?;
        batch.put(ticket_key()?, value).frees_room();
        let Verdict::Committed(ticket) = self.commit_once(batch).await? else {
            return Err(SiteError::RoleChanged);
        };
        let mut buckets = Vec::new();
        for bucket in self.survey_buckets().await?.buckets {
            match bucket.flags.site.mark {
                SiteMark::Following if !bucket.flags.is_filling => {
                    buckets.push((bucket.name.clone(), bucket.identity()));
                }
                SiteMark::Following | SiteMark::Aside | SiteMark::Discarded => {}
                SiteMark::Alone | SiteMark::Leading | SiteMark::Frozen => {
                    return Err(SiteError::RoleChanged);
                }
            }
        }
        Ok(FollowedBuckets { ticket, buckets })
    }

    /// Sets a bucket aside that the primary lacks. It needs no order, because an identity does not return within a term.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn drop_followed(
        &self,
        site: &SiteRecord,
        name: &BucketName,
        identity: BucketId,
    ) -> Result<(), SiteError> {
        kv::transact(&self.inner.runtime, || async {
            let found = self.find_named(name).await?;
            let Some(found) = found.filter(|found| found.identity() == identity) else {
                return Ok(Some(()));
            };
            let batch = self.plan_eviction(site, found, None).await?;
            Ok(self.commit_once(batch).await?.is_committed().then_some(()))
        })
        .await
    }

    /// Sets [`SiteFacts::compared_in`], because the primary has found the bucket equal to its own in this term.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn note_compared(
        &self,
        site: &SiteRecord,
        name: &BucketName,
        identity: BucketId,
    ) -> Result<(), SiteError> {
        let term = term_of(site);
        kv::transact(&self.inner.runtime, || async {
            let found = self.find_named(name).await?.filter(|it| it.identity() == identity);
            let mut found = found.ok_or(SiteError::NoCopy)?;
            let facts = &mut found.record.flags.site;
            if facts.term != term || facts.compared_in == term {
                return Ok(Some(()));
            }
            facts.compared_in = term;
            let key = bucket::key(found.home());
            let mut batch = Batch::default();
            batch.unchanged(key.clone(), Some(found.revision)).put(key, found.record.encode());
            batch.frees_room();
            Ok(self.commit_once(batch).await?.is_committed().then_some(()))
        })
        .await
    }

    /// The batch that frees the name of `found`. It counts as unsent if it may have what the primary never had: snapshots,
    /// objects under clients' keys, or versions that no comparison of this term has passed.
    async fn plan_eviction(
        &self,
        site: &SiteRecord,
        found: NamedBucket,
        cause: Option<KeepingCause>,
    ) -> Result<Batch, SiteError> {
        let facts = found.record.flags.site;
        let has_own = found.record.flags.newest_snapshot > 0 || facts.has_customer_keys;
        let is_known = facts.compared_in == term_of(site) && !has_own;
        let cause =
            cause.unwrap_or(if is_known { KeepingCause::Deleted } else { KeepingCause::Unsent });
        let mut batch = match facts.mark {
            _ if found.entry.is_internal => return Err(SiteError::NameTaken(found.record.name)),
            SiteMark::Following => self.plan_keeping(site, found, cause).await?,
            SiteMark::Aside => self.plan_hiding_again(found).await?,
            _ => return Err(SiteError::RoleChanged),
        };
        self.read_site(site).await?.guard(&mut batch)?;
        Ok(batch)
    }

    /// Creates or changes a bucket so that it is as the primary has `sent` it. Returns its id if a call has created it, so
    /// that the sender notices when it must send all versions.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn follow_bucket(
        &self,
        site: &SiteRecord,
        identity: BucketId,
        as_of: Revision,
        ticket: Revision,
        sent: &BucketDescription,
    ) -> Result<Option<BucketId>, SiteError> {
        let call = &Description { engine: self, site, sent, identity, as_of, ticket };
        kv::transact(&self.inner.runtime, || Box::pin(call.attempt())).await
    }
}

impl Description<'_> {
    /// `None` after a conflict, and after a commit that is not the last.
    async fn attempt(&self) -> Result<Option<Option<BucketId>>, SiteError> {
        let engine = self.engine;
        let Some(found) = engine.find_named(&self.sent.record.name).await? else {
            return self.create().await;
        };
        let flags = found.record.flags;
        let mut cause = None;
        if flags.site.mark == SiteMark::Following && found.identity() == self.identity {
            check_order(&flags.site, term_of(self.site), self.as_of)?;
            let sent = self.sent.record.flags;
            let loses_versions =
                sent.versioning == Versioning::Off && flags.versioning != Versioning::Off;
            let loses_locks = flags.has_lock && !sent.has_lock;
            if !(loses_versions || loses_locks || flags.is_filling) {
                let found = &found;
                let update =
                    |reader: Arc<dyn Reader>| async move { self.update(&*reader, found).await };
                return kv::read_snapshot(&*engine.inner.kv, update).await;
            }
            // Neither can be turned off, so this bucket has a history that the primary lacks.
            cause = Some(KeepingCause::Unsent);
        }
        let mut batch = engine.plan_eviction(self.site, found, cause).await?;
        self.guard_ticket(&mut batch).await?;
        engine.commit_once(batch).await?;
        Ok(None)
    }

    async fn guard_ticket(&self, batch: &mut Batch) -> Result<(), SiteError> {
        let found = self.engine.inner.kv.get(&ticket_key()?).await?;
        if found.is_none_or(|found| found.revision != self.ticket) {
            return Err(SiteError::StaleTicket);
        }
        batch.guard(Guard::Revision(ticket_key()?, self.ticket));
        Ok(())
    }

    async fn create(&self) -> Result<Option<Option<BucketId>>, SiteError> {
        let engine = self.engine;
        let id = BucketId::new(engine.inner.runtime.entropy.nonzero_u64());
        let home = Home::of(id);
        let quota = self.sent.record.flags.quota;
        let flags = BucketFlags {
            counting: Counting::Complete,
            has_totals: quota != Quota::default(),
            quota,
            site: SiteFacts {
                mark: SiteMark::Following,
                identity: Some(self.identity),
                is_received: true,
                compared_in: term_of(self.site),
                ..SiteFacts::default()
            },
            ..BucketFlags::default()
        };
        let mut record = Bucket { flags, ..self.sent.record.clone() };
        let mut batch = self.plan_settings(home, &mut record, Ledger::new(engine.now())).await?;
        self.guard_ticket(&mut batch).await?;
        if self.sent.has_tenant {
            let tenant = control::TENANT.key(&[&record.owner]).map_err(KvError::from)?;
            engine.inner.kv.get(&tenant).await?.ok_or(SiteError::NoTenant(record.owner))?;
            batch.guard(Guard::Exists(tenant));
        }
        batch.guard(Guard::Absent(bucket::key(home)));
        let has_access = self.sent.access != BucketAccess::default();
        directory::claim(
            &mut batch,
            &record.name,
            &BucketEntry { has_access, ..new_entry(id, &record) },
        )?;
        if has_access {
            sharing::put(&mut batch, id, &self.sent.access)?;
        }
        Ok(engine.commit_once(batch).await?.is_committed().then_some(Some(id)))
    }

    async fn update(
        &self,
        reader: &dyn Reader,
        found: &NamedBucket,
    ) -> Result<Option<Option<BucketId>>, SiteError> {
        let engine = self.engine;
        let home = found.home();
        let mut record = found.record.clone();
        let mut ledger = Ledger::new(engine.now());
        ledger.guard_unchanged(bucket::key(home), Some(found.revision));
        let quota = self.sent.record.flags.quota;
        let listed = (record.name.clone(), found.entry.clone());
        let is_last = quota == record.flags.quota
            || plan_quota(reader, &listed, quota, &mut record, &mut ledger).await?;
        let mut batch = self.plan_settings(home, &mut record, ledger).await?;
        let access = match found.entry.has_access {
            true => reader
                .get(&sharing::bucket_key(home.bucket())?)
                .await?
                .and_then(|it| control::parse(&it.value)),
            false => Some(BucketAccess::default()),
        };
        let changes_access = access.as_ref() != Some(&self.sent.access);
        let entry = BucketEntry {
            has_access: found.entry.has_access || changes_access,
            has_quota: record.flags.quota != Quota::default(),
            ..found.entry.clone()
        };
        if changes_access {
            sharing::put(&mut batch, entry.id, &self.sent.access)?;
        }
        if changes_access || entry != found.entry {
            directory::rewrite(&mut batch, &record.name, &entry, found.listed_at)?;
        }
        // A policy may revoke access.
        batch.use_reserve();
        let is_done = engine.commit_once(batch).await?.is_committed() && is_last;
        Ok(is_done.then_some(record.flags.site.is_received.then_some(entry.id)))
    }

    /// The batch that stores `record` with the primary's flags and settings, but for the quota.
    async fn plan_settings(
        &self,
        home: Home,
        record: &mut Bucket,
        mut ledger: Ledger,
    ) -> Result<Batch, SiteError> {
        let kv = &*self.engine.inner.kv;
        let keys = Vec::from_iter(followed_settings().map(|which| setting::key(home, which)));
        let stored = kv.multi_get(&keys).await?;
        let mut changed = Vec::new();
        for (which, stored) in followed_settings().zip(stored) {
            let sent = self.sent.settings.get(&which);
            record.flags.settings.set(which, sent.is_some());
            if sent == stored.as_ref().map(|found| &found.value) {
                continue;
            }
            changed.push((which, sent));
            if which == BucketSetting::Lifecycle {
                LifecycleRules::on_change(&mut ledger, home, sent.is_some());
            }
        }
        let mut batch = ledger.finish();
        for (which, sent) in changed {
            let key = setting::key(home, which);
            batch.write(sent.map_or(Write::Delete(key.clone()), |it| Write::Put(key, it.clone())));
            if which == BucketSetting::Notification {
                // The consumers get no entries while the bucket follows, and are ready when it leads.
                let rules = sent.map(|value| NotificationRules::decode(value)).transpose()?;
                let mut feed =
                    FeedEdit::open(kv, feed_of(home), record.name.as_str(), record.owner).await?;
                feed.subscribe(EVENT_CONSUMERS, event_consumers(&rules.unwrap_or_default()))
                    .await?;
                feed.finish(&mut batch)?;
                record.flags.has_feed = true;
            }
        }
        record.class = self.default_class(home).await?;
        self.take_flags(&mut record.flags);
        self.engine.read_site(self.site).await?.guard(&mut batch)?;
        batch.put(bucket::key(home), record.encode());
        Ok(batch)
    }

    fn take_flags(&self, flags: &mut BucketFlags) {
        let sent = self.sent.record.flags;
        // This site's own snapshots and links need enabled versioning.
        if flags.newest_snapshot == 0 && !flags.settings.contains(BucketSetting::Replication) {
            flags.versioning = sent.versioning;
        }
        flags.has_lock = sent.has_lock;
        flags.default_retention = sent.default_retention;
        flags.site.term = term_of(self.site);
        flags.site.position = self.as_of;
    }

    /// The primary's default class if this site has it. Any other would fail each write after a failover.
    async fn default_class(&self, home: Home) -> Result<StorageClass, Failure> {
        let Bucket { name, class, .. } = &self.sent.record;
        match self.engine.choose_class(home, Some(class.clone())).await {
            Ok(_) => Ok(class.clone()),
            Err(Failure::NoSuchClass(_)) => {
                tracing::warn!(
                    bucket = %name,
                    %class,
                    "this site lacks the bucket's storage class, so its default here is STANDARD"
                );
                Ok(StorageClass::STANDARD)
            }
            Err(failure) => Err(failure),
        }
    }
}
