//! Schedules and sources on a simulated disk and clock. The tests of processes cover S3.

mod directory;
mod drives;
mod encrypted;
mod refusals;
mod source;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use keys::Keyring;
use kv::memory::Memory;
use kv::{Batch, Key, Kv as _, control};
use object_records::Record as _;
use object_records::hold::{self, Hold, Orphans, Switch};
use outbound::{OutboundClient, OutboundOptions};
use placement::Layout;
use runtime::disk::{Call, Fault, SimDisk};
use runtime::{Clock as _, Runtime, SimClock, Worker as _};
use tenancy::Keychain;
use types::{BatchId, SessionId, UnixMillis};

use super::drives::DriveView;
use super::writer::BackupWriter;
use super::*;
use crate::hold_clock::HoldClock;

const HOUR: Duration = Duration::from_secs(3600);
const YEAR_MS: i64 = 365 * 24 * 3600 * 1000;
const DISK_BYTES: u64 = 1 << 30;

struct TestStore {
    kv: Arc<Memory>,
    clock: Arc<SimClock>,
    disk: Arc<SimDisk>,
    writer: BackupWriter,
}

impl TestStore {
    async fn new() -> Self {
        let kv = Memory::new();
        let session = SessionId::new(1);
        kv.open_session(session, "test", UnixMillis(0)).await.expect("it opens");
        let sequence = AtomicU64::new(1);
        let batch_ids = Arc::new(move || BatchId {
            session,
            sequence: sequence.fetch_add(1, Ordering::Relaxed),
        });
        let clock = Arc::<SimClock>::default();
        let disk = Arc::new(SimDisk::new(DISK_BYTES, 1));
        let runtime = Runtime { clock: clock.clone(), ..Runtime::real() };
        let keychain = Keychain::new(kv.clone(), runtime.clone(), batch_ids.clone());
        assert!(keychain.adopt(Keyring::random(&*runtime.entropy)).await.expect("recorded"));
        let cluster = "c1".to_owned();
        let writer = BackupWriter {
            kv: kv.clone(),
            batch_ids,
            hold_clock: Arc::new(HoldClock::without_peers(clock.clone())),
            runtime,
            disk: disk.clone(),
            keychain,
            cluster,
        };
        Self { kv, clock, disk, writer }
    }

    /// A process that keeps two hourly backups.
    fn start_for(&self, destination: BackupDestination) -> BackupWorker {
        let schedule = BackupSchedule { destination, every: HOUR, keep: 2 };
        let no_certificates = SimDisk::new(0, 0);
        let outbound =
            OutboundClient::new(&OutboundOptions::default(), &no_certificates, self.clock.clone());
        BackupWorker {
            writer: self.writer.clone(),
            outbound: outbound.expect("a client"),
            machine: "one".to_owned(),
            drives: Box::new(|| DriveView::new(Vec::new(), "/meta".into(), &Layout::empty())),
            listed_drives: None,
            state: Some(ScheduleState::new(schedule, self.clock.monotonic())),
            withdraws: false,
        }
    }

    async fn put(&self, key: Key, value: impl Into<bytes::Bytes>) {
        let mut batch = Batch::default();
        batch.put(key, value.into());
        self.writer.commit(batch).await.expect("committed");
    }

    /// A restore turns the switch off, and `meta reconcile` turns it on.
    async fn set_collection(&self, orphans: Orphans) {
        let switch = Switch { v: 1, orphans, reason: "test".to_owned(), adoption: None };
        self.put(hold::switch_key(), switch.encode()).await;
    }

    fn keyring(&self) -> Arc<Keyring> {
        self.writer.keychain.keyring().expect("a keyring")
    }

    async fn run(&self, worker: &mut BackupWorker, hours: usize) {
        for _ in 0..hours {
            self.clock.advance(HOUR);
            worker.step().await.expect("a round");
        }
    }

    async fn holds(&self) -> Vec<Hold> {
        let holds = control::read_all(&*self.kv, control::HOLD).await.expect("holds");
        holds.into_iter().map(|(hold, _)| hold).collect()
    }

    fn problem(&self, worker: &BackupWorker) -> Option<String> {
        worker.state.as_ref()?.problem(self.clock.monotonic())
    }

    fn fail(&self, call: Option<Call>, after: u64) {
        self.disk.inject(Fault {
            call,
            after,
            error: std::io::ErrorKind::StorageFull,
            forever: true,
        });
    }
}
