//! How a host becomes a node: it shows a join token, and hears who it is, where the others are, and which keys clients use. One
//! message of JSON each way, over a connection on which nothing else can be said. A host with the join secret gets its token here first
//! ([`crate::forming`]).

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kv_raft::HistoryId;
use membership::authority::{self, AuthorityError};
use membership::nodes::{self, NodeFacts, RememberedTrust, Role};
use membership::secret::{JoinSecret, PeerStanding, SecretReply, SecretRequest};
use membership::tokens::{JoinRequest, Signer, Token, Tokens};
use membership::{Records, version};
use net::{
    Authority, Call, Fingerprint, Identity, IdentityError, Join, Link, LinkError, Message,
    NodeAddress,
};
use runtime::disk::Disk;
use runtime::{Clock, RealClock};
use serde::{Deserialize, Serialize};
use tenancy::Keychain;
use tenancy::formats::is_format_4;
use types::{ClusterId, DriveId, NodeId, UnixMillis};

use super::departures;
use super::directory::Directory;
use super::files::{Facts, NodeFiles, Reach, everything};
use crate::home::{KEYS, MachineFiles};
use crate::keyring::MachineShares;
use crate::metadata::{Engine, Marker, Whereabouts};
use crate::records::read_layout;

/// Validity and label of the tokens that the join secret buys.
const SECRET_TOKEN_VALIDITY: Duration = Duration::from_secs(300);
const SECRET_TOKEN_LABEL: &str = "join-secret";

/// What a host asks.
#[derive(Serialize, Deserialize)]
struct Knock {
    token: String,
    name: String,
    url: String,
    zone: String,
    #[serde(default = "everything")]
    roles: BTreeSet<Role>,
    /// The id that people gave it.
    #[serde(default)]
    node: Option<NodeId>,
    /// The newest version of formats and messages that it understands.
    speaks: u32,
    csr: String,
    /// Drives of this cluster that it brings from a former machine.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    old_drives: Vec<DriveId>,
    /// Release 0.3 ignores it; the node then records it at its start.
    #[serde(default)]
    is_ephemeral: bool,
}

/// What it hears.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Heard {
    Welcome(Welcome),
    Refused(String),
}

/// What a host needs to be a node.
#[derive(Serialize, Deserialize)]
struct Welcome {
    node: NodeId,
    cluster: String,
    /// PEM, with the authority's behind it.
    certificate: String,
    /// Of the metadata's replicas; none where the metadata is in a store of somebody else's.
    history: Option<String>,
    /// URLs of other nodes.
    peers: BTreeMap<NodeId, String>,
    /// The file of access keys, if there is one.
    keys: Option<String>,
    /// The cluster uses none of the host's old drives. Releases before 0.4 do not look.
    #[serde(default)]
    are_old_drives_free: bool,
    /// In place of `keys` while the cluster keeps no secret in plain: the same file, sealed by the keyring.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sealed_keys: Option<String>,
    /// The keys of the members, from format 5 on.
    #[serde(default, skip_serializing_if = "RememberedTrust::is_empty")]
    trust: RememberedTrust,
}

/// The authority, as tokens use it.
pub struct Signing {
    authority: Authority,
    fingerprint: Fingerprint,
}

impl Signing {
    /// Signs with this authority.
    ///
    /// # Errors
    /// When its certificate is none.
    pub(super) fn new(authority: Authority) -> Result<Self, IdentityError> {
        let fingerprint = authority.fingerprint()?;
        Ok(Self { authority, fingerprint })
    }
}

impl Signer for Signing {
    fn fingerprint(&self) -> [u8; 32] {
        self.fingerprint.0
    }

    fn requested_key(&self, csr: &str) -> Result<Fingerprint, IdentityError> {
        Authority::requested_key(csr)
    }

    fn sign(
        &self,
        csr: &str,
        node: NodeId,
        life: Duration,
        now: UnixMillis,
    ) -> Result<String, IdentityError> {
        self.authority.sign(csr, node, life, now)
    }
}

/// The join tokens. They need the cluster's authority, which is sealed: a machine that is new, or was away, gets the keyring from the others only
/// after it has begun to take part.
pub struct Invitations {
    records: Records,
    keychain: Keychain,
    cluster: ClusterId,
}

impl Invitations {
    /// Those of this cluster.
    pub(super) fn new(records: Records, keychain: Keychain, cluster: ClusterId) -> Self {
        Self { records, keychain, cluster }
    }

    /// The tokens of the present authority, once that can be opened.
    ///
    /// # Errors
    /// [`AuthorityError`].
    #[runtime::boxed]
    pub async fn tokens(&self) -> Result<Tokens<Signing>, AuthorityError> {
        let authority = authority::ensure(&self.records, &self.keychain, self.cluster).await?;
        Ok(Tokens::new(self.records.clone(), self.cluster, Signing::new(authority)?))
    }

    /// Replaces the authority, which voids all tokens.
    ///
    /// # Errors
    /// [`AuthorityError`].
    #[runtime::boxed]
    pub async fn rotate_authority(&self) -> Result<authority::RotatedAuthority, AuthorityError> {
        authority::rotate(&self.records, &self.keychain, self.cluster).await
    }
}

/// Answers hosts that want to join.
pub(super) struct Door {
    pub(super) invitations: Arc<Invitations>,
    pub(super) cluster: String,
    pub(super) directory: Arc<Directory>,
    /// Of the replicas that this process began with.
    pub(super) history: Option<HistoryId>,
    /// Tells whether the metadata has left those replicas since.
    pub(super) whereabouts: Whereabouts,
    /// This node, which is among those that a new one is told of.
    pub(super) own: (NodeId, NodeAddress),
    /// The file of access keys, if new nodes get it.
    pub(super) keys: Option<zeroize::Zeroizing<String>>,
    pub(super) secret: Option<JoinSecret>,
    pub(super) key_shares: Arc<MachineShares>,
}

impl Door {
    async fn token_for(
        &self,
        secret: &JoinSecret,
        tokens: &Tokens<Signing>,
    ) -> anyhow::Result<SecretReply> {
        let is_retired = async || {
            let nodes = nodes::list(&self.invitations.records).await?;
            anyhow::Ok(nodes::is_secret_retired(&nodes, &secret.tag()))
        };
        if !is_retired().await? {
            let own = std::slice::from_ref(&self.own.1);
            let token = tokens.create(SECRET_TOKEN_VALIDITY, SECRET_TOKEN_LABEL, own).await?;
            // Again: a ban revokes the tokens that it finds, and may have looked before this one was stored.
            if !is_retired().await? {
                return Ok(SecretReply::Token(token.to_text().to_string()));
            }
        }
        tracing::warn!("a host with a --join-secret that a ban has retired was refused");
        Ok(SecretReply::RetiredSecret)
    }

    async fn answer_secret(&self, request: SecretRequest) -> anyhow::Result<SecretReply> {
        let Some(secret) = &self.secret else { return Ok(SecretReply::NoSecret) };
        match request {
            SecretRequest::Hello { nonce, proof } if secret.verifies_hello(&nonce, &proof) => {
                let fingerprint = self.invitations.tokens().await?.fingerprint();
                return Ok(secret.standing(&nonce, PeerStanding::Member { fingerprint }));
            }
            SecretRequest::Hello { .. } => {}
            SecretRequest::Token { proof } => {
                let tokens = self.invitations.tokens().await?;
                if secret.verifies_token_request(&tokens.fingerprint(), &proof) {
                    return self.token_for(secret, &tokens).await;
                }
            }
        }
        tracing::warn!("a host with another --join-secret was refused");
        Ok(SecretReply::WrongSecret)
    }

    async fn answer(&self, message: &[u8]) -> Result<Welcome, String> {
        let knock: Knock = serde_json::from_slice(message).map_err(|_| {
            "the cluster does not understand this host: use the same release".to_owned()
        })?;
        let token: Token = knock.token.parse().map_err(|error| format!("{error}"))?;
        let url = knock.url.parse().map_err(|error| format!("{error}"))?;
        let facts = NodeFacts {
            name: knock.name,
            addresses: vec![url],
            zone: knock.zone,
            roles: knock.roles,
            speaks: knock.speaks,
            is_ephemeral: knock.is_ephemeral,
        };
        self.check_old_drives(&knock.old_drives).await?;
        let kv = self.invitations.records.kv();
        if knock.is_ephemeral && !is_format_4(kv).await.map_err(|error| error.to_string())? {
            departures::check_room(kv.sessions().await.map_err(|error| error.to_string())?.len())?;
        }
        let request = JoinRequest { node: knock.node, facts, csr: knock.csr };
        let tokens = self.invitations.tokens().await.map_err(|error| error.to_string())?;
        // Before the token is spent.
        let trust = self.members_trust().await.map_err(|error| error.to_string())?;
        let joined = tokens.redeem(&token, &request).await;
        let joined = joined.map_err(|error| error.to_string())?;
        joined
            .node
            .keys
            .key
            .into_iter()
            .for_each(|key| self.directory.add_key(joined.node.id, key));
        let url = |node: &membership::nodes::Node| {
            Some((node.id, node.facts.addresses.first()?.to_string()))
        };
        let mut peers: BTreeMap<NodeId, String> = joined.peers.iter().filter_map(url).collect();
        peers.insert(self.own.0, self.own.1.to_string());
        tracing::info!(node = %joined.node.id, "a node has joined");
        // Before the answer, so before its drives are in the layout. The token is spent, so a failure refuses nothing.
        let silent = self.directory.silent();
        let noted = nodes::note_arrival(&self.invitations.records, joined.node.id, &silent).await;
        if let Err(error) = noted {
            tracing::warn!(%error, "the default geometry may count both the new machine and one that is down");
        }
        for (former, url) in peers.iter().filter(|(_, url)| **url == knock.url) {
            tracing::warn!(
                "an empty machine has joined at {url}, the address of node {former}. Mount that node's drives. If they \
                 are lost, check docs/operate/replace.md, and remove it: undercroft node remove {former} --forced"
            );
        }
        let history = self.history.filter(|_| !self.whereabouts.now().is_outside);
        let sealed_keys = self.keys.as_ref().and_then(|keys| self.key_shares.seal_for_joiner(keys));
        Ok(Welcome {
            node: joined.node.id,
            cluster: self.cluster.clone(),
            certificate: joined.certificate,
            history: history.map(|history| history.to_string()),
            peers,
            keys: self.keys.as_deref().filter(|_| sealed_keys.is_none()).cloned(),
            are_old_drives_free: true,
            sealed_keys,
            trust,
        })
    }

    async fn members_trust(&self) -> Result<RememberedTrust, kv::KvError> {
        let records = &self.invitations.records;
        if version::used(records.kv()).await? < version::WITH_NODE_KEYS {
            return Ok(RememberedTrust::default());
        }
        Ok(RememberedTrust::of(&nodes::list(records).await?))
    }

    /// Refuses drives that are in use: the host would put the replica and the identity of a member aside.
    async fn check_old_drives(&self, drives: &[DriveId]) -> Result<(), String> {
        if drives.is_empty() {
            return Ok(());
        }
        let layout = read_layout(self.invitations.records.kv()).await;
        let layout = layout.map_err(|error| error.to_string())?;
        let is_used = |id: &&DriveId| layout.iter().any(|(it, _)| it.drive(**id).is_some());
        match drives.iter().find(is_used) {
            Some(id) => Err(format!(
                "drive {id} belongs to a machine of the cluster already. Nothing was changed. Start that machine with \
                 `undercroft serve`, or remove it first"
            )),
            None => Ok(()),
        }
    }
}

#[async_trait::async_trait]
impl Join for Door {
    async fn join(&self, mut call: Box<dyn Call>) {
        // Whoever says nothing, or goes before the answer, is no node.
        let Ok(Some(message)) = call.receive().await else { return };
        if let Ok(request) = serde_json::from_slice(&message) {
            let reply = self.answer_secret(request).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "a host with --join cannot be admitted yet");
                SecretReply::Unavailable
            });
            return reply_to(call, &reply).await;
        }
        let heard = match self.answer(&message).await {
            Ok(welcome) => Heard::Welcome(welcome),
            Err(why) => {
                tracing::warn!(why, "a host was refused that wanted to join");
                Heard::Refused(why)
            }
        };
        reply_to(call, &heard).await;
    }
}

/// Sends the only reply of a call, and waits until the host has read it.
pub(crate) async fn reply_to(mut call: Box<dyn Call>, reply: &(impl Serialize + Sync)) {
    let Ok(text) = serde_json::to_vec(reply) else { return };
    let _ = call.send(Message { pieces: vec![text.into()] }).await;
    call.finish();
    let _ = call.receive().await;
}

/// Sends one request and returns its reply.
pub(crate) async fn exchange(link: &dyn Link, request: Vec<u8>) -> Result<Bytes, LinkError> {
    let mut call = link.open().await?;
    call.send(Message { pieces: vec![request.into()] }).await?;
    call.receive().await?.ok_or_else(|| LinkError::Cut("it hung up".to_owned()))
}

/// The drives of a former machine that a joining one brings.
pub trait OldDrives: Send {
    /// Their ids.
    fn ids(&self) -> Vec<DriveId>;

    /// Makes them drives of `node`, which the cluster has just admitted.
    ///
    /// # Errors
    /// When a disk fails.
    fn give_to(self: Box<Self>, node: NodeId) -> anyhow::Result<()>;
}

/// Makes this machine, whose metadata directory is `meta`, a node of the cluster that the token is for. Gives its id. With a
/// `takeover`, the machine brings drives that a former machine of that cluster has used.
///
/// # Errors
/// When the cluster refuses or does not answer, or the disk fails.
#[runtime::boxed]
pub async fn become_node(
    disk: &Arc<dyn Disk>,
    meta: &Path,
    token: &Token,
    reach: &Reach,
    named: Option<NodeId>,
    takeover: Option<Box<dyn OldDrives>>,
) -> anyhow::Result<NodeId> {
    let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
    if takeover.is_none() {
        // Files that cannot be read must not cost the token.
        MachineFiles::in_directory(disk.clone(), meta)?;
    }
    let (key, csr) = Identity::request()?;
    let old_drives = takeover.as_ref().map(|it| it.ids()).unwrap_or_default();
    let welcome = knock(token, reach, named, old_drives, &csr, &clock).await?;
    let identity = key.complete(&welcome.certificate)?;
    // Before the new identity is written: a join that is cut short here can be repeated with another token.
    if let Some(takeover) = takeover {
        anyhow::ensure!(
            welcome.are_old_drives_free,
            "the machine that answered is older than 0.4, and admits no old drives. Nothing was changed here. Run \
             `undercroft node remove {} --forced` there, and upgrade it",
            welcome.node
        );
        takeover.give_to(welcome.node)?;
    }
    let files = MachineFiles::in_directory(disk.clone(), meta)?;
    if let Some(history) = welcome.history {
        let history = history.parse().map_err(anyhow::Error::msg)?;
        Marker::new(&welcome.cluster, Engine::Replicas(history)).write(&**disk, meta)?;
    }
    if let Some(keys) = welcome.keys
        && files.get(KEYS).is_none()
    {
        files.put(KEYS, &keys)?;
    }
    let mut facts = Facts::new(&welcome.cluster, welcome.node, reach);
    facts.peers = welcome.peers;
    facts.trust = welcome.trust;
    facts.sealed_keys = welcome.sealed_keys;
    NodeFiles(files).write(&facts, &identity)?;
    Ok(welcome.node)
}

/// Why a host did not become a node.
#[derive(Debug, thiserror::Error)]
enum NotJoined {
    #[error("the cluster refuses: {0}")]
    Refused(String),
    #[error("no node of the cluster answers: {0}")]
    Silent(String),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// Asks the nodes that the token names, one after another, to let this host in, under the id that people gave it, if they
/// did; `csr` is its certificate request.
async fn knock(
    token: &Token,
    reach: &Reach,
    node: Option<NodeId>,
    old_drives: Vec<DriveId>,
    csr: &str,
    clock: &Arc<dyn Clock>,
) -> Result<Welcome, NotJoined> {
    let knock = Knock {
        token: token.to_text().to_string(),
        name: super::label_of(&reach.url.host),
        url: reach.url.to_string(),
        zone: reach.zone.clone(),
        roles: reach.roles.clone(),
        node,
        speaks: membership::version::SPEAKS,
        csr: csr.to_owned(),
        old_drives,
        is_ephemeral: reach.is_ephemeral,
    };
    let text = serde_json::to_vec(&knock).map_err(|error| NotJoined::Refused(error.to_string()))?;
    let (mut silent, mut refused) = ("the token names none".to_owned(), None);
    for address in &token.addresses {
        let link = net::join_link(address.clone(), Fingerprint(token.fingerprint), clock.clone())?;
        match exchange(&*link, text.clone()).await {
            Ok(heard) => match serde_json::from_slice(&heard) {
                Ok(Heard::Welcome(welcome)) => return Ok(welcome),
                // That uses nothing up, and another one may be better off: this one may lack the keyring yet.
                Ok(Heard::Refused(why)) => refused = Some(why),
                Err(_) => return Err(NotJoined::Refused("it is of another release".to_owned())),
            },
            Err(error) => silent = format!("{address}: {error}"),
        }
    }
    Err(refused.map_or(NotJoined::Silent(silent), NotJoined::Refused))
}
