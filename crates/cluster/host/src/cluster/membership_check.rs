//! Decides whether a machine may start that lacks its identity, or that its peers refuse.

use anyhow::Context as _;
use kv::{Cursor, KeyRange, Kv};
use membership::nodes::{Node, NodeState};

use super::{Opener, Refusal, survey};
use crate::node::PeerAnswers;

/// A peer that has not read the records yet also refuses a node that is new to it, so one refusal proves nothing.
const REFUSALS_MAX: usize = 3;

impl Opener<'_> {
    /// Whether the cluster has no nodes, or only the one that these drives belong to. That one has all records, and
    /// issues itself a new certificate.
    pub(super) async fn needs_no_identity(&self, kv: &dyn Kv) -> anyhow::Result<bool> {
        let prefix = kv::control::NODE.prefix(&[]).context("a control key is malformed")?;
        let (mut records, mut nodes) = (Cursor::live(kv, KeyRange::prefix(&prefix)), Vec::new());
        while let Some(entry) = records.next().await.context("reading the nodes")? {
            nodes.push(kv::control::decode::<Node>(&entry.key, &entry.value)?);
        }
        let is_member = |node: &&Node| node.state != NodeState::Removed && !node.facts.is_ephemeral;
        let mut members = nodes.iter().filter(is_member);
        let (Some(only), None) = (members.next(), members.next()) else {
            return Ok(nodes.is_empty());
        };
        let seen = survey::look(&self.disk, survey::slots(&*self.disk, self.mode, None)?);
        let is_it =
            seen.iter().filter_map(|seen| seen.identity()).any(|drive| drive.node == only.id);
        if is_it && self.node.is_none() {
            let url = only.facts.addresses.first().map_or("URL".to_owned(), ToString::to_string);
            return Err(Refusal::NoUrl { url }.into());
        }
        Ok(is_it)
    }

    /// The reason to wait, if peers refuse this node or a certificate is out of date. `refusals` counts the calls in a row in which most of them did.
    pub(super) async fn check_admitted(
        &self,
        refusals: &mut usize,
    ) -> Result<Option<String>, Refusal> {
        let (Some(node), Some(id)) = (&self.node, self.node_id()) else { return Ok(None) };
        let PeerAnswers { peers, refusing, certificate_trouble } = node.ask_peers().await;
        *refusals = if 2 * refusing > peers { *refusals + 1 } else { 0 };
        if *refusals >= REFUSALS_MAX {
            return Err(Refusal::ShutOut { id });
        }
        let refused = (refusing > 0).then(|| {
            format!("{refusing} of {peers} machines refuse node {id}: it may have been removed or banned. `undercroft node list` shows that on a running machine")
        });
        Ok(refused.or(certificate_trouble))
    }
}
