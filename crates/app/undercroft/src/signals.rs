//! Asking the process to end.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use runtime::Clock;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::AbortHandle;

/// Exit code when a signal ends the process at once: that of a process ended by SIGINT.
const IMPATIENT: i32 = 130;
/// Time from the first signal until the process exits, whatever still hangs.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);

/// The signals that ask the process to end.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    /// From now on SIGTERM and SIGINT end the process no more by themselves. To be called before anybody is told that
    /// the process is there.
    ///
    /// # Errors
    /// When the handlers cannot be installed.
    pub(crate) fn listen() -> std::io::Result<Self> {
        let terminate = signal(SignalKind::terminate())?;
        Ok(Self { terminate, interrupt: signal(SignalKind::interrupt())? })
    }

    /// Waits for the first SIGTERM or SIGINT. From then on, a second one ends the process at once; everything that
    /// was acknowledged is durable by then anyway.
    pub(crate) async fn asked_to_end(mut self, clock: Arc<dyn Clock>) {
        let name = self.next().await;
        tracing::info!("{name}: finishing what is under way (once more to end at once)");
        tokio::spawn(async move {
            tokio::select! {
                _ = self.next() => {}
                () = clock.sleep(SHUTDOWN_TIMEOUT) => {
                    tracing::error!("the shutdown takes too long, perhaps because a disk hangs: exiting now. This exit loses no acknowledged write");
                    exit(1);
                }
            }
            tracing::warn!("ending at once, as asked");
            exit(IMPATIENT);
        });
    }

    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

/// Lets a signal end the process during the start of a machine, until the caller aborts the handle.
///
/// The kernel does that itself, with two exceptions. It drops the signals that process 1 of a container does not handle. And
/// when machines share a process, the first one that serves has installed handlers for all.
///
/// # Errors
/// When the handlers cannot be installed.
pub(crate) fn guard_start(shares_process: bool) -> std::io::Result<Option<AbortHandle>> {
    if std::process::id() != 1 && !shares_process {
        return Ok(None);
    }
    let mut signals = Signals::listen()?;
    let task = tokio::spawn(async move {
        tracing::info!("{}: ending during the start", signals.next().await);
        exit(IMPATIENT);
    });
    Ok(Some(task.abort_handle()))
}

/// `idle`: waits for SIGTERM or SIGINT. The image has no `sleep`, and Kubernetes runs commands only in a running container.
///
/// # Errors
/// When the handlers cannot be installed.
pub(crate) async fn idle() -> anyhow::Result<()> {
    let mut signals = Signals::listen().context("signals cannot be received")?;
    eprintln!("No server runs in this container. It waits for SIGTERM.");
    signals.next().await;
    Ok(())
}

fn exit(code: i32) -> ! {
    logging::flush();
    std::process::exit(code)
}
