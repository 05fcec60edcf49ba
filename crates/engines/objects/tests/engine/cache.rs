//! The cache of hot stripes: its bytes, its keys, and the reads that must avoid it.

use keys::frames::PLAIN_FRAME_BYTES as FRAME;
use object_records::Record as _;
use objects::*;

use crate::sealing::{copy_request, customer, finalize, get, named, put, record, write};
use crate::support::*;

/// Five drives give three data shards.
const STRIPE: usize = 3 * FRAME;

async fn world_with(cache_bytes: usize, is_sealed: bool) -> World {
    let mut world = World::new().await;
    world.engine = world.engine_with(|config| config.cache_bytes = cache_bytes).await;
    if is_sealed {
        finalize(&world).await;
    }
    world
}

fn figures(world: &World) -> CacheMetrics {
    world.engine.metrics_snapshot().cache
}

async fn assert_range(world: &World, content: &[u8], range: std::ops::Range<usize>) {
    let selection = Selection::FirstLast(range.start as u64, range.end as u64 - 1);
    let (_, found) = world.select("k", selection).await.expect("a range");
    assert!(found == content[range.clone()], "{range:?}");
}

#[tokio::test]
async fn the_second_read_fills_and_the_third_hits() {
    for (len, stripes) in [(10_000, 1), (4 * STRIPE + 5, 5)] {
        let world = world_with(16 << 20, true).await;
        let content = bytes(len, 1);
        world.put("k", &content).await;
        for (hits, misses, is_kept) in [(0, 1, false), (0, 2, true), (1, 2, true)] {
            assert!(world.get("k").await.as_ref() == Some(&content));
            let now = figures(&world);
            assert_eq!((now.hits, now.misses), (hits * stripes, misses * stripes));
            assert_eq!(now.bytes >= len as u64, is_kept);
        }
        let newer = bytes(len, 2);
        world.put("k", &newer).await;
        assert!(world.get("k").await == Some(newer));
        world.delete("k").await;
        assert_eq!(world.get("k").await, None);
    }
}

#[tokio::test]
async fn a_download_in_ranges_keeps_nothing() {
    let world = world_with(16 << 20, true).await;
    let content = bytes(1_000_000, 1);
    world.put("k", &content).await;
    for start in (0..content.len()).step_by(50_000).rev() {
        assert_range(&world, &content, start..start + 50_000).await;
    }
    assert_eq!(figures(&world).bytes, 0);
}

/// The cache holds a part of the object, so a range alternates between memory and drives, and between parts.
#[tokio::test]
async fn ranges_are_exact_whichever_stripes_are_cached() {
    for (is_sealed, has_parts) in [(true, false), (false, false), (true, true)] {
        let world = world_with(4 << 20, is_sealed).await;
        let content = bytes(PART + 3 * STRIPE + 7, 2);
        if has_parts {
            let upload = world.begin("k").await;
            let one = world.part("k", upload, 1, &content[..PART]).await.etag;
            let two = world.part("k", upload, 2, &content[PART..]).await.etag;
            world.complete("k", upload, &[(1, &one), (2, &two)]).await.expect("an object");
        } else {
            world.put("k", &content).await;
        }
        let (len, last) = (content.len(), content.len() - 1);
        let small = [STRIPE - 1..STRIPE + 1, 3 * STRIPE + 9..3 * STRIPE + 10, last..len];
        let large = [5..6 * STRIPE + 1, PART - STRIPE - 3..PART + STRIPE + 3, 0..len];
        for range in small.into_iter().chain(large) {
            for _ in 0..4 {
                assert_range(&world, &content, range.clone()).await;
            }
        }
        let CacheMetrics { hits, bytes, limit_bytes, .. } = figures(&world);
        assert!(hits > 30 && bytes <= limit_bytes, "{hits} hits, {bytes} bytes");
    }
}

#[tokio::test]
async fn a_hit_needs_the_key_that_filled_it() {
    let world = world_with(16 << 20, true).await;
    let (content, plainly) = (bytes(LARGE, 3), EncryptionRequest::default());
    put(&world, "other", &content, &plainly).await;
    put(&world, "k", &content, &EncryptionRequest::Named(named("one"))).await;
    let read = async || get(&world, ("first", "k"), Selection::Whole, None).await;
    for _ in 0..3 {
        assert!(read().await.expect("the object") == content);
    }
    let hits = figures(&world).hits;
    assert!(hits > 0);

    let (key, object) = record(&world, "k").await;
    let mut changed = [object.clone(), object.clone(), object.clone()];
    changed[0].seal.iter_mut().for_each(|seal| seal.id ^= 1);
    let other = record(&world, "other").await.1.seal.expect("a seal");
    changed[1].seal.iter_mut().for_each(|seal| seal.wrapped.clone_from(&other.wrapped));
    changed[2].len = FRAME as u64;
    for object in changed {
        write(&world, key.clone(), object.encode()).await;
        assert_eq!(read().await.expect_err("no bytes").kind(), types::ErrorKind::Corrupt);
    }
    write(&world, key, object.encode()).await;
    let name = "one".parse().expect("a name");
    let keys = world.engine.bucket_keys();
    keys.set_enabled(world.principal.account, &name, false).await.expect("a key");
    assert!(matches!(read().await, Err(Failure::Seal(SealError::KeyDisabled(_)))));
    assert_eq!(figures(&world).hits, hits);
}

#[tokio::test]
async fn customer_keys_and_copies_avoid_the_cache() {
    let world = world_with(16 << 20, true).await;
    let (content, plainly) = (bytes(LARGE, 4), EncryptionRequest::default());
    put(&world, "secret", &content, &EncryptionRequest::Customer(customer(1))).await;
    put(&world, "k", &content, &plainly).await;
    for _ in 0..3 {
        let found = get(&world, ("first", "secret"), Selection::Whole, Some(customer(1))).await;
        assert!(found.expect("the object") == content);
        // A new checksum makes the copy read its source.
        let checksum = Some(ChecksumAlgorithm::Sha256);
        let request = CopyRequest { checksum, ..copy_request(&plainly, &plainly) };
        let source = world.on::<tenancy::action::GetObject>("k").await;
        world.engine.copy_object(source, world.on("copy").await, request).await.expect("a copy");
    }
    assert_eq!(figures(&world), CacheMetrics { limit_bytes: 16 << 20, ..CacheMetrics::default() });
}
