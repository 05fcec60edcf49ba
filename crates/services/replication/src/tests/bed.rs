//! A bucket with object lock, and its link to a target in memory. The objects are small, so the engine needs no drives.

use std::collections::HashMap;
use std::sync::Arc;

use bucket_rules::{ReplicationRule, ReplicationRules};
use feed::{DeliveryOutcome, FeedStore, FeedTuning};
use kv::memory::Memory;
use kv::{Batch, Kv, control};
use net::LocalTransport;
use object_records::name::{self, NameRecord};
use object_records::object::Object;
use object_records::replica::ReplicaSource;
use object_records::{Home, Place, Record as _};
use objects::*;
use outbound::{OutboundClient, OutboundOptions};
use placement::Layout;
use runtime::disk::SimDisk;
use runtime::{Runtime, Throttle};
use tenancy::action::{Action, VersionedAction};
use tenancy::{Authorized, Gate, ObjectRef, Principal, RequestContext};
use types::{AccessKeyId, AccountId, BucketName, ObjectKey, UnixMillis, VersionId};

use super::target::MemoryTarget;
use crate::sink::LinkSink;
use crate::task::{LinkTask, TaskKind};
use crate::{Replication, ReplicationTarget, TargetKind, TargetLimits, VersionDifference};

pub(super) struct Bed {
    pub(super) engine: Engine,
    pub(super) target: Arc<MemoryTarget>,
    pub(super) sink: LinkSink,
    gate: Gate,
}

/// A version at the source.
#[derive(Clone)]
pub(super) struct Written {
    pub(super) key: String,
    pub(super) name: VersionName,
}

fn bucket() -> BucketName {
    BucketName::new("ledger").expect("a name")
}

fn root() -> Principal {
    let account = AccountId::new(1).expect("an account");
    Principal::root(account, AccessKeyId::new("AKTEST").expect("a key id"))
}

async fn start_engine(kv: &Arc<dyn Kv>, runtime: &Runtime) -> Engine {
    let layout = Layout::empty();
    let config = EngineConfig {
        kv: kv.clone(),
        carrier: Arc::new(LocalTransport::new(HashMap::new())),
        geometry: default_geometry(&layout),
        layout,
        throttle: Arc::new(Throttle::new(runtime.clock.clone(), 1.0)),
        runtime: runtime.clone(),
        region: "us-east-1".to_owned(),
        label: "test".to_owned(),
        memory_budget_bytes: 64 << 20,
        cache_bytes: 0,
        keys: KeySources::seeded(1),
        upkeep: UpkeepOptions::default(),
    };
    let engine = Engine::start(config).await.expect("an engine");
    let mut batch = Batch::default();
    batch.put(control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":5}"#);
    kv::commit_known(&**kv, engine.next_batch_id(), batch).await.expect("a commit");
    engine
}

impl Bed {
    pub(super) async fn new(kind: TargetKind, limits: TargetLimits) -> Self {
        let runtime = Runtime::real();
        let kv: Arc<dyn Kv> = Memory::new();
        let engine = start_engine(&kv, &runtime).await;
        let gate = Gate::new(kv.clone());
        let proof = gate.authorize(&root(), bucket(), &RequestContext::default()).await;
        let setup = BucketSetup { has_lock: true, ..BucketSetup::default() };
        engine.create_bucket_with(proof.expect("allowed"), setup).await.expect("a bucket");

        let ids = engine.clone();
        let disk = SimDisk::new(1 << 20, 1);
        let outbound =
            OutboundClient::new(&OutboundOptions::default(), &disk, runtime.clock.clone());
        let replication = Replication {
            feeds: FeedStore {
                kv,
                writer: Arc::new(move || ids.next_batch_id()),
                runtime,
                tuning: FeedTuning::SMALL,
            },
            engine: engine.clone(),
            gate: gate.clone(),
            keychain: engine.bucket_keys().keychain().clone(),
            outbound: outbound.expect("a client"),
        };
        let rule = ReplicationRule {
            is_enabled: true,
            destination: "copy".to_owned(),
            deletes: Some(limits.keeps_deleted != Some(true)),
            existing: Some(true),
            ..ReplicationRule::default()
        };
        let rules = ReplicationRules { rules: vec![rule], ..ReplicationRules::default() };
        // Only a replicated bucket notes the times of its tags and holds.
        let source = gate.own_replication(bucket()).await.expect("a bucket");
        let store_rules = |stored: &mut ReplicationRules| {
            stored.clone_from(&rules);
            Ok::<_, Failure>(())
        };
        engine.change_replication_rules(&source, store_rules).await.expect("rules");
        let record = ReplicationTarget {
            v: 1,
            bucket: bucket().to_string(),
            bucket_id: source.resource().id,
            name: "copy".to_owned(),
            url: String::new(),
            region: String::new(),
            kind,
            is_unversioned: false,
            bandwidth: None,
            limits,
            sealed_secret: String::new(),
            recovery: Default::default(),
        };
        let target = Arc::new(MemoryTarget::default());
        let link = replication.link_to(target.clone(), record, rules, None).await.expect("a link");
        Self { engine, target, sink: LinkSink::new(replication.feeds, link), gate }
    }

    pub(super) async fn on<A: Action<Resource = ObjectRef>>(&self, key: &str) -> Authorized<A> {
        let object = (bucket(), ObjectKey::new(key).expect("a key"));
        self.gate.authorize(&root(), object, &RequestContext::default()).await.expect("allowed")
    }

    pub(super) async fn on_version<A: VersionedAction>(
        &self,
        version: &Written,
    ) -> VersionProof<A> {
        VersionProof::Named(self.on(&version.key).await, version.name)
    }

    /// Writes a version with user metadata.
    pub(super) async fn put(&self, key: &str, lock: ObjectLock) -> Written {
        let mut request = PutRequest::of_bytes(key.to_owned().into(), "text/plain");
        request.options.lock = lock;
        request.headers.user.insert("owner".to_owned(), "ada".to_owned());
        let written = self.engine.put_object(self.on(key).await, request).await.expect("a put");
        Written { key: key.to_owned(), name: written.version.expect("a version") }
    }

    /// Writes a version under SSE-C.
    pub(super) async fn put_with_customer_key(&self, key: &str) -> Written {
        let mut request = PutRequest::of_bytes(key.to_owned().into(), "text/plain");
        let customer_key = CustomerKey::new(&[7; 32]).expect("256 bits");
        request.options.encryption = EncryptionRequest::Customer(customer_key);
        let written = self.engine.put_object(self.on(key).await, request).await.expect("a put");
        Written { key: key.to_owned(), name: written.version.expect("a version") }
    }

    /// Writes a version as `mirror` imports it, with an ETag that is not its MD5.
    pub(super) async fn put_with_foreign_etag(&self, key: &str) -> Written {
        let mut request = PutRequest::of_bytes(key.to_owned().into(), "text/plain");
        let name = VersionName::Uuid(VersionId::new(7));
        request.options.replica = Some(Box::new(ReplicaSource {
            name,
            written_ns: None,
            etag: Some(Etag::of_md5([0x11; 16])),
            tags_at: UnixMillis(0),
            hold_at: UnixMillis(0),
            revives: false,
            is_import: true,
            is_bypass_denied: false,
            removed_at: None,
            origin: None,
        }));
        self.engine.put_object(self.on(key).await, request).await.expect("a put");
        Written { key: key.to_owned(), name }
    }

    /// Whether its lock has let it go, with the bypass.
    pub(super) async fn remove(&self, version: &Written) -> bool {
        let request = DeleteRequest {
            proof: self.on_version(version).await,
            conditions: DeleteConditions::default(),
            bypass: Some(self.on(&version.key).await),
            reader: None,
        };
        self.engine.delete_object(request).await.is_ok()
    }

    /// Records that a removed version was unreadable. Without drives, the engine never finds that itself.
    pub(super) async fn note_unreadable(&self, version: &Written) {
        let kv = &*self.sink.feeds.kv;
        let place = Place { home: Home::of(self.sink.link.target.bucket_id), key: &version.key };
        let key = name::key(place, version.name);
        let found = kv.get(&key).await.expect("a read").expect("a removal");
        let record = NameRecord::decode(&found.value).expect("a record");
        let mut batch = Batch::default();
        batch.put(key, NameRecord { was_unreadable: true, ..record }.encode());
        kv::commit_known(kv, self.engine.next_batch_id(), batch).await.expect("a commit");
    }

    pub(super) async fn source(&self, version: &Written) -> Object {
        let found = self.sink.link.read(&version.key, Some(version.name)).await.expect("a read");
        found.expect("a version").version.object().expect("an object").clone()
    }

    pub(super) async fn deliver(&self, version: &Written, kind: TaskKind) -> DeliveryOutcome {
        let revision = self.sink.feeds.kv.revision().await.expect("a revision");
        let task = LinkTask { key: version.key.clone(), name: version.name, kind, revision };
        self.sink.attempt(&task).await.expect("no outage")
    }

    /// The differences and the omissions that `replicate verify` lists.
    pub(super) async fn verify(&self) -> [Vec<VersionDifference>; 2] {
        let mut found = [Vec::new(), Vec::new()];
        let mut position = None;
        loop {
            let page = self.sink.verify_page(position.as_deref()).await.expect("a page");
            found[0].extend(page.differences);
            found[1].extend(page.omissions);
            position = page.next;
            if position.is_none() {
                return found;
            }
        }
    }
}
