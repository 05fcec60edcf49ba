//! Runs `undercroft bench` against a server and reads its report.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use serde::Deserialize;

use super::counters::children_cpu_seconds;
use super::process::output;
use super::servers::{AccessKey, RunningServer};

#[derive(Default, Deserialize)]
pub(super) struct BenchReport {
    pub(super) total: BenchTotal,
    pub(super) keys_listed: Option<u64>,
    pub(super) seconds: f64,
    pub(super) errors_by_kind: BTreeMap<String, u64>,
    pub(super) server: ServerUse,
    /// Requests by their latency; empty without `--histogram`.
    #[serde(default)]
    pub(super) histogram_us: BTreeMap<u64, u64>,
    /// The load generator's processor time for each second that it ran.
    #[serde(skip)]
    pub(super) client_cores: f64,
}

impl BenchReport {
    pub(super) fn ensure_no_errors(&self) -> anyhow::Result<()> {
        ensure!(self.total.errors == 0, "requests failed: {:?}", self.errors_by_kind);
        Ok(())
    }

    pub(super) fn without_errors(self) -> anyhow::Result<Self> {
        self.ensure_no_errors().map(|()| self)
    }
}

#[derive(Default, Deserialize)]
pub(super) struct BenchTotal {
    pub(super) requests: u64,
    pub(super) errors: u64,
    pub(super) requests_per_second: f64,
    pub(super) mb_per_second: f64,
    pub(super) latency_ms: BenchLatency,
}

#[derive(Default, Deserialize)]
pub(super) struct BenchLatency {
    /// 0 if the client reports none.
    pub(super) p99: f64,
}

#[derive(Default, Deserialize)]
pub(super) struct ServerUse {
    pub(super) cpu_seconds: f64,
    pub(super) cpu_ms_per_request: f64,
    pub(super) cpu_seconds_per_gib: Option<f64>,
    pub(super) rss_peak_bytes: u64,
}

/// The output of a client, its running time, and the cores that it kept busy.
pub(super) struct TimedOutput {
    text: String,
    pub(super) seconds: f64,
    pub(super) cores: f64,
}

/// Runs a client. Its processor time includes that of other children that end meanwhile.
pub(super) fn timed_output(command: &mut Command) -> anyhow::Result<TimedOutput> {
    let (began, cpu_before) = (Instant::now(), children_cpu_seconds());
    let text = output(command)?;
    let seconds = began.elapsed().as_secs_f64();
    Ok(TimedOutput { text, seconds, cores: (children_cpu_seconds() - cpu_before) / seconds })
}

/// Runs one measurement. `arguments` begin with `s3` or `tables`.
pub(super) fn bench(
    generator: &Path,
    server: &RunningServer,
    arguments: &[&str],
) -> anyhow::Result<BenchReport> {
    bench_as(generator, server, &server.key, arguments)
}

/// [`bench()`] with the key of any tenant.
pub(super) fn bench_as(
    generator: &Path,
    server: &RunningServer,
    key: &AccessKey,
    arguments: &[&str],
) -> anyhow::Result<BenchReport> {
    let mut command = Command::new(generator);
    command.arg("bench").args(arguments).arg("--json");
    for machine in server.in_turn() {
        let endpoint =
            if arguments.starts_with(&["tables"]) { &machine.tables } else { &machine.s3 };
        command.args(["--endpoint", endpoint, "--server-pid", &machine.process.id().to_string()]);
    }
    command.env_clear().env("AWS_CA_BUNDLE", server.data_dir().join("meta/tls/ca.pem"));
    command.env("AWS_ACCESS_KEY_ID", &key.id);
    command.env("AWS_SECRET_ACCESS_KEY", &key.secret);
    let ended =
        timed_output(&mut command).with_context(|| format!("bench {}", arguments.join(" ")))?;
    let report = serde_json::from_str(&ended.text).context("cannot read the report of bench")?;
    Ok(BenchReport { client_cores: ended.cores, ..report })
}
