//! Writes to drives that fail at every step, and bodies that do.

use net::DriveState;

use super::drives::Faults;
use super::*;

/// Small enough for one batch, and large enough for many.
const LENGTHS: [usize; 3] = [0, 200_000, 5_000_000];

fn steps() -> Vec<(&'static str, Faults)> {
    let none = Faults::default;
    vec![
        ("away", Faults { away: true, ..none() }),
        ("full", Faults { full_at_create: true, ..none() }),
        ("create", Faults { fail_at_create: true, ..none() }),
        ("write 0", Faults { fail_at_write: Some(0), ..none() }),
        ("write 1", Faults { fail_at_write: Some(1), ..none() }),
        ("write 2", Faults { fail_at_write: Some(2), ..none() }),
        ("commit", Faults { fail_at_commit: true, ..none() }),
    ]
}

/// Whether a failure at this step comes while everything is still at hand.
fn in_time(step: &str, len: usize) -> bool {
    match step {
        "write 1" | "write 2" | "commit" => len <= 200_000,
        _ => true,
    }
}

#[tokio::test]
async fn a_failing_drive_is_replaced_while_its_bytes_are_at_hand() {
    for len in LENGTHS {
        let bytes = pattern(len);
        for (step, faults) in steps() {
            let bench = Bench::new("3+2", 7);
            bench.write(b"so that the states are known").await.expect("healthy drives");
            (0..7).take(2).for_each(|number| bench.drives.set(drive(number), faults.clone()));
            // Two of seven fail: of a blob that met them, both shards go elsewhere or are missing.
            for _ in 0..soak::size(3, 8) {
                let blob = bench.write(&bytes).await.expect("five drives are left");
                let whole = blob.missing.is_empty();
                assert!(whole || !in_time(step, len), "{step} {len}");
                assert!(blob.missing.len() <= 1, "{step} {len}");
                assert_same(&bench.read_all(&blob).await.expect("enough shards"), &bytes);
            }
            assert_eq!(bench.drives.open_writers(), 0, "{step} {len}");
        }
    }
}

#[tokio::test]
async fn a_drive_that_refuses_a_small_shard_at_its_commit_is_replaced() {
    let bytes = pattern(3_000_000);
    let bench = Bench::new("3+2", 6);
    let healthy = bench.write(&bytes).await.expect("healthy drives");
    bench.drives.set(healthy.copies[0].drive, Faults { fail_at_commit: true, ..Faults::default() });
    for _ in 0..3 {
        let blob = bench.write(&bytes).await.expect("five drives are left");
        assert_eq!(blob.missing, Vec::<u8>::new());
    }
}

#[tokio::test]
async fn without_a_spare_one_failure_is_recorded_as_missing() {
    for len in LENGTHS {
        let bytes = pattern(len);
        for (step, faults) in steps() {
            let bench = Bench::new("3+2", 5);
            bench.write(b"so that the states are known").await.expect("healthy drives");
            bench.drives.set(drive(3), faults);
            let blob = bench.write(&bytes).await.expect("four of five are enough");
            assert_eq!(blob.geometry, geometry("3+2"));
            let fails = len > 200_000 || step != "write 2" && step != "write 1";
            let fails = fails && (len > 0 || !step.starts_with("write"));
            assert_eq!(blob.missing.len(), usize::from(fails), "{step} {len}");
            assert_eq!(blob.copies.len() + blob.missing.len(), 5);
            assert_same(&bench.read_all(&blob).await.expect("enough shards"), &bytes);
        }
    }
}

/// Steps at which a drive fails a blob of this length behind the first byte of its body.
fn late_steps(len: usize) -> impl Iterator<Item = (&'static str, Faults)> {
    let is_met =
        move |step: &str| !in_time(step, len) || !step.starts_with("write") || step == "write 0";
    steps().into_iter().skip(3).filter(move |(step, _)| is_met(step))
}

#[tokio::test]
async fn drives_that_fail_under_a_body_cost_geometry_not_the_write() {
    for (cut, drives, failing, fits) in
        [("2+1", 3, &[1][..], "1+1"), ("3+2", 5, &[1, 3][..], "2+1"), ("3+1", 4, &[0][..], "2+1")]
    {
        for len in [20_000, 200_000, 5_000_000] {
            for (step, faults) in late_steps(len) {
                let bench = Bench::new(cut, drives);
                failing.iter().for_each(|&number| bench.drives.set(drive(number), faults.clone()));
                let (bytes, what) = (pattern(len), format!("{cut} {step} {len}"));
                let blob = bench.write(&bytes).await.expect(&what);
                assert_eq!((blob.geometry, blob.missing.len()), (geometry(fits), 0), "{what}");
                assert_same(&bench.read_all(&blob).await.expect("all are there"), &bytes);
                // Nothing is left of the first attempt.
                let left = (bench.drives.shards(), bench.drives.open_writers());
                assert_eq!(left, (geometry(fits).total(), 0), "{what}");
            }
        }
    }
}

#[tokio::test]
async fn when_the_blob_cannot_be_read_nothing_is_left() {
    for (cut, drives, failing) in [("3+2", 5, &[0, 1, 3][..]), ("1+1", 2, &[1][..])] {
        for len in [200_000, 5_000_000] {
            for (step, faults) in late_steps(len) {
                let bench = Bench::new(cut, drives);
                failing.iter().for_each(|&number| bench.drives.set(drive(number), faults.clone()));
                let written = bench.write(&pattern(len)).await;
                assert_eq!(written, Err(StoreError::TooFewDrives), "{cut} {step} {len}");
                assert_eq!((bench.drives.shards(), bench.drives.open_writers()), (0, 0), "{step}");
            }
        }
    }
}

#[tokio::test]
async fn drives_that_turn_out_to_be_away_before_the_body_cost_geometry_not_the_write() {
    let bench = Bench::new("3+2", 5);
    bench.write(b"so that the states are known").await.expect("healthy drives");
    let away = Faults { away: true, ..Faults::default() };
    bench.drives.set(drive(0), away.clone());
    bench.drives.set(drive(4), away);
    let bytes = pattern(300_000);
    let blob = bench.write(&bytes).await.expect("three drives hold 2+1");
    assert_eq!((blob.geometry, blob.missing.len()), (geometry("2+1"), 0));
    assert_same(&bench.read_all(&blob).await.expect("all are there"), &bytes);
}

#[tokio::test]
async fn with_drives_down_the_widest_geometry_that_fits_is_used() {
    for (text, drives, down, fits) in [
        ("3+2", 5, 0, Some("3+2")),
        ("3+2", 5, 1, Some("3+1")),
        ("3+2", 5, 3, Some("1+1")),
        ("3+2", 5, 4, None),
        ("1+1", 2, 1, None),
        ("1+0", 1, 0, Some("1+0")),
        ("1+0", 1, 1, None),
        ("8+2", 12, 2, Some("8+2")),
    ] {
        let bench = Bench::new(text, drives);
        for number in 0..down {
            bench.drives.set(drive(number), Faults { away: true, ..Faults::default() });
        }
        let written = bench.write(&pattern(100_000)).await;
        let expected = fits.map(geometry).ok_or(StoreError::TooFewDrives);
        assert_eq!(written.map(|blob| blob.geometry), expected, "{text} {down}");
    }
}

#[tokio::test]
async fn a_geometry_that_was_asked_for_keeps_its_parity_while_drives_are_down() {
    for (asked, down, fits) in [
        ("2+2", 0, Some("2+2")),
        ("2+2", 2, Some("1+2")),
        ("2+2", 3, Some("1+1")),
        ("2+2", 4, None),
        ("4+1", 1, Some("3+1")),
    ] {
        let bench = Bench::new("3+2", 5);
        for number in 0..down {
            bench.drives.set(drive(number), Faults { away: true, ..Faults::default() });
        }
        let (asked, bytes) = (Some(geometry(asked)), pattern(100_000));
        let written = bench.write_as(asked, &bytes).await;
        let cut =
            written.as_ref().map(|blob| (blob.asked.geometry, blob.geometry)).map_err(Clone::clone);
        let expected = fits.map(|fits| (asked, geometry(fits))).ok_or(StoreError::TooFewDrives);
        assert_eq!(cut, expected, "{asked:?} {down}");
        let spec = BlobSpec { geometry: asked, ..BlobSpec::default() };
        assert_eq!(bench.store.wanted(spec), asked.expect("some"), "all drives may come back");
        if let Ok(blob) = written {
            assert_same(&bench.read_all(&blob).await.expect("all are there"), &bytes);
        }
    }
}

#[tokio::test]
async fn full_drives_are_told_from_absent_ones() {
    let told = |state| Faults { state: Some(state), ..Faults::default() };
    let turns_out = Faults { full_at_create: true, ..Faults::default() };
    for (faults, error) in [
        (told(DriveState::Full), StoreError::Full),
        (told(DriveState::Suspect), StoreError::TooFewDrives),
        (told(DriveState::Away), StoreError::TooFewDrives),
        (turns_out, StoreError::Full),
    ] {
        let bench = Bench::new("2+1", 3);
        (0..2).for_each(|number| bench.drives.set(drive(number), faults.clone()));
        assert_eq!(bench.write(&pattern(1000)).await, Err(error));
    }
}

#[tokio::test]
async fn the_drives_are_asked_again_after_a_second() {
    let bench = Bench::new("2+1", 4);
    let away = Faults { away: true, ..Faults::default() };
    (0..2).for_each(|number| bench.drives.set(drive(number), away.clone()));
    let cut = |blob: StoredBlob| blob.geometry;
    assert_eq!(bench.write(b"x").await.map(cut), Ok(geometry("1+1")));
    (0..2).for_each(|number| bench.drives.set(drive(number), Faults::default()));
    assert_eq!(bench.write(b"x").await.map(cut), Ok(geometry("1+1")));
    bench.clock.advance(Duration::from_secs(1));
    assert_eq!(bench.write(b"x").await.map(cut), Ok(geometry("2+1")));
}

#[tokio::test]
async fn a_body_of_another_length_than_declared_leaves_nothing() {
    let bytes = pattern(2_000_000);
    for have in [0, 1, 199_999, 200_001, 1_999_999, 2_000_000] {
        for declared in [1u64, 200_000, 1_999_999] {
            let bench = Bench::new("3+2", 5);
            let mut hasher = Hasher::new(true, None);
            let mut body = body(&bytes[..have], 64_000);
            let written = bench
                .store
                .write(HOME, BlobSpec::default(), declared, &mut body, &mut hasher)
                .await;
            let expected = match (have as u64).cmp(&declared) {
                std::cmp::Ordering::Less => BodyError::Incomplete,
                std::cmp::Ordering::Greater => BodyError::TooLong,
                std::cmp::Ordering::Equal => continue,
            };
            assert_eq!(written, Err(StoreError::Body(expected)), "{have} of {declared}");
            assert_eq!((bench.drives.shards(), bench.drives.open_writers()), (0, 0));
        }
    }
}

#[tokio::test]
async fn an_error_of_the_body_is_passed_on_even_behind_its_last_byte() {
    let refused = BodyError::Refused("a wrong signature".to_owned());
    for before in [0, 70_000, 3_000_000] {
        let bench = Bench::new("3+2", 5);
        let bytes = Bytes::from(pattern(before));
        let pieces = vec![Ok(bytes), Ok(Bytes::new()), Err(refused.clone())];
        let mut body: BodyStream = Box::pin(futures::stream::iter(pieces));
        let mut hasher = Hasher::new(false, None);
        let written = bench
            .store
            .write(HOME, BlobSpec::default(), before as u64, &mut body, &mut hasher)
            .await;
        assert_eq!(written, Err(StoreError::Body(refused.clone())));
        assert_eq!((bench.drives.shards(), bench.drives.open_writers()), (0, 0));
    }
}

#[tokio::test]
async fn a_client_that_vanishes_leaves_nothing_open() {
    let bench = Bench::new("3+2", 5);
    let pieces = futures::stream::iter(vec![Ok(Bytes::from(pattern(2_500_000)))]);
    let mut body: BodyStream = Box::pin(pieces.chain(futures::stream::pending()));
    let mut hasher = Hasher::new(false, None);
    let mut write =
        Box::pin(bench.store.write(HOME, BlobSpec::default(), 5_000_000, &mut body, &mut hasher));
    for _ in 0..200 {
        assert!(futures::poll!(&mut write).is_pending());
        tokio::task::yield_now().await;
    }
    assert_eq!(bench.drives.open_writers(), 5);
    drop(write);
    assert_eq!((bench.drives.shards(), bench.drives.open_writers()), (0, 0));
    assert_eq!(bench.store.budget().available(), 256 << 20);
}

#[tokio::test]
async fn a_discarded_blob_is_gone() {
    let bench = Bench::new("3+2", 5);
    let blob = bench.write(&pattern(100_000)).await.expect("healthy drives");
    let kept = bench.write(&pattern(100_000)).await.expect("healthy drives");
    bench.store.discard(&blob).await;
    assert_eq!(bench.drives.shards(), 5);
    assert!(bench.read_all(&kept).await.is_ok());
}

#[tokio::test]
async fn batches_grow_with_memory_and_frames_lie_in_phase_with_their_files() {
    let bytes = pattern(9_000_000);
    // With huge pages, and with too little memory for one.
    for (budget_bytes, expected) in [(256 << 20, vec![5, 5, 10, 15]), (3 << 20, vec![1; 35])] {
        let bench = Bench::with_budget("4+2", 6, budget_bytes);
        let inner = &*bench.store.inner;
        let what = What {
            blob: bench.store.next_id(),
            asked: BlobSpec::default(),
            len: 9_000_000,
            home: HOME,
        };
        let (writers, allowance) =
            inner.begin(what, HashSet::new(), false).await.expect("healthy drives");
        let (ids, codec) = (writers.ids(), inner.codec(writers.geometry(), Matrix::default()));
        let (mut body, mut hasher) = (body(&bytes, 50_021), Hasher::new(false, None));
        let mut cutter = Cutter::new(
            inner,
            BodyInput::new(&mut body, &mut hasher, None),
            codec,
            ids.clone(),
            allowance,
        );
        let (mut sizes, mut first) = (Vec::new(), 0);
        while let Some(batch) = cutter.batch().await.expect("a whole body") {
            for id in &ids {
                for (number, frame) in (first..).zip(batch.frames(id)) {
                    assert!(frame.verifies(id, number));
                    let offset = net::ShardHeader::frame_offset(number) as usize;
                    let skew = frame.payload.as_ptr().addr().wrapping_sub(offset);
                    let is_in_phase = skew.is_multiple_of(runtime::disk::DIRECT_ALIGN_BYTES);
                    assert!(is_in_phase || frame.payload.len() < FRAME_BYTES, "frame {number}");
                }
            }
            sizes.push(batch.frames(&ids[0]).len() as u64);
            first = sizes.iter().sum();
        }
        assert_eq!(sizes, expected);
    }
}

#[tokio::test]
async fn a_write_that_is_dropped_after_its_narrower_copy_leaves_only_void_shards() {
    let bench = Bench::new("3+2", 5);
    bench.set_all(&Faults { hang_at_delete: true, ..Faults::default() });
    for number in 0..2 {
        bench.drives.set(drive(number), Faults { fail_at_commit: true, ..Faults::default() });
    }
    let bytes = pattern(3_000_000);
    let has_both = async {
        // Three shards of each blob, and then the removal of the first hangs.
        while bench.drives.shards() < 6 {
            tokio::task::yield_now().await;
        }
        tokio::task::yield_now().await;
    };
    tokio::select! {
        biased;
        written = bench.write(&bytes) => panic!("the removal did not hang: {written:?}"),
        () = has_both => {}
    }
    assert_eq!(bench.store.writes_under_way(), []);
    bench.set_all(&Faults::default());
    bench.store.inner.remove(bench.store.void().take(usize::MAX)).await;
    assert_eq!(bench.drives.shards(), 0);
}

#[tokio::test]
async fn a_shard_that_is_lost_while_the_client_pauses_leaves_the_list_or_is_replaced() {
    let bytes = pattern(9_000_000);
    // Before the second batch another drive can still take the shard.
    for (sent, shards) in [(0, 5), (1_500_000, 5), (6_000_000, 4)] {
        let bench = Bench::new("3+2", 6);
        let listed = || {
            let [write] = bench.store.writes_under_way().try_into().expect("one write");
            write.drives
        };
        let (pause, paused) = tokio::sync::oneshot::channel();
        let rest = futures::stream::once(async move {
            let (resume, resumed) = tokio::sync::oneshot::channel();
            assert!(pause.send(resume).is_ok());
            resumed.await.expect("the rest of the body")
        });
        let mut paused_body: BodyStream =
            Box::pin(body(&bytes[..sent], 50_021).chain(rest.flatten()));
        let mut hasher = Hasher::new(false, None);
        let asked = BlobSpec::default();
        let len = bytes.len() as u64;
        let write = bench.store.write_sealed(HOME, asked, len, &mut paused_body, &mut hasher, None);
        let lose_one = async {
            let resume: tokio::sync::oneshot::Sender<BodyStream> = paused.await.expect("a pause");
            bench.pass(Duration::from_secs(3)).await;
            assert_eq!(listed().len(), 5, "the checks keep the shards that exist");
            let lost = *listed().first().expect("a drive");
            bench.drives.set(lost, Faults { away: true, ..Faults::default() });
            bench.pass(Duration::from_secs(2)).await;
            let left = listed();
            assert!(left.len() == shards && !left.contains(&lost), "{sent}: {left:?}");
            assert!(resume.send(body(&bytes[sent..], 50_021)).is_ok());
            left
        };
        let (written, left) = tokio::join!(write, lose_one);
        let new = written.expect("a write quorum is left");
        assert_eq!(listed(), left, "it stays listed for its commit");
        assert_eq!(left, new.blob.copies.iter().map(|copy| copy.drive).collect());
        assert_same(&bench.read_all(&new.blob).await.expect("readable"), &bytes);
        drop(new);
        assert_eq!(bench.store.writes_under_way(), []);
    }
}
