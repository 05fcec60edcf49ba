//! Sealed writes: the digests see the plaintext, and the drives its frames, however little memory there is.

use futures::future::join_all;
use keys::frames::PLAIN_FRAME_BYTES;
use md5_lanes::Md5State;

use super::*;
use crate::digest::{ChecksumAlgorithm, Md5Pool};

const MIB: usize = 1 << 20;

fn cipher(len: usize) -> FrameCipher {
    FrameCipher::new(&[1; 32], [2; 16], len as u64)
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
    let sealed = bench.open(&blob, 0..blob.len).await.expect("healthy drives");
    let opened = collect(bench.store.unseal(blob.id, sealed, key, 0..len)).await;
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
