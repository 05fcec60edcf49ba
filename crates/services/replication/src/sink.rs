//! The consumer of one bucket's feed for one target. It decides which failures are retried.
//!
//! A failure of the whole link is retried without end. A version that the target refuses for good is given up and marked,
//! so that it holds no other back.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bucket_rules::ChangeKind;
use feed::{
    ConsumerKind, DeliveryOutcome, FeedEntry, FeedRecord, FeedRescan, FeedSink, FeedSubscription,
    RescanStep,
};
use kv::Kv;
use object_records::Record as _;
use object_records::change::{ObjectChange, REPLICATION_CONSUMERS};
use object_records::replica::ChangeCause;
use object_records::version::VersionName;
use objects::{ExportedVersion, Failure};
use parking_lot::Mutex;
use s3_client::S3Error;
use types::{BucketId, ErrorKind};

use crate::handle::Replication;
use crate::link::{OpenLink, SendError, SendReason};
use crate::target::ReplicationTarget;

/// Versions under way at once, in the feed and again in a scan.
pub(crate) const CONCURRENCY: usize = 32;
/// Refusals that concern the link or the moment, and no single version.
#[rustfmt::skip]
const PASSING_CODES: &[&str] = &[
    "AccountProblem", "AuthorizationHeaderMalformed", "ExpiredToken", "IncompleteBody", "InvalidAccessKeyId", "InvalidBucketState",
    "InvalidPart", "InvalidStorageClass", "NoSuchBucket", "NoSuchUpload", "OperationAborted", "QuotaExceeded", "RequestTimeTooSkewed",
    "RequestTimeout", "SignatureDoesNotMatch", "XMinioAdminBucketQuotaExceeded",
];

pub(crate) struct LinkSink {
    kv: Arc<dyn Kv>,
    pub(crate) link: OpenLink,
    /// Counts the versions that the target has taken.
    taken: AtomicU64,
    /// That count at the first denial of each key that is being retried.
    denied: Mutex<HashMap<String, u64>>,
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
        let (kv, link) = (self.feeds.kv.clone(), link.map_err(|error| error.to_string())?);
        Ok(Arc::new(LinkSink { kv, link, taken: AtomicU64::new(0), denied: Mutex::default() }))
    }
}

impl LinkSink {
    /// Sends a version if a rule selects it and `is_wanted` agrees.
    pub(crate) async fn sync(
        &self,
        key: &str,
        name: VersionName,
        reason: SendReason,
        is_wanted: impl FnOnce(&ExportedVersion, &bucket_rules::ReplicationRule) -> bool + Send,
    ) -> Result<DeliveryOutcome, String> {
        let (link, _turn) = (&self.link, self.link.turns.take(key).await);
        let found = link.read(key, Some(name)).await.map_err(|error| error.to_string())?;
        let (Some(found), Some(source)) = (found, &link.source) else {
            return Ok(DeliveryOutcome::Done);
        };
        let Some(rule) = link.rule_for(key, &found.version).filter(|rule| is_wanted(&found, rule))
        else {
            return Ok(DeliveryOutcome::Done);
        };
        let outcome = self.judge(key, Box::pin(link.send(key, &found, rule, reason)).await)?;
        let (has_failed, had_failed) = (
            outcome != DeliveryOutcome::Done,
            found.version.replication().failed_slots >> rule.slot & 1 == 1,
        );
        if has_failed != had_failed
            || (!has_failed && found.announces_success && reason == SendReason::Created)
        {
            let noted = link.engine.note_export(source, key, name, rule.slot, has_failed);
            Box::pin(noted).await.map_err(|error| error.to_string())?;
        }
        Ok(outcome)
    }

    pub(crate) async fn remove(
        &self,
        key: &str,
        name: VersionName,
    ) -> Result<DeliveryOutcome, String> {
        let _turn = self.link.turns.take(key).await;
        self.judge(key, Box::pin(self.link.send_removal(key, name)).await)
    }

    fn judge(&self, key: &str, sent: Result<(), SendError>) -> Result<DeliveryOutcome, String> {
        let (label, outcome) = match sent {
            Ok(()) => {
                self.taken.fetch_add(1, Ordering::Relaxed);
                ("sent", Ok(DeliveryOutcome::Done))
            }
            Err(error) if self.is_final(key, &error) => {
                let ReplicationTarget { bucket, name, .. } = &self.link.target;
                tracing::warn!(bucket, target = name, key, %error, "a version is not replicated");
                ("refused", Ok(DeliveryOutcome::Refused(format!("{key:.200?}: {error}"))))
            }
            Err(SendError::Target(error)) if error.code() == "NoSuchBucket" => (
                "retried",
                Err(format!(
                    "{error}; `undercroft replicate add --replace` creates and fills it again"
                )),
            ),
            Err(error) => ("retried", Err(error.to_string())),
        };
        if outcome.is_ok() {
            self.denied.lock().remove(key);
        }
        metrics::counter!("undercroft_replication_attempts_total", "result" => label).increment(1);
        outcome
    }

    fn is_final(&self, key: &str, error: &SendError) -> bool {
        match error {
            SendError::Impossible(_) | SendError::Target(S3Error::Unsendable) => true,
            SendError::Source(Failure::Kv(_))
            | SendError::Target(S3Error::Transport(_) | S3Error::Malformed) => false,
            SendError::Source(failure) => {
                ![ErrorKind::Unavailable, ErrorKind::Unknown].contains(&failure.kind())
            }
            SendError::Target(S3Error::Refused { status, code, message, .. }) => {
                match status.as_u16() {
                    _ if PASSING_CODES.contains(&code.as_str()) => false,
                    403 if message.contains("object lock") => true,
                    // A key without rights is denied everything. A denial concerns one version only if others pass meanwhile.
                    403 => {
                        let taken = self.taken.load(Ordering::Relaxed);
                        taken
                            > *self.denied.lock().entry(key.to_owned()).or_insert(taken)
                                + CONCURRENCY as u64
                    }
                    // A reply without S3's code may be that of a proxy.
                    400 | 405 | 409 | 501 => !code.is_empty(),
                    _ => false,
                }
            }
        }
    }

    fn select(&self, entry: &FeedEntry) -> Option<(ObjectChange, VersionName, Option<SendReason>)> {
        let change = ObjectChange::decode(&entry.payload)
            .ok()
            .filter(|it| it.cause == ChangeCause::Client)?;
        let reason = match change.kind {
            kind if kind.is_creation() || kind == ChangeKind::Marked => Some(SendReason::Created),
            ChangeKind::Tagged | ChangeKind::Untagged | ChangeKind::Retained | ChangeKind::Held => {
                Some(SendReason::Changed)
            }
            ChangeKind::Removed if self.link.rule_of_key(&change.key)?.deletes == Some(true) => {
                None
            }
            _ => return None,
        };
        let (name, rules) = (change.version?, &self.link.rules.rules);
        rules
            .iter()
            .any(|rule| change.key.starts_with(&rule.prefix))
            .then_some((change, name, reason))
    }
}

#[async_trait::async_trait]
impl FeedSink for LinkSink {
    fn concurrency(&self) -> usize {
        CONCURRENCY
    }

    fn key_of(&self, entry: &FeedEntry) -> Option<String> {
        self.select(entry).map(|(change, ..)| change.key)
    }

    async fn deliver(&self, entry: &FeedEntry) -> Result<DeliveryOutcome, String> {
        match self.select(entry) {
            Some((change, name, Some(reason))) => {
                let is_own = |found: &ExportedVersion| {
                    found.version.replication().cause != ChangeCause::Replica
                };
                self.sync(&change.key, name, reason, |found, rule| {
                    is_own(found) || rule.replica_changes == Some(true)
                })
                .await
            }
            Some((change, name, None)) => self.remove(&change.key, name).await,
            None => Ok(DeliveryOutcome::Done),
        }
    }

    async fn rescan(&self, rescan: &FeedRescan) -> Result<RescanStep, String> {
        self.scan_page(rescan).await
    }

    async fn is_stale(&self) -> bool {
        let Ok(key) = ReplicationTarget::key(self.link.target.bucket_id, &self.link.target.name)
        else {
            return false;
        };
        self.kv
            .get(&key)
            .await
            .is_ok_and(|found| found.map(|it| it.revision) != Some(self.link.target_read))
    }
}
