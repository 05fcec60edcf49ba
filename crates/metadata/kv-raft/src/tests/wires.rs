//! Lines in memory between engines that share nothing else, as if each were a process of its own.

use std::collections::HashMap;
use std::sync::Weak;

use bytes::Bytes;
use kv::line::{Line, Peers, Wire};

use super::*;

/// Leads from nodes to the engines that are there.
#[derive(Default)]
pub(super) struct Wires {
    stores: RwLock<HashMap<NodeId, Weak<Raft>>>,
    round_trip: Mutex<Duration>,
}

impl Wires {
    /// From here on this engine is on the node.
    pub(super) fn lead_to(&self, node: NodeId, store: &Arc<Raft>) {
        self.stores.write().insert(node, Arc::downgrade(store));
    }

    /// Delays the questions and answers of new lines.
    pub(super) fn set_round_trip(&self, round_trip: Duration) {
        *self.round_trip.lock() = round_trip;
    }
}

/// The answering end of a line, which delays each message in both directions.
struct Delayed {
    wire: Wire,
    delay: Duration,
}

impl Delayed {
    async fn wait(&self) {
        if !self.delay.is_zero() {
            Runtime::real().clock.sleep(self.delay).await;
        }
    }
}

#[async_trait::async_trait]
impl Line for Delayed {
    async fn send(&mut self, message: Bytes) -> Result<(), String> {
        self.wait().await;
        self.wire.send(message).await
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, String> {
        self.wait().await;
        self.wire.receive().await
    }
}

#[async_trait::async_trait]
impl Peers for Wires {
    async fn open(&self, node: NodeId) -> Result<Box<dyn Line>, String> {
        let store = self.stores.read().get(&node).and_then(Weak::upgrade);
        let store = store.ok_or_else(|| format!("nobody is on the node {node}"))?;
        let (near, far) = Wire::pair();
        let delay = *self.round_trip.lock() / 2;
        tokio::spawn(async move {
            let hung_up = far.hung_up();
            tokio::select! {
                () = store.answer(Box::new(Delayed { wire: far, delay }), std::future::pending()) => {}
                () = hung_up => {}
            }
        });
        Ok(Box::new(near))
    }
}
