//! One call: which node is asked, for how long, and whether it may have been heard.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use runtime::{Backoff, Runtime};
use tokio::sync::watch;
use types::{BatchId, NodeId};

use super::exchange;
use super::message::{Answer, Question};
use crate::engine::closed;
use crate::engine::remote::{AWAY_BACKOFF, Recent};
use crate::line::{Line, Peers};
use crate::{KvError, Outcome};

/// How a [`super::Client`] behaves.
#[derive(Clone, Copy, Debug)]
pub struct RemoteOptions {
    /// How long a call goes on asking before it fails.
    pub deadline: Duration,
    /// How long one node may take to answer before the next one is asked, where there are several.
    pub patience: Duration,
}

impl Default for RemoteOptions {
    fn default() -> Self {
        Self { deadline: Duration::from_secs(10), patience: Duration::from_secs(3) }
    }
}

/// The nodes that have the records, and which of them is asked first: the one that answered last.
#[derive(Default)]
struct Nodes {
    all: Vec<NodeId>,
    first: usize,
}

/// What the calls of a client have in common.
pub(super) struct Shared {
    peers: Arc<dyn Peers>,
    pub(super) runtime: Runtime,
    pub(super) options: RemoteOptions,
    nodes: Mutex<Nodes>,
    pub(super) closed: watch::Sender<bool>,
    /// Calls that have not ended.
    pub(super) under_way: watch::Sender<usize>,
    /// What callers were told of their batches. One that was heard once is not "surely not written" when it is repeated
    /// and nobody can be reached.
    pub(super) recent: Mutex<Recent>,
}

impl Shared {
    pub(super) fn new(peers: Arc<dyn Peers>, runtime: Runtime, options: RemoteOptions) -> Self {
        Self {
            peers,
            runtime,
            options,
            nodes: Mutex::default(),
            closed: watch::Sender::new(false),
            under_way: watch::Sender::new(0),
            recent: Mutex::default(),
        }
    }

    /// Whether there is anybody to ask.
    pub(super) fn knows_nodes(&self) -> bool {
        !self.nodes.lock().all.is_empty()
    }

    /// Who is asked from now on. Processes begin with different ones, so that no node has them all.
    pub(super) fn set_nodes(&self, all: Vec<NodeId>) {
        let any = self.runtime.entropy.nonzero_u64() as usize;
        let mut nodes = self.nodes.lock();
        let known = nodes.all.get(nodes.first);
        let first = known.and_then(|known| all.iter().position(|node| node == known));
        let first = first.unwrap_or_else(|| any.checked_rem(all.len()).unwrap_or(0));
        *nodes = Nodes { all, first };
    }

    /// Who is asked next, and of how many.
    fn node(&self) -> Option<(NodeId, usize)> {
        let nodes = self.nodes.lock();
        nodes.all.get(nodes.first).map(|node| (*node, nodes.all.len()))
    }

    /// Another node is asked first, unless another call has already seen to that.
    pub(super) fn pass_over(&self, node: NodeId) {
        let mut nodes = self.nodes.lock();
        if nodes.all.get(nodes.first) == Some(&node) {
            nodes.first = (nodes.first + 1) % nodes.all.len();
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Waits until the client is closed.
    pub(super) async fn closing(&self) {
        let _ = runtime::until(&mut self.closed.subscribe(), |closed| *closed).await;
    }

    /// Runs `work` for at most `patience`.
    pub(super) async fn within<T>(
        &self,
        patience: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        runtime::timeout(&*self.runtime.clock, patience, work).await
    }

    /// When a call that begins now is given up, on the monotonic clock.
    pub(super) fn deadline(&self) -> Duration {
        self.runtime.clock.monotonic() + self.options.deadline
    }

    /// Begins a call.
    pub(super) fn call(&self, question: &Question, deadline: Duration) -> Call<'_> {
        self.under_way.send_modify(|calls| *calls += 1);
        Call {
            shared: self,
            question: question.encode(),
            batch: match question {
                Question::Change(demand) => demand.batch_id(),
                _ => None,
            },
            deadline,
            asked: 0,
            pause: AWAY_BACKOFF,
            is_doubtful: false,
            why: "no node that has its records is known".to_owned(),
        }
    }

    /// Has a question answered that may be repeated freely; and the line that the answer came over.
    pub(super) async fn ask(
        &self,
        question: &Question,
        deadline: Duration,
    ) -> Result<(Answer, NodeLine), KvError> {
        let mut call = self.call(question, deadline);
        while let Some((answer, line)) = call.next().await {
            match answer {
                Ok(answer) => return Ok((answer, line)),
                Err(KvError::Unavailable(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Err(call.unavailable())
    }
}

/// An open line, and the node at its other end.
pub(super) struct NodeLine {
    pub(super) node: NodeId,
    pub(super) line: Box<dyn Line>,
}

/// A call under way.
pub(super) struct Call<'a> {
    shared: &'a Shared,
    question: Bytes,
    /// The batch that it commits.
    batch: Option<BatchId>,
    deadline: Duration,
    /// Nodes asked since the last pause.
    asked: usize,
    pause: Backoff,
    /// Whether a node may have heard the question, or may hear it yet, and no answer of it will come.
    pub(super) is_doubtful: bool,
    /// Why the last one did not do.
    why: String,
}

impl Drop for Call<'_> {
    /// Also when its caller has given up.
    fn drop(&mut self) {
        if let Some(id) = self.batch.filter(|_| self.is_doubtful) {
            self.shared.recent.lock().note(id, Outcome::Unknown);
        }
        self.shared.under_way.send_modify(|calls| *calls -= 1);
    }
}

impl Call<'_> {
    /// The next answer of a node, and the line that it came over; `None` when there is no time left. One that is
    /// [`KvError::Unavailable`] says something of that node, and the caller may want to hear the next.
    pub(super) async fn next(&mut self) -> Option<(Result<Answer, KvError>, NodeLine)> {
        loop {
            let left = self.deadline.saturating_sub(self.shared.runtime.clock.monotonic());
            if left.is_zero() || self.shared.is_closed() {
                return None;
            }
            let next = self.shared.node().filter(|(_, of)| self.asked < *of);
            let Some((node, of)) = next else {
                let pause = self.pause.next_jittered(&*self.shared.runtime.entropy).min(left);
                let _ = self.shared.within(pause, self.shared.closing()).await;
                self.asked = 0;
                continue;
            };
            self.asked += 1;
            let patience = if of > 1 { left.min(self.shared.options.patience) } else { left };
            let answered = self.ask(node, patience).await;
            let why = match &answered {
                Ok((Err(KvError::Unavailable(why)), _)) | Err(why) => why,
                Ok(_) => return answered.ok(),
            };
            tracing::debug!(%node, why, "a node does not answer a question about metadata");
            self.why = format!("node {node}: {why}");
            self.shared.pass_over(node);
            if answered.is_ok() {
                return answered.ok();
            }
        }
    }

    async fn ask(
        &mut self,
        node: NodeId,
        patience: Duration,
    ) -> Result<(Result<Answer, KvError>, NodeLine), String> {
        let Self { shared, question, is_doubtful, .. } = self;
        let was_doubtful = *is_doubtful;
        let asking = async {
            let mut line = shared.peers.open(node).await?;
            // From here on, and until there is an answer.
            *is_doubtful = true;
            let answer = exchange(&mut *line, question.clone()).await?;
            *is_doubtful = was_doubtful;
            Ok((answer, NodeLine { node, line }))
        };
        let answer = shared.within(patience, asking).await;
        answer.unwrap_or_else(|| Err("it did not answer in time".to_owned()))
    }

    /// What is said when nobody has answered.
    pub(super) fn unavailable(&self) -> KvError {
        if self.shared.is_closed() { closed() } else { KvError::Unavailable(self.why.clone()) }
    }
}
