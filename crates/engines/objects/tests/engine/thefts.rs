//! New keys after a theft, and the rewrite of old objects. The thief keeps every key that a replica and the keyring gave him.

use std::collections::BTreeSet;
use std::sync::Arc;

use keys::{KeyId, Part};
use kv::interpose::{Call, Interposed, Interposer};
use kv::{KvError, control};
use object_records::object::{self, Body, Object};
use object_records::seal::Seal;
use object_records::sealing_scan::{ScanKind, SealingScan};
use object_records::version::{self, Version};
use object_records::{Kind, Record as _, kind_of};
use objects::*;
use parking_lot::Mutex;
use runtime::{Progress, Runtime};
use tenancy::action::GetObject;
use tenancy::{RotationKind, Stage};
use types::{BucketId, UnixMillis, hex};

use crate::collect::all_is_clean;
use crate::forks;
use crate::sealing::{copy_request, customer, get, named, put, write};
use crate::support::*;

/// The record of an object, whether current, noncurrent or kept for a snapshot.
struct StoredVersion {
    bucket: BucketId,
    key: String,
    object: Object,
}

async fn versions(world: &World) -> Vec<StoredVersion> {
    let parse = |(record, value): (Vec<u8>, ::bytes::Bytes)| {
        let (bucket, key) = match kind_of(&record)?.1 {
            Kind::Current => object::parse_key(&record).map(|(id, key)| (id, key.to_owned()))?,
            kind @ (Kind::Noncurrent | Kind::Kept) => {
                version::parse_key(&record, kind).map(|(id, key, _)| (id, key))?
            }
            _ => return None,
        };
        let object = Version::decode(&value).expect("a version").object()?.clone();
        Some(StoredVersion { bucket, key, object })
    };
    world.records().await.into_iter().filter_map(parse).collect()
}

/// All versions without their bodies and keys.
async fn metadata(world: &World) -> Vec<Object> {
    let bare = |StoredVersion { object, .. }| {
        let seal = object.seal.clone().map(|seal| Seal { id: 0, wrapped: Vec::new(), ..seal });
        Object { body: Body::Inline, seal, ..object }
    };
    versions(world).await.into_iter().map(bare).collect()
}

struct Thief {
    bucket_keys: Vec<Part>,
    data_keys: BTreeSet<Vec<u8>>,
}

impl Thief {
    /// Reads the records as their documentation describes them.
    async fn rob(world: &World) -> Self {
        let keyring = world.engine.bucket_keys().keychain().keyring().expect("a keyring");
        let records =
            control::read_all::<serde_json::Value>(&*world.kv, control::BUCKET_KEYS).await;
        let mut thief = Self { bucket_keys: Vec::new(), data_keys: BTreeSet::new() };
        for (record, _) in records.expect("a read") {
            let bucket = record["bucket"].as_str().expect("an id");
            for entry in record["keys"].as_array().expect("a list") {
                let sealed = hex::decode(entry["wrapped"]["keyring"].as_str().expect("text"));
                let place = format!("/bucket-keys/{bucket}");
                let plain =
                    keyring.open(place.as_bytes(), &sealed.expect("digits")).expect("opens");
                let id = KeyId::from_bytes(plain[8..24].try_into().expect("an id"));
                let secret: [u8; 32] = plain[24..].try_into().expect("a key");
                thief.bucket_keys.push(Part::new(id, secret.into()));
            }
        }
        let stored = versions(world).await;
        thief.data_keys = stored.iter().filter_map(|it| thief.unwrap(it)).collect();
        thief
    }

    fn unwrap(&self, version: &StoredVersion) -> Option<Vec<u8>> {
        let wrapped = &version.object.seal.as_ref()?.wrapped;
        let place = version.bucket.to_bytes();
        Some(self.bucket_keys.iter().find_map(|key| key.open(&place, wrapped).ok())?.to_vec())
    }

    /// The keys of the versions whose data key he can unwrap, or has from another version.
    async fn readable(&self, world: &World) -> Vec<String> {
        let keys = world.engine.bucket_keys().for_upkeep();
        let mut readable = Vec::new();
        for version in versions(world).await {
            let seal = version.object.seal.as_ref().expect("a seal");
            if seal.encryption == EncryptionInfo::Customer {
                continue;
            }
            let actual = keys.unwrap(version.bucket, &seal.wrapped).await.expect("it opens").key;
            if self.unwrap(&version).is_some() || self.data_keys.contains(&actual[..]) {
                readable.push(version.key);
            }
        }
        readable.sort();
        readable
    }
}

async fn use_format_5(world: &World) {
    write(world, control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":5}"#.into()).await;
    world.engine.require_format_2("the test").await.expect("format 2");
}

async fn rotate_after_theft(world: &World) {
    let keychain = world.engine.bucket_keys().keychain();
    let renewed = keychain.keyring().expect("a keyring").renewed(&*Runtime::real().entropy);
    keychain.announce(renewed, RotationKind::AfterTheft).await.expect("announced");
    let Ok(Stage::Spreading(next)) = keychain.stage().await else { panic!("another stage") };
    keychain.use_next(&next).await.expect("in use");
}

/// Each step runs in a new worker, as after a restart.
async fn rewrite(engine: &Engine) -> SealingScan {
    engine.start_rewrite(engine.bucket_keys().keychain().key_generation()).await.expect("a scan");
    loop {
        let worker = engine.workers().into_iter().find(|worker| worker.name() == "seal");
        if worker.expect("a worker").step().await.expect("a step") != Progress::More {
            let scan = engine.sealing_progress(ScanKind::Exposed).await;
            return scan.expect("a read").expect("a scan");
        }
    }
}

async fn content(world: &World, proof: impl Into<ReadProof>) -> Vec<u8> {
    let found = world.engine.get_object(proof.into(), GetRequest::default()).await;
    read(found.expect("an object").body).await.expect("a body")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rewrite_locks_the_thief_out_of_every_kind_of_version() {
    let world = forks::counted().await;
    use_format_5(&world).await;
    let engine = &world.engine;
    let tenant = world.principal.account;
    let name = "one".parse().expect("a name");
    engine.bucket_keys().create_named(tenant, &name).await.expect("a key");
    engine.put_versioning(world.on_bucket("first").await, true).await.expect("versioned");

    let mut contents: Vec<_> = (0..70).map(|len| (format!("n{len}"), bytes(len, 1))).collect();
    contents.push(("blob".to_owned(), bytes(LARGE, 2)));
    let noncurrent = world.put("blob", b"former").await.version.expect("a version");
    for (key, content) in &contents {
        world.put(key, content).await;
    }
    let whole = bytes(PART + SMALL, 3);
    let upload = world.begin("parts").await;
    let first = world.part("parts", upload, 1, &whole[..PART]).await.etag;
    let last = world.part("parts", upload, 3, &whole[PART..]).await.etag;
    world.complete("parts", upload, &[(1, &first), (3, &last)]).await.expect("an object");
    contents.push(("parts".to_owned(), whole));
    put(&world, "named", b"by name", &EncryptionRequest::Named(named("one"))).await;
    contents.push(("named".to_owned(), b"by name".to_vec()));
    put(&world, "customer", b"private", &EncryptionRequest::Customer(customer(1))).await;
    let kept = world.put("kept", b"only in the snapshot").await.version.expect("a version");
    engine.create_snapshot(world.on_bucket("first").await, "taken").await.expect("taken");
    let deletion = DeleteRequest {
        proof: VersionProof::Named(world.on("kept").await, kept),
        conditions: DeleteConditions::default(),
        bypass: None,
        reader: None,
    };
    engine.delete_object(deletion).await.expect("deleted");
    let setup = BucketSetup { has_lock: true, ..BucketSetup::default() };
    engine.create_bucket_with(world.new_bucket(1, "vault").await, setup).await.expect("a bucket");
    let mut locked = request(b"locked");
    let until = UnixMillis(Runtime::real().clock.now().0 + 3_600_000);
    locked.options.lock.retention = Some(Retention::new(RetentionMode::Compliance, until));
    locked.options.waives_digest = true;
    engine.put_object(world.on_in("vault", "locked").await, locked).await.expect("a put");

    let thief = Thief::rob(&world).await;
    rotate_after_theft(&world).await;
    // The fork has bucket keys that the thief never saw, around data keys that he has.
    let fork = forks::begin(&world, "fork").await.expect("accepted");
    assert!(forks::finish(&world, fork).await.expect("filled"));
    let before = metadata(&world).await;
    let exposed = thief.readable(&world).await.len();
    assert_eq!(exposed, before.len() - 2, "all but the two of SSE-C");

    engine.bucket_keys().set_enabled(tenant, &name, false).await.expect("disabled");
    let scan = rewrite(engine).await;
    engine.bucket_keys().set_enabled(tenant, &name, true).await.expect("enabled");
    assert_eq!((scan.sealed, scan.failed), (exposed as u64, 0));
    assert_eq!(thief.readable(&world).await, [""; 0]);
    assert_eq!(metadata(&world).await, before);
    all_is_clean(&world).await;
    for bucket in ["first", "fork"] {
        for (key, content) in &contents {
            assert!(world.get_in(bucket, key).await.as_ref() == Some(content), "{bucket} {key}");
        }
        let private = get(&world, (bucket, "customer"), Selection::default(), Some(customer(1)));
        assert_eq!(private.await.expect("it opens"), b"private");
    }
    let former = VersionProof::<GetObject>::Named(world.on("blob").await, noncurrent);
    assert_eq!(content(&world, former).await, b"former");
    let in_snapshot = ReadProof::in_snapshot(world.on("kept").await, "taken");
    assert_eq!(content(&world, in_snapshot).await, b"only in the snapshot");
    assert_eq!(world.get_in("vault", "locked").await.expect("an object"), b"locked");
    assert_eq!(rewrite(engine).await.sealed, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_writes_and_copies_get_new_keys_and_the_rewrite_reports_what_stays() {
    let world = World::new().await;
    use_format_5(&world).await;
    world.put("damaged", b"content").await;
    let is_body = |key: &Vec<u8>| matches!(kind_of(key), Some((_, Kind::CurrentBody)));
    let body = world.records().await.into_iter().map(|(key, _)| key).find(is_body);
    write(&world, kv::Key::new(body.expect("a body")).expect("a key"), "rot".into()).await;
    world.put("old", &bytes(LARGE, 1)).await;
    let old_upload = world.begin("old upload").await;
    let thief = Thief::rob(&world).await;
    let write_all = async |age: &str| {
        world.put(&format!("{age} put"), b"content").await;
        let how = EncryptionRequest::default();
        let source = world.on::<GetObject>("old").await;
        let target = world.on(&format!("{age} copy")).await;
        world.engine.copy_object(source, target, copy_request(&how, &how)).await.expect("a copy");
    };
    let finish = async |key: &str, upload| {
        let etag = world.part(key, upload, 1, b"a part").await.etag;
        world.complete(key, upload, &[(1, &etag)]).await.expect("an object");
    };
    write_all("early").await;

    rotate_after_theft(&world).await;
    write_all("late").await;
    finish("late upload", world.begin("late upload").await).await;
    world.begin("late and open").await;
    assert_eq!(thief.readable(&world).await, ["damaged", "early copy", "early put", "old"]);
    assert!(world.get("late copy").await == Some(bytes(LARGE, 1)));

    let scan = rewrite(&world.engine).await;
    let uploads = |scan: &SealingScan| scan.rewrite.expect("a rewrite").uploads;
    assert_eq!((scan.sealed, scan.failed, uploads(&scan)), (3, 1, 1));
    finish("old upload", old_upload).await;
    assert_eq!(thief.readable(&world).await, ["damaged", "old upload"]);
    let scan = rewrite(&world.engine).await;
    assert_eq!((scan.sealed, scan.failed, uploads(&scan)), (1, 1, 0));
    assert_eq!(thief.readable(&world).await, ["damaged"]);
    assert_eq!(world.get("old upload").await.expect("an object"), b"a part");
}

/// Runs a whole rewrite just before the next read of a version's inline body.
#[derive(Default)]
struct RewriteBeforeBody(Mutex<Option<Engine>>);

#[async_trait::async_trait]
impl Interposer for RewriteBeforeBody {
    async fn before(&self, call: Call<'_>) -> Result<(), KvError> {
        let is_body =
            |key: &kv::Key| matches!(kind_of(key.as_bytes()), Some((_, Kind::VersionBody)));
        let reads_body = matches!(call, Call::MultiGet(keys) if keys.iter().any(is_body));
        let engine = self.0.lock().take_if(|_| reads_body);
        if let Some(engine) = engine {
            assert_eq!(rewrite(&engine).await.sealed, 1);
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_survives_a_rewrite_between_its_record_and_its_inline_body() {
    let hook = Arc::new(RewriteBeforeBody::default());
    let world = World::over(|kv| Interposed::new(kv, hook.clone())).await;
    use_format_5(&world).await;
    world.engine.put_versioning(world.on_bucket("first").await, true).await.expect("versioned");
    world.put("small", b"content").await;
    rotate_after_theft(&world).await;
    *hook.0.lock() = Some(world.engine.clone());
    assert_eq!(world.get("small").await.expect("an object"), b"content");
    assert!(hook.0.lock().is_none(), "the rewrite has run");
}
