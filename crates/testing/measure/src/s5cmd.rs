//! A real client: s5cmd uploads and downloads a directory, with its default settings.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;

use super::load::{BenchReport, timed_output};
use super::process::random_hex;
use super::servers::RunningServer;
use super::{counters, disk};

const PACKAGE: &str = "s5cmd==2.3.0";
/// The bucket that the probe of a new server has made.
const BUCKET: &str = "s3://undercroft-bench";

/// One copy of a directory of equal-sized files.
#[derive(Clone, Copy)]
pub(super) struct FileTransfer {
    pub(super) is_upload: bool,
    pub(super) files: u64,
    pub(super) file_bytes: u64,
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
    /// Measures one copy. The local files lie in the server's directory, and go away with it.
    pub(super) fn run(self, s5cmd: &Path, server: &RunningServer) -> anyhow::Result<BenchReport> {
        let dir = &server.first().process.dir;
        disk::ensure_room(dir, 3 * self.files * self.file_bytes)?;
        let (local, stored) =
            (if self.is_upload { "up" } else { "down" }, format!("{BUCKET}/down/"));
        if !dir.join(local).exists() {
            self.write_files(&dir.join(local))?;
            if !self.is_upload {
                self.copy(s5cmd, server, "down/", &stored)?;
            }
            server.settle();
        }
        if self.is_upload {
            return self.copy(s5cmd, server, "up/", &format!("{BUCKET}/{}/", random_hex(4)?));
        }
        std::fs::remove_dir_all(dir.join(local))?;
        let report = self.copy(s5cmd, server, &format!("{stored}*"), "down/")?;
        let sizes = dir.join(local).read_dir()?.map(|entry| Ok(entry?.metadata()?.len()));
        let bytes = sizes.sum::<std::io::Result<u64>>()?;
        ensure!(bytes == self.files * self.file_bytes, "s5cmd downloaded only {bytes} bytes");
        Ok(report)
    }

    fn write_files(self, dir: &Path) -> anyhow::Result<()> {
        std::fs::create_dir(dir)?;
        for _ in 0..self.files {
            let mut random = File::open("/dev/urandom")?.take(self.file_bytes);
            std::io::copy(&mut random, &mut File::create(dir.join(random_hex(8)?))?)?;
        }
        Ok(())
    }

    fn copy(
        self,
        s5cmd: &Path,
        server: &RunningServer,
        from: &str,
        to: &str,
    ) -> anyhow::Result<BenchReport> {
        let mut command = Command::new(s5cmd);
        command.args(["--log=error", "--endpoint-url", &server.in_turn()[0].s3, "cp", from, to]);
        command.current_dir(&server.first().process.dir).env_clear();
        command.env("AWS_REGION", "us-east-1").env("AWS_EC2_METADATA_DISABLED", "true");
        command.env("AWS_ACCESS_KEY_ID", &server.key.id);
        command.env("AWS_SECRET_ACCESS_KEY", &server.key.secret);
        let resident =
            || server.pids().filter_map(|pid| counters::memory_bytes(pid, "VmRSS")).sum();
        let before = server.cpu_seconds();
        let (ended, peak_bytes) = counters::peak_during(resident, || timed_output(&mut command));
        let (ended, cpu_seconds) = (ended?, server.cpu_seconds() - before);
        let (files, bytes) = (self.files as f64, (self.files * self.file_bytes) as f64);
        let mut report = BenchReport { client_cores: ended.cores, ..BenchReport::default() };
        report.total.requests_per_second = files / ended.seconds;
        report.total.mb_per_second = bytes / 1e6 / ended.seconds;
        report.server.cpu_ms_per_request = cpu_seconds * 1e3 / files;
        report.server.cpu_seconds_per_gib = Some(cpu_seconds * f64::from(1 << 30) / bytes);
        report.server.rss_peak_bytes = peak_bytes;
        Ok(report)
    }
}
