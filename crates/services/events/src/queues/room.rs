//! What queues hold, and the limit on all queues of a tenant together.
//!
//! A guard keeps each queue within its own limit exactly. A counter for the tenant would tie all its queues to one slice, so
//! each machine instead compares a recent reading of their counters, plus its own growth since then, with the tenant's limit.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kv::control::QUEUE;
use kv::{Kv, KvError};
use tenancy::metering::GrowthLimit;
use types::AccountId;
use types::units::ByteSize;

use super::keys::counted;
use super::record::EventQueue;
use crate::error::EventError;
use crate::handle::{Events, read_all};

const DEFAULT_LIMIT: ByteSize = ByteSize(1 << 30);
/// The whole of etcd holds 2 GiB by default, and then refuses deletes too.
const ETCD_DEFAULT_LIMIT: ByteSize = ByteSize(64 << 20);
/// A tenant's queues together hold this many times the limit of one.
const FULL_QUEUES_MAX: u64 = 4;
/// A tenant's limit while the metadata's file system is nearly full.
const SHORT_LIMIT_BYTES: u64 = 64 << 20;
/// About what the keys and fields of a message add to its size.
const MESSAGE_OVERHEAD_BYTES: u64 = 256;
const READING_LIFE: Duration = Duration::from_secs(10);
/// The life of a reading once this machine has used a quarter of the room that it showed.
const TIGHT_READING_LIFE: Duration = Duration::from_millis(250);
const READING_WAIT: Duration = Duration::from_secs(2);
const QUEUES_PER_READ: usize = 256;

/// What a queue holds now.
#[derive(Clone, Debug)]
pub struct QueueHolding {
    /// The queue.
    pub queue: EventQueue,
    /// Its messages, including the hidden ones.
    pub messages: u64,
    /// The sum of their sizes. Events that were stored in format 3 count as 0.
    pub bytes: u64,
}

/// What the queues of one tenant, or of all, hold. Those that were set aside do not count.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn queue_holdings(
    kv: &dyn Kv,
    tenant: Option<AccountId>,
) -> Result<Vec<QueueHolding>, KvError> {
    let mut queues: Vec<EventQueue> = read_all(kv, QUEUE, tenant).await?;
    queues.retain(|queue| queue.kept.is_none());
    let mut counters = Vec::new();
    for some in queues.chunks(QUEUES_PER_READ) {
        let keys = Vec::from_iter(some.iter().flat_map(|it| [it.count_key(), it.bytes_key()]));
        counters.extend(kv.multi_get(&keys).await?);
    }
    let mut values = counters.iter().map(|counter| counted(counter.as_ref()));
    let holding = |queue| {
        let messages = values.next().unwrap_or_default();
        let bytes = values.next().unwrap_or_default();
        QueueHolding { queue, messages, bytes }
    };
    Ok(queues.into_iter().map(holding).collect())
}

/// The share of these messages in their tenant's limit.
pub(super) fn room_bytes(messages: u64, bytes: u64) -> u64 {
    bytes.saturating_add(messages.saturating_mul(MESSAGE_OVERHEAD_BYTES))
}

/// This machine's readings, by tenant.
#[derive(Default)]
pub(super) struct TenantRooms(parking_lot::Mutex<HashMap<AccountId, RoomReading>>);

#[derive(Clone, Copy)]
struct RoomReading {
    /// On the monotonic clock.
    read_at: Duration,
    limit_bytes: u64,
    free_bytes: u64,
    /// What this machine has added since.
    added_bytes: u64,
}

impl TenantRooms {
    pub(super) fn count_growth(&self, tenant: AccountId, bytes: u64) {
        if let Some(reading) = self.0.lock().get_mut(&tenant) {
            reading.added_bytes += bytes;
        }
    }

    /// Whether the caller must take a new reading before it adds `bytes`. Other senders use the old one meanwhile.
    fn begin_reading(&self, tenant: AccountId, bytes: u64, now: Duration) -> bool {
        let mut readings = self.0.lock();
        let Some(reading) = readings.get_mut(&tenant) else { return true };
        let is_tight = reading.added_bytes + bytes > reading.free_bytes / 4;
        let life = if is_tight { TIGHT_READING_LIFE } else { READING_LIFE };
        let is_stale = now >= reading.read_at + life;
        if is_stale {
            reading.read_at = now;
        }
        is_stale
    }
}

impl Events {
    /// Lets a queue hold at most `limit`. Only the first call has an effect.
    pub fn set_queue_limit(&self, limit: ByteSize) {
        self.queue_state.limit.get_or_init(|| limit);
    }

    pub(super) fn queue_limit(&self) -> ByteSize {
        let is_in_etcd = self.queue_state.is_in_etcd.load(Ordering::Relaxed);
        let default = if is_in_etcd { ETCD_DEFAULT_LIMIT } else { DEFAULT_LIMIT };
        self.queue_state.limit.get().copied().unwrap_or(default)
    }

    fn tenant_limit_bytes(&self) -> u64 {
        self.queue_limit().0.saturating_mul(FULL_QUEUES_MAX)
    }

    /// A tenant's limit at present, which depends on the kind of the store and on its room.
    pub(super) async fn read_tenant_limit_bytes(&self) -> u64 {
        let Ok(status) = self.feeds.kv.status().await else { return self.tenant_limit_bytes() };
        self.queue_state.is_in_etcd.store(status.engine == "etcd", Ordering::Relaxed);
        match status.is_short_of_room() {
            true => self.tenant_limit_bytes().min(SHORT_LIMIT_BYTES),
            false => self.tenant_limit_bytes(),
        }
    }

    /// Counts the messages of clients against their tenants' quotas. Only the first call has an effect.
    pub fn set_growth_limit(&self, limit: Arc<dyn GrowthLimit>) {
        self.queue_state.quota.get_or_init(|| limit);
    }

    /// Refuses `bytes` more if the tenant's queues are full.
    pub(super) async fn require_room(
        &self,
        tenant: AccountId,
        bytes: u64,
    ) -> Result<(), EventError> {
        let rooms = &self.queue_state.rooms;
        if rooms.begin_reading(tenant, bytes, self.feeds.runtime.clock.monotonic()) {
            self.renew_reading(tenant).await;
        }
        match rooms.0.lock().get(&tenant) {
            Some(reading) if reading.added_bytes + bytes > reading.free_bytes => {
                Err(EventError::QueuesFull(ByteSize(reading.limit_bytes)))
            }
            _ => Ok(()),
        }
    }

    /// Keeps the last reading if the counters cannot be read, because one shard that is away must not stop the queues on
    /// the others. Their own limits still hold.
    #[runtime::boxed]
    async fn renew_reading(&self, tenant: AccountId) {
        let kv = &*self.feeds.kv;
        let clock = &*self.feeds.runtime.clock;
        let read = async {
            let limit_bytes = self.read_tenant_limit_bytes().await;
            let held = queue_holdings(kv, Some(tenant)).await.ok()?;
            let used_bytes: u64 = held.iter().map(|it| room_bytes(it.messages, it.bytes)).sum();
            let free_bytes = limit_bytes.saturating_sub(used_bytes);
            let read_at = clock.monotonic();
            Some(RoomReading { read_at, limit_bytes, free_bytes, added_bytes: 0 })
        };
        let reading = runtime::timeout(clock, READING_WAIT, read).await.flatten();
        let mut readings = self.queue_state.rooms.0.lock();
        match reading {
            Some(reading) => {
                readings.insert(tenant, reading);
            }
            None => {
                let limit_bytes = self.tenant_limit_bytes();
                readings.entry(tenant).or_insert(RoomReading {
                    read_at: clock.monotonic(),
                    limit_bytes,
                    free_bytes: limit_bytes,
                    added_bytes: 0,
                });
            }
        }
    }
}
