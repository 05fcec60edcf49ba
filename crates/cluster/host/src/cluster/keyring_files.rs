//! Connects the keyring's files to the drives that are open at each moment.

use std::path::PathBuf;
use std::sync::Arc;

use objects::Engine;

use super::Cluster;
use crate::keyring::{DriveMount, KeyringFiles, MachineShares, OpenDrive};

impl Cluster {
    /// The keyring's file at `path`. It gets no copies on the drives if the operator named it.
    pub fn keyring_files(
        &self,
        path: PathBuf,
        shares: Arc<MachineShares>,
        engine: Engine,
    ) -> KeyringFiles {
        let (carrier, places) = (self.carrier.clone(), self.places.clone());
        let keys = engine.bucket_keys().clone();
        let drives = move || -> Vec<OpenDrive> {
            let layout = engine.layout();
            let open = |id| {
                // A removed drive stays open for a while, and gets no secrets.
                layout.drive(id)?;
                let store: Arc<dyn DriveMount> = carrier.store_of(id)?;
                Some(OpenDrive { id, path: places.get(id).path?, mount: Arc::downgrade(&store) })
            };
            carrier.drives().into_iter().filter_map(open).collect()
        };
        let (disk, runtime) = (self.maker.disk().clone(), self.maker.runtime().clone());
        let files = KeyringFiles::new(path, shares, Box::new(drives), keys, disk, runtime);
        let files = files.in_home(self.maker.files());
        match self.node {
            Some(node) => files.with_share_places(self.record.id.clone(), node),
            None => files,
        }
    }
}
