//! Adds, lists, resyncs and removes links.

use bucket_rules::{ReplicationRule, ReplicationRules};
use feed::{ConsumerStatus, Feed, FeedEdit, FeedRescan, FeedStore};
use kv::control::{self, FORMAT_VERSION, REPLICATION_TARGET};
use kv::{Batch, Write, transact};
use object_records::change::REPLICATION_CONSUMERS;
use objects::Engine;
use outbound::OutboundClient;
use s3_client::Credentials;
use tenancy::action::ReplicateOwnBucket;
use tenancy::{Authorized, Gate, Keychain, Refusal};
use types::{BucketId, BucketName};

use crate::error::ReplicationError;
use crate::pace::BANDWIDTH_MIN;
use crate::setup::TargetSetup;
use crate::target::{ReplicationTarget, TargetKind, split_url};

/// The proof with which a link reads its bucket.
pub(crate) type SourceProof = Authorized<ReplicateOwnBucket>;

/// The replication of a cluster.
#[derive(Clone)]
pub struct Replication {
    /// The buckets' feeds.
    pub feeds: FeedStore,
    /// Reads the versions.
    pub engine: Engine,
    /// Finds the buckets.
    pub gate: Gate,
    /// Seals the targets' keys.
    pub keychain: Keychain,
    /// Reaches the targets.
    pub outbound: OutboundClient,
}

/// An operator's request for a link.
#[derive(Debug)]
pub struct NewLink {
    /// The source.
    pub bucket: String,
    /// The target's name; by default that of its bucket.
    pub name: Option<String>,
    /// `https://HOST[:PORT]/BUCKET`.
    pub url: String,
    /// A key of the target.
    pub key: Credentials,
    /// The target's region; by default this cluster's.
    pub region: Option<String>,
    /// By default the target's answer decides.
    pub kind: Option<TargetKind>,
    /// The most bytes a second.
    pub bandwidth: Option<u64>,
    /// The filter and the switches of its rule.
    pub rule: ReplicationRule,
    /// Whether it may replace a target of its name, and that target's rules.
    pub replaces: bool,
}

/// A target and its progress.
#[derive(Clone, Debug)]
pub struct LinkStatus {
    /// The target.
    pub target: ReplicationTarget,
    /// `None` while no enabled rule names it.
    pub progress: Option<ConsumerStatus>,
    /// Set when its bucket is deleted.
    pub is_orphan: bool,
}

impl Replication {
    /// Prepares the target's bucket, tests the key, enables versioning, and stores the target and its rule.
    ///
    /// # Errors
    /// [`ReplicationError`]. A repetition completes what is left.
    pub async fn add(&self, new: NewLink) -> Result<ReplicationTarget, ReplicationError> {
        let (source, (endpoint, remote)) = (self.source(&new.bucket).await?, split_url(&new.url)?);
        let (bucket_id, name) =
            (source.resource().id, new.name.clone().unwrap_or_else(|| remote.clone()));
        if new.bandwidth.is_some_and(|it| it < BANDWIDTH_MIN) {
            return Err(ReplicationError::invalid("the bandwidth must be at least 64KiB a second"));
        }
        let former = self.find_target(bucket_id, &name).await?.map(|(target, _)| target);
        if former.is_some() && !new.replaces {
            return Err(ReplicationError::Exists(name));
        }
        let has_lock = self.engine.prepare_replication(&source, false).await?;
        let url = format!("{}/{remote}", endpoint.origin());
        let region = new.region.clone().unwrap_or_else(|| self.engine.region().to_owned());
        let client = self.client(&url, &region, new.key.clone())?;
        let setup = TargetSetup {
            client: &client,
            source: bucket_id,
            has_lock,
            region: &region,
            prefix: &new.rule.prefix,
        };
        let kind = Box::pin(setup.run(new.kind)).await?;
        let target = ReplicationTarget {
            v: FORMAT_VERSION,
            bucket: new.bucket.clone(),
            bucket_id,
            name,
            url,
            region,
            kind,
            bandwidth: new.bandwidth,
            sealed_secret: String::new(),
        };
        self.engine.prepare_replication(&source, true).await?;
        // The cursor says nothing about another bucket.
        if former.is_some_and(|former| former.url != target.url) {
            self.set_rule(&source, &target.name, None).await?;
        }
        self.store_target(&target, &new.key).await?;
        self.set_rule(&source, &target.name, Some(&new.rule)).await?;
        Ok(target)
    }

    async fn store_target(
        &self,
        target: &ReplicationTarget,
        key: &Credentials,
    ) -> Result<(), ReplicationError> {
        let place = ReplicationTarget::key(target.bucket_id, &target.name)?;
        let secret = format!("{}:{}", key.access_key_id, key.secret_access_key);
        transact(&self.feeds.runtime, || async {
            let sealer = self.keychain.sealer().await?.ok_or(ReplicationError::NoKeyring)?;
            let target = ReplicationTarget {
                sealed_secret: sealer.seal(&place, secret.as_bytes()),
                ..target.clone()
            };
            let mut batch = Batch::default();
            batch.guard(sealer.guard()).put(place.clone(), control::encode(&target)?);
            Ok(self.feeds.commit(batch).await?.then_some(()))
        })
        .await
    }

    /// Makes `rule` the only one for the target `name`.
    async fn set_rule(
        &self,
        source: &SourceProof,
        name: &str,
        rule: Option<&ReplicationRule>,
    ) -> Result<(), ReplicationError> {
        let edit = |all: &mut ReplicationRules| {
            all.rules.retain(|old| old.destination != name);
            let highest = all.rules.iter().filter_map(|old| old.priority).max().unwrap_or_default();
            all.rules.extend(rule.map(|rule| ReplicationRule {
                id: name.to_owned(),
                is_enabled: true,
                priority: Some(highest.saturating_add(1)),
                destination: name.to_owned(),
                ..rule.clone()
            }));
            Ok(all.validate()?)
        };
        Box::pin(self.engine.change_replication_rules(source, edit)).await
    }

    /// All links, by bucket and name.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn links(&self) -> Result<Vec<LinkStatus>, ReplicationError> {
        let targets =
            control::read_all::<ReplicationTarget>(&*self.feeds.kv, REPLICATION_TARGET).await?;
        if targets.is_empty() {
            return Ok(Vec::new());
        }
        let (mut consumers, mut links) =
            (self.feeds.consumers(REPLICATION_CONSUMERS, |_| true).await?, Vec::new());
        for (target, _) in targets {
            let at = consumers
                .iter()
                .position(|it| it.feed.0 == target.bucket_id.get() && it.name == target.name);
            let is_orphan = self.source_by_id(&target.bucket, target.bucket_id).await?.is_none();
            links.push(LinkStatus {
                progress: at.map(|at| consumers.swap_remove(at)),
                target,
                is_orphan,
            });
        }
        links.sort_by(|a, b| {
            (&a.target.bucket, &a.target.name).cmp(&(&b.target.bucket, &b.target.name))
        });
        Ok(links)
    }

    /// The link of a bucket to the target `name`, or its only one.
    ///
    /// # Errors
    /// [`ReplicationError`].
    pub async fn link(
        &self,
        bucket: &str,
        name: Option<&str>,
    ) -> Result<LinkStatus, ReplicationError> {
        let mut links = self.links().await?;
        links.retain(|it| {
            it.target.bucket == bucket && name.is_none_or(|name| it.target.name == name)
        });
        if links.iter().any(|link| !link.is_orphan) {
            links.retain(|link| !link.is_orphan);
        }
        match (links.pop(), links.is_empty()) {
            (Some(link), true) => Ok(link),
            (Some(_), false) => Err(ReplicationError::invalid(
                "the bucket has several targets: choose one with --name",
            )),
            (None, _) => Err(ReplicationError::NoTarget(
                bucket.to_owned(),
                name.unwrap_or("at all").to_owned(),
            )),
        }
    }

    /// Removes a target, its key and its rules. The other side keeps its replicas.
    ///
    /// # Errors
    /// [`ReplicationError`].
    pub async fn remove(&self, target: &ReplicationTarget) -> Result<(), ReplicationError> {
        if let Some(source) = self.source_by_id(&target.bucket, target.bucket_id).await? {
            self.set_rule(&source, &target.name, None).await?;
        }
        let mut batch = Batch::default();
        batch.write(Write::Delete(ReplicationTarget::key(target.bucket_id, &target.name)?));
        self.feeds.commit(batch).await?;
        Ok(())
    }

    /// Starts a scan that sends every version which the target lacks. With `revives`, also those that it has removed.
    ///
    /// # Errors
    /// [`ReplicationError`].
    pub async fn resync(
        &self,
        target: &ReplicationTarget,
        revives: bool,
    ) -> Result<(), ReplicationError> {
        let since_ms = self.feeds.runtime.clock.now();
        let rescan = FeedRescan { since_ms, is_full: true, revives, ..FeedRescan::default() };
        transact(&self.feeds.runtime, || async {
            let edit = FeedEdit::find(&*self.feeds.kv, Feed(target.bucket_id.get())).await?;
            let (mut edit, mut batch) = (edit.ok_or_else(no_rule)?, Batch::default());
            if !edit.rescan(REPLICATION_CONSUMERS, &target.name, rescan.clone()).await? {
                return Err(no_rule());
            }
            edit.finish(&mut batch)?;
            Ok(self.feeds.commit(batch).await?.then_some(()))
        })
        .await
    }

    async fn source(&self, bucket: &str) -> Result<SourceProof, ReplicationError> {
        let missing = || ReplicationError::NoBucket(bucket.to_owned());
        match self.gate.own_replication(BucketName::new(bucket).map_err(|_| missing())?).await {
            Ok(proof) => Ok(proof),
            Err(Refusal::Kv(error)) => Err(error.into()),
            Err(_) => Err(missing()),
        }
    }

    /// `None` when the bucket is deleted. A later one may have its name.
    pub(crate) async fn source_by_id(
        &self,
        name: &str,
        id: BucketId,
    ) -> Result<Option<SourceProof>, ReplicationError> {
        match self.source(name).await {
            Err(ReplicationError::NoBucket(_)) => Ok(None),
            found => Ok(Some(found?).filter(|proof| proof.resource().id == id)),
        }
    }
}

pub(crate) fn no_rule() -> ReplicationError {
    ReplicationError::invalid(
        "no enabled rule names this target: add one with `undercroft replicate add --replace`",
    )
}
