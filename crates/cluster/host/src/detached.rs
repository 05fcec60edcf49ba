//! Threads for calls to a disk that may never return.

use runtime::spawn_thread;
use tokio::sync::oneshot;

/// Runs `job`, which may hang in a call of the operating system, on a detached thread. An
/// error means that `job` panicked, or that there are no threads left.
pub fn on_thread<T: Send + 'static>(
    name: &str,
    job: impl FnOnce() -> T + Send + 'static,
) -> oneshot::Receiver<T> {
    let (reply, answer) = oneshot::channel();
    let started = spawn_thread(name, move || {
        // The caller may have stopped waiting.
        let _ = reply.send(job());
    });
    match started {
        Ok(thread) => thread.detach(),
        Err(error) => tracing::warn!(%error, name, "the system gives no threads"),
    }
    answer
}
