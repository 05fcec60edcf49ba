//! Records which machines may stand in for one that is down: see [`Layout::uncounted`].

use std::collections::BTreeSet;

use kv::{Batch, control};
use placement::Layout;
use tenancy::formats::is_format_5;
use types::NodeId;

use super::{Node, NodeError, NodeState, Role, list};
use crate::records::{self, Records};

/// Records that machine `id` has joined or returned, while the `silent` ones are down. A machine at its address is
/// down too, although it may have been heard a moment ago. A machine that was taken for down corrects that itself.
///
/// It changes nothing before format 5, because machines of release 0.4 would choose another geometry.
///
/// # Errors
/// [`NodeError::Unknown`], and those of the store.
#[runtime::boxed]
pub async fn note_arrival<'a>(
    records: &'a Records,
    id: NodeId,
    silent: &'a [NodeId],
) -> Result<(), NodeError> {
    if !is_format_5(records.kv()).await? {
        return Ok(());
    }
    let nodes = list(records).await?;
    let own = &nodes.iter().find(|node| node.id == id).ok_or(NodeError::Unknown(id))?.facts;
    if !own.roles.contains(&Role::Data) && !own.roles.contains(&Role::Metadata) {
        return Ok(());
    }
    let is_down = |node: &&Node| {
        // One that is still joining has not begun to gossip.
        let is_silent = node.state != NodeState::Joining && silent.contains(&node.id);
        is_silent || node.facts.addresses.first() == own.addresses.first()
    };
    let offline: BTreeSet<NodeId> = nodes.iter().filter(is_down).map(|node| node.id).collect();
    let key = records::key(control::LAYOUT)?;
    kv::transact(records.runtime(), || async {
        let Some((layout, revision)) = records.find::<Layout>(&key).await? else {
            return Ok(Some(()));
        };
        let Some(next) = layout.with_stand_in(id, &offline) else { return Ok(Some(())) };
        let mut batch = Batch::default();
        control::put(&mut batch, key.clone(), Some(revision), &next)?;
        Ok(records.commit(batch).await?.then_some(()))
    })
    .await
}
