//! What the transports have in common: calls, which are streams of messages both ways.
//!
//! Everything above is written once, against [`Link`] and [`Call`]. Not here: what the messages say (`wire`).
//!
//! There are two transports because networks and their operators know gRPC, while QUIC does not stall all calls for one
//! lost packet and costs less when packets may be large. Both use one TLS configuration. A certificate names its node, and
//! a caller accepts only the node that it dialled, so taking over an address gains nothing.
//!
//! Each service of a node has its own connections and limits, so consensus never waits behind shards. Within a service,
//! bulk has further connections, so a short call never waits behind it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, Shared};
use parking_lot::Mutex;
use runtime::Clock;

use crate::landing::FrameLanding;
use crate::limits::{BULK_CONNECTIONS, CONNECT_MAX, PROGRESS_MIN_BYTES};
use crate::pieces::Pieces;

/// The way to one node.
#[async_trait::async_trait]
pub trait Link: Send + Sync + 'static {
    /// Begins a call on the connection that is there, or on a new one.
    async fn open(&self) -> Result<Box<dyn Call>, LinkError>;

    /// Begins a call that ends soon and is frequent. It takes a direct connection if one is idle, which costs less processor time.
    async fn open_brief(&self) -> Result<Box<dyn Call>, LinkError> {
        self.open().await
    }

    /// Begins a call that moves many bytes, on another connection than those of [`Link::open`].
    async fn open_bulk(&self) -> Result<Box<dyn Call>, LinkError> {
        self.open().await
    }
}

/// One call: messages both ways, each whole and in order, bounded in size. A sender waits when the receiver does not
/// read. Dropping a call tells the other side, whose calls then fail or end; so the end of the messages says
/// nothing about what the sender wanted, and what counts must be said in a message.
#[async_trait::async_trait]
pub trait Call: Send {
    /// Hands over a message. Returns when there is room for another; that it has arrived, only an answer can say.
    async fn send(&mut self, message: Message) -> Result<(), LinkError>;

    /// Like [`Call::send`], but the message may stay here to share a write with the next one. It leaves at the latest when this
    /// side sends, waits for a message, or has answered the call.
    async fn send_with_next(&mut self, message: Message) -> Result<(), LinkError> {
        self.send(message).await
    }

    /// Ends the messages of this side. The other side may learn that only when this one waits for a message.
    fn finish(&mut self);

    /// The next message of the other side; `None` when it has ended.
    async fn receive(&mut self) -> Result<Option<Bytes>, LinkError>;

    /// Like [`Call::receive`], but leaves the message in the buffers in which it arrived.
    async fn receive_pieces(&mut self) -> Result<Option<Pieces>, LinkError> {
        Ok(self.receive().await?.map(Pieces::from))
    }

    /// Like [`Call::receive_pieces`]. A transport that can choose its buffers takes those for frames from `landing`.
    async fn receive_frames(
        &mut self,
        _landing: &mut FrameLanding,
    ) -> Result<Option<Pieces>, LinkError> {
        self.receive_pieces().await
    }

    /// Whether a message would now wait behind the bytes of other calls.
    fn is_queued(&self) -> bool {
        false
    }

    /// Shows how far its messages have come, in both directions. A caller's bulk call has that.
    fn delivery(&self) -> Option<DeliveryMeter> {
        None
    }
}

/// Tells a transfer that crawls over a narrow line from one that hangs.
#[derive(Clone)]
pub struct DeliveryMeter {
    delivered_bytes: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// At the last look; `None` before the first.
    seen_bytes: Option<u64>,
}

impl DeliveryMeter {
    /// Over a count of the bytes that have crossed the line.
    pub fn new(delivered_bytes: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self { delivered_bytes: Arc::new(delivered_bytes), seen_bytes: None }
    }

    /// The bytes that were delivered since the last look. The first look only starts the count.
    pub fn advance(&mut self) -> u64 {
        let now = (self.delivered_bytes)();
        self.seen_bytes.replace(now).map_or(0, |before| now.saturating_sub(before))
    }

    /// Whether [`Self::advance`] finds more than a trickle.
    pub fn has_progressed(&mut self) -> bool {
        self.advance() >= PROGRESS_MIN_BYTES
    }
}

/// A message in pieces, so that payloads need not be copied side by side.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// One after another, they are the message.
    pub pieces: Vec<Bytes>,
}

impl Message {
    /// Bytes of all pieces.
    pub fn len_bytes(&self) -> usize {
        self.pieces.iter().map(Bytes::len).sum()
    }
}

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// No connection could be made: the node knows nothing of the call.
    #[error("no connection: {0}")]
    Unreached(String),
    /// Nothing was heard in time.
    #[error("no answer in time")]
    Silent,
    /// The connection broke, or the other side gave the call up.
    #[error("the call was cut off: {0}")]
    Cut(String),
    /// The node is there and does not hear the call.
    #[error("the node refuses the call: {0}")]
    Refused(Refusal),
}

/// Why a node does not hear a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The caller does not belong to the cluster any more.
    #[error("the caller is banned from the cluster")]
    Banned,
    /// The caller's certificate is outside its dates, and is not the newest one of a known member.
    #[error("the caller's certificate has expired, and is not the newest one of a known member")]
    Outdated,
    /// The node has no record of the caller's key.
    #[error("the caller's key is not the recorded one of a member")]
    UnknownKey,
    /// Nobody answers for the service that was asked for.
    #[error("it does not offer this service")]
    NotServed,
}

/// A call that broke, for this reason.
pub(crate) fn cut(error: impl std::fmt::Display) -> LinkError {
    LinkError::Cut(error.to_string())
}

/// A connection that could not be made, for this reason.
pub(crate) fn unreached(error: impl std::fmt::Display) -> LinkError {
    LinkError::Unreached(error.to_string())
}

/// `future`, unless it takes longer than `limit`.
pub(crate) async fn within<T, E: From<LinkError>>(
    clock: &dyn Clock,
    limit: Duration,
    future: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    tokio::select! {
        biased;
        done = future => done,
        () = clock.sleep(limit) => Err(LinkError::Silent.into()),
    }
}

/// As [`within`], but the limit starts again as long as `delivery` shows progress in that time.
pub(crate) async fn while_delivering<T, E: From<LinkError>>(
    clock: &dyn Clock,
    limit: Duration,
    mut delivery: Option<DeliveryMeter>,
    future: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let mut has_progressed = move || delivery.as_mut().is_some_and(DeliveryMeter::has_progressed);
    let stalled = async {
        has_progressed();
        loop {
            clock.sleep(limit).await;
            if !has_progressed() {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        done = future => done,
        () = stalled => Err(LinkError::Silent.into()),
    }
}

/// Makes connections to one node.
#[async_trait::async_trait]
pub(crate) trait Dial: Send + Sync + 'static {
    /// A handle to a connection.
    type Connection: Clone + Send + Sync + 'static;

    /// Makes one, with its handshake.
    async fn dial(&self) -> Result<Self::Connection, LinkError>;

    /// Whether calls can still begin on it.
    fn is_open(connection: &Self::Connection) -> bool;
}

/// The connections to one service of a node: one for short calls, and several that bulk uses in turn.
pub(crate) struct Connections<D: Dial> {
    short: Reused<D>,
    bulk: [Reused<D>; BULK_CONNECTIONS],
    bulk_calls: AtomicUsize,
}

impl<D: Dial> Connections<D> {
    pub(crate) fn new(dial: D, clock: Arc<dyn Clock>) -> Self {
        let dial = Arc::new(dial);
        let reused = || Reused::new(dial.clone(), clock.clone());
        let bulk = std::array::from_fn(|_| reused());
        Self { short: reused(), bulk, bulk_calls: AtomicUsize::new(0) }
    }

    /// The connection for short calls.
    pub(crate) async fn short(&self) -> Result<D::Connection, LinkError> {
        self.short.get().await
    }

    /// The next connection for bulk, or the one for short calls if only that can be made.
    pub(crate) async fn bulk(&self) -> Result<D::Connection, LinkError> {
        let turn = self.bulk_calls.fetch_add(1, Ordering::Relaxed) % BULK_CONNECTIONS;
        let attempt = self.bulk[turn].attempt();
        if let Some(Ok(connection)) = attempt.result.peek() {
            return Ok(connection.clone());
        }
        // All handshakes run at once, so that the next calls do not wait for one each.
        for other in &self.bulk {
            other.attempt();
        }
        // Only this connection says whether the node answers: it is in constant use, so its last failure is recent.
        let short = self.short.get().await?;
        // The last handshake has timed out, so this one probably will too.
        if attempt.doubtful && attempt.result.peek().is_none() {
            return Ok(short);
        }
        Ok(attempt.result.await.unwrap_or(short))
    }
}

/// One connection: made when it is needed, shared by calls, and made again after it broke.
struct Reused<D: Dial> {
    dial: Arc<D>,
    clock: Arc<dyn Clock>,
    last: Mutex<Option<Attempt<D::Connection>>>,
}

/// Runs in a task of its own: callers that give up early must not keep a slow handshake from ever ending.
#[derive(Clone)]
struct Attempt<C: Clone> {
    result: Shared<BoxFuture<'static, Result<C, LinkError>>>,
    /// Whether the node did not answer the attempt before: then nobody waits for this one.
    doubtful: bool,
}

impl<D: Dial> Reused<D> {
    fn new(dial: Arc<D>, clock: Arc<dyn Clock>) -> Self {
        Self { dial, clock, last: Mutex::default() }
    }

    /// A connection on which calls can begin. Of a node that did not answer the last time, it says so at once, and
    /// tries again meanwhile.
    async fn get(&self) -> Result<D::Connection, LinkError> {
        let attempt = self.attempt();
        match attempt.result.peek() {
            Some(result) => result.clone(),
            None if attempt.doubtful => Err(LinkError::Silent),
            None => attempt.result.await,
        }
    }

    fn attempt(&self) -> Attempt<D::Connection> {
        let mut last = self.last.lock();
        let (usable, doubtful) = match last.as_ref().map(|attempt| attempt.result.peek()) {
            None => (false, false),
            Some(None) => (true, false),
            Some(Some(Ok(connection))) => (D::is_open(connection), false),
            Some(Some(Err(error))) => (false, *error == LinkError::Silent),
        };
        if let Some(attempt) = last.as_ref().filter(|_| usable) {
            return attempt.clone();
        }
        let (dial, clock) = (self.dial.clone(), self.clock.clone());
        let result = async move { within(&*clock, CONNECT_MAX, dial.dial()).await };
        let result = result.boxed().shared();
        tokio::spawn(result.clone());
        last.insert(Attempt { result, doubtful }).clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use runtime::SimClock;

    use super::*;

    #[derive(Default)]
    struct Node {
        dialed: AtomicUsize,
        hangs: AtomicBool,
    }

    struct ToNode(Arc<Node>);

    #[async_trait::async_trait]
    impl Dial for ToNode {
        type Connection = Arc<AtomicBool>;

        async fn dial(&self) -> Result<Self::Connection, LinkError> {
            self.0.dialed.fetch_add(1, Ordering::Relaxed);
            if self.0.hangs.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            Ok(Arc::new(AtomicBool::new(true)))
        }

        fn is_open(connection: &Self::Connection) -> bool {
            connection.load(Ordering::Relaxed)
        }
    }

    #[tokio::test]
    async fn a_deadline_starts_again_while_bytes_are_delivered() {
        let clock = SimClock::default();
        let limit = Duration::from_secs(30);
        let delivered = Arc::new(AtomicUsize::new(1 << 30));
        let count = delivered.clone();
        let meter = DeliveryMeter::new(move || count.load(Ordering::Relaxed) as u64);
        let never = std::future::pending::<Result<(), LinkError>>();
        let mut waiting = std::pin::pin!(while_delivering(&clock, limit, Some(meter), never));
        for bytes in [PROGRESS_MIN_BYTES, PROGRESS_MIN_BYTES, PROGRESS_MIN_BYTES - 1] {
            assert!(futures::poll!(&mut waiting).is_pending());
            delivered.fetch_add(bytes as usize, Ordering::Relaxed);
            clock.advance(limit);
        }
        assert_eq!(waiting.now_or_never(), Some(Err(LinkError::Silent)));
    }

    #[tokio::test]
    async fn a_connection_is_shared_until_it_breaks() {
        let node = Arc::new(Node::default());
        let reused = Reused::new(Arc::new(ToNode(node.clone())), Arc::new(SimClock::default()));
        let (first, second) = tokio::join!(reused.get(), reused.get());
        let first = first.expect("connected");
        assert!(Arc::ptr_eq(&first, &second.expect("connected")));
        first.store(false, Ordering::Relaxed);
        let third = reused.get().await.expect("connected anew");
        assert!(!Arc::ptr_eq(&first, &third));
        assert_eq!(node.dialed.load(Ordering::Relaxed), 2);
    }

    #[tokio::test]
    async fn bulk_takes_turns_on_connections_of_its_own() {
        let node = Arc::new(Node::default());
        let connections = Connections::new(ToNode(node.clone()), Arc::new(SimClock::default()));
        let mut used = vec![connections.short().await.expect("connected")];
        assert_eq!(node.dialed.load(Ordering::Relaxed), 1);
        for _ in 0..BULK_CONNECTIONS {
            let next = connections.bulk().await.expect("connected");
            assert!(!used.iter().any(|earlier| Arc::ptr_eq(earlier, &next)));
            used.push(next);
        }
        assert!(Arc::ptr_eq(&used[1], &connections.bulk().await.expect("connected")));
        assert_eq!(node.dialed.load(Ordering::Relaxed), 1 + BULK_CONNECTIONS);
    }

    #[tokio::test]
    async fn bulk_reaches_a_node_whenever_short_calls_do() {
        let node = Arc::new(Node::default());
        let clock = Arc::new(SimClock::default());
        let connections = Connections::new(ToNode(node.clone()), clock.clone());
        let short = connections.short().await.expect("connected");
        node.hangs.store(true, Ordering::Relaxed);
        let (bulk, ()) = tokio::join!(connections.bulk(), async {
            while node.dialed.load(Ordering::Relaxed) <= BULK_CONNECTIONS {
                tokio::task::yield_now().await;
            }
            clock.advance(CONNECT_MAX);
            tokio::task::yield_now().await;
        });
        assert!(Arc::ptr_eq(&short, &bulk.expect("the connection for short calls")));
        node.hangs.store(false, Ordering::Relaxed);
        while Arc::ptr_eq(&short, &connections.bulk().await.expect("no stale failure")) {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn nobody_waits_twice_for_a_node_that_is_silent() {
        let node = Arc::new(Node::default());
        node.hangs.store(true, Ordering::Relaxed);
        let clock = Arc::new(SimClock::default());
        let reused = Arc::new(Reused::new(Arc::new(ToNode(node.clone())), clock.clone()));
        let waiting = reused.clone();
        let waiting = tokio::spawn(async move { waiting.get().await });
        while node.dialed.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        clock.advance(CONNECT_MAX);
        assert_eq!(waiting.await.expect("ended").err(), Some(LinkError::Silent));
        // The clock stands still: this would hang if it waited.
        node.hangs.store(false, Ordering::Relaxed);
        assert_eq!(reused.get().await.err(), Some(LinkError::Silent));
        while reused.get().await.is_err() {
            tokio::task::yield_now().await;
        }
        assert_eq!(node.dialed.load(Ordering::Relaxed), 2);
    }
}
