//! Where logs go, and what happens when code panics.

mod access;
mod lines;
mod options;

use std::io::{self, IsTerminal as _};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::Context as _;
use front::ACCESS_LOG_TARGETS;
use otlp::Spans;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

pub(crate) use access::AccessLog;
use lines::Lines;
pub(crate) use options::{LogFormat, LogLevel};

/// Name of the runtime's threads: a panic on one of them ends a request, not the process.
pub(crate) const WORKER_THREAD: &str = "undercroft-worker";

/// Libraries whose own messages repeat ours, or tell clients' mistakes as errors.
const QUIET: [(&str, LevelFilter); 6] = [
    ("hyper", LevelFilter::WARN),
    ("hyper_util", LevelFilter::WARN),
    ("fjall", LevelFilter::WARN),
    ("lsm_tree", LevelFilter::WARN),
    // Elections and replicas that do not answer are told by health, and by the engine in its own words.
    ("openraft", LevelFilter::ERROR),
    // For traces alone.
    (runtime::SPANS, LevelFilter::OFF),
];

/// How long the end of the process waits for the access log.
const DRAIN: Duration = Duration::from_secs(1);

static DESTINATIONS: OnceLock<Destinations> = OnceLock::new();

/// Sends logs to standard error, access lines to `access` and traces to `spans`, and makes panics visible. Only the first call counts.
///
/// # Errors
/// When the access log cannot be opened.
pub(crate) fn start(
    format: LogFormat,
    level: LogLevel,
    access: &AccessLog,
    spans: Option<Spans>,
) -> anyhow::Result<()> {
    let stderr = Lines::new(io::stderr()).context("the system gives no thread for the log")?;
    let destinations = Destinations { access: access.open(&stderr)?, stderr };
    if DESTINATIONS.set(destinations.clone()).is_err() {
        return Ok(());
    }
    let has_colours = io::stderr().is_terminal() && access.takes_colours();
    let (registry, targets) = (tracing_subscriber::registry(), targets(level.filter(), access));
    match spans {
        // One filter for all is cheaper than one for each.
        None => registry.with(targets).with(lines(format, destinations, has_colours)).init(),
        Some(spans) => {
            let lines = lines(format, destinations, has_colours).with_filter(targets);
            registry.with(lines).with(spans.with_filter(Spans::filter())).init();
        }
    }
    install_panic_hook();
    Ok(())
}

/// Gives the queued access lines a moment to reach their destination.
pub(crate) fn finish() {
    if let Some(destinations) = DESTINATIONS.get() {
        destinations.access.drain(DRAIN);
    }
}

fn lines<S>(
    format: LogFormat,
    to: Destinations,
    has_colours: bool,
) -> Box<dyn Layer<S> + Send + Sync>
where
    S: Subscriber + for<'s> LookupSpan<'s>,
{
    let lines = tracing_subscriber::fmt::layer().with_writer(to);
    match format {
        LogFormat::Human => lines.with_target(false).with_ansi(has_colours).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    }
}

/// Everything from `level` on, with the limits of [`QUIET`]. An access log with a destination of its own is written at any level.
fn targets(level: LevelFilter, access: &AccessLog) -> Targets {
    let quiet = QUIET.map(|(target, limit)| (target, limit.min(level)));
    let access = match access {
        AccessLog::Stderr => level,
        AccessLog::Stdout | AccessLog::File(_) => level.max(LevelFilter::INFO),
        AccessLog::Off => LevelFilter::OFF,
    };
    let access = ACCESS_LOG_TARGETS.map(|target| (target, access));
    Targets::new().with_default(level).with_targets(quiet).with_targets(access)
}

#[derive(Clone)]
struct Destinations {
    stderr: Lines,
    access: Lines,
}

/// The way of one line to its destination.
enum Line<'a> {
    Immediate(&'a Lines),
    Queued(&'a Lines),
}

impl<'a> MakeWriter<'a> for Destinations {
    type Writer = Line<'a>;

    fn make_writer(&'a self) -> Line<'a> {
        Line::Immediate(&self.stderr)
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Line<'a> {
        match ACCESS_LOG_TARGETS.contains(&event.target()) {
            true => Line::Queued(&self.access),
            false => self.make_writer(),
        }
    }
}

impl io::Write for Line<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self {
            Self::Immediate(lines) => lines.write_now(line)?,
            Self::Queued(lines) => lines.queue(line),
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A panic in a request's task is a fault that ends that request. A panic in any other thread (the commit
/// thread, a drive's writer) would leave others waiting for ever: the process ends, and a restart recovers.
fn install_panic_hook() {
    std::panic::set_hook(Box::new(|info| {
        let thread = std::thread::current();
        let name = thread.name().unwrap_or("unnamed");
        let place = info.location().map(ToString::to_string).unwrap_or_default();
        let payload = info.payload_as_str().unwrap_or("no message");
        let backtrace = std::backtrace::Backtrace::capture();
        tracing::error!(thread = name, place, %backtrace, "a fault of ours (panic): {payload}");
        if name != WORKER_THREAD {
            tracing::error!("this thread cannot be done without: ending the process");
            std::process::abort();
        }
    }));
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn libraries_are_never_louder_than_asked_for() {
        let debug = targets(LevelFilter::DEBUG, &AccessLog::Stderr);
        assert!(debug.would_enable("objects::put", &Level::DEBUG));
        assert!(debug.would_enable("hyper::proto", &Level::WARN));
        assert!(!debug.would_enable("hyper::proto", &Level::INFO));
        assert!(!debug.would_enable(runtime::SPANS, &Level::ERROR));
        let error = targets(LevelFilter::ERROR, &AccessLog::Stderr);
        assert!(!error.would_enable("hyper::proto", &Level::WARN));
        assert!(!error.would_enable("api_s3::access", &Level::INFO));
    }

    #[test]
    fn the_access_log_follows_its_own_flag() {
        let logs = |level, flag: &str| {
            let targets = targets(level, &flag.parse().expect("a destination"));
            ACCESS_LOG_TARGETS.map(|target| targets.would_enable(target, &Level::INFO))
        };
        assert_eq!(logs(LevelFilter::INFO, "stderr"), [true; 4]);
        assert_eq!(logs(LevelFilter::DEBUG, "off"), [false; 4]);
        assert_eq!(logs(LevelFilter::ERROR, "stdout"), [true; 4]);
    }
}
