//! `undercroft trace`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{ErrorKind, Write as _};
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use control::trace::{MachineTrace, TraceRequests, TraceState};
use control::transport::client;
use request_trace::{StatusPattern, TraceFilter, TracedRequest};
use runtime::{Clock as _, RealClock};
use serde::Serialize;
use types::units::ByteSize;
use types::{BucketName, NodeId, TableName, UnixMillis};

use super::CallArgs;
use crate::{output, process, values};

const POLL_PAUSE: Duration = Duration::from_millis(100);

/// `trace`.
#[derive(Debug, Args)]
pub struct TraceArgs {
    /// Show only requests to this bucket.
    #[arg(long, value_name = "NAME", value_parser = |text: &str| BucketName::new(text))]
    bucket: Option<BucketName>,
    /// Show only requests that name this table; with --bucket, either one.
    #[arg(long, value_name = "NAME", value_parser = |text: &str| TableName::new(text))]
    table: Option<TableName>,
    /// Show only these statuses, such as 404,5xx,aborted.
    ///
    /// DynamoDB refuses with 400, also when it denies access. With `aborted`, the client left or the reply broke off.
    #[arg(long = "status", value_name = "STATUS", value_delimiter = ',')]
    statuses: Vec<StatusPattern>,
    /// Show only requests that took longer, such as 500ms.
    ///
    /// Long polls are left out.
    #[arg(long, value_name = "TIME", value_parser = threshold)]
    slower_than: Option<Duration>,
    #[command(flatten)]
    call: CallArgs,
}

impl TraceArgs {
    /// Prints requests until the process is interrupted, or its output is closed.
    ///
    /// # Errors
    /// When the server refuses or stops, or none is running.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let filter = TraceFilter {
            bucket: self.bucket.map(|bucket| bucket.to_string()),
            table: self.table.map(|table| table.as_str().to_owned()),
            statuses: self.statuses,
            slower_than_ms: self
                .slower_than
                .map(|it| it.as_millis().try_into().unwrap_or(u64::MAX)),
        };
        let mut request = TraceRequests { filter, cursor: None };
        // The search comes once: a later one could find another server.
        let meta = self.call.find_server()?;
        let mut batch = CallArgs::ask_at(&meta, &request)?;
        let executor = process::single_thread()?;
        let mut states = KnownStates::default();
        loop {
            let mut lines: Vec<TraceLine<'_>> = Vec::new();
            if request.cursor.is_none() {
                lines.extend(TraceLine::of_unseen(batch.unseen_gateways));
            }
            lines.extend(states.lines(&batch.machines));
            for line in lines {
                match line.print(self.call.json) {
                    Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
                    printed => printed.context("standard output cannot be written")?,
                }
            }
            request.cursor = Some(batch.cursor);
            let next = executor.block_on(async {
                RealClock::new().sleep(POLL_PAUSE).await;
                client::call(&meta, &request, &output::progress).await
            });
            let next = next.context("the trace has ended")?;
            batch = next.context("the trace has ended, because its server has stopped")?;
        }
    }
}

/// A bare number could mean seconds or milliseconds.
fn threshold(text: &str) -> Result<Duration, String> {
    let time = values::time(text)?;
    let has_unit = text.contains(char::is_alphabetic);
    has_unit.then_some(time).ok_or_else(|| format!("add a unit, as in {text}ms or {text}s"))
}

/// One line of the output.
#[derive(Serialize)]
struct TraceLine<'a> {
    #[serde(flatten)]
    event: TraceEvent<'a>,
    node: Option<NodeId>,
    machine: Option<&'a str>,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum TraceEvent<'a> {
    Request(&'a TracedRequest),
    Machine { state: TraceState },
    Dropped { count: u64 },
    Gap,
    Unseen { count: Option<usize> },
}

/// The state of each machine that was last printed.
#[derive(Default)]
struct KnownStates(BTreeMap<Option<NodeId>, TraceState>);

impl KnownStates {
    /// The news about the machines, and then their requests in the order of their ends.
    fn lines<'a>(&mut self, machines: &'a [MachineTrace]) -> Vec<TraceLine<'a>> {
        let mut lines = Vec::new();
        let mut requests = Vec::new();
        for part in machines {
            let line =
                |event| TraceLine { event, node: part.node, machine: part.machine.as_deref() };
            if self.0.insert(part.node, part.state) != Some(part.state) {
                lines.push(line(TraceEvent::Machine { state: part.state }));
            }
            if part.has_gap {
                lines.push(line(TraceEvent::Gap));
            }
            if part.dropped > 0 {
                lines.push(line(TraceEvent::Dropped { count: part.dropped }));
            }
            requests
                .extend(part.requests.iter().map(|it| (it.time_ms, line(TraceEvent::Request(it)))));
        }
        requests.sort_by_key(|(time_ms, _)| *time_ms);
        lines.extend(requests.into_iter().map(|(_, line)| line));
        lines
    }
}

impl TraceLine<'_> {
    fn of_unseen(count: Option<usize>) -> Option<Self> {
        let line = Self { event: TraceEvent::Unseen { count }, node: None, machine: None };
        (count != Some(0)).then_some(line)
    }

    /// In JSON the news go to standard output too, so that a saved trace shows what it lacks.
    fn print(&self, as_json: bool) -> std::io::Result<()> {
        match self.event {
            _ if as_json => writeln!(std::io::stdout(), "{}", ascii_json(self)?),
            TraceEvent::Request(_) => writeln!(std::io::stdout(), "{}", self.text()),
            _ => writeln!(std::io::stderr(), "{}", self.text()),
        }
    }

    fn text(&self) -> String {
        let machine = self.machine.map(|name| format!("Machine {}", quoted(name)));
        let machine = machine.unwrap_or_else(|| "The server".to_owned());
        let news = match self.event {
            TraceEvent::Request(request) => return request_text(request, self.machine),
            TraceEvent::Unseen { count } => return unseen_text(count),
            TraceEvent::Machine { state: TraceState::Tracing } => "shows its requests",
            TraceEvent::Machine { state: TraceState::Unreachable } => {
                "does not answer: its requests are missing until it does"
            }
            TraceEvent::Machine { state: TraceState::TooOld } => {
                "runs a release without traces: its requests are missing until it is upgraded"
            }
            TraceEvent::Machine { state: TraceState::Busy } => {
                "serves too many traces: its requests are missing until one of them ends"
            }
            TraceEvent::Dropped { count } => {
                &format!("dropped {count} of its requests, which came too fast: narrow the filter")
            }
            TraceEvent::Gap => {
                "has restarted or was not read in time: some requests may be missing"
            }
        };
        format!("{machine} {news}.")
    }
}

fn unseen_text(count: Option<usize>) -> String {
    let servers = match count {
        Some(count) => control::words::counted(count, "other server", "other servers"),
        None => "an unknown number of other servers".to_owned(),
    };
    format!(
        "The requests to {servers} on this database are missing, because a trace reaches only the members of a \
         cluster: run a trace on each server."
    )
}

/// The names of buckets, keys, queues and tables come last, because their lengths differ most.
fn request_text(request: &TracedRequest, machine: Option<&str>) -> String {
    let time = UnixMillis(request.time_ms).to_rfc3339_millis().unwrap_or_default();
    let status = request.status.map_or_else(|| "---".to_owned(), |status| status.to_string());
    let size = |bytes| ByteSize(bytes).to_string().replace(' ', "");
    let mut text = format!(
        "{time} {status} {:>8.1}ms in {:>8} out {:>8}",
        request.duration_ms,
        size(request.bytes_in),
        size(request.bytes_out)
    );
    let operation = format!("{}:{}", request.service, request.operation);
    let object = request.bucket.as_ref().map(|bucket| match &request.key {
        Some(key) => format!("{bucket}/{key}"),
        None => bucket.clone(),
    });
    let is_aborted = request.is_broken || request.status.is_none();
    let words = [
        machine,
        Some(request.request_id.as_str()),
        Some(request.client.as_str()),
        Some(request.access_key_id.as_deref().unwrap_or("-")),
        Some(operation.as_str()),
        request.code.as_deref(),
        is_aborted.then_some("aborted"),
        object.as_deref(),
        request.queue.as_deref(),
    ];
    for word in words.into_iter().flatten().chain(request.tables.iter().map(String::as_str)) {
        text.push(' ');
        text.push_str(&quoted(word));
    }
    text
}

/// One word. Quotes and escapes keep a client's text from steering the terminal, reordering the line or posing as a further field.
fn quoted(text: &str) -> String {
    let is_plain = !text.contains(' ') && text.escape_debug().eq(text.chars());
    if is_plain { text.to_owned() } else { format!("{text:?}") }
}

/// JSON escapes only the control characters of ASCII, and terminals obey others too.
fn ascii_json(value: &impl Serialize) -> serde_json::Result<String> {
    let mut text = String::new();
    for character in serde_json::to_string(value)?.chars() {
        if (' '..='~').contains(&character) {
            text.push(character);
            continue;
        }
        for unit in character.encode_utf16(&mut [0; 2]) {
            // Writing to a String does not fail.
            let _ = write!(text, "\\u{unit:04x}");
        }
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn machines(parts: Value) -> Vec<MachineTrace> {
        let whole = |part: &Value| {
            let mut whole =
                json!({ "state": "tracing", "requests": [], "dropped": 0, "has_gap": false });
            whole
                .as_object_mut()
                .expect("an object")
                .extend(part.as_object().cloned().expect("one"));
            serde_json::from_value(whole).expect("a machine")
        };
        parts.as_array().expect("a list").iter().map(whole).collect()
    }

    #[test]
    fn a_key_stays_text_in_both_forms() {
        let key = "größe\n\u{1b}[2J\u{7f}\u{9b}\u{202e} 😀";
        let parts = machines(json!([{ "requests": [{
            "time_ms": 1500, "request_id": "ID", "service": "s3", "operation": "GetObject", "bucket": "photos", "key": key,
            "status": 404, "code": "NoSuchKey", "duration_ms": 1.26, "bytes_out": 2048, "client": "::1",
        }] }]));
        let lines = KnownStates::default().lines(&parts);
        assert_eq!(lines[0].text(), "The server shows its requests.");
        assert_eq!(
            lines[1].text(),
            r#"1970-01-01T00:00:01.500Z 404      1.3ms in       0B out   2.0KiB ID ::1 - s3:GetObject NoSuchKey "photos/größe\n\u{1b}[2J\u{7f}\u{9b}\u{202e} 😀""#
        );
        let text = ascii_json(&lines[1]).expect("JSON");
        assert!(text.bytes().all(|byte| (0x20..0x7f).contains(&byte)), "{text}");
        let line: Value = serde_json::from_str(&text).expect("JSON");
        assert_eq!((&line["type"], &line["key"]), (&json!("request"), &json!(key)));
    }

    #[test]
    fn servers_that_cannot_be_asked_are_announced() {
        assert!(TraceLine::of_unseen(Some(0)).is_none());
        let two = TraceLine::of_unseen(Some(2)).expect("a line");
        assert!(two.text().starts_with("The requests to 2 other servers on this database"));
        let unknown = TraceLine::of_unseen(None).expect("a line");
        assert_eq!(json!(unknown.event), json!({ "type": "unseen", "count": null }));
    }

    #[test]
    fn losses_and_changes_of_state_come_before_the_merged_requests() {
        let mut states = KnownStates::default();
        let mut shown = |parts: Value| -> Vec<String> {
            let word = |line: &TraceLine<'_>| match line.event {
                TraceEvent::Request(request) => request.time_ms.to_string(),
                _ => json!(line.event).to_string(),
            };
            states.lines(&machines(parts)).iter().map(word).collect()
        };
        let [a, b] = ["000000000000000a", "000000000000000b"];
        let first = json!([{ "node": a }, { "node": b, "state": "too_old" }]);
        let tracing = r#"{"state":"tracing","type":"machine"}"#;
        assert_eq!(shown(first.clone()), [tracing, r#"{"state":"too_old","type":"machine"}"#]);
        assert!(shown(first).is_empty());
        let second = json!([
            { "node": a, "dropped": 7, "requests": [{ "time_ms": 1 }, { "time_ms": 3 }] },
            { "node": b, "has_gap": true, "requests": [{ "time_ms": 2 }] },
        ]);
        let dropped = r#"{"count":7,"type":"dropped"}"#;
        assert_eq!(shown(second), [dropped, tracing, r#"{"type":"gap"}"#, "1", "2", "3"]);
    }
}
