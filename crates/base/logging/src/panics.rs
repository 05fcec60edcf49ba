//! Logs panics, and ends the process when other threads depend on the one that panicked.

/// After a panic in an essential thread (see [`runtime::spawn_essential`]), the hook calls `flush` and aborts. Any other
/// panic unwinds.
pub(crate) fn install_hook(flush: fn()) {
    std::panic::set_hook(Box::new(move |info| {
        let thread = std::thread::current();
        let name = thread.name().unwrap_or("unnamed");
        let place = info.location().map(ToString::to_string).unwrap_or_default();
        let payload = info.payload_as_str().unwrap_or("no message");
        let backtrace = std::backtrace::Backtrace::capture();
        tracing::error!(thread = name, place, %backtrace, "a fault of ours (panic): {payload}");
        if runtime::is_essential_thread() {
            tracing::error!("this thread cannot be done without: ending the process");
            flush();
            std::process::abort();
        }
    }));
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::Command;

    const THREAD_VARIABLE: &str = "PANICKING_THREAD";
    const SIGABRT: i32 = 6;

    /// The hook belongs to the whole process, so each case runs this test again in a child.
    #[test]
    fn only_an_essential_thread_ends_the_process() {
        if let Some(name) = std::env::var_os(THREAD_VARIABLE) {
            super::install_hook(|| ());
            let thread = match name.to_str().expect("text") {
                "commit" => runtime::spawn_essential("commit", || panic!("on purpose")),
                name => runtime::spawn_thread(name, || {
                    runtime::run_essential(|| ());
                    panic!("on purpose")
                }),
            };
            thread.expect("a thread").join();
            return;
        }
        // A core dump must not land in the sources.
        let dir = tempfile::tempdir().expect("a directory");
        for (name, signal) in
            [("scan", None), ("commit", Some(SIGABRT)), ("fjall:worker", Some(SIGABRT))]
        {
            let child = Command::new(std::env::current_exe().expect("this program"))
                .arg("only_an_essential_thread_ends_the_process")
                .env(THREAD_VARIABLE, name)
                .current_dir(dir.path())
                .output()
                .expect("a child");
            assert_eq!(child.status.signal(), signal, "{name}");
            assert_eq!(child.status.success(), signal.is_none(), "{name}");
        }
    }
}
