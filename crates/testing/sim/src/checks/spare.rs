//! Once everything is whole, any drives may be lost, as many as a blob has parity: all objects can still be read.

use std::sync::Arc;

use types::DriveId;

use crate::clients::Client;
use crate::cluster::Cluster;

/// Takes drives away for good.
pub(crate) async fn check(cluster: &Arc<Cluster>) -> Result<(), String> {
    let mut drives: Vec<DriveId> = cluster.layout().active().map(|drive| drive.id).collect();
    let mut lost = Vec::new();
    for _ in 0..cluster.geometry.parity() {
        lost.push(drives.swap_remove(cluster.env.dice.below(drives.len() as u64) as usize));
    }
    for carrier in cluster.machines.iter().filter_map(|machine| machine.carrier()) {
        lost.iter().for_each(|drive| _ = carrier.detach(*drive));
    }
    let read = Client::new(cluster.clone()).read_all(&cluster.gateways[0]).await;
    read.map_err(|why| format!("without drives {lost:?}, {why}"))
}
