//! Keeps the plaintext of hot stripes in memory, for GetObject alone.
//!
//! A blob never changes and its id is never reused, so no entry becomes stale. A request reaches an entry only through the record
//! that it has just read and the data key that it has just unwrapped. Code that verifies or moves bytes reads the drives.
//!
//! `demand.rs` admits stripes, `quick_cache` (S3-FIFO) evicts them, and `reader.rs` joins hits and misses to one stream.

mod demand;
mod reader;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Once, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};
use runtime::Clock;
use types::BlobId;

use demand::DemandLog;
pub(crate) use reader::{BlobRead, ReadPath};

/// A stripe without a read for one such period is evicted. That also removes the plaintext of deleted objects.
const IDLE_PERIOD: Duration = Duration::from_secs(120);
/// Bounds the number of entries, and with it the size of the index.
const ENTRY_MIN_BYTES: u64 = 4 << 10;
/// An entry's allocations besides its bytes.
const ENTRY_OVERHEAD_BYTES: u64 = 256;
/// Each lock of the index covers at least this much, which is many of the widest stripes.
const SHARD_MIN_BYTES: u64 = 32 << 20;

/// Figures of the object cache of one process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheMetrics {
    /// Its share of the memory budget; 0 when it is off.
    pub limit_bytes: u64,
    /// The memory of its stripes, with evicted ones that a connection still sends.
    pub bytes: u64,
    /// Stripes that GETs took from memory.
    pub hits: u64,
    /// Stripes that GETs took from the drives.
    pub misses: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct StripeKey {
    blob: BlobId,
    /// See [`ObjectCache::binding`].
    binding: u64,
    index: u64,
}

struct CachedStripe {
    bytes: Bytes,
    weight: u64,
    is_recent: AtomicBool,
}

#[derive(Clone)]
struct StripeWeighter;

impl Weighter<StripeKey, Arc<CachedStripe>> for StripeWeighter {
    fn weight(&self, _: &StripeKey, stripe: &Arc<CachedStripe>) -> u64 {
        stripe.weight
    }
}

/// See the module.
pub(crate) struct ObjectCache {
    stripes: Cache<StripeKey, Arc<CachedStripe>, StripeWeighter>,
    demand: DemandLog,
    filling: Mutex<HashSet<StripeKey>>,
    held_bytes: Arc<AtomicU64>,
    limit_bytes: u64,
    hits: AtomicU64,
    misses: AtomicU64,
    secret: RandomState,
    clock: Arc<dyn Clock>,
    sweeper: Once,
}

/// Counts memory against the limit until it is dropped.
struct Reservation {
    held_bytes: Arc<AtomicU64>,
    weight: u64,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.held_bytes.fetch_sub(self.weight, Relaxed);
    }
}

/// Stays counted after its eviction, until the last connection has sent its slice.
struct ReservedBytes {
    bytes: Vec<u8>,
    reservation: Reservation,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The sole right to fill one stripe. Other readers do not wait for it, because its holder runs at its client's pace.
struct FillClaim {
    cache: Arc<ObjectCache>,
    key: StripeKey,
}

impl Drop for FillClaim {
    fn drop(&mut self) {
        self.cache.filling.lock().remove(&self.key);
    }
}

/// An admitted stripe whose reader appends its bytes.
struct StripeFill {
    claim: FillClaim,
    memory: ReservedBytes,
}

impl StripeFill {
    fn finish(self) -> Bytes {
        let Self { claim, memory } = self;
        let (cache, weight) = (&claim.cache, memory.reservation.weight);
        let bytes = Bytes::from_owner(memory);
        let stripe = CachedStripe { bytes: bytes.clone(), weight, is_recent: true.into() };
        cache.stripes.insert(claim.key, Arc::new(stripe));
        cache.sweeper.call_once(|| {
            tokio::spawn(evict_idle(Arc::downgrade(cache), cache.clock.clone()));
        });
        bytes
    }
}

impl ObjectCache {
    /// A cache that takes at most `limit_bytes`; `None` for 0.
    pub(crate) fn new(limit_bytes: usize, clock: Arc<dyn Clock>) -> Option<Arc<Self>> {
        let limit_bytes = Some(limit_bytes as u64).filter(|bytes| *bytes > 0)?;
        let capacity = Self::capacity(limit_bytes);
        // A stripe becomes hot only if the library remembers its eviction. `note_miss` admits a loop over half of the cache,
        // and the default history of just that size loses some of its stripes, which are then copied at every read.
        let options = OptionsBuilder::new()
            .ghost_allocation(1.0)
            .shards((capacity / SHARD_MIN_BYTES / 2).clamp(1, 64) as usize)
            .estimated_items_capacity((capacity / (4 * ENTRY_MIN_BYTES)) as usize)
            .weight_capacity(capacity)
            .build()
            .expect("both capacities are set");
        let lifecycle = DefaultLifecycle::default();
        Some(Arc::new(Self {
            stripes: Cache::with_options(options, StripeWeighter, Default::default(), lifecycle),
            demand: DemandLog::new(limit_bytes / (2 * ENTRY_MIN_BYTES)),
            filling: Mutex::default(),
            held_bytes: Arc::default(),
            limit_bytes,
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
            secret: RandomState::new(),
            clock,
            sweeper: Once::new(),
        }))
    }

    /// The bytes of resident stripes. A sixteenth of the limit is for the index and the demand log, and another for stripes that
    /// are being filled, or were evicted and are still being sent.
    fn capacity(limit_bytes: u64) -> u64 {
        limit_bytes / 8 * 7
    }

    pub(crate) fn metrics(&self) -> CacheMetrics {
        CacheMetrics {
            limit_bytes: self.limit_bytes,
            bytes: self.held_bytes.load(Relaxed),
            hits: self.hits.load(Relaxed),
            misses: self.misses.load(Relaxed),
        }
    }

    /// A keyed hash of all inputs from which a blob's plaintext follows. With another key, seal id or length a request misses, and
    /// then fails in the cipher as it would without a cache.
    fn binding(&self, inputs: impl Hash) -> u64 {
        self.secret.hash_one(inputs)
    }

    fn contains(&self, key: &StripeKey) -> bool {
        self.stripes.contains_key(key)
    }

    fn get(&self, key: &StripeKey) -> Option<Bytes> {
        let stripe = self.stripes.get(key)?;
        stripe.is_recent.store(true, Relaxed);
        self.hits.fetch_add(1, Relaxed);
        Some(stripe.bytes.clone())
    }

    /// Records that `wanted` of a stripe of `len` bytes comes from the drives, and returns whether the stripe should be kept.
    ///
    /// Free room takes any repeated read. A full cache takes only one that repeats soon: a loop over more data than fits would
    /// otherwise copy every stripe, and evict it before its next read.
    fn note_miss(&self, key: StripeKey, wanted: Range<u64>, len: u64) -> bool {
        self.misses.fetch_add(1, Relaxed);
        let (weight, capacity) = (weight_of(len), Self::capacity(self.limit_bytes));
        let has_room = self.held_bytes.load(Relaxed) + weight <= capacity / 16 * 15;
        let distance = self.demand.record(key, wanted, weight);
        distance.is_some_and(|distance| has_room || distance <= capacity / 2)
    }

    /// `None` if another reader fills the stripe or has filled it, or if memory is short.
    fn begin_fill(self: &Arc<Self>, key: StripeKey, len: u64) -> Option<StripeFill> {
        if !self.filling.lock().insert(key) {
            return None;
        }
        let (claim, weight) = (FillClaim { cache: self.clone(), key }, weight_of(len));
        if self.contains(&key) {
            return None;
        }
        let add = |held: u64| Some(held + weight).filter(|sum| *sum <= self.limit_bytes / 16 * 15);
        self.held_bytes.try_update(Relaxed, Relaxed, add).ok()?;
        let reservation = Reservation { held_bytes: self.held_bytes.clone(), weight };
        let bytes = Vec::with_capacity(len as usize);
        Some(StripeFill { claim, memory: ReservedBytes { bytes, reservation } })
    }
}

/// The memory that a stripe of `len` bytes pins. The allocator has four size classes between two powers of two.
fn weight_of(len: u64) -> u64 {
    let allocated = len.next_multiple_of((len.next_power_of_two() / 8).max(1));
    (allocated + ENTRY_OVERHEAD_BYTES).max(ENTRY_MIN_BYTES)
}

async fn evict_idle(cache: Weak<ObjectCache>, clock: Arc<dyn Clock>) {
    loop {
        clock.sleep(IDLE_PERIOD).await;
        let Some(cache) = cache.upgrade() else { return };
        cache.stripes.retain(|_, stripe| stripe.is_recent.swap(false, Relaxed));
    }
}
