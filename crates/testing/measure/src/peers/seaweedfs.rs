//! Starts SeaweedFS: on each machine one process with a master, a volume server, a filer and the S3 gateway.

use super::place::PeerPlace;
use crate::cluster;
use crate::process::{ServerProcess, free_ports};
use crate::servers::{AccessKey, RunningServer};

/// Each has a port for HTTP and one for gRPC.
const PARTS: [&str; 4] = ["s3", "master", "volume", "filer"];
const MACHINE_PORTS: usize = 2 * PARTS.len();
const CLUSTER_PORTS: usize = MACHINE_PORTS * cluster::MACHINES as usize;

pub(super) fn start(places: Vec<PeerPlace>) -> anyhow::Result<RunningServer> {
    let key = AccessKey::random()?;
    // No two machines may share a port, because SeaweedFS names its sockets in /tmp after them.
    let all_ports = free_ports::<CLUSTER_PORTS>()?;
    let ports = all_ports.as_chunks::<MACHINE_PORTS>().0;
    let masters = places
        .iter()
        .zip(ports)
        .map(|(place, [_, _, http, grpc, ..])| format!("{}:{http}.{grpc}", place.address()));
    let layout = match places.len() {
        // A lone master that does not know it is alone stalls writes for 15 s.
        1 => ["-master.peers=none".to_owned(), "-master.defaultReplication=000".to_owned()],
        // Two copies are the fewest that survive the loss of a machine.
        _ => [
            format!("-master.peers={}", masters.collect::<Vec<_>>().join(",")),
            "-master.defaultReplication=001".to_owned(),
        ],
    };

    let mut machines = Vec::new();
    for (place, ports) in places.into_iter().zip(ports) {
        let mut command = place.command();
        command.args(["server", "-dir=.", "-s3"]).args(&layout);
        command.args(["-ip", "-ip.bind"].map(|flag| format!("{flag}={}", place.address())));
        command.args(["-master.telemetry=false", "-s3.port.iceberg=0", "-volume.max=100"]);
        command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        let mut sockets = Vec::new();
        for (part, [http, grpc]) in PARTS.iter().zip(ports.as_chunks().0) {
            command.args([format!("-{part}.port={http}"), format!("-{part}.port.grpc={grpc}")]);
            sockets.push(format!("/tmp/seaweedfs-{part}-grpc-{grpc}.sock"));
        }
        command.env("AWS_ACCESS_KEY_ID", &key.id).env("AWS_SECRET_ACCESS_KEY", &key.secret);
        let process = ServerProcess::start(command, &place.dir, &[], &sockets)?;
        machines.push(place.into_machine(process, ports[0]));
    }
    Ok(RunningServer::new(machines, key))
}
