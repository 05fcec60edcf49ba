//! Adds, lists, resyncs and removes links.

use std::collections::BTreeSet;

use bucket_rules::{ReplicationRule, ReplicationRules};
use feed::{ConsumerStatus, Feed, FeedEdit, FeedRecord, FeedRescan, FeedStore};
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
use crate::limits::TargetLimits;
use crate::recovery::LinkRecovery;
use crate::setup::{PreparedTarget, TargetSetup};
use crate::target::{ReplicationTarget, TargetKind, split_url};
use s3_client::pace::BANDWIDTH_MIN;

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
    /// A key of the target. A replacement without one keeps the stored key.
    pub key: Option<Credentials>,
    /// The target's region; by default this cluster's.
    pub region: Option<String>,
    /// By default the target's answer decides.
    pub kind: Option<TargetKind>,
    /// The most bytes a second; 0 lifts the limit.
    pub bandwidth: Option<u64>,
    /// The filter and the switches of its rules.
    pub options: RuleOptions,
    /// Whether it may replace a target of its name. That target keeps what this request leaves out.
    pub replaces: bool,
}

/// Changes to a target's rules. A new target gets all keys, old versions and deletions.
#[derive(Debug)]
pub struct RuleOptions {
    /// The start of the keys.
    pub prefix: Option<String>,
    /// The storage class of the replicas; empty for the target's own.
    pub class: Option<String>,
    /// Whether the target keeps versions that are deleted here.
    pub keeps_deleted: Option<bool>,
    /// Whether versions that are older than the rule stay here.
    pub only_new: Option<bool>,
}

impl NewLink {
    /// The target that the request means. An omitted name must not add a second link to a backup, without its options.
    fn target_name(
        &self,
        url: &str,
        remote: &str,
        links: &[LinkStatus],
    ) -> Result<String, ReplicationError> {
        if let Some(name) = &self.name {
            return Ok(name.clone());
        }
        let targets = || links.iter().map(|link| &link.target);
        let at_url = Vec::from_iter(targets().filter(|it| it.url == url));
        if let [only] = at_url[..] {
            return Ok(only.name.clone());
        }
        let may_have_moved =
            self.replaces && targets().any(|it| it.url.rsplit('/').next() == Some(remote));
        if (may_have_moved || !at_url.is_empty()) && targets().all(|it| it.name != remote) {
            return Err(ReplicationError::invalid(
                "this may be a target that has another name: give --name, which `undercroft replicate list` shows",
            ));
        }
        Ok(remote.to_owned())
    }
}

impl RuleOptions {
    fn apply(&self, all: &mut ReplicationRules, name: &str, limits: &TargetLimits) {
        if !all.rules.iter().any(|rule| rule.destination == name) {
            let highest = all.rules.iter().filter_map(|old| old.priority).max().unwrap_or_default();
            all.rules.push(ReplicationRule {
                id: name.to_owned(),
                is_enabled: true,
                priority: Some(highest.saturating_add(1)),
                destination: name.to_owned(),
                markers: Some(true),
                prefix: limits.prefix.clone(),
                deletes: Some(limits.keeps_deleted == Some(false)),
                existing: Some(!limits.only_new),
                replica_changes: Some(true),
                ..ReplicationRule::default()
            });
        }
        for rule in all.rules.iter_mut().filter(|rule| rule.destination == name) {
            if let Some(prefix) = &self.prefix {
                rule.prefix.clone_from(prefix);
            }
            if let Some(class) = &self.class {
                rule.storage_class = Some(class.clone()).filter(|class| !class.is_empty());
            }
            rule.deletes = self.keeps_deleted.map(|keeps| !keeps).or(rule.deletes);
            rule.existing = self.only_new.map(|only_new| !only_new).or(rule.existing);
        }
    }
}

impl LinkStatus {
    /// The enabled rules that name the target.
    pub fn rules(&self) -> Vec<ReplicationRule> {
        let spec = self.progress.as_ref().map(|it| it.subscription.spec.clone());
        let rules = spec.and_then(|spec| serde_json::from_value::<ReplicationRules>(spec).ok());
        self.target.limits.enforce(rules.unwrap_or_default()).rules
    }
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
    /// Set from a restore of the metadata until a check has compared both sides.
    pub is_unverified: bool,
}

impl Replication {
    /// Prepares the target's bucket, tests the key, enables versioning, and stores the target and its rule.
    ///
    /// # Errors
    /// [`ReplicationError`]. A repetition completes what is left.
    #[runtime::boxed]
    pub async fn add(&self, new: NewLink) -> Result<ReplicationTarget, ReplicationError> {
        let (source, (endpoint, remote)) = (self.source(&new.bucket).await?, split_url(&new.url)?);
        let bucket_id = source.resource().id;
        if new.bandwidth.is_some_and(|it| (1..BANDWIDTH_MIN).contains(&it)) {
            return Err(ReplicationError::invalid("the bandwidth must be at least 64KiB a second"));
        }
        let url = format!("{}/{remote}", endpoint.origin());
        let mut links = self.links().await?;
        links.retain(|it| it.target.bucket_id == bucket_id);
        let name = new.target_name(&url, &remote, &links)?;
        let former = links.into_iter().find(|it| it.target.name == name);
        if former.is_some() && !new.replaces {
            return Err(ReplicationError::Exists(name));
        }
        let key = match (&new.key, &former) {
            (Some(key), _) => key.clone(),
            (None, Some(former)) => self.key_of(&former.target)?,
            (None, None) => {
                return Err(ReplicationError::invalid("a new target needs a key: give --key-file"));
            }
        };
        let has_lock = self.engine.prepare_replication(&source, false).await?;
        let same = former.as_ref().map(|it| &it.target).filter(|it| it.url == url);
        let region = new.region.as_deref().or(same.map(|it| &*it.region));
        let region = region.unwrap_or(self.engine.region()).to_owned();
        let limits = TargetLimits::new(&new.options, former.as_ref().map(|it| &it.target.limits));
        let prefix =
            new.options.prefix.clone().or_else(|| Some(former.as_ref()?.rules().pop()?.prefix));
        let prefix = &prefix.unwrap_or_else(|| limits.prefix.clone());
        let client = &self.client(&url, &region, key.clone())?;
        let keeps_deleted = limits.keeps_deleted == Some(true);
        let setup = TargetSetup { client, source: bucket_id, has_lock, keeps_deleted, prefix };
        let PreparedTarget { kind, is_created, is_versioned } =
            Box::pin(setup.run(new.kind.or(same.map(|it| it.kind)))).await?;
        let bandwidth = new.bandwidth.or(former.as_ref().and_then(|it| it.target.bandwidth));
        // The cursor says nothing about another bucket.
        let must_fill = former.as_ref().is_some_and(|it| it.progress.is_some())
            && (same.is_none() || is_created);
        let target = ReplicationTarget {
            v: FORMAT_VERSION,
            bucket: new.bucket.clone(),
            bucket_id,
            name,
            url,
            region: client.region(),
            kind,
            is_unversioned: !is_versioned,
            bandwidth: bandwidth.filter(|limit| *limit > 0),
            limits,
            sealed_secret: String::new(),
            recovery: LinkRecovery::default(),
        };
        self.engine.prepare_replication(&source, true).await?;
        self.store_target(&target, &key).await?;
        let edit = |all: &mut ReplicationRules| {
            new.options.apply(all, &target.name, &target.limits);
            all.validate().map_err(ReplicationError::from)
        };
        Box::pin(self.engine.change_replication_rules(&source, edit)).await?;
        if must_fill {
            self.rescan(&target, FeedRescan::default()).await?;
        }
        Ok(target)
    }

    async fn store_target(
        &self,
        target: &ReplicationTarget,
        key: &Credentials,
    ) -> Result<(), ReplicationError> {
        let place = ReplicationTarget::key(target.bucket_id, &target.name)?;
        let token = key.session_token.as_ref().map(|it| format!("\n{it}")).unwrap_or_default();
        let secret = format!("{}:{}{token}", key.access_key_id, key.secret_access_key);
        transact(&self.feeds.runtime, || async {
            let sealer = self.keychain.sealer().await?.ok_or(ReplicationError::NoKeyring)?;
            let epoch = feed::read_epoch(&*self.feeds.kv).await?;
            let former = self.find_target(target.bucket_id, &target.name).await?;
            let (former, read) = former.unzip();
            let mut recovery = former.map_or(LinkRecovery::verified(epoch), |it| it.recovery);
            recovery.follow_replacement(epoch);
            let target = ReplicationTarget {
                sealed_secret: sealer.seal(&place, secret.as_bytes()),
                recovery,
                ..target.clone()
            };
            let mut batch = Batch::default();
            batch.guard(sealer.guard());
            control::put(&mut batch, place.clone(), read, &target)?;
            Ok(self.feeds.commit(batch).await?.then_some(()))
        })
        .await
    }

    /// All links, by bucket and name.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn links(&self) -> Result<Vec<LinkStatus>, ReplicationError> {
        self.read_links(None).await
    }

    /// The links of the buckets that have or had this name. It reads the progress of no others.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn links_of(&self, bucket: &str) -> Result<Vec<LinkStatus>, ReplicationError> {
        self.read_links(Some(bucket)).await
    }

    async fn read_links(&self, bucket: Option<&str>) -> Result<Vec<LinkStatus>, ReplicationError> {
        let mut targets =
            control::read_all::<ReplicationTarget>(&*self.feeds.kv, REPLICATION_TARGET).await?;
        targets.retain(|(target, _)| bucket.is_none_or(|bucket| target.bucket == bucket));
        if targets.is_empty() {
            return Ok(Vec::new());
        }
        let feeds = BTreeSet::from_iter(targets.iter().map(|(it, _)| it.bucket_id.get()));
        let is_wanted = |record: &FeedRecord| feeds.contains(&record.feed.0);
        let mut consumers = self.feeds.consumers(REPLICATION_CONSUMERS, is_wanted).await?;
        let mut links = Vec::new();
        let epoch = feed::read_epoch(&*self.feeds.kv).await?;
        for (mut target, _) in targets {
            target.recovery.enter(epoch);
            let at = consumers
                .iter()
                .position(|it| it.feed.0 == target.bucket_id.get() && it.name == target.name);
            let is_orphan = self.source_by_id(&target.bucket, target.bucket_id).await?.is_none();
            links.push(LinkStatus {
                progress: at.map(|at| consumers.swap_remove(at)),
                is_unverified: target.recovery.verified_epoch != epoch,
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
    #[runtime::boxed]
    pub async fn link(
        &self,
        bucket: &str,
        name: Option<&str>,
    ) -> Result<LinkStatus, ReplicationError> {
        let mut links = self.links_of(bucket).await?;
        links.retain(|it| name.is_none_or(|name| it.target.name == name));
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
    #[runtime::boxed]
    pub async fn remove(&self, target: &ReplicationTarget) -> Result<(), ReplicationError> {
        if let Some(source) = self.source_by_id(&target.bucket, target.bucket_id).await? {
            let edit = |all: &mut ReplicationRules| {
                all.rules.retain(|rule| rule.destination != target.name);
                Ok::<_, ReplicationError>(())
            };
            Box::pin(self.engine.change_replication_rules(&source, edit)).await?;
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
    #[runtime::boxed]
    pub async fn resync(
        &self,
        target: &ReplicationTarget,
        revives: bool,
    ) -> Result<(), ReplicationError> {
        self.rescan(target, FeedRescan { is_full: true, revives, ..FeedRescan::default() }).await?;
        self.change_recovery(target, &LinkRecovery::queue_check).await
    }

    async fn rescan(
        &self,
        target: &ReplicationTarget,
        rescan: FeedRescan,
    ) -> Result<(), ReplicationError> {
        let rescan = FeedRescan { since_ms: self.feeds.runtime.clock.now(), ..rescan };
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
