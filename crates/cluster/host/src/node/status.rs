//! What nodes tell each other of how they are: which of them looks after the cluster's data, and how far that is. Asked
//! when an operator asks. And the cluster's keyring, for those that have none, the leader's orders to move shards, and
//! the requests that an operator traces.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use futures::stream::BoxStream;
use kv::KvError;
use kv::lease::Holder;
use membership::Records;
use membership::nodes::{self, NodeState};
use net::{Answer, Call, Fingerprint, LinkError, Message, Service};
use objects::{Engine, MoveOrder, MoveReport, RecentShards};
use request_trace::{RequestTap, TooManyWatches, TracePage, TraceRead};
use runtime::{Clock, Workers};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tables::throughput::ThrottledTable;
use types::{DriveId, NodeId, UnixMillis};

use super::Node;
use super::connectivity::Connectivity;
use super::directory::Directory;
use super::members::AdmittedCaller;
use super::peer_knowledge::FollowedRecords;
use super::upkeep_lease::UpkeepLease;
use super::worker_status::WorkerStatus;
use crate::devices::{MachineDevices, OpenedDevices};
use crate::holders::CopyHolders;
use crate::keyring::{KeyReply, KeyRequest, KeyringFiles, OtherMachines, ShareHoldings};
use crate::metadata::SessionOwner;
use crate::metadata::cluster_move::{MoveFollower, MoveStep};

/// The timeout of a question to another node.
const PATIENCE: Duration = Duration::from_secs(2);
/// How long a status waits for a read of the metadata. The caller's own patience must also cover the round trip.
const READ_PATIENCE: Duration = Duration::from_millis(150);

/// What is asked. A node of an older release answers everything as if it were `{}`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Question {
    /// The text of the keyring's file is wanted, and not how the node is.
    keyring: bool,
    /// Shards are to move; the answer is a `MoveReport` or null. Sent only in format 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    moves: Option<Vec<MoveOrder>>,
    /// Only [`DutyAnswer`] is wanted.
    duty: bool,
    /// A step in a move of the metadata; the answer is a `Result`. Sent only in format 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata_move: Option<MoveStep>,
    /// A read of the traced requests; the answer is a [`TraceAnswer`].
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<TraceRead>,
    /// Whether the node admits this one; the answer is a `bool`. Sent only in format 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    admits: Option<NodeId>,
}

/// A release before 0.4 answers with its status, which lacks this field.
#[derive(Serialize, Deserialize)]
struct TraceAnswer {
    trace: Option<Result<TracePage, TooManyWatches>>,
}

/// The result of reading another node's traced requests.
pub enum PeerTrace {
    /// The answer of its tap.
    Answered(Result<TracePage, TooManyWatches>),
    /// Its release has no trace.
    TooOld,
    /// It did not answer in time.
    Unreachable,
}

/// The part of [`NodeStatus`] that rivals for the upkeep lease poll.
#[derive(Serialize, Deserialize)]
struct DutyAnswer {
    has_duty: bool,
}

/// The answer then; nothing where there is none either.
#[derive(Serialize, Deserialize)]
struct KeyringText {
    keyring: Option<String>,
}

/// The status that a node reports to its peers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeStatus {
    /// It holds the upkeep lease.
    pub has_duty: bool,
    /// The ranges whose blobs it repairs and collects; absent before 0.3.
    #[serde(default)]
    pub ranges: usize,
    /// Its background workers.
    pub workers: Vec<WorkerStatus>,
    /// Bytes that are left on drives that are being emptied, as far as it knows.
    #[serde(default)]
    pub draining: BTreeMap<DriveId, u64>,
    /// The blobs that its repair and rebalancing cannot help now.
    #[serde(default)]
    pub waits: objects::RepairWaits,
    /// The time that its clock shows; none from a node of the first release.
    #[serde(default)]
    now_ms: Option<UnixMillis>,
    /// Smallest margin of the repair tasks that it has filed or counted.
    #[serde(default)]
    smallest_margin: Option<u8>,
    /// Where it has put shards since its start; absent in releases without a census of shards.
    #[serde(default)]
    recent_shards: Option<RecentShards>,
    /// Blobs that its repair worker found unreadable; absent in the first release.
    #[serde(default)]
    unrecoverable: Option<u64>,
    /// The places that hold its keyring; absent in releases that seal no objects.
    #[serde(default)]
    keyring_holders: Option<CopyHolders>,
    /// The places that hold its identity and its other files; absent before 0.5.
    #[serde(default)]
    file_holders: Option<CopyHolders>,
    /// See [`runtime::Throttle::load_percent`]; absent before 0.4.
    #[serde(default)]
    pub(super) load_percent: u8,
    /// What it reaches; absent before 0.5.
    #[serde(default)]
    pub(super) connectivity: Option<Connectivity>,
    /// How far it has followed the replicated metadata; absent before 0.5.
    #[serde(default)]
    pub(super) followed: Option<FollowedRecords>,
    /// The devices under its drives; empty before 0.5.
    #[serde(default)]
    devices: MachineDevices,
    /// The limits of tables that have refused its clients lately; absent before 0.5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub throttled_tables: Vec<ThrottledTable>,
    /// The authority that has issued its certificate; absent before 0.5.
    #[serde(default)]
    pub issuer: Option<Fingerprint>,
    /// Its shares of the keyring; empty before 0.5.
    #[serde(default)]
    pub shares: ShareHoldings,
}

impl NodeStatus {
    /// Whether its counts of waiting and unreadable blobs are current. An older release keeps them after it has lost the lease.
    pub fn does_upkeep(&self) -> bool {
        self.has_duty || self.ranges > 0
    }

    /// Whether the node keeps its own files if only the drives of `staying` remain.
    pub fn keeps_files_with(&self, staying: &[DriveId]) -> bool {
        self.file_holders.iter().all(|holders| holders.has_copy_with(staying))
    }

    /// The same for its keyring. A node that lacks it lists no holder, although an offline drive may have the only copy.
    pub fn keeps_keyring_with(&self, staying: &[DriveId]) -> bool {
        // Shares count across machines, so the health report judges them.
        self.shares.is_sealed
            || self.keyring_holders.iter().all(|holders| holders.has_copy_with(staying))
    }
}

/// The damage that other nodes report.
#[derive(Default)]
pub struct PeerDamage {
    /// Smallest margin of any of their repair tasks.
    pub smallest_margin: Option<u8>,
    /// Where each node that answered has put shards; `None` from an older release.
    pub recent_shards: BTreeMap<NodeId, Option<RecentShards>>,
    /// The nodes that did not answer.
    pub silent: BTreeSet<NodeId>,
    /// The nodes that repair and move shards.
    pub on_duty: BTreeSet<NodeId>,
    /// Unreadable blobs in their shares.
    pub unrecoverable: u64,
    /// The places that hold the keyring, for each node that answered; `None` from an older release.
    pub keyring_holders: BTreeMap<NodeId, Option<CopyHolders>>,
    /// The shares of each node that answered.
    pub shares: BTreeMap<NodeId, ShareHoldings>,
    /// What each node that answered reaches; `None` from an older release.
    pub connectivity: BTreeMap<NodeId, Option<Connectivity>>,
    /// The devices of each node that answered.
    pub devices: BTreeMap<NodeId, MachineDevices>,
}

/// Collects the damage from the nodes that answer within `patience`.
#[runtime::boxed]
pub async fn damage_of_others(node: &Node, patience: Duration) -> PeerDamage {
    let answers = node.peer_statuses(patience).await;
    let on_duty = || answers.iter().filter(|(_, status)| status.does_upkeep());
    let known = node.directory.addresses().into_keys();
    PeerDamage {
        recent_shards: answers.iter().map(|(id, it)| (*id, it.recent_shards.clone())).collect(),
        silent: known.filter(|id| !answers.contains_key(id)).collect(),
        smallest_margin: answers.values().filter_map(|status| status.smallest_margin).min(),
        on_duty: on_duty().map(|(id, _)| *id).collect(),
        unrecoverable: on_duty().filter_map(|(_, status)| status.unrecoverable).sum(),
        connectivity: answers.iter().map(|(id, it)| (*id, it.connectivity.clone())).collect(),
        devices: answers.iter().map(|(id, it)| (*id, it.devices.clone())).collect(),
        shares: answers.iter().map(|(id, it)| (*id, it.shares.clone())).collect(),
        keyring_holders: answers.into_iter().map(|(id, it)| (id, it.keyring_holders)).collect(),
    }
}

/// Answers other nodes with the status of this one.
#[derive(Clone)]
pub struct StatusServer {
    /// Weak, because the node's listener holds this value.
    node: Weak<Node>,
    workers: Arc<Workers>,
    pub(super) duty: UpkeepLease,
    pub(super) engine: Engine,
    pub(super) keyring: Arc<KeyringFiles>,
    devices: OpenedDevices,
    pub(super) records: Records,
    /// This machine's part in moves of the metadata.
    pub mover: Arc<MoveFollower>,
    /// The clients' requests to this machine, for operators who trace them.
    pub requests: Arc<RequestTap>,
    tables: Option<tables::engine::Engine>,
}

impl StatusServer {
    /// Reports the `workers`, whether this node has the `duty`, and the `keyring`.
    pub fn new(
        node: Option<&Arc<Node>>,
        workers: Arc<Workers>,
        duty: UpkeepLease,
        engine: Engine,
        keyring: Arc<KeyringFiles>,
        records: Records,
        mover: MoveFollower,
    ) -> Self {
        let requests = Arc::new(RequestTap::new(duty.clock.clone()));
        let node = node.map(Arc::downgrade).unwrap_or_default();
        let mover = Arc::new(mover);
        let devices = OpenedDevices::default();
        Self {
            node,
            workers,
            duty,
            engine,
            keyring,
            devices,
            records,
            mover,
            requests,
            tables: None,
        }
    }

    /// Also reports the `devices` under this machine's drives.
    #[must_use]
    pub fn with_devices(self, devices: OpenedDevices) -> Self {
        Self { devices, ..self }
    }

    /// Also reports the throttling of `tables`, on a store that takes any.
    #[must_use]
    pub fn with_tables(self, tables: Option<tables::engine::Engine>) -> Self {
        Self { tables, ..self }
    }

    /// The current status of this node.
    pub fn status(&self) -> NodeStatus {
        let workers = WorkerStatus::of_all(&self.workers);
        let draining = self.engine.draining().into_iter();
        let figures = self.engine.metrics_snapshot();
        NodeStatus {
            has_duty: self.duty.is_ours(),
            ranges: self.engine.held_ranges(),
            workers,
            draining: draining.filter_map(|(drive, left)| Some((drive, left?))).collect(),
            waits: self.engine.repair_waits(),
            now_ms: Some(self.duty.clock.now()),
            smallest_margin: figures.smallest_margin.flatten(),
            recent_shards: Some(self.engine.recent_shards()),
            unrecoverable: Some(figures.unrecoverable),
            keyring_holders: Some(self.keyring.holders()),
            file_holders: Some(self.keyring.home_holders()),
            load_percent: self.engine.throttle().load_percent(),
            connectivity: self.node.upgrade().map(|node| node.connectivity()),
            followed: self.node.upgrade().and_then(|node| node.followed_records()),
            devices: self.devices.current(),
            throttled_tables: self.tables.iter().flat_map(|it| it.throttled_tables()).collect(),
            issuer: self.node.upgrade().and_then(|node| Some(node.identity()?.issuer())),
            shares: self.keyring.share_holdings(),
        }
    }

    /// Reads the metadata if `cluster-watch` has not: that worker may be paused, or rest after an outage.
    async fn renew_metadata_read(&self) {
        let Some(node) = self.node.upgrade().filter(|node| !node.reads_metadata()) else { return };
        let read = membership::sweeps::last(&self.records);
        if let Some(Ok(_)) = runtime::timeout(&*self.duty.clock, READ_PATIENCE, read).await {
            node.note_metadata_read();
        }
    }

    async fn trusts(&self, caller: Option<AdmittedCaller>) -> bool {
        let Some((node, caller)) = self.node.upgrade().zip(caller) else { return false };
        node.confirmed_member(&self.records, caller).await.is_some()
    }

    /// Declines until the worker `rebalance` has started here, and while an operator has paused it.
    async fn move_shards(&self, orders: &[MoveOrder]) -> Option<MoveReport> {
        if self.workers.states().get("rebalance").is_none_or(|worker| worker.paused) {
            return None;
        }
        let moved = self.engine.move_shards(orders).await;
        moved.inspect_err(|error| tracing::warn!(%error, "cannot move shards for the leader")).ok()
    }
}

#[async_trait::async_trait]
impl Answer for StatusServer {
    async fn answer(&self, peer: NodeId, mut call: Box<dyn Call>) {
        let caller = self.node.upgrade().map(|node| node.admitted(peer));
        let Ok(Some(question)) = call.receive().await else { return };
        let question: Question = serde_json::from_slice(&question).unwrap_or_default();
        let text = match question {
            Question { moves: Some(orders), .. } => {
                serde_json::to_vec(&self.move_shards(&orders).await)
            }
            Question { metadata_move: Some(step), .. } => match self.trusts(caller).await {
                true => serde_json::to_vec(&self.mover.step(step).await),
                false => return,
            },
            // The listener has refused banned nodes. `trusts` would need the metadata, whose outage a trace must show.
            Question { trace: Some(read), .. } => {
                serde_json::to_vec(&TraceAnswer { trace: Some(self.requests.read(read)) })
            }
            Question { keyring: true, .. } => {
                let is_known = self.trusts(caller).await;
                let keyring = self.keyring.keychain().keyring().filter(|_| is_known);
                let keyring = keyring.map(|keyring| keyring.to_text().to_string());
                serde_json::to_vec(&KeyringText { keyring })
            }
            Question { admits: Some(id), .. } => {
                serde_json::to_vec(&self.node.upgrade().is_some_and(|it| it.directory.admits(id)))
            }
            Question { duty: true, .. } => {
                serde_json::to_vec(&DutyAnswer { has_duty: self.duty.is_ours() })
            }
            Question { .. } => {
                self.renew_metadata_read().await;
                serde_json::to_vec(&self.status())
            }
        };
        let Ok(text) = text else { return };
        // Whoever asked may have gone.
        let _ = call.send(Message { pieces: vec![text.into()] }).await;
        call.finish();
        let _ = call.receive().await;
    }
}

impl Node {
    pub(super) async fn order_moves(
        &self,
        node: NodeId,
        orders: &[MoveOrder],
    ) -> Option<MoveReport> {
        let question = Question { moves: Some(orders.to_vec()), ..Question::default() };
        ask::<Option<MoveReport>>(&self.directory, node, &question).await.ok()?
    }

    /// Asks each of `nodes` for a step in a move of the metadata. Returns what went wrong, for each that did not do it.
    #[runtime::boxed]
    pub async fn order_step(
        &self,
        nodes: &[NodeId],
        step: MoveStep,
        patience: Duration,
    ) -> Vec<String> {
        let question = Question { metadata_move: Some(step), ..Question::default() };
        let failure = async |node: &NodeId| {
            let answer = ask::<Result<(), String>>(&self.directory, *node, &question);
            match runtime::timeout(&*self.runtime.clock, patience, answer).await {
                Some(Ok(done)) => Some(format!("machine {node}: {}", done.err()?)),
                _ => Some(format!("machine {node} does not answer")),
            }
        };
        join_all(nodes.iter().map(failure)).await.into_iter().flatten().collect()
    }

    /// Asks all other nodes for their status at once; leaves out those that do not answer within `patience`.
    #[runtime::boxed]
    pub async fn peer_statuses(&self, patience: Duration) -> BTreeMap<NodeId, NodeStatus> {
        ask_each(&self.directory, &*self.runtime.clock, &Question::default(), patience).await
    }

    /// Whether this machine, or one that answers, has not heard of the ban of `id` yet.
    #[runtime::boxed]
    pub async fn is_still_admitted(&self, id: NodeId) -> bool {
        let question = Question { admits: Some(id), ..Question::default() };
        let answers = ask_each(&self.directory, &*self.runtime.clock, &question, PATIENCE).await;
        // A machine that has banned itself cannot stop admitting itself.
        let is_admitted_here = Some(id) != self.id() && self.directory.admits(id);
        is_admitted_here || answers.into_iter().any(|(peer, admits)| admits && peer != id)
    }

    /// Reads the traced requests of `node`, and waits at most `patience` for them.
    #[runtime::boxed]
    pub async fn read_trace(&self, node: NodeId, read: TraceRead, patience: Duration) -> PeerTrace {
        // Waiting for a dead node would slow every poll, and make the others drop requests.
        if self.directory.is_dead(node) {
            return PeerTrace::Unreachable;
        }
        let question = Question { trace: Some(read), ..Question::default() };
        let answer = ask(&self.directory, node, &question);
        match runtime::timeout(&*self.runtime.clock, patience, answer).await {
            Some(Ok(TraceAnswer { trace: Some(page) })) => PeerTrace::Answered(page),
            Some(Ok(TraceAnswer { trace: None })) => PeerTrace::TooOld,
            Some(Err(_)) | None => PeerTrace::Unreachable,
        }
    }

    /// Whether `holder` of the upkeep lease confirms in time that it still uses it.
    pub(super) async fn confirms_duty(&self, holder: Holder) -> bool {
        let SessionOwner::Node(node) = SessionOwner::of_label(&holder.label) else { return false };
        let question = Question { duty: true, ..Question::default() };
        let answer = ask(&self.directory, node, &question);
        let answer = runtime::timeout(&*self.runtime.clock, PATIENCE, answer).await;
        matches!(answer, Some(Ok(DutyAnswer { has_duty: true })))
    }
}

/// The time that the clocks of the other permanent nodes show that answer. Ephemeral gateways have no vote: many of
/// them may share the clock of one host.
pub async fn times_of_others(node: &Node) -> Vec<UnixMillis> {
    let mut answers = node.peer_statuses(PATIENCE).await;
    let permanent = node.facts().as_ref().map(|facts| facts.peers.clone()).unwrap_or_default();
    answers.retain(|id, _| permanent.contains_key(id));
    answers.into_values().filter_map(|status| status.now_ms).collect()
}

/// The other nodes, as those who may have the keyring, and have to.
pub struct Others {
    /// This node.
    pub node: Arc<Node>,
    /// The cluster's control records.
    pub records: Records,
}

#[async_trait::async_trait]
impl OtherMachines for Others {
    async fn keyrings(&self) -> BTreeMap<NodeId, String> {
        let (directory, clock) = (&self.node.directory, &*self.node.runtime.clock);
        let question = Question { keyring: true, ..Question::default() };
        let answers: BTreeMap<NodeId, KeyringText> =
            ask_each(directory, clock, &question, PATIENCE).await;
        answers.into_iter().filter_map(|(node, answer)| Some((node, answer.keyring?))).collect()
    }

    fn keys(&self, request: KeyRequest) -> BoxStream<'_, KeyReply> {
        self.node.ask_for_keys(request)
    }

    async fn holdings(&self) -> BTreeMap<NodeId, ShareHoldings> {
        let statuses = self.node.peer_statuses(PATIENCE).await;
        statuses.into_iter().map(|(node, status)| (node, status.shares)).collect()
    }

    async fn serving(&self) -> Result<Vec<NodeId>, KvError> {
        let serves = |state| matches!(state, NodeState::Active | NodeState::Draining);
        let nodes = nodes::list(&self.records).await?.into_iter();
        let serving = nodes.filter(|node| serves(node.state) && Some(node.id) != self.node.id());
        Ok(serving.map(|node| node.id).collect())
    }
}

async fn ask_each<T: DeserializeOwned>(
    directory: &Directory,
    clock: &dyn Clock,
    question: &Question,
    patience: Duration,
) -> BTreeMap<NodeId, T> {
    let nodes = directory.addresses().into_keys();
    let answers = nodes.map(async |node| {
        tokio::select! {
            answer = ask(directory, node, question) => Some((node, answer.ok()?)),
            () = clock.sleep(patience) => None,
        }
    });
    join_all(answers).await.into_iter().flatten().collect()
}

async fn ask<T: DeserializeOwned>(
    directory: &Directory,
    node: NodeId,
    question: &Question,
) -> Result<T, LinkError> {
    ask_service(directory, node, Service::Cluster, question).await
}

pub(super) async fn ask_service<T: DeserializeOwned>(
    directory: &Directory,
    node: NodeId,
    service: Service,
    question: &(impl Serialize + Sync),
) -> Result<T, LinkError> {
    let link = directory.link(node, service).map_err(LinkError::Unreached)?;
    let mut call = match link.open().await {
        // A connection that broke is noticed by the call that comes next.
        Err(LinkError::Unreached(_)) => link.open().await,
        opened => opened,
    }?;
    let cut = |error: serde_json::Error| LinkError::Cut(error.to_string());
    let question = serde_json::to_vec(question).map_err(cut)?;
    call.send(Message { pieces: vec![question.into()] }).await?;
    let answer = call.receive().await?.ok_or_else(|| LinkError::Cut("it hung up".to_owned()))?;
    serde_json::from_slice(&answer).map_err(cut)
}
