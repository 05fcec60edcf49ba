//! Operations on replication, and its part in health. A link is one bucket and one of its targets.

use feed::{ComparisonState, ParkedEntry, ParkingClass};
use replication::{
    Credentials, LinkStatus, LinkTask, NewLink, Replication, ReplicationError, RuleOptions,
    TargetKind, VersionDifference,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::BlockedReplica;
use types::ErrorKind;
use types::units::TimeSpan;

use crate::SecretUrl;
use crate::buckets::event_targets::{FeedBacklog, shorten};
pub use crate::buckets::link_recovery::{FetchLink, LinkCheckResult, LinkRefill};
use crate::handles::Control;
use crate::health::{Findings, HealthCheck};
use crate::operation::{Operation, OperationError, Progress};

/// AWS's threshold for replication that is late.
const LATE_S: u64 = 15 * 60;

/// Replicates a bucket to a bucket on another server. Creates that bucket, enables versioning on both, and tests the key.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AddLink {
    /// The source.
    pub bucket: String,
    /// `https://HOST[:PORT]/BUCKET`.
    #[schemars(with = "String")]
    pub url: SecretUrl,
    /// The id of a key of the target. A replacement without one keeps the stored key.
    pub access_key_id: Option<String>,
    /// That key's secret.
    #[schemars(with = "Option<String>")]
    pub secret_access_key: Option<SecretUrl>,
    /// The token of a temporary key. The link fails when the key expires, until it is replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub session_token: Option<SecretUrl>,
    /// The target's name in the bucket's rules; by default that of its bucket.
    pub name: Option<String>,
    /// The target's region; by default this cluster's.
    pub region: Option<String>,
    /// `undercroft`, `minio` or `s3`; by default the target's answer decides.
    #[schemars(with = "Option<String>")]
    pub kind: Option<TargetKind>,
    /// Only keys that begin with this.
    pub prefix: Option<String>,
    /// The storage class of the replicas.
    pub class: Option<String>,
    /// The most bytes a second; 0 for no limit.
    pub bandwidth: Option<u64>,
    /// The target keeps the versions that clients delete for good.
    pub keeps_deleted: Option<bool>,
    /// Only versions that are written from now on.
    pub only_new: Option<bool>,
    /// Changes a target of this name. It keeps the options that this request leaves out.
    #[serde(default)]
    pub replace: bool,
}

/// Lists the replication targets of all buckets, with their backlog.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListLinks;

/// Ends the replication to a target, and forgets its key. The target keeps its replicas.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveLink {
    /// The source.
    pub bucket: String,
    /// The target; needed if the bucket has several.
    pub name: Option<String>,
}

/// Starts to send every version that a target lacks.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ResyncLink {
    /// The source.
    pub bucket: String,
    /// The target; needed if the bucket has several.
    pub name: Option<String>,
    /// Also the versions that were deleted at the target.
    #[serde(default)]
    pub revives: bool,
}

/// Compares one page of both sides of a link.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct VerifyLink {
    /// The source.
    pub bucket: String,
    /// The target; needed if the bucket has several.
    pub name: Option<String>,
    /// The `next` of the former page.
    pub after: Option<String>,
}

/// A link and its progress.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LinkInfo {
    /// The source.
    pub bucket: String,
    /// The target's name.
    pub name: String,
    /// Its address.
    pub url: String,
    /// `undercroft`, `minio` or `s3`.
    pub kind: String,
    /// The most bytes a second.
    pub bandwidth: Option<u64>,
    /// The prefixes of its rules; an empty one stands for all keys.
    pub prefixes: Vec<String>,
    /// Whether the target keeps all versions that clients delete for good.
    pub keeps_deleted: bool,
    /// Whether one of its rules selects only versions with certain tags.
    #[serde(default)]
    pub has_tag_filter: bool,
    /// The operator's limits. `prefixes` and `keeps_deleted` describe the rules, which the tenant may change within them.
    #[serde(default)]
    pub limits: LinkLimits,
    /// The target's region.
    #[serde(default)]
    pub region: String,
    /// `current`, `sending`, `resyncing`, `unverified` or `failing`; `unused` while no enabled rule names it.
    pub state: String,
    /// The versions that a running resync has passed.
    pub scanned: Option<u64>,
    /// Changes that the target has refused. They are parked, and do not count as pending.
    pub failed: u64,
    /// The key and the cause of one of them.
    pub last_failure: Option<String>,
    /// Changes that are retried apart from the others: the refused and the stalled ones.
    #[serde(default)]
    pub parked: u64,
    /// The first ten of either kind.
    #[serde(default)]
    pub parked_changes: Vec<ParkedChange>,
    /// The last background comparison that has ended.
    pub comparison: Option<BackgroundComparison>,
    /// Set if the target keeps no versions, so that deletes and overwrites there are final.
    #[serde(default)]
    pub is_unversioned: bool,
    /// Set from a restore of the metadata until both sides have been compared.
    #[serde(default)]
    pub is_unverified: bool,
    /// The refill of lost versions from the target.
    #[serde(default)]
    pub refill: Option<LinkRefill>,
    /// The comparison after a restore.
    #[serde(default)]
    pub check: Option<LinkCheckResult>,
    /// Describes what those two have left to do or have found, with the remedies.
    #[serde(default)]
    pub recovery_notes: Vec<String>,
    /// Its backlog.
    #[serde(flatten)]
    pub backlog: FeedBacklog,
}

/// The options of a link that bind the bucket's tenant.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LinkLimits {
    /// Whether no rule may delete versions at the target; null for a target that 0.3 has stored.
    pub keeps_deleted: Option<bool>,
    /// The prefix of each rule must begin with this.
    pub prefix: String,
}

/// A change that has not reached the target, and is retried apart from the others.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ParkedChange {
    /// The object's key.
    pub key: String,
    /// The version's id.
    pub version: String,
    /// `version`, `metadata` or `removal`.
    pub change: String,
    /// Whether it is refused, and not stalled.
    pub is_refused: bool,
    /// Its last failure.
    pub cause: String,
    /// The time at which it was parked, in milliseconds since 1970.
    pub since_ms: u64,
}

/// The result of a background comparison.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct BackgroundComparison {
    /// The time of its end, in milliseconds since 1970.
    pub ended_ms: u64,
    /// The versions that it has compared.
    pub compared: u64,
    /// Those that the target lacked, and has now.
    pub sent: u64,
    /// Those that differ at the target, perhaps on purpose. They were not sent.
    pub in_doubt: u64,
    /// Describes the first ten of those.
    pub doubts: Vec<String>,
}

/// One page of a comparison.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LinkComparison {
    /// The versions of the source that were compared.
    pub compared: u64,
    /// The versions that differ.
    pub differences: Vec<LinkDifference>,
    /// The differences that follow from the kind of the target or from the rules, such as tags that it cannot store.
    #[serde(default)]
    pub omissions: Vec<LinkDifference>,
    /// Describes what the comparison leaves out. The first page has them.
    #[serde(default)]
    pub exclusions: Vec<String>,
    /// Whether the link still has work, which may explain the differences.
    pub is_behind: bool,
    /// The position of the next page; null at the end.
    pub next: Option<String>,
}

/// A version that is not the same on both sides.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LinkDifference {
    /// Its key.
    pub key: String,
    /// Its id.
    pub version: String,
    /// The difference.
    pub difference: String,
}

/// Names the links that fail or lag, and their parked and doubtful versions.
pub struct LinkCheck(pub Replication);

impl OperationError for ReplicationError {
    fn kind(&self) -> ErrorKind {
        self.kind()
    }
}

impl Operation for AddLink {
    const NAME: &'static str = "add_replication";
    const PATH_FIELD: &'static str = "bucket";
    type Reply = LinkInfo;
    type Error = ReplicationError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let Self { prefix, class, keeps_deleted, only_new, .. } = self;
        let session_token = self.session_token.map(|token| token.0);
        let key = match (self.access_key_id, self.secret_access_key) {
            (Some(access_key_id), Some(SecretUrl(secret_access_key))) => {
                Some(Credentials { access_key_id, secret_access_key, session_token })
            }
            (None, None) if session_token.is_none() => None,
            _ => {
                return Err(ReplicationError::Invalid(
                    "a key needs its id and its secret".to_owned(),
                ));
            }
        };
        let new = NewLink {
            bucket: self.bucket,
            name: self.name,
            url: self.url.0,
            key,
            region: self.region,
            kind: self.kind,
            bandwidth: self.bandwidth,
            options: RuleOptions { prefix, class, keeps_deleted, only_new },
            replaces: self.replace,
        };
        let replication = control.replication();
        let target = Box::pin(replication.add(new)).await?;
        Ok(LinkInfo::new(&replication.link(&target.bucket, Some(&target.name)).await?))
    }
}

impl Operation for ListLinks {
    const NAME: &'static str = "replication_links";
    type Reply = Vec<LinkInfo>;
    type Error = ReplicationError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        list(&control.replication()).await
    }
}

impl Operation for RemoveLink {
    const NAME: &'static str = "remove_replication";
    const PATH_FIELD: &'static str = "bucket";
    type Reply = LinkInfo;
    type Error = ReplicationError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let replication = control.replication();
        let link = replication.link(&self.bucket, self.name.as_deref()).await?;
        Box::pin(replication.remove(&link.target)).await?;
        Ok(LinkInfo::new(&link))
    }
}

impl Operation for ResyncLink {
    const NAME: &'static str = "resync_replication";
    const PATH_FIELD: &'static str = "bucket";
    type Reply = LinkInfo;
    type Error = ReplicationError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let replication = control.replication();
        let target = replication.link(&self.bucket, self.name.as_deref()).await?.target;
        replication.resync(&target, self.revives).await?;
        Ok(LinkInfo::new(&replication.link(&target.bucket, Some(&target.name)).await?))
    }
}

impl Operation for VerifyLink {
    const NAME: &'static str = "verify_replication";
    const PATH_FIELD: &'static str = "bucket";
    type Reply = LinkComparison;
    type Error = ReplicationError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let replication = control.replication();
        let link = replication.link(&self.bucket, self.name.as_deref()).await?;
        let page = Box::pin(replication.verify(&link, self.after.as_deref())).await?;
        let is_behind = LinkInfo::new(&link).state != "current";
        Ok(LinkComparison {
            compared: page.compared,
            differences: page.differences.into_iter().map(LinkDifference::new).collect(),
            omissions: page.omissions.into_iter().map(LinkDifference::new).collect(),
            exclusions: page.exclusions,
            is_behind,
            next: page.next,
        })
    }
}

impl Control {
    /// The cluster's replication. Each call makes a pool of connections.
    pub fn replication(&self) -> Replication {
        Replication {
            feeds: self.events.feeds.clone(),
            engine: self.engine.clone(),
            gate: self.gate.clone(),
            keychain: self.keyring.keychain.clone(),
            outbound: self.outbound.for_service(self.outbound.guard().clone()),
        }
    }
}

async fn list(replication: &Replication) -> Result<Vec<LinkInfo>, ReplicationError> {
    let links = replication.links().await?;
    Ok(links
        .iter()
        .filter(|link| !link.is_orphan || link.progress.is_some())
        .map(LinkInfo::new)
        .collect())
}

impl LinkDifference {
    fn new(VersionDifference { key, version, what }: VersionDifference) -> Self {
        Self { key, version, difference: what }
    }
}

impl ParkedChange {
    fn new(entry: &ParkedEntry) -> Option<Self> {
        let task = LinkTask::from_work(&entry.work)?;
        let cause = entry.cause.as_deref().unwrap_or("it waits for an earlier change of its key");
        Some(Self {
            key: entry.work.key.clone(),
            version: task.name.to_string(),
            change: task.change().to_owned(),
            is_refused: entry.class == ParkingClass::Refused,
            cause: cause.to_owned(),
            since_ms: entry.since_ms.0,
        })
    }
}

impl BackgroundComparison {
    fn new(state: &ComparisonState) -> Option<Self> {
        let tally = state.last.as_ref()?;
        Some(Self {
            ended_ms: state.ended_ms.0,
            compared: tally.scanned,
            sent: tally.sent,
            in_doubt: tally.in_doubt,
            doubts: tally.doubts.clone(),
        })
    }
}

impl LinkInfo {
    /// Describes the doubts of the last background comparison, with the remedy.
    pub fn doubt_note(&self) -> Option<String> {
        let Self { bucket, url, .. } = self;
        let BackgroundComparison { in_doubt, doubts, .. } = self.comparison.as_ref()?;
        Some(format!(
            "versions of {bucket} differ at {url} ({in_doubt}), such as {}; `undercroft replicate verify {bucket}` lists \
             them, and `undercroft replicate resync {bucket}` sends them, expired ones only with --revive",
            doubts.first()?
        ))
    }

    pub(super) fn new(link @ LinkStatus { target, progress, .. }: &LinkStatus) -> Self {
        let rules = link.rules();
        let (progress, state) = (progress.as_ref(), progress.as_ref().map(|it| &it.state));
        let refused = state.and_then(feed::ConsumerState::given_up);
        let parked = progress.map(|it| it.parked.clone()).unwrap_or_default();
        let word = match progress {
            None => "unused",
            Some(it) if it.failure().is_some() => "failing",
            Some(_) if link.is_unverified => "unverified",
            Some(it) if it.state.rescan.is_some() => "resyncing",
            Some(it) if it.pending > 0 => "sending",
            Some(_) => "current",
        };
        let info = Self {
            bucket: target.bucket.clone(),
            name: target.name.clone(),
            url: target.url.clone(),
            kind: target.kind.as_str().to_owned(),
            bandwidth: target.bandwidth,
            keeps_deleted: rules.iter().all(|rule| rule.deletes != Some(true)),
            has_tag_filter: rules.iter().any(|rule| !rule.tags.is_empty()),
            limits: LinkLimits {
                keeps_deleted: target.limits.keeps_deleted,
                prefix: target.limits.prefix.clone(),
            },
            region: target.region.clone(),
            prefixes: rules.into_iter().map(|rule| rule.prefix).collect(),
            state: word.to_owned(),
            scanned: state.and_then(|state| Some(state.rescan.as_ref()?.done)),
            // The comparison parks the versions that 0.3 has only counted, so a sum would count them twice.
            failed: parked.refused.max(refused.map_or(0, |refused| refused.count)),
            last_failure: parked
                .example(ParkingClass::Refused)
                .or(refused.map(|refused| refused.cause.clone())),
            parked: parked.refused + parked.stalled,
            parked_changes: parked.first.iter().filter_map(ParkedChange::new).collect(),
            comparison: state
                .and_then(|state| BackgroundComparison::new(state.comparison.as_ref()?)),
            is_unversioned: target.is_unversioned,
            is_unverified: link.is_unverified && progress.is_some(),
            refill: target.recovery.refill.as_ref().map(LinkRefill::new),
            check: target.recovery.check.as_ref().map(LinkCheckResult::new),
            recovery_notes: Vec::new(),
            backlog: progress.map(FeedBacklog::of).unwrap_or_default(),
        };
        Self { recovery_notes: info.describe_recovery(), ..info }
    }
}

#[async_trait::async_trait]
impl HealthCheck for LinkCheck {
    async fn findings(&self) -> Option<Findings> {
        let (all, now) = (list(&self.0).await.ok()?, self.0.feeds.runtime.clock.now());
        let mut found = Findings::default();
        for LinkInfo { bucket, url, state, backlog, scanned, failed, last_failure, .. } in &all {
            let link = format!("the replication of {bucket} to {url}");
            let waiting = backlog.waiting_in_words();
            if let Some(cause) = backlog.lasting_error(now) {
                found.problems.push(format!("{link} fails, and {waiting} for the target: {cause}"));
            } else if backlog.lag_s >= LATE_S {
                let lag = TimeSpan::from_secs(backlog.lag_s / 60 * 60);
                found.problems.push(format!(
                    "{link} is {lag} behind, and {waiting}: check the network and the bandwidth limit"
                ));
            } else if let Some(scanned) = scanned {
                found.notes.push(format!("{link} resyncs, and has passed {scanned} versions"));
            } else if state == "unused" {
                found.notes.push(format!(
"{link} sends nothing, because the tenant has removed or disabled its rules: restore them, or run `undercroft replicate remove {bucket}`"
));
            }
            // Any tenant can write a version that cannot be sent, so this leaves the status alone.
            if let Some(last) = last_failure {
                found.notes.push(format!(
                    "{link} has refused changes ({failed}), such as {last}; `undercroft replicate status` names them, and `undercroft replicate resync {bucket}` retries them at once"
                ));
            }
        }
        found.notes.extend(all.iter().filter_map(LinkInfo::doubt_note));
        all.iter().for_each(|link| link.add_recovery_findings(&mut found));
        shorten(&mut found.problems, "replicate");
        shorten(&mut found.notes, "replicate");
        // Any tenant can cause these, so they leave the status alone. The sending site is degraded.
        let blocked = self.0.gate.blocked_replicas(now).await.ok()?;
        for BlockedReplica { bucket, sender, action, statement } in blocked {
            // A tenant chooses the statement's id.
            let statement = statement.replace(char::is_control, " ");
            found.notes.push(format!(
                "the bucket {bucket} refuses replicas from {sender}, because {statement:.200} denies {action}: exempt the sender inside that Deny"
            ));
        }
        let count = |is_so: &dyn Fn(&LinkInfo) -> bool| {
            all.iter().filter(|link| is_so(link)).count() as u64
        };
        found.gauges = vec![
            (
                "undercroft_replication_links_failing",
                count(&|link| link.backlog.lasting_error(now).is_some()),
            ),
            ("undercroft_replication_links_unverified", count(&|link| link.is_unverified)),
            ("undercroft_replication_links_resyncing", count(&|link| link.scanned.is_some())),
            (
                "undercroft_replication_pending_changes",
                all.iter().map(|link| link.backlog.pending).sum(),
            ),
            (
                "undercroft_replication_lag_seconds",
                all.iter().map(|link| link.backlog.lag_s).max().unwrap_or_default(),
            ),
            ("undercroft_replication_failed_versions", all.iter().map(|link| link.failed).sum()),
            ("undercroft_replication_parked_changes", all.iter().map(|link| link.parked).sum()),
            (
                "undercroft_replication_doubtful_versions",
                all.iter().filter_map(|link| link.comparison.as_ref()).map(|it| it.in_doubt).sum(),
            ),
        ];
        Some(found)
    }
}
