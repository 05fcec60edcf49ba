//! Starts and losses on real directories.
#![allow(clippy::disallowed_methods, reason = "tests prepare and damage directories")]

use std::{fs, io};

use keys::{Keyring, Purpose};
use runtime::disk::{Call, Interposed, Interposer, RealDisk, Unmounter};
use runtime::{RealEntropy, Runtime};
use shards::{Identity, Store};
use tempfile::TempDir;
use types::{DriveId, NodeId};

use super::*;

const DRIVES: [&str; 3] = ["a", "b", "c"];
const ACCOUNT: &str = "tls/acme-1/account.json";

struct Machine {
    root: TempDir,
    node: NodeId,
    keyring: Option<Keyring>,
    disk: Arc<dyn Disk>,
}

fn disk() -> Arc<dyn Disk> {
    Arc::new(RealDisk)
}

fn text(files: &MachineFiles, name: &str) -> Option<String> {
    files.get(name).as_deref().cloned()
}

fn marker(engine: &str) -> String {
    format!(r#"{{"v":1,"engine":"{engine}","cluster":"c"}}"#)
}

impl Machine {
    fn new(node: u64) -> Self {
        let (root, node) = (soak::scratch(), NodeId::new(node));
        for (drive, name) in (1..).map(DriveId::new).zip(DRIVES) {
            let identity =
                Identity { v: 1, cluster: "c".to_owned(), drive, node, created_at_ms: 0 };
            Store::format(disk(), &root.path().join(name), &identity).expect("a drive");
        }
        Self { root, node, keyring: None, disk: disk() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        write_path(&RealDisk, &self.path(name), text.as_bytes()).expect("written");
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).expect("moved");
    }

    fn use_keyring(&mut self, keyring: Keyring) {
        self.write("keyring", &keyring.to_text());
        self.keyring = Some(keyring);
    }

    fn load(&self) -> anyhow::Result<MachineFiles> {
        let drives = DRIVES.map(|name| self.path(name)).to_vec();
        let home = choose_among(&disk(), &drives).expect("a home");
        let (keyring, operator_files) = (Some(self.path("keyring")), vec![self.path("keyring")]);
        MachineFiles::load(
            self.disk.clone(),
            HomePaths { home, drives, keyring, operator_files, ..HomePaths::default() },
        )
    }

    fn start(&self) -> MachineFiles {
        self.start_with(1..=3, false)
    }

    fn start_with(
        &self,
        members: std::ops::RangeInclusive<u64>,
        may_roll_back: bool,
    ) -> MachineFiles {
        let files = self.load().expect("read");
        let marker = text(&files, MARKER).unwrap_or_else(|| marker("single"));
        self.attach(&files, &marker, members, may_roll_back);
        files
    }

    fn attach(
        &self,
        files: &MachineFiles,
        marker: &str,
        members: std::ops::RangeInclusive<u64>,
        may_roll_back: bool,
    ) {
        let ids = (1..=3).map(DriveId::new);
        let open = ids.zip(files.paths().drives.clone()).collect();
        let drives = DriveSet {
            open,
            members: members.map(DriveId::new).collect(),
            is_keyring_kept: true,
            may_roll_back,
        };
        let key = self.keyring.as_ref().map(|keyring| keyring.newest(Purpose::Control).clone());
        let key = key.map(|key| CopyKey { key, source: KeyringSource::OwnFile });
        let look = move || (drives.clone(), key.clone().map_or(Sealing::Plain, Sealing::Under));
        let owner = CopyOwner { cluster: "c".to_owned(), node: Some(self.node) };
        files.attach(owner, marker, Runtime::real(), look).expect("copied");
    }
}

#[test]
fn a_former_home_that_returns_brings_nothing_stale() {
    for is_later_home_lost in [false, true] {
        let machine = Machine::new(1);
        let files = machine.start();
        files.put(ACCOUNT, "old").expect("written");
        machine.rename("a", "away");
        files.put(CERTIFICATE, "renewed").expect("the other drives take it");
        machine.start().put(ACCOUNT, "new").expect("written");
        assert!(!machine.path("a").exists());
        machine.rename("away", "a");
        if is_later_home_lost {
            machine.rename("b", "away");
        }
        let files = machine.start();
        assert_eq!(fs::read_to_string(files.path(ACCOUNT)).expect("there"), "new");
        assert_eq!(text(&files, CERTIFICATE).as_deref(), Some("renewed"));
        assert_eq!(machine.path("a/meta").join(ACCOUNT).exists(), is_later_home_lost);
    }
}

#[test]
fn an_operator_edits_and_deletes_in_the_home_but_cannot_lose_the_identity() {
    let machine = Machine::new(1);
    let (files, names) = (machine.start(), [KEYS, ADMIN_TOKEN, CERTIFICATE]);
    names.iter().for_each(|name| files.put(name, "first").expect("written"));
    machine.write("a/meta/credentials.json", "edited");
    names[1..].iter().for_each(|name| fs::remove_file(files.path(name)).expect("removed"));
    files.put(CLOCK, "later").expect("written");
    machine.start();
    machine.rename("a", "away");
    let files = machine.start();
    let expected = [Some("edited".to_owned()), None, Some("first".to_owned())];
    assert_eq!(names.map(|name| text(&files, name)), expected);
}

#[test]
fn damaged_copies_and_those_of_another_machine_do_not_count() {
    let (machine, other) = (Machine::new(1), Machine::new(2));
    machine.start().put(CERTIFICATE, "ours").expect("written");
    other.start().put(CERTIFICATE, "theirs").expect("written");
    machine.rename("c", "away");
    fs::rename(other.path("a"), machine.path("c")).expect("moved");
    let copy = fs::read_to_string(machine.path("a/meta").join(COPY)).expect("there");
    machine.write("a/meta/machine.copy.json", &copy.replace("ours", "rotten"));
    fs::remove_file(machine.path("a/meta/node.pem")).expect("removed");
    assert_eq!(text(&machine.load().expect("read"), CERTIFICATE).as_deref(), Some("ours"));
}

#[test]
fn the_copies_of_an_older_program_are_taken_over() {
    let machine = Machine::new(1);
    machine.rename("a", "away");
    machine.write("b/meta/credentials.copy.json", "{}");
    machine.write("c/meta/credentials.copy.json", "damaged");
    machine.start();
    assert!(!machine.path("c/meta").join(OLD_KEYS_COPY).exists());
    machine.rename("b", "away-too");
    assert_eq!(text(&machine.start(), KEYS).as_deref(), Some("{}"));
}

#[test]
fn a_marker_that_changed_at_rest_survives_the_home() {
    let machine = Machine::new(1);
    machine.write("a/meta/engine.json", "before");
    let paths = machine.start().paths().clone();
    machine.write("a/meta/engine.json", "after");
    copy_marker(&RealDisk, &paths.home, &[machine.path("c")]).expect("copied");
    machine.rename("a", "away");
    assert_eq!(text(&machine.start(), MARKER).as_deref(), Some("after"));
}

#[test]
fn a_marker_that_the_start_has_replaced_stays_replaced_if_the_home_leaves_before_the_copies() {
    for has_stale_mount_point in [false, true] {
        let machine = Machine::new(1);
        machine.write("a/meta/engine.json", &marker("single"));
        machine.start();
        let files = machine.load().expect("read");
        let replicas = marker("replicas");
        machine.write("a/meta/engine.json", &replicas);
        machine.rename("a", "away");
        if has_stale_mount_point {
            machine.write("a/meta/engine.json", &marker("single"));
        }
        machine.attach(&files, &replicas, 1..=3, false);
        assert_eq!(text(&machine.load().expect("read"), MARKER).as_ref(), Some(&replicas));
        if has_stale_mount_point {
            machine.rename("a", "hidden");
        }
        machine.rename("away", "a");
        files.spread().expect("copied");
        assert_eq!(fs::read_to_string(files.path(MARKER)).expect("there"), replicas);
    }
}

#[test]
fn only_a_move_changes_the_marker_of_a_running_server() {
    let machine = Machine::new(1);
    let home = machine.path("a/meta");
    let mark = |engine: &str| {
        let marker = marker(engine);
        machine.write("a/meta/engine.json", &marker);
        marker
    };
    let single = mark("single");
    machine.start();
    let old_copy = fs::read_to_string(home.join(COPY)).expect("there");
    let replicas = mark("replicas");
    let files = machine.start();
    let known = || files.spread().map(|()| text(&files, MARKER)).expect("copied").expect("known");

    for rotten in ["rotten".to_owned(), replicas.replace(r#""c""#, r#""b""#)] {
        machine.write("a/meta/engine.json", &rotten);
        assert_eq!(known(), replicas);
        assert_eq!(fs::read_to_string(home.join(MARKER)).expect("there"), replicas);
    }
    // The home returns to a snapshot.
    machine.write("a/meta/engine.json", &single);
    machine.write("a/meta/machine.copy.json", &old_copy);
    assert_eq!(known(), replicas);
    assert_eq!(fs::read_to_string(home.join(MARKER)).expect("there"), replicas);

    let outside = mark("outside");
    assert_eq!(known(), outside);
    machine.write("a/meta/engine.json", &single);
    machine.write("a/meta/machine.copy.json", &old_copy);
    assert_eq!(known(), outside, "a snapshot undoes no move");
    machine.write("a/meta/engine.json", &replicas);
    assert_eq!(known(), replicas, "the move was undone");
}

#[test]
fn a_disk_has_the_identity_before_it_becomes_the_only_drive() {
    let machine = Machine::new(1);
    let files = machine.start();
    files.put(CERTIFICATE, "own").expect("written");
    DRIVES.iter().for_each(|name| fs::remove_dir_all(machine.path(name)).expect("removed"));
    files.prepare_drive(&machine.path("a"), &|| true).expect("written");
    assert_eq!(text(&machine.load().expect("read"), CERTIFICATE).as_deref(), Some("own"));
}

#[test]
fn each_drive_that_has_the_files_has_the_restore_note() {
    let machine = Machine::new(1);
    let note_on = |drive: &str| fs::read_to_string(machine.path(drive).join("meta/restore.json"));
    let files = machine.start();
    machine.rename("c", "away");
    files.carry_restore_note(Some("second".to_owned()));
    files.spread().expect("copied");
    machine.rename("away", "c");
    let obstacle = machine.path("c/meta/restore.json.new");
    fs::create_dir(&obstacle).expect("made");
    files.spread().expect("copied");
    assert!(files.holders().has_copy_with(&[DriveId::new(1)]));
    assert!(!files.holders().has_copy_with(&[DriveId::new(3)]));

    fs::remove_dir(obstacle).expect("removed");
    files.spread().expect("copied");
    files.prepare_drive(&machine.path("new"), &|| true).expect("written");
    for drive in ["a", "b", "c", "new"] {
        assert_eq!(note_on(drive).expect("there"), "second", "{drive}");
    }
}

#[test]
fn sealing_follows_the_keyring_also_for_a_drive_that_was_away() {
    let (mut machine, first) = (Machine::new(1), Keyring::random(&RealEntropy));
    machine.start().put(KEYS, "a secret").expect("written");
    fs::hard_link(machine.path("a/meta").join(KEYS), machine.path("saved")).expect("linked");
    machine.use_keyring(first.clone());
    assert!(!machine.start().path(KEYS).exists());
    assert_eq!(fs::read_to_string(machine.path("saved")).expect("there"), "a secret");

    machine.rename("c", "away");
    let second = first.renewed(&RealEntropy);
    machine.use_keyring(second.clone());
    machine.start();
    machine.rename("away", "c");
    machine.use_keyring(first.clone());
    let refused = machine.load().err().expect("a stale keyring").to_string();
    assert!(refused.contains("older than the last rotation"), "{refused}");
    machine.use_keyring(second.without(&[first.newest(Purpose::Control).id()]));
    machine.start();

    machine.rename("a", "away");
    machine.rename("b", "away-too");
    machine.keyring = None;
    assert_eq!(fs::read_to_string(machine.start().path(KEYS)).expect("in plain"), "a secret");
}

#[test]
fn a_drive_that_vanishes_at_any_call_leaves_its_mount_point_empty() {
    for calls in 0..1000 {
        let mut machine = Machine::new(1);
        let unmounter = Arc::new(Unmounter::new(&machine.path("a")));
        machine.disk = Interposed::new(RealDisk, unmounter.clone());
        let files = machine.start();
        unmounter.unmount_after(calls);
        files.put(KEYS, "a secret").expect("the other drives take it");
        if !unmounter.has_unmounted() {
            assert!(calls > 10);
            return;
        }
        assert!(RealDisk.list(&machine.path("a")).expect("listed").is_empty(), "call {calls}");
        assert!(files.failures().is_empty(), "call {calls}");
    }
    panic!("an update does not end");
}

/// No call passes while the test holds the lock.
#[derive(Default)]
struct Freezer(tokio::sync::RwLock<()>);

impl Interposer for Freezer {
    fn intercept<T>(
        &self,
        _: Call,
        _: &Path,
        inner: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        drop(self.0.blocking_read());
        inner()
    }
}

#[test]
fn a_file_that_cannot_wait_for_hanging_disks_is_written_when_they_answer() {
    let mut machine = Machine::new(1);
    let freezer = Arc::new(Freezer::default());
    machine.disk = Interposed::new(RealDisk, freezer.clone());
    let files = machine.start();
    let executor = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let frozen = freezer.0.blocking_write();
    let put = files.put_within(CERTIFICATE, "renewed", Duration::from_millis(10));
    let error = executor.expect("starts").block_on(put).expect_err("all disks hang");
    assert!(format!("{error:#}").contains("does not answer"), "{error:#}");
    drop(frozen);
    files.spread().expect("copied");
    assert_eq!(fs::read_to_string(files.path(CERTIFICATE)).expect("written"), "renewed");
}

#[test]
fn a_failed_copy_is_reported_until_it_succeeds() {
    let machine = Machine::new(1);
    let (files, obstacle) = (machine.start(), machine.path("b/meta/machine.copy.json.new"));
    fs::create_dir(&obstacle).expect("made");
    files.put(KEYS, "a secret").expect("the other drives take it");
    let failed: Vec<_> = files.failures().into_iter().map(|(dir, _)| dir).collect();
    assert_eq!(failed, [machine.path("b/meta")]);
    assert!(files.holders().has_copy_with(&[DriveId::new(1)]));
    assert!(!files.holders().has_copy_with(&[DriveId::new(2)]));
    fs::remove_dir(obstacle).expect("removed");
    files.spread().expect("copied");
    assert!(files.failures().is_empty());
    assert!(files.holders().has_copy_with(&[DriveId::new(2)]));
}

#[test]
fn the_home_on_a_removed_drive_stays_current_until_the_upgrade_is_final() {
    let machine = Machine::new(1);
    let certificate = machine.path("a/meta").join(CERTIFICATE);
    machine.start().put(CERTIFICATE, "first").expect("written");
    machine.start_with(3..=3, true).put(CERTIFICATE, "renewed").expect("written");
    assert_eq!(fs::read_to_string(&certificate).expect("kept"), "renewed");
    assert!(!machine.path("b/meta").join(COPY).exists());
    machine.start_with(3..=3, false);
    assert!(!certificate.exists());
}
