//! Several machines over one store, with a clock and counters that the test moves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Key, Kv as _, KvError, control};
use parking_lot::Mutex;
use runtime::{Runtime, SimClock};
use tenancy::account::{self, Tenant};
use tenancy::metering::{Growth, Quota, QuotaLimit, RateLimit};
use types::{AccountId, BatchId, SessionId, UnixMillis};
use usage::UsageError;

use crate::allowance::STALE_AFTER;
use crate::{LimitsError, TenantLimits, TenantQuotas, UseSource};

#[derive(Default)]
struct Counters {
    bytes: u64,
    reads: u64,
    fails: bool,
}

#[async_trait::async_trait]
impl UseSource for Arc<Mutex<Counters>> {
    async fn used_by(&self, _: AccountId) -> Result<Growth, UsageError> {
        let mut counters = self.lock();
        counters.reads += 1;
        if counters.fails {
            return Err(KvError::Unavailable("no leader".to_owned()).into());
        }
        Ok(bytes(counters.bytes))
    }
}

struct World {
    kv: Arc<Memory>,
    clock: Arc<SimClock>,
    writer: BatchIds,
    counters: Arc<Mutex<Counters>>,
}

fn acme() -> AccountId {
    AccountId::new(42).unwrap()
}

fn bytes(bytes: u64) -> Growth {
    Growth { bytes, objects: 0 }
}

fn record_key() -> Key {
    control::QUOTA.key(&[&acme()]).unwrap()
}

impl World {
    async fn with_quota(size: Option<u64>) -> Self {
        let (kv, session, sequence) = (Memory::new(), SessionId::new(1), AtomicU64::new(1));
        kv.open_session(session, "test", UnixMillis(0)).await.unwrap();
        let writer: BatchIds = Arc::new(move || BatchId {
            session,
            sequence: sequence.fetch_add(1, Ordering::Relaxed),
        });
        account::ensure(&*kv, writer(), acme(), UnixMillis(0)).await.unwrap();
        let world = Self { kv, clock: Arc::default(), writer, counters: Arc::default() };
        world.put(control::VERSION.key(&[]).unwrap(), r#"{"v":1,"uses":3}"#).await;
        world.start().await.change(acme(), &|it| it.quota.bytes = size).await.unwrap();
        world
    }

    async fn put(&self, key: Key, value: &'static str) {
        let mut batch = Batch::default();
        batch.put(key, value);
        kv::commit_known(&*self.kv, (self.writer)(), batch).await.unwrap().unwrap();
    }

    async fn start(&self) -> Arc<TenantQuotas> {
        let runtime = Runtime { clock: self.clock.clone(), ..Runtime::real() };
        let machine =
            TenantQuotas::new(self.kv.clone(), runtime, self.writer.clone(), self.counters.clone());
        machine.load().await.unwrap();
        machine
    }

    /// Commits up to `wanted` writes of one byte, and returns how many the machine admitted.
    fn write(&self, machine: &TenantQuotas, wanted: u64) -> u64 {
        let limit = machine.growth_limit();
        let admitted = (0..wanted).filter(|_| limit.take(acme(), bytes(1)).is_ok()).count() as u64;
        self.counters.lock().bytes += admitted;
        admitted
    }
}

#[tokio::test]
async fn one_machine_fills_the_quota_exactly_and_counts_no_write_twice() {
    let world = World::with_quota(Some(1000)).await;
    let machine = world.start().await;
    assert_eq!(world.write(&machine, 600), 600);
    machine.load().await.unwrap();
    assert_eq!(world.write(&machine, 600), 400);
    assert_eq!(world.write(&*world.start().await, 1), 0, "a start forgets nothing");
    world.counters.lock().bytes -= 300;
    machine.load().await.unwrap();
    machine.load().await.unwrap();
    assert_eq!(world.write(&machine, 600), 300, "two rounds free the room");
}

#[tokio::test]
async fn a_commit_that_spans_a_reading_counts_until_it_is_given_back() {
    let world = World::with_quota(Some(1000)).await;
    let machine = world.start().await;
    let limit = machine.growth_limit();
    limit.take(acme(), bytes(900)).unwrap();
    machine.load().await.unwrap();
    assert_eq!(limit.check(acme(), bytes(101)).unwrap_err().limit, QuotaLimit::Bytes(1000));
    limit.give_back(acme(), bytes(900));
    limit.check(acme(), bytes(1000)).unwrap();
    assert_eq!(world.write(&machine, 2000), 1000);
}

#[tokio::test]
async fn the_overshoot_is_at_most_one_round_of_the_other_machines() {
    for each_round in [7, 90, 333, 1000] {
        let world = World::with_quota(Some(1000)).await;
        let machines = [world.start().await, world.start().await, world.start().await];
        while machines.iter().map(|machine| world.write(machine, each_round)).sum::<u64>() > 0 {
            for machine in &machines {
                machine.load().await.unwrap();
            }
        }
        let used = world.counters.lock().bytes;
        assert!((1000..=1000 + 2 * each_round).contains(&used), "{used} at {each_round}");
    }
}

#[tokio::test]
async fn stale_figures_allow_a_tenth_of_the_room_and_none_allow_nothing() {
    let world = World::with_quota(Some(1000)).await;
    world.counters.lock().bytes = 500;
    let running = world.start().await;
    world.counters.lock().fails = true;
    for admitted in [50, 0] {
        world.clock.advance(STALE_AFTER + Duration::from_secs(1));
        running.load().await.unwrap();
        assert_eq!(world.write(&running, 1000), admitted);
    }
    let started = world.start().await;
    assert_eq!(world.write(&started, 1), 0);
    assert_eq!([running.stale_tenants(), started.stale_tenants()], [[acme()], [acme()]]);
    world.counters.lock().fails = false;
    running.load().await.unwrap();
    assert_eq!(world.write(&running, 1000), 450);
    assert!(running.stale_tenants().is_empty());
}

#[tokio::test]
async fn an_exceeded_limit_refuses_only_growth_in_its_own_unit() {
    let world = World::with_quota(Some(10)).await;
    world.counters.lock().bytes = 500;
    let machine = world.start().await;
    let limits = machine.change(acme(), &|it| it.quota.objects = Some(1)).await.unwrap();
    assert_eq!(limits.quota, Quota { bytes: Some(10), objects: Some(1) });
    let (limit, empty_object) = (machine.growth_limit(), Growth { bytes: 0, objects: 1 });
    limit.take(acme(), empty_object).unwrap();
    assert_eq!(limit.take(acme(), empty_object).unwrap_err().limit, QuotaLimit::Objects(1));
    limit.take(AccountId::new(43).unwrap(), bytes(u64::MAX)).unwrap();
}

#[tokio::test]
async fn rates_are_sent_when_they_change_and_cost_no_reading() {
    let world = World::with_quota(None).await;
    let (machine, (sender, sent)) = (world.start().await, std::sync::mpsc::channel());
    machine.send_rates_to(move |rates| sender.send(rates).unwrap());
    let rate = RateLimit { requests: Some(5), bytes: None };
    machine.change(acme(), &|it| it.rate = rate).await.unwrap();
    let stored =
        r#"{"v":1,"quota":{"bytes":null,"objects":null},"rate":{"requests":5,"bytes":null}}"#;
    assert_eq!(world.kv.get(&record_key()).await.unwrap().unwrap().value, stored);
    machine.load().await.unwrap();
    machine.change(acme(), &|it| *it = TenantLimits::default()).await.unwrap();
    assert_eq!(
        Vec::from_iter(sent.try_iter()),
        [BTreeMap::from([(acme(), rate)]), BTreeMap::new()]
    );
    assert!(machine.list().await.unwrap().is_empty());
    assert_eq!(world.counters.lock().reads, 0);
}

#[tokio::test]
async fn a_damaged_record_refuses_growth_until_it_is_replaced() {
    let world = World::with_quota(None).await;
    world.put(record_key(), r#"{"v":1,"quo"#).await;
    let machine = world.start().await;
    assert_eq!(world.write(&machine, 9), 0);
    machine.change(acme(), &|it| it.quota.bytes = None).await.unwrap();
    assert_eq!(world.write(&machine, 9), 9);
}

#[tokio::test]
async fn limits_need_their_tenant_and_format_3() {
    let world = World::with_quota(Some(1)).await;
    let (machine, tenant) = (world.start().await, Tenant::Number(acme()));
    account::delete(&*world.kv, &Runtime::real(), &world.writer, &tenant, |_| async { Ok(false) })
        .await
        .unwrap();
    assert!(machine.list().await.unwrap().is_empty());
    assert!(matches!(machine.change(acme(), &|_| {}).await, Err(LimitsError::NoTenant(_))));
    world.put(control::VERSION.key(&[]).unwrap(), r#"{"v":1,"uses":2}"#).await;
    assert!(matches!(machine.change(acme(), &|_| {}).await, Err(LimitsError::NotFinalized)));
}
