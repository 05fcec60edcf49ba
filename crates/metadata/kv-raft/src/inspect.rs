//! Reads who votes from a replica that does not run. A restore needs that to prove that the former replicas have lost
//! their majority.

use std::collections::BTreeSet;

use bytes::Bytes;
use kv::{Key, KvError};
use runtime::Runtime;

use crate::identity::{self, Found, Identity};
use crate::ids::ReplicaId;
use crate::log::{Log, LogOptions, MEMBERSHIP, stamp};
use crate::machine::{Machine, MachineOptions};
use crate::options::Place;
use crate::{membership, unavailable};

/// Bytes of log entries in one read.
const READ_BYTES: u64 = 4 << 20;

/// The voters of one membership: two sets during a change, otherwise one.
type VoterSets = Vec<BTreeSet<ReplicaId>>;

/// What a stopped replica knows.
pub struct StoppedReplica {
    /// Its identity.
    pub identity: Identity,
    /// The last membership that it knows to be committed, and a later one if there is any, with their log indexes.
    pub memberships: Vec<(u64, VoterSets)>,
    /// The index of the last log entry that it has or has applied.
    pub last_entry: u64,
    /// The value of the requested record. It may be stale.
    pub record: Option<Bytes>,
}

impl StoppedReplica {
    /// Reads the replica at `place`, and its record at `key`. Blocks.
    ///
    /// # Errors
    /// When the replica is absent, in use or damaged.
    pub fn read(
        place: &Place,
        cluster: &str,
        key: &Key,
        runtime: &Runtime,
    ) -> Result<Self, KvError> {
        let (disk, dir) = (place.disk.clone(), &place.dir);
        let Found::Replica(identity) = identity::read_at(place, cluster, None) else {
            return Err(unavailable(format!("{} holds no replica of this cluster", dir.display())));
        };
        let _lock = identity::lock_existing(&*disk, dir).map_err(unavailable)?;
        let machine =
            Machine::open_fjall(disk.clone(), dir, runtime, MachineOptions::new(cluster))?;
        let (applied, stored) = (machine.handle().applied().index(), machine.membership());
        let record = machine.handle().get_blocking(key).ok().flatten().map(|found| found.value);
        drop(machine);
        let index = stored.log_id().as_ref().map_or(0, |id| id.index);
        let mut memberships = vec![(index, stored.membership().get_joint_config().clone())];
        let (stamp, options) = (stamp(cluster, identity.id), LogOptions::default());
        let log =
            Log::open(disk, runtime, &dir.join("log"), stamp, options).map_err(unavailable)?;
        let read = add_logged(&log, applied.map_or(0, |index| index + 1), &mut memberships);
        let last_entry = log.state().last.map(|last| last.index).max(applied).unwrap_or(0);
        log.close_blocking();
        read.map(|()| Self { identity, memberships, last_entry, record })
    }
}

fn add_logged(
    log: &Log,
    mut next: u64,
    memberships: &mut Vec<(u64, VoterSets)>,
) -> Result<(), KvError> {
    let state = log.state();
    let end = state.last.map_or(0, |last| last.index + 1);
    while next < end {
        let entries = log.read(next..end, READ_BYTES).map_err(unavailable)?;
        if entries.first().map(|entry| entry.id.index) != Some(next) {
            return Err(unavailable(format!("its log lacks entry {next}")));
        }
        next += entries.len() as u64;
        for entry in entries.iter().filter(|entry| entry.kind == MEMBERSHIP) {
            let logged = membership::decode(&entry.payload);
            let logged = logged.ok_or_else(|| unavailable("a membership in its log is damaged"))?;
            // A leader proposes a membership only after the previous one is committed.
            let is_open = state.committed.is_none_or(|id| id.index < entry.id.index);
            memberships.drain(..memberships.len() - usize::from(is_open));
            memberships.push((entry.id.index, logged.get_joint_config().clone()));
        }
    }
    Ok(())
}
