//! Makes the direct connections to one node, and keeps them between calls.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::call::{CallSide, DirectCall, DirectConnection};
use crate::limits::{
    CONNECT_MAX, DIRECT_IDLE_MAX, DIRECT_PAUSE, DIRECT_PER_PEER, DIRECT_SPARE_MAX, WIND_UP_MAX,
};
use crate::link::{Call, LinkError, unreached, within};
use crate::peer_line::SocketKind;
use crate::tcp::TcpDialer;

/// The direct connections to one service of a node.
pub(crate) struct DirectPool {
    tcp: TcpDialer,
    /// The connections that this process may still make, to all nodes.
    places: Arc<Semaphore>,
    state: Mutex<PoolState>,
}

#[derive(Default)]
struct PoolState {
    /// The most recently used is last. Calls take that one, so that the connections of a burst expire.
    idle: Vec<IdleConnection>,
    /// The connections that have a call.
    lent: usize,
    dialing: usize,
    /// No handshake begins before this time, on the monotonic clock.
    paused_until: Duration,
}

struct IdleConnection {
    connection: Box<DirectConnection>,
    since: Duration,
}

impl DirectPool {
    pub(crate) fn new(tcp: &TcpDialer, service: &str, places: Arc<Semaphore>) -> Arc<Self> {
        let tcp = tcp.speaking(super::protocol_of(service));
        Arc::new(Self { tcp, places, state: Mutex::default() })
    }

    /// A call on an idle connection, or else on a new one. `None` if none can be made now.
    pub(crate) async fn open(self: &Arc<Self>) -> Option<Box<dyn Call>> {
        let connection = match self.take_idle() {
            Some(connection) => connection,
            None => self.dial(DIRECT_PER_PEER)?.await.ok()?,
        };
        Some(self.begin(connection))
    }

    /// A call on an idle connection. If there is none, one is made for later calls.
    pub(crate) fn open_if_idle(self: &Arc<Self>) -> Option<Box<dyn Call>> {
        let idle = self.take_idle();
        if idle.is_none() {
            self.dial(DIRECT_SPARE_MAX);
        }
        Some(self.begin(idle?))
    }

    /// Closes the connections that have been idle for long.
    pub(crate) fn expire(&self) {
        let now = self.tcp.clock.monotonic();
        self.state.lock().idle.retain(|idle| now < idle.since + DIRECT_IDLE_MAX);
    }

    fn take_idle(&self) -> Option<Box<DirectConnection>> {
        let calls_max = self.tcp.line.direct_calls_max();
        loop {
            let mut state = self.state.lock();
            if state.lent >= calls_max {
                return None;
            }
            let mut connection = state.idle.pop()?.connection;
            drop(state);
            if connection.is_quiet() {
                return Some(connection);
            }
        }
    }

    fn keep(&self, connection: Box<DirectConnection>) {
        let since = self.tcp.clock.monotonic();
        self.state.lock().idle.push(IdleConnection { connection, since });
    }

    /// Begins a handshake, unless `most` connections are in use, or as many as the line carries. It runs in a task of its own,
    /// so that its connection serves a later call if this caller gives up.
    fn dial(self: &Arc<Self>, most: usize) -> Option<oneshot::Receiver<Box<DirectConnection>>> {
        let most = most.min(self.tcp.line.direct_calls_max());
        let mut state = self.state.lock();
        let is_paused = self.tcp.clock.monotonic() < state.paused_until;
        if is_paused || state.lent + state.dialing >= most {
            return None;
        }
        let place = self.places.clone().try_acquire_owned().ok()?;
        state.dialing += 1;
        drop(state);
        let (caller, dialed) = oneshot::channel();
        let pool = self.clone();
        tokio::spawn(async move {
            let dialed = within(&*pool.tcp.clock, CONNECT_MAX, pool.connect(place)).await;
            if let Some(connection) = pool.adopt(dialed)
                && let Err(unwanted) = caller.send(connection)
            {
                pool.keep(unwanted);
            }
        });
        Some(dialed)
    }

    async fn connect(
        &self,
        place: OwnedSemaphorePermit,
    ) -> Result<Box<DirectConnection>, LinkError> {
        let socket = self.tcp.connect().await?;
        super::probe_when_idle(&socket).map_err(unreached)?;
        // The unsent bytes of a call that was given up must not occupy a narrow line.
        socket.set_zero_linger().map_err(unreached)?;
        let connection = DirectConnection::new(self.tcp.shake_hands(socket).await?, place);
        self.tcp.line.add(connection.meter(), SocketKind::Direct, &self.tcp.clock);
        Ok(connection)
    }

    fn adopt(
        &self,
        dialed: Result<Box<DirectConnection>, LinkError>,
    ) -> Option<Box<DirectConnection>> {
        let mut state = self.state.lock();
        state.dialing -= 1;
        match dialed {
            Ok(connection) => Some(connection),
            Err(error) => {
                state.paused_until = self.tcp.clock.monotonic() + DIRECT_PAUSE;
                drop(state);
                tracing::debug!(%error, "no direct connection; shards travel over gRPC");
                None
            }
        }
    }

    fn begin(self: &Arc<Self>, connection: Box<DirectConnection>) -> Box<dyn Call> {
        self.state.lock().lent += 1;
        let pool = self.clone();
        DirectCall::begin(connection, CallSide::Caller, |connection| pool.take_back(connection))
    }

    /// Closing a connection tells the server that its call was given up. But if the caller has said all, the rest of the answer
    /// gets a moment to arrive: readers often drop a late read, and a handshake costs more than its frames.
    fn take_back(self: Arc<Self>, mut connection: Box<DirectConnection>) {
        self.state.lock().lent -= 1;
        if !connection.has_finished() {
            return;
        }
        match connection.wind_up().now_or_never() {
            Some(Ok(())) => return self.keep(connection),
            Some(Err(_)) => return,
            None => {}
        }
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        runtime.spawn(async move {
            if within(&*self.tcp.clock, WIND_UP_MAX, connection.wind_up()).await.is_ok() {
                self.keep(connection);
            }
        });
    }
}
