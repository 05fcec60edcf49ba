//! The copies of a small body that are written before the gate has decided.

use net::ShardTransport as _;
use objects::*;
use tenancy::Principal;
use types::{AccessKeyId, BucketName};

use crate::support::*;

const LEN: usize = 4096;
const COPIES: usize = 3;

fn head_start(world: &World, writer: &Principal, bucket: &str) -> Option<HeadStart> {
    world.engine.head_start(writer, &BucketName::new(bucket).expect("a name"), LEN as u64)
}

/// After two PUTs, which earn the third its head start.
async fn steady_world() -> World {
    let world = World::new().await;
    for key in ["a", "b"] {
        assert!(head_start(&world, &world.principal, "first").is_none());
        world.put(key, &bytes(LEN, 0)).await;
    }
    world
}

/// A request whose copies are on the drives.
async fn begun(world: &World, content: &[u8]) -> (HeadStart, PutRequest) {
    let mut head_start = head_start(world, &world.principal, "first").expect("a head start");
    let body = head_start.write(body(content)).await;
    assert_eq!(shard_ids(world).await.len(), 3 * COPIES);
    (head_start, PutRequest { body, ..request(content) })
}

async fn shard_ids(world: &World) -> Vec<net::ShardId> {
    let mut ids = Vec::new();
    for drive in world.carrier.drives() {
        let headers = world.carrier.list(drive, None, 100).await.expect("a list");
        ids.extend(headers.iter().map(|header| header.id));
    }
    ids.sort();
    ids
}

async fn until_shards_are(world: &World, count: usize) {
    while shard_ids(world).await.len() != count {
        tokio::task::yield_now().await;
    }
    assert_eq!(world.check_shards().await, count);
}

#[tokio::test]
async fn the_put_commits_the_copies_of_its_head_start() {
    let world = steady_world().await;
    let content = bytes(LEN, 1);
    let (started, request) = begun(&world, &content).await;
    let written = shard_ids(&world).await;
    assert_eq!(world.get("c").await, None);

    let result = world.engine.put_after(started, world.on("c").await, request).await;
    assert_eq!(shard_ids(&world).await, written);
    assert_eq!(world.get("c").await.as_ref(), Some(&content));
    assert_eq!(result.expect("a put").etag, world.put("d", &content).await.etag);
    assert!(head_start(&world, &world.principal, "first").is_some());
    world.check().await;
}

#[tokio::test]
async fn only_the_same_key_in_the_same_bucket_gets_one() {
    let world = steady_world().await;
    let other = AccessKeyId::new("AKOTHER").expect("a key id");
    assert!(
        head_start(&world, &Principal::root(world.principal.account, other), "first").is_none()
    );
    assert!(head_start(&world, &world.principal, "second").is_none());
    let name = BucketName::new("first").expect("a name");
    assert!(world.engine.head_start(&world.principal, &name, LARGE as u64).is_none());
}

#[tokio::test]
async fn a_denial_discards_the_copies_and_ends_the_run() {
    let world = steady_world().await;
    drop(begun(&world, &bytes(LEN, 1)).await);
    until_shards_are(&world, 2 * COPIES).await;
    assert!(head_start(&world, &world.principal, "first").is_none());
}

#[tokio::test]
async fn copies_for_another_bucket_are_written_again() {
    let world = steady_world().await;
    world.create_bucket("second").await;
    let content = bytes(LEN, 1);
    let (started, request) = begun(&world, &content).await;
    let proof = world.on_in("second", "c").await;
    world.engine.put_after(started, proof, request).await.expect("a put");
    assert_eq!(world.get_in("second", "c").await, Some(content));
    until_shards_are(&world, 3 * COPIES).await;
}

#[tokio::test]
async fn a_wrong_digest_commits_nothing() {
    let world = steady_world().await;
    let (started, mut request) = begun(&world, &bytes(LEN, 1)).await;
    request.digests.md5 = Some([7; 16]);
    assert!(world.engine.put_after(started, world.on("c").await, request).await.is_err());
    assert_eq!(world.get("c").await, None);
    until_shards_are(&world, 2 * COPIES).await;
}

#[tokio::test]
async fn a_body_of_another_length_writes_nothing_and_is_repeated_whole() {
    for len in [LEN - 1, LEN + 1] {
        let world = steady_world().await;
        let content = bytes(len, 1);
        let mut started = head_start(&world, &world.principal, "first").expect("a head start");
        let body = started.write(body(&content)).await;
        assert_eq!(shard_ids(&world).await.len(), 2 * COPIES);
        let request = PutRequest { body, ..request(&content) };
        world.engine.put_after(started, world.on("c").await, request).await.expect("a put");
        assert_eq!(world.get("c").await, Some(content));
    }
}
