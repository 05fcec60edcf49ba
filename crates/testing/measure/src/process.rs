//! A server's process and its directory. Both go away when the measurement ends, however it ends.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};

use super::counters::cpu_seconds;

/// The longest start or stop, which a store of millions of objects may need.
const START_MAX: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(50);

/// Reads the server's id, a line for each change, until its input closes, which also happens when a
/// signal ends this program. Then it kills the server and removes its files; the last janitor finds
/// the parent directory empty.
const JANITOR: &str = r#"while read -r line; do pid=$line; done; [ -z "$pid" ] || kill -KILL "$pid"
rm -rf -- "$@" || { sleep 1; rm -rf -- "$@"; }; rmdir -- "${1%/*}""#;

/// A server; dropping it kills the server and removes its directory.
pub(super) struct ServerProcess {
    /// The command that [`Self::resume`] runs.
    pub(super) command: Command,
    server: Option<Child>,
    janitor: Child,
    pub(super) dir: PathBuf,
}

impl ServerProcess {
    /// Makes `dir` with `files` in it and runs `command` there. `strays` are the paths that the
    /// server makes elsewhere.
    pub(super) fn start(
        command: Command,
        dir: &Path,
        files: &[(&str, &str)],
        strays: &[String],
    ) -> anyhow::Result<Self> {
        let mut janitor = Command::new("sh");
        janitor.args(["-c", JANITOR, "sh"]).arg(dir).args(strays).env_remove("pid");
        janitor.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // In process groups of their own, neither it nor the server gets the terminal's Ctrl-C.
        let janitor = janitor.process_group(0).spawn().context("cannot start sh")?;
        let mut process = Self { command, server: None, janitor, dir: dir.to_owned() };
        std::fs::create_dir_all(dir).with_context(|| format!("cannot make {}", dir.display()))?;
        for (name, text) in files {
            std::fs::write(dir.join(name), text)?;
        }
        process.resume()?;
        Ok(process)
    }

    /// Runs the command in the directory, with an empty log. The former process must have ended.
    pub(super) fn resume(&mut self) -> anyhow::Result<()> {
        let log = std::fs::File::create(self.dir.join("log"))?;
        self.command
            .current_dir(&self.dir)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let server = self.command.process_group(0).spawn();
        let program = self.command.get_program().display();
        self.server = Some(server.with_context(|| format!("cannot start {program}"))?);
        self.tell_janitor(&self.id().to_string())
    }

    fn tell_janitor(&mut self, id: &str) -> anyhow::Result<()> {
        let input = self.janitor.stdin.as_mut().context("the janitor has no input")?;
        Ok(input.write_all(format!("{id}\n").as_bytes())?)
    }

    /// Sends SIGTERM.
    pub(super) fn terminate(&self) -> anyhow::Result<()> {
        let id = self.server.as_ref().context("the server does not run")?.id().to_string();
        output(Command::new("sh").args(["-c", r#"kill -TERM "$1""#, "sh", &id])).map(drop)
    }

    /// Waits for the end of the process, and keeps its directory.
    pub(super) fn await_end(&mut self) -> anyhow::Result<ExitStatus> {
        let began = Instant::now();
        while cpu_seconds(self.id()).is_some() {
            ensure!(began.elapsed() < START_MAX, "the server does not end:\n{}", self.log_end());
            std::thread::sleep(POLL);
        }
        // Once the process is reaped, its id may name another.
        self.tell_janitor("")?;
        Ok(self.server.take().context("the server does not run")?.wait()?)
    }

    pub(super) fn await_success(&mut self) -> anyhow::Result<()> {
        let status = self.await_end()?;
        ensure!(status.success(), "a command failed ({status}):\n{}", self.log_end());
        Ok(())
    }

    /// The id of the process; 0 between its end and [`Self::resume`].
    pub(super) fn id(&self) -> u32 {
        self.server.as_ref().map_or(0, Child::id)
    }

    /// The server's output so far.
    pub(super) fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.dir.join("log")).unwrap_or_default()).into()
    }

    fn log_end(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(10)..].join("\n")
    }

    /// Repeats `step` until it succeeds, the server ends or a start has taken too long.
    pub(super) fn retry<T>(&self, step: impl Fn() -> anyhow::Result<T>) -> anyhow::Result<T> {
        let began = Instant::now();
        loop {
            let error = match step() {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            // This does not reap the process, so its id stays reserved until the janitor has used it.
            if cpu_seconds(self.id()).is_none() || began.elapsed() > START_MAX {
                let end = self.log_end();
                bail!("the server did not get ready ({error:#}); its log ends with:\n{end}");
            }
            std::thread::sleep(POLL);
        }
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // `wait` closes the janitor's input first.
        let _ = self.janitor.wait();
        if let Some(server) = &mut self.server {
            let _ = server.kill();
            let _ = server.wait();
        }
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
            command.args(arguments);
            ServerProcess::start(command, &top.join(name), &[("note", "ill")], &[])
        };
        assert!(start("absent", "./absent", &[]).is_err() && !top.exists());

        let mut running = start("running", "sleep", &["1000"]).expect("a process");
        let ended = start("ended", "cat", &["note"]).expect("a process");
        let error = ended.retry::<()>(|| bail!("no reply")).expect_err("it ended").to_string();
        assert!(error.contains("no reply") && error.ends_with("ill"), "{error}");
        drop(ended);
        assert!(cpu_seconds(running.id()).is_some() && !top.join("ended").exists());
        running.terminate().expect("a signal");
        assert!(running.await_success().is_err() && top.join("running/note").exists());
        running.resume().expect("another process");
        let proc = PathBuf::from(format!("/proc/{}", running.id()));
        drop(running);
        assert!(!proc.exists() && !top.exists());
    }
}
