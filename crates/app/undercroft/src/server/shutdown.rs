//! Waits for a reason to end, then drains the listeners.

use anyhow::{Context, bail};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle, JoinSet};

use super::Start;
use crate::signals::Signals;

const OLD_COPY_SERVED: &str = "this machine has served an old copy of its drives, such as a snapshot, because the others \
     did not reach it at its start. The writes that it acknowledged since then are not part of the cluster: have its \
     clients repeat them";

/// The others took this process for gone, and have ended what it was writing. It has to start again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CutOff {
    #[error(
        "this machine was cut off for so long that the others went on without it; what it had acknowledged is kept. It starts again"
    )]
    WritesKept,
    #[error("{OLD_COPY_SERVED}. It starts again, and follows the others")]
    OldCopy,
}

/// Runs both servers until a signal or until `cut_off` resolves, then lets them drain; before that another machine leads the
/// metadata, so that clients of the others do not wait. A server that ends by itself ends the process.
pub(super) async fn until_asked(
    signals: Signals,
    cut_off: impl Future<Output = ()>,
    mut clients: JoinSet<anyhow::Result<&'static str>>,
    mut admin: JoinHandle<Result<(), JoinError>>,
    stop: watch::Sender<bool>,
    start: &Start<'_>,
) -> anyhow::Result<()> {
    let is_cut_off = tokio::select! {
        () = signals.asked_to_end(start.runtime.clock.clone()) => false,
        () = cut_off => true,
        () = dismissed(start) => true,
        Some(ended) = clients.join_next() => {
            bail!("the listener for {} ended by itself", ended.context("a listener failed")??);
        }
        ended = &mut admin => {
            ended.context("the admin listener failed")??;
            bail!("the admin listener ended by itself");
        }
    };
    if start.cluster.started_on_old_copy() {
        // The error comes only after the whole shutdown, which a timeout or a second signal may cut short.
        tracing::error!("{OLD_COPY_SERVED}");
    }
    match is_cut_off {
        true => start.service.status("Cut off from the other machines: starting again"),
        false => start.service.stopping(),
    }
    if let Some(node) = start.node {
        node.announce_stop();
    }
    start.cluster.hand_over().await;
    // Nobody listens only when both have ended already.
    let _ = stop.send(true);
    while let Some(ended) = clients.join_next().await {
        ended.context("a listener failed while it drained")??;
    }
    admin.await.context("the admin listener failed while it drained")??;
    let is_old_copy = start.cluster.started_on_old_copy();
    if is_cut_off {
        tracing::warn!("cut off from the others: starting again");
        let cause = if is_old_copy { CutOff::OldCopy } else { CutOff::WritesKept };
        return Err(cause.into());
    }
    if is_old_copy {
        bail!(OLD_COPY_SERVED);
    }
    tracing::info!("ended; everything that was acknowledged is kept");
    Ok(())
}

async fn dismissed(start: &Start<'_>) {
    match start.node {
        Some(node) => node.dismissed(&*start.cluster.kv).await,
        None => std::future::pending().await,
    }
}
