//! Encryption: frames, keys, copies, parts and bucket defaults.

use futures::stream;
use keys::frames::PLAIN_FRAME_BYTES as FRAME;
use md5::{Digest as _, Md5};
use object_records::object::{self, Body, Object};
use object_records::{Home, Record as _, part};
use objects::*;

use crate::support::*;

/// A finalized cluster with the named key `one`.
async fn sealed_world() -> World {
    let world = World::new().await;
    finalize(&world).await;
    world
}

pub async fn finalize(world: &World) {
    write(world, kv::control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":2}"#.into()).await;
    world.engine.require_format_2("the test").await.expect("format 2");
    let name = "one".parse().expect("a name");
    world.engine.bucket_keys().create_named(world.principal.account, &name).await.expect("a key");
}

pub async fn write(world: &World, key: kv::Key, value: ::bytes::Bytes) {
    let mut batch = kv::Batch::default();
    batch.put(key, value);
    world.kv.commit(world.engine.next_batch_id(), batch).await.expect("a commit");
}

pub fn customer(byte: u8) -> CustomerKey {
    CustomerKey::new(&[byte; 32]).expect("256 bits")
}

pub fn named(key_id: &str) -> KmsOptions {
    KmsOptions { key_id: key_id.to_owned(), context: String::new(), has_bucket_key: false }
}

fn options(encryption: &EncryptionRequest) -> WriteOptions {
    WriteOptions { encryption: encryption.clone(), ..WriteOptions::default() }
}

fn key_of(encryption: &EncryptionRequest) -> Option<CustomerKey> {
    match encryption {
        EncryptionRequest::Customer(key) => Some(key.clone()),
        _ => None,
    }
}

pub fn copy_request(from: &EncryptionRequest, to: &EncryptionRequest) -> CopyRequest {
    CopyRequest {
        headers: CopyHeaders::Keep,
        class: None,
        source_conditions: ReadConditions::default(),
        conditions: WriteConditions::default(),
        checksum: None,
        joined_below_bytes: 0,
        options: options(to),
        source_key: key_of(from),
    }
}

pub async fn put(world: &World, key: &str, content: &[u8], how: &EncryptionRequest) -> WriteResult {
    let request = PutRequest { options: options(how), ..request(content) };
    world.try_put(key, request).await.expect("a put")
}

pub async fn get(
    world: &World,
    (bucket, key): (&str, &str),
    selection: Selection,
    customer_key: Option<CustomerKey>,
) -> Result<Vec<u8>, Failure> {
    let request = GetRequest { selection, customer_key, ..GetRequest::default() };
    let proof = world.on_in::<tenancy::action::GetObject>(bucket, key).await;
    match world.engine.get_object(proof, request).await {
        Ok(found) => Ok(read(found.body).await?),
        Err(GetError::Failure(failure)) => Err(failure),
        Err(other) => panic!("{other}"),
    }
}

pub async fn record(world: &World, key: &str) -> (kv::Key, Object) {
    let proof = world.on::<tenancy::action::GetObject>(key).await;
    let key = object::key(Home::of(proof.resource().bucket.id), key);
    let found = world.kv.get(&key).await.expect("a read").expect("an object");
    (key, Object::decode(&found.value).expect("an object"))
}

async fn set_default(world: &World, engine: &Engine, key_id: &str) -> Result<(), Failure> {
    let key_id = Some(key_id.to_owned());
    let setting = BucketEncryption { uses_kms: true, key_id, ..BucketEncryption::default() };
    engine.set_bucket_encryption(world.on_bucket("first").await, Some(setting)).await
}

#[tokio::test]
async fn ranges_open_at_the_borders_of_frames_and_stripes() {
    let world = sealed_world().await;
    for len in
        [0, 1, 8192, 8193, FRAME - 1, FRAME, FRAME + 1, 3 * FRAME, 3 * FRAME + 1, 8 * FRAME + 5]
    {
        let content = bytes(len, 1);
        let written = world.put("k", &content).await;
        assert_eq!(written.etag, types::hex::encode(&Md5::digest(&content)));
        assert_eq!(written.encryption, Some(EncryptionInfo::Managed));
        assert!(world.get("k").await == Some(content.clone()), "{len}");
        let borders = [0, 1, FRAME - 1, FRAME, 3 * FRAME, 7 * FRAME, len.saturating_sub(1)];
        let borders = borders.into_iter().filter(|at| *at < len).map(|at| at as u64);
        for first in borders.clone() {
            for last in borders.clone().filter(|last| *last >= first) {
                let found = world.select("k", Selection::FirstLast(first, last)).await;
                assert!(
                    found.expect("a range").1 == slice(&content, first..last + 1),
                    "{first}-{last} of {len}"
                );
            }
        }
    }
    world.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_bodies_are_sealed_with_and_without_spare_memory() {
    let mut world = sealed_world().await;
    let content = bytes(4_000_003, 2);
    for budget in [256 << 20, 1 << 20] {
        world.engine = world.engine_with(|config| config.memory_budget_bytes = budget).await;
        assert_eq!(world.put("k", &content).await.etag, types::hex::encode(&Md5::digest(&content)));
        assert!(world.get("k").await.as_ref() == Some(&content));
    }
}

#[tokio::test]
async fn a_changed_record_fails_the_read() {
    let world = sealed_world().await;
    world.put("other", &bytes(3 * FRAME, 3)).await;
    let (_, other) = record(&world, "other").await;
    let seal = |object: &mut Object, change: fn(&mut object_records::seal::Seal)| {
        object.seal.iter_mut().for_each(change)
    };
    type Change<'a> = &'a dyn Fn(&mut Object);
    let changes: [(usize, Change<'_>); 6] = [
        (SMALL, &|object| seal(object, |seal| seal.id ^= 1)),
        (SMALL, &|object| object.seal.clone_from(&other.seal)),
        (3 * FRAME, &|object| seal(object, |seal| seal.id ^= 1)),
        (3 * FRAME, &|object| seal(object, |seal| seal.wrapped[40] ^= 1)),
        (3 * FRAME, &|object| object.body = other.body.clone()),
        (3 * FRAME, &|object| object.len = FRAME as u64),
    ];
    for (at, (len, change)) in changes.into_iter().enumerate() {
        let name = at.to_string();
        world.put(&name, &bytes(len, 3)).await;
        let (key, mut object) = record(&world, &name).await;
        change(&mut object);
        write(&world, key, object.encode()).await;
        let proof = world.on::<tenancy::action::GetObject>(&name).await;
        let found = world.engine.get_object(proof, GetRequest::default()).await;
        let Err(GetError::Failure(failure)) = found else { panic!("change {at} gave bytes") };
        assert_eq!(failure.kind(), types::ErrorKind::Corrupt, "change {at}");
    }
}

#[tokio::test]
async fn copies_share_sealed_bytes_and_rewrite_plain_ones() {
    let world = World::new().await;
    let contents = [bytes(0, 4), bytes(SMALL, 4), bytes(LARGE, 4)];
    for content in &contents {
        assert_eq!(world.put(&format!("plain{}", content.len()), content).await.encryption, None);
    }
    finalize(&world).await;
    world.create_bucket("second").await;
    let kinds = |byte| {
        [
            (EncryptionRequest::BucketDefault, EncryptionInfo::Managed),
            (EncryptionRequest::Customer(customer(byte)), EncryptionInfo::Customer),
            (EncryptionRequest::Named(named("one")), EncryptionInfo::Named(named("one"))),
        ]
    };
    for content in &contents {
        let mut sources = vec![(format!("plain{}", content.len()), EncryptionRequest::default())];
        for (at, (how, _)) in kinds(1).into_iter().enumerate() {
            put(&world, &at.to_string(), content, &how).await;
            sources.push((at.to_string(), how));
        }
        for (source, from) in &sources {
            for (to, expected) in kinds(2) {
                let shards = world.check_shards().await;
                let proof = world.on::<tenancy::action::GetObject>(source).await;
                let target = world.on_in("second", "copy").await;
                let copied = world.engine.copy_object(proof, target, copy_request(from, &to)).await;
                assert_eq!(copied.expect("a copy").encryption, Some(expected));
                let found = get(&world, ("second", "copy"), Selection::Whole, key_of(&to)).await;
                assert!(found.expect("the copy") == *content, "{source} to {to:?}");
                let is_rewritten = source.starts_with("plain") && content.len() == LARGE;
                assert_eq!(world.check_shards().await > shards, is_rewritten);
            }
        }
    }
    world.check().await;
}

#[tokio::test]
async fn a_copy_onto_itself_may_change_only_the_encryption() {
    let world = World::new().await;
    world.put("k", b"content").await;
    finalize(&world).await;
    let (default, own) = (EncryptionRequest::default(), EncryptionRequest::Customer(customer(1)));
    let copy = async |from: &EncryptionRequest, to: &EncryptionRequest| {
        let source = world.on::<tenancy::action::GetObject>("k").await;
        world.engine.copy_object(source, world.on("k").await, copy_request(from, to)).await
    };
    copy(&default, &default).await.expect("it seals the object");
    assert!(matches!(copy(&default, &default).await, Err(CopyError::Nothing)));
    copy(&default, &own).await.expect("it changes the key");
    for (key, expected) in
        [(None, SealError::KeyRequired), (Some(customer(2)), SealError::WrongKey)]
    {
        let found = get(&world, ("first", "k"), Selection::Whole, key).await;
        assert!(matches!(found, Err(Failure::Seal(error)) if error == expected));
    }
    copy(&own, &default).await.expect("it changes the key");
    assert_eq!(world.get("k").await.as_deref(), Some(&b"content"[..]));
}

#[tokio::test]
async fn each_upload_of_a_part_has_its_own_seal_id() {
    let world = sealed_world().await;
    let how = EncryptionRequest::Customer(customer(1));
    let upload =
        world.begin_with("k", NewUpload { options: options(&how), ..NewUpload::default() }).await;
    let (content, mut ids) = (bytes(PART + SMALL, 5), Vec::new());
    let refused = world.try_part("k", upload, 2, b"x").await;
    assert!(matches!(refused, Err(UploadError::Failure(Failure::Seal(SealError::KeyRequired)))));
    let mut last = String::new();
    for _ in 0..2 {
        let (number, digests, body) =
            (part_number(2), DeclaredDigests::default(), body(&content[PART..]));
        let request = PartRequest {
            upload,
            number,
            len: SMALL as u64,
            digests,
            body,
            customer_key: key_of(&how),
        };
        last = world.engine.put_part(world.on("k").await, request).await.expect("a part").etag;
        let records = world.records().await;
        let parts = records.iter().filter(|(key, _)| part::parse_key(key).is_some());
        ids.extend(parts.map(|(_, value)| part::Part::decode(value).expect("a part").seal_id));
    }
    assert!(matches!(ids[..], [Some(first), Some(second)] if first != second));
    world.put("source", &content).await;
    let request = PartCopyRequest {
        upload,
        number: part_number(1),
        range: Some((0, PART as u64 - 1)),
        source_conditions: ReadConditions::default(),
        customer_key: key_of(&how),
        source_key: None,
    };
    let source = world.on::<tenancy::action::GetObject>("source").await;
    let first = world.engine.copy_part(source, world.on("k").await, request).await.expect("a part");
    world.complete("k", upload, &[(1, &first.etag), (2, &last)]).await.expect("an object");
    assert!(matches!(record(&world, "k").await.1.body, Body::Parts(_)));
    let border = PART as u64;
    for (selection, range) in [
        (Selection::Whole, 0..border + SMALL as u64),
        (Selection::Part(part_number(2)), border..border + SMALL as u64),
        (Selection::FirstLast(border - 1, border), border - 1..border + 1),
    ] {
        let found = get(&world, ("first", "k"), selection, key_of(&how)).await;
        assert!(found.expect("bytes") == slice(&content, range), "{selection:?}");
    }
    world.check().await;
}

#[tokio::test]
async fn a_new_default_holds_at_once_on_another_node() {
    let world = sealed_world().await;
    let other = world.second_engine().await;
    // Enough new keys for the next PUT to predict its reads.
    for number in 0..20 {
        world.put(&number.to_string(), b"x").await;
    }
    set_default(&world, &other, "one").await.expect("a default");
    assert_eq!(world.put("k", b"x").await.encryption, Some(EncryptionInfo::Named(named("one"))));
    let refused = set_default(&world, &other, "absent").await;
    assert!(matches!(refused, Err(Failure::Seal(SealError::NoSuchKey(_)))));
    other.set_bucket_encryption(world.on_bucket("first").await, None).await.expect("no default");
    assert_eq!(world.put("k", b"x").await.encryption, Some(EncryptionInfo::Managed));
}

#[tokio::test]
async fn a_key_that_cannot_be_used_fails_before_the_body_is_read() {
    let world = sealed_world().await;
    let unread = |encryption| {
        let body = Box::pin(stream::poll_fn(|_| panic!("the body was read")));
        PutRequest { body, len: LARGE as u64, options: options(&encryption), ..request(b"") }
    };
    let refused = world.try_put("k", unread(EncryptionRequest::Named(named("absent")))).await;
    assert!(matches!(refused, Err(PutError::Failure(Failure::Seal(SealError::NoSuchKey(_))))));
    let keyless = world.engine_with(|config| config.keys = KeySources::default()).await;
    let refused =
        keyless.put_object(world.on("k").await, unread(EncryptionRequest::default())).await;
    assert!(matches!(refused, Err(PutError::Failure(Failure::Seal(SealError::KeyUnavailable(_))))));
    let refused = keyless.put_object(world.on("k").await, request(b"small")).await;
    assert!(matches!(refused, Err(PutError::Failure(Failure::Seal(SealError::KeyUnavailable(_))))));
    assert_eq!(world.get("k").await, None);
}

#[tokio::test]
async fn encryption_waits_for_the_upgrade_and_then_admits_no_plaintext() {
    let world = World::new().await;
    let explicit = PutRequest { options: options(&EncryptionRequest::Managed), ..request(b"x") };
    let refused = world.try_put("k", explicit).await;
    assert!(matches!(refused, Err(PutError::Failure(Failure::NotFinalized(_)))));
    let default = world.engine.bucket_encryption(world.on_bucket("first").await).await;
    assert_eq!(default.expect("a read"), None);

    // The upgrade ends and the bucket gets a default while a plain body is under way.
    let ((started, has_started), (send, sent)) =
        (tokio::sync::oneshot::channel(), tokio::sync::oneshot::channel());
    let body = Box::pin(stream::once(async move {
        started.send(()).expect("the test waits");
        Ok(sent.await.expect("the test sends"))
    }));
    let meanwhile = async {
        has_started.await.expect("the body is read");
        finalize(&world).await;
        set_default(&world, &world.engine, "one").await.expect("a default");
        send.send(::bytes::Bytes::from_static(b"x")).expect("the put waits");
    };
    let (refused, ()) =
        tokio::join!(world.try_put("k", PutRequest { body, ..request(b"x") }), meanwhile);
    assert!(matches!(refused, Err(PutError::Failure(Failure::Seal(SealError::KeyUnavailable(_))))));
    assert_eq!(world.put("k", b"x").await.encryption, Some(EncryptionInfo::Named(named("one"))));
}
