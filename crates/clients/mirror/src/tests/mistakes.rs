//! Particular mistakes and failures, each with what the target must keep and the report must say.

use std::sync::Arc;
use std::time::Duration;

use super::model::{LATER_MS, Mishap, Version, World, plain};
use crate::pass::PassMode;
use crate::run::{MirrorJob, MirrorOptions};
use crate::stores::MirrorTarget;
use crate::stores::StoreKind::{Drives, Folder, Minio, S3, Undercroft};
use crate::stores::folder::FolderStore;
use crate::watch::status;

fn deleting() -> MirrorOptions {
    MirrorOptions { deletes: true, ..plain() }
}

fn original() -> Version {
    Version::null(10_001, "original")
}

fn later() -> Version {
    Version::null(LATER_MS, "a newer!")
}

/// Both sides have `k0` to `k3` in each bucket.
fn copied() -> Arc<World> {
    let world = World::new([Minio, Undercroft], false);
    for number in 0..4 {
        for store in [&world.source, &world.target] {
            store.put(&format!("app/k{number}"), original());
            store.put(&format!("logs/k{number}"), original());
        }
    }
    world
}

/// The run must leave the target alone, exit with 1, and say `words`. Returns the report.
async fn assert_spared(world: &Arc<World>, options: MirrorOptions, words: &str) -> String {
    let before = world.target.snapshot();
    let report = world.run(options).await;
    assert_eq!(world.target.snapshot(), before, "{report}");
    assert_eq!(report.exit_code, 1, "{report}");
    assert!(report.to_string().contains(words), "{report}");
    report.to_string()
}

async fn watch_once(job: &Arc<MirrorJob>) -> String {
    let outcome = Box::pin(job.pass(PassMode::Listings)).await.expect("the buckets can be listed");
    status(job, &outcome.findings, 0).unwrap_or_default()
}

#[tokio::test]
async fn a_gap_at_the_last_key_holds_back_every_loss_of_the_pass() {
    use Mishap::{ListingFails, ListingHasUnknownRange, LosesDrives};
    for gap in [ListingFails, ListingHasUnknownRange, LosesDrives] {
        let world = copied();
        world.target.put("app/extra", original());
        world.target.put("app/k0", later());
        world.source.set_fate(move |mishap, path| mishap == gap && path == "logs/k3");
        assert_spared(&world, deleting(), "it was kept, because").await;
    }
}

#[tokio::test]
async fn an_empty_source_needs_its_own_flag() {
    let world = copied();
    world.source.contents.lock().clear();
    let report = assert_spared(&world, plain(), "order of the arguments").await;
    assert!(!report.contains("--delete"), "{report}");
    assert_spared(&world, deleting(), "--allow-empty-source").await;
    let report = world.run(MirrorOptions { allows_empty_source: true, ..deleting() }).await;
    assert!(report.exit_code == 0 && world.target.snapshot().is_empty(), "{report}");
}

#[tokio::test]
async fn an_empty_directory_is_not_equal() {
    assert_spared(&World::new([Folder, Undercroft], false), plain(), "is it mounted").await;
}

#[tokio::test]
async fn the_limit_counts_all_buckets_and_allows_all_removals_or_none() {
    let world = copied();
    world.target.put("app/extra", original());
    world.target.put("logs/k0", later());
    let limited = |most| MirrorOptions { max_removals: Some(most), ..deleting() };
    assert_spared(&world, limited(1), "2 versions would be removed").await;
    assert_eq!(world.run(limited(2)).await.exit_code, 0);
    assert_eq!(world.target.snapshot(), world.source.snapshot());
}

#[tokio::test]
async fn only_delete_discards_a_newer_object_or_revives_a_deleted_one() {
    for kinds in [[Folder, Undercroft], [Minio, S3], [Minio, Undercroft]] {
        for newer in [later(), later().into_marker()] {
            let world = World::new(kinds, false);
            world.source.put("app/k", original());
            world.target.put("app/k", newer);
            assert_spared(&world, MirrorOptions { verifies: true, ..plain() }, "is newer").await;
            assert_eq!(world.run(deleting()).await.exit_code, 0);
            assert_eq!(world.target.snapshot()["app/k"][0].body, original().body);
        }
    }
}

#[tokio::test]
async fn a_write_that_the_listing_has_missed_is_kept() {
    let world = copied();
    world.target.put("app/k2", later());
    world.target.set_fate(|mishap, path| mishap == Mishap::ListingSkipsKey && path == "app/k2");
    assert_spared(&world, plain(), "is newer").await;
}

#[tokio::test]
async fn a_write_during_the_comparison_is_not_repaired_away() {
    let world = copied();
    let target = world.target.clone();
    world.source.set_fate(move |mishap, path| {
        if mishap == Mishap::ReadFails && path == "app/k2" {
            target.put(path, later());
        }
        false
    });
    world.run(MirrorOptions { is_dry: true, repairs: true, verifies: true, ..plain() }).await;
    assert_eq!(world.target.snapshot()["app/k2"], [later()]);
}

#[tokio::test]
async fn verify_repairs_wrong_bytes_and_spares_later_writes() {
    let verify = MirrorOptions { verifies: true, ..plain() };
    for options in [MirrorOptions { is_dry: true, repairs: true, ..verify.clone() }, verify] {
        for is_versioned in [false, true] {
            let world = World::new([Drives, Undercroft], is_versioned);
            for path in ["app/wrong", "app/rewritten", "app/deleted"] {
                world.source.put(path, original());
            }
            world.target.put("app/wrong", original().scrambled().tagged("later"));
            world.target.put("app/rewritten", later());
            world.target.put("app/new", later());
            let dry = MirrorOptions { is_dry: true, verifies: true, ..plain() };
            assert_spared(&world, dry, "its bytes differ (1):\n    app/wrong").await;
            let mut expected = world.target.snapshot();
            expected.insert("app/wrong".to_owned(), vec![original().tagged("later")]);
            if !options.repairs {
                expected.insert("app/deleted".to_owned(), vec![original()]);
            }
            let report = world.run(options.clone()).await.to_string();
            assert_eq!(world.target.snapshot(), expected, "{report}");
            assert!(report.contains("repaired from the source (1):\n    app/wrong"), "{report}");
        }
    }
}

#[tokio::test]
async fn a_target_that_refuses_uploads_loses_one_old_copy_at_most() {
    for (kind, lost) in [(Undercroft, 0), (Minio, 1)] {
        for copy in [original().scrambled(), Version::null(1, "older")] {
            let world = World::new([Drives, kind], true);
            for path in ["app/a", "app/b", "app/c"] {
                world.source.put(path, original());
                world.target.put(path, copy.clone());
            }
            world.target.set_fate(|mishap, _| mishap == Mishap::UploadFails);
            let report = world.run(MirrorOptions { verifies: true, ..plain() }).await.to_string();
            assert_eq!(world.lost.lock().len(), lost, "{report}");
            assert!(report.contains("Failed:") && report.contains("a mishap"), "{report}");
        }
    }
}

#[tokio::test]
async fn a_null_marker_and_a_lost_tag_count_as_removals() {
    for wanted in [later().into_marker(), original()] {
        let world = World::new([Minio, Undercroft], true);
        world.source.put("app/k", wanted);
        world.target.put("app/k", original().tagged("later"));
        assert_spared(&world, plain(), "only --delete").await;
        assert_spared(
            &world,
            MirrorOptions { max_removals: Some(0), ..deleting() },
            "--max-delete",
        )
        .await;
        assert_eq!(world.run(deleting()).await.exit_code, 0);
        assert_eq!(world.target.snapshot(), world.source.snapshot());
    }
}

#[tokio::test]
async fn a_wrong_copy_with_a_later_date_is_named_as_wrong() {
    let world = copied();
    world.target.put("app/k1", Version { date_ms: LATER_MS, ..original().scrambled() });
    assert_spared(&world, MirrorOptions { verifies: true, ..plain() }, "its bytes differ").await;
}

#[tokio::test]
async fn a_source_with_wrong_bytes_repairs_nothing() {
    let world = copied();
    world.source.put("app/k1", original().scrambled());
    assert_spared(&world, MirrorOptions { verifies: true, ..deleting() }, "app/k1").await;
}

#[tokio::test]
async fn an_old_version_stays_until_its_successor_has_arrived() {
    let world = World::new([Minio, Undercroft], true);
    world.source.put("app/k", later().with_id());
    world.target.put("app/k", original().with_id());
    world.source.set_fate(|mishap, _| mishap == Mishap::ReadFails);
    assert_spared(&world, deleting(), "another version of its key was not copied").await;
    world.source.put("app/k", original().with_id());
    assert_spared(&world, deleting(), "serves an older one").await;
}

#[tokio::test]
async fn a_watch_is_up_to_date_only_while_nothing_differs() {
    let world = copied();
    let job = world.job(deleting());
    assert!(watch_once(&job).await.contains("up to date."));
    world.source.put("app/new", original());
    for trouble in [Mishap::ReadFindsChange, Mishap::ReadFails, Mishap::LosesDrives] {
        world.source.set_fate(move |mishap, _| mishap == trouble);
        let line = watch_once(&job).await;
        assert!(!line.is_empty() && !line.contains("up to date"), "{trouble:?}: {line}");
    }
    assert!(world.lost.lock().is_empty());
    world.source.set_fate(|_, _| false);
    world.source.put("app/newer", original());
    assert!(!watch_once(&job).await.contains("up to date"));
    assert!(watch_once(&job).await.contains("up to date."));
    assert_eq!(world.target.snapshot(), world.source.snapshot());
}

#[tokio::test]
async fn after_an_outage_removals_wait_until_the_source_has_shown_all_objects() {
    let world = copied();
    let job = world.job(deleting());
    world.source.set_fate(|mishap, _| mishap == Mishap::LosesDrives);
    watch_once(&job).await;
    // The source has replaced its drives by empty ones, and calls itself healthy.
    world.source.set_fate(|_, _| false);
    world.source.contents.lock().remove("app/k1");
    job.clock.sleep(Duration::from_secs(3600)).await;
    assert!(watch_once(&job).await.contains("may have lost objects"));
    assert!(world.lost.lock().is_empty());

    world.source.put("app/k1", original());
    watch_once(&job).await;
    world.source.contents.lock().remove("app/k0");
    watch_once(&job).await;
    assert_eq!(world.target.snapshot(), world.source.snapshot());
}

#[tokio::test]
async fn places_that_overlap_are_refused_in_any_spelling() {
    let scratch = soak::scratch();
    let root = scratch.path();
    for folder in ["s", "s/sub"] {
        std::fs::create_dir(root.join(folder)).expect("a folder can be made");
    }
    std::fs::File::create_new(root.join("s/sub/k")).expect("a file can be made");
    std::os::unix::fs::symlink("s", root.join("link")).expect("a link can be made");
    for name in ["s/../s", "link", "link/sub", "s/sub/new", "s/sub-copy"] {
        let source = FolderStore::existing(&root.join("s/sub")).expect("it exists");
        let target = FolderStore::target(&root.join(name)).expect("it is no drive");
        let target = MirrorTarget::Folder(Arc::new(target));
        let clock = Arc::new(runtime::RealClock::new());
        let job =
            Arc::new(MirrorJob::new(Arc::new(source), target, [None, None], deleting(), clock));
        let refusal = Box::pin(job.converge()).await.err();
        let is_refused = refusal.is_some_and(|it| it.message.contains("overlap"));
        assert_eq!(is_refused, name != "s/sub-copy", "{name}");
        assert!(root.join("s/sub/k").exists() && !root.join("s/sub/new").exists(), "{name}");
    }
    assert!(root.join("s/sub-copy/k").exists());
}
