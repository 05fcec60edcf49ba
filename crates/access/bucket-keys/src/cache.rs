//! A bounded cache whose values expire, with one load at a time for each key.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use runtime::Clock;

use crate::KeyError;

/// A full cache takes about 2 MB.
pub(crate) const ENTRIES_MAX: usize = 8192;

/// The life of a value that never becomes stale.
pub(crate) const UNLIMITED: Duration = Duration::MAX;

/// The lock of one load. It keeps a failure of the key service for the waiting callers, so that they do not each wait for the deadline.
type LoadLock = tokio::sync::Mutex<Option<String>>;

pub(crate) struct LoadingCache<K, V> {
    clock: Arc<dyn Clock>,
    /// Values with their expiry in monotonic time.
    values: RwLock<HashMap<K, (V, Duration)>>,
    loads: Mutex<HashMap<K, Weak<LoadLock>>>,
}

impl<K: Clone + Eq + Hash, V: Clone> LoadingCache<K, V> {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, values: RwLock::default(), loads: Mutex::default() }
    }

    /// The cached value, or the one that `load` returns together with its life.
    pub(crate) async fn get_or_load<F>(
        &self,
        key: &K,
        load: impl FnOnce() -> F,
    ) -> Result<V, KeyError>
    where
        F: Future<Output = Result<(V, Duration), KeyError>>,
    {
        if let Some(value) = self.get(key) {
            return Ok(value);
        }
        let lock = self.load_lock(key);
        let mut failure = lock.lock().await;
        if let Some(value) = self.get(key) {
            return Ok(value);
        }
        if let Some(reason) = &*failure {
            return Err(KeyError::Service(reason.clone()));
        }
        // Boxed, so that the future of each request does not carry the size of a load.
        let loaded = Box::pin(load()).await;
        if let Err(KeyError::Service(reason)) = &loaded {
            *failure = Some(reason.clone());
            // Later callers start a load of their own.
            self.loads.lock().remove(key);
        }
        let (value, life) = loaded?;
        self.insert(key.clone(), value.clone(), life);
        Ok(value)
    }

    pub(crate) fn insert(&self, key: K, value: V, life: Duration) {
        let (now, mut values) = (self.clock.monotonic(), self.values.write());
        if values.len() >= ENTRIES_MAX {
            // Evicts the expired values and an arbitrary eighth of the others.
            let mut position = 0_usize;
            values.retain(|_, (_, expiry)| {
                position += 1;
                *expiry > now && !position.is_multiple_of(8)
            });
        }
        values.insert(key, (value, now.saturating_add(life)));
    }

    pub(crate) fn remove(&self, key: &K) {
        self.values.write().remove(key);
    }

    pub(crate) fn get(&self, key: &K) -> Option<V> {
        let (now, values) = (self.clock.monotonic(), self.values.read());
        values.get(key).filter(|(_, expiry)| *expiry > now).map(|(value, _)| value.clone())
    }

    fn load_lock(&self, key: &K) -> Arc<LoadLock> {
        let mut loads = self.loads.lock();
        if let Some(lock) = loads.get(key).and_then(Weak::upgrade) {
            return lock;
        }
        loads.retain(|_, lock| lock.strong_count() > 0);
        let lock = Arc::default();
        loads.insert(key.clone(), Arc::downgrade(&lock));
        lock
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;

    use super::*;

    #[test]
    fn a_full_cache_evicts_and_keeps_the_newest_value() {
        let cache = LoadingCache::new(Arc::new(SimClock::default()));
        for key in 0..2 * ENTRIES_MAX {
            cache.insert(key, key, UNLIMITED);
            assert_eq!(cache.get(&key), Some(key));
        }
        assert!((ENTRIES_MAX / 2..=ENTRIES_MAX).contains(&cache.values.read().len()));
    }
}
