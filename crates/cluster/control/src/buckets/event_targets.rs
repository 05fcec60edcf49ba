//! Operations on the targets of bucket events, and their part in health.

use std::collections::BTreeMap;

use bucket_rules::EventTarget;
use events::{EventError, EventRoute, Events, NatsOptions, NewTarget, PushTarget};
use feed::ConsumerStatus;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::units::TimeSpan;
use types::{AccountId, ErrorKind, UnixMillis};

use crate::SecretUrl;
use crate::handles::Control;
use crate::health::{Findings, HealthCheck};
use crate::operation::{Operation, OperationError, Progress};
use crate::tenants::TenantsError;

/// A shorter failure, such as a receiver's restart, leaves health alone.
const FAILING_MS: u64 = 15_000;
/// Health mentions a gap for a day; the list keeps it.
const GAP_NOTED_MS: u64 = 24 * 3_600_000;
/// Health names this many consumers of one kind, and counts the rest.
const NAMED_MAX: usize = 5;

/// Adds a webhook or a NATS subject to which a tenant's buckets may send their events.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AddEventTarget {
    /// The target's name: up to 80 letters, digits, `-`, `_` and `.`.
    pub name: String,
    /// `https://HOST/PATH`, `nats://HOST/SUBJECT` or `tls://HOST/SUBJECT`. NATS takes several hosts, with commas.
    #[schemars(with = "String")]
    pub to: SecretUrl,
    /// A webhook's signing secret, `whsec_…`; random by default.
    #[schemars(with = "Option<String>")]
    pub secret: Option<SecretUrl>,
    /// A webhook's bearer token; for NATS a token or `USER:PASSWORD`.
    #[schemars(with = "Option<String>")]
    pub token: Option<SecretUrl>,
    /// Further settings for NATS.
    #[serde(default)]
    pub nats: NatsSettings,
    /// The name or account id of the tenant; the root tenant by default.
    pub tenant: Option<String>,
    /// Replaces a target of this name. Its waiting events go to the new address.
    #[serde(default)]
    pub replace: bool,
}

/// The settings that only a NATS target has.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NatsSettings {
    /// The text of a credentials file, or a user's NKey seed.
    #[schemars(with = "Option<String>")]
    pub credentials: Option<SecretUrl>,
    /// A client certificate and its chain, in PEM.
    #[schemars(with = "Option<String>")]
    pub client_certificate: Option<SecretUrl>,
    /// Its private key in PEM, unless `client_certificate` holds it too.
    #[schemars(with = "Option<String>")]
    pub client_key: Option<SecretUrl>,
    /// Starts TLS before the server's first line, as `handshake_first` requires.
    #[serde(default)]
    pub tls_first: bool,
}

/// Lists the queues and targets of all tenants, with the backlog of each bucket.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListEventTargets;

/// Removes a webhook or a NATS target.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveEventTarget {
    /// The target's name.
    pub name: String,
    /// The name or account id of its tenant; the root tenant by default.
    pub tenant: Option<String>,
}

/// Sends the events from a point in time on again, as far as the feeds keep them.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ReplayEvents {
    /// The name of a target or a queue, or its ARN.
    pub name: String,
    /// A time in RFC 3339, or an age such as `2h`.
    pub since: String,
    /// One bucket; by default all that send to the target.
    pub bucket: Option<String>,
    /// The name or account id of the target's tenant; the root tenant by default.
    pub tenant: Option<String>,
}

/// A target that was added.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AddedEventTarget {
    /// Its name in a bucket's rules.
    pub arn: String,
    /// Its name in `mc event add`. With this ARN it gets MinIO's form of the messages.
    pub minio_arn: String,
    /// The secret with which a webhook's receiver verifies the requests.
    pub signing_secret: Option<String>,
}

/// A target or a queue, and one bucket that sends to it.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct EventTargetInfo {
    /// Its tenant's account id.
    pub tenant: String,
    /// Its name.
    pub name: String,
    /// `queue`, `webhook` or `nats`; `missing` if a bucket names one that does not exist.
    pub kind: String,
    /// Its name in a bucket's rules.
    pub arn: String,
    /// Its address, without a webhook's path.
    pub address: Option<String>,
    /// Whether the operator has made it.
    pub is_operators: bool,
    /// The bucket; null if none sends to it.
    pub bucket: Option<String>,
    /// The progress of that bucket's events.
    #[serde(flatten)]
    pub backlog: FeedBacklog,
}

/// The progress of one consumer of a bucket's changes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FeedBacklog {
    /// Changes that wait, including those that no rule selects.
    pub pending: u64,
    /// The age of the oldest of them in seconds.
    pub lag_s: u64,
    /// Those of them that are parked, because they fail although the target works.
    #[serde(default)]
    pub stalled: u64,
    /// Changes that left the feed unread, because it was full.
    pub dropped: u64,
    /// The time of the last drop, in milliseconds since 1970.
    pub dropped_at_ms: Option<u64>,
    /// The time since which deliveries fail.
    pub failing_since_ms: Option<u64>,
    /// The cause of that failure.
    pub error: Option<String>,
}

/// The effect of a replay on one bucket.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ReplayedBucket {
    /// The bucket.
    pub bucket: String,
    /// The changes that are read again. The bucket's rules choose among them.
    pub changes: u64,
    /// The time of the oldest change that its feed still has, in milliseconds since 1970.
    pub oldest_kept_ms: Option<u64>,
}

/// An operation on a target has failed.
#[derive(Debug, thiserror::Error)]
pub enum EventTargetError {
    /// The tenant was not found.
    #[error(transparent)]
    Tenant(#[from] TenantsError),
    /// The target was not found or not changed.
    #[error(transparent)]
    Event(#[from] EventError),
}

/// Names the targets that fail or have lost events. Only those of the operator degrade the cluster.
pub struct EventCheck(pub Events);

impl OperationError for EventTargetError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Tenant(error) => error.kind(),
            Self::Event(error) => error.kind(),
        }
    }
}

impl Operation for AddEventTarget {
    const NAME: &'static str = "add_event_target";
    const PATH_FIELD: &'static str = "name";
    type Reply = AddedEventTarget;
    type Error = EventTargetError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let new = NewTarget {
            tenant: control.account_of(self.tenant.as_deref()).await?,
            name: self.name,
            url: self.to.0,
            signing_secret: self.secret.map(|secret| secret.0),
            token: self.token.map(|token| token.0),
            nats: NatsOptions {
                credentials: self.nats.credentials.map(|text| text.0),
                client_certificate: self.nats.client_certificate.map(|pem| pem.0),
                client_key: self.nats.client_key.map(|pem| pem.0),
                is_tls_first: self.nats.tls_first,
            },
            is_operators: true,
            replaces: self.replace,
        };
        let target = Box::pin(control.events.add_target(new)).await?;
        Ok(AddedEventTarget {
            signing_secret: control.events.signing_secret(&target)?,
            minio_arn: format!("arn:minio:sqs::{}:{}", target.name, target.kind.as_str()),
            arn: EventTarget::Push(target.name).arn(&control.events.region, target.tenant),
        })
    }
}

impl Operation for ListEventTargets {
    const NAME: &'static str = "event_targets";
    type Reply = Vec<EventTargetInfo>;
    type Error = EventTargetError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(list(&control.events).await.map_err(EventError::from)?)
    }
}

impl Operation for RemoveEventTarget {
    const NAME: &'static str = "remove_event_target";
    const PATH_FIELD: &'static str = "name";
    type Reply = EventTargetInfo;
    type Error = EventTargetError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (events, tenant) = (&control.events, control.account_of(self.tenant.as_deref()).await?);
        let removed = events.remove_target(tenant, &self.name, true).await?;
        Ok(EventTargetInfo::new(
            events,
            (tenant, &EventTarget::Push(self.name)),
            Some(Some(&removed)),
            None,
        ))
    }
}

impl Operation for ReplayEvents {
    const NAME: &'static str = "replay_events";
    const PATH_FIELD: &'static str = "name";
    type Reply = Vec<ReplayedBucket>;
    type Error = EventTargetError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        let invalid = |remedy: &str| EventError::Invalid(remedy.to_owned());
        let since = parse_since(&self.since, control.runtime.clock.now());
        let since = since.ok_or_else(|| {
            invalid("--since is an age such as 2h, or a past time such as 2026-03-15T08:00:00Z")
        })?;
        let (tenant, by_arn) =
            (control.account_of(self.tenant.as_deref()).await?, EventTarget::parse(&self.name));
        let mut routes = control.events.routes(Some(tenant)).await.map_err(EventError::from)?;
        routes.retain(|EventRoute { target, status }| {
            by_arn.as_ref().map_or(target.name() == self.name, |(named, _)| named == target)
                && self.bucket.as_ref().is_none_or(|bucket| *bucket == status.owner)
        });
        if routes.is_empty() {
            return Err(invalid(
                "this tenant has no such target, or no such bucket sends to it: see `undercroft event list`",
            )
            .into());
        }
        if routes.iter().any(|route| route.target != routes[0].target) {
            return Err(invalid("a queue and a target have this name: give the ARN").into());
        }
        let mut replayed = Vec::new();
        for route in routes {
            progress(&format!("searching the changes of {}", route.status.owner));
            let it = control.events.replay(&route, since).await.map_err(EventError::from)?;
            replayed.push(ReplayedBucket {
                bucket: it.bucket,
                changes: it.changes,
                oldest_kept_ms: it.oldest.map(|at| at.0),
            });
        }
        Ok(replayed)
    }
}

fn parse_since(text: &str, now: UnixMillis) -> Option<UnixMillis> {
    let millis = match UnixMillis::parse_rfc3339(text.trim()) {
        Some(at) => at.0,
        None => now.0.saturating_sub(text.parse::<TimeSpan>().ok()?.0.as_millis().try_into().ok()?),
    };
    (millis <= now.0).then_some(UnixMillis(millis))
}

async fn list(events: &Events) -> Result<Vec<EventTargetInfo>, kv::KvError> {
    let mut known: BTreeMap<(AccountId, EventTarget), Option<PushTarget>> = BTreeMap::new();
    known.extend(
        events
            .queues(None)
            .await?
            .into_iter()
            .map(|it| ((it.tenant, EventTarget::Queue(it.name.to_string())), None)),
    );
    for target in events.targets(None).await? {
        known.insert((target.tenant, EventTarget::Push(target.name.clone())), Some(target));
    }
    let (mut unused, mut all) = (known.clone(), Vec::new());
    for EventRoute { target, status } in events.routes(None).await? {
        let key = (status.tenant, target);
        unused.remove(&key);
        all.push(EventTargetInfo::new(
            events,
            (key.0, &key.1),
            known.get(&key).map(Option::as_ref),
            Some(&status),
        ));
    }
    all.extend(unused.iter().map(|((tenant, name), it)| {
        EventTargetInfo::new(events, (*tenant, name), Some(it.as_ref()), None)
    }));
    all.sort_by(|a, b| (&a.tenant, &a.name).cmp(&(&b.tenant, &b.name)));
    Ok(all)
}

impl EventTargetInfo {
    /// `stored` is `None` for a missing target, and `Some(None)` for a queue.
    fn new(
        events: &Events,
        (tenant, target): (AccountId, &EventTarget),
        stored: Option<Option<&PushTarget>>,
        route: Option<&ConsumerStatus>,
    ) -> Self {
        Self {
            tenant: tenant.to_string(),
            name: target.name().to_owned(),
            kind: stored
                .map_or("missing", |it| it.map_or("queue", |it| it.kind.as_str()))
                .to_owned(),
            arn: target.arn(&events.region, tenant),
            address: stored.flatten().map(|it| it.address.clone()),
            is_operators: stored.flatten().is_some_and(|it| it.is_operators),
            bucket: route.map(|route| route.owner.clone()),
            backlog: route.map(FeedBacklog::of).unwrap_or_default(),
        }
    }
}

impl FeedBacklog {
    pub(crate) fn of(status: &ConsumerStatus) -> Self {
        let gap = status.state.gap;
        let failure = status.failure();
        Self {
            pending: status.pending,
            stalled: status.parked.stalled,
            lag_s: status.lag_s,
            dropped: gap.map_or(0, |gap| gap.entries),
            dropped_at_ms: gap.map(|gap| gap.at_ms.0),
            failing_since_ms: failure.as_ref().map(|failure| failure.since_ms.0),
            error: failure.map(|failure| failure.cause),
        }
    }

    /// `1 change waits`, or `2 changes wait`.
    pub(crate) fn waiting_in_words(&self) -> String {
        match self.pending {
            1 => "1 change waits".to_owned(),
            pending => format!("{pending} changes wait"),
        }
    }

    /// The cause of a failure that has lasted.
    pub(crate) fn lasting_error(&self, now: UnixMillis) -> Option<&str> {
        self.error
            .as_deref()
            .filter(|_| self.failing_since_ms.is_some_and(|since| now.0 >= since + FAILING_MS))
    }

    pub(crate) fn has_recent_gap(&self, now: UnixMillis) -> bool {
        self.dropped_at_ms.is_some_and(|at| now.0 < at + GAP_NOTED_MS)
    }
}

/// Keeps the first sentences, and points to `command` for the rest.
pub(crate) fn shorten(sentences: &mut Vec<String>, command: &str) {
    if sentences.len() > NAMED_MAX {
        let more = sentences.split_off(NAMED_MAX).len();
        sentences.push(format!("`undercroft {command} list` shows {more} more"));
    }
}

#[async_trait::async_trait]
impl HealthCheck for EventCheck {
    async fn findings(&self) -> Option<Findings> {
        let (all, now) = (list(&self.0).await.ok()?, self.0.feeds.runtime.clock.now());
        let mut found = Findings::default();
        for EventTargetInfo { name, tenant, bucket, backlog, is_operators, .. } in &all {
            let Some(bucket) = bucket else { continue };
            let (sentences, owner) = match is_operators {
                true => (&mut found.problems, String::new()),
                false => (&mut found.notes, format!(" of tenant {tenant}")),
            };
            if let Some(cause) = backlog.lasting_error(now) {
                let waiting = backlog.waiting_in_words();
                sentences.push(format!(
                    "the events of {bucket} do not reach {name}{owner}, and {waiting}: {cause}"
                ));
            }
            if backlog.has_recent_gap(now) {
                sentences.push(format!(
                    "{name}{owner} has lost the events of up to {} changes to {bucket}, because the backlog exceeded \
                     --feed-limit: its application must list the bucket",
                    backlog.dropped
                ));
            }
        }
        shorten(&mut found.problems, "event");
        shorten(&mut found.notes, "event");
        let backlogs = || all.iter().map(|it| &it.backlog);
        let failing =
            all.iter().filter(|it| it.is_operators && it.backlog.lasting_error(now).is_some());
        found.gauges = vec![
            ("undercroft_event_targets_failing", failing.count() as u64),
            ("undercroft_event_pending_changes", backlogs().map(|it| it.pending).sum()),
            (
                "undercroft_event_lag_seconds",
                backlogs().map(|it| it.lag_s).max().unwrap_or_default(),
            ),
            (
                "undercroft_event_gaps",
                backlogs().filter(|it| it.has_recent_gap(now)).count() as u64,
            ),
        ];
        Some(found)
    }
}
