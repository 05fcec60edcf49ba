//! Decides what a panic ends.
//!
//! By default a panic unwinds, and ends only its request, job or thread. Work that the process cannot do without declares
//! itself *essential*. The server's panic hook then aborts before any destructor runs on half-changed state: a restart
//! recovers, and a hang does not.

use std::any::Any;
use std::cell::Cell;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;

/// Libraries start these threads, so only a name can declare them. Every commit depends on the flushes of the embedded
/// database.
const ESSENTIAL_LIBRARY_THREADS: [&str; 1] = ["fjall:worker"];

thread_local! {
    static IS_ESSENTIAL: Cell<bool> = const { Cell::new(false) };
}

/// A caught panic, with its message. The panic hook has logged the place.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a fault of this program: {0}")]
pub struct Panicked(String);

/// Runs `work` on this thread. In a server, any panic in it ends the process.
pub fn run_essential<T>(work: impl FnOnce() -> T) -> T {
    let was_essential = IS_ESSENTIAL.replace(true);
    let result = work();
    IS_ESSENTIAL.set(was_essential);
    result
}

/// Whether a panic on this thread must end the process.
pub fn is_essential_thread() -> bool {
    IS_ESSENTIAL.get()
        || std::thread::current()
            .name()
            .is_some_and(|name| ESSENTIAL_LIBRARY_THREADS.contains(&name))
}

/// Runs `work`, and turns its panic into an error.
///
/// # Errors
/// When `work` panics. It may have left its captures half changed.
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> Result<T, Panicked> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|payload| Panicked(message_of(&*payload)))
}

/// As [`catch_panic`], for a future.
///
/// # Errors
/// When a poll of `work` panics.
pub async fn catch_async_panic<F: Future>(work: F) -> Result<F::Output, Panicked> {
    let mut work = std::pin::pin!(work);
    poll_fn(|cx| match catch_panic(|| work.as_mut().poll(cx)) {
        Ok(polled) => polled.map(Ok),
        Err(panicked) => Poll::Ready(Err(panicked)),
    })
    .await
}

fn message_of(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().copied();
    let text = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("it panicked").to_owned()
}
