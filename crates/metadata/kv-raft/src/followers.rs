//! A leader's view of the other machines, each of which may have several followers.
//!
//! The library replicates to each follower on its own. Here equal appends for the followers of one machine become one message.
//! Each machine also has the newest entry that its reads need, so that the leader can report other commits without haste (`pacing.rs`).

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use ::types::NodeId;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::ids::{ReplicaId, ReplicaNode};
use super::transport::{AppendRequest, AppendTarget, Ask, Told, Transport, Unreached, last_of};

/// An append lets other tasks run this often while it waits for the equal ones. One that takes longer goes alone.
const GATHER_YIELDS_MAX: usize = 2;

/// The machines to which one replica replicates.
#[derive(Default)]
pub(super) struct FollowerMachines(Mutex<HashMap<NodeId, Weak<FollowerMachine>>>);

struct FollowerMachine {
    state: Mutex<MachineState>,
    /// The index of the newest entry that a request there has needed.
    needed_index: watch::Sender<u64>,
}

#[derive(Default)]
struct MachineState {
    /// One for each [`RemoteFollower`]. A replica that the library connects again may stand here twice for a moment.
    followers: Vec<ReplicaId>,
    gathering: Vec<SharedAppend>,
    last_number: u64,
}

/// An append that has not been sent yet.
struct SharedAppend {
    number: u64,
    request: AppendRequest,
    targets: Vec<AppendTarget>,
}

/// A follower on another machine, for as long as the library replicates to it.
pub(super) struct RemoteFollower {
    id: ReplicaId,
    node: ReplicaNode,
    machine: Arc<FollowerMachine>,
}

impl FollowerMachines {
    pub(super) fn add(&self, id: ReplicaId, node: &ReplicaNode) -> RemoteFollower {
        let mut machines = self.0.lock();
        machines.retain(|_, machine| machine.strong_count() > 0);
        let known = machines.get(&node.node).and_then(Weak::upgrade);
        let machine = known.unwrap_or_else(|| {
            Arc::new(FollowerMachine {
                state: Mutex::default(),
                needed_index: watch::Sender::new(0),
            })
        });
        machines.insert(node.node, Arc::downgrade(&machine));
        machine.state.lock().followers.push(id);
        RemoteFollower { id, node: node.clone(), machine }
    }

    /// Notes that a request on the machine of the replica `asker` needs the entry `index`.
    pub(super) fn note_need(&self, asker: ReplicaId, index: u64) {
        let has_asker = |it: &Arc<FollowerMachine>| it.state.lock().followers.contains(&asker);
        let machine = self.0.lock().values().filter_map(Weak::upgrade).find(has_asker);
        let Some(machine) = machine else { return };
        machine.needed_index.send_if_modified(|needed| {
            let is_newer = index > *needed;
            *needed = index.max(*needed);
            is_newer
        });
    }
}

impl RemoteFollower {
    /// The index of the newest entry that a request on its machine has needed.
    pub(super) fn needed_index(&self) -> watch::Receiver<u64> {
        self.machine.needed_index.subscribe()
    }

    /// Sends `request`, together with the equal ones for other followers of its machine.
    pub(super) async fn append(
        &self,
        transport: &Arc<dyn Transport>,
        from: ReplicaId,
        request: AppendRequest,
    ) -> Result<Told, Unreached> {
        let state = &self.machine.state;
        if state.lock().followers.len() == 1 {
            return transport.ask(Some(from), (self.id, &self.node), Ask::Append(request)).await;
        }
        let (answer, answered) = oneshot::channel();
        let target = AppendTarget { id: self.id, node: self.node.clone(), answer };
        let number = state.lock().gather(request, target);
        // Each waiter can send the append, so none depends on another that the library may cancel.
        for _ in 0..GATHER_YIELDS_MAX {
            if !state.lock().lacks_followers(number) {
                break;
            }
            tokio::task::yield_now().await;
        }
        let unsent = state.lock().take(number);
        if let Some(SharedAppend { request, targets, .. }) = unsent {
            if targets.len() == 1 {
                return transport
                    .ask(Some(from), (self.id, &self.node), Ask::Append(request))
                    .await;
            }
            // In a task of its own, because one follower's answer must not wait for another's disk.
            let transport = transport.clone();
            tokio::spawn(async move { transport.append_together(from, request, targets).await });
        }
        answered.await.unwrap_or_else(|_| Err(Unreached("an append was given up".to_owned())))
    }
}

impl Drop for RemoteFollower {
    fn drop(&mut self) {
        let mut state = self.machine.state.lock();
        if let Some(position) = state.followers.iter().position(|id| *id == self.id) {
            state.followers.swap_remove(position);
        }
    }
}

impl MachineState {
    /// Adds `target` to an equal append or to a new one, and returns the number of that.
    fn gather(&mut self, request: AppendRequest, target: AppendTarget) -> u64 {
        self.gathering.retain(|it| it.targets.iter().any(|target| !target.answer.is_closed()));
        let is_equal = |shared: &&mut SharedAppend| {
            // One leader has only one entry at each index, so the ends decide.
            shared.request.vote == request.vote
                && shared.request.prev_log_id == request.prev_log_id
                && last_of(&shared.request) == last_of(&request)
                && shared.targets.iter().all(|other| other.id != target.id)
        };
        if let Some(shared) = self.gathering.iter_mut().find(is_equal) {
            let commit = &mut shared.request.leader_commit;
            *commit = request.leader_commit.max(*commit);
            shared.targets.push(target);
            return shared.number;
        }
        self.last_number += 1;
        let number = self.last_number;
        self.gathering.push(SharedAppend { number, request, targets: vec![target] });
        number
    }

    /// Whether this append is unsent, and could gain another follower.
    fn lacks_followers(&self, number: u64) -> bool {
        let shared = self.gathering.iter().find(|shared| shared.number == number);
        shared.is_some_and(|shared| shared.targets.len() < self.followers.len())
    }

    /// Takes this append out, unless another of its waiters has.
    fn take(&mut self, number: u64) -> Option<SharedAppend> {
        let position = self.gathering.iter().position(|shared| shared.number == number)?;
        Some(self.gathering.swap_remove(position))
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;
    use crate::transport::{AppendAnswer, Chunks, SnapshotMeta};
    use crate::types::{LogId, Vote};

    /// Records the followers and the commit of each message.
    #[derive(Default)]
    struct Recorder(Mutex<Vec<(Vec<ReplicaId>, u64)>>);

    impl Recorder {
        fn record(&self, followers: Vec<ReplicaId>, request: &AppendRequest) {
            self.0.lock().push((followers, request.leader_commit.map_or(0, |id| id.index)));
        }
    }

    #[async_trait::async_trait]
    impl Transport for Recorder {
        async fn ask(
            &self,
            _: Option<ReplicaId>,
            (to, _): (ReplicaId, &ReplicaNode),
            ask: Ask,
        ) -> Result<Told, Unreached> {
            let Ask::Append(request) = ask else { panic!("no append") };
            self.record(vec![to], &request);
            Ok(Told::Append(AppendAnswer::Success))
        }

        async fn append_together(
            &self,
            _: ReplicaId,
            request: AppendRequest,
            to: Vec<AppendTarget>,
        ) {
            self.record(to.iter().map(|target| target.id).collect(), &request);
            for target in to {
                let _ = target.answer.send(Ok(Told::Append(AppendAnswer::Success)));
            }
        }

        async fn send_snapshot(
            &self,
            _: ReplicaId,
            _: (ReplicaId, &ReplicaNode),
            _: (Vote, SnapshotMeta),
            _: Chunks,
        ) -> Result<Vote, Unreached> {
            std::future::pending().await
        }
    }

    fn on(machines: &FollowerMachines, replica: u64, node: u64) -> RemoteFollower {
        let node = ReplicaNode { node: NodeId::new(node), ..ReplicaNode::default() };
        machines.add(replica.into(), &node)
    }

    fn after(prev: u64, commit: u64) -> AppendRequest {
        let vote = Vote::new_committed(1, ReplicaId::from(1));
        let at = |index| Some(LogId { leader_id: vote.leader_id, index });
        AppendRequest {
            vote,
            prev_log_id: at(prev),
            entries: Vec::new(),
            leader_commit: at(commit),
        }
    }

    /// The messages that carry these appends, in the order of their first followers.
    async fn messages(
        appends: Vec<(&RemoteFollower, AppendRequest)>,
    ) -> Vec<(Vec<ReplicaId>, u64)> {
        let recorder = Arc::new(Recorder::default());
        let transport: Arc<dyn Transport> = recorder.clone();
        let appends = appends.into_iter().map(|(to, it)| to.append(&transport, 1.into(), it));
        assert!(join_all(appends).await.iter().all(Result::is_ok));
        let mut messages = std::mem::take(&mut *recorder.0.lock());
        messages.sort();
        messages
    }

    #[tokio::test]
    async fn equal_appends_for_one_machine_are_one_message() {
        let machines = FollowerMachines::default();
        let [first, second, elsewhere] =
            [(2, 7), (3, 7), (4, 8)].map(|(replica, node)| on(&machines, replica, node));
        let equal = vec![(&first, after(5, 4)), (&second, after(5, 5)), (&elsewhere, after(5, 4))];
        assert_eq!(
            messages(equal).await,
            [(vec![first.id, second.id], 5), (vec![elsewhere.id], 4)]
        );
        let different = vec![(&first, after(5, 4)), (&second, after(4, 4))];
        assert_eq!(messages(different).await, [(vec![first.id], 4), (vec![second.id], 4)]);
        assert_eq!(messages(vec![(&second, after(6, 6))]).await, [(vec![second.id], 6)]);
    }

    #[tokio::test]
    async fn a_cancelled_append_holds_up_no_other() {
        let machines = FollowerMachines::default();
        let followers = [2, 3, 4].map(|replica| on(&machines, replica, 7));
        let transport: Arc<dyn Transport> = Arc::new(Recorder::default());
        let mut cancelled = Box::pin(followers[0].append(&transport, 1.into(), after(5, 5)));
        let mut other = Box::pin(followers[1].append(&transport, 1.into(), after(5, 5)));
        assert!(
            futures::poll!(&mut cancelled).is_pending() && futures::poll!(&mut other).is_pending()
        );
        drop(cancelled);
        assert!(other.await.is_ok());
    }

    #[test]
    fn a_need_counts_for_all_followers_of_its_machine_and_only_rises() {
        let machines = FollowerMachines::default();
        let followers =
            [(2, 7), (3, 7), (4, 8)].map(|(replica, node)| on(&machines, replica, node));
        for index in [9, 5] {
            machines.note_need(2.into(), index);
        }
        assert_eq!(followers.each_ref().map(|it| *it.needed_index().borrow()), [9, 9, 0]);
    }
}
