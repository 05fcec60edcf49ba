//! Starts Garage with one copy on each machine, and with both of its syncs.

use std::process::Command;

use anyhow::Context as _;

use super::place::PeerPlace;
use crate::process::{ServerProcess, free_ports, output, random_hex};
use crate::servers::{AccessKey, RunningServer};

pub(super) fn start(places: Vec<PeerPlace>) -> anyhow::Result<RunningServer> {
    let rpc_secret = random_hex(32)?;
    // The machines of a cluster have addresses of their own, so they share the ports.
    let [s3_port, rpc_port] = free_ports()?;
    let run = |place: &PeerPlace, words: &str| output(&mut command(place, &rpc_secret, words));

    let mut processes = Vec::new();
    for place in &places {
        let settings = settings(place, places.len(), s3_port, rpc_port);
        let server = command(place, &rpc_secret, "server");
        let process = ServerProcess::start(server, &place.dir, &[("garage.toml", &settings)], &[])?;
        process.retry(|| run(place, "status"))?;
        processes.push(process);
    }

    let first = places.first().context("Garage has no machine")?;
    for (number, (place, process)) in places.iter().zip(&processes).enumerate() {
        let id_and_address = run(place, "node id --quiet")?;
        if number > 0 {
            run(first, &format!("node connect {}", id_and_address.trim()))?;
        }
        let id = id_and_address.split('@').next().unwrap_or_default().trim();
        let assign = format!("layout assign --zone zone-{number} --capacity 1T {id}");
        process.retry(|| run(first, &assign))?;
    }
    run(first, "layout apply --version 1")?;

    let created = run(first, "key create measure")?;
    let field = |name: &str| {
        let value = created.lines().find_map(|line| line.strip_prefix(name));
        value.map(|value| value.trim().to_owned()).context("Garage printed no new key")
    };
    let key = AccessKey { id: field("Key ID:")?, secret: field("Secret key:")? };
    run(first, "key allow --create-bucket measure")?;

    let machines = places.into_iter().zip(processes);
    let machines = machines.map(|(place, process)| place.into_machine(process, s3_port));
    Ok(RunningServer::new(machines.collect(), key))
}

fn command(place: &PeerPlace, rpc_secret: &str, words: &str) -> Command {
    let mut command = place.command();
    command.env("GARAGE_CONFIG_FILE", "garage.toml").env("GARAGE_RPC_SECRET", rpc_secret);
    command.env("RUST_LOG", "warn").args(words.split(' '));
    command
}

/// Compression is off because the load's bytes are random: it would only cost Garage time.
fn settings(place: &PeerPlace, copies: usize, s3_port: u16, rpc_port: u16) -> String {
    let address = place.address();
    format!(
        r#"metadata_dir = "meta"
data_dir = "data"
replication_factor = {copies}
metadata_fsync = true
data_fsync = true
compression_level = "none"
rpc_bind_addr = "{address}:{rpc_port}"
rpc_public_addr = "{address}:{rpc_port}"
[s3_api]
s3_region = "us-east-1"
api_bind_addr = "{address}:{s3_port}"
"#
    )
}
