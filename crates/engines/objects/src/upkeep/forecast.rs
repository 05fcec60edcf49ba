//! Where placement would put new blobs of each storage class.

use std::collections::BTreeSet;

use erasure::Geometry;
use placement::{DriveDomains, ShardGroup};
use types::{DriveId, StorageClass};

use crate::engine::Engine;

/// Placement groups that stand for all: placement spreads each of them by the same rule.
const SAMPLES: u32 = 16;

/// The new blobs of a storage class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassForecast {
    /// The class.
    pub class: StorageClass,
    /// The geometry that an operator chose for it.
    pub chosen: Option<Geometry>,
    /// Samples of their places; empty if too few drives are left to write them.
    pub groups: Vec<ShardGroup>,
}

impl Engine {
    /// The forecast for each storage class while the `away` drives take no shards. Reads nothing.
    pub fn forecast(&self, away: &BTreeSet<DriveId>) -> Vec<ClassForecast> {
        let topology = self.topology();
        let (layout, usable) = (&topology.layout, |drive| !away.contains(&drive));
        let domains = DriveDomains::of(layout);
        let forecasts = self.class_specs().into_iter().map(|(class, asked)| {
            let geometry = topology.writable(asked, usable);
            let sample = |group| {
                let drives = topology.place(group, geometry?, asked.tier, usable);
                Some(domains.group(geometry?.data(), drives))
            };
            let groups = (0..SAMPLES.min(layout.groups)).filter_map(sample).collect();
            ClassForecast { class, chosen: asked.geometry, groups }
        });
        forecasts.collect()
    }
}
