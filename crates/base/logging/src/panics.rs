//! Logs panics, and ends the process when other threads depend on the one that panicked.

/// The name of the async runtime's threads: a panic on one of them ends a request, not the process.
pub const WORKER_THREAD: &str = "undercroft-worker";

/// A panic in a request's task ends that request. A panic in any other thread (the commit thread, a drive's writer) would leave others
/// waiting without end, so the process calls `flush` and aborts, and a restart recovers.
pub(crate) fn install_hook(flush: fn()) {
    std::panic::set_hook(Box::new(move |info| {
        let thread = std::thread::current();
        let name = thread.name().unwrap_or("unnamed");
        let place = info.location().map(ToString::to_string).unwrap_or_default();
        let payload = info.payload_as_str().unwrap_or("no message");
        let backtrace = std::backtrace::Backtrace::capture();
        tracing::error!(thread = name, place, %backtrace, "a fault of ours (panic): {payload}");
        if name != WORKER_THREAD {
            tracing::error!("this thread cannot be done without: ending the process");
            flush();
            std::process::abort();
        }
    }));
}
