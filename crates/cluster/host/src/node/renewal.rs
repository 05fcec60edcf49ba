//! Keeps the certificate and the key of a running node current, and recorded.
//!
//! A certificate is renewed before it expires, and after a rotation of the authority. That keeps the key. The key lies on
//! every drive in plain, because a cold start needs it, so the node replaces it whenever one of its disks has left.

use std::collections::BTreeSet;
use std::time::Duration;

use membership::Records;
use membership::authority::{self, AuthorityError, RotatedAuthority};
use membership::nodes::{self, Node as Recorded};
use net::{Identity, Validity};
use placement::Layout;
use tenancy::Keychain;
use types::{ClusterId, DriveId, NodeId};

use super::Node;
use super::files::KeyDisk;

/// How long the worker waits for the disks. Routes do not follow the cluster meanwhile.
const DISK_PATIENCE: Duration = Duration::from_secs(6);

pub(super) struct Renewal {
    id: NodeId,
    cluster: ClusterId,
    records: Records,
    /// Opens the cluster's authority.
    keychain: Keychain,
    /// The node's record, as last read or written.
    pub(super) recorded: Option<Recorded>,
    /// The recorded authority, as last read.
    pub(super) authority: Option<RotatedAuthority>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RenewalKind {
    SameKey,
    NewKey,
}

impl Renewal {
    pub(super) fn new(
        id: NodeId,
        cluster: ClusterId,
        records: Records,
        keychain: Keychain,
    ) -> Self {
        Self { id, cluster, records, keychain, recorded: None, authority: None }
    }

    /// `layout` is the one that the machine's files follow, so a drive that has left it gets no new key.
    pub(super) async fn step(&mut self, node: &Node, layout: &Layout) -> anyhow::Result<()> {
        let Some(shown) = node.identity() else { return Ok(()) };
        // A step after the renewal: peers then refuse calls on the former connections, which the routes have left by now.
        self.record(node, &shown).await?;
        match self.renew_if_due(node, &shown, layout).await {
            // It comes when the keyring does.
            Err(error) if matches!(error.downcast_ref(), Some(AuthorityError::Sealed)) => Ok(()),
            renewed => renewed,
        }
    }

    /// The record of a certificate retires all older ones.
    async fn record(&mut self, node: &Node, shown: &Identity) -> anyhow::Result<()> {
        let keys = node.own_keys();
        if self.recorded.as_ref().is_none_or(|own| own.keys != keys) {
            self.recorded = Some(nodes::record_keys(&self.records, self.id, keys).await?);
        }
        let ends = shown.validity().ends;
        if self.recorded.as_ref().is_none_or(|own| own.certificate_ends != Some(ends)) {
            self.recorded = Some(nodes::record_certificate(&self.records, self.id, ends).await?);
        }
        Ok(())
    }

    async fn renew_if_due(
        &mut self,
        node: &Node,
        shown: &Identity,
        layout: &Layout,
    ) -> anyhow::Result<()> {
        self.follow_authority(node).await?;
        let disks = own_disks(node, self.id, layout);
        // A drive may come and go between two steps, and so never enter `key_disks`.
        let removed = layout.removed.iter().filter(|drive| drive.node == self.id);
        let removed: BTreeSet<DriveId> = removed.map(|drive| drive.id).collect();
        let has_key_left = node.facts().as_ref().is_some_and(|facts| {
            !facts.key_disks.is_subset(&disks) || !removed.is_subset(&facts.removed_before_key)
        });
        // Release 0.4 cannot read the links between keys.
        if has_key_left && node.directory.are_keys_binding() {
            self.renew(node, shown, RenewalKind::NewKey).await?;
            tracing::info!("a disk has left this machine, which has therefore replaced its key");
            let stored = node.change_facts(DISK_PATIENCE, |facts| {
                facts.key_disks = disks;
                facts.removed_before_key = removed;
            });
            return stored.await;
        }
        node.change_facts(DISK_PATIENCE, |facts| facts.key_disks.extend(disks)).await?;
        let has_former_issuer = self.authority.is_some_and(|it| it.fingerprint != shown.issuer());
        if has_former_issuer || is_due(node, shown.validity()) {
            self.renew(node, shown, RenewalKind::SameKey).await?;
            tracing::info!("the certificate of this node was renewed");
        }
        Ok(())
    }

    /// A restore may bring back an authority that was replaced because a thief has it.
    async fn follow_authority(&mut self, node: &Node) -> anyhow::Result<()> {
        let remembered = node.facts().as_ref().and_then(|facts| facts.authority_generation);
        let recorded = self.authority.map(|authority| authority.generation);
        if let Some(generation) = remembered.filter(|_| remembered > recorded) {
            let next =
                authority::rotate_past(&self.records, &self.keychain, self.cluster, generation);
            self.authority = Some(next.await?);
            tracing::warn!("a restore brought back a former authority, which was replaced again");
        }
        let generation = self.authority.map(|authority| authority.generation);
        node.change_facts(DISK_PATIENCE, |facts| facts.authority_generation = generation).await
    }

    async fn renew(&self, node: &Node, shown: &Identity, kind: RenewalKind) -> anyhow::Result<()> {
        let authority = authority::load(&self.records, &self.keychain, self.cluster).await?;
        let authority = authority.ok_or(AuthorityError::Sealed)?;
        let life = node.described().certificate_life();
        let now = node.runtime.clock.now();
        let identity = match kind {
            RenewalKind::SameKey => authority.renew(shown, life, now)?,
            RenewalKind::NewKey => authority.replace_key(shown, life, now)?,
        };
        // Stored before it is shown: a peer that has seen it may refuse the former one.
        node.home.update_identity(&identity, DISK_PATIENCE).await?;
        node.show(&identity)?;
        let validity = identity.validity();
        node.change_facts(DISK_PATIENCE, |facts| facts.set_own_certificate(validity)).await
    }
}

fn own_disks(node: &Node, id: NodeId, layout: &Layout) -> BTreeSet<KeyDisk> {
    let remade = node.home.0.remade_drives();
    let own = layout.drives.iter().filter(|drive| drive.node == id);
    own.map(|drive| KeyDisk { drive: drive.id, remade_at_ms: remade.get(&drive.id).copied() })
        .collect()
}

/// Whether to replace a certificate. The new one takes its dates from the clock, so a doubtful clock waits for evidence.
fn is_due(node: &Node, validity: Validity) -> bool {
    let clock = &node.runtime.clock;
    if clock.now() < validity.begins {
        // Either the clock was ahead at the last renewal, or it is behind now. Only a time server can tell.
        return runtime::is_synchronised() == Some(true);
    }
    // Without a peer that could confirm the clock, it is all there is.
    let now = if node.directory.hears_anybody() { clock.certain() } else { clock.now() };
    now >= validity.renew_at()
}
