//! Bucket keys on a store in memory, with a simulated clock and a key service that can fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use futures::future::join_all;
use keys::Keyring;
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Kv, commit_known};
use parking_lot::Mutex;
use runtime::{Runtime, SimClock, SimEntropy};
use tenancy::directory::{self, BucketEntry};
use tenancy::{BucketRef, RotationKind, Stage};
use types::{AccountId, BatchId, BucketId, BucketName, ErrorKind, SessionId, UnixMillis, hex};
use zeroize::Zeroizing;

use crate::KeyChoice::{Managed, Named};
use crate::named::STATE_LIFE;
use crate::record::{KEYS_MAX, KeyEntry};
use crate::wrapping::{SERVICE_DEADLINE, SERVICE_KEY_LIFE};
use crate::*;

mod thefts;

const DATA_KEY: [u8; 32] = [7; 32];

#[derive(Clone, Copy, Default, PartialEq)]
enum ServiceFault {
    #[default]
    None,
    Sealed,
    Hangs,
    DeniesDecryption,
}

#[derive(Default)]
struct FakeService {
    fault: Mutex<ServiceFault>,
    calls: AtomicU64,
    is_decrypt_only: AtomicBool,
}

impl FakeService {
    async fn admit(&self, is_decryption: bool) -> Result<(), ServiceError> {
        self.calls.fetch_add(1, Relaxed);
        tokio::task::yield_now().await;
        let fault = *self.fault.lock();
        match fault {
            ServiceFault::Sealed => Err(ServiceError("sealed".to_owned())),
            ServiceFault::Hangs => std::future::pending().await,
            ServiceFault::DeniesDecryption if is_decryption => Err(ServiceError("denied".into())),
            _ => Ok(()),
        }
    }
}

#[async_trait::async_trait]
impl KeyService for FakeService {
    fn wraps_new_keys(&self) -> bool {
        !self.is_decrypt_only.load(Relaxed)
    }

    async fn encrypt(&self, plaintext: &[u8]) -> Result<ServiceCiphertext, ServiceError> {
        self.admit(false).await?;
        Ok(ServiceCiphertext { key: "key".to_owned(), ciphertext: hex::encode(plaintext) })
    }

    async fn decrypt(
        &self,
        wrapped: &ServiceCiphertext,
    ) -> Result<Zeroizing<Vec<u8>>, ServiceError> {
        self.admit(true).await?;
        Ok(Zeroizing::new(hex::decode(&wrapped.ciphertext).expect("hexadecimal")))
    }
}

struct TestCluster {
    kv: Arc<Memory>,
    clock: Arc<SimClock>,
    runtime: Runtime,
    writer: BatchIds,
    service: Arc<FakeService>,
}

impl TestCluster {
    async fn new() -> Self {
        let (kv, clock, session) =
            (Memory::new(), Arc::new(SimClock::default()), SessionId::new(1));
        kv.open_session(session, "test", UnixMillis(0)).await.expect("it opens");
        let sequence = AtomicU64::new(1);
        let writer: BatchIds =
            Arc::new(move || BatchId { session, sequence: sequence.fetch_add(1, Relaxed) });
        let runtime = Runtime { clock: clock.clone(), entropy: Arc::new(SimEntropy::new(9)) };
        Self { kv, clock, runtime, writer, service: Arc::default() }
    }

    async fn start(&self, sources: KeySources) -> BucketKeys {
        let (runtime, writer) = (self.runtime.clone(), self.writer.clone());
        BucketKeys::open(self.kv.clone(), runtime, writer, sources).await.expect("it opens")
    }

    async fn with_keyring(&self) -> BucketKeys {
        self.start(KeySources::seeded(1)).await
    }

    async fn with_service(&self) -> BucketKeys {
        self.start(KeySources { service: Some(self.service.clone()), ..KeySources::seeded(1) })
            .await
    }

    async fn commit(&self, batch: Batch) -> types::Revision {
        let committed = commit_known(&*self.kv, (self.writer)(), batch).await;
        committed.expect("it answers").expect("no conflict")
    }

    /// Creates a bucket that belongs to the account of the same number.
    async fn bucket(&self, number: u64) -> BucketRef {
        let name = BucketName::new(&format!("bucket-{number}")).expect("a name");
        let (id, owner) = (BucketId::new(number), AccountId::new(number).expect("an account"));
        let (mut batch, created_at) = (Batch::default(), UnixMillis(0));
        let entry = BucketEntry {
            v: 1,
            id,
            owner,
            created_at_ms: created_at,
            has_access: false,
            has_quota: false,
            is_internal: false,
        };
        directory::claim(&mut batch, &name, &entry).expect("a batch");
        BucketRef {
            name,
            id,
            owner,
            created_at,
            sharing: Default::default(),
            directory_revision: self.commit(batch).await,
            has_quota: false,
        }
    }

    async fn faults(&self, keyrings: &[Keyring]) -> Vec<KeyFault> {
        let (reader, mut faults) = (self.kv.snapshot().await.expect("a snapshot"), Vec::new());
        verify(&*reader, keyrings, &mut |fault| faults.push(fault)).await.expect("it reads");
        faults
    }
}

async fn assert_opens(keys: &BucketKeys, bucket: &BucketRef, wrapped: &[u8]) {
    assert_eq!(*keys.unwrap(bucket.id, wrapped).await.expect("it opens").key, DATA_KEY);
}

#[tokio::test]
async fn a_data_key_opens_in_every_process_and_only_in_its_bucket() {
    let cluster = TestCluster::new().await;
    let (one, two) = (cluster.with_service().await, cluster.with_service().await);
    let (bucket, other) = (cluster.bucket(1).await, cluster.bucket(2).await);
    // The service yields, so both processes create a key, and one loses.
    let both = [&one, &two].map(|keys| keys.wrap(&bucket, Managed, &DATA_KEY));
    for wrapped in join_all(both).await {
        let mut wrapped = wrapped.expect("wrapped");
        assert_eq!(wrapped.len(), WRAPPED_BYTES);
        assert_opens(&cluster.with_service().await, &bucket, &wrapped).await;
        assert!(matches!(one.unwrap(other.id, &wrapped).await, Err(KeyError::Damaged)));
        wrapped[40] ^= 1;
        assert!(matches!(one.unwrap(bucket.id, &wrapped).await, Err(KeyError::Damaged)));
    }
    assert_eq!(one.read_record(bucket.id).await.expect("read").expect("there").0.keys.len(), 1);
}

#[tokio::test]
async fn warm_keys_need_no_record_and_a_deleted_bucket_gets_none() {
    let cluster = TestCluster::new().await;
    let (keys, bucket) = (cluster.with_keyring().await, cluster.bucket(1).await);
    keys.wrap(&bucket, Managed, &DATA_KEY).await.expect("wrapped");
    assert!(keys.has_keys().await.expect("it answers"));
    let mut batch = Batch::default();
    directory::release(&mut batch, &bucket.name, bucket.owner, bucket.directory_revision)
        .expect("a batch");
    release(&mut batch, bucket.id).expect("a batch");
    cluster.commit(batch).await;
    let wrapped = keys.wrap(&bucket, Managed, &DATA_KEY).await.expect("cached");
    assert_opens(&keys, &bucket, &wrapped).await;
    let cold = cluster.with_keyring().await.wrap(&bucket, Managed, &DATA_KEY).await;
    assert!(matches!(cold, Err(KeyError::NoSuchBucket)));
    assert!(!keys.has_keys().await.expect("it answers"));
}

#[tokio::test]
async fn a_missing_keyring_is_unavailable_and_creates_nothing() {
    let cluster = TestCluster::new().await;
    let (bucket, empty) = (cluster.bucket(1).await, cluster.bucket(2).await);
    let keys = cluster.with_keyring().await;
    let wrapped = keys.wrap(&bucket, Managed, &DATA_KEY).await.expect("wrapped");
    for sources in [KeySources::default(), KeySources::seeded(2)] {
        let keyrings = Vec::from_iter(sources.keyring.clone());
        assert_eq!(cluster.faults(&keyrings).await, [KeyFault::KeyringMissing(bucket.id)]);
        let lacking = cluster.start(sources).await;
        assert!(matches!(lacking.unwrap(bucket.id, &wrapped).await, Err(KeyError::NoKeyring)));
        let error = lacking.wrap(&empty, Managed, &DATA_KEY).await.expect_err("refused");
        assert_eq!(error.kind(), ErrorKind::Unavailable);
    }
    assert_eq!(cluster.faults(&Vec::from_iter(KeySources::seeded(1).keyring)).await, []);
}

#[tokio::test]
async fn named_keys_belong_to_one_tenant_and_can_be_disabled() {
    let cluster = TestCluster::new().await;
    let (here, there) = (cluster.with_keyring().await, cluster.with_keyring().await);
    let (bucket, foreign) = (cluster.bucket(1).await, cluster.bucket(2).await);
    let name: KeyName = "app".parse().expect("a name");
    let created = here.create_named(bucket.owner, &name).await.expect("created");
    assert_eq!(here.list_named(bucket.owner).await.expect("listed"), [created]);
    assert_eq!(here.list_named(foreign.owner).await.expect("listed"), []);
    for key_id in ["app", "arn:aws:kms:us-east-1:000000000001:key/app"] {
        let refused = here.wrap(&foreign, Named(key_id), &DATA_KEY).await;
        assert!(matches!(refused, Err(KeyError::NoSuchKey(_))), "{key_id}");
    }
    let wrapped = here.wrap(&bucket, Named("alias/app"), &DATA_KEY).await.expect("wrapped");
    let default = here.wrap(&bucket, Named(DEFAULT_KEY_ID), &DATA_KEY).await.expect("wrapped");
    assert_opens(&there, &bucket, &wrapped).await;

    here.set_enabled(bucket.owner, &name, false).await.expect("disabled");
    assert!(!here.create_named(bucket.owner, &name).await.expect("it exists").is_enabled);
    let refused = here.wrap(&bucket, Named("app"), &DATA_KEY).await;
    assert!(matches!(refused, Err(KeyError::Disabled(_))));
    cluster.clock.advance(STATE_LIFE);
    assert!(matches!(there.unwrap(bucket.id, &wrapped).await, Err(KeyError::Disabled(_))));
    assert_opens(&there, &bucket, &default).await;
    there.set_enabled(bucket.owner, &name, true).await.expect("enabled");
    assert_opens(&there, &bucket, &wrapped).await;
}

#[tokio::test]
async fn a_bucket_at_its_limit_of_named_keys_still_gets_its_own_key() {
    let cluster = TestCluster::new().await;
    let (keys, bucket) = (cluster.with_keyring().await, cluster.bucket(1).await);
    keys.wrap(&bucket, Named(DEFAULT_KEY_ID), &DATA_KEY).await.expect("wrapped");
    let (mut record, revision) = keys.read_record(bucket.id).await.expect("read").expect("there");
    let named = |n| KeyEntry { name: format!("key-{n}").parse().ok(), ..record.keys[0].clone() };
    record.keys = (0..KEYS_MAX).map(named).collect();
    let (mut batch, key) = (Batch::default(), record::record_key(bucket.id).expect("a key"));
    kv::control::put(&mut batch, key, Some(revision), &record).expect("a batch");
    cluster.commit(batch).await;
    keys.create_named(bucket.owner, &"app".parse().expect("a name")).await.expect("created");
    let refused = keys.wrap(&bucket, Named("app"), &DATA_KEY).await;
    assert!(matches!(refused, Err(KeyError::TooManyKeys)));
    keys.wrap(&bucket, Managed, &DATA_KEY).await.expect("wrapped");
}

#[tokio::test]
async fn requests_share_one_call_to_the_service_and_its_deadline() {
    let cluster = TestCluster::new().await;
    let (keys, bucket) = (cluster.with_service().await, cluster.bucket(1).await);
    let calls = || cluster.service.calls.swap(0, Relaxed);
    let wrap_many = || join_all((0..20).map(|_| keys.wrap(&bucket, Managed, &DATA_KEY)));
    assert!(wrap_many().await.iter().all(Result::is_ok));
    assert_eq!(calls(), 2, "one encryption and its verification");
    *cluster.service.fault.lock() = ServiceFault::Hangs;
    assert!(wrap_many().await.iter().all(Result::is_ok));
    assert_eq!(calls(), 0);

    cluster.clock.advance(SERVICE_KEY_LIFE);
    let mut waiting = Box::pin(wrap_many());
    assert!(futures::poll!(&mut waiting).is_pending());
    cluster.clock.advance(SERVICE_DEADLINE);
    for result in waiting.await {
        assert!(matches!(result, Err(KeyError::Service(why)) if why.contains("within 5 s")));
    }
    assert_eq!(calls(), 1);
    *cluster.service.fault.lock() = ServiceFault::None;
    assert!(wrap_many().await.iter().all(Result::is_ok));
    assert_eq!(calls(), 1);
}

#[tokio::test]
async fn a_failing_service_never_falls_back_to_the_keyring() {
    let cluster = TestCluster::new().await;
    let (keys, bucket) = (cluster.with_service().await, cluster.bucket(1).await);
    for fault in [ServiceFault::Sealed, ServiceFault::DeniesDecryption] {
        *cluster.service.fault.lock() = fault;
        let error = keys.wrap(&bucket, Managed, &DATA_KEY).await.expect_err("refused");
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert!(!keys.has_keys().await.expect("it answers"));
    }
}

#[tokio::test]
async fn keys_move_to_the_service_and_back() {
    let cluster = TestCluster::new().await;
    let (keys, bucket) = (cluster.with_keyring().await, cluster.bucket(1).await);
    let wrapped = keys.wrap(&bucket, Managed, &DATA_KEY).await.expect("wrapped");
    keys.wrap(&bucket, Named(DEFAULT_KEY_ID), &DATA_KEY).await.expect("wrapped");
    assert_eq!(cluster.with_service().await.rewrap_all().await.expect("moved"), 2);
    let without = cluster.with_keyring().await;
    assert!(matches!(without.unwrap(bucket.id, &wrapped).await, Err(KeyError::Service(_))));
    assert!(without.rewrap_all().await.is_err());
    assert_opens(&cluster.with_service().await, &bucket, &wrapped).await;
    cluster.service.is_decrypt_only.store(true, Relaxed);
    assert_eq!(cluster.with_service().await.rewrap_all().await.expect("moved"), 2);
    assert_opens(&without, &bucket, &wrapped).await;
}

#[tokio::test]
async fn after_a_rotation_the_new_keys_alone_open_every_bucket() {
    let cluster = TestCluster::new().await;
    let (keys, bucket) = (cluster.with_keyring().await, cluster.bucket(1).await);
    let wrapped = keys.wrap(&bucket, Managed, &DATA_KEY).await.expect("wrapped");
    let keychain = keys.keychain();
    let renewed = keychain.keyring().expect("a keyring").renewed(&*cluster.runtime.entropy);
    keychain.announce(renewed.clone(), RotationKind::Routine).await.expect("announced");
    let Ok(Stage::Spreading(next)) = keychain.stage().await else { panic!("another stage") };
    keychain.use_next(&next).await.expect("in use");
    let sealer = keychain.sealer().await.expect("it answers").expect("a sealer");
    assert_eq!(keys.rewrap_former(&sealer).await.expect("a pass"), 1);
    assert_eq!(keys.rewrap_former(&sealer).await.expect("a pass"), 0);
    keychain.release_former(&sealer).await.expect("released");
    let (spare, ..) = keychain.spare().await.expect("it answers");
    assert_eq!(spare.len(), 2);
    let sources = KeySources { keyring: Some(renewed.without(&spare)), service: None };
    assert_opens(&cluster.start(sources).await, &bucket, &wrapped).await;
}
