//! The consumer of one bucket's feed for one target. It turns entries and parked work into tasks.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bucket_rules::ChangeKind;
use feed::{
    ConsumerKind, DeliveryOutcome, FeedEntry, FeedRecord, FeedRescan, FeedSink, FeedStore,
    FeedSubscription, ParkedEntry, ParkedWork, ScanStep,
};
use object_records::Record as _;
use object_records::change::{ObjectChange, REPLICATION_CONSUMERS};
use object_records::replica::ChangeCause;
use types::BucketId;

use crate::blame::LinkProber;
use crate::fault::LinkOutage;
use crate::handle::Replication;
use crate::link::OpenLink;
use crate::target::ReplicationTarget;
use crate::task::{LinkTask, TaskKind};

/// Versions under way at once, in the feed and again in a scan.
pub(crate) const CONCURRENCY: usize = 32;

pub(crate) struct LinkSink {
    pub(crate) feeds: FeedStore,
    pub(crate) link: OpenLink,
    pub(crate) prober: LinkProber,
    pub(crate) has_logged_omission: AtomicBool,
}

#[async_trait::async_trait]
impl ConsumerKind for Replication {
    fn group(&self) -> &'static str {
        REPLICATION_CONSUMERS
    }

    fn about(&self) -> &'static str {
        "Copies the versions of buckets to their replication targets."
    }

    async fn open(
        &self,
        feed: &FeedRecord,
        name: &str,
        subscription: &FeedSubscription,
    ) -> Result<Arc<dyn FeedSink>, String> {
        let link = self
            .open_link((&feed.name, BucketId::new(feed.feed.0)), name, &subscription.spec)
            .await;
        Ok(Arc::new(LinkSink::new(self.feeds.clone(), link.map_err(|error| error.to_string())?)))
    }
}

impl LinkSink {
    pub(crate) fn new(feeds: FeedStore, link: OpenLink) -> Self {
        Self { feeds, link, prober: LinkProber::default(), has_logged_omission: false.into() }
    }

    fn select(&self, entry: &FeedEntry) -> Option<LinkTask> {
        let change = ObjectChange::decode(&entry.payload)
            .ok()
            .filter(|it| it.cause == ChangeCause::Client)?;
        let kind = match change.kind {
            kind if kind.is_creation() || kind == ChangeKind::Marked => TaskKind::Created,
            ChangeKind::Tagged | ChangeKind::Untagged => TaskKind::Changed,
            ChangeKind::Retained | ChangeKind::Held => TaskKind::Locked,
            ChangeKind::Removed if self.link.rule_of_key(&change.key)?.deletes == Some(true) => {
                TaskKind::Removed
            }
            _ => return None,
        };
        let is_selected =
            self.link.rules.rules.iter().any(|rule| change.key.starts_with(&rule.prefix));
        let revision = entry.cursor.revision();
        is_selected.then_some(LinkTask { key: change.key, name: change.version?, kind, revision })
    }
}

#[async_trait::async_trait]
impl FeedSink for LinkSink {
    fn concurrency(&self) -> usize {
        CONCURRENCY.min(self.feeds.tuning.concurrency_max)
    }

    fn key_of(&self, entry: &FeedEntry) -> Option<String> {
        self.select(entry).map(|task| task.key)
    }

    /// A target that keeps our ids orders the versions itself.
    fn needs_order(&self) -> bool {
        !self.link.keeps_ids()
    }

    async fn deliver(&self, entry: &FeedEntry) -> Result<DeliveryOutcome, String> {
        match self.select(entry) {
            Some(task) => Ok(self.attempt(&task).await?),
            None => Ok(DeliveryOutcome::Done),
        }
    }

    fn work_of(&self, _key: &str, entry: &FeedEntry) -> Result<ParkedWork, String> {
        Ok(self.select(entry).ok_or(LinkOutage::NewerRelease)?.to_work())
    }

    async fn before_parking(&self, entry: &ParkedEntry) -> Result<(), String> {
        let task = LinkTask::from_work(&entry.work).ok_or(LinkOutage::NewerRelease)?;
        if task.kind == TaskKind::Removed {
            return Ok(());
        }
        let _turn = self.link.turns.take(&task.key).await;
        Ok(self.set_mark(&task, Some(entry.cause.as_deref().unwrap_or_default())).await?)
    }

    async fn retry(&self, parked: &ParkedEntry) -> Result<DeliveryOutcome, String> {
        let task = LinkTask::from_work(&parked.work).ok_or(LinkOutage::NewerRelease)?;
        Ok(self.attempt_parked(&task, parked).await?)
    }

    async fn rescan(&self, rescan: &FeedRescan) -> Result<ScanStep, String> {
        Ok(self.scan_page(rescan).await?)
    }

    async fn compare(&self, position: &serde_json::Value) -> Result<ScanStep, String> {
        Ok(self.compare_page(position).await?)
    }

    async fn probe(&self) -> Result<(), String> {
        Ok(self.prober.probe(&self.link).await?)
    }

    async fn is_stale(&self) -> bool {
        let Ok(key) = ReplicationTarget::key(self.link.target.bucket_id, &self.link.target.name)
        else {
            return false;
        };
        let found = kv::control::read::<ReplicationTarget>(&*self.feeds.kv, &key).await;
        found.is_ok_and(|found| found.is_none_or(|(it, _)| !it.has_settings_of(&self.link.target)))
    }
}
