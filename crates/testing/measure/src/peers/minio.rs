//! Starts MinIO with the drives and the geometry that Undercroft has.
//!
//! It syncs the files of a write by default. `MINIO_FS_OSYNC` stays off, because it would also sync
//! every file system of the host after each write.

use std::process::Command;

use super::place::PeerPlace;
use crate::cluster;
use crate::process::{ServerProcess, free_ports};
use crate::servers::{AccessKey, RunningServer, ShardGeometry};

const CLUSTER_PORT: u16 = 9000;

pub(super) fn start(place: PeerPlace, shards: ShardGeometry) -> anyhow::Result<RunningServer> {
    let key = AccessKey::random()?;
    let [port] = free_ports()?;
    let mut command = server(&place, port, &key, shards);
    command.args((0..shards.data + shards.parity).map(|drive| place.dir.join(format!("d{drive}"))));
    let process = ServerProcess::start(command, &place.dir, &[], &[])?;
    Ok(RunningServer::new(vec![place.into_machine(process, port)], key))
}

pub(super) fn start_cluster(places: Vec<PeerPlace>) -> anyhow::Result<RunningServer> {
    let key = AccessKey::random()?;
    let mut drives = Vec::new();
    for place in &places {
        let machine = format!("http://{}:{CLUSTER_PORT}{}", place.address(), place.dir.display());
        drives.extend(cluster::DRIVES.map(|drive| format!("{machine}/{drive}")));
    }
    let mut machines = Vec::new();
    for place in places {
        let mut command = server(&place, CLUSTER_PORT, &key, cluster::GEOMETRY);
        command.args(&drives);
        let process = ServerProcess::start(command, &place.dir, &[], &[])?;
        machines.push(place.into_machine(process, CLUSTER_PORT));
    }
    // MinIO serves with a quorum of its drives, and would write fewer shards until all are connected.
    std::thread::sleep(cluster::STEADY);
    Ok(RunningServer::new(machines, key))
}

/// The server's command without its drives.
fn server(place: &PeerPlace, port: u16, key: &AccessKey, shards: ShardGeometry) -> Command {
    let mut command = place.command();
    command.args(["server", "--quiet", &format!("--address={}:{port}", place.address())]);
    command.env("MINIO_ROOT_USER", &key.id).env("MINIO_ROOT_PASSWORD", &key.secret);
    command.env("MINIO_STORAGE_CLASS_STANDARD", format!("EC:{}", shards.parity));
    let unwanted = ["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"];
    command.envs(unwanted.map(|name| (name, "off")));
    // Without this, MinIO refuses drives on the root file system.
    command.env("MINIO_CI_CD", "1");
    command
}
