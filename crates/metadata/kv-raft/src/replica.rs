//! One replica of this process: its directory, its log, its records, and the consensus library on top of them.
//!
//! A replica that fails stops alone. One that has lost its log, its vote or its records while its identity is there
//! is set aside, and never votes again.

mod answers;
mod files;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use kv::engine::{Headroom, headroom};
use kv_fjall::Reclaimer;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;
use runtime::disk::{Lock, Space};
use runtime::{Clock, Runtime, Thread, off_the_runtime};

use self::answers::CONTRADICTED;
use self::files::Files;
use super::census::Running;
use super::fence::Fence;
use super::followers::FollowerMachines;
use super::identity::{self, Found, Identity};
use super::ids::{HistoryId, ReplicaId};
use super::lease;
use super::log::{Log, LogError, LogOptions, LogStore, stamp};
use super::machine::{self, Cause, Failure, Machine, MachineHandle};
use super::network::Network;
use super::options::{Place, RaftOptions};
use super::reads::LATE;
use super::remote::KeptLines;
use super::round_trips::RoundTrips;
use super::transport::{Proposed, Transport};
use super::types::{Payload, TypeConfig, Vote};
use super::witnesses::ReadConfirmer;

/// The consensus library.
pub(super) type Library = openraft::Raft<TypeConfig, Machine>;

/// How long a replica that stops is waited for.
const STOP: Duration = Duration::from_secs(30);
/// How long a snapshot that was asked for has to begin before it is asked for again.
const SNAPSHOT_PAUSE: Duration = Duration::from_millis(250);

/// Bytes of log entries for which a snapshot is taken while there is too little room.
const SHORTEN_BYTES: u64 = 1 << 20;

/// What all replicas of a process have in common.
pub(super) struct Setup {
    pub(super) cluster: String,
    pub(super) history: HistoryId,
    pub(super) runtime: Runtime,
    pub(super) options: RaftOptions,
    pub(super) transport: Arc<dyn Transport>,
    /// `None` if all replicas are in this process.
    pub(super) lines: Option<Arc<KeptLines>>,
    pub(super) fence: Arc<Fence>,
    pub(super) round_trips: Arc<RoundTrips>,
}

/// Why a replica is not open.
#[derive(Debug)]
pub(super) enum NotOpened {
    /// It has lost what it promised, and must not vote again.
    Lost(String),
    /// It may be well, but cannot be opened now; nothing was changed.
    Refused(String),
    /// It stopped while it applied what its log has.
    Stopped { failure: Failure, applied: Option<u64> },
}

impl NotOpened {
    /// For people.
    pub(super) fn why(self) -> String {
        match self {
            Self::Lost(why) | Self::Refused(why) => why,
            Self::Stopped { failure, .. } => failure.why,
        }
    }
}

/// An open replica.
pub(super) struct Replica {
    pub(super) id: ReplicaId,
    pub(super) place: Place,
    pub(super) library: Library,
    pub(super) machine: MachineHandle,
    pub(super) log: Arc<Log>,
    fence: Arc<Fence>,
    transport: Arc<dyn Transport>,
    pub(super) reads: Arc<ReadConfirmer>,
    followers: Arc<FollowerMachines>,
    clock: Arc<dyn Clock>,
    /// What its directory took up when it was last measured.
    disk_bytes: Mutex<Option<u64>>,
    /// Held until it has stopped.
    lock: Mutex<Option<Arc<dyn Lock>>>,
    seen: Mutex<Seen>,
    /// Bytes that all replicas on its file system are to leave free there.
    needed: AtomicU64,
    reserve_bytes: u64,
    reclaimer: Reclaimer,
    stalled: AtomicBool,
    /// Whether the last leader that could be compared has another history.
    is_contradicted: AtomicBool,
    /// See [`Self::durably_committed`]. The library reports no progress of the log before its first append.
    committed_at_open: Option<(u64, u64)>,
}

/// What was seen of a replica's directory at the last look.
#[derive(Clone, Copy, Default)]
struct Seen {
    is_displaced: bool,
    /// Its file system's size, and what is left of it.
    space: Option<Space>,
    /// The number of that.
    file_system: Option<u64>,
    /// Bytes that this replica is to leave free.
    spare: u64,
}

impl Setup {
    /// What is at a place, and belongs there.
    pub(super) fn found_at(&self, place: &Place) -> Found {
        identity::read_at(place, &self.cluster, Some(self.history))
    }

    /// The timeout of an exchange with other replicas that takes up to two round trips.
    pub(super) fn patience(&self) -> Duration {
        self.options.election + 2 * self.round_trips.longest()
    }

    fn config(&self) -> Result<Arc<Config>, NotOpened> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let entries = self.options.snapshot_entries;
        let config = Config {
            cluster_name: self.cluster.clone(),
            // See `lease.rs`.
            enable_heartbeat: false,
            heartbeat_interval: millis(lease::heartbeat_timeout(&self.options)),
            election_timeout_min: millis(self.options.election),
            election_timeout_max: millis(lease::term(&self.options)),
            install_snapshot_timeout: 600_000,
            max_payload_entries: 64,
            replication_lag_threshold: 2 * entries,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(entries),
            max_in_snapshot_log_to_keep: machine::log_kept_entries(entries),
            purge_batch_size: 256,
            // Until `Replica::may_lead`. A sole voter would elect itself before a later switch could stop it.
            enable_elect: false,
            enable_pre_vote: Some(true),
            // The former leader would campaign at its start, whatever `enable_elect` says.
            enable_leader_restore: Some(false),
            backoff: Some("20ms 40ms ...500ms".to_owned()),
            ..Config::default()
        };
        let config = config.validate().map_err(|e| NotOpened::Refused(e.to_string()))?;
        Ok(Arc::new(config))
    }
}

/// Makes the identity, the log and the records of a fresh incarnation in an empty directory.
pub(super) fn make(setup: &Setup, place: &Place) -> Result<Identity, String> {
    let incarnation = setup.runtime.entropy.nonzero_u64();
    let id = ReplicaId { drive: place.drive, incarnation };
    let created_at = setup.runtime.clock.now();
    let (cluster, history) = (setup.cluster.clone(), setup.history);
    let identity = Identity { cluster, id, history, created_at };
    let failed = |what: &str, why: String| {
        format!("cannot make the {what} of a metadata replica in {}: {why}", place.dir.display())
    };
    let _lock = identity::lock(&*place.disk, &place.dir).map_err(|refusal| refusal.to_string())?;
    // The caller may have looked while the drive was away.
    if setup.found_at(place) != Found::Nothing {
        return Err(failed("directory", "one is there already, and was left as it is".to_owned()));
    }
    // The identity comes last: what is there without one is of an attempt that ended, and is made anew.
    clear_unfinished(place).map_err(|e| failed("directory", e.to_string()))?;
    let log = Log::create(
        place.disk.clone(),
        &setup.runtime,
        &place.dir.join("log"),
        stamp(&identity.cluster, identity.id),
        LogOptions::default(),
    )
    .map_err(|e| failed("log", e.to_string()))?;
    log.close_blocking();
    if let Some(volatile) = &setup.options.volatile {
        volatile.forget(&place.dir);
    }
    identity::write(&*place.disk, &place.dir, &identity)
        .map_err(|e| failed("identity", e.to_string()))?;
    Ok(identity)
}

/// Moves what is in a directory without an identity to the side.
fn clear_unfinished(place: &Place) -> io::Result<()> {
    let entries = place.disk.list(&place.dir)?;
    if entries.iter().any(|entry| entry.name != "lock") {
        identity::set_aside(
            &*place.disk,
            &place.dir,
            ReplicaId { drive: place.drive, incarnation: 0 },
        )?;
    }
    Ok(())
}

/// The last applied entry that a log has when it opens, and the term since which it has it at the latest.
fn committed_in(log: &Log, machine: &MachineHandle) -> Option<(u64, u64)> {
    let state = log.state();
    let last = state.last?;
    let voted = state.vote.map_or(0, |vote| vote.term);
    Some((machine.applied().index()?.min(last.index), voted.max(last.term)))
}

impl Replica {
    /// Begins to open what is at a place in a task of its own.
    pub(super) fn begin_open(
        setup: Arc<Setup>,
        place: Place,
        identity: Identity,
    ) -> BoxFuture<'static, Result<Arc<Self>, NotOpened>> {
        let opening = tokio::spawn(async move { Self::open(&setup, &place, &identity).await });
        Box::pin(async move {
            let panicked =
                |_| Err(NotOpened::Refused("the program failed at opening it".to_owned()));
            opening.await.unwrap_or_else(panicked)
        })
    }

    /// Opens what is at a place under its identity. It takes part in no election by itself before [`Self::may_lead`]:
    /// those that open first would elect one of them, and the others, which know more, depose it.
    pub(super) async fn open(
        setup: &Setup,
        place: &Place,
        identity: &Identity,
    ) -> Result<Arc<Self>, NotOpened> {
        let id = identity.id;
        let refused = NotOpened::Refused;
        let Files { lock, log, mut machine } =
            off_the_runtime(|| files::open(setup, place, identity))?;
        let log = Arc::new(log);
        let handle = machine.handle();
        let announced = Arc::<AtomicU64>::default();
        let followers = Arc::<FollowerMachines>::default();
        let network = Network {
            from: id,
            transport: setup.transport.clone(),
            fence: setup.fence.clone(),
            clock: setup.runtime.clock.clone(),
            round_trips: setup.round_trips.clone(),
            announced: announced.clone(),
            followers: followers.clone(),
        };
        let store = LogStore::new(log.clone());
        machine.read_payloads_from(store.clone());
        let library =
            Library::new(id, setup.config()?, network, store, machine).await.map_err(|error| {
                match handle.failure() {
                    Some(failure) => {
                        NotOpened::Stopped { failure, applied: handle.applied().index() }
                    }
                    None => refused(error.to_string()),
                }
            })?;
        tokio::spawn(snapshots_when_due(
            library.clone(),
            handle.clone(),
            setup.runtime.clock.clone(),
        ));
        tokio::spawn(lease::send_heartbeats(library.clone(), setup.options.heartbeat));
        let reads = ReadConfirmer::new(setup, id, library.clone(), handle.clone(), announced);
        let committed_at_open = committed_in(&log, &handle);
        // Without this figure, a replica that reopens on a full disk would count for the quorum until its first look.
        let space = off_the_runtime(|| place.disk.space(&place.dir).ok());
        let spare = handle.spare_bytes();
        Ok(Arc::new(Self {
            id,
            place: place.clone(),
            library,
            machine: handle,
            log,
            fence: setup.fence.clone(),
            transport: setup.transport.clone(),
            followers,
            reads,
            clock: setup.runtime.clock.clone(),
            disk_bytes: Mutex::new(None),
            lock: Mutex::new(Some(lock.into())),
            seen: Mutex::new(Seen { space, spare, ..Seen::default() }),
            needed: AtomicU64::new(spare),
            reserve_bytes: setup.options.reserve_bytes,
            reclaimer: Reclaimer::new(setup.runtime.clock.clone()),
            stalled: AtomicBool::new(false),
            is_contradicted: AtomicBool::new(false),
            committed_at_open,
        }))
    }

    /// Stops it: what was acknowledged is on the disk. Its directory can be opened again when this has returned.
    pub(super) async fn stop(&self) {
        let _ = self.library.shutdown().await;
        // The library's other tasks let go of the records a little later.
        let (clock, begun) = (&self.clock, self.clock.monotonic());
        let is_used = || self.machine.is_open() || self.reclaimer.is_running();
        while is_used() && clock.monotonic() < begun + STOP {
            clock.sleep(Duration::from_millis(1)).await;
        }
        self.log.close().await;
        let Some(lock) = self.lock.lock().take() else { return };
        // Somebody may still look at it.
        while Arc::strong_count(&lock) > 1 && clock.monotonic() < begun + STOP {
            clock.sleep(Duration::from_millis(1)).await;
        }
    }

    /// Looks at its directory: whether it is still there, and how much room is left. Blocks, for ever if the disk
    /// hangs; what was seen is remembered for those who must not wait.
    pub(super) fn look(&self) {
        let (held, path) = (self.lock.lock().clone(), identity::lock_path(&self.place.dir));
        let is_displaced = held.is_some_and(|held| held.is_at(&path).is_ok_and(|at| !at));
        let Place { disk, dir, .. } = &self.place;
        let space = disk.space(dir).inspect_err(|error| {
            tracing::debug!(%error, replica = %self.id, "cannot tell how much room is left");
        });
        let file_system = disk.device(dir).ok().flatten();
        let spare = self.machine.spare_bytes();
        *self.seen.lock() = Seen { is_displaced, space: space.ok(), file_system, spare };
    }

    /// Room on its file system at the last look, in bytes, if that could be told. It is comparable with the usual reserve,
    /// whatever is needed there: see [`headroom::as_usual`].
    pub(super) fn room(&self) -> Option<u64> {
        let available = self.seen.lock().space?.available;
        let needed = self.needed.load(Ordering::Relaxed);
        Some(headroom::as_usual(available, needed, self.reserve_bytes))
    }

    /// Its file system, if the disk tells them apart, and the bytes that it is to leave free there, as of the last look.
    pub(super) fn claim(&self) -> (Option<u64>, u64) {
        let seen = self.seen.lock();
        (seen.file_system, seen.spare)
    }

    /// Notes how many bytes all replicas on its file system are to leave free there.
    pub(super) fn set_needed(&self, needed: u64) {
        self.needed.store(needed, Ordering::Relaxed);
        self.machine.set_short(self.is_short());
    }

    /// Begins to reclaim room, if its file system is nearly full and its last reclaim is long enough ago; says whether it did.
    pub(super) fn reclaim(&self) -> bool {
        let (machine, headroom) = (self.machine.clone(), self.headroom());
        let reclaim = move || machine.reclaim(headroom);
        self.room_warning()
            .and_then(|_| self.reclaimer.begin(reclaim))
            .map(Thread::detach)
            .is_some()
    }

    /// Whether it is reclaiming room.
    pub(super) fn is_reclaiming(&self) -> bool {
        self.reclaimer.is_running()
    }

    /// While its file system is nearly full, has the log let go of all that a snapshot has. A few large entries are
    /// kept for followers that lag otherwise, and can be as many bytes as the records.
    pub(super) async fn shorten_log(&self) {
        if self.room_warning().is_none() {
            return;
        }
        let purged = self.library.metrics().borrow_watched().purged.as_ref().map(|id| id.index);
        let snapshot = self.durable_snapshot();
        // Both return at once, and fail only when it has stopped.
        // The purge comes first: a snapshot needs room for a table.
        if let Some(upto) = snapshot.filter(|_| snapshot > purged) {
            let _ = self.library.trigger().purge_log(upto).await;
        }
        if self.machine.backlog_bytes() >= SHORTEN_BYTES {
            let _ = self.library.trigger().snapshot().await;
        }
    }

    /// The entry up to which its log may be purged.
    pub(super) fn durable_snapshot(&self) -> Option<u64> {
        let snapshot = self.library.metrics().borrow_watched().snapshot.as_ref().map(|id| id.index);
        // The library's first snapshot includes the entries that the start has replayed, which are not persisted.
        snapshot.min(self.machine.status().persisted)
    }

    /// Whether its file system has less room than is to stay free.
    pub(super) fn is_short(&self) -> bool {
        self.headroom() < Headroom::Enough
    }

    fn headroom(&self) -> Headroom {
        self.room().map_or(Headroom::Enough, |room| Headroom::of(room, self.reserve_bytes))
    }

    /// What operators are to know of it: why it has stopped or refuses its leader, or that its file system is nearly full.
    pub(super) fn trouble(&self) -> Option<String> {
        let contradiction =
            || self.is_contradicted.load(Ordering::Relaxed).then(|| CONTRADICTED.to_owned());
        let failure = self.failure().map(|failure| failure.why);
        failure.or_else(contradiction).or_else(|| self.room_warning())
    }

    /// The warning while its file system is full or nearly so. Reclaims continue for as long, so that deletes end it.
    fn room_warning(&self) -> Option<String> {
        let total = self.seen.lock().space?.total;
        headroom::warning(self.room()?, total, self.reserve_bytes)
    }

    /// Notes whether it waits for a disk that does not answer.
    pub(super) fn set_stalled(&self, stalled: bool) {
        self.stalled.store(stalled, Ordering::Relaxed);
    }

    /// Whether it waits for a disk that does not answer.
    pub(super) fn is_stalled(&self) -> bool {
        self.stalled.load(Ordering::Relaxed)
    }

    /// Whether reads should prefer another replica, because this one waits for its disk.
    pub(super) fn is_late(&self) -> bool {
        self.is_stalled() || self.machine.is_read_late(LATE) || self.machine.is_apply_late(LATE)
    }

    /// Why it has stopped by itself, or must be stopped, if so. One whose directory was removed could go on for long on
    /// files that have no names any more: what it promises would be gone with the process.
    pub(super) fn failure(&self) -> Option<Failure> {
        if self.seen.lock().is_displaced {
            let why = "its directory was removed, exchanged or unmounted".to_owned();
            return Some(Failure { why, cause: Cause::Away });
        }
        if let Some(failure) = self.machine.failure() {
            return Some(failure);
        }
        let metrics = self.library.metrics();
        let fatal = metrics.borrow_watched().running_state.clone().err()?;
        let cause = match self.log.failure() {
            Some(LogError::Full(_)) => Cause::Full,
            _ => Cause::Other,
        };
        Some(Failure { why: fatal.to_string(), cause })
    }

    /// What other processes are told of it.
    pub(super) fn running(&self) -> Running {
        Running {
            id: self.id,
            applied: self.applied(),
            is_well: self.failure().is_none() && !self.is_stalled(),
            room: self.room(),
            disk_bytes: self.disk_bytes(),
        }
    }

    /// What its directory takes up, as of the last [`Self::measure`]; `None` before the first.
    pub(super) fn disk_bytes(&self) -> Option<u64> {
        *self.disk_bytes.lock()
    }

    /// Measures what its directory takes up, its log included. Blocks, off the runtime's threads.
    pub(super) fn measure(&self) {
        match off_the_runtime(|| self.place.disk.used(&self.place.dir)) {
            Ok(bytes) => *self.disk_bytes.lock() = Some(bytes),
            Err(error) => {
                tracing::debug!(%error, replica = %self.id, "cannot tell what it takes up");
            }
        }
    }

    /// Sets whether it asks for votes when it misses a leader. Others may ask it to lead all the same.
    pub(super) fn may_lead(&self, may: bool) {
        self.library.runtime_config().elect(may);
    }

    /// The vote that the library holds now; `None` if it has stopped.
    pub(super) async fn present_vote(&self) -> Option<Vote> {
        self.library.with_raft_state(|state| *state.vote_ref()).await.ok()
    }

    /// Puts a proposal into the log if it leads.
    pub(super) async fn propose(&self, payload: Payload) -> Proposed {
        let pause = self.machine.brake();
        if !pause.is_zero() {
            self.clock.sleep(pause).await;
        }
        match self.library.client_write(payload).await {
            Ok(response) => Proposed::Done(response.data.0),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Proposed::NotHere,
            Err(other) => Proposed::Doubtful(other.to_string()),
        }
    }

    /// Waits until it has applied the entry `index`; false when it never will.
    pub(super) async fn has_applied(&self, index: u64) -> bool {
        self.machine.applied_at_least(index).await.is_ok()
    }

    /// The last entry that it has applied and that its own log has durably, by index, and the term in which it was
    /// written there: a leader applies what a majority of the others has before its own disk does.
    pub(super) fn durably_committed(&self) -> Option<(u64, u64)> {
        let since_open = || {
            let durable = self.library.watch_log_progress().get()?;
            let index = self.applied()?.min(durable.last_log_id?.index);
            Some((index, durable.vote.leader_id.term))
        };
        since_open().or(self.committed_at_open)
    }

    /// Whether a majority has synced entries that its own log has not.
    pub(super) fn is_overtaken(&self) -> bool {
        let progress = self.library.watch_log_progress().get();
        let durable = progress.and_then(|durable| durable.last_log_id).map(|last| last.index);
        if self.applied() > durable {
            return true;
        }
        let metrics = self.library.metrics();
        let metrics = metrics.borrow_watched();
        let Some(replication) = &metrics.replication else { return false };
        let matched = |id: &ReplicaId| replication.get(id)?.as_ref().map(|last| last.index);
        let is_ahead = |id: &&ReplicaId| **id != self.id && matched(id) > durable;
        let configs = metrics.membership_config.membership().get_joint_config();
        configs.iter().all(|voters| 2 * voters.iter().filter(is_ahead).count() > voters.len())
    }

    /// Voters that could lead in its place while it leads, those with most of its entries first.
    pub(super) fn successors(&self) -> Vec<ReplicaId> {
        let metrics = self.library.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref();
        let mut others: Vec<_> = metrics
            .membership_config
            .voter_ids()
            .filter(|id| *id != self.id)
            .filter_map(|id| Some((matched?.get(&id)?.as_ref()?.index, id)))
            .collect();
        others.sort_unstable_by(|a, b| b.cmp(a));
        others.into_iter().map(|(_, id)| id).collect()
    }

    /// The last entry that it has applied, by index.
    pub(super) fn applied(&self) -> Option<u64> {
        self.machine.applied().index()
    }
}

/// Takes snapshots by the bytes of the log that they let go; openraft counts entries only, which differ in size a
/// thousandfold.
async fn snapshots_when_due(library: Library, machine: MachineHandle, clock: Arc<dyn Clock>) {
    while machine.snapshot_due().await {
        if library.trigger().snapshot().await.is_err() {
            return;
        }
        clock.sleep(SNAPSHOT_PAUSE).await;
    }
}
