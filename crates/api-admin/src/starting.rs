//! What the admin listener answers while the process opens its stores: that it lives, and that it is not ready. Orchestrators
//! then neither kill it nor send it clients.

use std::future::pending;
use std::io;
use std::net::SocketAddr;

use axum::Router;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use axum::serve::Listener;
use serde_json::json;
use tokio::sync::watch;

use crate::bounded::Bounded;
use crate::server::{json_response, with_local_names_only};

/// Answers as long as this is there.
pub(crate) struct Starting {
    _over: watch::Sender<()>,
}

impl Starting {
    /// Begins to answer, in a task of its own. `is_local`: only this machine reaches the listener.
    pub(crate) fn begin(listener: Bounded, is_local: bool) -> Self {
        let (sender, over) = watch::channel(());
        let router = Router::new().route("/livez", get(live)).fallback(not_ready);
        let router = with_local_names_only(router, is_local);
        let mut ending = over.clone();
        let serving = axum::serve(Early { listener, over }, router)
            .with_graceful_shutdown(async move { drop(ending.changed().await) });
        tokio::spawn(async move {
            if let Err(error) = serving.await {
                tracing::warn!(%error, "the admin listener does not answer before the start is done");
            }
        });
        Self { _over: sender }
    }
}

/// Takes no connection from the moment on at which [`Starting`] is dropped.
struct Early {
    listener: Bounded,
    over: watch::Receiver<()>,
}

impl Listener for Early {
    type Io = <Bounded as Listener>::Io;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        tokio::select! {
            biased;
            // Fails when the sender is gone; nothing is ever sent.
            _ = self.over.changed() => pending().await,
            accepted = self.listener.accept() => accepted,
        }
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        self.listener.local_addr()
    }
}

async fn live() -> Response {
    json_response(StatusCode::OK, &json!({ "status": "live" }))
}

async fn not_ready() -> Response {
    let message = "the process is opening its drives and metadata: try again";
    let body = json!({ "status": "starting", "error": "starting", "message": message });
    json_response(StatusCode::SERVICE_UNAVAILABLE, &body)
}
