//! The background repairs, moves and re-encodes objects whose key only the client has, and changes nothing but their
//! location.

use erasure::Geometry;
use net::ShardTransport as _;
use object_records::object::{Body, Object};
use objects::*;
use placement::DriveRole;
use tenancy::action::GetObject;
use types::{DriveId, UnixMillis};

use crate::fsck::{use_format_2, versions_of};
use crate::reencode::{geometries, grow, shrink};
use crate::repair::{Crew, all_is_whole};
use crate::support::*;

const KEY: &str = "secret";

fn customer_key() -> CustomerKey {
    CustomerKey::new(&[7; 32]).expect("256 bits")
}

fn options() -> WriteOptions {
    let tags = Tags::from([("team".to_owned(), "audit".to_owned())]);
    let encryption = EncryptionRequest::Customer(customer_key());
    let acl = types::AccountId::new(2).map(tenancy::policy::acl::Acl::private);
    WriteOptions { tags: Some(tags), encryption, acl, ..WriteOptions::default() }
}

/// The body of each version, the newest first.
fn content(at: usize) -> Vec<u8> {
    bytes(LARGE + at, at as u64)
}

/// Writes three versions with the customer's key: one before versioning, a multipart one, and the current one. Each has
/// a tag, a retention and a legal hold. Returns their records.
async fn fill(world: &World) -> Vec<Object> {
    let engine = &world.engine;
    let put = async |at| {
        let request = PutRequest { options: options(), ..request(&content(at)) };
        world.try_put(KEY, request).await.expect("a put")
    };
    use_format_2(world.kv.as_ref()).await;
    engine.require_format_2("the test").await.expect("format 2");
    put(2).await;
    engine.put_versioning(world.on_bucket("first").await, true).await.expect("enabled");
    let upload =
        world.begin_with(KEY, NewUpload { options: options(), ..NewUpload::default() }).await;
    let part = PartRequest {
        upload,
        number: part_number(1),
        len: content(1).len() as u64,
        digests: DeclaredDigests::default(),
        body: body(&content(1)),
        customer_key: Some(customer_key()),
    };
    let etag = engine.put_part(world.on(KEY).await, part).await.expect("a part").etag;
    let (parts, customer_key) = (completed(&[(1, &etag)]), Some(customer_key()));
    let request = CompleteRequest { parts, customer_key, ..CompleteRequest::default() };
    engine.complete_upload(world.on(KEY).await, upload, request).await.expect("completed");
    put(0).await;
    engine.put_lock_configuration(world.on_bucket("first").await, None).await.expect("a lock");
    let retention = Retention::new(RetentionMode::Compliance, UnixMillis(10_000_000_000_000));
    for version in versions_of(world.kv.as_ref(), KEY).await {
        let proof = VersionProof::Named(world.on(KEY).await, version.name());
        engine.put_retention(proof, Some(retention), None).await.expect("a retention");
        let proof = VersionProof::Named(world.on(KEY).await, version.name());
        engine.put_legal_hold(proof, true).await.expect("a hold");
    }
    records(world).await
}

/// The records of all versions, without their locations.
async fn records(world: &World) -> Vec<Object> {
    let versions = versions_of(world.kv.as_ref(), KEY).await;
    let objects = versions.iter().filter_map(|version| version.object().cloned());
    objects.map(|object| Object { body: Body::Inline, ..object }).collect()
}

async fn assert_unchanged(world: &World, before: &[Object], geometry: &str) {
    crate::collect::collect(&world.engine).await;
    all_is_whole(world).await;
    assert_eq!(geometries(world).await, [geometry; 3]);
    assert_eq!(records(world).await, before);
    for (at, object) in before.iter().enumerate() {
        let get = async |customer_key| {
            let name = object.lineage.name(object.version);
            let proof = VersionProof::<GetObject>::Named(world.on(KEY).await, name);
            world
                .engine
                .get_object(proof, GetRequest { customer_key, ..GetRequest::default() })
                .await
        };
        let found = get(Some(customer_key())).await.expect("a version");
        assert!(read(found.body).await.expect("its body") == content(at), "version {at}");
        assert!(matches!(get(None).await, Err(GetError::Failure(Failure::Seal(_)))));
    }
    assert_eq!(world.check().await.noncurrent, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_are_encoded_again_and_repaired_without_their_key() {
    let world = World::new().await;
    let away = shrink(&world);
    let before = fill(&world).await;
    assert_eq!(geometries(&world).await, ["2+1"; 3]);
    grow(&world, away);
    let mut crew = Crew::of(&world.engine);
    crew.run("repair").await;
    assert_unchanged(&world, &before, "3+2").await;

    let drive = DriveId::new(1);
    for header in world.carrier.list(drive, None, 100).await.expect("a list") {
        assert!(world.carrier.delete(drive, header.id).await.expect("a delete"));
    }
    crew.sweep().await;
    world.check_copies().await;
    assert_unchanged(&world, &before, "3+2").await;

    crew.run("repair-census").await;
    let figures = world.engine.metrics_snapshot();
    assert_eq!((figures.objects, figures.noncurrent, figures.markers), (1, 2, 0));
    assert_eq!(figures.noncurrent_bytes, 2 * LARGE as u64 + 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drive_is_drained_without_the_key() {
    // With a drive to spare the shards move; without one the blobs are encoded again.
    for (drives, then) in [(6, "3+2"), (5, "3+1")] {
        let geometry = |text: &str| text.parse::<Geometry>().expect("a geometry");
        let mut world = World::sized(drives, |kv| kv).await;
        assert!(world.engine.set_layout(world.layout.clone(), geometry("3+2")));
        let before = fill(&world).await;
        let drive = crate::repair::blobs(&world).await[0].location.copies[0].drive;
        let drain = |drive: &mut placement::Drive| drive.state = DriveRole::Draining;
        world.layout = world.layout.with_change(drive, drain).expect("there");
        assert!(world.engine.set_layout(world.layout.clone(), geometry(then)));
        let mut crew = Crew::of(&world.engine);
        crew.sweep().await;
        crew.run("rebalance").await;
        assert!(!world.engine.is_needed(drive).await.expect("a look"));
        assert_unchanged(&world, &before, then).await;
        assert_eq!(world.carrier.list(drive, None, 1).await.expect("a list"), []);
    }
}
