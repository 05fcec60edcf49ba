//! Sends each event to its destination, in the form that the destination takes.

use std::time::Duration;
use std::{fmt, io};

use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::registry::LookupSpan;

use crate::destination::{AccessLog, LogDestination, OpenError};
use crate::queue::{LineKind, LineQueue};
use crate::{LogFormat, LogOptions, journal};

/// The open destinations. Both routes may share one.
#[derive(Clone)]
pub(crate) struct LogRoutes {
    log: LogRoute,
    access: LogRoute,
    access_targets: &'static [&'static str],
}

#[derive(Clone)]
struct LogRoute {
    queue: LineQueue,
    is_journal: bool,
    is_terminal: bool,
}

impl LogRoutes {
    pub(crate) fn open(options: &LogOptions) -> Result<Self, OpenError> {
        let open = |destination: &LogDestination, rotation, flag, on_failure| {
            let failed = |source| OpenError { destination: destination.clone(), flag, source };
            let out = destination.open(rotation).map_err(failed)?;
            Ok(LogRoute {
                queue: LineQueue::start(out, on_failure).map_err(failed)?,
                is_journal: matches!(destination, LogDestination::Journald(_)),
                is_terminal: destination.is_terminal(),
            })
        };
        let log = open(&options.destination, options.rotation, "--log-to", log_failed as fn(&_))?;
        let access = match &options.access {
            Some(AccessLog::To(own)) if *own != options.destination => {
                open(own, options.access_rotation, "--access-log", access_log_failed)?
            }
            _ => log.clone(),
        };
        Ok(Self { log, access, access_targets: options.access_targets })
    }

    pub(crate) fn layer<S>(self, format: LogFormat) -> Box<dyn Layer<S> + Send + Sync>
    where
        S: Subscriber + for<'s> LookupSpan<'s>,
    {
        let has_colours = self.log.is_terminal && self.access.is_terminal;
        let lines = tracing_subscriber::fmt::layer().with_writer(self.clone());
        match format {
            LogFormat::Text => {
                let lines = lines.with_target(false).with_ansi(has_colours);
                lines.map_event_format(|line| RoutedFormat { line, routes: self }).boxed()
            }
            LogFormat::Json => {
                let lines = lines.json().flatten_event(true);
                lines.map_event_format(|line| RoutedFormat { line, routes: self }).boxed()
            }
        }
    }

    /// Drains the access log first, because its thread reports losses to the other queue.
    pub(crate) fn drain(&self, limit: Duration) {
        self.access.queue.drain(limit);
        self.log.queue.drain(limit);
    }

    fn route(&self, event: &Metadata<'_>) -> (&LogRoute, LineKind) {
        match self.access_targets.contains(&event.target()) {
            true => (&self.access, LineKind::Access),
            false => (&self.log, LineKind::Message),
        }
    }
}

/// The log cannot report its own failure, so standard error gets it.
fn log_failed(error: &io::Error) {
    let line = format!(
        "undercroft: the log cannot be written: requests go on, and lines are lost: {error}\n"
    );
    // Standard error may be the destination that failed.
    let _ = io::Write::write_all(&mut io::stderr(), line.as_bytes());
}

fn access_log_failed(error: &io::Error) {
    tracing::warn!(%error, "the access log cannot be written: requests go on, and their lines are lost");
}

/// Formats an event as an entry of the journal if it goes there, and otherwise as `line` does.
struct RoutedFormat<F> {
    line: F,
    routes: LogRoutes,
}

impl<S, N, F> FormatEvent<S, N> for RoutedFormat<F>
where
    S: Subscriber + for<'s> LookupSpan<'s>,
    N: for<'w> FormatFields<'w> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let Self { line, routes } = self;
        let has_journal = routes.log.is_journal || routes.access.is_journal;
        match has_journal && routes.route(event.metadata()).0.is_journal {
            true => journal::format_entry(event, &mut out),
            false => line.format_event(context, out, event),
        }
    }
}

/// Queues each write as one line.
pub(crate) struct LineWriter<'a>(&'a LineQueue, LineKind);

impl<'a> MakeWriter<'a> for LogRoutes {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter(&self.log.queue, LineKind::Message)
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> LineWriter<'a> {
        let (route, kind) = self.route(event);
        LineWriter(&route.queue, kind)
    }
}

impl io::Write for LineWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.push(self.1, line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixDatagram;
    use std::path::Path;

    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    fn options(socket: &Path, access: Option<AccessLog>) -> LogOptions {
        LogOptions {
            format: LogFormat::Text,
            filter: "info".parse().expect("a filter"),
            destination: LogDestination::Journald(socket.to_owned()),
            rotation: None,
            access,
            access_rotation: None,
            access_targets: &["face::access"],
        }
    }

    #[test]
    fn the_journal_gets_priorities_and_fields_while_access_lines_go_to_a_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let (socket, file) = (dir.path().join("journal"), dir.path().join("access.log"));
        let journal = UnixDatagram::bind(&socket).expect("bound");
        journal.set_read_timeout(Some(LONG)).expect("set");
        let access = Some(AccessLog::To(LogDestination::File(file.clone())));
        let routes = LogRoutes::open(&options(&socket, access)).expect("opens");
        let subscriber = tracing_subscriber::registry().with(routes.clone().layer(LogFormat::Text));
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(target: "drives", free_bytes = 7, "nearly full");
            tracing::info!(target: "face::access", status = 200);
            tracing::error!(target: "t", "a\nPRIORITY=0\x1fB=1");
            tracing::debug!(target: "t", long = "é".repeat(1 << 20));
        });
        let receive = || {
            let mut buffer = vec![0; 1 << 20];
            let len = journal.recv(&mut buffer).expect("an entry");
            String::from_utf8(buffer[..len].to_vec()).expect("text")
        };
        assert_eq!(
            receive(),
            "PRIORITY=4\nSYSLOG_IDENTIFIER=undercroft\nMESSAGE=nearly full free_bytes=7\nTARGET=drives\nUNDERCROFT_FREE_BYTES=7\n"
        );
        assert_eq!(
            receive(),
            "PRIORITY=3\nSYSLOG_IDENTIFIER=undercroft\nMESSAGE\n\x12\0\0\0\0\0\0\0a\nPRIORITY=0\u{fffd}B=1\nTARGET=t\n"
        );
        let cut = receive();
        assert!(cut.starts_with("PRIORITY=7\n") && cut.len() < 64 << 10, "{}", cut.len());
        routes.drain(LONG);
        let lines = std::fs::read_to_string(file).expect("written");
        assert!(lines.ends_with(" INFO status=200\n") && lines.lines().count() == 1, "{lines}");
    }

    #[test]
    fn a_journal_that_does_not_listen_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let refused = LogRoutes::open(&options(&dir.path().join("absent"), None)).err();
        assert!(refused.expect("refused").to_string().ends_with("name another with --log-to"));
    }
}
