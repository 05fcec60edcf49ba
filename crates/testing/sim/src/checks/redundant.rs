//! Some time after all faults have ended, every blob has all its shards again: whole, on drives that are to have them, and on
//! as many machines as there can be.

use std::collections::BTreeSet;

use object_records::BlobLocation;
use placement::{DriveRole, Layout};
use types::NodeId;

use crate::cluster::Cluster;
use crate::truth::{self, Records};

/// To be called when all machines run and nothing is under way.
pub(crate) async fn check(cluster: &Cluster) -> Result<(), String> {
    let (layout, records) = (cluster.layout(), Records::read(&cluster.store).await);
    let mut whole = BTreeSet::new();
    for machine in &cluster.machines {
        for drive in machine.drives() {
            let shards = machine.whole(drive).await.ok_or("a drive cannot be looked at")?;
            whole.extend(shards.into_iter().map(|shard| (drive, shard)));
        }
    }
    for (id, blob) in &records.blobs {
        let wrong = |why: &str| Err(format!("blob {id} {why}: {blob:?}"));
        let indexes: BTreeSet<u8> = blob.copies.iter().map(|copy| copy.index).collect();
        let wanted = blob.asked.geometry.unwrap_or(cluster.geometry);
        if blob.geometry != wanted || indexes.len() != wanted.total() {
            return wrong("has too few shards");
        }
        if !truth::copies(blob).all(|copy| whole.contains(&copy)) {
            return wrong("names a copy that is not there, or not whole");
        }
        let role = |drive| layout.drive(drive).map(|drive| drive.state);
        if blob.copies.iter().any(|copy| role(copy.drive) != Some(DriveRole::Active)) {
            return wrong("is on a drive that is to leave");
        }
        if machines_of(blob, &layout) < machines_wanted(blob, &layout) {
            return wrong("is on fewer machines than it could be");
        }
    }
    Ok(())
}

fn machines_of(blob: &BlobLocation, layout: &Layout) -> usize {
    let nodes = blob.copies.iter().filter_map(|copy| layout.drive(copy.drive)).map(|d| d.node);
    nodes.collect::<BTreeSet<NodeId>>().len()
}

fn machines_wanted(blob: &BlobLocation, layout: &Layout) -> usize {
    let nodes: BTreeSet<NodeId> = layout.active().map(|drive| drive.node).collect();
    nodes.len().min(blob.geometry.total())
}
