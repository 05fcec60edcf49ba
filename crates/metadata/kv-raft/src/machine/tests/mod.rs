//! The machine: equal everywhere whatever it is stored in and however entries come; snapshots; imports; broken disks.

mod apply;
mod import;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod powercut;
mod promote;
mod snapshots;
mod suite;
mod workload;

use std::path::Path;
use std::sync::Arc;

use kv::{Key, KvError, Versioned};
use openraft::EntryPayload;
use runtime::Runtime;
use runtime::disk::RealDisk;

use super::record::tests::at;
use super::snapshot::{Pinned, SnapshotMeta};
use super::{Hashes, Machine, MachineHandle, MachineOptions, MemoryPlace, SnapshotData};
use crate::proposal::Proposal;
use crate::types::Entry;

impl MachineHandle {
    fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.shared.view()?.get(key)
    }

    fn hashes(&self) -> Result<Hashes, KvError> {
        self.hash(&self.pin()?, &|| false)
    }
}

/// Small enough that a short history has flushes.
fn options() -> MachineOptions {
    MachineOptions {
        cache_bytes: 1 << 20,
        memtable_bytes: 16 << 10,
        ..MachineOptions::new("cluster")
    }
}

fn in_memory(place: &MemoryPlace) -> Machine {
    Machine::memory(place, &Runtime::simulated(1), options()).expect("opens")
}

fn on_disk(dir: &Path) -> Machine {
    runtime::disk::Disk::create_dir_all(&RealDisk, dir).expect("is made");
    Machine::open_fjall(Arc::new(RealDisk), dir, &Runtime::simulated(1), options()).expect("opens")
}

/// A log entry of term 1.
fn entry(index: u64, proposal: &Proposal) -> Entry {
    Entry { log_id: at(1, index), payload: EntryPayload::Normal(proposal.encode()) }
}

/// A snapshot of what is applied.
fn pinned(machine: &Machine) -> (SnapshotMeta, Pinned) {
    let snapshot = machine.shared.take_snapshot().expect("is taken");
    match snapshot.snapshot {
        SnapshotData::Pinned(pinned) => (snapshot.meta, pinned),
        SnapshotData::Staged(_) => panic!("a snapshot is a view where it is taken"),
    }
}
