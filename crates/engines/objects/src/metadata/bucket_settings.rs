//! Reads and changes the flags and the setting records of a bucket. Each change rewrites the bucket's record, which all writes guard.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kv::{ReadFloor, Versioned};
use object_records::bucket::{self, Bucket, BucketFlags};
use object_records::setting::{self, BucketSetting};
use object_records::{Home, Record};
use parking_lot::Mutex;
use types::{AccountId, BucketId, Revision};

use crate::engine::Engine;
use crate::error::{Failure, SnapshotError};
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;

/// The memory of one [`SettingCache`].
const CACHED_MAX_BYTES: usize = 8 << 20;
/// A full store takes lifecycle rules up to this size, so that tenants' rules cannot use up its reserve.
const RULES_IN_FULL_STORE_MAX_BYTES: usize = 16 << 10;

/// A bucket at one revision.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BucketState {
    pub(crate) home: Home,
    pub(crate) revision: Revision,
    pub(crate) owner: AccountId,
    pub(crate) flags: BucketFlags,
}

impl BucketState {
    /// From a look-up of the bucket's record. A fork serves nothing before it has all its objects.
    pub(crate) fn from_look_up(home: Home, found: Option<Versioned>) -> Result<Self, Failure> {
        let bucket = Self::even_if_filling(home, found)?;
        if bucket.flags.is_failed_fork {
            return Err(SnapshotError::ForkFailed.into());
        }
        if bucket.flags.is_filling { Err(SnapshotError::Filling.into()) } else { Ok(bucket) }
    }

    pub(crate) fn even_if_filling(home: Home, found: Option<Versioned>) -> Result<Self, Failure> {
        let found = found.ok_or(Failure::NoSuchBucket)?;
        let Bucket { owner, flags, .. } = Bucket::decode(&found.value)?;
        Ok(Self { home, revision: found.revision, owner, flags })
    }

    /// Refuses at a site that takes no writes. The batch must guard this revision.
    pub(crate) fn require_writable(&self) -> Result<(), Failure> {
        require_writable(&self.flags)
    }

    pub(crate) fn is_replicated(&self) -> bool {
        self.flags.settings.contains(BucketSetting::Replication)
    }

    /// Whether a target or a standby may have copies of its versions.
    pub(crate) fn has_second_copy(&self) -> bool {
        self.is_replicated() || self.flags.site.mark == object_records::site::SiteMark::Leading
    }
}

/// See [`BucketState::require_writable`].
pub(crate) fn require_writable(flags: &BucketFlags) -> Result<(), Failure> {
    if flags.site.mark.is_fenced() { Err(Failure::ReadOnlySite) } else { Ok(()) }
}

/// The value of a setting's record.
pub(crate) trait SettingRecord: Record {
    /// The setting that it holds.
    const SETTING: BucketSetting;

    /// An estimate of the memory that it takes in a [`SettingCache`].
    fn cached_bytes(&self) -> usize {
        1024
    }

    /// Adds to the batch that stores or removes the setting.
    fn on_change(_ledger: &mut Ledger, _home: Home, _exists: bool) {}
}

/// Decoded settings of one type. An entry holds for one revision of its bucket, so it is never stale.
pub(crate) struct SettingCache<T> {
    entries: Mutex<HashMap<BucketId, (Revision, Arc<T>)>>,
    /// The bytes that were inserted since the cache was last emptied.
    inserted_bytes: AtomicUsize,
}

impl<T> Default for SettingCache<T> {
    fn default() -> Self {
        Self { entries: Mutex::default(), inserted_bytes: AtomicUsize::new(0) }
    }
}

impl<T: SettingRecord> SettingCache<T> {
    /// The value that this process read last. It may be stale.
    pub(crate) fn last(&self, bucket: BucketId) -> Option<Arc<T>> {
        self.entries.lock().get(&bucket).map(|(_, value)| value.clone())
    }

    /// The setting as of `bucket` or later. Reads nothing if the bucket has none, or the cache has it.
    pub(crate) async fn get(
        &self,
        engine: &Engine,
        bucket: &BucketState,
    ) -> Result<Option<Arc<T>>, Failure> {
        if !bucket.flags.settings.contains(T::SETTING) {
            return Ok(None);
        }
        let cached = self.entries.lock().get(&bucket.home.bucket()).cloned();
        if let Some((_, value)) = cached.filter(|(revision, _)| *revision >= bucket.revision) {
            return Ok(Some(value));
        }
        let (read, value) = engine.read_setting::<T>(bucket.home).await?;
        let Some(value) = value.map(Arc::new) else { return Ok(None) };
        let (bytes, mut entries) = (value.cached_bytes(), self.entries.lock());
        if self.inserted_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > CACHED_MAX_BYTES {
            self.inserted_bytes.store(bytes, Ordering::Relaxed);
            entries.clear();
        }
        entries.insert(bucket.home.bucket(), (read.revision, value.clone()));
        Ok(Some(value))
    }
}

impl Engine {
    pub(crate) async fn read_bucket(&self, home: Home) -> Result<BucketState, Failure> {
        self.read_bucket_from(home, ReadFloor::default()).await
    }

    pub(crate) async fn read_bucket_from(
        &self,
        home: Home,
        floor: ReadFloor,
    ) -> Result<BucketState, Failure> {
        let [found] = self.look_from([bucket::key(home)], floor).await?;
        BucketState::from_look_up(home, found)
    }

    /// For callers that serve no objects, and so need not wait for a fork.
    pub(crate) async fn read_bucket_even_if_filling(
        &self,
        home: Home,
    ) -> Result<BucketState, Failure> {
        let [found] = self.look([bucket::key(home)]).await?;
        BucketState::even_if_filling(home, found)
    }

    /// Changes a bucket's flags. The caller has passed [`Self::require_format_2`].
    pub(crate) async fn update_bucket<E>(
        &self,
        home: Home,
        change: impl Fn(&mut BucketFlags) -> Result<(), E>,
    ) -> Result<(), E>
    where
        E: From<Failure> + From<kv::Contended>,
    {
        let committer = Committer::new(self, bucket::key(home));
        kv::transact(&self.inner.runtime, || async {
            let [found] = self.look([bucket::key(home)]).await?;
            let (mut record, mut ledger) = self.begin_bucket_change(home, found)?;
            change(&mut record.flags)?;
            ledger.put(bucket::key(home), record.encode());
            let mut batch = ledger.finish();
            // Flags take no room, and one of them suspends versioning.
            batch.frees_room();
            Ok(committer.commit(batch).await?.is_committed().then_some(()))
        })
        .await
    }

    /// A bucket and one of its settings, at one revision.
    pub(crate) async fn read_setting<T: SettingRecord>(
        &self,
        home: Home,
    ) -> Result<(BucketState, Option<T>), Failure> {
        let [found, value] = self.look([bucket::key(home), setting::key(home, T::SETTING)]).await?;
        let bucket = BucketState::even_if_filling(home, found)?;
        if bucket.flags.settings.contains(T::SETTING) != value.is_some() {
            return Err(Failure::Damaged(T::NAME));
        }
        Ok((bucket, value.map(|value| T::decode(&value.value)).transpose()?))
    }

    /// Replaces a setting by the result of `change`; `None` removes it. `change` may ignore a former value that does not decode.
    pub(crate) async fn change_setting<T: SettingRecord, E>(
        &self,
        home: Home,
        change: impl Fn(Result<Option<T>, Failure>) -> Result<Option<T>, E>,
    ) -> Result<(), E>
    where
        E: From<Failure> + From<kv::Contended>,
    {
        let (committer, key) =
            (Committer::new(self, bucket::key(home)), setting::key(home, T::SETTING));
        kv::transact(&self.inner.runtime, || async {
            let [found, old] = self.look([bucket::key(home), key.clone()]).await?;
            let (mut record, mut ledger) = self.begin_bucket_change(home, found)?;
            let existed = old.is_some() || record.flags.settings.contains(T::SETTING);
            let old_bytes = old.as_ref().map_or(0, |old| old.value.len());
            let old = old.map(|old| T::decode(&old.value)).transpose().map_err(Failure::from);
            let new = change(old)?.map(|new| new.encode());
            record.flags.settings.set(T::SETTING, new.is_some());
            T::on_change(&mut ledger, home, new.is_some());
            let frees_room = new.as_ref().is_none_or(|new| {
                T::SETTING == BucketSetting::Lifecycle
                    && new.len() <= old_bytes.max(RULES_IN_FULL_STORE_MAX_BYTES)
            });
            match new {
                Some(new) => {
                    self.require_format_2(T::NAME).await?;
                    ledger.put(key.clone(), new);
                }
                None if existed => ledger.delete(key.clone()),
                None => return Ok(Some(())),
            }
            ledger.put(bucket::key(home), record.encode());
            let mut batch = ledger.finish();
            if frees_room {
                batch.frees_room();
            }
            Ok(committer.commit(batch).await?.is_committed().then_some(()))
        })
        .await
    }

    pub(crate) fn begin_bucket_change(
        &self,
        home: Home,
        found: Option<Versioned>,
    ) -> Result<(Bucket, Ledger), Failure> {
        let (record, ledger) = self.begin_change_past_fence(home, found)?;
        require_writable(&record.flags)?;
        Ok((record, ledger))
    }

    /// As [`Self::begin_bucket_change`], also at a site that takes no writes.
    pub(crate) fn begin_change_past_fence(
        &self,
        home: Home,
        found: Option<Versioned>,
    ) -> Result<(Bucket, Ledger), Failure> {
        let found = found.ok_or(Failure::NoSuchBucket)?;
        let mut ledger = Ledger::new(self.now());
        ledger.guard_unchanged(bucket::key(home), Some(found.revision));
        ledger.use_reserve();
        Ok((Bucket::decode(&found.value)?, ledger))
    }
}
