//! The settings that give a bucket a feed: the rules for events and for replication, and a watch.
//!
//! One batch changes the setting, the feed's consumers and the bucket's flag. Every write guards the bucket's record, so
//! each change that commits later has its entry. The services `events` and `replication` read them.

use std::collections::BTreeMap;
use std::time::Duration;

use bucket_rules::{EventTarget, NotificationRules, ReplicationRules};
use feed::{Feed, FeedCursor, FeedEdit, FeedOwner, FeedRescan, FeedSubscription};
use kv::Batch;
use object_records::bucket::{self, Bucket, Versioning};
use object_records::change::{EVENT_CONSUMERS, REPLICATION_CONSUMERS, SITE_CONSUMERS};
use object_records::replica::ReplicationFacts;
use object_records::setting::{self, BucketSetting};
use object_records::{Home, Record as _, Tags};
use tenancy::action::{
    Action, GetBucketNotification, GetReplicationConfiguration, ListenBucketNotification,
    PutBucketNotification, PutReplicationConfiguration, ReadOwnSettings, ReplicateOwnBucket,
};
use tenancy::{Authorized, BucketRef};
use types::{BucketId, Revision, UnixMillis};

use crate::engine::Engine;
use crate::error::{Failure, ReplicaError};
use crate::metadata::bucket_settings::{BucketState, SettingCache, SettingRecord};
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;

/// An action that permits changing a bucket's replication rules.
pub trait ChangesReplication: Action<Resource = BucketRef> {}

impl ChangesReplication for PutReplicationConfiguration {}
impl ChangesReplication for ReplicateOwnBucket {}

/// The state of a version in replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationStatus {
    /// A destination may still lack it, or its last change.
    Pending,
    /// All its destinations have it.
    Completed,
    /// Replication has given it up for a destination.
    Failed,
    /// It has come from another site.
    Replica,
}

#[derive(Default)]
pub(crate) struct RuleCaches {
    pub(crate) notification: SettingCache<NotificationRules>,
    replication: SettingCache<ReplicationRules>,
}

impl SettingRecord for NotificationRules {
    const SETTING: BucketSetting = BucketSetting::Notification;

    fn cached_bytes(&self) -> usize {
        self.encode().len() * 2
    }
}

impl SettingRecord for ReplicationRules {
    const SETTING: BucketSetting = BucketSetting::Replication;

    fn cached_bytes(&self) -> usize {
        self.encode().len() * 2
    }
}

/// A change to a bucket and its feed, in the making.
struct FeedChange<'a> {
    home: Home,
    read: Revision,
    bucket: Bucket,
    ledger: Ledger,
    feed: FeedEdit<'a>,
    /// Set when fewer rules are in force afterwards.
    frees_room: bool,
}

impl FeedChange<'_> {
    /// Stores a setting, or removes it.
    fn set<T: SettingRecord>(&mut self, value: Option<&T>) {
        let key = setting::key(self.home, T::SETTING);
        self.bucket.flags.settings.set(T::SETTING, value.is_some());
        match value {
            Some(value) => self.ledger.put(key, value.encode()),
            None => self.ledger.delete(key),
        }
    }

    /// `None` after a conflict.
    async fn commit(mut self, committer: &Committer<'_>) -> Result<Option<()>, Failure> {
        self.bucket.flags.has_feed = true;
        self.ledger.put(bucket::key(self.home), self.bucket.encode());
        let mut batch = self.ledger.finish();
        self.feed.finish(&mut batch)?;
        if self.frees_room {
            batch.frees_room();
        }
        Ok(committer.commit(batch).await?.is_committed().then_some(()))
    }
}

pub(crate) fn feed_of(home: Home) -> Feed {
    Feed(home.bucket().get())
}

fn subscription(rules: &impl serde::Serialize, rescans: bool) -> FeedSubscription {
    FeedSubscription::new(serde_json::to_value(rules).unwrap_or_default(), rescans)
}

/// The consumers that deliver the events of these rules.
pub(crate) fn event_consumers(rules: &NotificationRules) -> BTreeMap<String, FeedSubscription> {
    let consumer = |(target, rules)| match target {
        EventTarget::Queue(name) => (format!("queue.{name}"), subscription(&rules, false)),
        EventTarget::Push(name) => (format!("push.{name}"), subscription(&rules, false)),
    };
    rules.by_target().into_iter().map(consumer).collect()
}

impl Engine {
    async fn begin_feed_change(
        &self,
        home: Home,
        feature: &'static str,
    ) -> Result<FeedChange<'_>, Failure> {
        self.require_format_3(feature).await?;
        let [found] = self.look([bucket::key(home)]).await?;
        let read = found.as_ref().map(|found| found.revision).unwrap_or_default();
        let (bucket, ledger) = self.begin_bucket_change(home, found)?;
        let feed =
            FeedEdit::open(&*self.inner.kv, feed_of(home), bucket.name.as_str(), bucket.owner)
                .await?;
        Ok(FeedChange { home, read, bucket, ledger, feed, frees_room: false })
    }

    /// The rules for a bucket's events.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn notification_rules(
        &self,
        proof: Authorized<GetBucketNotification>,
    ) -> Result<NotificationRules, Failure> {
        Ok(self.read_setting(Home::of(proof.resource().id)).await?.1.unwrap_or_default())
    }

    /// Replaces these rules. The caller has validated them and their targets.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn set_notification_rules(
        &self,
        proof: &Authorized<PutBucketNotification>,
        rules: &NotificationRules,
    ) -> Result<(), Failure> {
        let (home, value) =
            (Home::of(proof.resource().id), Some(rules).filter(|it| !it.rules.is_empty()));
        if value.is_none() && !self.read_bucket(home).await?.flags.has_feed {
            return Ok(());
        }
        let consumers = event_consumers(rules);
        let committer = Committer::new(self, bucket::key(home));
        kv::transact(&self.inner.runtime, || async {
            let mut change = self.begin_feed_change(home, "a rule for events").await?;
            let (_, former) = self.read_setting::<NotificationRules>(home).await?;
            let former = former.map_or(0, |former| former.rules.len());
            change.frees_room = value.is_none() || rules.rules.len() < former;
            change.set(value);
            change.feed.subscribe(EVENT_CONSUMERS, consumers.clone()).await?;
            change.commit(&committer).await
        })
        .await
    }

    /// A bucket's replication rules.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn replication_rules(
        &self,
        proof: Authorized<GetReplicationConfiguration>,
    ) -> Result<Option<ReplicationRules>, Failure> {
        Ok(self.read_setting(Home::of(proof.resource().id)).await?.1)
    }

    /// Whether a rule repeats the removal of the bucket's versions at a target.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn replicates_removals(
        &self,
        proof: Authorized<ReadOwnSettings>,
    ) -> Result<bool, Failure> {
        let (_, found) =
            self.read_setting::<ReplicationRules>(Home::of(proof.resource().id)).await?;
        let rules = found.unwrap_or_default().rules;
        Ok(rules.iter().any(|rule| rule.is_enabled && rule.deletes == Some(true)))
    }

    /// Changes the replication rules; without any, replication ends. The caller validates them and their destinations.
    ///
    /// # Errors
    /// [`ReplicaError::NotVersioned`], another [`Failure`], or the error of `edit`.
    pub async fn change_replication_rules<A: ChangesReplication, E>(
        &self,
        proof: &Authorized<A>,
        edit: impl Fn(&mut ReplicationRules) -> Result<(), E>,
    ) -> Result<(), E>
    where
        E: From<Failure> + From<kv::Contended>,
    {
        let home = Home::of(proof.resource().id);
        let committer = Committer::new(self, bucket::key(home));
        kv::transact(&self.inner.runtime, || async {
            let (bucket, former) = self.read_setting::<ReplicationRules>(home).await?;
            let former = former.unwrap_or_default();
            let mut rules = former.clone();
            edit(&mut rules)?;
            if rules.rules.is_empty() && former.rules.is_empty() {
                return Ok(Some(()));
            }
            Ok(Box::pin(self.store_replication(&bucket, &former, rules, &committer)).await?)
        })
        .await
    }

    async fn store_replication(
        &self,
        bucket: &BucketState,
        former: &ReplicationRules,
        mut rules: ReplicationRules,
        committer: &Committer<'_>,
    ) -> Result<Option<()>, Failure> {
        let mut change = self.begin_feed_change(bucket.home, "replication").await?;
        if change.read != bucket.revision {
            return Ok(None);
        }
        if bucket.flags.versioning != Versioning::Enabled {
            return Err(ReplicaError::NotVersioned.into());
        }
        // Versions may have been removed since the bucket's last change, and a new rule must leave their copies.
        let sends_removals = rules.rules.iter().any(|rule| rule.deletes == Some(true));
        let newest = if sends_removals { self.inner.kv.revision().await? } else { bucket.revision };
        let to_fill = rules.inherit(former, bucket.revision.0 + 1, newest.0 + 1);
        let enabled = |all: &ReplicationRules| all.rules.iter().filter(|it| it.is_enabled).count();
        let count = rules.rules.len();
        let former_count = former.rules.len();
        change.frees_room =
            count < former_count || (count == former_count && enabled(&rules) < enabled(former));
        change.set(Some(&rules).filter(|it| !it.rules.is_empty()));
        let consumers =
            rules.by_destination().into_iter().map(|(name, it)| (name, subscription(&it, true)));
        change.feed.subscribe(REPLICATION_CONSUMERS, consumers.collect()).await?;
        for name in to_fill {
            let rescan = FeedRescan { since_ms: self.now(), ..FeedRescan::default() };
            change.feed.rescan(REPLICATION_CONSUMERS, &name, rescan).await?;
        }
        change.commit(committer).await
    }

    /// Enables versioning for an operator who sets up replication. Returns whether the bucket has object lock.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn prepare_replication(
        &self,
        proof: &Authorized<ReplicateOwnBucket>,
        enables: bool,
    ) -> Result<bool, Failure> {
        self.require_format_3("replication").await?;
        let bucket = self.read_bucket(Home::of(proof.resource().id)).await?;
        if enables && bucket.flags.versioning != Versioning::Enabled {
            self.update_bucket(bucket.home, |flags| {
                flags.versioning = Versioning::Enabled;
                Ok::<_, Failure>(())
            })
            .await?;
        }
        Ok(bucket.flags.has_lock)
    }

    /// Keeps the bucket's feed open for at least `term`. Returns the feed and its head.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn watch_bucket(
        &self,
        proof: &Authorized<ListenBucketNotification>,
        term: Duration,
    ) -> Result<(Feed, FeedCursor), Failure> {
        let (home, term_ms) = (Home::of(proof.resource().id), term.as_millis() as u64);
        let committer = Committer::new(self, bucket::key(home));
        kv::transact(&self.inner.runtime, || async {
            let mut change = self.begin_feed_change(home, "a watch").await?;
            let (until, now) = (&mut change.feed.record.watched_until_ms, self.now().0);
            if change.bucket.flags.has_feed && until.0 >= now + term_ms {
                return Ok(Some(()));
            }
            // Twice the term, so that many watches cause one commit.
            *until = UnixMillis(now + 2 * term_ms);
            change.commit(&committer).await
        })
        .await?;
        Ok((feed_of(home), feed_of(home).head(&*self.inner.kv).await?))
    }

    /// Closes the feed of a bucket that `batch` removes. Its consumers still read it to its end.
    pub(crate) async fn end_feed(&self, home: Home, batch: &mut Batch) -> Result<(), Failure> {
        let Some(mut edit) = FeedEdit::find(&*self.inner.kv, feed_of(home)).await? else {
            return Ok(());
        };
        edit.record.is_closed = true;
        // A standby learns of the deletion from the directory.
        edit.remove_group(SITE_CONSUMERS);
        Ok(edit.finish(batch)?)
    }

    /// The state of a version that was read at `revision`; `None` if no rule answers for it. It follows from the
    /// consumers' cursors, so a replicated version costs no second commit.
    pub(crate) async fn sending_status(
        &self,
        bucket: &BucketState,
        key: &str,
        tags: &Tags,
        facts: ReplicationFacts,
        revision: Revision,
    ) -> Result<Option<ReplicationStatus>, Failure> {
        let Some(rules) = self.inner.rules.replication.get(self, bucket).await? else {
            return Ok(None);
        };
        let mut deciding = rules.deciding(key, tags);
        if deciding.iter().any(|rule| facts.failed_slots >> rule.slot & 1 == 1) {
            return Ok(Some(ReplicationStatus::Failed));
        }
        let is_covered = deciding.iter().any(|rule| rule.covers(facts.written_under));
        // A version from before the last edit of its rule may still wait in the feed.
        deciding.retain(|rule| facts.written_under > 0 || rule.covers(facts.written_under));
        if deciding.is_empty() {
            return Ok(None);
        }
        let names = Vec::from_iter(deciding.iter().map(|rule| rule.destination.as_str()));
        let is_pending = feed_of(bucket.home).is_pending(
            &*self.inner.kv,
            REPLICATION_CONSUMERS,
            &names,
            revision,
        );
        if is_pending.await? {
            return Ok(Some(ReplicationStatus::Pending));
        }
        Ok(is_covered.then_some(ReplicationStatus::Completed))
    }

    async fn stop_feeding(&self, home: Home, mut batch: Batch) -> Result<(), Failure> {
        if let [Some(found)] = self.look([bucket::key(home)]).await? {
            let mut record = Bucket::decode(&found.value)?;
            record.flags.has_feed = false;
            batch
                .unchanged(bucket::key(home), Some(found.revision))
                .put(bucket::key(home), record.encode());
        }
        batch.frees_room();
        self.commit_once(batch).await.map(drop)
    }
}

#[async_trait::async_trait]
impl FeedOwner for Engine {
    async fn close_feed(&self, feed: Feed, batch: Batch) -> Result<(), String> {
        self.stop_feeding(Home::of(BucketId::new(feed.0)), batch).await.map_err(|it| it.to_string())
    }
}
