//! A replica's directory in which a call fails while a snapshot is installed, or in which something is missing.

#![allow(clippy::disallowed_methods, reason = "tests damage directories on purpose")]

use std::collections::{BTreeSet, HashSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kv::KvError;
use openraft::storage::RaftStateMachine as _;
use parking_lot::Mutex;
use runtime::Runtime;
use runtime::disk::{Call, Interposed, Interposer, RealDisk};

use super::super::{Machine, MemoryPlace, SnapshotData};
use super::workload::Model;
use super::{in_memory, on_disk, options, pinned};

/// Which call fails.
#[derive(Clone, Copy)]
struct Fault {
    /// So many still succeed.
    after: usize,
    /// Whether it does its work all the same.
    done: bool,
}

#[derive(Default)]
struct Plan {
    fault: Option<Fault>,
    /// What the fault has hit.
    hit: Option<Call>,
}

/// Makes one call fail, of those that change or list the directory.
#[derive(Default)]
struct Faulty(Mutex<Plan>);

impl Interposer for Faulty {
    fn intercept<T>(
        &self,
        call: Call,
        _: &Path,
        work: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        use Call::{IsAt, Len, Lock, Punch, Read, SetLen, Space};
        if matches!(call, IsAt | Len | Lock | Punch | Read | SetLen | Space) {
            return work();
        }
        let fails = {
            let mut plan = self.0.lock();
            match &mut plan.fault {
                Some(Fault { after: 0, done }) => {
                    let done = *done;
                    *plan = Plan { fault: None, hit: Some(call) };
                    Some(done)
                }
                Some(fault) => {
                    fault.after -= 1;
                    None
                }
                None => None,
            }
        };
        match fails {
            None => work(),
            Some(done) => {
                if done {
                    work()?;
                }
                Err(ErrorKind::Other.into())
            }
        }
    }
}

/// Has a machine with 50 entries take a snapshot of 200; what the fault has hit, and how far the next open is.
async fn install(model: &Model, sender: &Machine, fault: Fault) -> (Option<Call>, u64) {
    let dir = soak::scratch();
    let disk = Arc::new(Faulty::default());
    let faulty = Interposed::new(RealDisk, disk.clone());
    let opened = Machine::open_fjall(faulty, dir.path(), &Runtime::simulated(1), options());
    let mut machine = opened.expect("opens");
    machine.apply_group(model.entries(1..=50)).expect("applies");
    machine.handle().persist().expect("persists");
    let mut receiving = machine.handle().receive().expect("begins");
    let (meta, snapshot) = pinned(sender);
    let mut chunks = snapshot.chunks();
    while let Some(chunk) = chunks.next().expect("reads") {
        receiving.chunk(&chunk).expect("is stored");
    }
    let staged = receiving.finish().expect("is whole");
    disk.0.lock().fault = Some(fault);
    let installed = machine.install_snapshot(&meta, SnapshotData::Staged(staged)).await;
    let hit = {
        let mut plan = disk.0.lock();
        plan.fault = None;
        plan.hit.take()
    };
    assert!(installed.is_ok() || machine.handle().failure().is_some(), "{hit:?}");
    drop(machine);
    let machine = on_disk(dir.path());
    let index = model.check(&machine).unwrap_or_else(|e| panic!("{hit:?}: {e}"));
    if installed.is_ok() {
        assert_eq!(index, 200, "{hit:?}");
    }
    machine.apply_group(model.entries(index + 1..=index + 9)).expect("goes on");
    (hit, index)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_fails_while_a_snapshot_is_installed_leaves_one_whole_machine() {
    let model = Model::new();
    let sender = in_memory(&MemoryPlace::default());
    sender.apply_group(model.entries(1..=200)).expect("applies");
    let mut seen = HashSet::new();
    for done in [false, true] {
        for after in 0.. {
            let (hit, index) = install(&model, &sender, Fault { after, done }).await;
            let Some(hit) = hit else { break };
            assert!(index == 50 || index == 200, "{hit:?}: it ends with {index}");
            seen.insert((hit, index));
        }
    }
    for expected in [
        (Call::Create, 50),
        (Call::Write, 50),
        (Call::Sync, 50),
        (Call::Rename, 50),
        (Call::Rename, 200),
        (Call::SyncDir, 200),
    ] {
        assert!(seen.contains(&expected), "{expected:?} is none of {seen:?}");
    }
}

fn all_files(dir: &Path, found: &mut BTreeSet<PathBuf>) {
    for entry in std::fs::read_dir(dir).expect("lists") {
        let path = entry.expect("lists").path();
        if path.is_dir() {
            all_files(&path, found);
        }
        found.insert(path);
    }
}

/// What is said of something that is missing, and what removes it.
type Removal<'a> = (&'a str, &'a dyn Fn(&Path));

#[test]
fn a_replica_in_which_something_is_missing_is_refused_as_it_is() {
    let model = Model::new();
    let without: [Removal; 4] = [
        ("machine-1, which is missing", &|dir| {
            std::fs::remove_dir_all(dir.join("machine-1")).expect("removes");
        }),
        ("persisted is missing", &|dir| {
            std::fs::remove_file(dir.join("machine-1/persisted")).expect("removes");
        }),
        ("persisted does not verify", &|dir| {
            std::fs::write(dir.join("machine-1/persisted"), [0; 5000]).expect("writes");
        }),
        ("current is missing", &|dir| {
            std::fs::remove_file(dir.join("current")).expect("removes");
        }),
    ];
    for (what, remove) in without {
        let dir = soak::scratch();
        let machine = on_disk(dir.path());
        machine.apply_group(model.entries(1..=5)).expect("applies");
        machine.handle().persist().expect("persists");
        drop(machine);
        remove(dir.path());
        let (mut before, mut after) = (BTreeSet::new(), BTreeSet::new());
        all_files(dir.path(), &mut before);
        let disk = Arc::new(RealDisk);
        let opened = Machine::open_fjall(disk, dir.path(), &Runtime::simulated(1), options());
        let Err(KvError::Corrupt(why)) = opened else { panic!("{what}: was opened") };
        assert!(why.contains(what) && why.contains("nothing was changed"), "{what}: {why}");
        all_files(dir.path(), &mut after);
        assert_eq!(before, after, "{what}");
    }
}

#[test]
fn a_replica_whose_first_start_was_interrupted_begins_again() {
    let dir = soak::scratch();
    drop(on_disk(dir.path()));
    std::fs::remove_file(dir.path().join("current")).expect("removes");
    let machine = on_disk(dir.path());
    assert_eq!(machine.handle().applied().index(), None);
}
