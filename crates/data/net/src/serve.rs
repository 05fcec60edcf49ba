//! Who may call this process, for what, and who answers.
//!
//! Limits come before work: whoever calls too much waits before its request is read. Not here: what is said in a call, which
//! is between its two ends.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use types::NodeId;

use crate::limits::ServeLimits;
use crate::link::{Call, Refusal};
use crate::service::Service;

/// Answers the calls for one service.
#[async_trait::async_trait]
pub trait Answer: Send + Sync + 'static {
    /// Answers one call of `peer`, whose certificate was verified. Dropped as soon as the peer has dropped the call.
    async fn answer(&self, peer: NodeId, call: Box<dyn Call>);
}

/// Answers hosts that want to become nodes. They have proved nothing: whether one may join, the call must show.
#[async_trait::async_trait]
pub trait Join: Send + Sync + 'static {
    /// Answers one call. Dropped as soon as the host has dropped it, or its time is up.
    async fn join(&self, call: Box<dyn Call>);
}

/// Whether a node belongs to the cluster. Asked often, so it must not wait.
pub type Admits = Arc<dyn Fn(NodeId) -> bool + Send + Sync>;

/// Answers calls. One for a process, whatever transports they come by.
pub struct Server {
    limits: ServeLimits,
    admits: Admits,
    services: HashMap<Service, Arc<dyn Answer>>,
    join: Option<Arc<dyn Join>>,
    /// Calls for each service that each peer may still make. Peers are nodes of the cluster, so there are few.
    turns: Mutex<HashMap<(Service, NodeId), Arc<Semaphore>>>,
}

impl Server {
    /// Offers nothing yet. A node that `admits` denies is refused in spite of its certificate; its connections end within
    /// seconds, and the calls on them.
    pub fn new(limits: ServeLimits, admits: Admits) -> Self {
        Self { limits, admits, services: HashMap::new(), join: None, turns: Mutex::default() }
    }

    /// Offers `service`.
    #[must_use]
    pub fn with(mut self, service: Service, answer: Arc<dyn Answer>) -> Self {
        self.services.insert(service, answer);
        self
    }

    /// Lets hosts without a certificate ask for one.
    #[must_use]
    pub fn with_join(mut self, join: Arc<dyn Join>) -> Self {
        self.join = Some(join);
        self
    }

    pub(crate) fn limits(&self) -> ServeLimits {
        self.limits
    }

    pub(crate) fn admits(&self, peer: NodeId) -> bool {
        (self.admits)(peer)
    }

    /// Who answers a call of `peer`, which was admitted.
    pub(crate) fn answerer(&self, peer: NodeId, service: Service) -> Result<Answerer, Refusal> {
        let answer = self.services.get(&service).ok_or(Refusal::NotServed)?.clone();
        let calls = self.limits.calls_per_peer as usize;
        let mut turns = self.turns.lock();
        let turns = turns.entry((service, peer)).or_insert_with(|| Arc::new(Semaphore::new(calls)));
        Ok(Answerer { peer, answer, turns: turns.clone() })
    }

    /// Who answers hosts that are no node.
    pub(crate) fn joining(&self) -> Result<Arc<dyn Join>, Refusal> {
        self.join.clone().ok_or(Refusal::NotServed)
    }
}

/// Answers one call of one peer.
pub(crate) struct Answerer {
    peer: NodeId,
    answer: Arc<dyn Answer>,
    turns: Arc<Semaphore>,
}

impl Answerer {
    /// Answers `call` when it is the peer's turn. The other side has dropped it when this is dropped.
    pub(crate) async fn answer(self, call: Box<dyn Call>) {
        // Never closed.
        let _turn = self.turns.acquire().await;
        self.answer.answer(self.peer, call).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use bytes::Bytes;

    use super::*;
    use crate::link::{LinkError, Message};

    #[derive(Default)]
    struct Counts(AtomicUsize);

    #[async_trait::async_trait]
    impl Answer for Counts {
        async fn answer(&self, _: NodeId, _: Box<dyn Call>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    struct Nothing;

    #[async_trait::async_trait]
    impl Call for Nothing {
        async fn send(&mut self, _: Message) -> Result<(), LinkError> {
            Ok(())
        }

        fn finish(&mut self) {}

        async fn receive(&mut self) -> Result<Option<Bytes>, LinkError> {
            Ok(None)
        }
    }

    #[tokio::test]
    async fn who_calls_too_much_waits_before_it_is_heard() {
        let (one, other) = (NodeId::new(1), NodeId::new(2));
        let counts = Arc::new(Counts::default());
        let heard = || counts.0.load(Ordering::SeqCst);
        let limits = ServeLimits { calls_per_peer: 1, ..ServeLimits::default() };
        let server = Server::new(limits, Arc::new(|_| true))
            .with(Service::Shards, counts.clone())
            .with(Service::Replicas, counts.clone());
        let answerer = |peer, service| server.answerer(peer, service).expect("admitted");
        let busy = answerer(one, Service::Shards).turns;
        let turn = busy.acquire().await.expect("never closed");
        let mut waiting = Box::pin(answerer(one, Service::Shards).answer(Box::new(Nothing)));
        assert!(futures::poll!(&mut waiting).is_pending());
        assert_eq!(heard(), 0);
        answerer(other, Service::Shards).answer(Box::new(Nothing)).await;
        answerer(one, Service::Replicas).answer(Box::new(Nothing)).await;
        assert_eq!(heard(), 2, "another peer and another service have turns of their own");
        drop(turn);
        waiting.await;
        assert_eq!(heard(), 3);
    }
}
