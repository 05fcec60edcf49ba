//! The handle of the service, and the routes from buckets to targets.

use std::sync::Arc;

use bucket_rules::{EventTarget, NotificationRules, is_target_name};
use feed::{ConsumerStatus, FeedRecord, FeedStore};
use kv::control::{self, ControlKind};
use kv::{Batch, Cursor, Key, KeyRange, Kv, KvError};
use object_records::change::EVENT_CONSUMERS;
use outbound::OutboundClient;
use serde::de::DeserializeOwned;
use tenancy::site::{RecordOwner, admit_change};
use tenancy::{Gate, Keychain};
use types::{AccountId, UnixMillis};

use crate::error::EventError;
use crate::queues::QueueState;

/// The events of a cluster.
#[derive(Clone)]
pub struct Events {
    /// The buckets' feeds.
    pub feeds: FeedStore,
    /// The region in ARNs and events.
    pub region: Arc<str>,
    pub(crate) keychain: Keychain,
    pub(crate) for_operators: OutboundClient,
    pub(crate) for_tenants: OutboundClient,
    /// Decides whether the policy of a queue admits events. It reports to no audit log.
    pub(crate) gate: Gate,
    pub(crate) queue_state: Arc<QueueState>,
}

/// The deliveries of one bucket to one target.
#[derive(Clone, Debug)]
pub struct EventRoute {
    /// The target.
    pub target: EventTarget,
    /// The bucket and the backlog.
    pub status: ConsumerStatus,
}

/// The effect of a replay on one bucket.
#[derive(Clone, Debug)]
pub struct ReplayOutcome {
    /// The bucket's name.
    pub bucket: String,
    /// The changes that are read again. The rules choose among them.
    pub changes: u64,
    /// The time of the oldest change that the bucket's feed still has.
    pub oldest: Option<UnixMillis>,
}

impl Events {
    /// Targets are reached through the guard of `outbound`; those of tenants only in public networks.
    pub fn new(
        feeds: FeedStore,
        region: &str,
        keychain: Keychain,
        outbound: &OutboundClient,
    ) -> Self {
        Self {
            gate: Gate::new(feeds.kv.clone()).in_region(region),
            feeds,
            region: region.into(),
            keychain,
            for_operators: outbound.for_service(outbound.guard().clone()),
            for_tenants: outbound.for_service(outbound.guard().public_only()),
            queue_state: Arc::default(),
        }
    }

    /// The same, whose operators' targets may lack TLS or lie on loopback, as in MinIO.
    #[must_use]
    pub fn lenient_to_operators(self) -> Self {
        let guard = self.for_operators.guard().lenient();
        Self { for_operators: self.for_operators.for_service(guard), ..self }
    }

    /// Refuses rules whose targets are not those of `tenant`, or do not exist.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn check_targets(
        &self,
        tenant: AccountId,
        rules: &NotificationRules,
    ) -> Result<(), EventError> {
        let mut accounts = rules.rules.iter().filter_map(|rule| EventTarget::parse(&rule.arn)?.1);
        if accounts.any(|account| account != tenant.to_string()) {
            let remedy = format!("a bucket sends only to targets of its own tenant, {tenant}");
            return Err(EventError::invalid(remedy));
        }
        for target in rules.by_target().keys() {
            match target {
                EventTarget::Queue(name) => drop(self.queue(tenant, name).await?),
                EventTarget::Push(name) => drop(self.target(tenant, name).await?),
            }
        }
        Ok(())
    }

    /// The routes of one tenant's buckets, or of all.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn routes(&self, tenant: Option<AccountId>) -> Result<Vec<EventRoute>, KvError> {
        self.routes_where(|feed| tenant.is_none_or(|it| it == feed.tenant)).await
    }

    /// The routes of one bucket, without those of a deleted bucket that had its name.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn routes_of_bucket(
        &self,
        tenant: AccountId,
        bucket: &str,
    ) -> Result<Vec<EventRoute>, KvError> {
        self.routes_where(|feed| feed.tenant == tenant && feed.name == bucket && !feed.is_closed)
            .await
    }

    async fn routes_where(
        &self,
        is_wanted: impl Fn(&FeedRecord) -> bool,
    ) -> Result<Vec<EventRoute>, KvError> {
        let all = self.feeds.consumers(EVENT_CONSUMERS, is_wanted);
        let route =
            |status: ConsumerStatus| Some(EventRoute { target: target_of(&status.name)?, status });
        Ok(all.await?.into_iter().filter_map(route).collect())
    }

    /// Sends the kept events from `since` on again on a route.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn replay(
        &self,
        route: &EventRoute,
        since: UnixMillis,
    ) -> Result<ReplayOutcome, KvError> {
        let ConsumerStatus { feed, name, owner, .. } = &route.status;
        let (changes, oldest) = self.feeds.replay(*feed, EVENT_CONSUMERS, name, since).await?;
        Ok(ReplayOutcome { bucket: owner.clone(), changes, oldest })
    }

    /// Commits a change to a target or to the definition of a queue, which follow to a standby. `false` after a conflict.
    pub(crate) async fn commit_definition(
        &self,
        tenant: AccountId,
        mut batch: Batch,
    ) -> Result<bool, KvError> {
        admit_change(&*self.feeds.kv, &mut batch, RecordOwner::Tenant(tenant)).await?;
        self.feeds.commit(batch).await
    }

    pub(crate) async fn require_format_3(&self) -> Result<(), EventError> {
        let is_3 = tenancy::formats::is_format_3(&*self.feeds.kv).await?;
        if is_3 { Ok(()) } else { Err(EventError::NotFinalized) }
    }

    /// The records of `kind` of one tenant, or of all.
    pub(crate) async fn read_all<T: DeserializeOwned>(
        &self,
        kind: ControlKind,
        tenant: Option<AccountId>,
    ) -> Result<Vec<T>, KvError> {
        read_all(&*self.feeds.kv, kind, tenant).await
    }
}

/// The records of `kind` of one tenant, or of all.
pub(crate) async fn read_all<T: DeserializeOwned>(
    kv: &dyn Kv,
    kind: ControlKind,
    tenant: Option<AccountId>,
) -> Result<Vec<T>, KvError> {
    let prefix = tenant.map_or_else(|| kind.prefix(&[]), |tenant| kind.prefix(&[&tenant]))?;
    let mut cursor = Cursor::live(kv, KeyRange::prefix(&prefix));
    let mut all = Vec::new();
    while let Some(entry) = cursor.next().await? {
        all.push(control::decode(&entry.key, &entry.value)?);
    }
    Ok(all)
}

/// The target of a consumer of the feed.
pub(crate) fn target_of(consumer: &str) -> Option<EventTarget> {
    match consumer.split_once('.')? {
        ("queue", name) => Some(EventTarget::Queue(name.to_owned())),
        ("push", name) => Some(EventTarget::Push(name.to_owned())),
        _ => None,
    }
}

/// The key of a tenant's queue or target.
pub(crate) fn record_key(
    kind: ControlKind,
    tenant: AccountId,
    name: &str,
) -> Result<Key, EventError> {
    if !is_target_name(name) {
        return Err(EventError::invalid("a name has 1 to 80 letters, digits, -, _ and ."));
    }
    Ok(kind.key(&[&tenant, &name]).map_err(KvError::from)?)
}
