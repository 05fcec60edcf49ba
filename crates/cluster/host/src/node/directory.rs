//! Where the nodes of the cluster are, and the connections to them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard};

use bytes::Bytes;
use kv::line::{Line, Peers};
use net::{
    Call, Fingerprint, KeyRule, Link, LinkError, Members, Membership, Message, NodeAddress,
    NodeStatus, Service, Tls,
};
use runtime::Clock;
use types::{NodeId, UnixMillis};

/// See the module.
pub(crate) struct Directory {
    clock: Arc<dyn Clock>,
    /// What this node shows to others; unset as long as it has no certificate.
    tls: OnceLock<Tls>,
    known: RwLock<Known>,
}

#[derive(Default)]
struct Known {
    /// As the records have them.
    recorded: BTreeMap<NodeId, NodeAddress>,
    /// As the nodes that are alive say of themselves. That counts more: one that moved is recorded only once it serves.
    told: BTreeMap<NodeId, NodeAddress>,
    /// Of those that are silent, though they were heard before.
    dead: BTreeSet<NodeId>,
    /// Nodes that were banned or removed; unset before the records were read.
    shut_out: Option<BTreeSet<NodeId>>,
    /// Those that were at the last start.
    formerly_shut_out: BTreeSet<NodeId>,
    /// The end of the newest certificate that each node has recorded.
    certificate_ends: BTreeMap<NodeId, UnixMillis>,
    /// The recorded key of each node.
    keys: BTreeMap<NodeId, Fingerprint>,
    /// Set from format 5 on.
    are_keys_binding: bool,
    /// Set while this machine can rely on its list of members.
    knows_all_members: bool,
    links: HashMap<(NodeId, Service), Arc<dyn Link>>,
    /// Rises with each change.
    version: u64,
}

impl Known {
    fn address(&self, node: NodeId) -> Option<&NodeAddress> {
        let address = self.told.get(&node).or_else(|| self.recorded.get(&node));
        address.filter(|_| !self.is_shut_out(node))
    }

    fn is_shut_out(&self, node: NodeId) -> bool {
        self.shut_out.as_ref().unwrap_or(&self.formerly_shut_out).contains(&node)
    }

    fn addresses(&self) -> BTreeMap<NodeId, NodeAddress> {
        let mut all = self.recorded.clone();
        all.extend(self.told.iter().map(|(node, address)| (*node, address.clone())));
        all.retain(|node, _| !self.is_shut_out(*node));
        all
    }

    /// Only recorded nodes count: one that is merely heard of must show a valid certificate.
    fn members(&self) -> Members {
        let with_end = |node: &NodeId| (*node, self.certificate_ends.get(node).copied());
        let certificate_ends = self.recorded.keys().map(with_end).collect();
        let key_rule = match (self.are_keys_binding, self.knows_all_members) {
            (false, _) => KeyRule::Advisory,
            (true, false) => KeyRule::Binding,
            (true, true) => KeyRule::Exclusive,
        };
        let keys = self.keys.clone();
        Members { certificate_ends, keys, key_rule, are_current: self.shut_out.is_some() }
    }

    /// Changes something, and gives up the links to nodes that are elsewhere now.
    fn change(&mut self, change: impl FnOnce(&mut Self)) {
        let before = self.addresses();
        change(self);
        let after = self.addresses();
        self.links.retain(|(node, _), _| before.get(node) == after.get(node));
        self.version += 1;
    }
}

impl Directory {
    /// Knows nobody yet.
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, tls: OnceLock::new(), known: RwLock::default() }
    }

    /// From here on this is shown to others. Only the first one counts: a certificate is renewed in place.
    pub(crate) fn show(&self, tls: Tls) {
        let _ = self.tls.set(tls);
        self.publish_members(&self.known());
    }

    fn publish_members(&self, known: &Known) {
        if let Some(tls) = self.tls.get() {
            tls.set_members(known.members());
        }
    }

    /// Takes note of the newest certificates of the other nodes. A node whose entry changes is dialled and verified again.
    pub(super) fn set_certificate_ends(&self, ends: BTreeMap<NodeId, UnixMillis>) {
        let known = &mut *self.known.write().unwrap_or_else(PoisonError::into_inner);
        if known.certificate_ends != ends {
            known.links.retain(|(node, _), _| known.certificate_ends.get(node) == ends.get(node));
            known.certificate_ends = ends;
            known.version += 1;
            self.publish_members(known);
        }
    }

    /// Takes note of the recorded keys. A node whose key changes is dialled and verified again.
    pub(super) fn set_keys(&self, keys: BTreeMap<NodeId, Fingerprint>, are_binding: bool) {
        let known = &mut *self.known.write().unwrap_or_else(PoisonError::into_inner);
        if known.keys == keys && known.are_keys_binding == are_binding {
            return;
        }
        let is_stricter = are_binding && !known.are_keys_binding;
        known.links.retain(|(node, _), _| !is_stricter && known.keys.get(node) == keys.get(node));
        known.keys = keys;
        known.are_keys_binding = are_binding;
        known.version += 1;
        self.publish_members(known);
    }

    /// Admits a node that has just joined here, before the next look at the records.
    pub(super) fn add_key(&self, node: NodeId, key: Fingerprint) {
        let known = &mut *self.known.write().unwrap_or_else(PoisonError::into_inner);
        known.keys.insert(node, key);
        self.publish_members(known);
    }

    /// The key by which `node` is admitted.
    pub(super) fn key_of(&self, node: NodeId) -> Option<Fingerprint> {
        self.known().keys.get(&node).copied()
    }

    pub(super) fn are_keys_binding(&self) -> bool {
        self.known().are_keys_binding
    }

    /// While `knows_all` holds, the authority's signature admits no node that the records lack.
    pub(super) fn set_knows_all_members(&self, knows_all: bool) {
        let known = &mut *self.known.write().unwrap_or_else(PoisonError::into_inner);
        if std::mem::replace(&mut known.knows_all_members, knows_all) != knows_all {
            self.publish_members(known);
        }
    }

    /// Refuses these nodes, even if a peer tells of them, until the records were read.
    pub(super) fn set_formerly_shut_out(&self, nodes: BTreeSet<NodeId>) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        known.change(|known| known.formerly_shut_out = nodes);
    }

    /// Adds a node until the records are read, unless it was banned or removed. Returns whether it did. The operator's
    /// word also replaces a remembered key, so the authority's signature admits the node.
    pub(super) fn introduce(&self, node: NodeId, address: NodeAddress) -> bool {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        if known.is_shut_out(node) {
            return false;
        }
        known.change(|known| drop(known.recorded.insert(node, address)));
        known.keys.remove(&node);
        self.publish_members(&known);
        true
    }

    /// The nodes that the records have as banned or removed.
    pub(super) fn shut_out(&self) -> BTreeSet<NodeId> {
        self.known().shut_out.clone().unwrap_or_default()
    }

    pub(super) fn has_shut_out(&self) -> bool {
        let known = self.known();
        !known.shut_out.as_ref().unwrap_or(&known.formerly_shut_out).is_empty()
    }

    /// Stops refusing `nodes` until the records are read again, because a peer with newer records trusts them.
    pub(super) fn readmit(&self, nodes: &BTreeSet<NodeId>) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        for node in nodes {
            if known.is_shut_out(*node) {
                tracing::info!(%node, "a peer with newer metadata trusts a machine that was banned");
                known.change(|known| {
                    known.shut_out.as_mut().unwrap_or(&mut known.formerly_shut_out).remove(node);
                });
            }
        }
    }

    /// Makes new connections for all further calls; those under way go on.
    pub(super) fn reconnect(&self) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        known.change(|known| known.links.clear());
    }

    /// Whether any other node is heard now.
    pub(super) fn hears_anybody(&self) -> bool {
        !self.known().told.is_empty()
    }

    /// What is shown to others.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.tls.get()
    }

    /// These are the other nodes from now on, and these are none any more.
    pub(crate) fn replace(
        &self,
        addresses: BTreeMap<NodeId, NodeAddress>,
        shut_out: Option<BTreeSet<NodeId>>,
    ) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        if known.recorded != addresses || known.shut_out != shut_out {
            known.change(|known| (known.recorded, known.shut_out) = (addresses, shut_out));
            self.publish_members(&known);
        }
    }

    /// Takes note of what is heard of the others, `own` being this node: where they are, and who has died.
    pub(crate) fn hear(&self, own: NodeId, heard: &BTreeMap<NodeId, NodeStatus>) {
        let others = || heard.iter().filter(|(node, _)| **node != own);
        let url = |(node, status): (&NodeId, &NodeStatus)| {
            Some((*node, status.facts.get(URL)?.parse().ok()?))
        };
        let told = others().filter(|(_, status)| status.is_alive).filter_map(url).collect();
        // One that nobody has heard yet may be starting, or not know of gossip.
        let is_dead = |status: &NodeStatus| !status.is_alive && status.silent_for.is_some();
        let dead = others().filter(|(_, status)| is_dead(status)).map(|(node, _)| *node).collect();
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        if known.told != told || known.dead != dead {
            known.change(|known| (known.told, known.dead) = (told, dead));
        }
    }

    /// Whether a node was heard before and is silent now.
    pub(crate) fn is_dead(&self, node: NodeId) -> bool {
        self.known().dead.contains(&node)
    }

    /// The other nodes that are not heard now.
    pub(crate) fn silent(&self) -> Vec<NodeId> {
        let known = self.known();
        let all = known.addresses().into_keys();
        all.filter(|node| !known.told.contains_key(node)).collect()
    }

    /// Another one whenever something has changed.
    pub(crate) fn version(&self) -> u64 {
        self.known().version
    }

    /// The other nodes, and where they are.
    pub(crate) fn addresses(&self) -> BTreeMap<NodeId, NodeAddress> {
        self.known().addresses()
    }

    /// Whether a node with a valid certificate may call. One that has joined just now is not known yet; before the records
    /// were read, only those are let in that were nodes at the last start, or that one of those reaches now.
    pub(crate) fn admits(&self, node: NodeId) -> bool {
        let known = self.known();
        match &known.shut_out {
            Some(shut_out) => !shut_out.contains(&node),
            None => known.address(node).is_some(),
        }
    }

    /// The way to a service of a node; nothing is connected before the first call.
    ///
    /// # Errors
    /// Why there is none, for people.
    pub(crate) fn link(&self, node: NodeId, service: Service) -> Result<Arc<dyn Link>, String> {
        if let Some(link) = self.known().links.get(&(node, service)) {
            return Ok(link.clone());
        }
        let tls = self.tls.get().ok_or("this node has no certificate yet")?;
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        let address = known.address(node).cloned();
        let address = address.ok_or_else(|| format!("nobody knows where node {node} is"))?;
        let made = net::link(address, node, service, tls, self.clock.clone());
        let made = made.map_err(|error| error.to_string())?;
        Ok(known.links.entry((node, service)).or_insert(made).clone())
    }

    fn known(&self) -> RwLockReadGuard<'_, Known> {
        self.known.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The fact that says where a node is reached.
pub(crate) const URL: &str = "url";

impl Membership for Directory {
    fn nodes(&self) -> Vec<NodeId> {
        self.addresses().into_keys().collect()
    }

    /// Only an admitted peer can tell of a node. A node that joined while this one was off may lead the metadata, so it must
    /// be heard of before the records can be read.
    fn admits(&self, node: NodeId) -> bool {
        !self.known().is_shut_out(node)
    }

    fn link(&self, node: NodeId) -> Option<Arc<dyn Link>> {
        Self::link(self, node, Service::Gossip).ok()
    }
}

/// Lays lines to one service of other nodes.
pub(crate) struct Lines {
    directory: Arc<Directory>,
    service: Service,
}

impl Lines {
    /// To this service.
    pub(crate) fn new(directory: Arc<Directory>, service: Service) -> Arc<Self> {
        Arc::new(Self { directory, service })
    }
}

#[async_trait::async_trait]
impl Peers for Lines {
    async fn open(&self, node: NodeId) -> Result<Box<dyn Line>, String> {
        let address = self.directory.known().address(node).cloned();
        let key = self.directory.key_of(node);
        let link = self.directory.link(node, self.service)?;
        let call = match link.open().await {
            // A connection that broke is noticed by the call that comes next.
            Err(LinkError::Unreached(_)) => link.open().await,
            opened => opened,
        };
        let call = call.map_err(|error| error.to_string())?;
        let directory = self.directory.clone();
        // A banned node has no address.
        let is_current = move || {
            let known = directory.known();
            let has_same_key = key.is_none_or(|key| known.keys.get(&node) == Some(&key));
            known.address(node) == address.as_ref() && has_same_key
        };
        Ok(Box::new(CheckedLine::new(call, is_current)))
    }
}

/// Either end of a line.
pub(crate) struct OverCall(pub Box<dyn Call>);

#[async_trait::async_trait]
impl Line for OverCall {
    async fn send(&mut self, message: Bytes) -> Result<(), String> {
        let message = Message { pieces: vec![message] };
        self.0.send(message).await.map_err(|error| error.to_string())
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, String> {
        self.0.receive().await.map_err(|error| error.to_string())
    }
}

/// A line that checks its peer with each message, because it may stay open longer than the peer is a member.
pub(crate) struct CheckedLine<F> {
    line: OverCall,
    is_peer_valid: F,
}

impl<F: Fn() -> bool> CheckedLine<F> {
    pub(crate) fn new(call: Box<dyn Call>, is_peer_valid: F) -> Self {
        Self { line: OverCall(call), is_peer_valid }
    }

    fn check(&self) -> Result<(), String> {
        match (self.is_peer_valid)() {
            true => Ok(()),
            false => {
                Err("the other machine has left the cluster, has moved or has a new key".to_owned())
            }
        }
    }
}

#[async_trait::async_trait]
impl<F: Fn() -> bool + Send> Line for CheckedLine<F> {
    async fn send(&mut self, message: Bytes) -> Result<(), String> {
        self.check()?;
        self.line.send(message).await
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, String> {
        self.check()?;
        let message = self.line.receive().await?;
        // The wait may have been long.
        self.check()?;
        Ok(message)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use runtime::SimClock;

    use super::*;

    #[test]
    fn an_introduction_admits_a_node_but_lifts_no_ban() {
        let directory = Directory::new(Arc::new(SimClock::default()));
        let [new, banned, unknown] = [1, 2, 3].map(NodeId::new);
        let address: NodeAddress = "grpc://10.0.0.2:7400".parse().expect("is valid");
        directory.set_formerly_shut_out([banned].into());
        assert!(directory.introduce(new, address.clone()));
        assert!(!directory.introduce(banned, address.clone()));
        assert_eq!(directory.addresses(), BTreeMap::from([(new, address)]));
        assert_eq!([new, banned, unknown].map(|node| directory.admits(node)), [true, false, false]);

        directory.replace(BTreeMap::new(), Some([new].into()));
        assert!(!directory.admits(new), "the records decide");
    }

    #[test]
    fn a_node_that_joined_meanwhile_is_admitted_once_a_peer_hears_it() {
        let directory = Directory::new(Arc::new(SimClock::default()));
        let [own, new] = [1, 2].map(NodeId::new);
        assert!(!directory.admits(new));
        assert!(Membership::admits(&directory, new), "the gossip keeps what it hears of it");
        let facts = BTreeMap::from([(URL.to_owned(), "grpc://10.0.0.2:7400".to_owned())]);
        let status = NodeStatus {
            is_alive: true,
            silent_for: Some(Duration::ZERO),
            incarnation: 1,
            facts: net::Facts::new(facts).expect("are few"),
        };
        directory.hear(own, &BTreeMap::from([(new, status)]));
        assert!(directory.admits(new));
        directory.replace(BTreeMap::new(), Some([new].into()));
        assert!(!directory.admits(new) && !Membership::admits(&directory, new));
        assert!(directory.known().address(new).is_none(), "a banned node is not called");

        directory.set_formerly_shut_out([new].into());
        directory.replace(BTreeMap::new(), None);
        assert!(!directory.admits(new) && !Membership::admits(&directory, new));

        for shut_out in [None, Some([new].into())] {
            directory.replace(BTreeMap::new(), shut_out);
            assert!(directory.has_shut_out() && !directory.admits(new));
            directory.readmit(&[new].into());
            assert!(directory.admits(new), "its ban was lifted");
        }
    }
}
