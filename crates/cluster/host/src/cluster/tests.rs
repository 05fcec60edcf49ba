//! Starts on real directories: first, again, degraded, refused.
#![allow(clippy::disallowed_methods, reason = "tests prepare and damage directories")]

use std::sync::atomic::{AtomicUsize, Ordering};

use membership::version;
use runtime::disk::{Call, Interposed, Interposer, RealDisk};
use shards::Identity;
use tempfile::TempDir;

use super::*;
use crate::records::commit_alone;

struct Place {
    root: TempDir,
    replicas: Option<usize>,
    speaks: u32,
}

impl Place {
    fn new() -> Self {
        Self { root: soak::scratch(), replicas: None, speaks: version::SPEAKS }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    async fn dev(&self, nodes: Option<u16>) -> anyhow::Result<Cluster> {
        self.open(&Mode::Dev { dir: self.root.path().to_owned(), nodes }).await
    }

    async fn serve(&self, drives: &[&str]) -> anyhow::Result<Cluster> {
        self.serve_accepting(drives, &[]).await
    }

    async fn serve_accepting(&self, drives: &[&str], empty: &[&str]) -> anyhow::Result<Cluster> {
        let paths = |names: &[&str]| names.iter().map(|name| self.path(name)).collect();
        self.open(&Mode::Serve { data: paths(drives), accept_empty: paths(empty) }).await
    }

    async fn open(&self, mode: &Mode) -> anyhow::Result<Cluster> {
        self.open_on(mode, Arc::new(RealDisk)).await
    }

    async fn open_on(&self, mode: &Mode, disk: Arc<dyn Disk>) -> anyhow::Result<Cluster> {
        let meta = self.path("meta");
        let wishes = Wishes { replicas: self.replicas, ..Wishes::default() };
        let runtime = Runtime::real();
        Opener {
            mode,
            meta: &meta,
            files: crate::home::MachineFiles::in_directory(Arc::new(RealDisk), &meta)
                .expect("read"),
            wishes: &wishes,
            runtime,
            disk,
            node: None,
            stores: shards::StoreOptions::default(),
            speaks: self.speaks,
        }
        .open()
        .await
    }
}

async fn close(cluster: Cluster) {
    let farewell = Farewell::new(Runtime::real().clock);
    cluster.close(&farewell).await.expect("closes");
}

fn refusal(opened: anyhow::Result<Cluster>) -> Refusal {
    let error = opened.err().expect("a refusal");
    error.downcast::<Refusal>().expect("a refusal, not a failure")
}

#[tokio::test]
async fn a_cluster_is_made_once_and_found_again() {
    let place = Place::new();
    let first = place.dev(None).await.expect("a first start");
    assert!(first.is_new && first.notes.is_empty());
    assert_eq!((first.layout.drives.len(), first.geometry.to_string().as_str()), (5, "3+2"));
    assert_eq!(first.layout.nodes().len(), 5);
    let (record, layout) = (first.record.clone(), first.layout.clone());
    close(first).await;
    let again = place.dev(None).await.expect("a second start");
    assert!(!again.is_new && again.notes.is_empty());
    assert_eq!((&again.record, &again.layout), (&record, &layout));
    close(again).await;
}

#[tokio::test]
async fn a_cluster_keeps_the_format_of_its_first_start() {
    for first in [version::FIRST, version::SPEAKS] {
        let mut place = Place::new();
        for speaks in [first, version::SPEAKS] {
            place.speaks = speaks;
            let cluster = place.serve(&["a"]).await.expect("starts");
            assert_eq!(version::used(&*cluster.kv).await.expect("reads"), first);
            assert_eq!(cluster.record.v, first.min(2));
            close(cluster).await;
        }
        place.speaks = first - 1;
        let refused = place.serve(&["a"]).await.err().expect("too old");
        assert!(refused.to_string().contains("use a newer one"), "{refused}");
    }
}

#[tokio::test]
async fn a_single_store_is_found_in_its_drive_behind_a_link() {
    let place = Place::new();
    let outside = place.serve(&["a", "b"]).await.expect("a first start");
    assert!(outside.metadata_drives.is_empty());
    close(outside).await;
    std::fs::rename(place.path("meta"), place.path("b/meta")).expect("moved");
    std::os::unix::fs::symlink(place.path("b/meta"), place.path("meta")).expect("linked");
    let inside = place.serve(&["a", "b"]).await.expect("a second start");
    let holder = inside.layout.drives.iter().find(|drive| drive.path_hint.ends_with("/b"));
    assert_eq!(inside.metadata_drives, [holder.expect("a drive").id].into());
    close(inside).await;
    let store = SingleStore::new(Arc::new(RealDisk), &place.path("meta"));
    assert!(!store.is_gone() && !store.is_on_new_disk(&place.path("b")));
    std::fs::create_dir(place.path("new")).expect("a new disk");
    assert!(!store.is_on_new_disk(&place.path("new")));
    std::fs::rename(place.path("b/meta"), place.path("new/meta")).expect("restored");
    assert!(store.is_gone());
    let restored = SingleStore::new(Arc::new(RealDisk), &place.path("new/meta"));
    assert!(restored.is_on_new_disk(&place.path("new")));
}

#[tokio::test]
async fn a_second_opener_is_refused() {
    let place = Place::new();
    let first = place.dev(None).await.expect("a first start");
    let message = refusal(place.dev(None).await).to_string();
    assert!(message.contains("Only one process may have it open"), "{message}");
    close(first).await;
    close(place.dev(None).await.expect("the lock is free again")).await;
}

#[test]
fn other_failures_blame_no_second_opener() {
    let denied = kv::KvError::Unavailable("cannot make /a: Permission denied".to_owned());
    let unformatted = shards::OpenError::NotFormatted { dir: "/a".into() };
    for refusal in [Refusal::metadata(Path::new("/a"), denied), Refusal::Drive(unformatted)] {
        let message = refusal.to_string();
        assert!(!message.contains("process") && !message.contains("running"), "{message}");
    }
}

/// Moves one drive away, and replaces another by an empty directory.
fn lose(place: &Place, moved: &str, emptied: &str) {
    std::fs::rename(place.path(moved), place.path("away")).expect("moved");
    std::fs::remove_dir_all(place.path(emptied)).expect("removed");
    std::fs::create_dir(place.path(emptied)).expect("an unmounted mount point");
}

#[tokio::test]
async fn missing_drives_degrade_and_are_never_made_again_by_themselves() {
    let (place, all) = (Place::new(), ["a", "b", "c", "d", "e"]);
    close(place.serve(&all).await.expect("a first start")).await;
    lose(&place, "b", "d");
    let degraded = place.serve(&all).await.expect("a degraded start");
    assert_eq!((degraded.missing(), degraded.notes.len()), (2, 2), "{:?}", degraded.notes);
    assert_eq!(degraded.layout.drives.len(), 5);
    let flag = format!("--accept-empty {} ", place.path("d").display());
    assert!(degraded.notes.iter().any(|note| note.contains(&flag)), "{:?}", degraded.notes);
    close(degraded).await;
    assert!(!place.path("b").exists());
    assert_eq!(std::fs::read_dir(place.path("d")).expect("there").count(), 0);
    std::fs::rename(place.path("away"), place.path("b")).expect("moved back");
    let better = place.serve(&all).await.expect("a better start");
    assert_eq!(better.missing(), 1);
    close(better).await;
}

#[tokio::test]
async fn an_accepted_empty_directory_is_the_same_drive_made_anew() {
    let (place, all) = (Place::new(), ["a", "b", "c", "d", "e"]);
    let first = place.serve(&all).await.expect("a first start");
    let ids = |cluster: &Cluster| {
        let mut ids = cluster.carrier.drives();
        ids.sort_unstable();
        ids
    };
    let (layout, drives) = (first.layout.clone(), ids(&first));
    close(first).await;
    lose(&place, "a", "c");
    let one = place.serve_accepting(&all, &["c"]).await.expect("one is refilled");
    assert_eq!((one.missing(), &one.layout), (1, &layout));
    assert!(one.notes.iter().any(|note| note.contains("refills")), "{:?}", one.notes);
    close(one).await;
    let again = refusal(place.serve_accepting(&all, &["c"]).await);
    assert!(matches!(again, Refusal::NotAccepted { .. }), "{again}");
    let both = place.serve_accepting(&all, &["a"]).await.expect("a place that is not there");
    assert_eq!((both.missing(), ids(&both), &both.layout), (0, drives, &layout));
    close(both).await;
    // The old disk returns beside the new one.
    let twice = place.serve(&["a", "b", "c", "d", "e", "away"]).await;
    assert!(matches!(refusal(twice), Refusal::SameDrive { .. }));
    close(place.serve(&all).await.expect("without the old one")).await;
}

#[tokio::test]
async fn dev_makes_lost_drives_anew_unless_all_are_lost() {
    // With replicas of the metadata on the drives, and with a single store beside them.
    for replicas in [None, Some(1)] {
        lost_drives_are_made_anew(replicas).await;
    }
}

async fn lost_drives_are_made_anew(replicas: Option<usize>) {
    let place = Place { replicas, ..Place::new() };
    let first = place.dev(None).await.expect("a first start");
    let layout = first.layout.clone();
    close(first).await;
    lose(&place, "node-2", "node-4");
    let again = place.dev(None).await.expect("both are made anew");
    assert_eq!((again.missing(), again.notes.len(), &again.layout), (0, 2, &layout));
    close(again).await;
    for node in 1..=5 {
        std::fs::remove_dir_all(place.path(&format!("node-{node}"))).expect("removed");
    }
    let nothing = refusal(place.dev(None).await);
    let expected = if replicas.is_none() { "and none was found" } else { "none of the 5 drives" };
    assert!(nothing.to_string().contains(expected), "{nothing}");
    assert!(!place.path("node-1").exists());
}

#[tokio::test]
async fn nothing_left_is_refused() {
    let place = Place::new();
    close(place.serve(&["a"]).await.expect("a first start")).await;
    std::fs::remove_dir_all(place.path("a")).expect("removed");
    assert!(matches!(refusal(place.serve(&["a"]).await), Refusal::NothingLeft { drives: 1, .. }));
}

#[tokio::test]
async fn lost_metadata_is_refused_and_nothing_is_made() {
    let place = Place::new();
    close(place.serve(&["a", "b"]).await.expect("a first start")).await;
    std::fs::rename(place.path("meta"), place.path("elsewhere")).expect("moved");
    let refused = refusal(place.serve(&["a", "b"]).await);
    assert!(matches!(refused, Refusal::Unclear(Unclear::Lost { .. })), "{refused}");
    assert!(!place.path("meta").exists());
    std::fs::rename(place.path("elsewhere"), place.path("meta")).expect("moved back");
    close(place.serve(&["a", "b"]).await.expect("found again")).await;
}

#[tokio::test]
async fn new_drives_join_and_old_blobs_keep_the_promise_small() {
    let place = Place::new();
    let one = place.serve(&["a"]).await.expect("a first start");
    assert_eq!(one.geometry.to_string(), "1+0");
    let epoch = one.layout.epoch;
    close(one).await;
    let three = place.serve(&["a", "b", "c"]).await.expect("two join");
    assert_eq!(three.geometry.to_string(), "2+1");
    assert_eq!(three.record.geometries, ["1+0", "2+1"]);
    assert!(three.layout.epoch > epoch);
    // One of them: that metadata has moved to replicas.
    assert_eq!((three.notes.len(), three.layout.nodes().len()), (3, 1), "{:?}", three.notes);
    close(three).await;
    let fewer = place.serve(&["a", "c"]).await.expect("one is not named");
    assert_eq!((fewer.missing(), fewer.notes.len()), (1, 1));
    close(fewer).await;
}

#[tokio::test]
async fn metadata_may_be_inside_a_drive() {
    let place = Place::new();
    for _ in 0..2 {
        let data = vec![place.path("a"), place.path("b")];
        let mode = Mode::Serve { data, accept_empty: Vec::new() };
        let meta = place.path("a/meta");
        let disk = Arc::new(RealDisk);
        let (wishes, runtime) = (Wishes::default(), Runtime::real());
        let opener = Opener {
            mode: &mode,
            meta: &meta,
            files: crate::home::MachineFiles::in_directory(Arc::new(RealDisk), &meta)
                .expect("read"),
            wishes: &wishes,
            runtime,
            disk,
            node: None,
            stores: shards::StoreOptions::default(),
            speaks: version::SPEAKS,
        };
        let cluster = opener.open().await.expect("a start");
        assert_eq!((cluster.missing(), cluster.layout.drives.len()), (0, 2));
        close(cluster).await;
    }
}

#[tokio::test]
async fn dev_keeps_its_nodes_and_grows_when_asked() {
    let place = Place::new();
    close(place.dev(Some(3)).await.expect("a first start")).await;
    let same = place.dev(None).await.expect("the same");
    assert_eq!(same.layout.drives.len(), 3);
    close(same).await;
    let grown = place.dev(Some(4)).await.expect("one more");
    assert_eq!((grown.layout.drives.len(), grown.geometry.to_string().as_str()), (4, "3+1"));
    close(grown).await;
    let fewer = place.dev(Some(2)).await.expect("none is taken away");
    assert_eq!((fewer.layout.drives.len(), fewer.missing()), (4, 0));
    close(fewer).await;
}

#[tokio::test]
async fn drives_of_another_cluster_and_other_peoples_folders_are_refused() {
    let (ours, theirs) = (Place::new(), Place::new());
    close(ours.serve(&["a"]).await.expect("a first start")).await;
    close(theirs.serve(&["b"]).await.expect("a first start")).await;
    std::fs::rename(theirs.path("b"), ours.path("b")).expect("moved");
    assert!(matches!(refusal(ours.serve(&["a", "b"]).await), Refusal::ForeignDrive { .. }));
    std::fs::create_dir(ours.path("c")).expect("made");
    std::fs::write(ours.path("c/thesis.tex"), "years").expect("written");
    assert!(matches!(refusal(ours.serve(&["a", "c"]).await), Refusal::NotEmpty { .. }));
    assert_eq!(std::fs::read_dir(ours.path("c")).expect("there").count(), 1);
    assert!(matches!(refusal(ours.serve(&["a", "a"]).await), Refusal::SameDrive { .. }));
    close(ours.serve(&["a"]).await.expect("unharmed")).await;
}

#[tokio::test]
async fn a_crash_before_the_layout_was_recorded_is_finished() {
    let place = Place::new();
    close(place.serve(&["a"]).await.expect("a first start")).await;
    let identity_path = place.path("a/drive.json");
    let text = std::fs::read_to_string(&identity_path).expect("an identity");
    let mut identity: Identity = serde_json::from_str(&text).expect("JSON");
    identity.drive = DriveId::new(identity.drive.get() ^ 1);
    Store::format(Arc::new(RealDisk), &place.path("b"), &identity)
        .expect("made, then the power went");
    let two = place.serve(&["a", "b"]).await.expect("finished");
    assert!(two.layout.drive(identity.drive).is_some());
    close(two).await;
}

/// Records that a move must not lose.
const KEPT: u32 = 300;

async fn fill(cluster: &Cluster) {
    for page in 0..KEPT / 50 {
        let mut batch = kv::Batch::default();
        for n in page * 50..page * 50 + 50 {
            batch.put(kept(n), (n % 100).to_string().repeat(50));
        }
        let runtime = Runtime::real();
        commit_alone(cluster.kv.clone(), runtime, batch).await.expect("committed");
    }
}

fn kept(n: u32) -> kv::Key {
    kv::Key::control(&format!("/kept/{n:05}")).expect("a key")
}

async fn assert_kept(cluster: &Cluster) {
    assert!(matches!(cluster.store, metadata::Store::Replicas(_)), "{:?}", cluster.notes);
    for n in 0..KEPT {
        let found = cluster.kv.get(&kept(n)).await.expect("read");
        let expected = (n % 100).to_string().repeat(50);
        assert_eq!(found.map(|found| found.value), Some(expected.into()), "{n}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_to_replicas_that_stops_at_any_step_is_done_again() {
    use metadata::Step;
    let drives = ["a", "b", "c"];
    for stop in [
        Step::Marked,
        Step::Cleared,
        Step::Made,
        Step::Page(1),
        Step::Page(2),
        Step::Copied,
        Step::Compared,
        Step::Switched,
    ] {
        let place = Place { replicas: Some(1), ..Place::new() };
        let single = place.serve(&drives).await.expect("a first start");
        fill(&single).await;
        let metadata::Store::Single(store) = &single.store else { panic!("not a single store") };
        let raft_place = |drive: &placement::Drive| {
            let path = single.places.get(drive.id).path.expect("a place");
            store::raft_place(single.maker.disk(), drive.id, drive.node, &path)
        };
        let places = single.layout.drives.iter().map(raft_place).collect();
        let options = kv_raft::RaftOptions::new(&single.record.id, places, 3);
        let (mode, meta) =
            (Mode::Dev { dir: place.root.path().to_owned(), nodes: None }, place.path("meta"));
        let (wishes, runtime) = (Wishes::default(), Runtime::real());
        let disk = Arc::new(RealDisk);
        let opener = Opener {
            mode: &mode,
            meta: &meta,
            files: crate::home::MachineFiles::in_directory(Arc::new(RealDisk), &meta)
                .expect("read"),
            wishes: &wishes,
            runtime,
            disk,
            node: None,
            stores: shards::StoreOptions::default(),
            speaks: version::SPEAKS,
        };
        let mut reached = |step| match step == stop {
            true => Err(anyhow::anyhow!("stopped")),
            false => Ok(()),
        };
        let former = store::Former::default();
        let stopped = opener.convert(store, options, &former, &mut reached).await;
        assert!(stopped.is_err(), "{stop:?} is never reached");
        close(single).await;

        let place = Place { replicas: None, ..place };
        let moved = place.serve(&drives).await.expect("moved");
        assert_kept(&moved).await;
        close(moved).await;
        let again = place.serve(&drives).await.expect("again");
        assert_kept(&again).await;
        assert!(!place.path("meta/kv").exists() && again.notes.is_empty(), "{:?}", again.notes);
        close(again).await;
    }
}

/// Holds each listing of a `segments` directory until all drives have begun theirs.
struct ListingBarrier {
    drives_left: std::sync::Mutex<usize>,
    changed: std::sync::Condvar,
}

impl Interposer for ListingBarrier {
    fn intercept<T>(
        &self,
        call: Call,
        path: &Path,
        inner: impl FnOnce() -> std::io::Result<T>,
    ) -> std::io::Result<T> {
        if call == Call::List && path.ends_with("segments") {
            let mut left = self.drives_left.lock().expect("no panic");
            *left = left.saturating_sub(1);
            self.changed.notify_all();
            let waited = self.changed.wait_timeout_while(left, CLOSE_DEADLINE, |left| *left > 0);
            if waited.expect("no panic").1.timed_out() {
                return Err(std::io::Error::other("the other drives wait for this one"));
            }
        }
        inner()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn drives_open_in_parallel() {
    let place = Place { replicas: Some(1), ..Place::new() };
    close(place.dev(Some(3)).await.expect("a first start")).await;
    let barrier = ListingBarrier { drives_left: 3.into(), changed: Default::default() };
    let mode = Mode::Dev { dir: place.root.path().to_owned(), nodes: None };
    let opened = place.open_on(&mode, Interposed::new(RealDisk, Arc::new(barrier))).await;
    let cluster = opened.expect("a second start");
    assert_eq!(cluster.missing(), 0, "{:?}", cluster.notes);
    close(cluster).await;
}

/// From the moment at which the marker says that the replicas count, so many syncs of its directory fail.
struct Unsynced {
    meta: PathBuf,
    left: AtomicUsize,
    failed: AtomicUsize,
}

impl Interposer for Unsynced {
    fn intercept<T>(
        &self,
        call: Call,
        path: &Path,
        inner: impl FnOnce() -> std::io::Result<T>,
    ) -> std::io::Result<T> {
        if call != Call::SyncDir {
            return inner();
        }
        let marker = std::fs::read_to_string(self.meta.join(metadata::MARKER)).unwrap_or_default();
        let began = marker.contains("\"replicas\"") || self.failed.load(Ordering::Relaxed) > 0;
        let left = self.left.load(Ordering::Relaxed);
        if path != self.meta || !began || left == 0 {
            return inner();
        }
        self.left.store(left - 1, Ordering::Relaxed);
        self.failed.fetch_add(1, Ordering::Relaxed);
        Err(std::io::Error::other("made to fail"))
    }
}

/// Nobody goes on with the single store while the next start might use the replicas.
#[tokio::test(flavor = "multi_thread")]
async fn a_marker_that_is_not_durable_loses_nothing() {
    let drives = ["a", "b", "c"];
    for fails in [1, usize::MAX] {
        let place = Place { replicas: Some(1), ..Place::new() };
        let single = place.serve(&drives).await.expect("a first start");
        fill(&single).await;
        close(single).await;

        let place = Place { replicas: None, ..place };
        let (left, failed) = (AtomicUsize::new(fails), AtomicUsize::new(0));
        let disk = Arc::new(Unsynced { meta: place.path("meta"), left, failed });
        let data = drives.map(|name| place.path(name)).to_vec();
        let mode = Mode::Serve { data, accept_empty: Vec::new() };
        let opened = place.open_on(&mode, Interposed::new(RealDisk, disk.clone())).await;
        assert!(disk.failed.load(Ordering::Relaxed) > 0, "the marker was never written");
        let later = kv::Key::control("/kept/later").expect("a key");
        match opened {
            Ok(cluster) => {
                assert_eq!(fails, 1, "it is served while nobody knows what counts");
                assert!(matches!(cluster.store, metadata::Store::Single(_)));
                let mut batch = kv::Batch::default();
                batch.put(later.clone(), "x");
                let committed = commit_alone(cluster.kv.clone(), Runtime::real(), batch).await;
                committed.expect("committed");
                close(cluster).await;
            }
            Err(refused) => {
                assert_eq!(fails, usize::MAX, "{refused:#}");
                assert!(refused.to_string().contains("Remove nothing"), "{refused:#}");
            }
        }
        let again = place.serve(&drives).await.expect("again");
        assert_kept(&again).await;
        let found = again.kv.get(&later).await.expect("read");
        assert_eq!(found.is_some(), fails == 1, "what was acknowledged meanwhile is there");
        close(again).await;
    }
}

#[tokio::test]
async fn a_start_does_not_bring_back_a_drive_that_is_removed_meanwhile() {
    let place = Place::new();
    let cluster = place.serve(&["a", "b", "c"]).await.expect("a first start");
    let ours = cluster.layout.clone();
    close(cluster).await;
    let [removed, joined, _] = [0, 1, 2].map(|at| ours.drives[at].id);
    let before = ours.without_drive(joined).expect("a layout");
    let stored = before.without_drive(removed).expect("a layout");
    let merged = merged(&stored, &before, &ours, Some(ours.drives[0].node), "").expect("a layout");
    assert!(merged.drive(removed).is_none() && merged.drive(joined).is_some());
}
