//! A server's process and its directory. Both go away when the measurement ends, however it ends.

use std::io::Read as _;
use std::net::TcpListener;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};

const START_MAX: Duration = Duration::from_secs(60);
const SETTLE_MAX: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(50);

/// Waits until its input closes, which also happens when a signal ends this program. Then it kills
/// the server and removes its files; the last janitor finds the parent directory empty.
const JANITOR: &str = r#"read -r _; kill -KILL "$1"; shift
rm -rf -- "$@" || { sleep 1; rm -rf -- "$@"; }; rmdir -- "${1%/*}""#;

/// A running server; dropping it kills the server and removes its directory.
pub(super) struct ServerProcess {
    server: Child,
    janitor: Child,
    pub(super) dir: PathBuf,
}

impl ServerProcess {
    /// Makes `dir` with `files` in it and runs `command` there. `strays` are the paths that the
    /// server makes elsewhere.
    pub(super) fn start(
        command: &mut Command,
        dir: &Path,
        files: &[(&str, &str)],
        strays: &[String],
    ) -> anyhow::Result<Self> {
        let started = Self::spawn(command, dir, files, strays);
        if started.is_err() {
            let _ = std::fs::remove_dir_all(dir);
            let _ = dir.parent().map(std::fs::remove_dir);
        }
        let program = command.get_program().display();
        started.with_context(|| format!("cannot start {program} in {}", dir.display()))
    }

    fn spawn(
        command: &mut Command,
        dir: &Path,
        files: &[(&str, &str)],
        strays: &[String],
    ) -> std::io::Result<Self> {
        std::fs::create_dir_all(dir)?;
        for (name, text) in files {
            std::fs::write(dir.join(name), text)?;
        }
        let log = std::fs::File::create(dir.join("log"))?;
        command.current_dir(dir).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        // In process groups of their own, neither gets the terminal's Ctrl-C.
        let mut server = command.process_group(0).spawn()?;
        let mut janitor = Command::new("sh");
        janitor.args(["-c", JANITOR, "sh", &server.id().to_string()]).arg(dir).args(strays);
        janitor.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let janitor = janitor.process_group(0).spawn().inspect_err(|_| {
            let _ = server.kill();
            let _ = server.wait();
        })?;
        Ok(Self { server, janitor, dir: dir.to_owned() })
    }

    pub(super) fn id(&self) -> u32 {
        self.server.id()
    }

    /// The server's output so far.
    pub(super) fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.dir.join("log")).unwrap_or_default()).into()
    }

    /// Repeats `step` until it succeeds, the server ends or a start has taken too long.
    pub(super) fn retry<T>(&self, step: impl Fn() -> anyhow::Result<T>) -> anyhow::Result<T> {
        let began = Instant::now();
        loop {
            let error = match step() {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            if self.cpu_ticks().is_none() || began.elapsed() > START_MAX {
                let log = self.log();
                let lines: Vec<&str> = log.lines().collect();
                let end = lines[lines.len().saturating_sub(10)..].join("\n");
                bail!("the server did not get ready ({error:#}); its log ends with:\n{end}");
            }
            std::thread::sleep(POLL);
        }
    }

    /// Waits for the writeback and the background work of a run, so that the next run has the
    /// machine to itself.
    pub(super) fn settle(&self) {
        let _ = Command::new("sync").arg("--file-system").arg(&self.dir).status();
        let began = Instant::now();
        while began.elapsed() < SETTLE_MAX {
            let before = self.cpu_ticks().unwrap_or(0);
            std::thread::sleep(POLL);
            if self.cpu_ticks().unwrap_or(0) <= before + 1 {
                return;
            }
        }
    }

    /// Processor time in ticks of 10 ms; `None` once the server has ended. This does not reap the
    /// process, so its id stays reserved until the janitor has used it.
    fn cpu_ticks(&self) -> Option<u64> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.id())).ok()?;
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        fields.next().filter(|&state| state != "Z")?;
        fields.skip(10).take(2).map(|field| field.parse::<u64>().ok()).sum()
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // `wait` closes the janitor's input first.
        let _ = self.janitor.wait();
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

/// Distinct loopback ports that are free now.
pub(super) fn free_ports<const N: usize>() -> anyhow::Result<[u16; N]> {
    let (mut ports, mut held) = ([0; N], Vec::new());
    for port in &mut ports {
        let listener = TcpListener::bind("127.0.0.1:0").context("no loopback port is free")?;
        *port = listener.local_addr()?.port();
        held.push(listener);
    }
    Ok(ports)
}

/// `len` random bytes in hexadecimal.
pub(super) fn random_hex(len: usize) -> anyhow::Result<String> {
    let mut bytes = vec![0; len];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(data_encoding::HEXLOWER.encode(&bytes))
}

/// Runs a command and returns its standard output. The error has its standard error.
pub(super) fn output(command: &mut Command) -> anyhow::Result<String> {
    let program = command.get_program().display().to_string();
    let ended = command.stdin(Stdio::null()).output();
    let ended = ended.with_context(|| format!("cannot start {program}"))?;
    if !ended.status.success() {
        let stderr = String::from_utf8_lossy(&ended.stderr);
        bail!("{program} failed ({}): {}", ended.status, stderr.trim());
    }
    Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_leaves_nothing_behind() {
        let top = std::env::temp_dir().join(format!("measure-{}", random_hex(8).expect("bytes")));
        let start = |name: &str, program: &str, arguments: &[&str]| {
            let mut command = Command::new(program);
            ServerProcess::start(command.args(arguments), &top.join(name), &[("note", "ill")], &[])
        };
        assert!(start("absent", "./absent", &[]).is_err() && !top.exists());

        let running = start("running", "sleep", &["1000"]).expect("a process");
        let ended = start("ended", "cat", &["note"]).expect("a process");
        let error = ended.retry::<()>(|| bail!("no reply")).expect_err("it ended").to_string();
        assert!(error.contains("no reply") && error.ends_with("ill"), "{error}");
        drop(ended);
        assert!(running.cpu_ticks().is_some() && !top.join("ended").exists());
        let proc = PathBuf::from(format!("/proc/{}", running.id()));
        drop(running);
        assert!(!proc.exists() && !top.exists());
    }
}
