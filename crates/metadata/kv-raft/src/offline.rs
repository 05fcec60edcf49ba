//! Beginning again with one replica that is left: its log gets one more entry, a membership of itself alone.

use std::collections::{BTreeMap, BTreeSet};

use ::types::Revision;
use kv::KvError;
use runtime::{Runtime, off_the_runtime};

use super::identity::{self, Found, Identity, Peers};
use super::ids::{HistoryId, ReplicaId};
use super::log::{self, Entry, EntryId, Log, LogError, LogOptions, MEMBERSHIP, Vote, stamp};
use super::machine::{Applied, Machine, MachineOptions};
use super::options::Place;
use super::types::Membership;
use super::{membership, supervisor};

fn unavailable(why: impl std::fmt::Display) -> KvError {
    KvError::Unavailable(why.to_string())
}

/// See [`super::Raft::force_from`].
pub(super) async fn force_from(
    place: Place,
    cluster: &str,
    runtime: Runtime,
) -> Result<(HistoryId, Revision), KvError> {
    let identity = match identity::read_at(&place, cluster, None) {
        Found::Replica(identity) => identity,
        Found::Refused(refusal) => return Err(unavailable(refusal)),
        Found::Nothing => {
            let dir = place.dir.display();
            return Err(unavailable(format!("{dir} holds no metadata replica")));
        }
    };
    off_the_runtime(|| {
        let _lock = identity::lock_existing(&*place.disk, &place.dir).map_err(unavailable)?;
        let options = MachineOptions::new(cluster);
        let (disk, dir) = (place.disk.clone(), &place.dir);
        let machine = Machine::open_fjall(disk.clone(), dir, &runtime, options)?;
        // Durable, for the log may have to go on behind it. An import may look unfinished here while the log has its end;
        // the next open replays the log and decides.
        let applied = machine.handle().persist()?;
        drop(machine);
        let (log_dir, options) = (dir.join("log"), LogOptions::default());
        let stamp = stamp(&identity.cluster, identity.id);
        let log = Log::open(disk, &runtime, &log_dir, stamp, options).map_err(unavailable)?;
        let forced = begin(&log, &place, &identity, &applied, &runtime);
        log.close_blocking();
        forced.map(|history| (history, applied.revision))
    })
}

/// Begins a new history with this replica alone.
fn begin(
    log: &Log,
    place: &Place,
    identity: &Identity,
    applied: &Applied,
    runtime: &Runtime,
) -> Result<HistoryId, KvError> {
    let applied = applied.log_id.as_ref().map(log::entry_id);
    if let Some(purged) =
        log.state().purged.filter(|purged| applied.map(|id| id.index) < Some(purged.index))
    {
        return Err(unavailable(format!(
            "the records in {} are missing or older than its log, which begins behind entry {}: it cannot be used",
            place.dir.display(),
            purged.index
        )));
    }
    // From here on the others are refused, and so is this one until the rest is done: it is alone in its history, and
    // no majority of the old membership.
    let history = HistoryId::draw(&*runtime.entropy);
    let disk = &*place.disk;
    // What was known of the others' logs, and by them of this one's, is of the old history.
    identity::write_peers(disk, &place.dir, &Peers::new()).map_err(unavailable)?;
    let identity = Identity { history, ..identity.clone() };
    identity::write(disk, &place.dir, &identity).map_err(unavailable)?;
    alone(log, place, identity.id, applied).map_err(unavailable)?;
    Ok(history)
}

/// Adds the membership, in a term of its own, and waits until it is durable. Behind all that is applied, which may be
/// ahead of the log: a membership that is not new to the records is never looked at.
fn alone(
    log: &Log,
    place: &Place,
    id: ReplicaId,
    applied: Option<EntryId>,
) -> Result<(), LogError> {
    if let Some(applied) =
        applied.filter(|id| log.state().last.map(|last| last.index) < Some(id.index))
    {
        log.purge(applied)?;
    }
    let state = log.state();
    let terms = [
        state.vote.map(|vote| vote.term),
        state.last.map(|last| last.term),
        applied.map(|id| id.term),
    ];
    let term = terms.into_iter().flatten().max().unwrap_or(0) + 1;
    let leader = id.to_bytes();
    let nodes = BTreeMap::from([(id, supervisor::node_of(place))]);
    let alone = Membership::new(vec![BTreeSet::from([id])], nodes)
        .map_err(|_| LogError::Misuse("a membership of one is none"))?;
    let entry = Entry {
        id: EntryId { index: state.last.map_or(0, |last| last.index + 1), term, leader },
        kind: MEMBERSHIP,
        payload: membership::encode(&alone),
    };
    let wait = |ask: &dyn Fn(super::log::Done) -> Result<(), LogError>| {
        let (done, waited) = std::sync::mpsc::channel();
        ask(Box::new(move |outcome| drop(done.send(outcome))))?;
        waited.recv().unwrap_or(Err(LogError::Closed))
    };
    let vote = Vote { term, leader, committed: false };
    wait(&|done| log.save_vote(vote, done))?;
    wait(&|done| log.append(vec![entry.clone()], done))
}
