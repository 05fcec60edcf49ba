//! Who is alive, and what each node says of itself, without asking the records.
//!
//! In each round a node speaks to every other that it knows: it says what there is to know of itself, and which others it
//! has heard of late, and is answered with the same. Each message is whole, so a lost one costs nothing; what is not answered
//! within the round is given up. Not here: who belongs to the cluster, which the records say ([`Membership`]), and what
//! follows from a node's death.
//!
//! Nodes need to know who is alive most of all while the metadata store is down or failing over, so liveness cannot be a
//! record.

mod facts;
mod message;
mod rhythm;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{FutureExt, join_all};
use parking_lot::Mutex;
use runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;
use types::NodeId;

use crate::limits::{GOSSIP_EVERY, HEARSAY_MAX};
use crate::link::{Call, Link, LinkError, Message, cut, unreached};
use crate::serve::Answer;

pub use facts::{Facts, TooManyFacts};

use message::Said;
use table::{Table, Word};

/// What gossip has to know of the cluster. Asked in each round, so nothing here may wait.
pub trait Membership: Send + Sync + 'static {
    /// The other nodes, as far as this one knows them. One that lives is enough: it tells of the rest.
    fn nodes(&self) -> Vec<NodeId>;

    /// Whether a node may be heard, and heard of. Who may not is forgotten with the next round.
    fn admits(&self, node: NodeId) -> bool;

    /// The way to [`Service::Gossip`](crate::Service::Gossip) of a node, if it is known: the same link for as long as the
    /// node stays where it is, because a link keeps its connection.
    fn link(&self, node: NodeId) -> Option<Arc<dyn Link>>;
}

/// What is known of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// Whether somebody hears it: this node, or another that this one hears.
    pub is_alive: bool,
    /// Since when nobody has heard it, as far as is known; `None` if nobody ever did.
    pub silent_for: Option<Duration>,
    /// Rises with each of its starts.
    pub incarnation: u64,
    /// What it says of itself; empty if nobody ever heard it.
    pub facts: Facts,
}

/// The outcome of this node's own calls. A node that has just started or died is in neither set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerReach {
    /// The nodes that have answered in the last rounds.
    pub reached: BTreeSet<NodeId>,
    /// The nodes that have not, although their own calls or those of a third node show that they run.
    pub missed: BTreeSet<NodeId>,
}

/// This node's part in the gossip. When it is dropped the node speaks no more; the others take it for dead once it does not
/// answer them either.
pub struct Gossip {
    speaker: Arc<Speaker>,
    _rounds: JoinSet<()>,
}

impl Gossip {
    /// Begins to speak as `node`, which says `facts` of itself. `incarnation` must be higher than at its last start. Called
    /// within a tokio runtime.
    pub fn start(
        node: NodeId,
        incarnation: u64,
        facts: Facts,
        membership: Arc<dyn Membership>,
        runtime: Runtime,
    ) -> Self {
        let (table, changed) = (Mutex::default(), watch::Sender::new(()));
        let own = Word { incarnation, facts };
        let speaker = Arc::new(Speaker { node, own, membership, runtime, table, changed });
        let mut rounds = JoinSet::new();
        rounds.spawn({
            let speaker = speaker.clone();
            async move { speaker.speak().await }
        });
        Self { speaker, _rounds: rounds }
    }

    /// Answers other nodes: [`Service::Gossip`](crate::Service::Gossip).
    pub fn answer(&self) -> Arc<dyn Answer> {
        self.speaker.clone()
    }

    /// All nodes that are known, this one among them.
    pub fn view(&self) -> BTreeMap<NodeId, NodeStatus> {
        let Speaker { node, own, .. } = &*self.speaker;
        let mut view = self.speaker.table.lock().view(self.speaker.now());
        view.insert(*node, own.status(true, Some(Duration::ZERO)));
        view
    }

    /// The nodes that this one can call, and those that it cannot.
    pub fn reach(&self) -> PeerReach {
        self.speaker.table.lock().reach(self.speaker.now())
    }

    /// Tells when a node has come, died, returned, been forgotten, or says something else of itself. Whoever asks for it before
    /// the first [`Gossip::view`] misses nothing.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.speaker.changed.subscribe()
    }
}

struct Speaker {
    node: NodeId,
    own: Word,
    membership: Arc<dyn Membership>,
    runtime: Runtime,
    /// Never locked while others are asked, who may have locks of their own.
    table: Mutex<Table>,
    changed: watch::Sender<()>,
}

impl Speaker {
    fn now(&self) -> Duration {
        self.runtime.clock.monotonic()
    }

    /// Speaks to all in each round, for ever.
    async fn speak(&self) {
        loop {
            let exchanges = self.review().into_iter().map(|node| self.speak_to(node));
            let exchanges = join_all(exchanges).then(|_| pending::<()>());
            tokio::select! {
                () = exchanges => {}
                () = self.runtime.clock.sleep(GOSSIP_EVERY) => {}
            }
        }
    }

    /// Takes note of who belongs to the cluster and who has fallen silent; who there is to speak to.
    fn review(&self) -> Vec<NodeId> {
        let mut members = self.membership.nodes();
        members.retain(|node| self.may_be_heard(*node));
        let mut denied = self.table.lock().nodes();
        denied.retain(|node| !self.may_be_heard(*node));
        let mut table = self.table.lock();
        let is_news = table.review(self.now(), &members, &denied);
        let nodes = table.nodes();
        drop(table);
        self.tell(is_news);
        nodes
    }

    async fn speak_to(&self, node: NodeId) {
        if let Err(error) = self.exchange(node).await {
            tracing::debug!(%node, %error, "no gossip with a node");
        }
    }

    async fn exchange(&self, node: NodeId) -> Result<(), LinkError> {
        let link = self.membership.link(node);
        let link = link.ok_or_else(|| unreached("nobody knows where it is"))?;
        let mut call = link.open().await?;
        call.send(self.say()).await?;
        call.finish();
        let answer = call.receive().await?.ok_or_else(|| cut("no answer"))?;
        self.hear(node, answer)?;
        self.table.lock().note_answer(self.now(), node);
        Ok(())
    }

    /// What it has to say now. Of many nodes it tells of some, others each time.
    fn say(&self) -> Message {
        let mut heard = self.table.lock().heard(self.now());
        if heard.len() > HEARSAY_MAX {
            let first = self.runtime.entropy.nonzero_u64() % heard.len() as u64;
            heard.rotate_left(first as usize);
            heard.truncate(HEARSAY_MAX);
        }
        message::pack(&self.own, heard)
    }

    /// Listens to what `peer` says.
    fn hear(&self, peer: NodeId, message: Bytes) -> Result<(), LinkError> {
        let Said { own, mut heard } = message::unpack(message)?;
        if !self.may_be_heard(peer) {
            return Ok(());
        }
        heard.retain(|(node, ..)| self.may_be_heard(*node));
        let now = self.now();
        let mut table = self.table.lock();
        let mut is_news = table.hear(now, peer, own);
        for (node, word, age) in heard {
            is_news |= table.hear_of(now, node, word, age);
        }
        drop(table);
        self.tell(is_news);
        Ok(())
    }

    /// Nobody tells this node of itself.
    fn may_be_heard(&self, node: NodeId) -> bool {
        node != self.node && self.membership.admits(node)
    }

    fn tell(&self, is_news: bool) {
        if is_news {
            self.changed.send_replace(());
        }
    }
}

#[async_trait::async_trait]
impl Answer for Speaker {
    async fn answer(&self, peer: NodeId, mut call: Box<dyn Call>) {
        let Ok(Some(message)) = call.receive().await else { return };
        if let Err(error) = self.hear(peer, message) {
            tracing::debug!(%peer, %error, "a node gossips what is not understood");
            return;
        }
        // Fails when the peer has given up.
        let _ = call.send(self.say()).await;
    }
}
