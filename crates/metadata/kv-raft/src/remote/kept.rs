//! Lines that stay open for the next question. Laying one costs several times as much as a question on it.
//!
//! After its first answer, a process that goes on listening says so with an empty text. Version 0.4 hangs up instead, so
//! each question to it gets a new line. A line carries one question at a time, and is dropped with an asker that gives up.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use kv::line::{Line, Peers, hear, say};
use parking_lot::Mutex;
use runtime::Clock;
use types::NodeId;

use super::hear_answer;
use super::message::Answer;

/// An older line takes no further question, so that the lines of a burst end, and a new connection comes into use.
pub(super) const LINE_LIFE: Duration = Duration::from_secs(5);
/// Each open line takes one of the calls that a node allows a peer.
const IDLE_LINES_PER_NODE: usize = 16;

/// The lines from this process to the replicas of others.
pub(crate) struct KeptLines {
    peers: Arc<dyn Peers>,
    clock: Arc<dyn Clock>,
    idle: Mutex<Vec<KeptLine>>,
}

/// A line whose other end is of this release or a later one, if it was taken from the idle ones.
pub(super) struct KeptLine {
    node: NodeId,
    pub(super) line: Box<dyn Line>,
    expires_at: Duration,
}

/// Tells the asker that this end waits for further questions.
pub(super) async fn invite(line: &mut dyn Line) -> Result<(), String> {
    say(line, Bytes::new()).await
}

impl KeptLines {
    pub(crate) fn new(peers: Arc<dyn Peers>, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { peers, clock, idle: Mutex::default() })
    }

    /// A new line, which is not kept.
    pub(super) async fn lay(&self, node: NodeId) -> Result<Box<dyn Line>, String> {
        self.peers.open(node).await
    }

    /// Sends a question once, and waits for its answer.
    pub(super) async fn ask(
        self: &Arc<Self>,
        node: NodeId,
        question: Bytes,
    ) -> Result<Answer, String> {
        let idle = self.take(node);
        let is_invited = idle.is_some();
        let mut kept = match idle {
            Some(kept) => kept,
            None => {
                let line = self.lay(node).await?;
                KeptLine { node, line, expires_at: self.clock.monotonic() + LINE_LIFE }
            }
        };
        say(&mut *kept.line, question).await?;
        let answer = hear_answer(&mut *kept.line).await?;
        match answer {
            // The other end hangs up after a refusal.
            Answer::None(_) => {}
            _ if is_invited => self.keep(kept),
            // The answer does not wait for the invitation.
            _ => drop(tokio::spawn(self.clone().keep_if_invited(kept))),
        }
        Ok(answer)
    }

    async fn keep_if_invited(self: Arc<Self>, mut kept: KeptLine) {
        let heard = runtime::timeout(&*self.clock, LINE_LIFE, hear(&mut *kept.line, 0)).await;
        if matches!(heard, Some(Ok(Some(_)))) {
            self.keep(kept);
        }
    }

    /// Offers a line whose questions are all answered to the next asker.
    pub(super) fn keep(&self, kept: KeptLine) {
        let mut idle = self.idle.lock();
        if idle.iter().filter(|it| it.node == kept.node).count() < IDLE_LINES_PER_NODE {
            idle.push(kept);
        }
    }

    /// An idle line that still works.
    pub(super) fn take(&self, node: NodeId) -> Option<KeptLine> {
        let now = self.clock.monotonic();
        let mut idle = self.idle.lock();
        idle.retain(|it| now < it.expires_at);
        loop {
            let position = idle.iter().position(|it| it.node == node)?;
            let mut kept = idle.swap_remove(position);
            // Nothing arrives on an idle line but its end.
            if kept.line.receive().now_or_never().is_none() {
                return Some(kept);
            }
        }
    }
}
