//! A network in memory between [`kv::remote::Client`] and stores. It loses messages and can be cut.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use kv::Kv;
use kv::line::{Line, Peers, Wire};
use kv::remote::{Client, RemoteOptions, answer};
use parking_lot::Mutex;
use runtime::Runtime;
use tokio::sync::watch;
use types::NodeId;

use crate::conformance;

/// Version and kind of the request that opens a watch.
const WATCH_REQUEST: [u8; 2] = [1, 8];

/// Connects clients to the stores of numbered nodes.
pub struct Doors {
    stores: Mutex<HashMap<NodeId, Arc<dyn Kv>>>,
    /// One of so many lines loses something; none when it is 0.
    losing: u64,
    laid: AtomicU64,
    /// Pages of watches.
    pages: AtomicU64,
    is_cut: watch::Sender<bool>,
}

impl Doors {
    /// Gives one store to each of the nodes 1, 2 and so on. One line in `losing` loses a message; 0 disables losses.
    pub fn new(stores: impl IntoIterator<Item = Arc<dyn Kv>>, losing: u64) -> Arc<Self> {
        Arc::new(Self {
            stores: Mutex::new((1..).map(NodeId::new).zip(stores).collect()),
            losing,
            laid: AtomicU64::new(0),
            pages: AtomicU64::new(0),
            is_cut: watch::Sender::new(false),
        })
    }

    /// A client without records of its own that may use every node.
    pub fn client(self: &Arc<Self>, options: RemoteOptions) -> Arc<Client> {
        let mut nodes: Vec<NodeId> = self.stores.lock().keys().copied().collect();
        nodes.sort();
        Client::new(self.clone(), nodes, Runtime::real(), options)
    }

    /// Takes this node offline for good.
    pub fn close(&self, node: u64) {
        self.stores.lock().remove(&NodeId::new(node));
    }
}

#[async_trait::async_trait]
impl Peers for Doors {
    async fn open(&self, node: NodeId) -> Result<Box<dyn Line>, String> {
        let store = self.stores.lock().get(&node).cloned();
        let store = store.ok_or_else(|| "nobody is there".to_owned())?;
        if *self.is_cut.borrow() {
            return Err("the cable is cut".to_owned());
        }
        let laid = self.laid.fetch_add(1, Ordering::Relaxed);
        let loss = match laid.checked_rem(self.losing) {
            Some(0) => match (laid / self.losing) % 3 {
                0 => Loss::Answer,
                1 => Loss::Question,
                _ => return Err("there is no line free".to_owned()),
            },
            _ => Loss::Nothing,
        };
        let (near, far) = Wire::pair();
        tokio::spawn(async move { answer(&*store, Box::new(far)).await });
        let page = match self.losing {
            0 => u64::MAX,
            _ => self.pages.fetch_add(1, Ordering::Relaxed) % 4,
        };
        let is_cut = self.is_cut.subscribe();
        Ok(Box::new(Flaky { wire: near, loss, is_watch: false, pages: page, is_cut }))
    }
}

/// What is lost of a line's first question.
#[derive(PartialEq, Eq)]
enum Loss {
    Nothing,
    Question,
    /// The store executes the request, and the network drops the reply.
    Answer,
}

struct Flaky {
    wire: Wire,
    loss: Loss,
    is_watch: bool,
    /// Pages of a watch that still arrive. Snapshots are spared: they end with their line.
    pages: u64,
    is_cut: watch::Receiver<bool>,
}

#[async_trait::async_trait]
impl Line for Flaky {
    async fn send(&mut self, message: Bytes) -> Result<(), String> {
        if self.loss == Loss::Question || *self.is_cut.borrow() {
            return Err("the question is lost".to_owned());
        }
        self.is_watch = message.get(4..6) == Some(&WATCH_REQUEST);
        self.wire.send(message).await
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, String> {
        let received = tokio::select! {
            received = self.wire.receive() => received,
            _ = runtime::until(&mut self.is_cut, |is_cut| *is_cut) => Err("the cable is cut".to_owned()),
        };
        if self.loss == Loss::Answer {
            return Err("the answer is lost".to_owned());
        }
        if self.is_watch {
            let left = self.pages.checked_sub(1).ok_or("a page is lost")?;
            self.pages = left;
        }
        received
    }
}

#[async_trait::async_trait]
impl conformance::Switch for Doors {
    async fn take_away(&self) {
        self.is_cut.send_replace(true);
    }

    async fn bring_back(&self) {
        self.is_cut.send_replace(false);
    }
}
