//! Runs `undercroft bench` against a server and reads its report.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;
use serde::Deserialize;

use super::process::output;
use super::servers::{AccessKey, RunningServer};

#[derive(Default, Deserialize)]
pub(super) struct BenchReport {
    pub(super) total: BenchTotal,
    pub(super) keys_listed: Option<u64>,
    pub(super) seconds: f64,
    pub(super) errors_by_kind: BTreeMap<String, u64>,
    pub(super) server: ServerUse,
}

#[derive(Default, Deserialize)]
pub(super) struct BenchTotal {
    pub(super) errors: u64,
    pub(super) requests_per_second: f64,
    pub(super) mb_per_second: f64,
}

#[derive(Default, Deserialize)]
pub(super) struct ServerUse {
    pub(super) cpu_ms_per_request: f64,
    pub(super) cpu_seconds_per_gib: Option<f64>,
    pub(super) rss_peak_bytes: u64,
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
    let endpoint = if arguments.starts_with(&["tables"]) { &server.tables } else { &server.s3 };
    let mut command = Command::new(generator);
    command.arg("bench").args(arguments).args(["--json", "--endpoint", endpoint]);
    command.args(["--server-pid", &server.process.id().to_string()]);
    command.env_clear().env("AWS_CA_BUNDLE", server.data_dir().join("meta/tls/ca.pem"));
    command.env("AWS_ACCESS_KEY_ID", &key.id);
    command.env("AWS_SECRET_ACCESS_KEY", &key.secret);
    let report = output(&mut command).with_context(|| format!("bench {}", arguments.join(" ")))?;
    serde_json::from_str(&report).context("cannot read the report of bench")
}
