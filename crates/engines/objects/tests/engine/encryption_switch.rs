//! The switch that turns default encryption off.

use objects::*;
use runtime::Progress;

use crate::sealing::{copy_request, finalize, put, record, write};
use crate::support::*;

const MANAGED: Option<EncryptionInfo> = Some(EncryptionInfo::Managed);

async fn format_3_world() -> World {
    let world = World::new().await;
    finalize(&world).await;
    let refused = world.engine.init_default_encryption(false).await;
    assert!(matches!(refused, Err(Failure::NeedsFormat3(_))));
    let key = kv::control::VERSION.key(&[]).expect("a key");
    write(&world, key, r#"{"v":1,"uses":3}"#.into()).await;
    world
}

async fn copy(world: &World, from: &str, to: &str) -> Result<WriteResult, CopyError> {
    let how = EncryptionRequest::default();
    let source = world.on::<tenancy::action::GetObject>(from).await;
    world.engine.copy_object(source, world.on(to).await, copy_request(&how, &how)).await
}

#[tokio::test]
async fn while_it_is_off_only_requests_and_buckets_that_ask_are_encrypted() {
    let world = format_3_world().await;
    let content = bytes(LARGE, 1);
    assert_eq!(world.put("old", &content).await.encryption, MANAGED);
    assert!(world.engine.init_default_encryption(false).await.expect("the first choice"));
    assert!(!world.engine.init_default_encryption(true).await.expect("no second choice"));

    let default = async || {
        world.engine.bucket_encryption(world.on_bucket("first").await).await.expect("a read")
    };
    assert_eq!(default().await, None);
    assert_eq!(world.put("small", b"x").await.encryption, None);
    assert_eq!(world.put("plain", &content).await.encryption, None);
    let upload = world.begin("parts").await;
    let etag = world.part("parts", upload, 1, &content).await.etag;
    world.complete("parts", upload, &[(1, &etag)]).await.expect("an object");
    assert_eq!(copy(&world, "old", "copy").await.expect("a copy").encryption, None);
    assert!(matches!(copy(&world, "plain", "plain").await, Err(CopyError::Nothing)));
    put(&world, "asked", &content, &EncryptionRequest::Managed).await;

    let (other, setting) = (world.second_engine().await, Some(BucketEncryption::default()));
    let proof = world.on_bucket("first").await;
    other.set_bucket_encryption(proof, setting.clone()).await.expect("a default");
    assert_eq!(default().await, setting);
    world.put("configured", &content).await;
    for key in ["old", "asked", "configured", "plain", "parts", "copy"] {
        let is_sealed = ["old", "asked", "configured"].contains(&key);
        assert_eq!(record(&world, key).await.1.seal.is_some(), is_sealed, "{key}");
        assert!(world.get(key).await.as_ref() == Some(&content), "{key}");
    }
    world.check().await;
}

#[tokio::test]
async fn turning_it_on_holds_on_all_nodes_and_resumes_the_sealing_scan() {
    let world = format_3_world().await;
    world.engine.start_sealing().await.expect("a scan");
    world.engine.init_default_encryption(false).await.expect("a choice");
    assert_eq!(world.put("k", b"x").await.encryption, None);
    let workers = world.engine.workers();
    let mut sealer = workers.into_iter().find(|worker| worker.name() == "seal").expect("a worker");
    assert!(matches!(sealer.step().await, Ok(Progress::Idle(_))));
    assert_eq!(world.head("k").await.encryption, None);

    world.second_engine().await.set_default_encryption(true).await.expect("a change");
    assert_eq!(world.put("new", b"x").await.encryption, MANAGED);
    while sealer.step().await.expect("a step") == Progress::More {}
    assert_eq!(world.head("k").await.encryption, MANAGED);
}

#[tokio::test]
async fn a_damaged_switch_counts_as_on() {
    let world = format_3_world().await;
    write(&world, kv::control::ENCRYPTION.key(&[]).expect("a key"), "rot".into()).await;
    assert!(!world.engine.is_encryption_off().await.expect("a read"));
    assert_eq!(world.put("k", b"x").await.encryption, MANAGED);
}
