//! Sealed blobs: the digests see the plaintext and the drives its frames, however little memory there is, and a read trusts the tags.

use futures::future::join_all;
use keys::frames::PLAIN_FRAME_BYTES;
use md5_lanes::Md5State;

use super::*;
use crate::digest::{ChecksumAlgorithm, Md5Pool};

const MIB: usize = 1 << 20;

fn cipher(len: usize) -> FrameCipher {
    FrameCipher::new(&[1; 32], [2; 16], len as u64)
}

async fn write_sealed(bench: &Bench, plain: &[u8]) -> StoredBlob {
    let mut body = body(plain, 100_003);
    let mut hasher = Hasher::new(false, None);
    let key = cipher(plain.len());
    let len = plain.len() as u64;
    let asked = BlobSpec::default();
    let written = bench.store.write_sealed(HOME, asked, len, &mut body, &mut hasher, Some(&key));
    written.await.expect("healthy drives").blob
}

async fn open_sealed(
    bench: &Bench,
    blob: &StoredBlob,
    plain_len: usize,
    range: Range<u64>,
) -> Result<OutputStream, ReadError> {
    let key = Some(cipher(plain_len));
    bench.store.open_sealed(blob.clone(), key, range, bench.on_damage(), None).await
}

async fn read_sealed(
    bench: &Bench,
    blob: &StoredBlob,
    plain_len: usize,
    range: Range<u64>,
) -> Result<Vec<u8>, ReadError> {
    collect(open_sealed(bench, blob, plain_len, range).await?).await
}

fn corrupt(bench: &Bench, blob: &StoredBlob, shard: usize, frame: usize) {
    let copy = blob.copies[shard];
    bench.drives.corrupt(copy.void(blob.id).shard, copy, frame);
}

/// Writes `plain` sealed, and compares its digests and the bytes that are read back.
async fn round_trip(bench: &Bench, pool: &Md5Pool, plain: &[u8]) {
    let (len, sha) = (plain.len() as u64, Some(ChecksumAlgorithm::Sha256));
    let (mut body, mut hasher) = (body(plain, 100_003), Hasher::pooled(pool, len, true, sha));
    let (asked, key) = (BlobSpec::default(), cipher(plain.len()));
    let written = bench.store.write_sealed(HOME, asked, len, &mut body, &mut hasher, Some(&key));
    let blob = written.await.expect("its turn came").blob;
    let mut expected = Hasher::new(false, sha);
    expected.update(Bytes::copy_from_slice(plain)).await;
    let digests = hasher.finish().await;
    assert_eq!(digests.md5, Some(Md5State::digest(plain)), "{len} bytes");
    assert_eq!(digests.checksum, expected.finish().await.checksum, "{len} bytes");
    let opened = read_sealed(bench, &blob, plain.len(), 0..len).await;
    assert_same(&opened.expect("its frames verify"), plain);
}

/// The clock stands still, so a write that waits for memory or for a resting digest never ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn digests_read_the_plaintext_before_it_is_sealed() {
    let plain = pattern(9 * MIB + 77);
    let lens = [plain.len(), 54 * PLAIN_FRAME_BYTES, 36 * PLAIN_FRAME_BYTES + 1, MIB, 70_000, 1];
    for (text, budget_bytes) in [("3+2", 256 * MIB), ("3+2", 2 * MIB), ("1+0", 3 * MIB)] {
        let bench = Bench::with_budget(text, geometry(text).total(), budget_bytes);
        let pool = Md5Pool::new(bench.clock.clone());
        let _stalled = Hasher::pooled(&pool, u64::MAX, true, None);
        join_all(lens.map(|len| round_trip(&bench, &pool, &plain[..len]))).await;
        assert_eq!(bench.store.budget().available(), budget_bytes, "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_body_that_ends_early_leaves_no_memory_behind() {
    let (bench, len) = (Bench::new("3+2", 5), 9 * MIB);
    let pool = Md5Pool::new(bench.clock.clone());
    let mut hasher = Hasher::pooled(&pool, len as u64, true, None);
    let (mut body, key) = (body(&pattern(4 * MIB), 100_003), cipher(len));
    let (asked, len) = (BlobSpec::default(), len as u64);
    let written = bench.store.write_sealed(HOME, asked, len, &mut body, &mut hasher, Some(&key));
    assert_eq!(written.await.err(), Some(StoreError::Body(BodyError::Incomplete)));
    hasher.settle().await;
    assert_eq!(bench.store.budget().available(), 256 * MIB);
}

#[tokio::test]
async fn every_range_of_the_plaintext_is_read_exactly() {
    let plain = pattern(3 * MIB + 150_001);
    let frame = PLAIN_FRAME_BYTES;
    // The last stripe is short, so that its sealed frames span those of the shards.
    let ends = [0, 1, frame - 1, frame, 3 * frame + 1, 48 * frame - 1, 49 * frame + 7, plain.len()];
    let bench = Bench::new("3+2", 5);
    let mut blob = write_sealed(&bench, &plain).await;
    for _ in 0..2 {
        for start in ends {
            for end in ends.into_iter().filter(|end| start <= *end) {
                let read = read_sealed(&bench, &blob, plain.len(), start as u64..end as u64).await;
                assert_same(&read.expect("enough drives"), &plain[start..end]);
            }
        }
        blob.copies.remove(1);
    }
}

#[tokio::test]
async fn a_healthy_frame_is_verified_by_its_tag_alone() {
    let bench = Bench::new("3+2", 5);
    let plain = pattern(4 * MIB);
    let blob = write_sealed(&bench, &plain).await;
    let copy = blob.copies[0];
    bench.drives.spoil_checksum(copy.void(blob.id).shard, copy, 9);
    let read = read_sealed(&bench, &blob, plain.len(), 0..plain.len() as u64).await;
    assert_same(&read.expect("healthy frames"), &plain);
    assert_eq!(bench.damage(), []);
    bench.read_all(&blob).await.expect("four are whole");
    assert_eq!(bench.damage(), [(0, DamageKind::Corrupt)], "a read without the key has no tags");
}

#[tokio::test]
async fn a_failed_tag_leads_to_the_damaged_shard() {
    let plain = pattern(6 * MIB + 77);
    // In the first window, in a later one, in the short last stripe, and in parity that stands in for an absent shard.
    for (shard, frame, absent) in [(1, 0, None), (2, 20, None), (0, 32, None), (3, 11, Some(0))] {
        for wait_at_read in [false, true] {
            let bench = Bench::new("3+2", 5);
            let mut blob = write_sealed(&bench, &plain).await;
            let faults = drives::Faults { wait_at_read, is_cached: true, ..Default::default() };
            bench.set_all(&faults);
            corrupt(&bench, &blob, shard, frame);
            blob.copies.retain(|copy| Some(copy.index) != absent);
            let read = read_sealed(&bench, &blob, plain.len(), 0..plain.len() as u64).await;
            assert_same(&read.expect("three are whole"), &plain);
            assert_eq!(bench.damage(), [(shard as u8, DamageKind::Corrupt)]);
        }
    }
}

#[tokio::test]
async fn a_lost_stripe_in_the_first_window_fails_the_read_before_its_first_byte() {
    let bench = Bench::new("3+2", 5);
    let plain = pattern(4 * MIB);
    let blob = write_sealed(&bench, &plain).await;
    (0..3).for_each(|shard| corrupt(&bench, &blob, shard, 3));
    let opened = open_sealed(&bench, &blob, plain.len(), 0..plain.len() as u64).await;
    assert_eq!(opened.err(), Some(ReadError::Corrupt));
    assert_eq!(bench.damage(), [0, 1, 2].map(|index| (index, DamageKind::Corrupt)));
}

#[tokio::test]
async fn another_key_blames_no_shard() {
    let bench = Bench::new("3+2", 5);
    let blob = write_sealed(&bench, &pattern(MIB)).await;
    let other = Some(FrameCipher::new(&[9; 32], [2; 16], MIB as u64));
    let opened = bench.store.open_sealed(blob, other, 0..MIB as u64, bench.on_damage(), None).await;
    assert_eq!(opened.err(), Some(ReadError::Corrupt));
    assert_eq!(bench.damage(), []);
}
