//! Admission, eviction and the limit, without drives.

use runtime::SimClock;
use types::SessionId;

use super::*;

const STRIPE: u64 = 192 << 10;
const LIMIT: u64 = 16 << 20;
/// A little less than the stripes that fit.
const FITTING: u64 = 64;

fn new_cache() -> (Arc<ObjectCache>, Arc<SimClock>) {
    let clock = Arc::new(SimClock::default());
    (ObjectCache::new(LIMIT as usize, clock.clone()).expect("a cache"), clock)
}

fn key(index: u64) -> StripeKey {
    StripeKey { blob: BlobId { session: SessionId::new(1), sequence: 1 }, binding: 0, index }
}

/// Reads whole stripes, and returns the numbers of hits and of fills.
fn read(cache: &Arc<ObjectCache>, stripes: Range<u64>) -> (u64, u64) {
    let (mut hits, mut fills) = (0, 0);
    for key in stripes.map(key) {
        if cache.get(&key).is_some() {
            hits += 1;
        } else if cache.note_miss(key, 0..STRIPE, STRIPE)
            && let Some(fill) = cache.begin_fill(key, STRIPE)
        {
            fill.finish();
            fills += 1;
        }
        assert!(cache.metrics().bytes <= LIMIT);
    }
    (hits, fills)
}

#[tokio::test]
async fn a_scan_copies_and_evicts_nothing() {
    let (cache, _) = new_cache();
    assert_eq!([(); 3].map(|()| read(&cache, 0..FITTING)), [(0, 0), (0, FITTING), (FITTING, 0)]);
    assert_eq!(read(&cache, 1000..20_000), (0, 0));
    assert_eq!(read(&cache, 0..FITTING), (FITTING, 0));
}

#[tokio::test]
async fn a_loop_over_more_than_fits_keeps_a_part_and_stops_copying() {
    let (cache, _) = new_cache();
    read(&cache, 0..3 * FITTING);
    let (_, kept) = read(&cache, 0..3 * FITTING);
    assert!(kept >= FITTING, "{kept}");
    assert_eq!(read(&cache, 0..3 * FITTING), (kept, 0));
}

#[tokio::test]
async fn a_new_hot_set_displaces_the_old_one() {
    let (cache, _) = new_cache();
    let (old, new) = (0..2 * FITTING, 1000..1000 + FITTING / 2);
    for stripes in [&old, &old, &new, &new, &new, &new] {
        read(&cache, stripes.clone());
    }
    assert_eq!(read(&cache, new), (FITTING / 2, 0));
}

#[tokio::test]
async fn only_an_overlapping_read_repeats_another() {
    let (cache, _) = new_cache();
    let admits = |wanted| cache.note_miss(key(0), wanted, STRIPE);
    assert_eq!([10..20, 20..30, 0..10, 29..31].map(admits), [false, false, false, true]);
}

#[tokio::test]
async fn one_reader_fills_a_stripe_and_an_abandoned_fill_frees_it() {
    let (cache, _) = new_cache();
    let abandoned = cache.begin_fill(key(0), STRIPE).expect("the first claim");
    assert!(cache.begin_fill(key(0), STRIPE).is_none());
    assert!(cache.begin_fill(key(0), STRIPE).is_none(), "a refusal leaves the claim alone");
    drop(abandoned);
    assert_eq!(cache.metrics().bytes, 0);
    cache.begin_fill(key(0), STRIPE).expect("a new claim").finish();
    assert!(cache.begin_fill(key(0), STRIPE).is_none());
}

#[tokio::test]
async fn evicted_stripes_count_while_slow_clients_hold_them() {
    let (cache, _) = new_cache();
    let fill = |index| {
        let mut fill = cache.begin_fill(key(index), STRIPE)?;
        fill.memory.bytes.resize(STRIPE as usize, 7);
        Some(fill.finish().slice(..1))
    };
    let held: Vec<_> = (0..1000).map_while(fill).collect();
    assert!((FITTING..=LIMIT / STRIPE).contains(&(held.len() as u64)), "{}", held.len());
    assert!(cache.metrics().bytes > cache.stripes.weight());
    drop(held);
    assert_eq!(cache.metrics().bytes, cache.stripes.weight());
    assert!(fill(1000).is_some());
}

#[tokio::test]
async fn idle_stripes_are_evicted() {
    let (cache, clock) = new_cache();
    read(&cache, 0..2);
    read(&cache, 0..2);
    for _ in 0..3 {
        tokio::task::yield_now().await;
        clock.advance(IDLE_PERIOD);
        tokio::task::yield_now().await;
        assert_eq!(read(&cache, 0..1), (1, 0));
    }
    assert_eq!(cache.metrics().bytes, weight_of(STRIPE));
}

#[test]
fn a_weight_covers_the_size_class_of_its_allocation() {
    let weights = [1, 4096, 4097, 3 * 65_520, 5 * 65_536 + 1].map(weight_of);
    assert_eq!(weights, [4096, 4096 + 256, 5120 + 256, (192 << 10) + 256, (384 << 10) + 256]);
}
