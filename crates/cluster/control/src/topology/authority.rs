//! Operations on the certificate authority and on the keys of machines, and their part in health.

use std::sync::{Arc, Weak};
use std::time::Duration;

use host::node::Node;
use kv::KvError;
use membership::authority::AuthorityError;
use membership::nodes::{self, NodeError};
use net::Fingerprint;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{ErrorKind, NodeId};

use crate::handles::{Control, NoCluster};
use crate::health::{Findings, HealthCheck};
use crate::operation::{Operation, OperationError, Progress};
use crate::topology::nodes::NodeInfo;

/// How long an operation waits for the running machines, which follow the records every second.
const PATIENCE: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(250);
/// A listener closes the connections of a banned machine within this time.
const CLOSING_TIME: Duration = Duration::from_millis(2200);

const RETIRED_SECRET: &str = "a banned machine has this machine's --join-secret, which therefore admits no machine: give all \
    machines a new one";

/// Shows the cluster's certificate authority, and which machines have a certificate from it.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetAuthority;

/// Replaces the certificate authority while the cluster serves, which voids all join tokens.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RotateAuthority;

/// Knows a machine by another key from now on, such as that of the old image from which it was restored.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AcceptNodeKey {
    /// The node's id.
    #[schemars(with = "String")]
    pub id: NodeId,
    /// The key's SHA-256, as the machine's log shows it.
    #[schemars(with = "String")]
    pub key: Fingerprint,
}

/// The certificate authority.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AuthorityStatus {
    /// The SHA-256 of its certificate.
    #[schemars(with = "String")]
    pub fingerprint: Fingerprint,
    /// How often the authority was replaced.
    pub generation: u64,
    /// The running machines whose certificate is still from a former authority.
    #[schemars(with = "Vec<String>")]
    pub renewing: Vec<NodeId>,
    /// The members that did not answer. Each renews its certificate when it returns.
    #[schemars(with = "Vec<String>")]
    pub offline: Vec<NodeId>,
}

/// An operation on the authority failed.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityRequestError {
    /// The server has no peers.
    #[error(transparent)]
    NoCluster(#[from] NoCluster),
    /// The authority cannot be opened or replaced.
    #[error(transparent)]
    Authority(#[from] AuthorityError),
    /// The node is unknown.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl OperationError for AuthorityRequestError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NoCluster(_) => ErrorKind::Invalid,
            Self::Authority(error) => error.kind(),
            Self::Node(error) => error.kind(),
            Self::Store(error) => error.kind(),
        }
    }
}

impl Operation for GetAuthority {
    const NAME: &'static str = "authority";
    type Reply = AuthorityStatus;
    type Error = AuthorityRequestError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        status(control).await
    }
}

impl Operation for RotateAuthority {
    const NAME: &'static str = "rotate_authority";
    type Reply = AuthorityStatus;
    type Error = AuthorityRequestError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        control.membership()?.invitations.rotate_authority().await?;
        progress("the machines renew their certificates");
        let clock = &control.runtime.clock;
        let deadline = clock.monotonic() + PATIENCE;
        loop {
            let status = status(control).await?;
            if status.renewing.is_empty() || clock.monotonic() >= deadline {
                return Ok(status);
            }
            clock.sleep(POLL).await;
        }
    }
}

impl Operation for AcceptNodeKey {
    const NAME: &'static str = "accept_node_key";
    type Reply = NodeInfo;
    type Error = AuthorityRequestError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(nodes::accept_key(&control.membership()?.records, self.id, self.key).await?.into())
    }
}

/// Replaces the authority that the banned machine `id` has. That machine has the keyring too, so the new authority must
/// not reach its replica or its open connections.
pub(super) async fn rotate_after_ban(
    control: &Control,
    id: NodeId,
    progress: &Progress,
) -> Result<AuthorityStatus, AuthorityRequestError> {
    let node = &control.membership()?.node;
    let clock = &control.runtime.clock;
    progress("the other machines close their connections to it");
    let deadline = clock.monotonic() + PATIENCE;
    while node.is_still_admitted(id).await && clock.monotonic() < deadline {
        clock.sleep(POLL).await;
    }
    clock.sleep(CLOSING_TIME).await;
    RotateAuthority.run(control, progress).await
}

async fn status(control: &Control) -> Result<AuthorityStatus, AuthorityRequestError> {
    let member = control.membership()?;
    let (generation, fingerprint) = match membership::authority::rotated(&member.records).await? {
        Some(rotated) => (rotated.generation, rotated.fingerprint),
        None => (0, Fingerprint(member.invitations.tokens().await?.fingerprint())),
    };
    let statuses = control.node_statuses().await;
    let mut status =
        AuthorityStatus { fingerprint, generation, renewing: Vec::new(), offline: Vec::new() };
    for node in nodes::list(&member.records).await?.iter().filter(|node| node.state.is_trusted()) {
        match statuses.get(&node.id).map(|status| status.issuer) {
            None => status.offline.push(node.id),
            Some(Some(issuer)) if issuer != fingerprint => status.renewing.push(node.id),
            // Release 0.4 names no issuer, and runs only under the first authority.
            Some(_) => {}
        }
    }
    Ok(status)
}

/// Says in health which machines show a wrong key, and whether the join secret still works.
pub struct MemberKeysCheck(Weak<Node>);

impl MemberKeysCheck {
    /// `None` on a server without peers.
    pub fn new(control: &Control) -> Option<Self> {
        Some(Self(Arc::downgrade(&control.membership.as_ref()?.node)))
    }
}

#[async_trait::async_trait]
impl HealthCheck for MemberKeysCheck {
    async fn findings(&self) -> Option<Findings> {
        let node = self.0.upgrade()?;
        let mut found = Findings::default();
        let members = node.machines();
        // The message leaves the key out: the operator must take it from the machine itself, and not from the network.
        for id in node.wrong_keys().into_keys().filter(|id| members.contains_key(id)) {
            found.problems.push(format!(
                "the machine at the address of machine {id} shows another key than the recorded one, and is refused. \
                 If you have restored it from an old image, its log shows the `undercroft node accept-key` that admits it"
            ));
        }
        found.notes.extend(node.has_retired_secret().then(|| RETIRED_SECRET.to_owned()));
        Some(found)
    }
}
