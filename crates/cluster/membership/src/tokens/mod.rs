//! Join tokens, a record for each at `/tokens/ID`: by one of them one host becomes a node, with a certificate.
//!
//! A token is used up by the batch that registers the node, so two hosts never join by one. The reply to that may be lost;
//! so the host that used a token may ask again for a while, and is known by its certificate request.
//!
//! Of the secret only the SHA-256 is kept. Slow hashes are for what people think up: nobody finds 256 random bits by
//! trying, however fast he tries.

#[cfg(test)]
mod tests;
mod text;

use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use kv::{Batch, Guard, Key, KvError, Write, control};
use net::{Fingerprint, IdentityError, NodeAddress};
use serde::{Deserialize, Serialize};
use types::{ClusterId, ErrorKind, JoinTokenId, NodeId, Revision, UnixMillis};
use zeroize::Zeroizing;

pub use crate::nodes::CERTIFICATE_LIFE;
use crate::nodes::{self, Node, NodeError, NodeFacts, is_label};
use crate::records::Records;
pub use text::{InvalidToken, Token};

/// A token may be used for so long at most.
pub const VALIDITY_MAX: Duration = Duration::from_secs(30 * 86_400);
/// The host that used a token may ask for its certificate again for so long.
const REPEATED_FOR: Duration = Duration::from_secs(3600);
/// Tokens are listed for so long after they have expired.
const REMEMBERED_FOR: Duration = Duration::from_secs(86_400);
/// How many of them go at once, when a new one is made.
const FORGOTTEN_AT_ONCE: usize = 32;
/// Nodes that a token names.
const ADDRESSES_MAX: usize = 4;
/// Nodes that a new one is told of.
const PEERS_MAX: usize = 32;
/// Longest certificate request.
const CSR_MAX_BYTES: usize = 16 * 1024;

/// Who signs the certificates of nodes: the cluster's authority.
pub trait Signer: Send + Sync + 'static {
    /// SHA-256 of the authority's certificate.
    fn fingerprint(&self) -> [u8; 32];

    /// The fingerprint of the key that made the request `csr`.
    fn requested_key(&self, csr: &str) -> Result<Fingerprint, IdentityError>;

    /// A certificate for `node` and the key that made the request `csr` (PEM), valid for `life` from `now` on. Gives PEM,
    /// with the authority's own certificate behind it.
    fn sign(
        &self,
        csr: &str,
        node: NodeId,
        life: Duration,
        now: UnixMillis,
    ) -> Result<String, IdentityError>;
}

/// The join tokens of a cluster.
pub struct Tokens<S> {
    records: Records,
    cluster: ClusterId,
    authority: S,
}

/// A token as it is recorded.
#[derive(Clone, Serialize, Deserialize)]
struct Stored {
    v: u32,
    id: JoinTokenId,
    label: String,
    /// In hex.
    secret_sha256: String,
    created_at_ms: UnixMillis,
    expires_at_ms: UnixMillis,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    used: Option<Use>,
}

/// Who joined by a token.
#[derive(Clone, Serialize, Deserialize)]
struct Use {
    node: NodeId,
    at_ms: UnixMillis,
    /// Of the certificate request, in hex.
    csr_sha256: String,
}

/// What people may know of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenInfo {
    /// Its name.
    pub id: JoinTokenId,
    /// What it is for, in the words of who made it. May be empty.
    pub label: String,
    /// When it was made.
    pub created_at: UnixMillis,
    /// From then on nobody can join by it.
    pub expires_at: UnixMillis,
    /// Who joined by it.
    pub used_by: Option<NodeId>,
}

/// What a host asks for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The id that it was given by people; `None` for one that nobody has.
    pub node: Option<NodeId>,
    /// What it says of itself.
    pub facts: NodeFacts,
    /// Its certificate request, PEM. The key stays with the host.
    pub csr: String,
}

/// What a host needs to begin as a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Joined {
    /// How it is recorded. It is joining until it is enabled.
    pub node: Node,
    /// Its certificate and that of the authority, PEM.
    pub certificate: String,
    /// Permanent nodes that serve: all, or 32 of them.
    pub peers: Vec<Node>,
}

/// Why there is no token, or nobody joined by it.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// It would be valid for too long, or not at all.
    #[error("a join token is valid for a second to {} days", VALIDITY_MAX.as_secs() / 86_400)]
    Validity,
    /// What people call it is no label.
    #[error("a token's label has at most 63 letters, digits, dots, underscores and hyphens")]
    Label,
    /// It would lead nowhere.
    #[error("a join token names a node to ask, and none was given")]
    NoAddress,
    /// There is no such token, or its secret is another one: nobody is told which.
    #[error("this join token is not known: it was revoked, or is too old; make a new one")]
    Unknown,
    /// It was made for another cluster, or for an authority that was replaced.
    #[error(
        "this join token is for another cluster, or older than the last ban or `ca rotate`: make a new one"
    )]
    OtherCluster,
    /// It is too late.
    #[error("this join token has expired: make a new one")]
    Expired,
    /// Another host was first, or this one asks again too late.
    #[error("node {0} has joined by this token, which can be used only once: make a new one")]
    Used(NodeId),
    /// The node was banned or removed since it joined.
    #[error("node {0} has joined by this token and was shut out since")]
    ShutOut(NodeId),
    /// It is no request that anybody makes.
    #[error("a certificate request has at most {CSR_MAX_BYTES} bytes")]
    RequestTooLong,
    /// The request is not one that can be signed.
    #[error(transparent)]
    Certificate(#[from] IdentityError),
    /// The node cannot be registered.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The store did not answer.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl From<kv::Contended> for TokenError {
    fn from(_: kv::Contended) -> Self {
        NodeError::Contended.into()
    }
}

impl TokenError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Validity
            | Self::Label
            | Self::NoAddress
            | Self::RequestTooLong
            | Self::Certificate(_) => ErrorKind::Invalid,
            Self::Unknown
            | Self::OtherCluster
            | Self::Expired
            | Self::Used(_)
            | Self::ShutOut(_) => ErrorKind::Denied,
            Self::Node(error) => error.kind(),
            Self::Store(error) => error.kind(),
        }
    }
}

impl<S: Signer> Tokens<S> {
    /// Those of `cluster`, by which hosts get certificates of `authority`.
    pub fn new(records: Records, cluster: ClusterId, authority: S) -> Self {
        Self { records, cluster, authority }
    }

    /// SHA-256 of the certificate of the cluster's authority.
    pub fn fingerprint(&self) -> [u8; 32] {
        self.authority.fingerprint()
    }

    /// Makes a token that can be used once within `validity`. Of `addresses`, those of nodes that are alive, it names the
    /// first four. Its secret is shown now or never.
    ///
    /// # Errors
    /// [`TokenError::Validity`], [`TokenError::Label`], [`TokenError::NoAddress`], and those of the store.
    #[runtime::boxed]
    pub async fn create(
        &self,
        validity: Duration,
        label: &str,
        addresses: &[NodeAddress],
    ) -> Result<Token, TokenError> {
        if validity < Duration::from_secs(1) || validity > VALIDITY_MAX {
            return Err(TokenError::Validity);
        }
        if !label.is_empty() && !is_label(label) {
            return Err(TokenError::Label);
        }
        if addresses.is_empty() {
            return Err(TokenError::NoAddress);
        }
        let mut secret = Zeroizing::new([0; 32]);
        self.records.fill_random(&mut *secret);
        let id = JoinTokenId::new(self.records.random_u64());
        let now = self.records.now();
        let stored = Stored {
            v: control::FORMAT_VERSION,
            id,
            label: label.to_owned(),
            secret_sha256: sha256(&*secret),
            created_at_ms: now,
            expires_at_ms: after(now, validity),
            used: None,
        };
        let mut batch = Batch::default();
        control::put(&mut batch, key(id)?, None, &stored)?;
        self.forget(now, &mut batch).await?;
        if !self.records.commit(batch).await? {
            return Err(
                KvError::Unavailable("a token has this random id: try again".to_owned()).into()
            );
        }
        let addresses = addresses.iter().take(ADDRESSES_MAX).cloned().collect();
        let fingerprint = self.authority.fingerprint();
        Ok(Token { cluster: self.cluster, fingerprint, id, secret, addresses })
    }

    /// All tokens, those that were used or have expired lately among them.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn list(&self) -> Result<Vec<TokenInfo>, KvError> {
        let tokens = self.records.all::<Stored>(control::JOIN_TOKEN).await?;
        let info = |(token, _): (Stored, Revision)| TokenInfo {
            id: token.id,
            label: token.label,
            created_at: token.created_at_ms,
            expires_at: token.expires_at_ms,
            used_by: token.used.map(|used| used.node),
        };
        Ok(tokens.into_iter().map(info).collect())
    }

    /// Makes a token worthless. Whoever has joined by it stays a node.
    ///
    /// # Errors
    /// [`TokenError::Unknown`], and those of the store.
    #[runtime::boxed]
    pub async fn revoke(&self, id: JoinTokenId) -> Result<(), TokenError> {
        let mut batch = Batch::default();
        batch.guard(Guard::Exists(key(id)?)).write(Write::Delete(key(id)?));
        if self.records.commit(batch).await? { Ok(()) } else { Err(TokenError::Unknown) }
    }

    /// Makes the host that asks a node and uses the token up, or neither. A host that got no answer asks again with the
    /// same token and the same certificate request, and is the same node then.
    ///
    /// # Errors
    /// See [`TokenError`].
    #[runtime::boxed]
    pub async fn redeem(&self, token: &Token, request: &JoinRequest) -> Result<Joined, TokenError> {
        if (token.cluster, token.fingerprint) != (self.cluster, self.authority.fingerprint()) {
            return Err(TokenError::OtherCluster);
        }
        if request.csr.len() > CSR_MAX_BYTES {
            return Err(TokenError::RequestTooLong);
        }
        let key = key(token.id)?;
        kv::transact(self.records.runtime(), || async {
            let found = self.records.find::<Stored>(&key).await?;
            let found = found.filter(|(stored, _)| is_secret(stored, token));
            let (mut stored, revision) = found.ok_or(TokenError::Unknown)?;
            let now = self.records.now();
            if let Some(used) = stored.used {
                return self.answer_again(&used, request, now).await.map(Some);
            }
            if now >= stored.expires_at_ms {
                return Err(TokenError::Expired);
            }
            let id = request.node.unwrap_or_else(|| NodeId::new(self.records.random_u64()));
            let mut batch = Batch::default();
            let public_key = Some(self.authority.requested_key(&request.csr)?);
            let node =
                nodes::admit(&self.records, id, &request.facts, public_key, &mut batch).await?;
            // Before the commit, so that a request that cannot be signed uses nothing up.
            let life = node.facts.certificate_life();
            let certificate = self.authority.sign(&request.csr, id, life, now)?;
            let csr_sha256 = sha256(request.csr.as_bytes());
            stored.used = Some(Use { node: id, at_ms: now, csr_sha256 });
            control::put(&mut batch, key.clone(), Some(revision), &stored)?;
            if !self.records.commit(batch).await? {
                return Ok(None);
            }
            self.welcome(node, certificate).await.map(Some)
        })
        .await
    }

    /// For a token that was used: the same answer for the host that used it, if it is still wanted.
    async fn answer_again(
        &self,
        used: &Use,
        request: &JoinRequest,
        now: UnixMillis,
    ) -> Result<Joined, TokenError> {
        let is_same = used.csr_sha256 == sha256(request.csr.as_bytes())
            && request.node.is_none_or(|id| id == used.node);
        if !is_same || now >= after(used.at_ms, REPEATED_FOR) {
            return Err(TokenError::Used(used.node));
        }
        let node = nodes::get(&self.records, used.node).await?;
        if !node.state.is_trusted() {
            return Err(TokenError::ShutOut(node.id));
        }
        let life = node.facts.certificate_life();
        let certificate = self.authority.sign(&request.csr, node.id, life, now)?;
        self.welcome(node, certificate).await
    }

    async fn welcome(&self, node: Node, certificate: String) -> Result<Joined, TokenError> {
        let nodes = nodes::list(&self.records).await?;
        let peers = nodes.into_iter().filter(Node::is_active_machine);
        let peers = peers.filter(|peer| peer.id != node.id).take(PEERS_MAX).collect();
        Ok(Joined { node, certificate, peers })
    }

    /// Adds to `batch` what removes tokens that expired long ago.
    async fn forget(&self, now: UnixMillis, batch: &mut Batch) -> Result<(), KvError> {
        let tokens = self.records.all::<Stored>(control::JOIN_TOKEN).await?;
        let old =
            tokens.iter().filter(|(token, _)| now >= after(token.expires_at_ms, REMEMBERED_FOR));
        for (token, _) in old.take(FORGOTTEN_AT_ONCE) {
            batch.write(Write::Delete(key(token.id)?));
        }
        Ok(())
    }
}

/// Revokes every token that no machine has used, and returns their number. It needs no keyring.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn revoke_unused(records: &Records) -> Result<usize, KvError> {
    let mut tokens = records.all::<Stored>(control::JOIN_TOKEN).await?;
    tokens.retain(|(token, _)| token.used.is_none());
    for some in tokens.chunks(FORGOTTEN_AT_ONCE) {
        let mut batch = Batch::default();
        for (token, _) in some {
            batch.write(Write::Delete(key(token.id)?));
        }
        records.commit(batch).await?;
    }
    Ok(tokens.len())
}

/// In a time that does not depend on where the two differ.
fn is_secret(stored: &Stored, token: &Token) -> bool {
    let offered = sha256(&*token.secret);
    verify_slices_are_equal(stored.secret_sha256.as_bytes(), offered.as_bytes()).is_ok()
}

/// In hex.
fn sha256(bytes: &[u8]) -> String {
    types::hex::encode(digest(&SHA256, bytes).as_ref())
}

fn after(time: UnixMillis, duration: Duration) -> UnixMillis {
    UnixMillis(time.0.saturating_add(duration.as_millis() as u64))
}

fn key(id: JoinTokenId) -> Result<Key, KvError> {
    Ok(control::JOIN_TOKEN.key(&[&id])?)
}
