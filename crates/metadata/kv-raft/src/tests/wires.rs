//! Lines in memory between engines that share nothing else, as if each were a process of its own.

use std::collections::HashMap;
use std::sync::Weak;

use kv::line::{Line, Peers, Wire};

use super::*;

/// Leads from nodes to the engines that are there.
#[derive(Default)]
pub(super) struct Wires(RwLock<HashMap<NodeId, Weak<Raft>>>);

impl Wires {
    /// From here on this engine is on the node.
    pub(super) fn lead_to(&self, node: NodeId, store: &Arc<Raft>) {
        self.0.write().insert(node, Arc::downgrade(store));
    }
}

#[async_trait::async_trait]
impl Peers for Wires {
    async fn open(&self, node: NodeId) -> Result<Box<dyn Line>, String> {
        let store = self.0.read().get(&node).and_then(Weak::upgrade);
        let store = store.ok_or_else(|| format!("nobody is on the node {node}"))?;
        let (near, far) = Wire::pair();
        tokio::spawn(async move {
            let hung_up = far.hung_up();
            tokio::select! {
                () = store.answer(Box::new(far)) => {}
                () = hung_up => {}
            }
        });
        Ok(Box::new(near))
    }
}
