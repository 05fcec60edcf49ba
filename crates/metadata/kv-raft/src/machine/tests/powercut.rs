//! The machine on a disk under power cuts. Nothing is synced when it is applied; of every crash state it must come back
//! as exactly what some number of entries, from the first on, come to, at least all that were persisted; and with the
//! rest of the entries applied again it must be what an undisturbed machine is.

#![allow(clippy::disallowed_methods, reason = "tests look at directories")]

use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kv_testing::powercut::{self, Call, Place, Plan, Scenario};
use runtime::Runtime;
use runtime::disk::RealDisk;

use super::super::{Machine, MemoryPlace};
use super::workload::{BIG, Model};
use super::{in_memory, options, pinned};

/// Where a snapshot is installed: the entries in between come with it.
const INSTALLED: std::ops::RangeInclusive<u64> = 401..=430;
/// Entries between two syncs.
const PERSIST_EVERY: u64 = 90;
/// Entries that are applied to what a crash has left.
const AGAIN: u64 = 40;

/// Not a test of its own: what [`power_cuts_leave_a_prefix`] records.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recorded_process() {
    let Some(root) = powercut::root() else { return };
    run(&root).await;
}

/// What the process was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ack {
    /// Applied up to this entry, in memory.
    Applied(u64),
    /// Durable up to this entry.
    Persisted(u64),
}

impl Ack {
    fn encode(self) -> [u8; 24] {
        let (tag, index) = match self {
            Self::Applied(index) => (0u64, index),
            Self::Persisted(index) => (1, index),
        };
        let mut bytes = [0; 24];
        bytes[..8].copy_from_slice(&tag.to_be_bytes());
        bytes[8..16].copy_from_slice(&index.to_be_bytes());
        bytes
    }
}

struct Process {
    model: Model,
    acks: Arc<std::fs::File>,
}

impl Process {
    fn ack(&self, ack: Ack) {
        (&*self.acks).write_all(&ack.encode()).expect("is noted");
    }

    /// Applies entries in calls of one to five, and has them synced now and then beside that, until it is enough.
    async fn apply(&self, machine: &Machine, first: u64, enough: impl Fn(u64) -> bool) -> u64 {
        let mut next = first;
        while !enough(next) {
            // Of several in one call only the last value of a key is written.
            let last = if BIG.contains(&next) { next } else { next + next % 5 };
            machine.apply_group(self.model.entries(next..=last)).expect("applies");
            self.ack(Ack::Applied(last));
            if last / PERSIST_EVERY != (next - 1) / PERSIST_EVERY {
                let (handle, acks) = (machine.handle(), self.acks.clone());
                tokio::spawn(async move {
                    let applied = handle.persist().expect("syncs");
                    let ack = Ack::Persisted(applied.index().unwrap_or(0));
                    (&*acks).write_all(&ack.encode()).expect("is noted");
                });
            }
            if last.is_multiple_of(3) {
                Runtime::real().clock.sleep(Duration::from_millis(1)).await;
            }
            next = last + 1;
        }
        next
    }

    /// A snapshot of a machine that is further on comes and is installed.
    async fn install(&self, machine: &mut Machine) {
        use openraft::storage::RaftStateMachine as _;
        let other = in_memory(&MemoryPlace::default());
        other.apply_group(self.model.entries(1..=*INSTALLED.end())).expect("applies");
        let (_, snapshot) = pinned(&other);
        let mut receiving = machine.handle().receive().expect("begins");
        let mut chunks = snapshot.chunks();
        while let Some(chunk) = chunks.next().expect("reads") {
            receiving.chunk(&chunk).expect("is stored");
        }
        let staged = receiving.finish().expect("is whole");
        let meta = staged.meta();
        let data = super::super::SnapshotData::Staged(staged);
        machine.install_snapshot(&meta, data).await.expect("is installed");
        self.ack(Ack::Persisted(*INSTALLED.end()));
    }
}

fn open(dir: &Path) -> Result<Machine, String> {
    runtime::disk::Disk::create_dir_all(&RealDisk, dir).expect("is made");
    let opened = Machine::open_fjall(Arc::new(RealDisk), dir, &Runtime::real(), options());
    opened.map_err(|e| format!("does not open: {e}"))
}

/// Applies to a new machine, or to what a crash has left of one.
async fn run(root: &Path) {
    let store = root.join("store");
    let is_new = !store.exists();
    let acks = std::fs::File::create_new(root.join("acks")).expect("makes");
    let process = Process { model: Model::new(), acks: Arc::new(acks) };
    let mut machine = open(&store).expect("opens");
    let there = machine.handle().applied().index().unwrap_or(0);
    // What was read once must stay.
    process.ack(Ack::Persisted(there));
    if !is_new {
        process.apply(&machine, there + 1, |next| next > there + AGAIN).await;
        return;
    }
    process.apply(&machine, 1, |next| next >= *INSTALLED.start()).await;
    process.install(&mut machine).await;
    let next = INSTALLED.end() + 1;
    let next = process.apply(&machine, next, |next| next >= BIG.start - 100).await;
    machine.handle().persist().expect("syncs");
    process.ack(Ack::Persisted(next - 1));
    drop(machine);
    let machine = open(&store).expect("opens");
    process.apply(&machine, next, |next| next >= BIG.end + 100).await;
}

struct Replica(Model);

impl Scenario for Replica {
    const PROCESS: &'static str = "machine::tests::powercut::recorded_process";
    type Ack = Ack;

    fn decode(bytes: &[u8]) -> Ack {
        let number = |at: usize| {
            u64::from_be_bytes(bytes[at..at + 8].try_into().expect("notes are numbers"))
        };
        match number(0) {
            0 => Ack::Applied(number(8)),
            _ => Ack::Persisted(number(8)),
        }
    }

    fn fills(_: Ack) -> bool {
        false
    }

    fn check(&self, dir: &Path, acks: &[Ack], twice: bool) -> Result<(), String> {
        let persisted = acks.iter().filter_map(|ack| match ack {
            Ack::Persisted(index) => Some(*index),
            Ack::Applied(_) => None,
        });
        let floor = persisted.max().unwrap_or(0);
        let mut machine = open(dir)?;
        let found = self.0.check(&machine)?;
        if found < floor {
            return Err(format!("ends with {found}, and {floor} was persisted"));
        }
        if twice {
            drop(machine);
            machine = open(dir).map_err(|e| format!("a second time: {e}"))?;
            let again = self.0.check(&machine).map_err(|e| format!("a second time: {e}"))?;
            if again != found {
                return Err(format!("a second time, it ends with {again} instead of {found}"));
            }
        }
        // The log has the rest.
        machine.apply_group(self.0.entries(found + 1..=found + 9)).map_err(|e| e.to_string())?;
        for index in found + 10..=found + 20 {
            machine.apply_group(vec![self.0.entry(index)]).map_err(|e| e.to_string())?;
        }
        self.0.check(&machine).map_err(|e| format!("applied again: {e}"))?;
        machine.handle().persist().map_err(|e| format!("does not sync: {e}"))?;
        drop(machine);
        match self.0.check(&open(dir)?)? {
            last if last == found + 20 => Ok(()),
            last => Err(format!("applied again and persisted, it ends with {last}")),
        }
    }
}

#[test]
fn power_cuts_leave_a_prefix() {
    let plan = Plan {
        states: &[
            (Place::Files, 190),
            (Place::Commits, 60),
            (Place::Naming, 24),
            (Place::Named, 60),
        ],
        again: 6,
        states_again: &[(Place::Files, 8), (Place::Commits, 6)],
    };
    powercut::survive(&Replica(Model::new()), &plan, |history| {
        assert!(history.count(Call::Rename, "/store/current") == 2, "a machine was replaced");
        assert!(history.count(Call::RemoveDir, "machine-1") > 0, "the old machine was removed");
        assert!(history.count(Call::Rename, "/current") > 30, "few flushes");
        assert!(history.count(Call::Unlink, "/tables/") > 10, "few compactions");
    });
}
