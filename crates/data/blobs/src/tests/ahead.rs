//! Read-ahead: its windows follow the client and the budget.

use super::drives::Faults;
use super::*;

const MIB: usize = 1 << 20;

/// A blob of 24 MiB at 4+2 on drives that make every read wait.
async fn on_disks(budget_bytes: usize) -> (Bench, StoredBlob, Vec<u8>) {
    let bench = Bench::with_budget("4+2", 6, budget_bytes);
    let bytes = pattern(24 * MIB);
    let blob = bench.write(&bytes).await.expect("healthy drives");
    bench.set_all(&Faults { wait_at_read: true, ..Faults::default() });
    (bench, blob, bytes)
}

/// The frames in each read of the first shard since the last call.
fn windows(bench: &Bench) -> Vec<u32> {
    let asked = bench.drives.asked();
    asked.iter().filter(|asked| asked.index == 0).map(|asked| asked.count).collect()
}

async fn next(stream: &mut OutputStream) -> Bytes {
    stream.try_next().await.expect("healthy drives").expect("a piece")
}

#[tokio::test]
async fn windows_follow_the_client() {
    let (bench, blob, bytes) = on_disks(256 * MIB).await;
    assert_same(&bench.read_all(&blob).await.expect("healthy drives"), &bytes);
    assert_eq!(windows(&bench), [4, 16, 76]);
    // 512 KiB a second.
    let mut stream = bench.open(&blob, 0..blob.len).await.expect("healthy drives");
    while stream.try_next().await.expect("healthy drives").is_some() {
        bench.clock.advance(Duration::from_millis(125));
    }
    let windows = windows(&bench);
    assert!(windows[2..].iter().all(|frames| *frames <= 5), "{windows:?}");
    assert_eq!(windows.iter().sum::<u32>(), 96, "nothing is read twice");
}

#[tokio::test]
async fn windows_are_halved_when_memory_is_short() {
    let (bench, blob, _) = on_disks(64 * MIB).await;
    let _others = bench.store.budget().acquire(24 * MIB).await.expect("all is free");
    let stream = bench.open(&blob, 0..blob.len).await.expect("healthy drives");
    assert_eq!(stream.count().await, 96 * 4);
    let mut windows = windows(&bench);
    // The last one is the rest.
    windows.pop();
    assert!(windows.iter().all(|frames| (2..=8).contains(frames)), "{windows:?}");
}

#[tokio::test]
async fn paused_clients_give_their_windows_back_and_resume() {
    let (bench, blob, bytes) = on_disks(512 * MIB).await;
    let mut paused = Vec::new();
    for _ in 0..40 {
        let mut stream = bench.open(&blob, 1000..blob.len).await.expect("healthy drives");
        // A connection holds its last piece.
        let mut piece = next(&mut stream).await;
        let mut end = 1000 + piece.len();
        while end < MIB + 100_000 {
            piece = next(&mut stream).await;
            end += piece.len();
        }
        paused.push((stream, piece, end));
    }
    assert!(bench.store.budget().available() < 270 * MIB, "the extras are used up");
    bench.pass(Duration::from_secs(1)).await;
    bench.drives.asked();
    assert_same(&bench.read_all(&blob).await.expect("healthy drives"), &bytes);
    assert_eq!(windows(&bench), [4, 16, 76], "as alone");
    let (stream, piece, end) = paused.swap_remove(10);
    assert_same(&piece, &bytes[end - piece.len()..end]);
    assert_same(&collect(stream).await.expect("healthy drives"), &bytes[end..]);
    drop((paused, piece));
    bench.pass(Duration::from_millis(10)).await;
    assert_eq!(bench.store.budget().available(), 512 * MIB);
}

#[tokio::test]
async fn a_paused_client_keeps_its_windows_while_memory_is_plenty() {
    let (bench, blob, _) = on_disks(256 * MIB).await;
    let mut stream = bench.open(&blob, 0..blob.len).await.expect("healthy drives");
    next(&mut stream).await;
    bench.pass(Duration::from_secs(1)).await;
    collect(stream).await.expect("healthy drives");
    assert_eq!(windows(&bench).iter().sum::<u32>(), 96);
}

#[tokio::test]
async fn windows_stay_small_until_a_read_meets_a_disk() {
    let (bench, blob, bytes) = on_disks(256 * MIB).await;
    let cached = Faults { wait_at_read: true, is_cached: true, ..Faults::default() };
    bench.set_all(&cached);
    assert_same(&bench.read_all(&blob).await.expect("healthy drives"), &bytes);
    assert_eq!(windows(&bench), [4, 8, 8, 8, 8, 8, 8, 8, 8, 8, 8, 8, 4]);

    let blob = bench.write(&pattern(48 * MIB)).await.expect("healthy drives");
    let mut stream = bench.open(&blob, 0..blob.len).await.expect("healthy drives");
    bench.drives.set(blob.copies[2].drive, Faults { is_cached: false, ..cached.clone() });
    for _ in 0..17 {
        next(&mut stream).await;
    }
    // The kernel has read ahead.
    bench.set_all(&cached);
    collect(stream).await.expect("healthy drives");
    assert_eq!(windows(&bench), [4, 8, 8, 64, 64, 44]);
}

#[tokio::test]
async fn a_cached_read_with_decoding_circles_through_a_few_buffers() {
    let (bench, mut blob, _) = on_disks(256 * MIB).await;
    bench.set_all(&Faults { wait_at_read: true, is_cached: true, ..Faults::default() });
    blob.copies.drain(..2);
    let mut stream = bench.open(&blob, 0..blob.len).await.expect("four are there");
    let mut addresses = HashSet::new();
    while let Some(piece) = stream.try_next().await.expect("four are there") {
        addresses.insert(piece.as_ptr());
    }
    // Three windows, and the two frames that a stripe is decoded into.
    let buffers = bench.store.inner.frames.idle_buffers();
    assert!(addresses.len() <= buffers && buffers <= 3 * 32 + 2, "{buffers}");
}
