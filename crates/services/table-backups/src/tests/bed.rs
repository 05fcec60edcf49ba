//! The service with both engines and a job runner, over records and a drive in memory.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jobs::{JobKind, JobRunner, JobState, Jobs};
use kv::interpose::{Interposed, Interposer};
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Kv, KvError, Outcome};
use objects::{KeySources, PutRequest};
use placement::{Drive, DriveRole, DriveTier, Layout};
use runtime::disk::SimDisk;
use runtime::{Clock, RealClock, Runtime, Throttle, Worker as _};
use shards::{DRIVE_VERSION, Identity, Store, StoreOptions};
use tables::definition::{Definition, KeyKind};
use tables::engine::Description;
use tables::settings::Settings;
use tables::spec::{KeyRole, TableSpec};
use tables::{Item, Value};
use tenancy::action::{Action, CreateBucket, ListBucket, PutObject};
use tenancy::identity::{Session, SessionOrigin, SessionPolicies, SourceKey};
use tenancy::{
    Author, Authorized, BucketRef, CredentialKind, Gate, Keychain, Principal, Refusal,
    RequestContext, Requester, TableRef,
};
use types::{
    AccessKeyId, AccountId, BatchId, BucketName, DriveId, NodeId, ObjectKey, SessionId, TableName,
    UnixMillis,
};

use crate::{
    BackupConfig, BackupError, ExportEncryption, ExportOrder, ImportFormat, ImportOrder,
    RestoreSource, RestoreTarget, TableBackups, Transfer,
};

/// Exporting or importing the item with this id panics.
pub(super) const POISON: &str = "poison";
pub(super) const SESSION_MS: u64 = 900_000;
pub(super) const DRIVE: DriveId = DriveId::new(1);
pub(super) const DRIVE_BYTES: u64 = 1 << 30;
const NODE: NodeId = NodeId::new(1);
const REGION: &str = "us-east-1";

/// Its wall time moves only when a test sets it. Sleeps are real.
pub(super) struct TestClock {
    pub(super) now_ms: AtomicU64,
    /// The part of that time for which there is no evidence.
    pub(super) unproven_ms: AtomicU64,
    /// The distance to a later time that was known before.
    pub(super) lag_ms: AtomicU64,
    real: RealClock,
}

#[async_trait::async_trait]
impl Clock for TestClock {
    fn now(&self) -> UnixMillis {
        UnixMillis(self.now_ms.load(Ordering::Relaxed))
    }

    fn certain(&self) -> UnixMillis {
        UnixMillis(self.now().0 - self.unproven_ms.load(Ordering::Relaxed))
    }

    fn timestamp(&self) -> UnixMillis {
        UnixMillis(self.now().0 + self.lag_ms.load(Ordering::Relaxed))
    }

    fn monotonic(&self) -> Duration {
        self.real.monotonic()
    }

    async fn sleep(&self, duration: Duration) {
        self.real.sleep(duration).await;
    }
}

/// The number of commits until a crash, after which the store gets none.
pub(super) struct CommitsLeft(pub(super) AtomicU64);

#[async_trait::async_trait]
impl Interposer for CommitsLeft {
    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        // Joined requests all read before the first of them commits.
        tokio::task::yield_now().await;
        self.0
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
            .map_err(|_| KvError::Unavailable("the process has crashed".to_owned()))?;
        inner.commit(id, batch).await
    }
}

pub(super) struct TestBed {
    pub(super) backups: TableBackups,
    pub(super) jobs: Jobs,
    pub(super) clock: Arc<TestClock>,
    pub(super) commits_left: Arc<CommitsLeft>,
    pub(super) disk: Arc<SimDisk>,
    pub(super) drive: Arc<net::LocalTransport>,
    /// Makes all requests.
    pub(super) caller: Principal,
}

pub(super) fn root() -> Principal {
    Principal::root(AccountId::new(42).unwrap(), AccessKeyId::new("ROOT").unwrap())
}

fn bucket_name() -> BucketName {
    BucketName::new("files").unwrap()
}

fn spec() -> TableSpec {
    TableSpec {
        attributes: vec![("id".to_owned(), KeyKind::String)],
        keys: vec![("id".to_owned(), KeyRole::Partition)],
        ..TableSpec::default()
    }
}

fn item(id: &str) -> Item {
    let mut item = Item::new();
    item.insert("id".to_owned(), Value::String(id.to_owned()));
    item
}

pub(super) fn line(id: &str) -> String {
    serde_json::json!({ "id": id }).to_string()
}

fn write_item(item: &Item) -> String {
    let Some(Value::String(id)) = item.get("id") else { panic!("an item without its key") };
    assert!(id != POISON, "{POISON}");
    line(id)
}

fn read_item(line: &[u8]) -> Result<Item, String> {
    let row: serde_json::Value = serde_json::from_slice(line).map_err(|error| error.to_string())?;
    let id = row["id"].as_str().unwrap();
    assert!(id != POISON, "{POISON}");
    Ok(item(id))
}

fn open_drive(disk: Arc<SimDisk>, runtime: Runtime, min_free_bytes: u64) -> net::LocalTransport {
    let dir = Path::new("/drive");
    let cluster = "c".repeat(32);
    let identity =
        Identity { v: DRIVE_VERSION, cluster, drive: DRIVE, node: NODE, created_at_ms: 0 };
    Store::format(disk.clone(), dir, &identity).unwrap();
    let options =
        StoreOptions { min_free_bytes, segment_bytes: 64 << 10, ..StoreOptions::default() };
    let store = Store::open(disk, runtime, dir, options).unwrap();
    net::LocalTransport::new(HashMap::from([(DRIVE, store)]))
}

#[runtime::boxed]
async fn start_objects(
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    carrier: Arc<net::LocalTransport>,
) -> objects::Engine {
    let mut layout = Layout { groups: 64, ..Layout::empty() };
    layout.drives.push(Drive {
        id: DRIVE,
        node: NODE,
        zone: String::new(),
        tier: DriveTier::Hot,
        capacity_bytes: DRIVE_BYTES,
        state: DriveRole::Active,
        path_hint: String::new(),
    });
    let config = objects::EngineConfig {
        kv,
        carrier,
        layout,
        geometry: erasure::Geometry::default_for(1),
        throttle: Arc::new(Throttle::new(runtime.clock.clone(), 1.0)),
        runtime,
        region: REGION.to_owned(),
        label: "test".to_owned(),
        memory_budget_bytes: 256 << 20,
        cache_bytes: 1 << 20,
        keys: KeySources::seeded(1),
        upkeep: objects::UpkeepOptions::default(),
    };
    objects::Engine::start(config).await.unwrap()
}

impl TestBed {
    pub(super) async fn new() -> Self {
        Self::keeping_free(0).await
    }

    pub(super) async fn keeping_free(min_free_bytes: u64) -> Self {
        let now_ms = AtomicU64::new(1_800_000_000_000);
        let clock = Arc::new(TestClock {
            now_ms,
            unproven_ms: AtomicU64::new(0),
            lag_ms: AtomicU64::new(0),
            real: RealClock::new(),
        });
        let runtime = Runtime { clock: clock.clone(), ..Runtime::real() };
        let commits_left = Arc::new(CommitsLeft(AtomicU64::new(u64::MAX)));
        let kv: Arc<dyn Kv> = Interposed::new(Memory::new(), commits_left.clone());
        let session = SessionId::new(1);
        kv.open_session(session, "test", clock.now()).await.unwrap();
        let next = AtomicU64::new(1);
        let writer: BatchIds =
            Arc::new(move || BatchId { session, sequence: next.fetch_add(1, Ordering::Relaxed) });
        let mut finalize = Batch::default();
        finalize.put(kv::control::VERSION.key(&[]).unwrap(), r#"{"v":1,"uses":3}"#);
        kv::commit_known(&*kv, writer(), finalize).await.unwrap();
        tenancy::account::ensure(&*kv, writer(), root().account, clock.now()).await.unwrap();
        let keychain = Keychain::new(kv.clone(), runtime.clone(), writer.clone());
        assert!(keychain.adopt(KeySources::seeded(1).keyring.unwrap()).await.unwrap());
        let tables = tables::engine::Engine::new(tables::engine::EngineConfig {
            kv: kv.clone(),
            runtime: runtime.clone(),
            writer: writer.clone(),
            keychain,
        });
        let disk = Arc::new(SimDisk::new(DRIVE_BYTES, 1));
        let drive = Arc::new(open_drive(disk.clone(), runtime.clone(), min_free_bytes));
        let objects = start_objects(kv.clone(), runtime.clone(), drive.clone()).await;
        let gate = Gate::new(kv.clone()).in_region(REGION);
        let caller = root();
        let context = RequestContext::at(clock.now());
        let proof = gate.authorize::<CreateBucket>(&caller, bucket_name(), &context).await.unwrap();
        objects.create_bucket(proof).await.unwrap();
        let jobs = Jobs::new(kv.clone(), runtime.clone(), writer.clone());
        let region = REGION.to_owned();
        let config = BackupConfig {
            kv,
            runtime,
            writer,
            tables,
            objects,
            gate,
            region,
            write_item,
            read_item,
        };
        Self { backups: TableBackups::new(config), jobs, clock, commits_left, disk, drive, caller }
    }

    fn context(&self) -> RequestContext {
        RequestContext::at(self.clock.now())
    }

    pub(super) async fn may<A: Action<Resource = TableRef>>(&self, table: &str) -> Authorized<A> {
        let name = TableName::new(table).unwrap();
        self.backups.gate.authorize::<A>(&self.caller, name, &self.context()).await.unwrap()
    }

    pub(super) async fn bucket(&self) -> Result<BucketRef, Refusal> {
        let gate = &self.backups.gate;
        let proof =
            gate.authorize::<ListBucket>(&self.caller, bucket_name(), &self.context()).await?;
        Ok(proof.resource().clone())
    }

    async fn author(&self) -> Author {
        self.backups.gate.author(Requester::new(&self.caller, &self.context())).await.unwrap()
    }

    async fn target<A: Action<Resource = TableRef>>(&self, table: &str) -> RestoreTarget<A> {
        let proof = self.may(table).await;
        let definition = Definition::new(&spec()).unwrap();
        RestoreTarget { proof, definition, settings: Settings::default() }
    }

    /// Makes a table with point-in-time recovery.
    pub(super) async fn create_table(&self, table: &str, ids: &[&str]) {
        let tables = &self.backups.tables;
        tables
            .create_table(self.may(table).await, &spec(), Settings::default(), None)
            .await
            .unwrap();
        for id in ids {
            tables.put_item(self.may(table).await, item(id), None).await.unwrap();
        }
        self.backups.set_recovery(self.may(table).await, Some(1)).await.unwrap();
    }

    /// Stores a file with one item, under that item's id.
    pub(super) async fn create_file(&self, id: &str) {
        self.put(id, line(id)).await;
    }

    pub(super) async fn put(&self, key: &str, text: String) {
        let place = (bucket_name(), ObjectKey::new(key).unwrap());
        let gate = &self.backups.gate;
        let proof =
            gate.authorize::<PutObject>(&self.caller, place, &self.context()).await.unwrap();
        let request = PutRequest::of_bytes(text.into(), "application/json");
        self.backups.objects.put_object(proof, request).await.unwrap();
    }

    /// Whether the table exists, in any phase.
    pub(super) async fn has_table(&self, table: &str) -> bool {
        self.backups.tables.describe_table(self.may(table).await).await.is_ok()
    }

    pub(super) async fn serves(&self, table: &str, id: &str) -> bool {
        let found = self.backups.tables.get_item(self.may(table).await, &item(id), true).await;
        matches!(found, Ok(Some(_)))
    }

    /// Restores this backup of `source`, or else its latest state.
    pub(super) async fn restore(
        &self,
        source: &str,
        backup: Option<&Transfer>,
        target: &str,
    ) -> Result<Description, BackupError> {
        let source = match backup {
            Some(backup) => RestoreSource::Backup(self.may(source).await, backup.id.clone()),
            None => RestoreSource::Time(self.may(source).await, None),
        };
        self.backups.restore(source, self.target(target).await).await
    }

    pub(super) async fn restore_to(
        &self,
        source: &str,
        time: UnixMillis,
        target: &str,
    ) -> Result<Description, BackupError> {
        let source = RestoreSource::Time(self.may(source).await, Some(time));
        self.backups.restore(source, self.target(target).await).await
    }

    pub(super) async fn put_item(&self, table: &str, id: &str) {
        self.backups.tables.put_item(self.may(table).await, item(id), None).await.unwrap();
    }

    pub(super) async fn export(&self, table: &str, prefix: &str) -> Transfer {
        let bucket = self.bucket().await.unwrap();
        let author = self.author().await;
        let order = ExportOrder {
            time: None,
            bucket,
            prefix: prefix.to_owned(),
            encryption: ExportEncryption::default(),
            token: None,
            author,
        };
        self.backups.export(self.may(table).await, order).await.unwrap()
    }

    pub(super) async fn import(&self, prefix: &str, table: &str) -> Result<Transfer, BackupError> {
        let order = ImportOrder {
            bucket: self.bucket().await.unwrap(),
            prefix: prefix.to_owned(),
            format: ImportFormat::Json,
            request: serde_json::Value::Null,
            token: None,
            author: self.author().await,
        };
        self.backups.import(self.target(table).await, order).await
    }

    pub(super) async fn current(&self, transfer: &Transfer) -> Transfer {
        self.backups.read(transfer.table.owner, &transfer.id).await.unwrap().unwrap().0
    }

    pub(super) async fn step(&self, transfer: &Transfer) -> Transfer {
        let found = self.backups.read(transfer.table.owner, &transfer.id).await;
        let (current, read) = found.unwrap().unwrap();
        self.backups.take_step(current, read).await.unwrap().unwrap()
    }

    /// Lets a temporary key make the further requests. Its session policy allows all but `deny`.
    pub(super) fn begin_session(&mut self, deny: &serde_json::Value) {
        let allow = serde_json::json!({ "Effect": "Allow", "Action": "*", "Resource": "*" });
        let policy = serde_json::json!({ "Version": "2012-10-17", "Statement": [allow, deny] });
        let issued_at = self.clock.now();
        self.caller.access_key = AccessKeyId::new("TEMPORARY").unwrap();
        self.caller.credential = CredentialKind::Temporary(Arc::new(Session {
            origin: SessionOrigin::Key(SourceKey::Configured(root().access_key)),
            key_generation: None,
            assumed_by: None,
            is_login: false,
            issued_at,
            expires_at: UnixMillis(issued_at.0 + SESSION_MS),
            policies: Some(SessionPolicies {
                inline: Some(policy.to_string()),
                attached: Vec::new(),
            }),
            tags: Vec::new(),
            claims: Vec::new(),
        }));
    }

    /// Runs until all transfers have ended and have cleaned up.
    pub(super) async fn run_jobs(&self) {
        let throttle = Arc::new(Throttle::new(self.clock.clone(), 1.0));
        let kind: Arc<dyn JobKind> = Arc::new(self.backups.clone());
        let mut runner = JobRunner::new(self.jobs.clone(), throttle, vec![kind]);
        loop {
            runner.step().await.unwrap();
            let jobs = self.jobs.list().await.unwrap();
            let unfinished = self.backups.read_unfinished(None).await.unwrap();
            if unfinished.is_empty() && jobs.iter().all(|job| job.state != JobState::Running) {
                return;
            }
            assert!(self.clock.monotonic() < Duration::from_secs(120), "{jobs:?} {unfinished:?}");
        }
    }
}
