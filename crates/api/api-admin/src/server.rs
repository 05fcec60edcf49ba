//! The admin listener's lifetime. It answers from the moment it is bound, so that orchestrators see a starting process as alive and not ready.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use front::{HYPER_MAX_HEADERS, Limits, Listener, Pipeline, PipelineConfig};
use futures::future::BoxFuture;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinError, JoinHandle};

use crate::face::{AdminFace, Router};

/// Few connections and short waits: clients of this listener must not use up the file descriptors that the drives need.
const LIMITS: Limits = Limits {
    max_connections: 64,
    queues_excess: true,
    max_age: Some(Duration::from_secs(60)),
    max_head_bytes: 64 << 10,
    max_headers: HYPER_MAX_HEADERS,
    header_timeout: Duration::from_secs(10),
    write_idle: Duration::from_secs(10),
    drain: Duration::from_secs(8),
};

/// A running admin listener. Dropping it stops the listener.
pub struct AdminServer {
    address: SocketAddr,
    face: Arc<OnceLock<AdminFace>>,
    lock: watch::Sender<Option<String>>,
    /// The task drains when this is dropped.
    running: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl AdminServer {
    /// Starts to answer on `listener`: `/livez` with 200, and every other path with 503 until [`Self::serve`]. Install the metrics recorder first.
    /// A listener that the console will share has the console's `limits`.
    ///
    /// # Errors
    /// When the operating system does not report the listener's address.
    pub fn start(
        listener: Listener,
        config: PipelineConfig,
        limits: Option<Limits>,
    ) -> std::io::Result<Self> {
        let (address, face) = (listener.local_addr()?, Arc::new(OnceLock::new()));
        let (limits, clock) = (limits.unwrap_or(LIMITS), config.runtime.clock.clone());
        let lock = watch::Sender::default();
        let router = Router::new(face.clone(), lock.subscribe(), address, clock.clone());
        let own = Arc::new(Pipeline::new(router, config));
        own.limit_connections(limits.max_connections);
        let started = face.clone();
        let answer = move |request, peer| {
            let console =
                started.get().and_then(|face| face.console.as_ref()?.pipeline_for(&request));
            let pipeline = console.unwrap_or_else(|| own.clone());
            async move { pipeline.handle(request, peer).await }
        };
        let (running, dropped) = oneshot::channel();
        let shutdown = async { drop(dropped.await) };
        let task = tokio::spawn(front::serve(listener, limits, clock, b"", answer, shutdown));
        Ok(Self { address, face, lock, running, task })
    }

    /// The bound address, with the port that was picked.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Until [`Self::serve`], the 503 says "locked" and gives this `reason`, if there is one.
    pub fn report_lock(&self, reason: Option<String>) {
        self.lock.send_replace(reason);
    }

    /// Answers from `face` from this call on. The future drains the listener once `stop` resolves, and fails if the listener's task panics.
    pub fn serve(
        self,
        face: AdminFace,
        stop: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), JoinError>> {
        let Self { face: slot, running, mut task, .. } = self;
        slot.get_or_init(|| face);
        Box::pin(async move {
            tokio::select! {
                ended = &mut task => return ended,
                () = stop => drop(running),
            }
            task.await
        })
    }
}
