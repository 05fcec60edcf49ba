//! The figures and troubles of all replicas, as this process knows them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use ::types::NodeId;
use kv::engine::{Headroom, headroom};
use kv::{KvStatus, MemberState, MemberStatus};
use openraft::async_runtime::watch::WatchReceiver as _;

use super::ids::ReplicaId;
use super::replica::Replica;
use super::shared::Shared;
use super::types::StoredMembership;
use super::{census, lease};

/// From this round trip on, the status warns of the line.
const SLOW_LINE: Duration = Duration::from_millis(200);

const STALLED: &str = "it waits for a disk that does not answer";

pub(super) fn status(shared: &Shared) -> KvStatus {
    let mut status = KvStatus {
        engine: "raft",
        commits: shared.commits.load(Ordering::Relaxed),
        ..KvStatus::default()
    };
    let leader = shared.leader.borrow().clone();
    let leading = leader.as_ref().and_then(|leader| shared.replica(leader.id));
    let (last, matched) = leading.map_or((None, BTreeMap::new()), |leading| {
        let metrics = leading.library.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.last_log_index, metrics.replication.clone().unwrap_or_default())
    });
    let lost = shared.setup.fence.lost().borrow().clone();
    let troubles = shared.troubles.lock().clone();
    let elsewhere = shared.running_elsewhere();
    let Some(membership) = shared.membership() else { return status };
    let configs = membership.membership().get_joint_config();
    status.replicas = replica_count(configs);
    // During a change of membership, a commit may also need a majority of the former voters. So a new voter adds no
    // fault tolerance until the change is applied.
    let applied = shared.any().and_then(|replica| replica.applied());
    let is_done = membership.log_id().as_ref().map(|id| id.index) <= applied;
    let counts = |id: &ReplicaId| is_done && configs.iter().all(|voters| voters.contains(id));
    for (id, node) in membership.nodes() {
        let mut member = MemberStatus {
            id: id.to_string(),
            drive: id.drive,
            state: MemberState::Down,
            applied: None,
            lag: None,
            disk_bytes: None,
            trouble: lost.get(id).or_else(|| troubles.get(&id.drive)).cloned(),
        };
        let matched = matched.get(id).cloned().flatten().map(|at| at.index);
        member.lag = last.zip(matched).map(|(last, at)| last.saturating_sub(at));
        match shared.replica(*id) {
            Some(replica) => {
                let machine = replica.machine.status();
                let log = replica.log.status();
                member.applied = machine.applied.index();
                let disk_bytes = replica.disk_bytes();
                member.disk_bytes = disk_bytes;
                member.trouble = replica.trouble().or(member.trouble);
                status.disk_bytes += disk_bytes.unwrap_or(0);
                status.syncs += log.syncs + machine.syncs;
                member.state = match state_of(&replica) {
                    MemberState::Follower if !counts(id) => MemberState::Learner,
                    state => state,
                };
                if replica.is_stalled() {
                    (member.state, member.trouble) = (MemberState::Down, Some(STALLED.to_owned()));
                }
            }
            None => match elsewhere.iter().find(|running| running.id == *id) {
                Some(running) => {
                    let leads = leader.as_ref().is_some_and(|leader| leader.id == *id);
                    let reserve = shared.setup.options.reserve_bytes;
                    show_elsewhere(&mut member, running, (leads, counts(id)), reserve);
                }
                None => {
                    member.trouble.get_or_insert_with(|| format!("{} does not answer", node.place));
                }
            },
        }
        status.members.push(member);
    }
    show_line(shared, &membership, &mut status);
    status.refuses_writes |= shared.headroom() < Headroom::Enough;
    status
}

/// The number of voters. A move has two sets of them, and the replica that leaves and its successor count as one.
fn replica_count(configs: &[BTreeSet<ReplicaId>]) -> u32 {
    let voters = configs.iter().map(BTreeSet::len).max().unwrap_or(0);
    u32::try_from(voters).unwrap_or(u32::MAX)
}

/// Adds slow round trips, and the lapse of the leader's lease.
fn show_line(shared: &Shared, membership: &StoredMembership, status: &mut KvStatus) {
    let nodes: BTreeSet<NodeId> = membership.nodes().map(|(_, at)| at.node).collect();
    let describe = |node: NodeId| {
        let time = shared.setup.round_trips.to(node);
        (time >= SLOW_LINE).then(|| format!("{} ms to node {node}", time.as_millis()))
    };
    let slow: Vec<String> = nodes.into_iter().filter_map(describe).collect();
    let limit_ms = lease::heartbeat_timeout(&shared.setup.options).as_millis();
    let line = (!slow.is_empty()).then(|| {
        format!(
            "round trips take {}. Keep most metadata replicas within {limit_ms} ms of each other, or writes stop",
            slow.join(", ")
        )
    });
    if shared.refuses_writes() {
        status.add_lapse(line.as_deref());
    }
    status.warnings.extend(line);
}

/// Fills in what is known of a replica in another process: whether it leads, whether it counts for a majority, and what is
/// to stay free on its disk.
fn show_elsewhere(
    member: &mut MemberStatus,
    running: &census::Running,
    (leads, counts): (bool, bool),
    reserve: u64,
) {
    (member.applied, member.disk_bytes) = (running.applied, running.disk_bytes);
    member.state = state_elsewhere(running, leads, counts);
    if member.trouble.is_none() {
        member.trouble = running.room.and_then(|room| headroom::warning(room, 0, reserve));
    }
}

/// Of a replica in another process.
fn state_elsewhere(running: &census::Running, leads: bool, counts: bool) -> MemberState {
    match running.is_well {
        true if leads => MemberState::Leader,
        true if counts => MemberState::Follower,
        true => MemberState::Learner,
        false => MemberState::Down,
    }
}

fn state_of(replica: &Replica) -> MemberState {
    let metrics = replica.library.server_metrics();
    let state = metrics.borrow_watched().state;
    match state {
        openraft::ServerState::Learner => MemberState::Learner,
        openraft::ServerState::Follower => MemberState::Follower,
        openraft::ServerState::Candidate => MemberState::Candidate,
        openraft::ServerState::Leader => MemberState::Leader,
        openraft::ServerState::Shutdown => MemberState::Down,
    }
}

#[cfg(test)]
mod tests {
    use ::types::DriveId;

    use super::*;

    #[test]
    fn a_move_adds_no_replica() {
        let id = |drive: &u64| ReplicaId { drive: DriveId::new(*drive), incarnation: 1 };
        let voters = |drives: &[u64]| BTreeSet::from_iter(drives.iter().map(id));
        assert_eq!(replica_count(&[voters(&[1, 2, 3])]), 3);
        assert_eq!(replica_count(&[voters(&[1, 2, 3]), voters(&[1, 2, 4])]), 3);
        assert_eq!(replica_count(&[voters(&[1, 2]), voters(&[1, 2, 3])]), 3);
    }
}
