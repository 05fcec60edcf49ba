//! Connects the keyring's files to the drives that are open at each moment.

use std::path::PathBuf;
use std::sync::Arc;

use bucket_keys::BucketKeys;

use super::Cluster;
use crate::keyring::{DriveMount, KeyringFiles, OpenDrive};

impl Cluster {
    /// The keyring's file at `path`. It gets no copies on the drives if it `is_own`: the operator named it.
    pub fn keyring_files(&self, path: PathBuf, is_own: bool, keys: BucketKeys) -> KeyringFiles {
        let (carrier, places) = (self.carrier.clone(), self.places.clone());
        let drives = move || -> Vec<OpenDrive> {
            let open = |id| {
                let store: Arc<dyn DriveMount> = carrier.store_of(id)?;
                Some(OpenDrive { id, path: places.get(id).path?, mount: Arc::downgrade(&store) })
            };
            carrier.drives().into_iter().filter_map(open).collect()
        };
        let (disk, runtime) = (self.maker.disk().clone(), self.maker.runtime().clone());
        KeyringFiles::new(path, is_own, Box::new(drives), keys, disk, runtime)
    }
}
