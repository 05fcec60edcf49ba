//! Forms a cluster of `undercroft serve` processes, with commands that every release has.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use super::admin;
use super::network::{self, NetworkHost};
use super::process::{ServerProcess, output};
use super::servers::{AccessKey, RunningMachine, RunningServer, ShardGeometry, set_environment};

/// The machines of the setup `cluster`.
pub(super) const MACHINES: u8 = 3;
/// The directories of each machine's drives.
pub(super) const DRIVES: [&str; 2] = ["a", "b"];
/// The default of three machines. Larger clusters get it too, so that their figures compare.
pub(super) const GEOMETRY: ShardGeometry = ShardGeometry { data: 4, parity: 2 };
/// A cluster has formed when its members have not changed for this time.
pub(super) const STEADY: Duration = Duration::from_secs(5);

/// Starts `count` machines in the directories `dir-1`, `dir-2` and so on, and waits for their health.
pub(super) fn start(
    binary: &Path,
    dir: &Path,
    count: u8,
    flags: &[&str],
) -> anyhow::Result<RunningServer> {
    let mut server = RunningServer::new(Vec::new(), AccessKey::random()?);
    for host in network::hosts(count)? {
        let dir = host.dir(dir);
        let node_url = format!("--node-url=grpc://{}:7400", host.address);
        let mut serve = command(binary, &host, &server.key, &["serve", &node_url]);
        for (face, port) in [("s3", 9000), ("tables", 8000), ("admin", 9001)] {
            serve.arg(format!("--{face}-listen={}:{port}", host.address));
        }
        serve.args(flags);
        let process = match server.machines.first() {
            None => ServerProcess::start(serve, &dir, &[], &[])?,
            Some(first) => {
                let made = first.process.retry(|| operate(binary, first, "token create --json"))?;
                let made: Value = serde_json::from_str(&made)?;
                let token = made["token"].as_str().context("no token was printed")?;
                let join =
                    command(binary, &host, &server.key, &["join", "--token", token, &node_url]);
                let mut process = ServerProcess::start(join, &dir, &[], &[])?;
                process.await_success()?;
                process.command = serve;
                process.resume()?;
                process
            }
        };
        let mut machine = RunningMachine::new(process, String::new(), Some(host));
        machine.read_banner()?;
        server.machines.push(machine);
    }
    if count > MACHINES {
        let (first, set) = (server.first(), format!("class set STANDARD {GEOMETRY}"));
        first.process.retry(|| operate(binary, first, &set))?;
    }
    await_health(&server)?;
    Ok(server)
}

fn command(binary: &Path, host: &NetworkHost, key: &AccessKey, words: &[&str]) -> Command {
    let mut command = host.command(binary);
    command.args(words).args(DRIVES.map(|drive| format!("--data={drive}")));
    set_environment(&mut command, key);
    command
}

/// Runs an operator's command on a machine, and returns its output.
pub(super) fn operate(binary: &Path, on: &RunningMachine, words: &str) -> anyhow::Result<String> {
    let mut command = Command::new(binary);
    command.args(words.split(' ')).args(DRIVES.map(|drive| format!("--data={drive}")));
    output(command.env_clear().current_dir(&on.process.dir))
}

/// Waits until all machines are healthy at [`GEOMETRY`], and the metadata has stopped gaining replicas.
fn await_health(server: &RunningServer) -> anyhow::Result<()> {
    let replicas = |machine| {
        let health = admin::json(machine, "GET", "/health")?;
        ensure!(health["status"] == "healthy", "not healthy: {}", health["problems"]);
        ensure!(health["geometry"] == GEOMETRY.to_string(), "geometry {}", health["geometry"]);
        Ok(health["metadata"]["replicas"].clone())
    };
    let all = || server.machines.iter().map(replicas).collect::<anyhow::Result<Vec<_>>>();
    server.first().process.retry(|| {
        let before = all()?;
        std::thread::sleep(STEADY);
        ensure!(all()? == before, "the metadata's replicas keep changing");
        Ok(())
    })
}
