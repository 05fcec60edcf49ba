//! Runs calls that may hang under a time limit.

use std::time::Duration;

use host::cluster::on_thread;
use runtime::RealClock;

/// The longest wait for one answer.
#[derive(Clone, Copy)]
pub(crate) struct TimeLimit(pub(crate) Duration);

impl TimeLimit {
    /// The output of `work`, or `None` when it is late.
    pub(crate) async fn wait<T>(self, work: impl Future<Output = T>) -> Option<T> {
        runtime::timeout(&RealClock::new(), self.0, work).await
    }

    /// Runs `call` on a thread of its own, and abandons the thread when it is late.
    pub(crate) async fn blocking<T: Send + 'static>(
        self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.wait(on_thread("doctor", call)).await?.ok()
    }
}
