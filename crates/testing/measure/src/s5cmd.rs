//! A real client: s5cmd uploads and downloads a directory, with its default settings.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use types::units::TimeSpan;

use super::load::{BenchReport, TimedOutput, timed_output};
use super::process::random_hex;
use super::servers::RunningServer;
use super::{counters, disk};

const PACKAGE: &str = "s5cmd==2.3.0";
/// The bucket that the probe of a new server has made.
const BUCKET: &str = "s3://undercroft-bench";
/// The page cache gets files of this size before each download. Smaller ones were written through it.
const PRELOADED_MIN_BYTES: u64 = 1 << 20;

/// One copy of a directory of equal-sized files.
#[derive(Clone, Copy)]
pub(super) struct FileTransfer {
    pub(super) is_upload: bool,
    pub(super) files: u64,
    pub(super) file_bytes: u64,
}

/// What one run of s5cmd has taken.
struct CopyCost {
    client: TimedOutput,
    server_cpu_seconds: f64,
    /// Of the servers' resident memory.
    peak_bytes: u64,
}

/// Finds s5cmd below `peers_dir`, and installs it there if it is missing.
pub(super) fn install(peers_dir: &Path) -> anyhow::Result<PathBuf> {
    let program = peers_dir.join("s5cmd/bin/s5cmd");
    if !program.exists() {
        super::tools::conda_install(&peers_dir.join("s5cmd"), PACKAGE)?;
    }
    Ok(program)
}

impl FileTransfer {
    /// Repeats the copy until the copies together have taken `duration`, and reports their sum.
    pub(super) fn run(
        self,
        s5cmd: &Path,
        server: &RunningServer,
        duration: &str,
    ) -> anyhow::Result<BenchReport> {
        let duration: TimeSpan = duration.parse().context("cannot read --duration")?;
        let mut copies: Vec<CopyCost> = Vec::new();
        let mut seconds = 0.0;
        while copies.is_empty() || seconds < duration.0.as_secs_f64() {
            let copy = self.copy_once(s5cmd, server)?;
            seconds += copy.client.seconds;
            copies.push(copy);
        }
        let files = (self.files * copies.len() as u64) as f64;
        let bytes = files * self.file_bytes as f64;
        let cpu_seconds: f64 = copies.iter().map(|copy| copy.server_cpu_seconds).sum();
        let client_cpu_seconds = copies.iter().map(|copy| copy.client.cores * copy.client.seconds);
        let client_cores = client_cpu_seconds.sum::<f64>() / seconds;
        let mut report = BenchReport { client_cores, ..BenchReport::default() };
        report.total.requests_per_second = files / seconds;
        report.total.mb_per_second = bytes / 1e6 / seconds;
        report.server.cpu_ms_per_request = cpu_seconds * 1e3 / files;
        report.server.cpu_seconds_per_gib = Some(cpu_seconds * f64::from(1 << 30) / bytes);
        report.server.rss_peak_bytes = copies.iter().map(|copy| copy.peak_bytes).max().unwrap_or(0);
        Ok(report)
    }

    /// The local files lie in the server's directory, and go away with it.
    fn copy_once(self, s5cmd: &Path, server: &RunningServer) -> anyhow::Result<CopyCost> {
        let dir = &server.first().process.dir;
        disk::ensure_room(dir, 3 * self.files * self.file_bytes)?;
        let direction = if self.is_upload { "up" } else { "down" };
        let local = format!("{direction}-{}/", self.file_bytes);
        let stored = format!("{BUCKET}/{local}");
        if !dir.join(&local).exists() {
            self.write_files(&dir.join(&local))?;
            if !self.is_upload {
                copy(s5cmd, server, &local, &stored)?;
            }
            server.settle();
        }
        if self.is_upload {
            return copy(s5cmd, server, &local, &format!("{BUCKET}/{}/", random_hex(4)?));
        }
        std::fs::remove_dir_all(dir.join(&local))?;
        if self.file_bytes >= PRELOADED_MIN_BYTES {
            server.preload()?;
        }
        let cost = copy(s5cmd, server, &format!("{stored}*"), &local)?;
        let sizes = dir.join(&local).read_dir()?.map(|entry| Ok(entry?.metadata()?.len()));
        let bytes = sizes.sum::<std::io::Result<u64>>()?;
        ensure!(bytes == self.files * self.file_bytes, "s5cmd downloaded only {bytes} bytes");
        Ok(cost)
    }

    fn write_files(self, dir: &Path) -> anyhow::Result<()> {
        std::fs::create_dir(dir)?;
        for _ in 0..self.files {
            let mut random = File::open("/dev/urandom")?.take(self.file_bytes);
            std::io::copy(&mut random, &mut File::create(dir.join(random_hex(8)?))?)?;
        }
        Ok(())
    }
}

fn copy(s5cmd: &Path, server: &RunningServer, from: &str, to: &str) -> anyhow::Result<CopyCost> {
    let mut command = Command::new(s5cmd);
    command.args(["--log=error", "--endpoint-url", &server.in_turn()[0].s3, "cp", from, to]);
    command.current_dir(&server.first().process.dir).env_clear();
    command.env("AWS_REGION", "us-east-1").env("AWS_EC2_METADATA_DISABLED", "true");
    command.env("AWS_ACCESS_KEY_ID", &server.key.id);
    command.env("AWS_SECRET_ACCESS_KEY", &server.key.secret);
    let resident = || server.pids().filter_map(|pid| counters::memory_bytes(pid, "VmRSS")).sum();
    let before = server.cpu_seconds();
    let (ended, peak_bytes) = counters::peak_during(resident, || timed_output(&mut command));
    Ok(CopyCost { client: ended?, server_cpu_seconds: server.cpu_seconds() - before, peak_bytes })
}
