//! The network between machines: calls of `net` whose messages take their time, do not arrive, or arrive twice.
//!
//! What is said in the calls is said by the real carrier and the real server of shards. A message that does not arrive
//! breaks its connection after a while, as it does with TCP and QUIC; so there are no gaps in a call.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net::{Answer, Call, Link, LinkError, Message};
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::AbortHandle;
use types::NodeId;

use crate::env::Env;

/// Most messages take no longer.
const DELAY_MAX: Duration = Duration::from_millis(3);
/// One in so many takes up to [`SLOW_MAX`].
const SLOW_ONE_IN: u64 = 40;
/// See [`SLOW_ONE_IN`].
const SLOW_MAX: Duration = Duration::from_millis(400);
/// Whoever cannot connect gives up after this time.
const CONNECT_MAX: Duration = Duration::from_secs(3);
/// A connection on which nothing arrives is given up after this time.
const BREAKS_AFTER: Duration = Duration::from_secs(5);
/// A call that arrives again does so within this time.
const AGAIN_MAX: Duration = Duration::from_secs(20);

/// See the module.
pub(crate) struct Network {
    env: Arc<Env>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    hosts: BTreeMap<NodeId, Arc<Host>>,
    /// From whom nothing reaches whom.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// Of a thousand calls, those that arrive twice.
    again: u64,
}

/// A machine that answers.
pub(crate) struct Host {
    answer: Arc<dyn Answer>,
    /// Whether its power has failed: then it says nothing more.
    is_dead: Box<dyn Fn() -> bool + Send + Sync>,
    tasks: Mutex<Vec<AbortHandle>>,
}

impl Network {
    pub(crate) fn new(env: Arc<Env>) -> Arc<Self> {
        Arc::new(Self { env, state: Mutex::default() })
    }

    /// The way from one machine to another.
    pub(crate) fn link(self: &Arc<Self>, from: NodeId, to: NodeId) -> Arc<dyn Link> {
        Arc::new(Way { network: self.clone(), from, to })
    }

    /// From now on `node` answers.
    pub(crate) fn join(
        &self,
        node: NodeId,
        answer: Arc<dyn Answer>,
        is_dead: Box<dyn Fn() -> bool + Send + Sync>,
    ) {
        let host = Arc::new(Host { answer, is_dead, tasks: Mutex::default() });
        self.state.lock().hosts.insert(node, host);
    }

    /// `node` ends in the middle of whatever it does.
    pub(crate) fn leave(&self, node: NodeId) {
        if let Some(host) = self.state.lock().hosts.remove(&node) {
            host.tasks.lock().drain(..).for_each(|task| task.abort());
        }
    }

    /// From now on nothing reaches `to` from `from`, or everything again.
    pub(crate) fn set_cut(&self, from: NodeId, to: NodeId, is_cut: bool) {
        let mut state = self.state.lock();
        if is_cut {
            state.cut.insert((from, to))
        } else {
            state.cut.remove(&(from, to))
        };
    }

    /// From now on so many of a thousand calls arrive twice.
    pub(crate) fn set_again(&self, of_thousand: u64) {
        self.state.lock().again = of_thousand;
    }

    /// Everything arrives again, and once.
    pub(crate) fn heal(&self) {
        let mut state = self.state.lock();
        state.cut.clear();
        state.again = 0;
    }

    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.state.lock().cut.contains(&(from, to))
    }

    fn host(&self, node: NodeId) -> Option<Arc<Host>> {
        self.state.lock().hosts.get(&node).cloned()
    }

    fn delay(&self) -> Duration {
        let dice = &self.env.dice;
        dice.upto(if dice.below(SLOW_ONE_IN) == 0 { SLOW_MAX } else { DELAY_MAX })
    }

    /// Both ends of a call to `host`, which answers at the other.
    fn connect(self: &Arc<Self>, host: &Arc<Host>, from: NodeId, to: NodeId) -> (End, AbortHandle) {
        let ((out, theirs), (back, into)) = (unbounded_channel(), unbounded_channel());
        let end = |me, peer, out, into, host| {
            let (network, last) = (self.clone(), Duration::ZERO);
            End { network, me, peer, out: Some(out), into, last, host }
        };
        let far = Box::new(end(to, from, back, theirs, Some(host.clone())));
        let answer = host.answer.clone();
        let task = self.env.spawn(async move { answer.answer(from, far).await }).abort_handle();
        let mut tasks = host.tasks.lock();
        if tasks.len() >= 64 {
            tasks.retain(|task| !task.is_finished());
        }
        tasks.push(task.clone());
        (end(from, to, out, into, None), task)
    }

    /// A call that has ended arrives once more; nobody hears the answer.
    async fn repeat(self: Arc<Self>, from: NodeId, to: NodeId, said: Vec<Bytes>) {
        self.env.dawdle(AGAIN_MAX).await;
        let Some(host) = self.host(to).filter(|_| !self.is_cut(from, to)) else { return };
        self.env.note(format_args!("{from} > {to}: a call arrives again"));
        let (mut end, _) = self.connect(&host, from, to);
        for bytes in said {
            if end.send(Message { pieces: vec![bytes] }).await.is_err() {
                return;
            }
        }
        end.finish();
        while let Ok(Some(_)) = end.receive().await {}
    }
}

struct Way {
    network: Arc<Network>,
    from: NodeId,
    to: NodeId,
}

#[async_trait::async_trait]
impl Link for Way {
    async fn open(&self) -> Result<Box<dyn Call>, LinkError> {
        let Self { network, from, to } = self;
        let env = &network.env;
        if network.is_cut(*from, *to) {
            env.time.sleep(CONNECT_MAX).await;
            return Err(LinkError::Silent);
        }
        let Some(host) = network.host(*to) else {
            env.time.sleep(network.delay()).await;
            return Err(LinkError::Unreached("nobody listens".to_owned()));
        };
        env.note(format_args!("{from} > {to}"));
        let (end, task) = network.connect(&host, *from, *to);
        let is_kept = env.dice.happens(network.state.lock().again);
        Ok(Box::new(Caller { end, task, said: is_kept.then(Vec::new) }))
    }
}

/// What a message is on its way.
struct Parcel {
    arrives: Duration,
    bytes: Bytes,
}

/// One end of a call.
struct End {
    network: Arc<Network>,
    me: NodeId,
    peer: NodeId,
    out: Option<UnboundedSender<Parcel>>,
    into: UnboundedReceiver<Parcel>,
    /// When the last message arrives that was sent.
    last: Duration,
    /// The machine of this end, if it is one that answers.
    host: Option<Arc<Host>>,
}

#[async_trait::async_trait]
impl Call for End {
    async fn send(&mut self, message: Message) -> Result<(), LinkError> {
        if self.host.as_ref().is_some_and(|host| (host.is_dead)()) {
            std::future::pending::<()>().await;
        }
        let bytes = match <[Bytes; 1]>::try_from(message.pieces) {
            Ok([bytes]) => bytes,
            Err(pieces) => pieces.concat().into(),
        };
        self.last = self.last.max(self.network.env.time.now() + self.network.delay());
        let parcel = Parcel { arrives: self.last, bytes };
        let sent = self.out.as_ref().is_some_and(|out| out.send(parcel).is_ok());
        if sent { Ok(()) } else { Err(LinkError::Cut("the other side has gone".to_owned())) }
    }

    fn finish(&mut self) {
        self.out = None;
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, LinkError> {
        let Some(parcel) = self.into.recv().await else { return Ok(None) };
        let time = &self.network.env.time;
        time.sleep_until(parcel.arrives).await;
        if self.network.is_cut(self.peer, self.me) {
            time.sleep(BREAKS_AFTER).await;
            return Err(LinkError::Cut("nothing arrives".to_owned()));
        }
        Ok(Some(parcel.bytes))
    }
}

/// The end of whoever calls. When it is dropped, the other side hears of it a little later.
struct Caller {
    end: End,
    task: AbortHandle,
    /// What was said, if the call is to arrive again.
    said: Option<Vec<Bytes>>,
}

#[async_trait::async_trait]
impl Call for Caller {
    async fn send(&mut self, message: Message) -> Result<(), LinkError> {
        if let Some(said) = &mut self.said {
            said.push(message.pieces.concat().into());
        }
        self.end.send(message).await
    }

    fn finish(&mut self) {
        self.end.finish();
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, LinkError> {
        self.end.receive().await
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        let (network, from, to) = (self.end.network.clone(), self.end.me, self.end.peer);
        // None when everything ends.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        if !self.task.is_finished() {
            let hears = network.env.time.sleep(network.delay());
            let task = self.task.clone();
            runtime.spawn(async move {
                hears.await;
                task.abort();
            });
        }
        if let Some(said) = self.said.take() {
            runtime.spawn(network.repeat(from, to, said));
        }
    }
}
