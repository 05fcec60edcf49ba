//! Machines on a simulated clock that share a store with faults.

mod history;
mod replies;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::interpose::{Interposed, Interposer};
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Cursor, Key, KeyRange, Kv, KvError, Outcome, control};
use parking_lot::Mutex;
use placement::DriveTier;
use runtime::{ProvenClock, Runtime, SimClock};
use tenancy::metering::{MeteredRequest, Payer, Quota, Resource};
use types::{AccountId, BatchId, BucketName, NodeId, SessionId, StorageClass, UnixMillis, limits};

use crate::*;

const HOUR: Duration = Duration::from_secs(3600);
const EVER: Range<Hour> = Hour(0)..Hour(u64::MAX);

/// The fate of a commit.
#[derive(Clone, Copy, Debug)]
enum Fate {
    Normal,
    Refused,
    /// It happens, and its reply is lost.
    Unanswered,
    /// It arrives with [`Bed::deliver`].
    Delayed,
}

#[derive(Default)]
struct World {
    held: Mutex<BTreeMap<Payer, (Holding, Tags)>>,
    fates: Mutex<VecDeque<Fate>>,
    unknown: Mutex<Option<BatchId>>,
    delayed: Mutex<Vec<Batch>>,
}

#[async_trait::async_trait]
impl Interposer for World {
    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        assert!(batch.guards.len() + batch.writes.len() <= limits::SMALL_BATCH_MAX_OPS);
        if self.unknown.lock().replace(id) == Some(id) {
            return Ok(Outcome::Unknown);
        }
        let fate = self.fates.lock().pop_front();
        match fate.unwrap_or(Fate::Normal) {
            Fate::Normal => inner.commit(id, batch).await,
            Fate::Refused => Err(KvError::Full("no room".into())),
            Fate::Unanswered => inner.commit(id, batch).await.and(Ok(Outcome::Unknown)),
            Fate::Delayed => {
                self.delayed.lock().push(batch);
                Ok(Outcome::Unknown)
            }
        }
    }
}

#[async_trait::async_trait]
impl Inventory for World {
    async fn holdings(&self, tenant: Option<AccountId>) -> Result<Vec<Holding>, UsageError> {
        Ok(self.tagged_holdings(tenant).await?.into_iter().map(|(holding, _)| holding).collect())
    }

    async fn tagged_holdings(
        &self,
        tenant: Option<AccountId>,
    ) -> Result<Vec<(Holding, Tags)>, UsageError> {
        let is_asked = |held: &Holding| tenant.is_none_or(|tenant| tenant == held.payer.tenant);
        Ok(self.held.lock().values().filter(|(held, _)| is_asked(held)).cloned().collect())
    }
}

#[async_trait::async_trait]
impl MachineProbe for NodeId {
    fn node(&self) -> Option<NodeId> {
        Some(*self)
    }

    async fn cpu_ms(&self) -> u64 {
        7
    }

    async fn space(&self) -> (u64, u64) {
        (10, 100)
    }
}

struct Bed {
    kv: Arc<Memory>,
    world: Arc<World>,
    wall: Arc<SimClock>,
    proven: Arc<ProvenClock>,
    runtime: Runtime,
    writer: BatchIds,
    hour_length: Option<Duration>,
}

impl Bed {
    /// It begins on 2026-01-01.
    async fn new() -> Self {
        let (kv, wall, session) = (Memory::new(), Arc::new(SimClock::default()), SessionId::new(1));
        kv.open_session(session, "test", UnixMillis(0)).await.unwrap();
        let proven = Arc::new(ProvenClock::new(wall.clone(), None));
        let runtime = Runtime { clock: proven.clone(), ..Runtime::simulated(1) };
        let next = AtomicU64::new(1);
        let writer =
            Arc::new(move || BatchId { session, sequence: next.fetch_add(1, Ordering::Relaxed) });
        let bed =
            Self { kv, world: Arc::default(), wall, proven, runtime, writer, hour_length: None };
        bed.set_format(3).await;
        bed
    }

    async fn set_format(&self, format: u32) {
        let mut batch = Batch::default();
        batch.put(control::VERSION.key(&[]).unwrap(), format!(r#"{{"v":1,"uses":{format}}}"#));
        self.kv.commit((self.writer)(), batch).await.unwrap();
    }

    async fn start(&self, node: u64) -> Usage {
        let usage = Usage::new(UsageConfig {
            kv: Interposed::new(self.kv.clone(), self.world.clone()),
            runtime: self.runtime.clone(),
            writer: self.writer.clone(),
            inventory: self.world.clone(),
            machine: Arc::new(NodeId::new(node)),
            hour_length: self.hour_length,
        });
        usage.flush().await.unwrap();
        usage
    }

    /// Gives `payer` one object, and a tag unless `team` is empty.
    fn store(&self, payer: &Payer, bytes: u64, team: &str) {
        let classes = vec![ClassHolding {
            class: StorageClass::STANDARD,
            redundancy: Redundancy { tier: DriveTier::Hot, data: 4, total: 6 },
            current: Amount { count: 1, bytes },
            noncurrent: Amount::default(),
            parts: Amount::default(),
        }];
        let quota = Quota::default();
        let holding =
            Holding { payer: payer.clone(), classes, markers: 0, quota, is_counted: true };
        let tags = Tags::from_iter((!team.is_empty()).then(|| ("team".into(), team.into())));
        self.world.held.lock().insert(payer.clone(), (holding, tags));
    }

    async fn pass(&self, hours: u32, usage: &Usage) {
        usage.flush().await.unwrap();
        self.wall.advance(HOUR * hours);
        assert!(close(usage).await);
    }

    async fn deliver(&self) {
        let delayed = std::mem::take(&mut *self.world.delayed.lock());
        for batch in delayed {
            self.kv.commit((self.writer)(), batch).await.unwrap();
        }
    }

    /// The bytes of the keys and values below `prefix`, which must pass `undercroft check`.
    async fn size(&self, prefix: &str) -> usize {
        let range = KeyRange::prefix(&Key::control(prefix).unwrap());
        let (mut cursor, mut size) = (Cursor::live(&*self.kv, range), 0);
        while let Some(entry) = cursor.next().await.unwrap() {
            assert!(control::kind_of(&entry.key).unwrap().has_form(&entry.value));
            size += entry.key.as_bytes().len() + entry.value.len();
        }
        size
    }
}

async fn close(usage: &Usage) -> bool {
    let [_, mut closer] = usage.workers();
    closer.step().await.is_ok()
}

fn bucket(tenant: u64, name: &str) -> Payer {
    let resource = Resource::Bucket(BucketName::new(name).unwrap());
    Payer { tenant: AccountId::new(tenant).unwrap(), resource }
}

fn read(usage: &Usage, payer: &Payer, bytes_out: u64) {
    let (payer, status) = (Some(payer), Some(200));
    let request = MeteredRequest {
        payer,
        read_key: None,
        extra_requests: 0,
        is_write: false,
        status,
        bytes_in: 0,
        bytes_out,
    };
    usage.meter().count(&request);
}

/// Byte-hours and bytes out.
fn sums(rows: &[UsageRow]) -> (u128, u64) {
    let stored = rows.iter().flat_map(|row| &row.stored).map(|stored| stored.byte_hours);
    (stored.sum(), rows.iter().map(|row| row.traffic.bytes_out).sum())
}

async fn all_sums(usage: &Usage) -> (u128, u64) {
    sums(&usage.totals(EVER, None).await.unwrap())
}
