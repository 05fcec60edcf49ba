//! The log of a server: its format, its destinations, its filter, its last warnings, and the report of panics.
//!
//! The thread that logs formats the line and appends it to a bounded queue; one thread for each destination writes the queue. A destination
//! that is full or hangs therefore costs lines and never delays a request. A process must call [`flush`] before it exits.
//!
//! Not here: the contents of access lines (crate `front`), traces (crate `otlp`) and flags (crate `undercroft`).

mod destination;
mod fields;
mod file;
mod filter;
mod journal;
mod level;
mod panics;
mod queue;
mod routes;
mod warnings;

use std::sync::OnceLock;
use std::time::Duration;

use otlp::Spans;
use runtime::Runtime;
use tracing_subscriber::Layer as _;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

pub use destination::{AccessLog, LogDestination, OpenError};
pub use file::FileRotation;
pub use filter::{InvalidFilter, LogFilter};
pub use level::LevelControl;
use level::{AccessLevel, CallsiteFilter};
pub use queue::BatchWriter;
use routes::LogRoutes;
use warnings::RecentWarnings;
pub use warnings::{LoggedWarning, WARNINGS_MAX};

/// The longest wait of [`flush`] for one destination.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);

static LOGGER: OnceLock<Logger> = OnceLock::new();

struct Logger {
    routes: LogRoutes,
    control: LevelControl,
    warnings: RecentWarnings,
}

/// The form of a line. The journal has a form of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One readable line for each event.
    Text,
    /// One JSON object for each event.
    Json,
}

/// The configuration of the log.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The form of a line.
    pub format: LogFormat,
    /// The filter at the start.
    pub filter: LogFilter,
    /// The destination of all lines but access lines.
    pub destination: LogDestination,
    /// Applies if `destination` is a file.
    pub rotation: Option<FileRotation>,
    /// The destination of access lines; `None` for that of the other lines.
    pub access: Option<AccessLog>,
    /// Applies if the access log has a file of its own.
    pub access_rotation: Option<FileRotation>,
    /// The targets of access lines.
    pub access_targets: &'static [&'static str],
}

/// Installs the log, the collection of `spans` and the panic hook. Only the first call counts.
///
/// # Errors
/// When a destination cannot be opened.
pub fn start(options: &LogOptions, spans: Option<Spans>) -> Result<(), OpenError> {
    let routes = LogRoutes::open(options)?;
    let access = AccessLevel::new(options.access.as_ref(), options.access_targets);
    let (targets, control) = LevelControl::new(options.filter.clone(), access);
    let warnings = RecentWarnings::new(Runtime::real().clock, options.access_targets);
    let logger = Logger { routes: routes.clone(), control, warnings: warnings.clone() };
    if LOGGER.set(logger).is_err() {
        return Ok(());
    }
    let registry = tracing_subscriber::registry();
    match spans {
        // One filter for all layers is cheaper than one for each.
        None => {
            let lines = routes.layer(options.format).and_then(warnings);
            registry.with(CallsiteFilter(targets)).with(lines).init();
        }
        Some(spans) => {
            let lines = routes.layer(options.format).and_then(warnings).with_filter(targets);
            registry.with(lines).with(spans.with_filter(Spans::filter())).init();
        }
    }
    panics::install_hook(flush);
    Ok(())
}

/// The filter of this process; `None` before [`start`].
pub fn level_control() -> Option<&'static LevelControl> {
    LOGGER.get().map(|logger| &logger.control)
}

/// The last warnings and errors that the filter has let pass, the newest first. Empty before [`start`].
pub fn recent_warnings() -> Vec<LoggedWarning> {
    LOGGER.get().map(|logger| logger.warnings.list()).unwrap_or_default()
}

/// Waits until the queued lines are written, but at most a second each for the log and the access log.
pub fn flush() {
    if let Some(logger) = LOGGER.get() {
        logger.routes.drain(FLUSH_LIMIT);
    }
}
