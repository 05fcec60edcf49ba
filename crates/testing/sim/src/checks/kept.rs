//! Nothing that is referenced is ever collected: a copy that a record names is on its drive, unless a fault destroyed it.
//! That holds at every moment, whoever works.

use std::collections::BTreeMap;

use net::{Presence, ShardId, ShardTransport as _};
use types::DriveId;

use crate::cluster::Cluster;
use crate::truth::{self, Records};

/// Drives that do not run, or err just now, are left out.
pub(crate) async fn check(cluster: &Cluster) -> Result<(), String> {
    let (layout, records) = (cluster.layout(), Records::read(&cluster.store).await);
    let mut named: BTreeMap<DriveId, Vec<ShardId>> = BTreeMap::new();
    for (drive, shard) in records.blobs.values().flat_map(truth::copies) {
        if layout.drive(drive).is_some() && !cluster.harm.has((drive, shard)) {
            named.entry(drive).or_default().push(shard);
        }
    }
    for machine in cluster.machines.iter().filter(|machine| machine.is_sound()) {
        let Some(carrier) = machine.carrier() else { continue };
        for drive in machine.drives() {
            let shards = named.remove(&drive).unwrap_or_default();
            let Ok(found) = carrier.presence(drive, shards.clone()).await else { continue };
            let lost = shards.iter().zip(found).find(|(_, found)| *found != Presence::Whole);
            if let Some((shard, found)) = lost {
                return Err(format!("drive {drive} should have {shard:?}, which is {found:?}"));
            }
        }
    }
    Ok(())
}
