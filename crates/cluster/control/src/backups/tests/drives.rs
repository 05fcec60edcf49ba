//! The default backups.

use std::path::{Path, PathBuf};

use placement::{Drive, DriveRole};
use runtime::disk::Disk as _;
use shards::{DRIVE_VERSION, Identity, Store};
use types::{DriveId, NodeId};

use super::*;

/// The number of a drive is its id, and its directory is `/dN`.
fn drive_dir(number: u32) -> PathBuf {
    format!("/d{number}").into()
}

fn layout(nodes_of_drives: &[u32]) -> Layout {
    let drive = |(number, node): (u32, &u32)| Drive {
        id: DriveId::new(number.into()),
        node: NodeId::new((*node).into()),
        zone: String::new(),
        tier: Default::default(),
        capacity_bytes: DISK_BYTES,
        state: DriveRole::Active,
        path_hint: String::new(),
    };
    Layout { drives: (1..).zip(nodes_of_drives).map(drive).collect(), ..Layout::empty() }
}

fn open_drives(worker: &mut BackupWorker, open: &[u32], layout: &Layout) {
    let open = open.iter().copied().map(drive_dir).collect();
    let view = DriveView::new(open, "/d1/meta".into(), layout);
    worker.drives = Box::new(move || view.clone());
}

impl TestStore {
    /// Four drives, of which the first has the metadata.
    pub(super) async fn with_drives() -> Self {
        let store = Self::new().await;
        for (number, drive) in (1..).zip(layout(&[1; 4]).drives) {
            let identity = Identity {
                v: DRIVE_VERSION,
                cluster: "c1".to_owned(),
                drive: drive.id,
                node: drive.node,
                created_at_ms: 0,
            };
            Store::format(store.disk.clone(), &drive_dir(number), &identity).expect("formatted");
        }
        store.disk.create_dir_all(Path::new("/d1/meta/kv")).expect("made");
        store
    }

    /// A lone machine with the first two drives.
    pub(super) fn start_on_drives(&self) -> BackupWorker {
        let settings = DriveBackups { is_requested: false, free_share: 0.05, free_bytes: 0 };
        let mut worker = self.start_for(BackupDestination::Drives(settings));
        open_drives(&mut worker, &[1, 2], &layout(&[1, 1]));
        worker
    }

    /// Changes a record as a client would, and lets an hour pass.
    pub(super) async fn change(&self, worker: &mut BackupWorker) {
        self.put(control::BUCKET.key(&[&"photos"]).expect("a key"), "a secret").await;
        self.run(worker, 1).await;
    }

    pub(super) fn files_on(&self, drive: u32) -> Vec<PathBuf> {
        let dir = drive_dir(drive).join("meta/backups");
        let entries = self.disk.list(&dir).unwrap_or_default();
        let mut files = Vec::from_iter(entries.into_iter().map(|entry| dir.join(entry.name)));
        files.sort();
        files
    }
}

#[tokio::test]
async fn two_encrypted_backups_lie_apart_from_the_metadata_and_hold_nothing() {
    let store = TestStore::with_drives().await;
    let mut worker = store.start_on_drives();
    worker.step().await.expect("a round");
    assert!(store.files_on(2).is_empty(), "a start writes none at once");
    for _ in 0..3 {
        store.change(&mut worker).await;
    }
    assert!(store.files_on(1).is_empty() && store.holds().await.is_empty());
    assert_eq!(store.files_on(2).len(), 2);
    for path in store.files_on(2) {
        let file = store.disk.open(&path, false).expect("opened");
        let bytes = file.read_vec(file.len().expect("a length") as usize, 0, true).expect("read");
        assert!(!String::from_utf8_lossy(&bytes).contains("a secret"));
    }
}

#[tokio::test]
async fn an_idle_store_writes_nothing_unless_its_backup_is_damaged() {
    let store = TestStore::with_drives().await;
    let mut worker = store.start_on_drives();
    store.change(&mut worker).await;
    let first = store.files_on(2);
    let calls = store.disk.calls();
    store.clock.advance(HOUR / 2);
    worker.step().await.expect("a round");
    assert_eq!(store.disk.calls(), calls, "the drives rest between two backups");

    store.put(control::SPACE.key(&[]).expect("a key"), "housekeeping").await;
    store.run(&mut worker, 5).await;
    store.run(&mut store.start_on_drives(), 1).await;
    assert_eq!(store.files_on(2), first);
    assert_eq!(store.problem(&worker), None);

    assert!(store.disk.corrupt(&first[0], 200, 1));
    store.run(&mut worker, 1).await;
    assert_eq!(store.files_on(2).len(), 2);
}

#[tokio::test]
async fn an_empty_mount_point_stays_empty_and_a_drive_that_returns_loses_its_old_backups() {
    let store = TestStore::with_drives().await;
    let mut worker = store.start_on_drives();
    store.change(&mut worker).await;
    store.change(&mut worker).await;
    let old = store.files_on(2);

    let mut worker = store.start_on_drives();
    store.disk.wipe(&drive_dir(3));
    store.disk.create_dir_all(&drive_dir(3)).expect("made");
    open_drives(&mut worker, &[1, 3], &layout(&[1, 1, 1]));
    store.change(&mut worker).await;
    assert_eq!(store.disk.list(&drive_dir(3)).expect("listed"), []);
    let interim = store.files_on(1);
    assert_eq!(interim.len(), 1);

    open_drives(&mut worker, &[1, 2], &layout(&[1, 1, 1]));
    store.change(&mut worker).await;
    assert_eq!(store.files_on(1), interim);
    assert!(matches!(&store.files_on(2)[..], [newest] if !old.contains(newest)));
}

#[tokio::test]
async fn the_backups_of_a_removed_drive_are_replaced_at_once() {
    let store = TestStore::with_drives().await;
    let mut worker = store.start_on_drives();
    store.change(&mut worker).await;
    open_drives(&mut worker, &[1], &layout(&[1]));
    worker.step().await.expect("a round");
    assert_eq!(store.files_on(1).len(), 1);
}

#[tokio::test]
async fn the_reserve_of_the_metadata_stays_free() {
    let mut store = TestStore::with_drives().await;
    let small = Arc::new(SimDisk::new(500 << 20, 1));
    let identity = Store::identity(store.disk.clone(), &drive_dir(1)).expect("read");
    Store::format(small.clone(), &drive_dir(1), &identity.expect("a drive")).expect("formatted");
    small.create_dir_all(Path::new("/d1/meta/kv")).expect("made");
    store.writer.disk = small.clone();
    store.disk = small;
    let mut worker = store.start_on_drives();
    store.clock.advance(HOUR);
    worker.step().await.expect_err("no room");
    assert!(store.files_on(1).is_empty());
    let note = worker.state.as_ref().and_then(|state| state.lack_of_room());
    assert!(note.expect("a note").contains("no drive has room"));
    assert_eq!(store.problem(&worker), None);
}

#[tokio::test]
async fn only_the_first_three_machines_write() {
    let store = TestStore::with_drives().await;
    let mut worker = store.start_on_drives();
    let mut layout = layout(&[9, 8, 7, 1]);
    open_drives(&mut worker, &[4], &layout);
    store.run(&mut worker, 5).await;
    assert!(store.files_on(4).is_empty());
    assert_eq!(store.problem(&worker), None);
    layout.drives.remove(0);
    open_drives(&mut worker, &[4], &layout);
    worker.step().await.expect("a round");
    assert_eq!(store.files_on(4).len(), 1);
}

#[tokio::test]
async fn the_keyring_learns_the_date_of_the_oldest_backup() {
    let store = TestStore::with_drives().await;
    let mut worker = store.start_on_drives();
    let state = worker.state.clone().expect("a schedule");
    assert_eq!(state.oldest_backup(), Some(UnixMillis(0)));
    worker.step().await.expect("a round");
    assert_eq!(state.oldest_backup(), None);
    let mut dates = Vec::new();
    for oldest in [0, 0, 1] {
        store.change(&mut worker).await;
        dates.push(store.clock.now().floor_to_second());
        assert_eq!(state.oldest_backup(), Some(dates[oldest]));
    }
}

#[tokio::test]
async fn a_power_cut_at_any_call_keeps_two_whole_backups_on_the_drives() {
    for after in 0.. {
        let store = TestStore::with_drives().await;
        let mut worker = store.start_on_drives();
        store.change(&mut worker).await;
        store.change(&mut worker).await;
        store.clock.advance(HOUR);
        worker.state.as_ref().expect("a schedule").ask();
        store.fail(None, after);
        let is_done = worker.step().await.is_ok();
        store.disk.heal();
        store.disk.crash(after);
        let all = || [store.files_on(1), store.files_on(2)].concat();
        let mut whole = all();
        whole.retain(|path| path.extension().is_some_and(|it| it == "enc"));
        assert!(whole.len() >= 2, "after {after} calls: {whole:?}");
        for path in whole {
            drive_file::verify(&*store.disk, &path, Some(&store.keyring())).expect("whole");
        }
        store.change(&mut store.start_on_drives()).await;
        assert_eq!(all().len(), 2, "after {after} calls");
        if is_done {
            assert!(after > 10, "the faults did not hit");
            break;
        }
    }
}

#[tokio::test]
async fn a_backup_that_cannot_be_deleted_stays_a_problem_until_it_is_gone() {
    let store = TestStore::with_drives().await;
    let mut worker = store.start_on_drives();
    store.change(&mut worker).await;
    store.change(&mut worker).await;
    worker.state.as_ref().expect("a schedule").ask();
    store.fail(Some(Call::Remove), 0);
    for _ in 0..2 {
        worker.round_asked();
        worker.step().await.expect_err("the oldest stays");
        assert!(store.problem(&worker).expect("a problem").contains("cannot delete"));
    }
    store.disk.heal();
    worker.round_asked();
    worker.step().await.expect("a round");
    assert_eq!((store.files_on(2).len(), store.problem(&worker)), (2, None));
}
