//! This machine as one node of several: its identity, its connections to the other nodes, the services that it offers them, and the worker that
//! applies the cluster's changes. A machine that never had a `--node-url` has no [`Node`].

mod certificate;
mod connectivity;
mod departures;
mod directory;
mod files;
mod formation;
mod introduction;
mod joining;
mod key_notices;
mod key_service;
mod members;
mod old_copy;
mod peer_knowledge;
mod renewal;
mod restores;
mod serving;
mod session_reaper;
mod shares;
mod status;
mod sync;
mod upkeep_lease;
mod worker_status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;

use anyhow::{Context as _, bail};
use kv::Kv;
use kv::line::Peers;
use kv::remote::{Client, RemoteOptions};
use kv_raft::{HistoryId, Nearest, Raft};
use membership::nodes::{self, NodeError, NodeFacts, NodeKeys, NodeState, Role};
use membership::secret::JoinSecret;
use membership::tokens::CERTIFICATE_LIFE;
use membership::{Records, authority};
use net::{
    Answer, Facts as Told, Gossip, Identity, Listener, ServeLimits, Service, ShardServer,
    ShardTransport,
};
use runtime::Runtime;
use tenancy::Keychain;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use types::{ClusterId, NodeId};

pub(crate) use certificate::PeerAnswers;
use directory::{Directory, Lines, URL};
pub(crate) use files::Facts;
use joining::Door;
use key_notices::{KeyNotices, send_notices};
use serving::{ForRecords, ForReplicas, Services};

use crate::farewell::Farewell;
use crate::metadata::restore_note::ClusterRestore;

pub use crate::home::{CERTIFICATE, FACTS};
pub use certificate::{CERTIFICATE_ADVICE, certificate_fault, certificate_fault_at_rest};
pub use connectivity::Connectivity;
pub use departures::DepartedGateways;
pub use files::{NodeFiles, Reach, everything};
pub use formation::await_listed_machines;
pub use introduction::{IntroducedPeer, InvalidPeer};
pub use joining::{Invitations, OldDrives, become_node};
pub(crate) use joining::{exchange, reply_to};
pub use key_notices::KeyReplaced;
pub use session_reaper::DeadSessionReaper;
pub use shares::ShareKeeper;
pub use status::{
    NodeStatus, Others, PeerDamage, PeerTrace, StatusServer, damage_of_others, times_of_others,
};
pub use sync::{ClusterSync, Sweeps, SyncWorker};
pub use upkeep_lease::{UpkeepLease, shared};
pub use worker_status::{WorkerActivity, WorkerProgress, WorkerStatus};

/// How long a change of `node.json` waits for the disks, unless other work depends on its caller.
const WRITE_PATIENCE: Duration = Duration::from_secs(60);

/// A host, as nodes are named for people.
pub(crate) fn label_of(host: &str) -> String {
    let is_fine = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    host.chars().take(63).map(|c| if is_fine(c) { c } else { '-' }).collect()
}

/// What a node takes part with.
pub struct Part<'a> {
    /// Its id.
    pub id: NodeId,
    /// The cluster's.
    pub cluster: ClusterId,
    /// The cluster's control records.
    pub records: &'a Records,
    /// What opens the cluster's authority.
    pub keychain: Keychain,
    /// Its own drives.
    pub drives: Arc<dyn ShardTransport>,
    /// Of the metadata's replicas, if there are some.
    pub history: Option<HistoryId>,
    /// Whether new nodes get the file of access keys; not where the operator names one.
    pub shares_keys: bool,
    /// Machines that prove this secret get a join token.
    pub join_secret: Option<JoinSecret>,
    /// Tells others how this node is.
    pub teller: StatusServer,
    /// Memory for the shards that other machines read and write, in bytes.
    pub memory_bytes: usize,
}

/// What people said of a machine that a start cannot find out.
#[derive(Clone, Copy, Debug)]
pub struct Named {
    /// The id that it is to have, once it has none.
    pub id: Option<NodeId>,
    /// The newest version of formats and messages that it understands.
    pub speaks: u32,
}

/// See the module.
pub struct Node {
    home: NodeFiles,
    reach: Reach,
    named: Named,
    /// Unset as long as it has no certificate: before the first start of a cluster's first node.
    facts: Mutex<Option<Facts>>,
    /// What it shows; unset like `facts`.
    identity: parking_lot::Mutex<Option<Identity>>,
    /// What its settings say of its secrets; unset until it takes part.
    key_settings: OnceLock<NodeKeys>,
    has_retired_secret: AtomicBool,
    key_replaced: watch::Sender<Option<KeyReplaced>>,
    /// For its tasks and services, which must not keep it alive.
    this: Weak<Self>,
    directory: Arc<Directory>,
    services: Services,
    listener: tokio::sync::Mutex<Option<Listener>>,
    client: OnceLock<Arc<Client>>,
    /// Hears of the others; unset as long as it has no certificate.
    hearing: Mutex<Option<JoinHandle<()>>>,
    /// Weak, because the gossip must end with `hearing`.
    gossip: Mutex<Weak<Gossip>>,
    /// On the monotonic clock.
    metadata_read_at: Mutex<Option<Duration>>,
    is_stopping: AtomicBool,
    /// See [`Node::forming`].
    forming: Mutex<Option<String>>,
    /// Unset with an outside database.
    history: OnceLock<HistoryId>,
    replicas: OnceLock<Weak<Raft>>,
    followed_revision: AtomicU64,
    /// The restore whose fence this start has passed.
    followed_restore: OnceLock<ClusterRestore>,
    runtime: Runtime,
}

impl Node {
    /// Finds out whether this machine is a node, and listens if it was one before. `reach` is how others reach it, where that
    /// was said for this start.
    ///
    /// # Errors
    /// When what it keeps of that is not usable, or it cannot listen.
    #[runtime::boxed]
    pub async fn open(
        home: NodeFiles,
        reach: Option<Reach>,
        named: Named,
        runtime: Runtime,
    ) -> anyhow::Result<Option<Arc<Self>>> {
        let found = home.read()?;
        let reach = reach.or_else(|| found.as_ref().map(|(facts, _)| facts.reach()));
        let Some(reach) = reach else { return Ok(None) };
        let directory = Arc::new(Directory::new(runtime.clock.clone()));
        let node = Arc::new_cyclic(|this| Self {
            home,
            reach,
            named,
            facts: Mutex::new(None),
            identity: parking_lot::Mutex::default(),
            key_settings: OnceLock::new(),
            has_retired_secret: AtomicBool::new(false),
            key_replaced: watch::Sender::default(),
            this: this.clone(),
            directory,
            services: Services::default(),
            is_stopping: AtomicBool::new(false),
            forming: Mutex::default(),
            listener: tokio::sync::Mutex::new(None),
            client: OnceLock::new(),
            hearing: Mutex::new(None),
            gossip: Mutex::default(),
            metadata_read_at: Mutex::default(),
            history: OnceLock::new(),
            replicas: OnceLock::new(),
            followed_revision: AtomicU64::new(0),
            followed_restore: OnceLock::new(),
            runtime,
        });
        node.services.key_notices.set(Arc::new(KeyNotices(node.this.clone())));
        if let Some((facts, identity)) = found {
            node.admit_by(&facts.trust);
            node.directory.set_certificate_ends(facts.certificate_ends.clone());
            node.directory.set_formerly_shut_out(facts.shut_out.clone());
            node.directory.replace(facts.addresses(), None);
            if let Some(fault) = certificate_fault(identity.validity(), node.runtime.clock.now()) {
                tracing::warn!("{fault}; {CERTIFICATE_ADVICE}");
            }
            node.become_one(facts, &identity).await?;
        }
        Ok(Some(node))
    }

    /// Its id, once it has a certificate.
    pub fn id(&self) -> Option<NodeId> {
        self.facts().as_ref().map(|facts| facts.node)
    }

    /// The number of machines that it knows of, itself included.
    pub(crate) fn known_machines(&self) -> usize {
        let others = |facts: &Facts| facts.peers.keys().filter(|id| **id != facts.node).count();
        1 + self.facts().as_ref().map_or(0, others)
    }

    /// The id that it is to have, if people gave it one.
    pub fn named(&self) -> Option<NodeId> {
        self.named.id
    }

    /// What it is for.
    pub fn roles(&self) -> &BTreeSet<Role> {
        &self.reach.roles
    }

    /// What fails together with it; may be empty.
    pub fn zone(&self) -> &str {
        &self.reach.zone
    }

    /// The addresses at which other machines reach this one.
    pub fn reach(&self) -> &Reach {
        &self.reach
    }

    /// The cluster that it is a node of, once it is one.
    pub fn cluster(&self) -> Option<String> {
        self.facts().as_ref().map(|facts| facts.cluster.clone())
    }

    /// The way to the replicas of other nodes.
    pub(crate) fn peers(&self) -> Arc<dyn Peers> {
        Lines::new(self.directory.clone(), Service::Replicas)
    }

    /// From here on other replicas reach these. So do all machines, unless these may be an old copy: then
    /// [`Self::compare_with_peers`] must come first.
    pub fn host(&self, raft: &Arc<Raft>) {
        self.services.replicas.set(Arc::new(ForReplicas {
            raft: raft.clone(),
            directory: self.directory.clone(),
            closing: self.services.closing.subscribe(),
        }));
        self.history.get_or_init(|| raft.history());
        self.replicas.get_or_init(|| Arc::downgrade(raft));
        if !raft.may_be_old_copy() {
            self.serve_records(raft);
        }
    }

    fn serve_records(&self, raft: &Arc<Raft>) {
        self.services.records.set(Arc::new(ForRecords(raft.clone())));
    }

    /// The records: of the replicas here, or of other nodes.
    pub fn records(&self, raft: &Arc<Raft>) -> Arc<dyn Kv> {
        let others = self.directory.addresses().into_keys().collect();
        let lines = Lines::new(self.directory.clone(), Service::Records);
        let client = Client::new(lines, others, self.runtime.clone(), RemoteOptions::default());
        Nearest::new(raft.clone(), self.client.get_or_init(|| client).clone())
    }

    /// Takes part: has a certificate, listens, is recorded as it is now, and answers for its drives and to hosts that join.
    ///
    /// # Errors
    /// When that cannot be recorded, or it cannot listen.
    #[runtime::boxed]
    pub async fn begin<'a>(&'a self, part: Part<'a>) -> anyhow::Result<Arc<Invitations>> {
        let Part {
            id,
            cluster,
            records,
            keychain,
            drives,
            history,
            shares_keys,
            join_secret,
            teller,
            memory_bytes,
        } = part;
        let clock = self.runtime.clock.clone();
        if self.id().is_none() {
            let authority = authority::ensure(records, &keychain, cluster).await;
            let authority = authority.context("the cluster has no authority for certificates")?;
            let identity = authority.issue(id, CERTIFICATE_LIFE, clock.now())?;
            let facts = Facts::new(&cluster.to_string(), id, &self.reach);
            self.home.write(&facts, &identity)?;
            self.become_one(facts, &identity).await?;
        }
        let join_tag = join_secret.as_ref().map(JoinSecret::tag);
        let custody = teller.keyring.shares().custody();
        self.key_settings.get_or_init(|| NodeKeys {
            join_secret: join_tag,
            custody,
            ..NodeKeys::default()
        });
        let known = self.record(records, id).await.context("this node cannot be recorded")?;
        self.read_forming(records.kv()).await?;
        self.note_metadata_read();
        if !known.state.is_trusted() {
            bail!("this machine was shut out of the cluster: it is {}", known.state.name());
        }
        if known.state == NodeState::Joining {
            nodes::enable(records, id).await.context("this node cannot be recorded")?;
        }
        let invitations = Arc::new(Invitations::new(records.clone(), keychain, cluster));
        let limits = ServeLimits { bytes_under_way: memory_bytes, ..ServeLimits::default() };
        let shards = ShardServer::new(drives, clock, limits);
        self.services.shards.set(Arc::new(shards));
        let whereabouts = teller.mover.whereabouts.clone();
        let key_shares = teller.keyring.shares().clone();
        self.services.cluster.set(Arc::new(teller) as Arc<dyn Answer>);
        self.services.join.set(Arc::new(Door {
            invitations: invitations.clone(),
            cluster: cluster.to_string(),
            directory: self.directory.clone(),
            history,
            whereabouts,
            own: (id, self.reach.url.clone()),
            keys: self.home.0.get(crate::home::KEYS).filter(|_| shares_keys),
            secret: join_secret,
            key_shares,
        }));
        // Last, so that machines which join at once answer each other.
        if known.state == NodeState::Joining {
            self.await_admission().await;
        }
        Ok(invitations)
    }

    /// The key comes first: `upgrade finalize` may make keys binding as soon as every record names this release.
    async fn record(&self, records: &Records, id: NodeId) -> Result<nodes::Node, NodeError> {
        if let Err(error) = nodes::get(records, id).await {
            let NodeError::Unknown(_) = error else { return Err(error) };
            nodes::register(records, id, self.described()).await?;
        }
        self.remembered_trust().correct_records(records).await?;
        nodes::record_keys(records, id, self.own_keys()).await?;
        nodes::describe(records, id, self.described()).await
    }

    /// What it says of itself.
    fn described(&self) -> NodeFacts {
        NodeFacts {
            name: label_of(&self.reach.url.host),
            addresses: vec![self.reach.url.clone()],
            zone: self.reach.zone.clone(),
            roles: self.reach.roles.clone(),
            speaks: self.named.speaks,
            is_ephemeral: self.reach.is_ephemeral,
        }
    }

    /// Shows a certificate from now on, and listens.
    async fn become_one(&self, mut facts: Facts, identity: &Identity) -> anyhow::Result<()> {
        let clock = self.runtime.clock.clone();
        let tls = identity.tls(clock.clone()).context("the node's certificate is not usable")?;
        let (address, server) = (self.reach.listen(), self.services.server(&self.directory));
        let listener = Listener::bind(address, &tls, clock, Arc::new(server)).await;
        let listener = listener.with_context(|| {
            format!("{address} cannot be used for other nodes; correct --node-url, or add --node-listen with another address")
        })?;
        self.directory.show(tls);
        *self.identity.lock() = Some(identity.clone());
        tracing::info!(node = %facts.node, url = %self.reach.url, "reached by other nodes");
        *self.listener.lock().await = Some(listener);
        self.gossip(facts.node)?;
        facts.reached(&self.reach);
        facts.set_own_certificate(identity.validity());
        self.home.write_facts(&facts)?;
        *self.facts() = Some(facts);
        Ok(())
    }

    /// Tells others of this node and hears of them, from now on.
    fn gossip(&self, id: NodeId) -> anyhow::Result<()> {
        let facts = [
            (URL, self.reach.url.to_string()),
            ("zone", self.reach.zone.clone()),
            ("release", env!("CARGO_PKG_VERSION").to_owned()),
        ];
        let facts: BTreeMap<_, _> =
            facts.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        let (directory, runtime) = (self.directory.clone(), self.runtime.clone());
        // Clocks may be wrong; one that was set back makes others wait until they have taken the node for dead.
        let incarnation = runtime.clock.now().0;
        let gossip =
            Gossip::start(id, incarnation, Told::new(facts)?, self.directory.clone(), runtime);
        self.services.gossip.set(gossip.answer());
        let gossip = Arc::new(gossip);
        *self.gossip.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&gossip);
        let hear = async move {
            let mut changes = gossip.changes();
            loop {
                directory.hear(id, &gossip.view());
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        let notices = send_notices(self.this.clone());
        let hearing = tokio::spawn(async move {
            tokio::join!(hear, notices);
        });
        *self.hearing.lock().unwrap_or_else(PoisonError::into_inner) = Some(hearing);
        Ok(())
    }

    /// Stops listening, and finishes the calls of its peers within the time of `farewell`.
    #[runtime::boxed]
    pub async fn end<'a>(&'a self, farewell: &'a Farewell) {
        if let Some(hearing) = self.hearing.lock().unwrap_or_else(PoisonError::into_inner).take() {
            hearing.abort();
        }
        if let Some(listener) = self.listener.lock().await.take() {
            self.services.closing.send_replace(true);
            listener.close(farewell.time_left()).await;
        }
    }

    /// Changes `node.json`, and writes it if that changed anything.
    async fn change_facts(
        &self,
        patience: Duration,
        change: impl FnOnce(&mut Facts),
    ) -> anyhow::Result<()> {
        let Some(before) = self.facts().clone() else { return Ok(()) };
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return Ok(());
        }
        // Also if the write fails, because it is repeated. Only the worker `cluster-watch` writes.
        *self.facts() = Some(after.clone());
        self.home.update_facts(&after, patience).await
    }

    fn facts(&self) -> std::sync::MutexGuard<'_, Option<Facts>> {
        self.facts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
