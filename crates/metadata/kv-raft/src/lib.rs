//! The replicated engine: raft over replicas on drives of their own.
//!
//! A log entry holds a group of demands, as many as waited when it was proposed; guards are evaluated when it is
//! applied, on every replica alike.
//!
//! | file | what it is |
//! |---|---|
//! | `identity.rs`, `aside.rs` | who a replica is; setting aside one that is lost, and how long that is kept |
//! | `log/`, `machine/` | what a replica keeps: entries and votes; what the entries have come to |
//! | `replica.rs` | one replica: these two under the consensus library |
//! | `transport.rs`, `network.rs`, `fence.rs` | what replicas ask each other; who lost what it had acknowledged |
//! | `lone_start.rs` | a majority in one process that starts on an old copy of its disks |
//! | `pacing.rs` | followers in the leader's process apply in larger batches |
//! | `pipeline.rs`, `round_trips.rs` | appends overlap on a slow line; how slow it is |
//! | `lease.rs`, `status.rs` | heartbeats, and whether the leader takes writes; figures for health |
//! | `remote/` | the transport between processes |
//! | `shared.rs`, `proposer.rs`, `import.rs` | calls: commits, filling |
//! | `rounds.rs`, `reads.rs`, `watching.rs` | calls: reads and watches |
//! | `members.rs`, `supervisor.rs`, `compare.rs` | the membership: what is due next, its doing, divergence |
//! | `handover.rs` | another process leads when this one ends |
//! | `census.rs` | what processes tell each other of their replicas |
//! | `disks.rs`, `stalls.rs` | calls to disks that may hang; noticing that one does |
//! | `room.rs` | free space under the replicas, and which batches it admits |
//! | `nearest.rs` | a process that may get a replica of its own, or lose it |
//! | `offline.rs`, `inspect.rs` | beginning again with one replica that is left; reading a stopped one |
//!
//! **Commits.** One task takes what is queued, up to three groups under way (more on a slow line). A group whose leader is deposed, or whose
//! answer is lost, is proposed again within the deadline: outcomes are told apart by batch id. What may have been
//! proposed and has no answer then is [`Outcome::Unknown`]; what surely was not is [`KvError::Unavailable`].
//!
//! A leader that is cut off does not know it. So **reads** ask the leader for its commit index, which it gives only after a majority has confirmed in a round that
//! started later that it still leads; nothing is written to a log for it. If all voters are in its process, it reads their
//! votes instead of sending messages. Reads are then answered by a replica of this
//! process that has applied that index. So nothing stale is ever served, and without a majority nothing at all.
//!
//! **A replica that lost what it promised never votes again.** Its incarnation is removed by the others, and a fresh
//! one begins with nothing, follows, and votes once it has caught up.
//!
//! **Replicas live on the data drives**, in a folder next to the shards. Shards that survive the loss of `m` drives are
//! useless unless their records do too, which takes `2m+1` replicas; a machine with five disks then needs nothing else.
//! With one or two drives no majority survives a loss, so such a store uses `kv-local`. openraft provides consensus; this
//! crate provides the log, the state machine and the membership.

mod aside;
mod census;
mod compare;
mod disks;
mod fence;
mod followers;
mod handover;
mod identity;
mod ids;
mod import;
mod inspect;
mod jump;
mod lease;
pub mod log;
mod lone_start;
mod machine;
mod members;
mod membership;
mod nearest;
mod network;
mod offline;
mod options;
mod pacing;
mod pipeline;
mod proposal;
mod proposer;
mod reads;
mod remote;
mod replica;
mod room;
mod round_trips;
mod rounds;
mod shared;
mod snapshots;
mod stalls;
mod status;
mod supervisor;
#[cfg(test)]
mod tests;
mod transport;
mod types;
mod watching;
mod witnesses;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ::types::{BatchId, DriveId, Revision, SessionId, UnixMillis};
use futures::future::BoxFuture;
use kv::engine::queue::{Bounds, Queue, Request, Shut};
use kv::engine::{Demand, Done, closed};
use kv::line::Line;
use kv::{
    Batch, Direction, Import, Key, KeyRange, Kv, KvError, KvStatus, Outcome, Page, ReadFloor,
    Reader, SessionInfo, Versioned, Watcher, engine,
};
use parking_lot::{Mutex, RwLock};
use runtime::{Clock, Runtime};
use tokio::sync::{Notify, watch};

use fence::Fence;
use remote::{KeptLines, Remote};
use replica::{NotOpened, Replica, Setup};
use shared::{Placement, Shared};
use supervisor::Supervisor;
use transport::{LocalTransport, Transport};

pub use aside::SetAside;
pub use identity::{Found, Identity, Refusal};
pub use ids::{HistoryId, ReplicaId, ReplicaNode};
pub use inspect::StoppedReplica;
pub use nearest::Nearest;
pub use options::{Place, RaftOptions, Site, Surveyed, Volatile};

/// What a comparison of all replicas found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Replicas that were compared.
    pub compared: Vec<ReplicaId>,
    /// Those that differed from the majority; they are set aside, and made anew.
    pub differed: Vec<ReplicaId>,
    /// The log entry that all had applied, by index.
    pub at: u64,
}

/// The engine. Closing it drains what is queued; dropping it does the same and does not wait.
pub struct Raft {
    shared: Arc<Shared>,
    stopped: watch::Receiver<bool>,
}

/// How an engine is reached and reaches others; tests put faults in between.
struct Paths {
    local: Arc<LocalTransport>,
    transport: Arc<dyn Transport>,
    lines: Option<Arc<KeptLines>>,
}

impl Paths {
    fn new(options: &RaftOptions, history: HistoryId, runtime: &Runtime) -> Self {
        let local = Arc::new(LocalTransport::default());
        let lines = options.peers.clone().map(|peers| KeptLines::new(peers, runtime.clock.clone()));
        let transport: Arc<dyn Transport> = match &lines {
            Some(lines) => Arc::new(Remote::new(local.clone(), lines.clone(), history)),
            None => local.clone(),
        };
        Self { local, transport, lines }
    }
}

fn unavailable(why: impl std::fmt::Display) -> KvError {
    KvError::Unavailable(why.to_string())
}

impl Raft {
    /// Makes a new cluster: a fresh replica at each of the first `wanted` places, all of which must be empty. An
    /// attempt that was interrupted can be repeated.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when a place holds a replica that was used already, or a disk fails.
    pub fn create(
        options: RaftOptions,
        runtime: Runtime,
    ) -> BoxFuture<'static, Result<Arc<Self>, KvError>> {
        Box::pin(async move {
            let history =
                history_of(&options)?.unwrap_or_else(|| HistoryId::draw(&*runtime.entropy));
            Self::create_in(build_with(history, options, runtime)?).await
        })
    }

    async fn create_in(shared: Arc<Shared>) -> Result<Arc<Self>, KvError> {
        match Self::make(&shared).await {
            Ok(()) => Ok(start(shared)),
            Err(error) => Err(given_up(&shared, error).await),
        }
    }

    async fn make(shared: &Arc<Shared>) -> Result<(), KvError> {
        let setup = &shared.setup;
        for place in setup.options.places.iter().take(setup.options.wanted.max(1)) {
            let found = match setup.found_at(place) {
                Found::Replica(identity) => identity,
                Found::Refused(refusal) => return Err(unavailable(refusal)),
                Found::Nothing => {
                    runtime::off_the_runtime(|| replica::make(setup, place)).map_err(unavailable)?
                }
            };
            let replica = Replica::open(setup, place, &found).await.map_err(not_opened)?;
            replica.may_lead(true);
            shared.take_in(replica.clone());
            if replica.library.is_initialized().await.map_err(unavailable)? {
                return Err(unavailable(format!(
                    "{} holds a metadata replica that was used already: open it, or move it away",
                    place.dir.display()
                )));
            }
        }
        let replicas = shared.open_replicas();
        let node = |replica: &Arc<Replica>| (replica.id, supervisor::node_of(&replica.place));
        let members: BTreeMap<ReplicaId, ReplicaNode> = replicas.iter().map(node).collect();
        let Some(first) = replicas.first() else {
            return Err(unavailable("there is no place for a metadata replica"));
        };
        first.library.initialize(members).await.map_err(unavailable)
    }

    /// Opens the replicas that are at the places. A replica that is lost is set aside; with a majority gone it still
    /// opens, and calls fail after their deadline with a message that says what is missing. Where there are other
    /// processes ([`RaftOptions::peers`]) this one may have no replica: it gets one when the others want that, and
    /// answers nothing until then ([`Raft::answers`]).
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when no place holds a replica that can be opened, or one holds another cluster's.
    pub fn open(
        options: RaftOptions,
        runtime: Runtime,
    ) -> BoxFuture<'static, Result<Arc<Self>, KvError>> {
        Box::pin(async move {
            let history = match history_of(&options)? {
                Some(history) => history,
                None if options.peers.is_some() => {
                    return Err(unavailable(
                        "nothing tells which history of metadata this cluster follows",
                    ));
                }
                // Nothing will be opened, and why is said there.
                None => HistoryId::draw(&*runtime.entropy),
            };
            Self::open_in(build_with(history, options, runtime)?).await
        })
    }

    async fn open_in(shared: Arc<Shared>) -> Result<Arc<Self>, KvError> {
        let looks_half = match Self::open_all(&shared).await {
            Ok(looks_half) => looks_half,
            Err(error) => return Err(given_up(&shared, error).await),
        };
        // A minority cannot tell: its replicas may only lag, and may even have been removed. Half of a store answers no
        // request, so such a process can open and wait for the others.
        let setup = &shared.setup;
        let can_tell = setup.options.peers.is_none() || setup.fence.lone_start.is_in_doubt();
        let engine = start(shared);
        if looks_half && can_tell {
            engine.refuse_half().await?;
        }
        Ok(engine)
    }

    /// Whether they look as if an import had not ended. The end of one may be in the log only: machines are not synced
    /// when it is applied.
    async fn open_all(shared: &Arc<Shared>) -> Result<bool, KvError> {
        let setup = &shared.setup;
        let (mut refusals, mut opening) = (Vec::new(), Vec::new());
        for place in &setup.options.places {
            match setup.found_at(place) {
                Found::Replica(identity) => opening.push((place, identity)),
                Found::Nothing => {}
                Found::Refused(refusal @ Refusal::OtherCluster { .. }) => {
                    return Err(unavailable(refusal));
                }
                Found::Refused(refusal) => {
                    shared.troubles.lock().insert(place.drive, refusal.to_string());
                    refusals.push(refusal.to_string());
                }
            }
        }
        // Side by side: each reads its log and its records on a disk of its own.
        let begin = |(place, identity): (_, Identity)| {
            (place, identity.id, Replica::begin_open(setup.clone(), Place::clone(place), identity))
        };
        let opening: Vec<_> = opening.into_iter().map(begin).collect();
        for (place, id, opened) in opening {
            match opened.await {
                Ok(replica) => shared.take_in(replica),
                // The supervisor sets it aside.
                Err(NotOpened::Lost(why)) => {
                    setup.fence.report(id, why.clone());
                    refusals.push(why);
                }
                Err(other) => {
                    let why = other.why();
                    tracing::error!(replica = %id, why, "a metadata replica cannot be opened");
                    shared.troubles.lock().insert(place.drive, why.clone());
                    refusals.push(why);
                }
            }
        }
        let mut replicas = shared.open_replicas();
        if replicas.is_empty() && setup.options.peers.is_none() {
            let why =
                if refusals.is_empty() { "there is none".to_owned() } else { refusals.join("; ") };
            return Err(unavailable(format!("no metadata replica can be opened: {why}")));
        }
        shared.check_lone_start(lone_start::Occasion::Start).await;
        replicas.retain(|replica| !setup.fence.is_lost(replica.id));
        let looks_half = replicas.iter().any(|replica| replica.machine.applied().importing);
        // The election comes first: a replica whose timeout has passed campaigns as soon as it may.
        elect(&replicas).await?;
        replicas.iter().for_each(|replica| replica.may_lead(true));
        Ok(looks_half)
    }

    /// Closes a store that was not filled to its end.
    async fn refuse_half(&self) -> Result<(), KvError> {
        let replica = self.shared.fresh().await?;
        if !replica.machine.applied().importing {
            return Ok(());
        }
        // Whatever becomes of that, the refusal is what a person must hear of.
        let _ = self.close(self.shared.setup.options.deadline).await;
        Err(engine::begin_again(
            unavailable("the metadata store was not filled to the end"),
            "the directories of its replicas",
        ))
    }

    /// The history that its replicas are part of, to be remembered for [`RaftOptions::history`].
    pub fn history(&self) -> HistoryId {
        self.shared.setup.history
    }

    /// What the places hold, without opening anything. With a cluster's id, what does not belong to it is refused.
    pub fn survey(cluster: Option<&str>, places: &[Place]) -> Vec<Surveyed> {
        options::survey(cluster, places)
    }

    /// Replicas of this place that were lost and set aside. They are removed some days later.
    pub fn set_aside(place: &Place) -> Vec<SetAside> {
        aside::of(place)
    }

    /// Makes a cluster of one voter out of the replica at this place, offline: what only the others had is lost, and
    /// so may be the newest commits that were acknowledged. [`Raft::open`] then heals from it; the directories of the
    /// other replicas must be moved away first, and those that are not here are refused when they come back: a new
    /// history begins. Returns it, and the revision that the replica has; entries that it has not applied yet may add
    /// to that.
    ///
    /// # Errors
    /// When the replica cannot be opened: nothing was changed then. Or the disk fails on the way: then it counts for
    /// nothing until this is repeated.
    pub fn force_from(
        place: Place,
        cluster: &str,
        runtime: Runtime,
    ) -> BoxFuture<'_, Result<(HistoryId, Revision), KvError>> {
        Box::pin(offline::force_from(place, cluster, runtime))
    }

    /// The places of this process, and the voters wanted, from now on: replicas move when drives leave, and are made
    /// on drives that came. Those on drives that are `away`, which are not among the places, move when there is another
    /// place, and are waited for otherwise. Returns at once; [`Kv::status`] shows how far it is.
    pub fn set_places(&self, places: Vec<Place>, away: BTreeSet<DriveId>, wanted: usize) {
        self.shared.supervises.store(true, Ordering::Relaxed);
        {
            let mut placement = self.shared.placement.lock();
            placement.places = places;
            placement.away = away;
            placement.wanted = wanted;
        }
        self.shared.bell.notify_one();
    }

    /// All drives of the cluster that may have a replica from now on, whatever process they are in, the preferred ones first;
    /// those of this process only as far as they are among its places. Every process is told, for the leader may be in any.
    pub fn set_sites(&self, sites: Vec<Site>) {
        self.shared.placement.lock().sites = Some(sites);
        self.shared.bell.notify_one();
    }

    /// Whether a replica of this process votes and is well: then it answers here. Without one only other processes can, and
    /// one that only follows may lack much.
    pub fn answers(&self) -> bool {
        let is_well = |replica: &Arc<Replica>| !replica.machine.is_over() && !replica.is_stalled();
        let replicas = self.shared.open_replicas();
        replicas.iter().any(|replica| self.shared.is_voter(replica.id) && is_well(replica))
    }

    /// Whether this process has started with a majority of the voters, and no other has agreed with its log since. Its disks
    /// may then be an old copy, which only a call of another machine can show.
    pub fn may_be_old_copy(&self) -> bool {
        self.shared.setup.fence.lone_start.is_in_doubt()
    }

    /// Whether such a call has shown it.
    pub fn is_old_copy(&self) -> bool {
        self.shared.setup.fence.lone_start.is_refuted()
    }

    /// Whether it has shown that of the replicas with which this process started, and not only of a drive that returned
    /// later. No write of this process is then part of the cluster.
    pub fn started_on_old_copy(&self) -> bool {
        self.shared.setup.fence.lone_start.started_on_old_copy()
    }

    /// The clock that it goes by.
    pub(crate) fn clock(&self) -> &Arc<dyn Clock> {
        &self.shared.setup.runtime.clock
    }

    /// Says that the place on this drive, which is empty, is to have a replica again: without it one that had one is
    /// left alone, when [`RaftOptions::heals`] is off.
    pub fn replace(&self, drive: DriveId) {
        self.shared.placement.lock().granted.insert(drive);
        self.shared.bell.notify_one();
    }

    /// Whether `place` is sure to hold no replica. Blocks.
    pub fn is_vacant(&self, place: &Place) -> bool {
        self.shared.setup.found_at(place) == Found::Nothing
    }

    /// Withdraws [`Raft::replace`], if the drive has no new replica yet.
    pub fn cancel_replace(&self, drive: DriveId) {
        self.shared.placement.lock().granted.remove(&drive);
    }

    /// Compares all replicas at one log entry. One that differs from a majority of all voters is set aside and made
    /// anew.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when fewer than a majority can be compared; [`KvError::Corrupt`] when they differ and
    /// no majority of all voters agrees: then nothing was changed.
    pub async fn compare_now(&self) -> Result<Comparison, KvError> {
        compare::run(&self.shared).await
    }

    /// Ends every session that still lives: for a process that is alone, at its start.
    pub async fn end_all_sessions(&self) -> Result<(), KvError> {
        engine::end_all_sessions(self).await
    }

    /// Answers what another process asks the replicas of this one, over a line that it has laid ([`kv::line::Peers::open`]). The
    /// caller has made sure that it is a node of the cluster: whoever speaks here can change every record. Dropped when
    /// the asker has hung up. The line stays open for further questions, until `closing` or until this engine closes.
    pub async fn answer(&self, mut line: Box<dyn Line>, closing: impl Future<Output = ()> + Send) {
        let shared = &self.shared;
        if shared.is_closed() {
            return;
        }
        let swapped = |report| {
            shared.hear(report, None);
            shared.report()
        };
        let mut closed = shared.closed.subscribe();
        let closing = async {
            tokio::select! {
                () = closing => {}
                _ = runtime::until(&mut closed, |is_closed| *is_closed) => {}
            }
        };
        let history = shared.setup.history;
        let clock = &*shared.setup.runtime.clock;
        let answered = remote::answer(&shared.local, clock, history, swapped, &mut *line, closing);
        if let Err(error) = answered.await {
            tracing::debug!(error, "a question of another metadata replica was not answered");
        }
    }

    fn check_open(&self) -> Result<(), KvError> {
        if self.shared.is_closed() {
            return Err(closed());
        }
        if self.shared.importing.load(Ordering::Relaxed) {
            return Err(unavailable("the store is being filled"));
        }
        self.shared.check_here()
    }

    async fn ask(&self, demand: Demand) -> Result<Done, KvError> {
        self.check_open()?;
        self.shared.queue.ask_until(demand, self.shared.deadline()).await
    }
}

/// Whoever has most is elected at once, if a majority is here: nobody has to wait until a leader is missed.
async fn elect(replicas: &[Arc<Replica>]) -> Result<(), KvError> {
    let mut voters: Vec<&Arc<Replica>> = Vec::new();
    let mut most = 0;
    for replica in replicas {
        // The library's metrics are empty until its task has run.
        let stored = replica.library.with_raft_state(|it| it.membership_state.effective().clone());
        let Ok(membership) = stored.await else { continue };
        most = most.max(membership.voter_ids().count());
        voters.extend(membership.voter_ids().any(|id| id == replica.id).then_some(replica));
    }
    let last = |replica: &&Arc<Replica>| replica.log.state().last.map(|id| (id.term, id.index));
    let first = voters.iter().copied().max_by_key(last).filter(|_| 2 * voters.len() > most);
    let Some(first) = first else { return Ok(()) };
    // A follower starts with a lease for its last leader, and would refuse its vote. The notice of a transfer ends the lease.
    for voter in voters.iter().filter(|voter| voter.id != first.id) {
        let Some(vote) = voter.present_vote().await else { continue };
        let notice = transport::TransferRequest::new(vote, first.id, None);
        // It fails only if the replica has stopped.
        let _ = voter.library.handle_transfer_leader(notice).await;
    }
    first.library.trigger().elect(false).await.map_err(unavailable)
}

/// Nobody will stop what was opened before the error.
async fn given_up(shared: &Shared, error: KvError) -> KvError {
    shared.stop_all().await;
    error
}

fn not_opened(error: NotOpened) -> KvError {
    KvError::Unavailable(error.why())
}

/// The history that is asked for, or that all places agree on; `None` when no place has one.
fn history_of(options: &RaftOptions) -> Result<Option<HistoryId>, KvError> {
    if options.history.is_some() {
        return Ok(options.history);
    }
    let mut found: BTreeMap<HistoryId, &Place> = BTreeMap::new();
    for place in &options.places {
        if let Found::Replica(identity) = identity::read_at(place, &options.cluster, None) {
            found.entry(identity.history).or_insert(place);
        }
    }
    if found.len() > 1 {
        let each = |(history, place): (&HistoryId, &&Place)| {
            format!("{} is of history {history}", place.dir.display())
        };
        let each: Vec<String> = found.iter().map(each).collect();
        return Err(unavailable(format!(
            "the metadata replicas are of different histories, and nothing tells which one counts: {}. One is of before \
             the metadata was restored or begun again from one replica: move those away",
            each.join(", ")
        )));
    }
    Ok(found.into_keys().next())
}

/// An engine of this history, without replicas.
fn build_with(
    history: HistoryId,
    options: RaftOptions,
    runtime: Runtime,
) -> Result<Arc<Shared>, KvError> {
    let paths = Paths::new(&options, history, &runtime);
    build(RaftOptions { history: Some(history), ..options }, runtime, paths)
}

/// An engine without replicas: of the history that its places are of, or of a new one where there is none.
fn build(options: RaftOptions, runtime: Runtime, paths: Paths) -> Result<Arc<Shared>, KvError> {
    let room = room::Room::new(runtime.clock.clone());
    let known = history_of(&options)?;
    let history = known.unwrap_or_else(|| HistoryId::draw(&*runtime.entropy));
    let mut peers = identity::Peers::new();
    let belongs = |place: &&Place| {
        let found = identity::read_at(place, &options.cluster, Some(history));
        !matches!(found, Found::Refused(_))
    };
    for place in options.places.iter().filter(belongs) {
        for (id, index) in identity::read_peers(&*place.disk, &place.dir) {
            let known = peers.entry(id).or_insert(index);
            *known = index.max(*known);
        }
    }
    let supervises = options.supervises;
    let bounds = Bounds { requests: options.queue_batches, bytes: options.queue_bytes };
    let placement = Placement {
        places: options.places.clone(),
        away: BTreeSet::new(),
        wanted: options.wanted,
        granted: BTreeSet::new(),
        sites: None,
        ordered: BTreeSet::new(),
    };
    let rounds = Arc::new(rounds::Rounds::new(runtime.clock.clone()));
    let setup = Setup {
        cluster: options.cluster.clone(),
        history,
        runtime,
        options,
        transport: paths.transport,
        lines: paths.lines,
        fence: Arc::new(Fence::new(peers)),
        round_trips: Arc::default(),
    };
    Ok(Arc::new(Shared {
        setup: Arc::new(setup),
        local: paths.local,
        replicas: RwLock::default(),
        placement: Mutex::new(placement),
        spots: Mutex::default(),
        census: census::Census::default(),
        running_heard_at: Mutex::default(),
        voters: Mutex::default(),
        troubles: Mutex::default(),
        queue: Queue::new(bounds),
        leader: watch::Sender::new(None),
        room,
        doubtful: Mutex::new(HashSet::new()),
        commits: AtomicU64::new(0),
        closed: watch::Sender::new(false),
        importing: AtomicBool::new(false),
        supervises: AtomicBool::new(supervises),
        bell: Notify::new(),
        rounds,
        lapse: lease::Lapse::default(),
        comparing: tokio::sync::Mutex::default(),
    }))
}

/// Starts the tasks of an engine whose replicas are open.
fn start(shared: Arc<Shared>) -> Arc<Raft> {
    shared.look_for_leader();
    let (stopping, stopped) = watch::channel(false);
    let proposer = tokio::spawn(proposer::run(shared.clone()));
    let supervisor = tokio::spawn(Supervisor::new(shared.clone()).run());
    let stalls = tokio::spawn(stalls::run(shared.clone()));
    let lease = tokio::spawn(lease::watch(shared.clone()));
    let last = shared.clone();
    tokio::spawn(async move {
        // A panic in any of them was reported by the panic hook.
        let _ = proposer.await;
        last.closed.send_replace(true);
        let _ = supervisor.await;
        let _ = stalls.await;
        let _ = lease.await;
        last.stop_all().await;
        stopping.send_replace(true);
    });
    Arc::new(Raft { shared, stopped })
}

impl Drop for Raft {
    fn drop(&mut self) {
        self.shared.queue.shut(Shut::Closed);
        self.shared.closed.send_replace(true);
    }
}

#[async_trait::async_trait]
impl Kv for Raft {
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.shared.get(key).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        Ok(self.shared.multi_get(keys, ReadFloor::default()).await?.0)
    }

    async fn multi_get_from(
        &self,
        keys: &[Key],
        floor: ReadFloor,
    ) -> Result<(Vec<Option<Versioned>>, ReadFloor), KvError> {
        self.shared.multi_get(keys, floor).await
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        Ok(self.shared.scan(range, limit, direction, ReadFloor::default()).await?.0)
    }

    async fn scan_from(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
        floor: ReadFloor,
    ) -> Result<(Page, ReadFloor), KvError> {
        self.shared.scan(range, limit, direction, floor).await
    }

    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError> {
        self.snapshot_for(self.shared.setup.options.snapshot_life).await
    }

    async fn snapshot_from(&self, floor: ReadFloor) -> Result<Box<dyn Reader>, KvError> {
        self.shared.snapshot(self.shared.setup.options.snapshot_life, floor).await
    }

    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn Reader>, KvError> {
        self.shared.snapshot(life, ReadFloor::default()).await
    }

    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        Ok(Box::new(import::RaftImport::begin(self.shared.clone()).await?))
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        batch.check_limits()?;
        let shared = &self.shared;
        if let Err(error) = self.check_open() {
            return shared.known(id, error);
        }
        let jumps = batch.jump().is_some();
        let (mut request, answer) = Request::new(Demand::Commit { id, batch });
        request.deadline = shared.deadline();
        let outcome = match shared.queue.push(request) {
            Ok(()) => match answer.await {
                Ok(done) => done.and_then(Done::outcome),
                // Whoever was to answer has gone, and has said nothing about this batch.
                Err(_) => {
                    shared.doubt(id);
                    Ok(Outcome::Unknown)
                }
            },
            // What is pending is looked at first: it is settled only after its outcome is known.
            Err(_) if shared.queue.is_pending(id) => Ok(Outcome::Unknown),
            Err((_, error)) => shared.known(id, error),
        }?;
        if jumps && let Outcome::Committed(revision) = outcome {
            Box::pin(jump::purge_logs(shared, revision)).await;
        }
        Ok(outcome)
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError> {
        Ok(Box::new(watching::Following::new(self.shared.clone(), prefix, after)?))
    }

    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        self.ask(Demand::OpenSession { id, label: label.to_owned(), now }).await?.unit()
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        self.ask(Demand::ReportOldestRead { id, oldest }).await?.unit()
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        self.ask(Demand::EndSession { id }).await?.revision()
    }

    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        self.shared.at_fresh(ReadFloor::default(), |_, machine| machine.sessions()).await
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        self.shared.at_fresh(ReadFloor::default(), |_, machine| machine.revision()).await
    }

    async fn status(&self) -> Result<KvStatus, KvError> {
        if self.shared.is_closed() {
            return Err(closed());
        }
        let status = status::status(&self.shared);
        // A replica that has no entries yet knows no members. Its empty list would pass for that of a single store.
        match self.shared.membership() {
            None => Err(self.shared.unavailable()),
            Some(_) if status.members.is_empty() => {
                Err(unavailable("no metadata replica of this process knows the members yet"))
            }
            Some(_) => Ok(status),
        }
    }

    async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        self.shared.queue.shut(Shut::Closed);
        let mut stopped = self.stopped.clone();
        // Also when the tasks have panicked: then the sender is gone.
        let waited = self.shared.within(deadline, async {
            let _ = runtime::until(&mut stopped, |stopped| *stopped).await;
        });
        waited
            .await
            .ok_or_else(|| unavailable("still writing what was queued when the deadline passed"))
    }
}
