//! The keys of tenants' data, as this process has them: `/tenants/ACCOUNT/keys`, JSON, one record for each tenant whose data is sealed.
//!
//! All keys in a record are wrapped by one of the cluster's [`Keyring`], which is never among the records (`keyring.rs`). A record stays when its
//! tenant goes: an account's number may come back, and other processes may still know the keys. How keys are replaced is in `rotation.rs`.

mod keyring;
mod rotation;
mod seen;
mod theft;

use std::collections::HashMap;
use std::sync::Arc;

use keys::{Generation, KeyId, Keyring, Part, TenantKeys};
use kv::control::{self, FORMAT_VERSION};
use kv::lease::BatchIds;
use kv::{Batch, Guard, Key, Kv, KvError, Versioned, commit_known};
use parking_lot::{Mutex, RwLock};
use runtime::Runtime;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use types::{AccountId, Revision, hex};

pub use keyring::{RotationError, Sealer, Stage};
pub use rotation::Rotation;
pub use seen::SeenKeys;
pub use theft::{KeyGeneration, RotationKind};

/// `/tenants/ACCOUNT/keys`; what is wrapped is in hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    v: u32,
    /// What partition keys are found by.
    index: String,
    /// The newest one is the last.
    generations: Vec<GenerationRecord>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct GenerationRecord {
    number: u32,
    /// The cluster's part, by its name.
    cluster: KeyId,
    /// The tenant's part on the cluster.
    tenant: String,
    /// The tenant's part on the control plane.
    control: String,
}

impl GenerationRecord {
    /// One with new parts of the tenant, and the cluster's part that is in use.
    fn new(number: u32, sealer: &Sealer) -> Self {
        let wrapped =
            |under| hex::encode(&Part::random(&*sealer.entropy).wrap(under, &*sealer.entropy));
        Self {
            number,
            cluster: sealer.cluster.id(),
            tenant: wrapped(&sealer.cluster),
            control: wrapped(&sealer.control),
        }
    }
}

/// The keys of a tenant, as they are recorded.
pub struct Recorded {
    /// All that something may be sealed under.
    pub keys: Arc<TenantKeys>,
    /// The newest one of them.
    pub newest: Generation,
    /// That they are still recorded so.
    pub guard: Guard,
}

/// See the module. A clone is another handle of the same.
#[derive(Clone)]
pub struct Keychain {
    inner: Arc<Inner>,
}

struct Inner {
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    writer: BatchIds,
    keyring: watch::Sender<Option<Arc<Keyring>>>,
    tenants: Mutex<HashMap<AccountId, (Revision, Arc<TenantKeys>)>>,
    retired: RwLock<keyring::RetiredKeys>,
}

impl Keychain {
    /// Over these records; `writer` names the batches. It has no keyring yet.
    pub fn new(kv: Arc<dyn Kv>, runtime: Runtime, writer: BatchIds) -> Self {
        let (keyring, tenants) = (watch::Sender::new(None), Mutex::default());
        let retired = RwLock::default();
        Self { inner: Arc::new(Inner { kv, runtime, writer, keyring, tenants, retired }) }
    }

    /// The keys of a tenant, this generation among them. `None` while they cannot be opened here.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn of(
        &self,
        tenant: AccountId,
        generation: Generation,
    ) -> Result<Option<Arc<TenantKeys>>, KvError> {
        let known = self.inner.tenants.lock().get(&tenant).map(|(_, keys)| keys.clone());
        let known = match known.filter(|keys| keys.has(generation)) {
            Some(keys) => Some(keys),
            // They were replaced since.
            None => self.recorded(tenant).await?.map(|recorded| recorded.keys),
        };
        Ok(known.filter(|keys| keys.has(generation)))
    }

    /// The keys of a tenant as they are recorded now, made if it has none. `None` while they cannot be opened here.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn recorded(&self, tenant: AccountId) -> Result<Option<Recorded>, KvError> {
        let key = record_key(tenant)?;
        let Some(found) = self.find_or_make(&key).await? else { return Ok(None) };
        let record: Record = control::decode(&key, &found.value)?;
        let Some(newest) = record.generations.last() else { return Ok(None) };
        let newest = Generation(newest.number);
        let known = self.inner.tenants.lock().get(&tenant).cloned();
        let known = known.filter(|(revision, _)| *revision == found.revision);
        let keys = match known {
            Some((_, keys)) => keys,
            None => {
                let keyring = self.keyring();
                let opened = keyring.and_then(|keyring| open(tenant, &record, &keyring));
                let Some(opened) = opened.map(Arc::new) else { return Ok(None) };
                let known = (found.revision, opened.clone());
                self.inner.tenants.lock().insert(tenant, known);
                opened
            }
        };
        Ok(Some(Recorded { keys, newest, guard: Guard::Revision(key, found.revision) }))
    }

    async fn find_or_make(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        let Inner { kv, runtime, writer, .. } = &*self.inner;
        kv::transact(runtime, || async {
            if let Some(found) = kv.get(key).await? {
                return Ok(Some(Some(found)));
            }
            let Some(sealer) = self.sealer().await? else { return Ok(Some(None)) };
            let index = Part::random(&*sealer.entropy).wrap(&sealer.cluster, &*sealer.entropy);
            let (index, generations) =
                (hex::encode(&index), vec![GenerationRecord::new(1, &sealer)]);
            let value = control::encode(&Record { v: FORMAT_VERSION, index, generations })?;
            let mut batch = Batch::default();
            batch.guard(sealer.guard());
            batch.unchanged(key.clone(), None).put(key.clone(), value.clone());
            let committed = commit_known(&**kv, writer(), batch).await?;
            Ok(committed.map(|revision| Some(Versioned { value: value.into(), revision })))
        })
        .await
    }
}

/// What the keyring opens of a record; `None` when it lacks a key.
fn open(tenant: AccountId, record: &Record, keyring: &Keyring) -> Option<TenantKeys> {
    let unwrap = |text: &str| keyring.unwrap(&hex::decode(text)?).ok();
    let mut keys = TenantKeys::new(tenant, &unwrap(&record.index)?);
    for generation in &record.generations {
        let cluster = keyring.find(generation.cluster)?;
        let (tenant, control) = (unwrap(&generation.tenant)?, unwrap(&generation.control)?);
        keys.add(Generation(generation.number), [cluster, &tenant, &control]);
    }
    Some(keys)
}

fn record_key(tenant: AccountId) -> Result<Key, KvError> {
    Ok(kv::control::TENANT_KEYS.key(&[&tenant])?)
}

#[cfg(test)]
mod tests {
    use kv::memory::Memory;
    use types::{BatchId, SessionId, UnixMillis};

    use super::*;

    /// Those of two processes of one cluster.
    pub(super) async fn keychains() -> [Keychain; 2] {
        let (kv, runtime) = (Memory::new(), Runtime::real());
        let mut made = Vec::new();
        for session in [1, 2].map(SessionId::new) {
            kv.open_session(session, "test", UnixMillis(0)).await.expect("it opens");
            let sequence = std::sync::atomic::AtomicU64::new(1);
            let next = move || sequence.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            let writer: BatchIds = Arc::new(move || BatchId { session, sequence: next() });
            made.push(Keychain::new(kv.clone(), runtime.clone(), writer));
        }
        made.try_into().unwrap_or_else(|_| panic!("there are two"))
    }

    #[tokio::test]
    async fn all_processes_of_a_cluster_have_the_same_keys() {
        let [one, other] = keychains().await;
        let (tenant, first) = (AccountId::new(42).expect("an account"), Generation(1));
        let entropy = &*one.inner.runtime.entropy;
        let keyring = Keyring::random(entropy);
        assert!(!one.has_keyring().await.expect("answers"));
        assert!(one.of(tenant, first).await.expect("answers").is_none());
        assert!(one.adopt(keyring.clone()).await.expect("answers"));
        assert!(other.has_keyring().await.expect("answers"));
        assert!(!other.adopt(Keyring::random(entropy)).await.expect("answers"), "another one");
        assert!(other.keyring().is_none());
        assert!(other.adopt(keyring).await.expect("answers"));
        let (ours, theirs) = tokio::join!(one.of(tenant, first), other.of(tenant, first));
        let [ours, theirs] = [ours, theirs].map(|keys| keys.expect("answers").expect("there"));
        let sealed = ours.seal(first, entropy, b"here", b"text").expect("sealed");
        assert_eq!(theirs.open(b"here", &sealed).as_deref(), Ok(&b"text"[..]));
        assert_eq!(ours.partition(1, b"key"), theirs.partition(1, b"key"));
    }
}
