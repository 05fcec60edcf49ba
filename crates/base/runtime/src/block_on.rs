//! Lets a thread wait for a future, although the async runtime may end first.
//!
//! A server that stops abandons its threads, because they may hang on a disk. Tokio then ends its timers, and a thread
//! that still polls one panics.

use std::future::pending;

use tokio::runtime::Handle;

/// The async runtime has ended, and the work was dropped as a task would be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the server is stopping")]
pub struct ShutDown;

/// Runs `work` on this thread, with the timers and sockets of `executor`. Blocks.
///
/// # Errors
/// When `executor` ends before `work` does.
pub fn block_on<T>(executor: &Handle, work: impl Future<Output = T>) -> Result<T, ShutDown> {
    // Tokio cancels all tasks before it ends the timers, so this task gives notice in time.
    let mut sentinel = executor.spawn(pending::<()>());
    let _ends_with_this_call = AbortOnDrop(sentinel.abort_handle());
    executor.block_on(async {
        tokio::select! {
            // The timers of `work` must not be polled after the notice.
            biased;
            _ = &mut sentinel => Err(ShutDown),
            done = work => Ok(done),
        }
    })
}

struct AbortOnDrop(tokio::task::AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::mpsc;
    use std::time::Duration;

    use super::{ShutDown, block_on};
    use crate::{Runtime, spawn_thread};

    const HOUR: Duration = Duration::from_secs(3600);

    fn executor() -> tokio::runtime::Runtime {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.worker_threads(2).enable_time().build().expect("a runtime")
    }

    #[test]
    fn work_that_ends_gives_its_result() {
        let executor = executor();
        let work = async {
            Runtime::real().clock.sleep(Duration::from_millis(1)).await;
            7
        };
        assert_eq!(block_on(executor.handle(), work), Ok(7));
    }

    #[test]
    fn a_thread_that_waits_for_a_timer_outlives_the_runtime_without_a_panic() {
        let executor = executor();
        let handle = executor.handle().clone();
        let (report_wait, waits) = mpsc::channel();
        let (report_outcome, outcome) = mpsc::channel();
        let work = async move {
            let clock = Runtime::real().clock;
            tokio::select! {
                biased;
                () = clock.sleep(HOUR) => {}
                () = async {
                    report_wait.send(()).expect("the test waits");
                    pending::<()>().await;
                } => {}
            }
        };
        let thread = spawn_thread("waiter", move || {
            report_outcome.send(block_on(&handle, work)).expect("the test waits");
        });
        waits.recv().expect("the timer is set");
        drop(executor);
        assert_eq!(outcome.recv(), Ok(Err(ShutDown)));
        thread.expect("a thread").join();
    }

    #[test]
    fn work_does_not_begin_after_the_runtime_has_ended() {
        let executor = executor();
        let handle = executor.handle().clone();
        drop(executor);
        let work = async { Runtime::real().clock.sleep(HOUR).await };
        assert_eq!(block_on(&handle, work), Err(ShutDown));
    }
}
