//! The end of an [ephemeral gateway](crate::ephemeral): the leader removes its node, and a process that has outlived
//! its node starts again.
//!
//! The gateway does not remove itself: peers refuse a removed node, so it could not end its writer session afterwards.
//! An orderly stop ends that session, which tells the leader that the process is gone. A crash shows only as silence.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kv::{Kv, KvError, SessionInfo, control};
use membership::Records;
use membership::nodes::{self, Node as Recorded, NodeState};
use runtime::{Progress, Worker};
use types::{NodeId, SessionId};

use super::Node;
use crate::metadata::SessionOwner;

const INTERVAL: Duration = Duration::from_secs(2);
/// While no gateway is silent, the leader reads the records only this often.
const FULL_LOOK: Duration = Duration::from_secs(60);
/// An ephemeral gateway that is out of contact for this long counts as gone.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// A removal is final, so a few missed rounds of gossip must not cause one.
const SILENCE_MIN: Duration = Duration::from_secs(10);
/// Format 3 forgets no writer session, and about 49,000 fit into a message between machines. The rest is kept for
/// permanent machines, so that they can always start.
const SESSIONS_REFUSED: usize = 30_000;

/// The worker that removes the nodes of ephemeral gateways that are gone.
pub struct DepartedGateways {
    node: Arc<Node>,
    records: Records,
    repair_after: Duration,
    /// When each silent node was first found so, on the monotonic clock.
    silent_since: BTreeMap<NodeId, Duration>,
    /// The permanent nodes of the last look, whose silence needs no further one.
    permanent: BTreeSet<NodeId>,
    last_step: Duration,
    next_look: Duration,
}

impl DepartedGateways {
    /// Waits a minute for a silent gateway, or `repair_after` if that is shorter, but at least ten seconds.
    pub fn new(node: Arc<Node>, records: Records, repair_after: Duration) -> Self {
        Self {
            node,
            records,
            repair_after,
            permanent: BTreeSet::new(),
            silent_since: BTreeMap::new(),
            last_step: Duration::ZERO,
            next_look: Duration::ZERO,
        }
    }

    fn note_silence(&mut self, now: Duration) {
        // Another node has led meanwhile, and the silent ones may have spoken.
        if now > self.last_step + FULL_LOOK {
            self.silent_since.clear();
        }
        self.last_step = now;
        let silent = self.node.directory.silent();
        self.silent_since.retain(|id, _| silent.contains(id));
        for id in silent {
            self.silent_since.entry(id).or_insert(now);
        }
    }

    async fn remove_departed(&mut self, now: Duration) -> anyhow::Result<()> {
        let all = nodes::list(&self.records).await?.into_iter();
        let (gateways, permanent): (Vec<_>, Vec<_>) = all.partition(|node| node.facts.is_ephemeral);
        self.permanent = permanent.iter().map(|node| node.id).collect();
        if gateways.is_empty() {
            return Ok(());
        }
        // Read after the nodes: a gateway opens its session before it becomes active.
        let sessions = self.records.kv().sessions().await?;
        let open = open_sessions(&sessions);
        for Recorded { id, state, facts, .. } in gateways {
            let own = open.get(&id).map(Vec::as_slice).unwrap_or_default();
            let has_stopped = state != NodeState::Joining && own.is_empty();
            let since = self.silent_since.get(&id);
            let is_lost = since.is_some_and(|it| now >= *it + patience(state, self.repair_after));
            if state.is_trusted() && !has_stopped && !is_lost {
                continue;
            }
            if state != NodeState::Removed {
                nodes::remove(&self.records, id, false).await?;
                tracing::info!(node = %id, name = facts.name, "an ephemeral gateway has left");
            }
            // Also those of an earlier removal, because an open session holds garbage collection back.
            for session in own {
                self.records.kv().end_session(*session).await?;
            }
        }
        nodes::forget_ephemeral(&self.records).await?;
        Ok(())
    }
}

/// Refuses another ephemeral gateway once a store of format 3 has too many writer `sessions`.
pub(super) fn check_room(sessions: usize) -> Result<(), String> {
    if sessions < SESSIONS_REFUSED {
        return Ok(());
    }
    Err(format!(
        "the metadata has {sessions} writer sessions, and cannot forget any yet: run `undercroft upgrade finalize` \
         before you start more ephemeral gateways"
    ))
}

/// How long a gateway may be silent. One that is still starting has not begun to gossip.
fn patience(state: NodeState, repair_after: Duration) -> Duration {
    match state {
        NodeState::Joining => SILENCE_MAX,
        _ => repair_after.clamp(SILENCE_MIN, SILENCE_MAX),
    }
}

fn open_sessions(sessions: &[SessionInfo]) -> BTreeMap<NodeId, Vec<SessionId>> {
    let mut open: BTreeMap<NodeId, Vec<SessionId>> = BTreeMap::new();
    for session in sessions.iter().filter(|session| session.ended.is_none()) {
        if let SessionOwner::Node(owner) = SessionOwner::of(session) {
            open.entry(owner).or_default().push(session.id);
        }
    }
    open
}

#[async_trait::async_trait]
impl Worker for DepartedGateways {
    fn name(&self) -> &'static str {
        "departed-gateways"
    }

    fn about(&self) -> &'static str {
        "Removes ephemeral gateways that have stopped or fallen silent."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let now = self.node.runtime.clock.monotonic();
        self.note_silence(now);
        let may_be_gateway = |id| !self.permanent.contains(id);
        if self.silent_since.keys().any(may_be_gateway) || now >= self.next_look {
            self.remove_departed(now).await.map_err(|error| format!("{error:#}"))?;
            self.next_look = now + FULL_LOOK;
        }
        Ok(Progress::Idle(INTERVAL))
    }
}

impl Node {
    /// Resolves when this ephemeral gateway must start again to join as a new node; never on another machine.
    ///
    /// Peers refuse a removed node, so it may be unable to read of its removal. It therefore also gives up after a
    /// minute without metadata, in which it could serve no client anyway.
    #[runtime::boxed]
    pub async fn dismissed(&self, kv: &dyn Kv) {
        let Some(id) = self.id().filter(|_| self.reach.is_ephemeral) else {
            return std::future::pending().await;
        };
        let clock = &self.runtime.clock;
        let mut confirmed_at = clock.monotonic();
        loop {
            clock.sleep(INTERVAL).await;
            match is_member(kv, id).await {
                Ok(true) => confirmed_at = clock.monotonic(),
                Err(_) if clock.monotonic() < confirmed_at + SILENCE_MAX => {}
                Ok(false) | Err(_) => return,
            }
        }
    }
}

async fn is_member(kv: &dyn Kv, id: NodeId) -> Result<bool, KvError> {
    let key = control::NODE.key(&[&id])?;
    let found = control::read::<Recorded>(kv, &key).await?;
    Ok(found.is_some_and(|(node, _)| node.state.is_trusted()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_sessions_refuse_a_gateway_and_name_the_remedy() {
        assert_eq!(check_room(29_999), Ok(()));
        assert!(check_room(30_000).is_err_and(|why| why.contains("upgrade finalize")));
    }

    #[test]
    fn a_short_repair_after_removes_no_gateway_that_starts_or_misses_a_beat() {
        let seconds = |state, after| patience(state, Duration::from_secs(after)).as_secs();
        assert_eq!([0, 30, 600].map(|after| seconds(NodeState::Active, after)), [10, 30, 60]);
        assert_eq!(seconds(NodeState::Joining, 0), 60);
    }
}
