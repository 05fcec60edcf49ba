//! Parsed tenants and resource policies. Each entry holds for one revision of a record that the request has just read.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kv::{Key, KvError, Versioned, control};
use parking_lot::RwLock;
use serde::Deserialize;
use types::{AccessKeyId, AccountId, BucketId, BucketName, Revision, TableId};

use super::grants::Grants;
use crate::account::{Account, TenantSettings};
use crate::identity::{PolicyRef, StoredPolicy};
use crate::policy::{KeyValues, NamedPolicy, Policy, PolicyKind};
use crate::sharing::{BucketAccess, TablePolicy};
use crate::site::NotPrimary;

/// A map is emptied when the policy texts behind its entries exceed this.
const CACHED_MAX_BYTES: usize = 4 << 20;
/// The weight of an entry without any text.
const ENTRY_BYTES: usize = 256;

/// A map that forgets everything when it is full.
pub(super) struct BoundedMap<K, V>(RwLock<(HashMap<K, V>, usize)>);

impl<K, V> Default for BoundedMap<K, V> {
    fn default() -> Self {
        Self(RwLock::new((HashMap::new(), 0)))
    }
}

impl<K: Eq + Hash, V: Clone> BoundedMap<K, V> {
    pub(super) fn get(&self, key: &K) -> Option<V> {
        self.0.read().0.get(key).cloned()
    }

    /// `text_bytes` is the length of the texts that `value` was parsed from.
    pub(super) fn insert(&self, key: K, value: V, text_bytes: usize) {
        let (entries, bytes) = &mut *self.0.write();
        if *bytes > CACHED_MAX_BYTES {
            entries.clear();
            *bytes = 0;
        }
        *bytes += ENTRY_BYTES + text_bytes;
        entries.insert(key, value);
    }
}

/// A tenant at one identity revision.
#[derive(Default)]
pub(super) struct TenantState {
    /// `None` when the tenant has no record.
    pub(super) revision: Option<Revision>,
    pub(super) settings: TenantSettings,
    pub(super) limit: Option<NamedPolicy>,
    pub(super) read_only: Option<NotPrimary>,
    /// [`GateCache::tenant_loads`] after this load.
    pub(super) load_number: u64,
}

/// The policy of a resource, and the other access settings of a bucket.
pub(super) struct ResourceRules {
    pub(super) policy: Option<NamedPolicy>,
    pub(super) is_public: bool,
    /// Without its policy's text. The default for other resources.
    pub(super) bucket: BucketAccess,
    /// The table that the policy was set on.
    pub(super) table: Option<TableId>,
    /// `aws:ResourceTag` for each tag of a queue.
    pub(super) tag_keys: KeyValues,
}

/// The fields of a queue's record that matter here; `events` owns the record.
#[derive(Deserialize)]
struct QueueRecord {
    settings: QueueAccess,
}

#[derive(Deserialize)]
struct QueueAccess {
    policy: Option<StoredPolicy>,
    #[serde(default)]
    tags: BTreeMap<String, String>,
}

impl ResourceRules {
    fn new(name: &str, policy: Option<Policy>, bucket: BucketAccess) -> Self {
        let is_public = policy.as_ref().is_some_and(Policy::is_public);
        let policy =
            policy.map(|policy| NamedPolicy { name: name.to_owned(), policy: Arc::new(policy) });
        Self { policy, is_public, bucket, table: None, tag_keys: KeyValues::new() }
    }

    pub(super) fn of_trust(trust: &StoredPolicy) -> Self {
        Self::new("the trust policy", Some(trust.compile(PolicyKind::Trust)), Default::default())
    }

    /// A record that is missing or damaged denies everything; the owner's root can replace it.
    pub(super) fn of_bucket(name: &BucketName, stored: Option<&[u8]>) -> Self {
        const NAME: &str = "the bucket policy";
        let Some(mut access) = stored.and_then(control::parse::<BucketAccess>) else {
            tracing::error!(bucket = %name, "the bucket's access settings cannot be read, and deny everything");
            return Self::new(NAME, Some(Policy::deny_all()), BucketAccess::default());
        };
        let policy = access.policy.take().map(|stored| stored.compile(PolicyKind::Bucket(name)));
        Self::new(NAME, policy, access)
    }

    fn of_table(stored: &[u8]) -> Self {
        let record = control::parse::<TablePolicy>(stored);
        let table = record.as_ref().map(|record| record.table);
        let policy =
            record.map_or_else(Policy::deny_all, |it| it.policy.compile(PolicyKind::Table));
        Self { table, ..Self::new("the table's policy", Some(policy), BucketAccess::default()) }
    }

    fn of_queue(stored: &[u8]) -> Self {
        const NAME: &str = "the queue's policy";
        let Some(QueueRecord { settings }) = control::parse(stored) else {
            return Self::new(NAME, Some(Policy::deny_all()), BucketAccess::default());
        };
        let policy = settings.policy.map(|stored| stored.compile(PolicyKind::Queue));
        let mut rules = Self::new(NAME, policy, BucketAccess::default());
        for (key, value) in settings.tags {
            rules.tag_keys.push(&format!("aws:ResourceTag/{key}"), value);
        }
        rules
    }
}

/// The caches of one process.
#[derive(Default)]
pub(super) struct GateCache {
    pub(super) tenants: BoundedMap<AccountId, Arc<TenantState>>,
    /// Counts the insertions into `tenants`.
    pub(super) tenant_loads: AtomicU64,
    /// With the identity revision that they were read at.
    pub(super) grants: BoundedMap<AccessKeyId, (Revision, Arc<Grants>)>,
    /// By the revision of the policy's own record, so all holders share one parsed copy.
    pub(super) managed: BoundedMap<PolicyRef, (Option<Revision>, NamedPolicy)>,
    /// By the revision of the directory entry.
    pub(super) buckets: BoundedMap<BucketId, (Revision, Arc<ResourceRules>)>,
    /// Of tables and queues, by the record that has the policy.
    by_record: BoundedMap<Key, (Revision, Arc<ResourceRules>)>,
}

impl GateCache {
    /// The state of the tenant whose record at `key` was just read.
    pub(super) fn tenant(
        &self,
        id: AccountId,
        key: &Key,
        found: Option<Versioned>,
    ) -> Result<Arc<TenantState>, KvError> {
        let Some(found) = found else { return Ok(Arc::default()) };
        let revision = Some(found.revision);
        if let Some(known) = self.tenants.get(&id).filter(|known| known.revision == revision) {
            return Ok(known);
        }
        let Account { mut settings, read_only, .. } = control::decode(key, &found.value)?;
        let limit = settings.limit.take();
        let limit = limit.map(|text| super::grants::compile("the operator's limit".into(), &text));
        let load_number = self.tenant_loads.fetch_add(1, Ordering::SeqCst) + 1;
        let state = Arc::new(TenantState { revision, settings, limit, read_only, load_number });
        self.tenants.insert(id, state.clone(), found.value.len());
        Ok(state)
    }

    /// The rules of the table whose policy at `key` was just read.
    pub(super) fn table(&self, key: Key, found: &Versioned) -> Arc<ResourceRules> {
        self.rules(key, found, ResourceRules::of_table)
    }

    /// The rules of the queue whose record at `key` was just read.
    pub(super) fn queue(&self, key: Key, found: &Versioned) -> Arc<ResourceRules> {
        self.rules(key, found, ResourceRules::of_queue)
    }

    fn rules(
        &self,
        key: Key,
        found: &Versioned,
        parse: fn(&[u8]) -> ResourceRules,
    ) -> Arc<ResourceRules> {
        if let Some((_, rules)) = self.by_record.get(&key).filter(|(at, _)| *at == found.revision) {
            return rules;
        }
        let rules = Arc::new(parse(&found.value));
        self.by_record.insert(key, (found.revision, rules.clone()), found.value.len());
        rules
    }
}
