//! Some time after all faults have ended, nothing is left behind: no garbage, no task, and no shard that no record names.

use std::collections::BTreeSet;

use net::ShardId;
use types::DriveId;

use crate::cluster::Cluster;
use crate::truth::{self, Records};

/// To be called when all machines run and nothing is under way.
pub(crate) async fn check(cluster: &Cluster) -> Result<(), String> {
    let (layout, records) = (cluster.layout(), Records::read(&cluster.store).await);
    if !records.left.is_empty() {
        return Err(format!("records of work to be done: {:?}", records.left));
    }
    let named: BTreeSet<(DriveId, ShardId)> =
        records.blobs.values().flat_map(truth::copies).collect();
    for machine in &cluster.machines {
        for drive in machine.drives().into_iter().filter(|drive| layout.drive(*drive).is_some()) {
            let there = machine.whole(drive).await.ok_or("a drive cannot be looked at")?;
            if let Some(stray) = there.iter().find(|shard| !named.contains(&(drive, **shard))) {
                return Err(format!("drive {drive} has {stray:?}, which no record names"));
            }
        }
    }
    Ok(())
}
