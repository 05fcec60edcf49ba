//! The keyring's file and its copies, on real directories.
#![allow(clippy::disallowed_methods, reason = "tests prepare files")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bucket_keys::{BucketKeys, KeySources};
use keys::Keyring;
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Kv as _, Write, commit_known, control};
use runtime::disk::RealDisk;
use runtime::{Runtime, SimEntropy};
use types::{BatchId, DriveId, SessionId, UnixMillis};

use super::copies::DriveList;
use super::*;
use crate::holders::CopyHolders;

struct TestMount(PathBuf);

impl DriveMount for TestMount {
    fn is_in_place(&self) -> bool {
        self.0.exists()
    }
}

/// Drives that a test opens one after the other. The first has the id 0.
#[derive(Clone, Default)]
pub(super) struct TestDrives(Arc<Mutex<Vec<Arc<TestMount>>>>);

impl TestDrives {
    /// Opens the directory as a new drive, or again.
    pub(super) fn open(&self, path: &Path) {
        fs::create_dir_all(path).expect("a directory");
        let (mut mounts, mount) =
            (self.0.lock().expect("a lock"), Arc::new(TestMount(path.into())));
        match mounts.iter_mut().find(|known| known.0 == path) {
            Some(known) => *known = mount,
            None => mounts.push(mount),
        }
    }

    pub(super) fn list(self) -> DriveList {
        Box::new(move || {
            let mounts = self.0.lock().expect("a lock");
            let drive = |(id, mount): (u64, &Arc<TestMount>)| {
                let (path, mount): (_, Arc<dyn DriveMount>) = (mount.0.clone(), mount.clone());
                OpenDrive { id: DriveId::new(id), path, mount: Arc::downgrade(&mount) }
            };
            (0..).zip(mounts.iter()).map(drive).collect()
        })
    }
}

struct TestMachine {
    kv: Arc<Memory>,
    writer: BatchIds,
    dir: tempfile::TempDir,
    drives: TestDrives,
}

const FILE: &str = "meta/keyring.json";

impl TestMachine {
    async fn new() -> Self {
        let (kv, session, sequence) = (Memory::new(), SessionId::new(1), AtomicU64::new(1));
        kv.open_session(session, "test", UnixMillis(0)).await.expect("it opens");
        let next = move || BatchId { session, sequence: sequence.fetch_add(1, Ordering::Relaxed) };
        let dir = tempfile::tempdir().expect("a directory");
        let machine = Self { kv, writer: Arc::new(next), dir, drives: TestDrives::default() };
        machine.drives.open(&machine.path("a"));
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    fn remove(&self, name: &str) {
        fs::remove_dir_all(self.path(name)).expect(name);
    }

    /// Starts with the default file, or with the operator's `own`.
    async fn start(&self, own: Option<&str>) -> KeyringFiles {
        let (runtime, writer) = (Runtime::real(), self.writer.clone());
        let keys =
            BucketKeys::open(self.kv.clone(), runtime.clone(), writer, KeySources::default());
        let (keys, path) = (keys.await.expect("it opens"), self.path(own.unwrap_or(FILE)));
        let drives = self.drives.clone().list();
        let shares = super::MachineShares::new(own.is_some(), None, runtime.clone());
        let files = KeyringFiles::new(path, shares, drives, keys, Arc::new(RealDisk), runtime);
        files.open().await.expect("it opens");
        files
    }

    async fn commit(&self, write: Write) {
        let batch = Batch { writes: vec![write], ..Batch::default() };
        commit_known(&*self.kv, (self.writer)(), batch).await.expect("it answers");
    }
}

fn holders(files: &KeyringFiles) -> Vec<u64> {
    let mut ids: Vec<u64> = files.holders().drives.into_iter().map(DriveId::get).collect();
    ids.sort_unstable();
    ids
}

#[tokio::test]
async fn a_keyring_is_made_once_and_comes_back_from_its_copies() {
    let machine = TestMachine::new().await;
    machine.start(None).await;
    let text = machine.text(FILE);
    machine.remove("meta");
    machine.start(None).await;
    assert_eq!(machine.text(FILE), text);

    machine.remove("meta");
    machine.remove("a/meta");
    let files = machine.start(None).await;
    assert!(!files.path().exists() && files.keychain().keyring().is_none());
    let other = Keyring::random(&SimEntropy::new(1));
    assert!(!files.keep(other.clone()).await.expect("it answers") && !files.path().exists());
    assert!(files.keep(Keyring::parse(&text).expect("a keyring")).await.expect("it answers"));
    assert!(files.keychain().is_current().await.expect("it answers"));

    // A damaged or foreign file gives way to a copy, and the foreign keys stay on the disk.
    for wrong in ["damaged", other.to_text().as_str()] {
        fs::write(files.path(), wrong).expect("written");
        machine.start(None).await;
        assert_eq!(machine.text(FILE), text);
    }
    let id = other.newest(keys::Purpose::Cluster).id();
    assert_eq!(machine.text(&format!("meta/keyring.put-aside-{id}.json")), *other.to_text());
}

#[tokio::test]
async fn records_that_lack_the_keyring_get_no_new_one_while_keys_depend_on_it() {
    let machine = TestMachine::new().await;
    machine.start(None).await;
    let text = machine.text(FILE);
    let forget = || Write::Delete(control::KEYRING.key(&[]).expect("a key"));
    machine.commit(forget()).await;
    machine.remove("meta");
    machine.start(None).await;
    assert_eq!(machine.text(FILE), text, "it comes from the copy");

    machine.commit(forget()).await;
    let key = control::BUCKET_KEYS.key(&[&1]).expect("a key");
    let mut batch = Batch::default();
    batch.put(key, b"{}".to_vec());
    machine.commit(batch.writes.remove(0)).await;
    machine.remove("meta");
    machine.remove("a/meta");
    assert!(machine.start(None).await.keychain().keyring().is_none());
}

#[tokio::test]
async fn a_drive_counts_only_while_it_holds_the_current_keyring() {
    let machine = TestMachine::new().await;
    let files = machine.start(None).await;
    machine.drives.open(&machine.path("b"));
    assert_eq!(holders(&files), [0]);
    files.spread().await;
    assert_eq!(holders(&files), [0, 1]);
    files.renew(tenancy::RotationKind::Routine).await.expect("renewed");
    assert_eq!(machine.text("b/meta/keyring.copy.json"), machine.text(FILE));

    // A replaced drive starts without a copy.
    machine.remove("a");
    machine.drives.open(&machine.path("a"));
    assert_eq!(holders(&files), [1]);
    files.spread().await;
    assert_eq!(holders(&files), [0, 1]);

    // A lost copy returns; the place of a lost drive stays empty.
    machine.remove("a/meta");
    machine.remove("b");
    files.spread().await;
    assert!(holders(&files).is_empty());
    files.spread().await;
    assert_eq!(holders(&files), [0]);
    assert!(!machine.path("b").exists());
}

#[tokio::test]
async fn the_operators_own_file_has_no_copies_and_is_watched() {
    let machine = TestMachine::new().await;
    let files = machine.start(Some("safe/keys.json")).await;
    let apart = CopyHolders { drives: Vec::new(), is_off_the_drives: true };
    assert_eq!(files.holders(), apart);
    assert!(!machine.path("a/meta").join(COPY).exists());
    fs::rename(files.path(), machine.path("a/keys.json")).expect("moved");
    files.spread().await;
    assert_eq!(files.holders(), CopyHolders::default());
    files.spread().await;
    assert_eq!(files.holders(), apart);

    let on_a_drive = machine.start(Some("a/keys.json")).await;
    assert_eq!(holders(&on_a_drive), [0]);
    assert!(!on_a_drive.holders().is_off_the_drives);
}
