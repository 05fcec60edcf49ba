//! Decisions that the stored object completes, ACLs in records, and bodies of an estimated length.

use std::num::NonZeroU32;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use objects::*;
use parking_lot::Mutex;
use tenancy::account::{Account, TenantSettings};
use tenancy::policy::acl::Acl;
use types::{AccountId, UnixMillis};

use crate::collect::ends_clean;
use crate::copies::{copy, plain};
use crate::fsck::use_format_2;
use crate::hooked::{Fate, hooked};
use crate::sealing::write;
use crate::support::*;

const LIMIT: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Action": "*", "Resource": "*"},
    {"Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": {"StringEquals": {"s3:ExistingObjectTag/is": "secret"}}}]}"#;

/// Denies the tenant everything on objects with the tags of [`secret`].
async fn limit(world: &World) {
    use_format_2(world.kv.as_ref()).await;
    let (id, settings) = (
        world.principal.account,
        TenantSettings { limit: Some(LIMIT.to_owned()), ..Default::default() },
    );
    let account = Account {
        v: 1,
        id,
        created_at_ms: UnixMillis(0),
        name: None,
        settings,
        identity_counts: Default::default(),
        read_only: None,
    };
    let key = kv::Key::control(&format!("/tenants/{id}")).expect("a key");
    write(world, key, kv::control::encode(&account).expect("JSON").into()).await;
}

fn secret() -> Tags {
    Tags::from([("is".to_owned(), "secret".to_owned())])
}

fn of_stranger() -> Option<Acl> {
    AccountId::new(2).map(Acl::private)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tag_that_arrives_after_the_gate_decides() {
    let world = World::new().await;
    limit(&world).await;
    let (engine, upload) = (&world.engine, world.begin("copy").await);
    let failing =
        ReadConditions { if_match: Some(EtagCondition::OneOf(Vec::new())), ..Default::default() };
    let get = GetRequest { conditions: failing.clone(), ..GetRequest::default() };
    let part = PartCopyRequest {
        upload,
        number: part_number(1),
        range: Some((9, 9)),
        source_conditions: failing.clone(),
        customer_key: None,
        source_key: None,
    };
    let conditions = DeleteConditions { if_match: failing.if_match.clone(), ..Default::default() };
    let compared = WriteConditions { if_match: failing.if_match.clone(), if_none_match: None };
    let comparing =
        async |key| WriteProof { writer: world.on(key).await, reader: Some(world.on(key).await) };
    let (over_k, parts) = (world.begin("k").await, completed(&[(1, &"0".repeat(32))]));
    let complete = CompleteRequest { parts, conditions: compared.clone(), ..Default::default() };
    world.put("source", b"body").await;
    macro_rules! late {
        ($($call:expr),* $(,)?) => {
            [$($call.map(|result| format!("{:?}", result.map(drop))).boxed_local()),*]
        };
    }
    world.put("k", b"body").await;
    // Each future has its proof, and has not run yet.
    let calls = late![
        engine.get_object(world.on("k").await, get.clone()),
        engine.head_object(world.on("k").await, get),
        engine.object_attributes(world.on("k").await, failing, None, None),
        engine.copy_object(world.on("k").await, world.on("copy").await, plain()),
        engine.copy_part(world.on("k").await, world.on("copy").await, part),
        engine.put_object(
            comparing("k").await,
            PutRequest { conditions: compared.clone(), ..request(b"new") }
        ),
        engine.copy_object(
            world.on("source").await,
            comparing("k").await,
            CopyRequest { conditions: compared, ..plain() }
        ),
        engine.complete_upload(comparing("k").await, over_k, complete),
        engine.object_tags(world.on("k").await),
        engine.put_object_tags(world.on("k").await, Tags::new()),
        engine.delete_object_tags(world.on("k").await),
        engine.object_acl(world.on("k").await),
        engine.put_object_acl(world.on("k").await, |owner| owner.map(Acl::private)),
        engine.retention(world.on("k").await),
        engine.legal_hold(world.on("k").await),
        engine.put_retention(world.on("k").await, None, None),
        engine.put_legal_hold(world.on("k").await, true),
        engine.restore_object(world.on("k").await, NonZeroU32::MIN),
        engine.delete_object(DeleteRequest {
            proof: VersionProof::Current(world.on("k").await),
            conditions,
            bypass: None,
            reader: Some(world.on("k").await),
        }),
    ];
    let early = world.on("k").await;
    engine.put_object_tags(world.on("k").await, secret()).await.expect("no tag denies it yet");
    for (at, call) in calls.into_iter().enumerate() {
        let answer = call.await;
        assert!(answer.contains("AccessDenied"), "call {at}: {answer}");
    }
    world.put("k", b"open").await;
    assert_eq!(
        engine
            .head_object(early, GetRequest::default())
            .await
            .expect("the new object has no tag")
            .len,
        4
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_decides_again_after_a_conflict() {
    let before_commit = Arc::new(Mutex::new(None::<BoxFuture<'static, ()>>));
    let armed = before_commit.clone();
    let hook = move |_| {
        let rival = armed.lock().take();
        futures::future::OptionFuture::from(rival).map(|_| Fate::Go).boxed()
    };
    let world = World::over(|kv| hooked(kv, Box::new(hook))).await;
    limit(&world).await;
    world.put("k", b"body").await;
    let (engine, proof) = (world.engine.clone(), world.on("k").await);
    let rival =
        async move { engine.put_object_tags(proof, secret()).await.map(drop).expect("tagged") };
    *before_commit.lock() = Some(rival.boxed());
    let changed = world.engine.delete_object_tags(world.on("k").await).await;
    assert!(matches!(changed, Err(GetError::Failure(Failure::AccessDenied))), "{changed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_acl_that_says_something_is_stored_and_no_copy_inherits_it() {
    let world = World::new().await;
    let with = |acl| WriteOptions { acl, ..WriteOptions::default() };
    let put = async |acl| {
        world.try_put("k", PutRequest { options: with(acl), ..request(&bytes(LARGE, 1)) }).await
    };
    put(Some(Acl::private(world.principal.account))).await.expect("format 1 holds it");
    assert_eq!(world.head("k").await.acl, None);
    assert!(matches!(put(of_stranger()).await, Err(PutError::Failure(Failure::NotFinalized(_)))));
    use_format_2(world.kv.as_ref()).await;
    put(of_stranger()).await.expect("a put");
    copy(&world, "k", "copy").await.expect("a copy");
    let upload = world
        .begin_with("parts", NewUpload { options: with(of_stranger()), ..NewUpload::default() })
        .await;
    let etag = world.part("parts", upload, 1, b"part").await.etag;
    world.complete("parts", upload, &[(1, &etag)]).await.expect("completed");
    for (key, acl) in [("k", of_stranger()), ("copy", None), ("parts", of_stranger())] {
        assert_eq!(world.head(key).await.acl, acl, "{key}");
    }
    let taken_over = world.engine.put_object_acl(world.on("copy").await, |_| of_stranger()).await;
    assert!(matches!(taken_over, Err(GetError::Failure(Failure::AccessDenied))), "{taken_over:?}");
    world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_may_differ_from_its_estimate() {
    let world = World::new().await;
    let inline = types::limits::INLINE_MAX_BYTES;
    let put = async |content: &[u8], estimate: usize, digested: &[u8]| {
        let md5 = ChecksumValue::of(ChecksumAlgorithm::Md5, digested).as_bytes().try_into().ok();
        let digests = DeclaredDigests { md5, checksum: None };
        let request = PutRequest { len: estimate as u64, digests, ..request(content) };
        world.engine.put_estimated(world.on("k").await, request).await
    };
    for is_sealed in [false, true] {
        let small = [(0, 0), (0, 9), (2, 0), (inline, inline + 9), (inline + 1, inline - 1)];
        for (len, estimate) in
            small.into_iter().chain([(LARGE, LARGE), (LARGE, LARGE + 99), (LARGE, LARGE - 2)])
        {
            let content = bytes(len, estimate as u64);
            let result = put(&content, estimate, &content).await.expect("a put");
            assert_eq!((result.len, result.encryption.is_some()), (len as u64, is_sealed));
            assert!(matches!(put(&content, estimate, b"other").await, Err(PutError::Digest(_))));
            assert!(world.get("k").await == Some(content), "{len} for {estimate}");
        }
        use_format_2(world.kv.as_ref()).await;
        world.engine.require_format_2("the test").await.expect("format 2");
    }
    let content = bytes(LARGE, 1);
    for estimate in [0, 2 * LARGE] {
        let refused = put(&content, estimate, &content).await;
        assert!(
            matches!(refused, Err(PutError::Failure(Failure::Store(StoreError::Body(_))))),
            "{refused:?}"
        );
    }
    ends_clean(&world).await;
}
