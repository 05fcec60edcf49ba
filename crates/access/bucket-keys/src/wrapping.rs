//! Wraps and unwraps data keys, and creates and opens the bucket keys for that.
//!
//! A wrapped data key is `keys::Part::seal` of the data key under the bucket key, with the bucket's id as its place.

use std::sync::Arc;
use std::time::Duration;

use keys::{KeyId, Keyring, Part, sealing_key};
use kv::control::{self, BUCKET, FORMAT_VERSION};
use kv::lease::BatchIds;
use kv::{Batch, Cursor, Guard, Kv, KvError, commit_known};
use runtime::{Runtime, SimEntropy};
use tenancy::{BucketRef, KeyGeneration, Keychain, directory};
use types::{AccountId, BucketId, Revision};
use zeroize::Zeroizing;

use crate::cache::{LoadingCache, UNLIMITED};
use crate::record::{self, KeyEntry, KeysRecord, WrappedKey, record_key};
use crate::{KeyError, KeyName, KeyService, ServiceError};

/// The length of a wrapped data key.
pub const WRAPPED_BYTES: usize = 77;

/// A key from the key service is cached this long, so revoking access there takes effect within this time.
pub(crate) const SERVICE_KEY_LIFE: Duration = Duration::from_secs(5 * 60);
/// The deadline of one call to the key service.
pub(crate) const SERVICE_DEADLINE: Duration = Duration::from_secs(5);

/// The key that seals one object or upload.
pub type DataKey = Zeroizing<[u8; 32]>;

/// A data key from a record.
pub struct UnwrappedKey {
    /// The key.
    pub key: DataKey,
    /// The generation of the bucket key that wrapped it.
    pub generation: KeyGeneration,
}

/// Selects one of a bucket's keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyChoice<'a> {
    /// The key of SSE-S3.
    Managed,
    /// The key for a named key of the bucket's owner, by the id that the client sent.
    Named(&'a str),
}

/// The keys that wrap bucket keys.
#[derive(Clone, Default)]
pub struct KeySources {
    /// A keyring to start with. A server has none here: it passes its file to [`BucketKeys::keychain`] once that is durable.
    pub keyring: Option<Keyring>,
    /// An outside service.
    pub service: Option<Arc<dyn KeyService>>,
}

impl KeySources {
    /// A keyring that follows from `seed` and is therefore no secret, for tests and simulations.
    pub fn seeded(seed: u64) -> Self {
        Self { keyring: Some(Keyring::random(&SimEntropy::new(seed))), service: None }
    }
}

/// The keys of all buckets, as one process uses them. Clones share the caches.
#[derive(Clone)]
pub struct BucketKeys {
    pub(crate) inner: Arc<SharedState>,
    /// See [`Self::for_upkeep`].
    ignores_switches: bool,
}

pub(crate) struct SharedState {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) runtime: Runtime,
    pub(crate) writer: BatchIds,
    pub(crate) enabled: LoadingCache<(AccountId, KeyName), bool>,
    keychain: Keychain,
    service: Option<Arc<dyn KeyService>>,
    ids: LoadingCache<KeySlot, KeyId>,
    opened: LoadingCache<(BucketId, KeyId), Arc<OpenKey>>,
}

/// A bucket has at most one key in each slot.
#[derive(Clone, PartialEq, Eq, Hash)]
struct KeySlot {
    bucket: BucketId,
    name: Option<KeyName>,
    generation: KeyGeneration,
}

struct OpenKey {
    secret: Part,
    owner: AccountId,
    name: Option<KeyName>,
    generation: KeyGeneration,
}

impl BucketKeys {
    /// Starts on the records in `kv`; `writer` names the batches.
    ///
    /// # Errors
    /// When `sources` has a keyring and the store fails.
    #[runtime::boxed]
    pub async fn open(
        kv: Arc<dyn Kv>,
        runtime: Runtime,
        writer: BatchIds,
        sources: KeySources,
    ) -> Result<Self, KvError> {
        let keychain = Keychain::new(kv.clone(), runtime.clone(), writer.clone());
        if let Some(keyring) = sources.keyring {
            keychain.adopt(keyring).await?;
        }
        let state = SharedState {
            enabled: LoadingCache::new(runtime.clock.clone()),
            ids: LoadingCache::new(runtime.clock.clone()),
            opened: LoadingCache::new(runtime.clock.clone()),
            service: sources.service,
            kv,
            runtime,
            writer,
            keychain,
        };
        Ok(Self { inner: Arc::new(state), ignores_switches: false })
    }

    /// The same keys for work that only moves an object under its own named key, as to a standby. Disabling a key keeps
    /// clients from the object, and must not endanger it.
    #[must_use]
    pub fn for_upkeep(&self) -> Self {
        Self { ignores_switches: true, ..self.clone() }
    }

    /// The holder of this process's keyring.
    pub fn keychain(&self) -> &Keychain {
        &self.inner.keychain
    }

    /// Whether the key service wraps new bucket keys, rather than the keyring.
    pub fn uses_service(&self) -> bool {
        self.wrapping_service().is_some()
    }

    /// Whether any bucket has a key.
    ///
    /// # Errors
    /// When the store fails.
    #[runtime::boxed]
    pub async fn has_keys(&self) -> Result<bool, KvError> {
        let mut cursor = Cursor::live(&*self.inner.kv, record::all_records()?).page_entries(1);
        Ok(cursor.next().await?.is_some())
    }

    /// Wraps a new data key for an object of `bucket`. The first use of a bucket key commits its record.
    ///
    /// # Errors
    /// [`KeyError`].
    #[runtime::boxed]
    pub async fn wrap<'a>(
        &'a self,
        bucket: &BucketRef,
        choice: KeyChoice<'a>,
        data_key: &[u8; 32],
    ) -> Result<Vec<u8>, KeyError> {
        self.wrap_in(self.inner.keychain.key_generation(), bucket, choice, data_key).await
    }

    /// As [`Self::wrap`], for the data key of an [`UnwrappedKey`] with this `generation`. Under a newer bucket key, a data key that a
    /// thief knows would look safe, and its object would never be rewritten.
    ///
    /// # Errors
    /// [`KeyError`].
    #[runtime::boxed]
    pub async fn wrap_in<'a>(
        &'a self,
        generation: KeyGeneration,
        bucket: &BucketRef,
        choice: KeyChoice<'a>,
        data_key: &[u8; 32],
    ) -> Result<Vec<u8>, KeyError> {
        let name = match choice {
            KeyChoice::Managed => None,
            KeyChoice::Named(key_id) => Some(KeyName::resolve(bucket.owner, key_id)?),
        };
        if let Some(name) = name.as_ref().filter(|_| !self.ignores_switches) {
            self.require_enabled(bucket.owner, name).await?;
        }
        let slot = KeySlot { bucket: bucket.id, name, generation };
        let load = || async { Ok((self.find_or_create(bucket, &slot).await?, UNLIMITED)) };
        let id = self.inner.ids.get_or_load(&slot, load).await?;
        let key = self.bucket_key(bucket.id, id).await?;
        Ok(key.secret.seal(&*self.inner.runtime.entropy, &bucket.id.to_bytes(), data_key))
    }

    /// Unwraps a data key that [`Self::wrap`] wrapped for `bucket`.
    ///
    /// # Errors
    /// [`KeyError`].
    #[runtime::boxed]
    pub async fn unwrap(&self, bucket: BucketId, wrapped: &[u8]) -> Result<UnwrappedKey, KeyError> {
        let id = sealing_key(wrapped).map_err(|_| KeyError::Damaged)?;
        let key = self.bucket_key(bucket, id).await?;
        if let Some(name) = key.name.as_ref().filter(|_| !self.ignores_switches) {
            self.require_enabled(key.owner, name).await?;
        }
        let opened = key.secret.open(&bucket.to_bytes(), wrapped).map_err(|_| KeyError::Damaged)?;
        let data_key = opened.as_slice().try_into().map_err(|_| KeyError::Damaged)?;
        Ok(UnwrappedKey { key: Zeroizing::new(data_key), generation: key.generation })
    }

    /// The generation that [`Self::unwrap`] would report, if the bucket key is in the cache. It never waits.
    pub fn cached_generation(&self, bucket: BucketId, wrapped: &[u8]) -> Option<KeyGeneration> {
        let id = sealing_key(wrapped).ok()?;
        self.inner.opened.get(&(bucket, id)).map(|key| key.generation)
    }

    async fn bucket_key(&self, bucket: BucketId, id: KeyId) -> Result<Arc<OpenKey>, KeyError> {
        let load = || async {
            let (record, _) = self.read_record(bucket).await?.ok_or(KeyError::Damaged)?;
            let entry = record.keys.iter().find(|entry| entry.id == id).ok_or(KeyError::Damaged)?;
            let secret = self.open_key(bucket, id, &entry.wrapped).await?;
            let name = entry.name.clone();
            let key = OpenKey { secret, owner: record.owner, name, generation: entry.generation };
            Ok((Arc::new(key), cache_life(&entry.wrapped)))
        };
        self.inner.opened.get_or_load(&(bucket, id), load).await
    }

    async fn find_or_create(&self, bucket: &BucketRef, slot: &KeySlot) -> Result<KeyId, KeyError> {
        let KeySlot { ref name, generation, .. } = *slot;
        let SharedState { kv, runtime, writer, opened, .. } = &*self.inner;
        let owner = bucket.owner;
        kv::transact(runtime, || async {
            let (record, revision) = self.read_record(bucket.id).await?.unzip();
            let mut keys = record.map(|record| record.keys).unwrap_or_default();
            let is_in_slot =
                |entry: &&KeyEntry| entry.name == *name && entry.generation == generation;
            if let Some(entry) = keys.iter().find(is_in_slot) {
                return Ok(Some(entry.id));
            }
            record::require_room(&keys, name.as_ref())?;
            let (secret, mut batch) = (Part::random(&*runtime.entropy), Batch::default());
            batch.guard(self.bucket_exists(bucket).await?);
            let (wrapped, guard) = self.wrap_key(bucket.id, &secret).await?;
            batch.guards.extend(guard);
            let (id, life) = (secret.id(), cache_life(&wrapped));
            keys.push(KeyEntry { id, name: name.clone(), generation, wrapped });
            let record = KeysRecord { v: FORMAT_VERSION, bucket: bucket.id, owner, keys };
            control::put(&mut batch, record_key(bucket.id)?, revision, &record)?;
            if commit_known(&**kv, writer(), batch).await?.is_none() {
                return Ok(None);
            }
            let key = OpenKey { secret, owner, name: name.clone(), generation };
            opened.insert((bucket.id, id), Arc::new(key), life);
            Ok(Some(id))
        })
        .await
    }

    /// The guard that keeps a deleted bucket from getting a record.
    async fn bucket_exists(&self, bucket: &BucketRef) -> Result<Guard, KeyError> {
        let found = directory::find(&*self.inner.kv, &bucket.name).await?;
        let found = found.filter(|(entry, _)| entry.id == bucket.id);
        let (_, revision) = found.ok_or(KeyError::NoSuchBucket)?;
        Ok(Guard::Revision(BUCKET.key(&[&bucket.name])?, revision))
    }

    pub(crate) async fn read_record(
        &self,
        bucket: BucketId,
    ) -> Result<Option<(KeysRecord, Revision)>, KeyError> {
        Ok(control::read(&*self.inner.kv, &record_key(bucket)?).await?)
    }

    /// Wraps a bucket key as the settings demand. The batch that stores it must carry the guard.
    pub(crate) async fn wrap_key(
        &self,
        bucket: BucketId,
        key: &Part,
    ) -> Result<(WrappedKey, Option<Guard>), KeyError> {
        let plaintext = record::plaintext(bucket, key);
        let Some(service) = self.wrapping_service() else {
            let sealer = self.inner.keychain.sealer().await?.ok_or(KeyError::NoKeyring)?;
            let sealed = sealer.seal(&record_key(bucket)?, &plaintext);
            return Ok((WrappedKey::Keyring(sealed), Some(sealer.guard())));
        };
        let wrapped = self.call(service.encrypt(&plaintext)).await?;
        // A token that may only encrypt would otherwise store objects that cannot be read.
        if self.call(service.decrypt(&wrapped)).await? != plaintext {
            return Err(KeyError::Service("it decrypts a new key to other bytes".to_owned()));
        }
        Ok((WrappedKey::Service(wrapped), None))
    }

    pub(crate) async fn open_key(
        &self,
        bucket: BucketId,
        id: KeyId,
        wrapped: &WrappedKey,
    ) -> Result<Part, KeyError> {
        match (wrapped, &self.inner.service) {
            (WrappedKey::Keyring(sealed), _) => {
                let keyring = self.inner.keychain.keyring().ok_or(KeyError::NoKeyring)?;
                record::open(&keyring, bucket, id, sealed)
            }
            (WrappedKey::Service(wrapped), Some(service)) => {
                record::key_from(bucket, id, &self.call(service.decrypt(wrapped)).await?)
            }
            (WrappedKey::Service(_), None) => {
                Err(KeyError::Service("this server was started without `vault-address`".to_owned()))
            }
        }
    }

    fn wrapping_service(&self) -> Option<&dyn KeyService> {
        self.inner.service.as_deref().filter(|service| service.wraps_new_keys())
    }

    async fn call<T>(
        &self,
        request: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, KeyError> {
        let reason =
            match runtime::timeout(&*self.inner.runtime.clock, SERVICE_DEADLINE, request).await {
                Some(Ok(reply)) => return Ok(reply),
                Some(Err(ServiceError(reason))) => reason,
                None => format!("it did not answer within {} s", SERVICE_DEADLINE.as_secs()),
            };
        tracing::warn!("a request to the key service failed: {reason}");
        Err(KeyError::Service(reason))
    }
}

fn cache_life(wrapped: &WrappedKey) -> Duration {
    match wrapped {
        WrappedKey::Keyring(_) => UNLIMITED,
        WrappedKey::Service(_) => SERVICE_KEY_LIFE,
    }
}
