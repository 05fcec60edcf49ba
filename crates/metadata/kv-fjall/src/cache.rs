//! Results of recent point reads, including absence, so that a repeated read needs no thread of the read pool.
//!
//! The cache is exact: a hit equals what the view would read from its files. Committed batches are numbered, and a view
//! carries the number of the last batch that it shows. Three rules keep hits exact:
//!
//! 1. The writer evicts the keys of a batch before a view of that batch exists ([`PointCache::commit`]).
//! 2. A view stores a result only if no later batch has changed the key. This covers a read that a commit overtakes.
//! 3. A result serves only views that are at least as new as the one that stored it.
//!
//! The cache belongs to one open database, and every write passes through a batch. Range deletes and imports therefore
//! evict like any other write, and an installed snapshot or a reopened store starts with an empty cache. No lock is held
//! during a disk call. Not here: scans, which always read the files.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use kv::Versioned;
use parking_lot::Mutex;
use twox_hash::XxHash3_64;

const SHARDS: usize = 16;
/// Each shard tracks changes in this many groups of keys. A change rejects concurrent fills of its group only.
const CHANGE_GROUPS: usize = 256;
/// Memory that an entry takes in addition to its key and value, in bytes; an estimate.
const ENTRY_OVERHEAD_BYTES: usize = 192;
/// An entry may take one part in this many of its shard.
const ENTRY_SHARE: usize = 8;

/// The hash under which the cache files a key. Two keys with one hash evict each other.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct KeyHash(u64);

impl KeyHash {
    pub(crate) fn of(key: &[u8]) -> Self {
        Self(XxHash3_64::oneshot(key))
    }

    fn change_group(self) -> usize {
        self.0 as usize / SHARDS % CHANGE_GROUPS
    }
}

/// The cache of one keyspace.
pub(crate) struct PointCache {
    shards: [Mutex<Shard>; SHARDS],
    shard_bytes: usize,
    last_batch: AtomicU64,
}

struct Shard {
    entries: HashMap<KeyHash, CachedRead>,
    bytes: usize,
    /// For each group of keys, the last batch that changed one of them.
    changed_in: Box<[u64; CHANGE_GROUPS]>,
}

struct CachedRead {
    key: Box<[u8]>,
    found: Option<Versioned>,
    /// The batch of the view that read it.
    since_batch: u64,
    /// Set by a hit, cleared by a sweep.
    was_hit: bool,
}

impl PointCache {
    /// An empty cache of about `capacity_bytes`.
    pub(crate) fn new(capacity_bytes: usize) -> Self {
        let shard = |_| {
            let changed_in = Box::new([0; CHANGE_GROUPS]);
            Mutex::new(Shard { entries: HashMap::new(), bytes: 0, changed_in })
        };
        Self {
            shards: std::array::from_fn(shard),
            shard_bytes: capacity_bytes / SHARDS,
            last_batch: AtomicU64::new(0),
        }
    }

    /// The number of the last batch, for a view that is taken now.
    pub(crate) fn last_batch(&self) -> u64 {
        self.last_batch.load(Ordering::Acquire)
    }

    /// Counts a batch and evicts its keys. The writer calls it after the write and before it takes the next view.
    pub(crate) fn commit(&self, changed: &[KeyHash]) {
        let batch = self.last_batch.fetch_add(1, Ordering::AcqRel) + 1;
        for &hash in changed {
            let mut shard = self.shard(hash).lock();
            shard.changed_in[hash.change_group()] = batch;
            shard.remove(hash);
        }
    }

    /// What a view of `batch` would read under `key`; `None` on a miss.
    pub(crate) fn get(&self, batch: u64, key: &[u8]) -> Option<Option<Versioned>> {
        let hash = KeyHash::of(key);
        let mut shard = self.shard(hash).lock();
        let entry = shard.entries.get_mut(&hash)?;
        if entry.since_batch > batch || *entry.key != *key {
            return None;
        }
        entry.was_hit = true;
        Some(entry.found.clone())
    }

    /// Stores what a view of `batch` has read under `key`, unless that is stale or does not fit.
    pub(crate) fn fill(&self, batch: u64, key: &[u8], found: Option<Versioned>) {
        let entry = CachedRead { key: key.into(), found, since_batch: batch, was_hit: false };
        let (hash, bytes) = (KeyHash::of(key), entry.bytes());
        if bytes > self.shard_bytes / ENTRY_SHARE {
            return;
        }
        let mut shard = self.shard(hash).lock();
        if shard.changed_in[hash.change_group()] > batch {
            return;
        }
        shard.remove(hash);
        if shard.bytes + bytes > self.shard_bytes {
            shard.sweep();
        }
        if shard.bytes + bytes <= self.shard_bytes {
            shard.bytes += bytes;
            shard.entries.insert(hash, entry);
        }
    }

    fn shard(&self, hash: KeyHash) -> &Mutex<Shard> {
        &self.shards[hash.0 as usize % SHARDS]
    }
}

impl Shard {
    fn remove(&mut self, hash: KeyHash) {
        if let Some(entry) = self.entries.remove(&hash) {
            self.bytes -= entry.bytes();
        }
    }

    /// Evicts the entries without a hit since the last sweep.
    fn sweep(&mut self) {
        self.entries.retain(|_, entry| std::mem::take(&mut entry.was_hit));
        self.bytes = self.entries.values().map(CachedRead::bytes).sum();
    }
}

impl CachedRead {
    fn bytes(&self) -> usize {
        let value_bytes = self.found.as_ref().map_or(0, |found| found.value.len());
        ENTRY_OVERHEAD_BYTES + self.key.len() + value_bytes
    }
}

#[cfg(test)]
mod tests;
