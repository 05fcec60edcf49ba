//! The admin listener's lifetime. It answers from the moment it is bound, so that orchestrators see a starting process as alive and not ready.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use front::{HYPER_MAX_HEADERS, Limits, Listener, Pipeline, PipelineConfig};
use futures::future::BoxFuture;
use tokio::sync::oneshot;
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
    /// The task drains when this is dropped.
    running: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl AdminServer {
    /// Starts to answer on `listener`: `/livez` with 200, and every other path with 503 until [`Self::serve`]. Install the metrics recorder first.
    ///
    /// # Errors
    /// When the operating system does not report the listener's address.
    pub fn start(listener: Listener, config: PipelineConfig) -> std::io::Result<Self> {
        let (address, face) = (listener.local_addr()?, Arc::new(OnceLock::new()));
        let router =
            Router::new(face.clone(), address.ip().is_loopback(), config.runtime.clock.clone());
        let (running, dropped) = oneshot::channel();
        let shutdown = Box::pin(async { drop(dropped.await) });
        let task = tokio::spawn(
            Arc::new(Pipeline::new(router, config)).serve(listener, LIMITS, b"", shutdown),
        );
        Ok(Self { address, face, running, task })
    }

    /// The bound address, with the port that was picked.
    pub fn address(&self) -> SocketAddr {
        self.address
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
