//! Brings one version of the target up to date, and believes only what the target answers.
//!
//! The argument why both sites converge is in `ops/replica` of the crate `objects`.

mod deletes;
mod fetch;
mod inspect;
mod later;
mod refill;
mod restored;
mod send;
mod settings;

use std::sync::Arc;

use bucket_rules::{ReplicationRule, ReplicationRules};
use copy_verdict::ReadableCopy;
use object_records::replica::ChangeCause;
use object_records::version::{Version, VersionName};
use objects::{Engine, ExportedVersion, Failure, Tags};
use runtime::Clock;
use s3_client::pace::BandwidthLimit;
use tokio::sync::{OnceCell, Semaphore};
use types::BucketId;

use crate::error::ReplicationError;
use crate::fault::SendError;
use crate::handle::{LinkStatus, Replication, SourceProof, no_rule};
use crate::store::{
    STREAMS_MAX, ServerStore, StoredHeaders, TargetStore, TargetVersioning, VersionBytes,
};
use crate::target::{ReplicationTarget, TargetKind};
use crate::turns::KeyTurns;

pub(crate) use inspect::{Evidence, TargetState};
pub(crate) use later::{LaterVersion, RemoteFinding};
pub use refill::RehearsalDepth;

/// One bucket and one of its targets.
pub(crate) struct OpenLink {
    pub(crate) engine: Engine,
    pub(crate) clock: Arc<dyn Clock>,
    /// `None` when the bucket is deleted: only removals are left to send.
    pub(crate) source: Option<SourceProof>,
    pub(crate) target: ReplicationTarget,
    pub(crate) store: Arc<dyn TargetStore>,
    pub(crate) rules: ReplicationRules,
    pub(crate) turns: KeyTurns,
    limit: Option<Arc<BandwidthLimit>>,
    /// The places of long downloads.
    downloads: Semaphore,
    /// What restores of this site have undone.
    lost_spans: Vec<feed::LostSpan>,
    /// Whether the target's bucket may have object lock. Only reads rely on this, each for one page.
    may_lock: OnceCell<bool>,
}

/// The end of a delivery that needs no retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SendOutcome {
    /// The target holds the version with its lock.
    Held(ReadableCopy),
    /// The same, but it cannot store the named property, such as "its tags".
    HeldWithout(ReadableCopy, String),
    /// The target had this version, and its own lifecycle rule has removed it.
    Expired,
    /// The target has deleted the version and refuses it. This site may have the only copy.
    Deleted,
    /// A target without our ids lacks this noncurrent version, and would make it current. This site has the only copy.
    Superseded,
    /// Nothing was learned: the version is gone here, or the target has no place for its kind.
    Skipped,
}

impl Replication {
    pub(crate) async fn open_listed(
        &self,
        link: &LinkStatus,
    ) -> Result<OpenLink, ReplicationError> {
        let target = &link.target;
        let rules = &link.progress.as_ref().ok_or_else(no_rule)?.subscription.spec;
        self.open_link((&target.bucket, target.bucket_id), &target.name, rules).await
    }

    pub(crate) async fn open_link(
        &self,
        (bucket, id): (&str, BucketId),
        name: &str,
        rules: &serde_json::Value,
    ) -> Result<OpenLink, ReplicationError> {
        let missing = || ReplicationError::NoTarget(bucket.to_owned(), name.to_owned());
        let (target, _) = self.find_target(id, name).await?.ok_or_else(missing)?;
        let rules = serde_json::from_value(rules.clone()).map(|it| target.limits.enforce(it));
        let rules = rules
            .map_err(|_| ReplicationError::invalid("a newer release has written these rules"))?;
        let clock = &self.feeds.runtime.clock;
        let limit = target.bandwidth.map(|it| Arc::new(BandwidthLimit::new(it, clock.clone())));
        let client = self.client(&target.url, &target.region, self.key_of(&target)?)?;
        let store = Arc::new(ServerStore::new(client, &target, limit.clone()));
        self.link_to(store, target, rules, limit).await
    }

    pub(crate) async fn link_to(
        &self,
        store: Arc<dyn TargetStore>,
        target: ReplicationTarget,
        rules: ReplicationRules,
        limit: Option<Arc<BandwidthLimit>>,
    ) -> Result<OpenLink, ReplicationError> {
        Ok(OpenLink {
            engine: self.engine.clone(),
            source: self.source_by_id(&target.bucket, target.bucket_id).await?,
            store,
            rules,
            clock: self.feeds.runtime.clock.clone(),
            target,
            turns: KeyTurns::default(),
            limit,
            downloads: Semaphore::new(STREAMS_MAX),
            lost_spans: feed::read_lost_spans(&*self.feeds.kv).await?,
            may_lock: OnceCell::new(),
        })
    }
}

impl OpenLink {
    pub(crate) fn keeps_ids(&self) -> bool {
        self.target.kind != TargetKind::S3
    }

    /// Whether the operator was promised that no write or deletion here erases a copy at the target.
    pub(crate) fn is_backup(&self) -> bool {
        self.target.limits.keeps_deleted == Some(true)
    }

    /// The prefix of a listing. With several rules, it passes the keys between their prefixes.
    pub(crate) fn prefix(&self) -> String {
        match &self.rules.rules[..] {
            [only] => only.prefix.clone(),
            _ => String::new(),
        }
    }

    /// The version of this name, or the current one.
    pub(crate) async fn read(
        &self,
        key: &str,
        name: Option<VersionName>,
    ) -> Result<Option<ExportedVersion>, Failure> {
        let Some(source) = &self.source else { return Ok(None) };
        Box::pin(self.engine.export_version(source, key, name)).await
    }

    /// `None` when the bucket is deleted.
    fn bytes_of<'a>(&'a self, key: &'a str, name: VersionName) -> Option<VersionBytes<'a>> {
        Some(VersionBytes { engine: &self.engine, proof: self.source.as_ref()?, key, name })
    }

    /// The rule that decides on the markers and the removals of `key`.
    pub(crate) fn rule_of_key(&self, key: &str) -> Option<&ReplicationRule> {
        self.rules.deciding(key, &Tags::new()).pop()
    }

    /// The rule that sends this version.
    pub(crate) fn rule_for(&self, key: &str, version: &Version) -> Option<&ReplicationRule> {
        match version {
            Version::Object(object) => self.rules.deciding(key, &object.tags).pop(),
            Version::Marker(marker) if marker.replication.cause == ChangeCause::Lifecycle => None,
            Version::Marker(_) => self.rule_of_key(key).filter(|rule| rule.sends_markers()),
        }
    }

    /// Whether a plain write or deletion at the target keeps the object that `stored` describes.
    async fn survives_next_write(&self, stored: &StoredHeaders) -> Result<bool, SendError> {
        Ok(stored.is_versioned() || self.store.versioning().await? == TargetVersioning::On)
    }

    /// Whether a backup's copy is from before the target's versioning. A suspension of that would let the next write erase
    /// it before any reply shows the suspension, so it is sent again and gets an id.
    fn is_null_backup(&self, stored: &StoredHeaders) -> bool {
        !self.keeps_ids() && self.is_backup() && !stored.is_versioned()
    }

    /// Refuses to count on an object of a plain S3 that the next write would erase, if the link is a backup.
    async fn require_lasting(&self, stored: &StoredHeaders) -> Result<(), SendError> {
        if self.keeps_ids() || !self.is_backup() || self.survives_next_write(stored).await? {
            return Ok(());
        }
        Err(SendError::Unversioned)
    }
}
