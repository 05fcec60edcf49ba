//! One site, and short forms of what its clients do.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use erasure::Geometry;
use feed::{FeedKeeper, FeedStore, FeedTuning};
use kv::interpose::{Interposed, Interposer};
use kv::memory::Memory;
use kv::{Batch, Key, Kv, KvError, Outcome, Write, control};
use net::LocalTransport;
use object_records::Record as _;
use object_records::bucket::{self, Bucket};
use objects::*;
use placement::{Drive, DriveRole, DriveTier, Layout};
use runtime::disk::SimDisk;
use runtime::{Clock, Entropy as _, Progress, Runtime, SimEntropy, Throttle, Worker as _};
use shards::{DRIVE_VERSION, Identity, Store, StoreOptions};
use standby::{PartMode, SitePart as _};
use tenancy::action::{Action, DeleteObject, VersionedAction};
use tenancy::sharing::BucketAccess;
use tenancy::site::{SiteRecord, SiteRole};
use tenancy::{Authorized, BucketRef, Gate, ObjectRef, Principal, RequestContext};
use types::{
    AccessKeyId, AccountId, BatchId, BucketName, DriveId, NodeId, ObjectKey, PartNumber, UnixMillis,
};

use crate::BucketsPart;
use crate::tuning::Tuning;

pub(super) const HOUR: Duration = Duration::from_secs(3600);
/// Lengths that lie beside the record, in a blob that fits into a call, and in one that travels in chunks.
pub(super) const INLINE: usize = 100;
pub(super) const SMALL: usize = 3000;
pub(super) const LARGE: usize = 10_000;

pub(super) const TUNING: Tuning = Tuning {
    piece_bytes: 4096,
    page_rows: 3,
    window_slots: 8,
    failed_max: 2,
    first_pause: Duration::from_micros(100),
    save_pause: Duration::ZERO,
    comparison_pause: Duration::from_secs(1000 * 24 * 3600),
    repair_pause: Duration::from_millis(5),
    page_pause: Duration::ZERO,
};

/// The real clock, which a test can move forward.
pub(super) struct TestClock {
    real: Arc<dyn Clock>,
    ahead_ms: AtomicU64,
}

impl TestClock {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { real: Runtime::real().clock, ahead_ms: AtomicU64::new(0) })
    }

    pub(super) fn advance(&self, by: Duration) {
        self.ahead_ms.fetch_add(by.as_millis() as u64, Ordering::SeqCst);
    }
}

#[async_trait::async_trait]
impl Clock for TestClock {
    fn now(&self) -> UnixMillis {
        UnixMillis(self.real.now().0 + self.ahead_ms.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> Duration {
        self.real.monotonic() + Duration::from_millis(self.ahead_ms.load(Ordering::SeqCst))
    }

    async fn sleep(&self, duration: Duration) {
        self.real.sleep(duration).await;
    }
}

/// Once armed, it refuses the next commit that notes a bucket's objects under clients' keys.
#[derive(Default)]
pub(super) struct FlagRefusal(AtomicBool);

impl FlagRefusal {
    pub(super) fn arm(&self) {
        self.0.store(true, Ordering::SeqCst);
    }

    pub(super) fn is_armed(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

#[async_trait::async_trait]
impl Interposer for FlagRefusal {
    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        let sets_flag = |write: &Write| {
            matches!(write, Write::Put(key, value) if bucket::parse_key(key.as_bytes()).is_some()
                && Bucket::decode(value).is_ok_and(|it| it.flags.site.has_customer_keys))
        };
        if batch.writes.iter().any(sets_flag) && self.0.swap(false, Ordering::SeqCst) {
            return Err(KvError::Unavailable("the test refuses the commit".to_owned()));
        }
        inner.commit(id, batch).await
    }
}

pub(super) struct Site {
    pub(super) engine: Engine,
    pub(super) kv: Arc<dyn Kv>,
    pub(super) runtime: Runtime,
    pub(super) part: Arc<BucketsPart>,
    pub(super) tuning: Tuning,
    pub(super) record: SiteRecord,
    pub(super) gate: Gate,
    pub(super) drives: Arc<LocalTransport>,
    pub(super) flag_refusal: Arc<FlagRefusal>,
    principal: Principal,
}

pub(super) fn account() -> AccountId {
    AccountId::new(1).expect("an account")
}

pub(super) fn name(text: &str) -> BucketName {
    BucketName::new(text).expect("a name")
}

/// Bytes that differ between seeds.
pub(super) fn content(len: usize, seed: u64) -> Bytes {
    let mut bytes = vec![0; len];
    SimEntropy::new(seed).fill(&mut bytes);
    bytes.into()
}

pub(super) fn request(bytes: Bytes, options: WriteOptions) -> PutRequest {
    PutRequest { options, ..PutRequest::of_bytes(bytes, "text/plain") }
}

fn drives(runtime: &Runtime, seed: u64) -> (Arc<LocalTransport>, Layout) {
    let disk = Arc::new(SimDisk::new(256 << 20, seed));
    let mut stores = HashMap::new();
    let mut layout = Layout::empty();
    for number in 1..=3 {
        let id = DriveId::new(number);
        let node = NodeId::new(number);
        let dir = Path::new("/").join(format!("drive-{number}"));
        let identity = Identity {
            v: DRIVE_VERSION,
            cluster: "00".to_owned(),
            drive: id,
            node,
            created_at_ms: 0,
        };
        Store::format(disk.clone(), &dir, &identity).expect("formatted");
        let options = StoreOptions {
            high_watermark: 1.0,
            min_free_bytes: 0,
            read_threads: 1,
            write_threads: 1,
            segment_bytes: 256 << 10,
            ..StoreOptions::default()
        };
        stores.insert(
            id,
            Store::open(disk.clone(), runtime.clone(), &dir, options).expect("a drive"),
        );
        layout.drives.push(Drive {
            id,
            node,
            zone: String::new(),
            tier: DriveTier::Hot,
            capacity_bytes: 1 << 40,
            state: DriveRole::Active,
            path_hint: String::new(),
        });
    }
    (Arc::new(LocalTransport::new(stores)), layout)
}

impl Site {
    /// An unpaired site with a keyring of its own. Its store is sliced for odd seeds.
    pub(super) async fn start(clock: Arc<TestClock>, seed: u64, tuning: Tuning) -> Self {
        let runtime = Runtime { clock, entropy: Arc::new(SimEntropy::new(seed)) };
        let kv: Arc<dyn Kv> = if seed.is_multiple_of(2) { Memory::new() } else { Memory::sliced() };
        let flag_refusal = Arc::new(FlagRefusal::default());
        let kv: Arc<dyn Kv> = Interposed::new(kv, flag_refusal.clone());
        let (drives, layout) = drives(&runtime, seed);
        let config = EngineConfig {
            kv: kv.clone(),
            carrier: drives.clone(),
            layout,
            geometry: Geometry::new(2, 1).expect("a geometry"),
            throttle: Arc::new(Throttle::new(runtime.clock.clone(), 1.0)),
            runtime: runtime.clone(),
            region: "us-east-1".to_owned(),
            label: "test".to_owned(),
            memory_budget_bytes: 128 << 20,
            cache_bytes: 0,
            keys: KeySources::seeded(seed),
            upkeep: UpkeepOptions::default(),
        };
        let engine = Engine::start(config).await.expect("an engine");
        let record = serde_json::json!({
            "v": 1, "pair": "0123", "other_url": "https://other.example", "other_cluster": types::ClusterId::new(1),
            "sealed_secret": "", "epoch": 1, "copy": 1, "keep_deleted_seconds": 7 * 24 * 3600, "role": "primary",
        });
        let site = Self {
            part: Arc::new(BucketsPart::tuned(engine.clone(), kv.clone(), runtime.clone(), tuning)),
            record: serde_json::from_value(record).expect("a record"),
            gate: Gate::new(kv.clone()),
            principal: Principal::root(account(), AccessKeyId::new("AKTEST").expect("a key id")),
            engine,
            kv,
            runtime,
            tuning,
            drives,
            flag_refusal,
        };
        site.write_record(control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":4}"#).await;
        site.engine.require_format_2("the test").await.expect("a finalized store");
        site
    }

    pub(super) async fn write_record(&self, key: Key, value: impl Into<Bytes>) {
        let mut batch = Batch::default();
        batch.put(key, value);
        kv::commit_known(&*self.kv, self.engine.next_batch_id(), batch).await.expect("a commit");
    }

    /// Stores the record with `role`, and gives the buckets `mode`.
    pub(super) async fn take_role(&mut self, role: SiteRole, mode: PartMode) {
        self.record.role = role;
        let value = control::encode(&self.record).expect("JSON");
        self.write_record(tenancy::site::key().expect("a key"), value).await;
        self.part.set_mode(mode, &self.record).await.expect("the mode is set");
    }

    /// Another process takes over the sending.
    pub(super) fn change_leader(&mut self) {
        let part = BucketsPart::tuned(
            self.engine.clone(),
            self.kv.clone(),
            self.runtime.clone(),
            self.tuning,
        );
        self.part = Arc::new(part);
    }

    pub(super) fn feeds(&self) -> FeedStore {
        let engine = self.engine.clone();
        FeedStore {
            kv: self.kv.clone(),
            writer: Arc::new(move || engine.next_batch_id()),
            runtime: self.runtime.clone(),
            tuning: FeedTuning::SMALL,
        }
    }

    /// Removes all but the last entry of each feed, whether or not they were read.
    pub(super) async fn overflow_feeds(&self) {
        FeedKeeper::new(self.feeds(), self.engine.clone(), 1)
            .step()
            .await
            .expect("the keeper's step");
    }

    /// Runs the engine's workers of these names until each is idle.
    pub(super) async fn work(&self, names: &[&str]) {
        let mut workers = self.engine.workers();
        for name in names {
            let worker =
                workers.iter_mut().find(|worker| worker.name() == *name).expect("a worker");
            worker.round_asked();
            while matches!(worker.step().await.expect("a step"), Progress::More) {}
        }
    }

    /// Frees all bytes that nothing references, and then runs the check of operators.
    pub(super) async fn collect_and_check(&self) -> object_check::Counts {
        for _ in 0..3 {
            self.work(&["oldest-read", "collect"]).await;
        }
        let mut problems = Vec::new();
        let reader = self.kv.snapshot().await.expect("a snapshot");
        let sessions = self.kv.sessions().await.expect("the sessions");
        let counts =
            object_check::check(&*reader, &sessions, None, &mut |it| problems.push(it)).await;
        assert_eq!(problems, []);
        counts.expect("a check")
    }

    pub(super) async fn on_account(&self) -> Authorized<tenancy::action::ListAllMyBuckets> {
        self.gate
            .authorize(&self.principal, account(), &RequestContext::default())
            .await
            .expect("allowed")
    }

    pub(super) async fn on_new_bucket(
        &self,
        bucket: &str,
    ) -> Authorized<tenancy::action::CreateBucket> {
        self.gate
            .authorize(&self.principal, name(bucket), &RequestContext::default())
            .await
            .expect("allowed")
    }

    pub(super) async fn on_bucket<A: Action<Resource = BucketRef>>(
        &self,
        bucket: &str,
    ) -> Authorized<A> {
        self.gate
            .authorize(&self.principal, name(bucket), &RequestContext::default())
            .await
            .expect("allowed")
    }

    pub(super) async fn on<A: Action<Resource = ObjectRef>>(
        &self,
        bucket: &str,
        key: &str,
    ) -> Authorized<A> {
        let object = (name(bucket), ObjectKey::new(key).expect("a key"));
        self.gate
            .authorize(&self.principal, object, &RequestContext::default())
            .await
            .expect("allowed")
    }

    pub(super) async fn on_version<A: VersionedAction>(
        &self,
        bucket: &str,
        key: &str,
        version: VersionName,
    ) -> VersionProof<A> {
        VersionProof::Named(self.on(bucket, key).await, version)
    }

    /// A bucket that takes ACLs and public policies.
    pub(super) async fn create(&self, bucket: &str, setup: BucketSetup) {
        let setup = BucketSetup { access: Some(BucketAccess::with_acls()), ..setup };
        self.engine
            .create_bucket_with(self.on_new_bucket(bucket).await, setup)
            .await
            .expect("a bucket");
    }

    pub(super) async fn put(&self, bucket: &str, key: &str, bytes: &Bytes) -> VersionName {
        self.put_with(bucket, key, bytes, WriteOptions::default()).await.expect("a put")
    }

    pub(super) async fn put_with(
        &self,
        bucket: &str,
        key: &str,
        bytes: &Bytes,
        options: WriteOptions,
    ) -> Result<VersionName, PutError> {
        let written = self
            .engine
            .put_object(self.on(bucket, key).await, request(bytes.clone(), options))
            .await?;
        Ok(written.version.unwrap_or(VersionName::Null))
    }

    /// An upload with checksums, whose parts have the numbers 2, 4, 6 and so on.
    pub(super) async fn put_parts(&self, bucket: &str, key: &str, bodies: &[Bytes]) {
        let checksum = Some((ChecksumAlgorithm::Crc32, ChecksumKind::Composite));
        let new = NewUpload { checksum, ..NewUpload::default() };
        let upload =
            self.engine.create_upload(self.on(bucket, key).await, new).await.expect("an upload").id;
        let mut parts = Vec::new();
        for (at, bytes) in (1..).zip(bodies) {
            let number = PartNumber::new(2 * at).expect("a number");
            let PutRequest { len, digests, body, .. } =
                request(bytes.clone(), WriteOptions::default());
            let part = PartRequest { upload, number, len, digests, body, customer_key: None };
            let etag =
                self.engine.put_part(self.on(bucket, key).await, part).await.expect("a part").etag;
            parts.push(CompletedPart { number, etag, checksum: None });
        }
        let request = CompleteRequest { parts, ..CompleteRequest::default() };
        self.engine
            .complete_upload(self.on(bucket, key).await, upload, request)
            .await
            .expect("an object");
    }

    pub(super) async fn delete(&self, bucket: &str, key: &str) {
        self.engine
            .delete_object(self.on::<DeleteObject>(bucket, key).await)
            .await
            .expect("a delete");
    }

    /// Removes a version, and bypasses a governance retention.
    pub(super) async fn remove(
        &self,
        bucket: &str,
        key: &str,
        version: VersionName,
    ) -> Result<DeleteOutcome, Failure> {
        let request = DeleteRequest {
            proof: self.on_version(bucket, key, version).await,
            conditions: DeleteConditions::default(),
            bypass: Some(self.on(bucket, key).await),
            reader: None,
        };
        self.engine.delete_object(request).await
    }

    /// Empties a bucket and deletes it, as clients do.
    pub(super) async fn destroy(&self, bucket: &str) {
        for version in self.versions(bucket).await {
            self.remove(bucket, version.key(), version.name).await.expect("a removal");
        }
        self.engine.delete_bucket(self.on_bucket(bucket).await).await.expect("a deleted bucket");
    }

    pub(super) async fn set_versioning(
        &self,
        bucket: &str,
        is_enabled: bool,
    ) -> Result<(), VersioningError> {
        self.engine.put_versioning(self.on_bucket(bucket).await, is_enabled).await
    }

    /// Lets everyone read the keys below `prefix`.
    pub(super) async fn publish(&self, bucket: &str, prefix: &str) -> Result<(), SharingError> {
        let policy = serde_json::json!({"Version": "2012-10-17", "Statement": [{
            "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject",
            "Resource": format!("arn:aws:s3:::{bucket}/{prefix}*"),
        }]});
        self.engine.put_bucket_policy(self.on_bucket(bucket).await, &policy.to_string()).await
    }
}
