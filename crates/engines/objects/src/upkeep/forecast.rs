//! Where placement would put new blobs of each storage class.

use std::collections::BTreeSet;

use erasure::Geometry;
use placement::ShardGroup;
use types::{DriveId, StorageClass};

use crate::engine::Engine;

/// The new blobs of a storage class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassForecast {
    /// The class.
    pub class: StorageClass,
    /// The geometry that an operator chose for it.
    pub chosen: Option<Geometry>,
    /// Groups that cover all their places; empty if too few drives are left to write them.
    pub groups: Vec<ShardGroup>,
}

impl Engine {
    /// The forecast for each storage class while the `away` drives take no shards. Reads nothing.
    pub fn forecast(&self, away: &BTreeSet<DriveId>) -> Vec<ClassForecast> {
        let topology = self.topology();
        let usable = |drive| !away.contains(&drive);
        let forecasts = self.class_specs().into_iter().map(|(class, asked)| {
            let geometry = topology.writable(asked, usable);
            let cover = |geometry| topology.cover(geometry, asked.tier, usable);
            let groups = geometry.map(cover).unwrap_or_default();
            ClassForecast { class, chosen: asked.geometry, groups }
        });
        forecasts.collect()
    }
}
