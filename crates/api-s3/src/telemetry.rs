//! What is measured and told of each request: one access-log line (target `api_s3::access`), another one if it was slow
//! (`api_s3::slow`), the metrics of [`METRICS`], the `Server-Timing` header, and the span that its trace begins with. One
//! file knows the names.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::request::Parts;
use runtime::{Clock, Foreground, SPANS};
use tokio::sync::OwnedSemaphorePermit;
use tracing::Span;
use tracing::field::Empty;

use crate::address::Target;
use crate::reply::CannotComplete;
use crate::request_checks::only_header;
use crate::slow::SlowLog;

const REQUESTS: &str = "undercroft_http_requests_total";
const DURATION: &str = "undercroft_http_request_duration_seconds";
const BYTES_IN: &str = "undercroft_http_bytes_in_total";
const BYTES_OUT: &str = "undercroft_http_bytes_out_total";
const IN_FLIGHT: &str = "undercroft_http_requests_in_flight";
const SLOW: &str = "undercroft_http_slow_requests_total";

/// Names and descriptions of the metrics.
pub const METRICS: [(&str, &str); 6] = [
    (REQUESTS, "Requests by operation and status."),
    (DURATION, "Seconds from a request's head to the last byte of its reply, by operation."),
    (BYTES_IN, "Bytes of request bodies read."),
    (BYTES_OUT, "Bytes of reply bodies sent."),
    (IN_FLIGHT, "Requests under way."),
    (SLOW, "Requests that took the server too long, by operation."),
];

/// Tells the recorder what the metrics are; once, after it was installed.
pub fn describe_metrics() {
    metrics::describe_counter!(REQUESTS, "Requests by operation and status.");
    metrics::describe_histogram!(
        DURATION,
        metrics::Unit::Seconds,
        "Seconds from a request's head to the last byte of its reply, by operation."
    );
    metrics::describe_counter!(BYTES_IN, metrics::Unit::Bytes, "Bytes of request bodies read.");
    metrics::describe_counter!(BYTES_OUT, metrics::Unit::Bytes, "Bytes of reply bodies sent.");
    metrics::describe_gauge!(IN_FLIGHT, "Requests under way.");
    metrics::describe_counter!(SLOW, "Requests that took the server too long, by operation.");
}

/// In the trace of a request: it is looked up what its sender may do.
pub(crate) fn authorization() -> Span {
    tracing::info_span!(target: SPANS, "authorize")
}

/// What all requests share.
pub(crate) struct Telemetry {
    clock: Arc<dyn Clock>,
    slow: SlowLog,
}

impl Telemetry {
    /// Requests that take the server longer than `slow` are logged.
    pub(crate) fn new(clock: Arc<dyn Clock>, slow: Duration) -> Self {
        Self { clock, slow: SlowLog::new(slow) }
    }
}

/// Counts the bytes of a request's body, and the time that the client let us wait for them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meter(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    bytes: AtomicU64,
    waited_us: AtomicU64,
}

impl Meter {
    /// So many more.
    pub(crate) fn add(&self, bytes: usize) {
        self.0.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// So much longer.
    pub(crate) fn waited(&self, time: Duration) {
        self.0.waited_us.fetch_add(time.as_micros() as u64, Ordering::Relaxed);
    }

    fn bytes(&self) -> u64 {
        self.0.bytes.load(Ordering::Relaxed)
    }

    fn time(&self) -> Duration {
        Duration::from_micros(self.0.waited_us.load(Ordering::Relaxed))
    }
}

/// How long after its beginning a request had passed each step; 0 for those that it has not come to.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Phases {
    /// It was found to be a good request.
    pub(crate) gate: Duration,
    /// Its signature was verified.
    pub(crate) auth: Duration,
    /// It had waited for its turn.
    pub(crate) wait: Duration,
    /// Its reply could begin.
    answer: Duration,
}

impl Phases {
    /// What each step took.
    fn steps(&self) -> [(&'static str, Duration); 5] {
        let Self { gate, auth, wait, answer } = *self;
        let work = if wait.is_zero() { Duration::ZERO } else { answer.saturating_sub(wait) };
        [
            ("gate", gate),
            ("auth", auth.saturating_sub(gate)),
            ("wait", wait.saturating_sub(auth)),
            ("work", work),
            ("total", answer),
        ]
    }
}

/// One request from its head to the last byte of its reply. Written when dropped: also when the client has
/// vanished.
pub(crate) struct Record {
    telemetry: Arc<Telemetry>,
    span: Span,
    started: Duration,
    /// How far it has come.
    pub(crate) phases: Phases,
    /// Since when the reply's next bytes have been waited for, and how long that took before.
    stalled: (Option<Duration>, Duration),
    request_id: String,
    operation: &'static str,
    resource: String,
    status: u16,
    code: &'static str,
    received: Meter,
    sent: u64,
    broken: bool,
    _admission: Option<(OwnedSemaphorePermit, Foreground)>,
}

impl Record {
    /// Of a request that has just begun.
    pub(crate) fn begin(telemetry: Arc<Telemetry>, request_id: String, parts: &Parts) -> Self {
        metrics::gauge!(IN_FLIGHT).increment(1.0);
        let started = telemetry.clock.monotonic();
        // No key: it may say more than a collector should know. The log has it, under the same id.
        let span = tracing::info_span!(
            target: SPANS,
            "request",
            otel.kind = "server",
            otel.name = Empty,
            traceparent = only_header(&parts.headers, "traceparent").ok().flatten(),
            http.request.method = parts.method.as_str(),
            http.request.body.size = Empty,
            http.response.status_code = Empty,
            http.response.body.size = Empty,
            aws.request_id = request_id.as_str(),
            aws.s3.bucket = Empty,
            wait_ms = Empty,
            client_ms = Empty,
            error = Empty,
        );
        Self {
            telemetry,
            span,
            started,
            phases: Phases::default(),
            stalled: (None, Duration::ZERO),
            request_id,
            operation: "Unknown",
            resource: String::new(),
            status: 0,
            code: "",
            received: Meter::default(),
            sent: 0,
            broken: false,
            _admission: None,
        }
    }

    /// The request's id.
    pub(crate) fn request_id(&self) -> &str {
        &self.request_id
    }

    /// What all that is done for it belongs to, in a trace.
    pub(crate) fn span(&self) -> &Span {
        &self.span
    }

    /// The counter of bytes received.
    pub(crate) fn meter(&self) -> Meter {
        self.received.clone()
    }

    /// Time since the beginning.
    pub(crate) fn elapsed(&self) -> Duration {
        self.now().saturating_sub(self.started)
    }

    fn now(&self) -> Duration {
        self.telemetry.clock.monotonic()
    }

    /// What it asks for.
    pub(crate) fn about(&mut self, operation: &'static str, target: &Target) {
        self.operation = operation;
        self.resource = target.resource();
        if !self.span.is_disabled() {
            self.span.record("otel.name", operation);
            self.span.record("aws.s3.bucket", target.bucket().map(|bucket| bucket.as_str()));
        }
    }

    /// Keeps the request's place until it is over, and background work out of its way.
    pub(crate) fn admit(&mut self, permit: OwnedSemaphorePermit, foreground: Foreground) {
        self._admission = Some((permit, foreground));
    }

    /// What is answered; `code` is empty for a success.
    pub(crate) fn answer(&mut self, status: u16, code: &'static str) {
        self.status = status;
        self.code = code;
    }

    /// Its reply begins now: the value of `Server-Timing`.
    pub(crate) fn answered(&mut self) -> String {
        self.phases.answer = self.elapsed();
        server_timing(&self.phases.steps())
    }

    /// The client could take more of the reply, and there is nothing yet.
    pub(crate) fn stalls(&mut self) {
        if self.stalled.0.is_none() {
            self.stalled.0 = Some(self.now());
        }
    }

    /// There is, or never will be.
    pub(crate) fn goes_on(&mut self) {
        if let Some(since) = self.stalled.0.take() {
            self.stalled.1 += self.now().saturating_sub(since);
        }
    }

    /// So many more bytes of the reply were handed over.
    pub(crate) fn sent(&mut self, bytes: usize) {
        self.sent += bytes as u64;
    }

    /// The reply cannot be completed.
    pub(crate) fn broken(&mut self, why: &str) -> CannotComplete {
        self.broken = true;
        self.span.record("error", why);
        tracing::error!(
            request_id = %self.request_id,
            operation = self.operation,
            resource = ?self.resource,
            why,
            "a reply was broken off"
        );
        CannotComplete
    }

    /// Says so if the server was slow. What it waited for the client is not its doing.
    fn tell_if_slow(&mut self, elapsed: Duration) {
        if self.phases.answer.is_zero() {
            // The client has left before.
            self.phases.answer = elapsed;
        }
        let (client, read) = (self.received.time(), self.stalled.1);
        let took = self.phases.answer.saturating_sub(client) + read;
        let slow = &self.telemetry.slow;
        if !slow.is_slow(took, self.received.bytes() + self.sent) {
            return;
        }
        metrics::counter!(SLOW, "operation" => self.operation).increment(1);
        let Some(left_out) = slow.line(self.started + elapsed) else { return };
        let [(_, gate), (_, auth), (_, wait), (_, work), _] = self.phases.steps();
        tracing::warn!(
            target: "api_s3::slow",
            request_id = %self.request_id,
            operation = self.operation,
            resource = ?self.resource,
            status = self.status,
            ms = ms(took),
            gate_ms = ms(gate),
            auth_ms = ms(auth),
            wait_ms = ms(wait),
            work_ms = ms(work.saturating_sub(client)),
            read_ms = ms(read),
            client_ms = ms(client),
            left_out = Some(left_out).filter(|lines| *lines > 0),
            "a slow request"
        );
    }

    fn end_span(&self, received: u64) {
        if self.span.is_disabled() {
            return;
        }
        self.span.record("http.request.body.size", received);
        self.span.record("http.response.body.size", self.sent);
        self.span.record("wait_ms", ms(self.phases.wait.saturating_sub(self.phases.auth)));
        self.span.record("client_ms", ms(self.received.time()));
        if self.status > 0 {
            self.span.record("http.response.status_code", self.status);
        }
        if self.status >= 500 {
            self.span.record("error", self.code);
        }
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        self.goes_on();
        let elapsed = self.elapsed();
        let received = self.received.bytes();
        metrics::gauge!(IN_FLIGHT).decrement(1.0);
        let status = status_text(self.status);
        metrics::counter!(REQUESTS, "operation" => self.operation, "status" => status).increment(1);
        metrics::histogram!(DURATION, "operation" => self.operation).record(elapsed.as_secs_f64());
        metrics::counter!(BYTES_IN).increment(received);
        metrics::counter!(BYTES_OUT).increment(self.sent);
        tracing::info!(
            target: "api_s3::access",
            request_id = %self.request_id,
            operation = self.operation,
            resource = ?self.resource,
            status = self.status,
            code = self.code,
            bytes_in = received,
            bytes_out = self.sent,
            ms = ms(elapsed),
            broken = self.broken,
        );
        self.tell_if_slow(elapsed);
        self.end_span(received);
    }
}

fn ms(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

/// Labels without allocation; 0 is a request whose client left before there was an answer.
fn status_text(status: u16) -> &'static str {
    match status {
        0 => "aborted",
        200 => "200",
        204 => "204",
        206 => "206",
        304 => "304",
        400 => "400",
        403 => "403",
        404 => "404",
        405 => "405",
        409 => "409",
        411 => "411",
        412 => "412",
        416 => "416",
        500 => "500",
        501 => "501",
        503 => "503",
        507 => "507",
        _ => "other",
    }
}

/// The value of `Server-Timing`: phases in milliseconds.
fn server_timing(phases: &[(&str, Duration)]) -> String {
    use std::fmt::Write as _;
    let mut text = String::with_capacity(phases.len() * 20);
    for (name, duration) in phases {
        let separator = if text.is_empty() { "" } else { ", " };
        let _ = write!(text, "{separator}{name};dur={:.3}", ms(*duration));
    }
    text
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use runtime::SimClock;

    use super::*;

    #[test]
    fn timing_is_in_milliseconds() {
        let phases = [("auth", Duration::from_micros(31)), ("total", Duration::from_millis(2))];
        assert_eq!(server_timing(&phases), "auth;dur=0.031, total;dur=2.000");
    }

    /// What is logged of a request.
    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl std::io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn logged(passes: impl FnOnce(&SimClock, &mut Record)) -> String {
        let (lines, clock) = (Lines::default(), Arc::new(SimClock::default()));
        let writer = lines.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_max_level(tracing::Level::WARN)
            .with_ansi(false)
            .with_writer(move || writer.clone())
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            let telemetry = Telemetry::new(clock.clone(), Duration::from_secs(1));
            let (parts, ()) = http::Request::new(()).into_parts();
            let mut record = Record::begin(Arc::new(telemetry), "ID".to_owned(), &parts);
            passes(&clock, &mut record);
        });
        String::from_utf8(lines.0.lock().clone()).expect("text")
    }

    #[test]
    fn only_the_servers_own_slowness_is_logged() {
        let (half, long) = (Duration::from_millis(500), Duration::from_secs(60));
        let slow_client = logged(|clock, record| {
            clock.advance(half + long);
            record.meter().waited(long);
            record.answered();
            clock.advance(long);
        });
        assert_eq!(slow_client, "");
        let slow_answer = logged(|clock, record| {
            clock.advance(3 * half + long);
            record.meter().waited(long);
            record.answer(200, "");
            record.answered();
        });
        for part in
            ["a slow request", "request_id=ID", "status=200", " ms=1500.0", "client_ms=60000.0"]
        {
            assert!(slow_answer.contains(part), "{part} in {slow_answer}");
        }
        let slow_body = logged(|clock, record| {
            clock.advance(half);
            record.answered();
            for _ in 0..3 {
                clock.advance(long);
                record.stalls();
                clock.advance(half);
                record.goes_on();
            }
        });
        assert!(slow_body.contains("read_ms=1500.0"), "{slow_body}");
        let gave_up = logged(|clock, _| clock.advance(3 * half));
        assert!(gave_up.contains("status=0"), "{gave_up}");
    }

    #[test]
    fn every_status_that_an_error_can_have_is_a_label() {
        for code in crate::error::Code::ALL {
            assert_ne!(status_text(code.status_code()), "other", "{code:?}");
        }
    }
}
