//! Drives on other machines: round trips, zones and probes.

use runtime::Clock as _;

use super::drives::Faults;
use super::*;

fn behind(round_trip: Duration) -> Faults {
    Faults { round_trip, ..Faults::default() }
}

impl Bench {
    async fn timed<T>(&self, work: impl Future<Output = T>) -> (T, Duration) {
        let began = self.clock.monotonic();
        let output = self.in_time(work).await;
        (output, self.clock.monotonic() - began)
    }

    async fn write_timed(&self) -> (Geometry, Duration) {
        let (written, took) = self.timed(self.write(b"x")).await;
        (written.expect("enough drives").geometry, took)
    }
}

#[tokio::test]
async fn windows_overlap_on_a_slow_line_only() {
    let bytes = pattern(24 << 20);
    for (probe_ms, round_trips) in [(0, 3), (50, 2)] {
        let bench = Bench::new("4+2", 6);
        bench.set_all(&behind(Duration::from_millis(probe_ms)));
        let blob = bench.in_time(bench.write(&bytes)).await.expect("healthy drives");
        bench.set_all(&behind(Duration::from_millis(50)));
        let (read, took) = bench.timed(bench.read_all(&blob)).await;
        assert_same(&read.expect("healthy drives"), &bytes);
        assert_eq!(took.as_millis() / 50, round_trips, "{took:?}");
    }
}

#[tokio::test]
async fn overlapping_windows_report_damage_once() {
    let bench = Bench::new("4+2", 6);
    bench.set_all(&behind(Duration::from_millis(50)));
    let bytes = pattern(12 << 20);
    let blob = bench.in_time(bench.write(&bytes)).await.expect("healthy drives");
    let copy = blob.copies[1];
    for frame in [10, 40] {
        bench.drives.corrupt(copy.void(blob.id).shard, copy, frame);
    }
    assert_same(&bench.in_time(bench.read_all(&blob)).await.expect("five are whole"), &bytes);
    assert_eq!(bench.damage(), vec![(1, DamageKind::Corrupt)]);
}

#[tokio::test]
async fn a_read_prefers_this_machine_and_then_its_zone() {
    let bench = Bench::new("3+2", 5);
    let bytes = pattern(3 * 65_536);
    let blob = bench.write(&bytes).await.expect("healthy drives");
    let near = [1, 3, 4].map(|index| blob.copies[index].drive);
    let mut layout = layout(5);
    for drive in &mut layout.drives {
        drive.zone = if near.contains(&drive.id) { "here" } else { "there" }.to_owned();
    }
    bench.store.replace_topology(Topology::new(layout, blob.geometry));
    bench.drives.set(near[2], Faults { is_local: true, ..Faults::default() });
    assert_same(&bench.read_all(&blob).await.expect("healthy drives"), &bytes);
    let asked: Vec<u8> = bench.drives.asked().iter().map(|asked| asked.index).collect();
    assert_eq!(asked, [1, 3, 4]);
}

#[tokio::test]
async fn no_write_waits_for_the_probe_of_a_slow_drive() {
    let bench = Bench::new("2+1", 5);
    bench.drives.set(drive(0), behind(Duration::from_millis(500)));
    bench.write_timed().await;
    for quiet_seconds in [1, 60] {
        bench.drives.probes();
        bench.clock.advance(Duration::from_secs(quiet_seconds));
        for _ in 0..3 {
            assert_eq!(bench.write_timed().await, (geometry("2+1"), Duration::ZERO));
        }
        assert_eq!(bench.drives.probes(), 5);
        bench.pass(Duration::from_millis(500)).await;
    }
}

#[tokio::test]
async fn after_a_quiet_spell_a_write_waits_briefly_for_prompt_drives() {
    let bench = Bench::new("2+1", 3);
    bench.drives.set(drive(0), Faults { away: true, ..Faults::default() });
    assert_eq!(bench.write_timed().await.0, geometry("1+1"));
    bench.drives.set(drive(0), behind(Duration::from_millis(20)));
    bench.drives.set(drive(1), behind(Duration::from_secs(2)));
    bench.clock.advance(Duration::from_secs(60));
    assert_eq!(bench.write_timed().await, (geometry("2+1"), Duration::from_millis(250)));
}

#[tokio::test]
async fn old_answers_refuse_no_write() {
    let bench = Bench::new("2+1", 3);
    let far = behind(Duration::from_millis(500));
    bench.set_all(&Faults { state: Some(net::DriveState::Full), ..far.clone() });
    assert_eq!(bench.in_time(bench.write(b"x")).await, Err(StoreError::Full));
    bench.set_all(&far);
    bench.clock.advance(Duration::from_secs(60));
    assert_eq!(bench.write_timed().await.0, geometry("2+1"));
}

#[tokio::test]
async fn the_grace_of_a_shard_grows_with_its_round_trip() {
    let bench = Bench::new("3+2", 5);
    bench.drives.set(drive(0), behind(Duration::from_millis(500)));
    bench.write_timed().await;
    let grace =
        |number| bench.store.inner.drives.grace([drive(number)].into_iter(), Duration::ZERO);
    assert_eq!([grace(0), grace(1)], [4, 2].map(Duration::from_secs));
}

/// Drive `number` takes `frame_ms[number]` for each frame.
fn behind_narrow_line(frame_ms: [u64; 6]) -> Bench {
    let bench = Bench::new("4+2", 6);
    for (number, ms) in frame_ms.into_iter().enumerate() {
        let frame_time = (ms > 0).then(|| Duration::from_millis(ms));
        bench.drives.set(drive(number), Faults { frame_time, ..Faults::default() });
    }
    bench
}

#[tokio::test]
async fn a_blob_is_stored_whole_over_a_narrow_line_that_its_shards_share_unevenly() {
    let bytes = pattern(2 << 20);
    // The last shard is far behind; the quorum needs over 20 s; even the data shards need over a minute.
    for frame_ms in [[0, 0, 400, 400, 400, 1500], [0, 0, 0, 0, 4000, 4000], [16_000; 6]] {
        let bench = behind_narrow_line(frame_ms);
        let blob = bench.in_time(bench.write(&bytes)).await.expect("every shard moves");
        assert_eq!((blob.geometry, blob.missing.len()), (geometry("4+2"), 0), "{frame_ms:?}");
    }
}

#[tokio::test]
async fn one_crawling_shard_does_not_hold_up_a_fast_write() {
    let bench = behind_narrow_line([0, 0, 0, 0, 0, 1500]);
    let (written, took) = bench.timed(bench.write(&pattern(2 << 20))).await;
    assert_eq!(written.expect("five are fast").missing.len(), 1);
    assert!(took < Duration::from_secs(3), "{took:?}");
}

#[tokio::test]
async fn a_shard_that_stands_still_is_left_behind_on_a_narrow_line_too() {
    let bench = behind_narrow_line([0, 0, 1000, 1000, 1000, 3_600_000]);
    let (written, took) = bench.timed(bench.write(&pattern(2 << 20))).await;
    assert_eq!(written.expect("five move").missing.len(), 1);
    assert!(took < Duration::from_secs(20), "{took:?}");
}
