//! What the parts of an engine have in common: the replicas of this process, who leads, and how both are asked.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ::types::{BatchId, DriveId};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kv::engine::queue::Queue;
use kv::engine::{Done, Seen, closed};
use kv::{KvError, Outcome};
use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};

use super::census::{Census, FRESH, Holds, Report, Running, Spot};
use super::fence::Claim;
use super::ids::{ReplicaId, ReplicaNode};
use super::lease::Lapse;
use super::options::{Place, Site};
use super::reads::LATE;
use super::replica::{Replica, Setup};
use super::room::Room;
use super::rounds::Rounds;
use super::transport::{Answering, Ask, LocalTransport, Proposed, ReadIndex, Told};
use super::types::{Payload, StoredMembership, Vote};
use super::witnesses;

/// How long somebody waits before asking the same leader again.
const PAUSE: Duration = Duration::from_millis(20);
/// How long a disk may do nothing while its replica stops.
const STOP_PATIENCE: Duration = Duration::from_secs(3);
/// How long a replica that stops may flush its memtables.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// Batches without an outcome that are remembered.
const DOUBTFUL_MAX: usize = 65_536;

/// Who leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    pub(super) term: u64,
    pub(super) id: ReplicaId,
    pub(super) node: ReplicaNode,
}

/// Where replicas should be.
pub(super) struct Placement {
    pub(super) places: Vec<Place>,
    /// Drives that are not there now, and are expected to come back.
    pub(super) away: BTreeSet<DriveId>,
    pub(super) wanted: usize,
    /// Drives whose empty place is to have a replica again.
    pub(super) granted: BTreeSet<DriveId>,
    /// All drives of the cluster that may have a replica, if they are not all among the places.
    pub(super) sites: Option<Vec<Site>>,
    /// Places where the leader's process wants a fresh replica to be made.
    pub(super) ordered: BTreeSet<DriveId>,
}

/// What came of a proposal that was carried out.
pub(super) struct Replicated {
    pub(super) answers: Vec<Result<Done, KvError>>,
    /// Whether an earlier attempt may have been carried out as well.
    pub(super) repeated: bool,
}

/// A proposal that has no answer.
pub(super) struct NotReplicated {
    /// Whether it may have been carried out, or may be yet.
    pub(super) doubtful: bool,
    pub(super) error: KvError,
}

/// Asks the leader, which is in another process, for a read index. A leader that is silent holds up nobody for long.
async fn ask_for_index(
    setup: Arc<Setup>,
    here: Arc<[ReplicaId]>,
    mut known: watch::Receiver<Option<Leader>>,
) -> ReadIndex {
    let Some(leader) = known.borrow_and_update().clone() else {
        return ReadIndex::NotHere("nobody leads".to_owned());
    };
    let followed = Vote::new(leader.term, leader.id).leader_id;
    let seen = witnesses::seen_here(&*setup.transport, followed, here.iter().copied());
    let from = seen.voters.first().or(here.first()).copied();
    let ask = |ask| setup.transport.ask(from, (leader.id, &leader.node), ask);
    let asking = async {
        match ask(Ask::WitnessedIndex(seen)).await {
            // Version 0.2 knows no witnesses.
            Err(_) => ask(Ask::ReadIndex).await,
            told => told,
        }
    };
    let told = tokio::select! {
        biased;
        told = asking => told,
        _ = known.changed() => return ReadIndex::NotHere("the leader changed".to_owned()),
        () = setup.runtime.clock.sleep(setup.options.election + setup.patience()) => {
            return ReadIndex::NotHere("the leader is silent".to_owned());
        }
    };
    match told {
        Ok(Told::ReadIndex(index)) => index,
        Ok(_) => ReadIndex::NotHere("the leader answered something else".to_owned()),
        Err(unreached) => ReadIndex::NotHere(unreached.to_string()),
    }
}

/// See the module.
pub(super) struct Shared {
    pub(super) setup: Arc<Setup>,
    pub(super) local: Arc<LocalTransport>,
    /// Those that are open.
    pub(super) replicas: RwLock<BTreeMap<ReplicaId, Arc<Replica>>>,
    pub(super) placement: Mutex<Placement>,
    /// What is at its places, as of the supervisor's last turn.
    pub(super) spots: Mutex<Vec<Spot>>,
    /// What other processes say of theirs.
    pub(super) census: Census,
    /// When another process last told of a replica that runs there.
    pub(super) running_heard_at: Mutex<Option<Duration>>,
    /// Who votes, as of a log entry that a replica here may lack: whoever was put out is told nothing more by the leader.
    pub(super) voters: Mutex<Option<(u64, BTreeSet<ReplicaId>)>>,
    /// Why there is no open replica at a place that should have one.
    pub(super) troubles: Mutex<BTreeMap<DriveId, String>>,
    pub(super) queue: Queue,
    pub(super) leader: watch::Sender<Option<Leader>>,
    pub(super) room: Room,
    /// Batches that were answered as unknown.
    pub(super) doubtful: Mutex<HashSet<BatchId>>,
    pub(super) commits: AtomicU64,
    /// Set when the store takes nothing more.
    pub(super) closed: watch::Sender<bool>,
    /// Set between the begin and the end of an import.
    pub(super) importing: AtomicBool,
    /// Whether its supervisor changes the membership.
    pub(super) supervises: AtomicBool,
    /// Wakes the supervisor.
    pub(super) bell: Notify,
    /// Questions for the read index of a leader in another process.
    pub(super) rounds: Arc<Rounds>,
    pub(super) lapse: Lapse,
    /// Held by the comparison that is under way.
    pub(super) comparing: tokio::sync::Mutex<()>,
}

impl Shared {
    /// Runs `work` for at most `patience`.
    pub(super) async fn within<T>(
        &self,
        patience: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        runtime::timeout(&*self.setup.runtime.clock, patience, work).await
    }

    pub(super) fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// An open replica of this process.
    pub(super) fn replica(&self, id: ReplicaId) -> Option<Arc<Replica>> {
        self.replicas.read().get(&id).cloned()
    }

    /// All open replicas of this process.
    pub(super) fn open_replicas(&self) -> Vec<Arc<Replica>> {
        self.replicas.read().values().cloned().collect()
    }

    /// Takes a replica in: it can be asked, and is listened to when the leader changes.
    pub(super) fn take_in(self: &Arc<Self>, replica: Arc<Replica>) {
        let answering: Arc<dyn Answering> = replica.clone();
        self.local.add(replica.id, &answering);
        self.troubles.lock().remove(&replica.place.drive);
        self.replicas.write().insert(replica.id, replica.clone());
        let (shared, mut changes) = (Arc::downgrade(self), replica.library.server_metrics());
        let (told, machine) = (shared.clone(), replica.machine.clone());
        drop(replica);
        tokio::spawn(async move {
            machine.over().await;
            if let Some(shared) = told.upgrade() {
                shared.bell.notify_one();
            }
        });
        tokio::spawn(async move {
            let mut has_ended = false;
            while let Some(shared) = shared.upgrade() {
                shared.look_for_leader();
                if has_ended {
                    // It has stopped, perhaps by itself.
                    shared.bell.notify_one();
                    return;
                }
                drop(shared);
                has_ended = changes.changed().await.is_err();
            }
        });
    }

    /// Lets a replica go; it is the caller's to stop.
    pub(super) fn let_go(&self, id: ReplicaId) -> Option<Arc<Replica>> {
        self.local.remove(id);
        let replica = self.replicas.write().remove(&id);
        self.look_for_leader();
        replica
    }

    /// Stops all replicas. They are still known, and say what became of batches.
    pub(super) async fn stop_all(&self) {
        let stopping = self.open_replicas().into_iter().map(|replica| self.stop_or_leave(replica));
        futures::future::join_all(stopping).await;
    }

    /// Stops a replica, unless its disk hangs: what was acknowledged is on the other disks, and the next start finds what
    /// is on this one.
    async fn stop_or_leave(&self, replica: Arc<Replica>) {
        if !replica.is_stalled()
            && replica.failure().is_none()
            && let Some(Err(error)) = self.within(FLUSH_TIMEOUT, replica.machine.flush()).await
        {
            tracing::warn!(replica = %replica.id, %error, "cannot flush; the next start replays more");
        }
        let (stopped, mut written) = (replica.clone(), replica.log.behind());
        let mut stopping = tokio::spawn(async move { stopped.stop().await });
        while self.within(STOP_PATIENCE, &mut stopping).await.is_none() {
            let now = replica.log.behind();
            if replica.machine.is_apply_late(STOP_PATIENCE) || (now.is_some() && now == written) {
                tracing::warn!(replica = %replica.id, "the disk of a metadata replica does not answer; it is left as it is");
                return;
            }
            written = now;
        }
    }

    /// Works out who leads: the newest leader that any replica of this process knows.
    pub(super) fn look_for_leader(&self) {
        let mut newest: Option<Leader> = None;
        for replica in self.replicas.read().values() {
            let metrics = replica.library.server_metrics();
            let metrics = metrics.borrow_watched();
            let (term, id) = (metrics.vote.leader_id.term, metrics.current_leader);
            if newest.as_ref().is_some_and(|newest| newest.term >= term) {
                continue;
            }
            let node = id.and_then(|id| Some((id, metrics.membership_config.get_node(&id)?)));
            if let Some((id, node)) = node {
                newest = Some(Leader { term, id, node: node.clone() });
            }
        }
        let changed = self.leader.send_if_modified(|known| {
            let changed = *known != newest;
            *known = newest;
            changed
        });
        if changed {
            self.bell.notify_one();
        }
    }

    /// Waits until somebody leads.
    async fn leading(&self) -> Leader {
        let mut leader = self.leader.subscribe();
        loop {
            if let Some(leader) = leader.borrow_and_update().clone() {
                return leader;
            }
            if leader.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Waits until somebody else leads.
    pub(super) async fn replaced(&self, than: &Leader) {
        let mut leader = self.leader.subscribe();
        let other = |now: &Option<Leader>| now.as_ref().is_some_and(|now| now != than);
        if runtime::until(&mut leader, other).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Waits a little, and less when somebody else leads.
    async fn pause(&self, leader: &Leader) {
        tokio::select! {
            () = self.replaced(leader) => {}
            () = self.setup.runtime.clock.sleep(PAUSE) => {}
        }
    }

    async fn propose_at(&self, leader: &Leader, payload: Payload) -> Proposed {
        if let Some(replica) = self.replica(leader.id) {
            return replica.propose(payload).await;
        }
        let (from, to) = (self.any().map(|replica| replica.id), (leader.id, &leader.node));
        match self.setup.transport.ask(from, to, Ask::Propose(payload)).await {
            Ok(Told::Proposed(proposed)) => proposed,
            Ok(_) => Proposed::Doubtful("the leader answered something else".to_owned()),
            Err(unreached) => Proposed::Doubtful(unreached.to_string()),
        }
    }

    async fn read_index_at(&self, leader: &Leader) -> ReadIndex {
        if let Some(replica) = self.replica(leader.id) {
            return replica.reads.read_index(None).await;
        }
        let (setup, known) = (self.setup.clone(), self.leader.subscribe());
        let here: Arc<[ReplicaId]> = self.replicas.read().keys().copied().collect();
        // Whoever leads when the round starts, which may be another one by then.
        let round = move || ask_for_index(setup.clone(), here.clone(), known.clone());
        self.rounds.join(round).await
    }

    /// When a call that begins now is given up, on the monotonic clock.
    pub(super) fn deadline(&self) -> Duration {
        self.setup.runtime.clock.monotonic() + self.setup.options.deadline
    }

    /// Has a proposal carried out, by whoever leads, within `patience`. It may be carried out more than once.
    pub(super) async fn replicate(
        &self,
        payload: Payload,
        patience: Duration,
    ) -> Result<Replicated, NotReplicated> {
        // Whether an attempt is under way, and whether one ended in doubt.
        let (under_way, doubted) = (AtomicBool::new(false), AtomicBool::new(false));
        let attempts = async {
            loop {
                let leader = self.leading().await;
                under_way.store(true, Ordering::Relaxed);
                let proposed = tokio::select! {
                    biased;
                    proposed = self.propose_at(&leader, payload.clone()) => proposed,
                    () = self.replaced(&leader) => Proposed::Doubtful("the leader changed".to_owned()),
                };
                under_way.store(false, Ordering::Relaxed);
                match proposed {
                    Proposed::Done(answers) => return answers,
                    Proposed::NotHere => {}
                    Proposed::Doubtful(why) => {
                        tracing::debug!(why, "a proposal is in doubt, and is repeated");
                        doubted.store(true, Ordering::Relaxed);
                    }
                }
                self.pause(&leader).await;
            }
        };
        let mut closed = self.closed.subscribe();
        let answers = tokio::select! {
            biased;
            answers = self.within(patience, attempts) => answers,
            _ = runtime::until(&mut closed, |closed| *closed) => None,
        };
        let repeated = doubted.load(Ordering::Relaxed);
        match answers {
            Some(answers) => {
                self.lapse.end();
                Ok(Replicated { answers, repeated })
            }
            None => Err(NotReplicated {
                doubtful: repeated || under_way.load(Ordering::Relaxed),
                error: self.unavailable(),
            }),
        }
    }

    /// Without a replica of its own, a process among others answers nothing, and says so at once.
    pub(super) fn check_here(&self) -> Result<(), KvError> {
        if self.setup.options.peers.is_some() && self.replicas.read().is_empty() {
            return Err(KvError::Unavailable(
                "no metadata replica is open on this node".to_owned(),
            ));
        }
        Ok(())
    }

    /// A replica of this process that shows all that was acknowledged before this call.
    pub(super) async fn fresh(&self) -> Result<Arc<Replica>, KvError> {
        self.fresh_but(None).await
    }

    /// The same, and not this one.
    pub(super) async fn fresh_but(&self, not: Option<ReplicaId>) -> Result<Arc<Replica>, KvError> {
        if self.is_closed() {
            return Err(closed());
        }
        if self.importing.load(Ordering::Relaxed) {
            return Err(KvError::Unavailable("the store is being filled".to_owned()));
        }
        self.check_here()?;
        let found = self.within(self.setup.options.deadline, async {
            loop {
                let leader = self.leading().await;
                // One that stalls says nothing, and applies nothing.
                let found = tokio::select! {
                    biased;
                    found = self.fresh_under(&leader, not) => found,
                    () = self.replaced(&leader) => None,
                };
                if let Some(replica) = found {
                    return replica;
                }
                self.pause(&leader).await;
            }
        });
        found.await.ok_or_else(|| self.unavailable())
    }

    /// One attempt, under this leader.
    async fn fresh_under(&self, leader: &Leader, not: Option<ReplicaId>) -> Option<Arc<Replica>> {
        let index = match self.read_index_at(leader).await {
            ReadIndex::At(index) => index,
            ReadIndex::NotHere(why) => {
                tracing::debug!(why, "a read asks again");
                return None;
            }
        };
        let replica = self.readable(Some(leader.id), not)?;
        if replica.applied() >= Some(index) {
            return Some(replica);
        }
        tokio::select! {
            biased;
            has_applied = replica.has_applied(index) => has_applied.then_some(replica),
            // Its disk may hang.
            () = self.setup.runtime.clock.sleep(LATE) => self.first_to_apply(index, not).await,
        }
    }

    /// The first replica of this process that has applied this entry, and is not this one.
    async fn first_to_apply(&self, index: u64, not: Option<ReplicaId>) -> Option<Arc<Replica>> {
        let others = self.open_replicas().into_iter().filter(|replica| Some(replica.id) != not);
        let mut applying: FuturesUnordered<_> = others
            .map(|replica| async move { replica.has_applied(index).await.then_some(replica) })
            .collect();
        while let Some(applied) = applying.next().await {
            if applied.is_some() {
                return applied;
            }
        }
        None
    }

    /// As [`Self::nearest`], of those that still run, and not this one. One that is late is read only when there is no other.
    pub(super) fn readable(
        &self,
        leader: Option<ReplicaId>,
        not: Option<ReplicaId>,
    ) -> Option<Arc<Replica>> {
        let replicas = self.replicas.read();
        let is_well =
            |replica: &&Arc<Replica>| Some(replica.id) != not && !replica.machine.is_over();
        let is_prompt = |replica: &&Arc<Replica>| is_well(replica) && !replica.is_late();
        if let Some(leads) = leader.and_then(|id| replicas.get(&id)).filter(is_prompt) {
            return Some(leads.clone());
        }
        let well = replicas.values().filter(is_well);
        well.max_by_key(|replica| (!replica.is_late(), replica.applied())).cloned()
    }

    /// Whether a majority of all voters runs without this replica, is well, and has applied entries behind `beyond`.
    pub(super) fn goes_on_without(&self, id: ReplicaId, beyond: Option<u64>) -> bool {
        let Some(membership) = self.membership() else { return false };
        let lost = self.setup.fence.lost();
        let lost = lost.borrow();
        let is_well = |one: &(ReplicaId, Option<u64>)| {
            one.0 != id && one.1 > beyond && !lost.contains_key(&one.0)
        };
        let open = self.open_replicas().into_iter();
        let here = open.filter(|one| one.machine.failure().is_none());
        let here = here.map(|one| (one.id, one.applied()));
        let elsewhere = self.running_elsewhere().into_iter().filter(|one| one.is_well);
        let elsewhere = elsewhere.map(|one| (one.id, one.applied));
        let well: BTreeSet<ReplicaId> =
            here.chain(elsewhere).filter(is_well).map(|(id, _)| id).collect();
        let configs = membership.membership().get_joint_config();
        configs.iter().all(|voters| 2 * voters.intersection(&well).count() > voters.len())
    }

    /// Whether as many vote as there are to be, and all of them run and are well.
    pub(super) fn is_whole(&self) -> bool {
        let Some(membership) = self.membership() else { return false };
        let voters: BTreeSet<ReplicaId> = membership.voter_ids().collect();
        let here = self.open_replicas().into_iter().map(|replica| replica.running());
        let running: BTreeSet<ReplicaId> = here
            .chain(self.running_elsewhere())
            .filter(|one| one.is_well)
            .map(|one| one.id)
            .collect();
        voters.len() >= self.placement.lock().wanted && voters.is_subset(&running)
    }

    /// Replicas of other processes that run, as those said of late.
    pub(super) fn running_elsewhere(&self) -> Vec<Running> {
        let spots = self.census.fresh(self.setup.runtime.clock.monotonic());
        spots.iter().filter_map(|spot| spot.running().cloned()).collect()
    }

    /// Whether another process has lately run a replica of this history. Any other history is then a former one, because
    /// that process would have stopped for a later restore.
    pub(super) fn is_history_in_use(&self) -> bool {
        let now = self.setup.runtime.clock.monotonic();
        self.running_heard_at.lock().is_some_and(|at| at + FRESH >= now)
    }

    /// Whether this replica, here or elsewhere, waits for a disk that does not answer.
    pub(super) fn is_known_to_hang(&self, id: ReplicaId) -> bool {
        match self.replica(id) {
            Some(replica) => replica.is_stalled(),
            None => self.running_elsewhere().iter().any(|one| one.id == id && !one.is_well),
        }
    }

    /// Tells the fence which committed entries the replicas of this process have.
    pub(super) fn note_own_logs(&self) {
        for replica in self.open_replicas() {
            if let Some((index, term)) = replica.durably_committed() {
                self.setup.fence.holds(replica.id, term, index);
            }
        }
    }

    /// What this process tells others.
    pub(super) fn report(&self) -> Report {
        self.note_own_logs();
        let mut spots = self.spots.lock().clone();
        // What has come since is not to be missed.
        for replica in self.open_replicas() {
            if let Some(spot) = spots.iter_mut().find(|spot| spot.drive == replica.id.drive) {
                spot.holds = Holds::Open(replica.running());
            }
        }
        let membership = self.membership();
        let voters = membership.and_then(|membership| {
            let as_of = membership.log_id().as_ref()?.index;
            Some((as_of, membership.voter_ids().collect()))
        });
        Report {
            spots,
            lost: self.setup.fence.lost().borrow().clone(),
            known: self.setup.fence.summary(),
            make: Vec::new(),
            voters,
        }
    }

    /// Whether a replica votes, by the newest that is known.
    pub(super) fn is_voter(&self, id: ReplicaId) -> bool {
        let Some(membership) = self.membership() else { return false };
        let as_of = membership.log_id().as_ref().map(|id| id.index);
        match &*self.voters.lock() {
            Some((newer, voters)) if Some(*newer) > as_of => voters.contains(&id),
            _ => membership.voter_ids().any(|voter| voter == id),
        }
    }

    /// Whether a replica is a learner in the newest membership. A removed learner never gets the entry that removes it, so
    /// its own membership counts only while no other process has told of a newer one.
    pub(super) fn is_learner(&self, id: ReplicaId) -> bool {
        let Some(membership) = self.membership() else { return false };
        let as_of = membership.log_id().as_ref().map(|id| id.index);
        let newest = self.voters.lock().as_ref().map(|(index, _)| *index);
        newest <= as_of
            && membership.membership().non_write_voter_ids().any(|learner| learner == id)
    }

    /// Takes in what another process says, of its places only in answer to what was `asked` then. Of replicas it counts only
    /// what is said of members, and of those that are here: others were forgotten, and are to stay so.
    pub(super) fn hear(&self, report: Report, asked: Option<Duration>) {
        let membership = self.membership();
        let counts = |id: ReplicaId| {
            let is_member = |m: &Arc<StoredMembership>| m.get_node(&id).is_some();
            membership.as_ref().is_some_and(is_member) || self.replica(id).is_some()
        };
        // A drive that is away may return with an old copy of its replica.
        let is_awaited = |id: ReplicaId| self.placement.lock().away.contains(&id.drive);
        for (id, why) in self.setup.fence.lone_start.refute(&report.known) {
            self.setup.fence.report(id, why);
            self.bell.notify_one();
        }
        for Claim { id, term, index } in
            report.known.into_iter().filter(|it| counts(it.id) || is_awaited(it.id))
        {
            self.setup.fence.holds(id, term, index);
        }
        for (id, why) in report.lost.into_iter().filter(|(id, _)| counts(*id)) {
            self.setup.fence.report(id, why);
        }
        // Questions count too, because a process without a replica asks none.
        if report.spots.iter().any(|spot| spot.running().is_some()) {
            *self.running_heard_at.lock() = Some(self.setup.runtime.clock.monotonic());
        }
        if let Some(asked) = asked {
            if let Some(spot) = report.spots.first() {
                let now = self.setup.runtime.clock.monotonic();
                self.setup.round_trips.record(spot.node.node, asked, now);
            }
            self.census.hear(asked, report.spots);
        }
        if let Some((as_of, voters)) = report.voters {
            let mut known = self.voters.lock();
            if known.as_ref().is_none_or(|(older, _)| *older < as_of) {
                *known = Some((as_of, voters.into_iter().collect()));
            }
        }
        if !report.make.is_empty() {
            self.placement.lock().ordered.extend(report.make);
            self.bell.notify_one();
        }
    }

    /// The leader, if it is in this process.
    pub(super) fn own_leader(&self) -> Option<Arc<Replica>> {
        let leader = self.leader.borrow().as_ref().map(|leader| leader.id)?;
        self.replica(leader)
    }

    /// The replica of this process that is read: the leader, or the one that has applied most.
    pub(super) fn nearest(&self, leader: &Leader) -> Option<Arc<Replica>> {
        let replicas = self.replicas.read();
        let most = || replicas.values().max_by_key(|replica| replica.applied());
        replicas.get(&leader.id).or_else(most).cloned()
    }

    /// As [`Self::nearest`], whoever leads.
    pub(super) fn any(&self) -> Option<Arc<Replica>> {
        let leader = self.leader.borrow().clone();
        match leader {
            Some(leader) => self.nearest(&leader),
            None => {
                let replicas = self.replicas.read();
                replicas.values().max_by_key(|replica| replica.applied()).cloned()
            }
        }
    }

    /// Who votes and who follows, as the replica that knows most of this process says.
    pub(super) fn membership(&self) -> Option<Arc<StoredMembership>> {
        let replica = self.any()?;
        let metrics = replica.library.server_metrics();
        let membership = metrics.borrow_watched().membership_config.clone();
        Some(membership)
    }

    /// Why nothing can be answered, for people.
    pub(super) fn unavailable(&self) -> KvError {
        let Some(membership) = self.membership() else {
            return KvError::Unavailable(
                "no metadata replica of this process is open: bring its drives back and start again".to_owned(),
            );
        };
        let voters: Vec<ReplicaId> = membership.voter_ids().collect();
        let open = self.replicas.read();
        let (fence, troubles) = (self.setup.fence.lost(), self.troubles.lock());
        let lost = fence.borrow();
        let mut missing = Vec::new();
        for id in voters.iter().filter(|id| !open.contains_key(id)) {
            let place = membership.get_node(id).map_or("", |node| node.place.as_str());
            let why = lost.get(id).or_else(|| troubles.get(&id.drive));
            let why = why.map_or("it is not there", String::as_str);
            missing.push(format!("{id} in {place} ({why})"));
        }
        let message = if missing.is_empty() {
            format!(
                "the {} metadata replicas have no leader that a majority follows; try again",
                voters.len()
            )
        } else {
            format!(
                "no majority of the {} metadata replicas answers; missing: {}. Bring their drives back; if they are \
                 gone for good, `undercroft meta restore --force-from` begins again with one that is left",
                voters.len(),
                missing.join(", ")
            )
        };
        KvError::Unavailable(message)
    }

    /// Remembers that nobody can say what became of a batch.
    pub(super) fn doubt(&self, id: BatchId) {
        tracing::debug!(?id, "the outcome of a batch is unknown");
        let mut doubtful = self.doubtful.lock();
        if doubtful.len() < DOUBTFUL_MAX {
            doubtful.insert(id);
        }
    }

    /// What became of a batch that is not under way, or else that nothing did and why.
    pub(super) fn known(&self, id: BatchId, error: KvError) -> Result<Outcome, KvError> {
        for replica in self.open_replicas() {
            match replica.machine.seen(id) {
                Seen::Decided(memo) => return Ok(memo.outcome()),
                Seen::TooOld => return Ok(Outcome::Unknown),
                Seen::Never => {}
            }
        }
        let doubtful = self.doubtful.lock();
        let is_doubtful = doubtful.len() >= DOUBTFUL_MAX || doubtful.contains(&id);
        if is_doubtful { Ok(Outcome::Unknown) } else { Err(error) }
    }
}
