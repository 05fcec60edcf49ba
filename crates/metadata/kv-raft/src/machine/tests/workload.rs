//! A log whose entries are functions of their index, so that any machine can be compared with one that applied them
//! undisturbed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv::engine::Demand;
use kv::{Batch, Guard, Key, KeyRange, Write};
use openraft::EntryPayload;
use parking_lot::Mutex;
use types::{BatchId, NodeId, Revision, SessionId, Token, UnixMillis};

use super::{at, entry, in_memory};
use crate::ids::{ReplicaId, ReplicaNode};
use crate::machine::{Hashes, Machine, MemoryPlace};
use crate::proposal::Proposal;
use crate::types::{Entry, Membership};

/// Entries between two sessions.
const TERM: u64 = 60;
/// Entries that are larger than a memtable.
pub(super) const BIG: std::ops::Range<u64> = 900..906;
const BIG_BYTES: usize = 460_000;

/// The log.
pub(super) struct Workload {
    /// Values are slices of it.
    pattern: Bytes,
}

fn key(kind: u8, number: u64) -> Key {
    let token = Token((number as u32).wrapping_mul(0x0800_0000));
    Key::data(token, &[&[kind], &number.to_be_bytes()]).expect("a key")
}

impl Workload {
    pub(super) fn new() -> Self {
        let mut pattern = vec![0; BIG_BYTES + 65_536];
        runtime::Entropy::fill(&runtime::SimEntropy::new(1), &mut pattern);
        Self { pattern: pattern.into() }
    }

    fn value(&self, seed: u64, len: usize) -> Bytes {
        let start = (seed.wrapping_mul(7919) % 65_536) as usize;
        self.pattern.slice(start..start + len)
    }

    /// The entry at an index, from 1 on.
    pub(super) fn entry(&self, index: u64) -> Entry {
        match index {
            1 => {
                let id = ReplicaId::from(7);
                let nodes = BTreeMap::from([(
                    id,
                    ReplicaNode { node: NodeId::new(1), place: "/a".to_owned() },
                )]);
                let membership = Membership::new(vec![BTreeSet::from([id])], nodes);
                let payload = EntryPayload::Membership(membership.expect("is valid"));
                Entry { log_id: at(1, index), payload }
            }
            _ if index.is_multiple_of(41) => {
                Entry { log_id: at(1, index), payload: EntryPayload::Blank }
            }
            _ => entry(index, &Proposal::Group(self.demands(index))),
        }
    }

    fn demands(&self, index: u64) -> Vec<Demand> {
        let session = SessionId::new(1 + index / TERM);
        let mut demands = Vec::new();
        if index.is_multiple_of(TERM) || index == 2 {
            let label = format!("session {session}");
            demands.push(Demand::OpenSession { id: session, label, now: UnixMillis(index) });
        }
        if index % TERM == 5 && index > TERM {
            demands.push(Demand::EndSession { id: SessionId::new(index / TERM) });
        }
        // Every other session, right after its end.
        if index % (2 * TERM) == TERM + 6 {
            let mut batch = Batch::default();
            batch.forget_session(SessionId::new(index / TERM)).expect("has a mark");
            let id = BatchId { session, sequence: 10 * index + 9 };
            demands.push(Demand::Commit { id, batch });
        }
        if index.is_multiple_of(13) {
            demands.push(Demand::ReportOldestRead { id: session, oldest: Revision(index / 2) });
        }
        for n in 0..1 + index % 3 {
            let id = BatchId { session, sequence: 10 * index + n };
            demands.push(Demand::Commit { id, batch: self.batch(index, n) });
        }
        if index.is_multiple_of(7) {
            // Once more, and one that is late.
            let id = BatchId { session, sequence: 10 * index };
            demands.push(Demand::Commit { id, batch: self.batch(index, 0) });
            let old = BatchId { session, sequence: 10 * (index - 1) };
            demands.push(Demand::Commit { id: old, batch: self.batch(index, 1) });
        }
        demands
    }

    fn batch(&self, index: u64, n: u64) -> Batch {
        let seed = index * 4 + n;
        let mut batch = Batch::default();
        if BIG.contains(&index) {
            batch.put(key(b'b', n), self.value(seed, BIG_BYTES));
            return batch;
        }
        if seed % 11 == 3 {
            batch.guard(Guard::Exists(key(b'-', 0)));
        }
        // What it adds to is no counter: an answer, and no effect.
        if seed % 29 == 4 {
            batch.write(Write::Add(key(b's', seed % 60), 1));
        }
        batch.write(Write::Add(key(b'c', seed % 3), index as i64));
        for m in 0..2 {
            let len = (seed * 131 + m * 977) as usize % 700;
            batch.put(key(b's', (seed * 31 + m) % 60), self.value(seed + m, len));
        }
        batch.write(Write::Delete(key(b's', (seed * 31 + 20) % 60)));
        match seed % 20 {
            3 => {
                let start = Key::data(Token(0), &[b"s"]).expect("a key");
                let range = KeyRange::new(start, key(b's', seed % 9 + 1)).expect("a range");
                batch.write(Write::DeleteRange(range));
            }
            6 => drop(batch.put(key(b'l', seed % 3), self.value(seed, 40_000))),
            _ => drop(batch.put(Key::control(&format!("/q/{}", seed % 50)).expect("a key"), "q")),
        }
        let suffix = Bytes::copy_from_slice(&seed.to_be_bytes());
        batch.write(Write::PutStamped(key(b'p', seed % 5), suffix, self.value(seed, 10)));
        batch
    }
}

/// A machine that applies the log one entry at a time, and its hashes behind each.
pub(super) struct Model {
    workload: Workload,
    machine: Machine,
    /// Behind no entry, the first, the second …
    hashes: Mutex<Vec<Hashes>>,
}

impl Model {
    pub(super) fn new() -> Self {
        let machine = in_memory(&MemoryPlace::default());
        let empty = machine.handle().hashes().expect("reads");
        Self { workload: Workload::new(), machine, hashes: Mutex::new(vec![empty]) }
    }

    /// What a machine is behind the entry at this index.
    pub(super) fn at(&self, index: u64) -> Hashes {
        let mut hashes = self.hashes.lock();
        while hashes.len() as u64 <= index {
            let next = hashes.len() as u64;
            self.machine.apply_group(vec![self.workload.entry(next)]).expect("applies");
            hashes.push(self.machine.handle().hashes().expect("reads"));
        }
        hashes[index as usize].clone()
    }

    pub(super) fn entry(&self, index: u64) -> Entry {
        self.workload.entry(index)
    }

    pub(super) fn entries(&self, indexes: std::ops::RangeInclusive<u64>) -> Vec<Entry> {
        indexes.map(|index| self.entry(index)).collect()
    }

    /// Compares a machine.
    pub(super) fn check(&self, machine: &Machine) -> Result<u64, String> {
        let found = machine.handle().hashes().map_err(|e| format!("does not read: {e}"))?;
        let index = found.applied.index().unwrap_or(0);
        let expected = self.at(index);
        if found == expected {
            return Ok(index);
        }
        let differs = found.ranges.iter().find(|range| !expected.ranges.contains(range));
        Err(format!(
            "at {index}, {:?} is {:?}, in {} ranges of {}: {differs:?}",
            found.applied,
            expected.applied,
            found.ranges.len(),
            expected.ranges.len()
        ))
    }
}
