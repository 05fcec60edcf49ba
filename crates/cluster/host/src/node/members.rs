//! Applies the records of nodes to this machine: whom it calls, whom it admits, and by which keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kv::KvError;
use membership::nodes::{self, Node as Recorded, NodeKeys, RememberedTrust};
use membership::{Records, version};
use net::{Fingerprint, Identity, NodeAddress};
use types::{NodeId, UnixMillis};

use super::Node;

/// The others read the records every second.
const ADMISSION_TIME: Duration = Duration::from_millis(2500);
const ADMISSION_POLL: Duration = Duration::from_millis(100);

/// The members that the records name, corrected by what this machine remembers.
pub(crate) struct FollowedMembers {
    pub(super) nodes: Vec<Recorded>,
    pub(super) shut_out: BTreeSet<NodeId>,
    pub(super) certificate_ends: BTreeMap<NodeId, UnixMillis>,
    /// What a later start must know.
    pub(super) trust: RememberedTrust,
}

/// A caller, with the key by which the listener has admitted its call.
#[derive(Clone, Copy)]
pub(super) struct AdmittedCaller {
    id: NodeId,
    /// `None` while keys do not bind.
    key: Option<Fingerprint>,
}

impl Node {
    /// The identity that it shows, once it has one.
    pub fn identity(&self) -> Option<Identity> {
        self.identity.lock().clone()
    }

    /// Shows `identity` in place of the former one.
    pub(super) fn show(&self, identity: &Identity) -> anyhow::Result<()> {
        if let Some(tls) = self.directory.tls() {
            tls.renew(identity)?;
        }
        *self.identity.lock() = Some(identity.clone());
        // Peers refuse the former connections once they read the new record.
        self.directory.reconnect();
        Ok(())
    }

    /// What its record must say of its secrets.
    pub(super) fn own_keys(&self) -> NodeKeys {
        let key = self.identity.lock().as_ref().map(Identity::key);
        let disks = self.facts().as_ref().map(|facts| facts.key_disks.clone()).unwrap_or_default();
        // Release 0.4 would drop them from the record again and again.
        let disks = disks.into_iter().filter(|_| self.directory.are_keys_binding());
        let drives = disks.map(|disk| disk.drive).collect();
        NodeKeys { key, drives, ..self.key_settings.get().cloned().unwrap_or_default() }
    }

    /// Whether a ban has retired this machine's `--join-secret`, at its last look at the records.
    pub fn has_retired_secret(&self) -> bool {
        self.has_retired_secret.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// The access keys from its join, if it has not stored them yet.
    pub(crate) fn sealed_keys(&self) -> Option<String> {
        self.facts().as_ref()?.sealed_keys.clone()
    }

    /// The keys and bans that it knows from earlier records.
    pub(crate) fn remembered_trust(&self) -> RememberedTrust {
        self.facts().as_ref().map(|facts| facts.trust.clone()).unwrap_or_default()
    }

    /// Admits peers by `trust` until the records are read.
    pub(super) fn admit_by(&self, trust: &RememberedTrust) {
        let keys = trust.0.iter().filter_map(|(id, trust)| Some((*id, trust.key?)));
        self.directory.set_keys(keys.collect(), !trust.is_empty());
    }

    /// Reads the members, and from now on calls and admits them alone. Writes nothing.
    pub(crate) async fn follow_members(
        &self,
        records: &Records,
    ) -> Result<FollowedMembers, KvError> {
        // First: the commit that makes keys binding has seen every node's record.
        let are_keys_binding = version::used(records.kv()).await? >= version::WITH_NODE_KEYS;
        let remembered = self.remembered_trust();
        let nodes = nodes::list(records).await?.into_iter();
        let nodes: Vec<_> = nodes.map(|node| remembered.applied_to(node)).collect();
        let own = self.id();
        let mut addresses = BTreeMap::new();
        let mut shut_out = BTreeSet::new();
        for other in nodes.iter().filter(|other| Some(other.id) != own) {
            match other.facts.addresses.first().filter(|_| other.state.is_trusted()) {
                Some(address) => drop(addresses.insert(other.id, address.clone())),
                None => drop(shut_out.insert(other.id)),
            }
        }
        let certificate_ends = self.certificate_ends(&nodes, &addresses);
        let keys = nodes.iter().filter_map(|node| Some((node.id, node.keys.key?)));
        // These two come first, because peers are judged for good once the directory has the records' list.
        self.directory.set_keys(keys.collect(), are_keys_binding);
        self.directory.set_certificate_ends(certificate_ends.clone());
        self.directory.replace(addresses, Some(shut_out.clone()));

        let secret = self.own_keys().join_secret;
        let is_retired = secret.is_some_and(|tag| nodes::is_secret_retired(&nodes, &tag));
        self.has_retired_secret.store(is_retired, std::sync::atomic::Ordering::Relaxed);
        // A backup from before the upgrade must not make a machine forget them.
        let trust = if are_keys_binding || !remembered.is_empty() {
            RememberedTrust::of(&nodes)
        } else {
            Default::default()
        };
        Ok(FollowedMembers { nodes, shut_out, certificate_ends, trust })
    }

    /// Waits until the peers answer this new member. Each refuses it until it has read the new record, which would fail the
    /// first requests here. A peer that is offline only costs the whole wait.
    pub(super) async fn await_admission(&self) {
        let clock = &*self.runtime.clock;
        let admitted = async {
            while self.peer_statuses(ADMISSION_TIME).await.len() < self.directory.addresses().len()
            {
                clock.sleep(ADMISSION_POLL).await;
            }
        };
        runtime::timeout(clock, ADMISSION_TIME, admitted).await;
    }

    /// Call this before awaiting the request: a thief could hold that back until the stolen key has been replaced.
    pub(super) fn admitted(&self, id: NodeId) -> AdmittedCaller {
        let key = self.directory.key_of(id).filter(|_| self.directory.are_keys_binding());
        AdmittedCaller { id, key }
    }

    /// The record of a caller that may have secrets: a current read shows that it is a member, and that the listener has
    /// admitted it by its recorded key. A certificate alone proves neither.
    pub(super) async fn confirmed_member(
        &self,
        records: &Records,
        caller: AdmittedCaller,
    ) -> Option<Recorded> {
        let (used, recorded) =
            tokio::join!(version::used(records.kv()), nodes::get(records, caller.id));
        let recorded = self.remembered_trust().applied_to(recorded.ok()?);
        let has_key = self.directory.are_keys_binding() && caller.key == recorded.keys.key;
        let needs_key = used.ok()? >= version::WITH_NODE_KEYS;
        (recorded.state.is_trusted() && (has_key || !needs_key)).then_some(recorded)
    }

    /// The end of the newest certificate of each of `peers`. Where release 0.3 has dropped it from a record, the last one stays.
    fn certificate_ends(
        &self,
        recorded: &[Recorded],
        peers: &BTreeMap<NodeId, NodeAddress>,
    ) -> BTreeMap<NodeId, UnixMillis> {
        let last =
            self.facts().as_ref().map(|facts| facts.certificate_ends.clone()).unwrap_or_default();
        let with_end = |peer: &Recorded| {
            let ends = peer.certificate_ends.or_else(|| last.get(&peer.id).copied())?;
            Some((peer.id, ends))
        };
        recorded.iter().filter(|peer| peers.contains_key(&peer.id)).filter_map(with_end).collect()
    }
}
