//! Tells the home from the empty mount point that its disk leaves behind.

use std::path::{Path, PathBuf};

use anyhow::ensure;
use runtime::disk::Disk;

use super::names::MARKER;

/// Files that vanish with the disk of the home. A new home has none.
#[derive(Clone, Debug, Default)]
pub struct HomeWitness(Vec<PathBuf>);

impl HomeWitness {
    /// The marker and the identity of the drive around `home`, as far as they exist now. Blocks.
    pub fn find(disk: &dyn Disk, home: &Path) -> Self {
        let identity = home.parent().map(|drive| drive.join("drive.json"));
        let files = identity.into_iter().chain([home.join(MARKER)]);
        Self(files.filter(|file| disk.exists(file).unwrap_or(false)).collect())
    }

    /// For a home in which a start has opened the metadata, and which therefore has a marker.
    pub fn of_marked(home: &Path) -> Self {
        Self(vec![home.join(MARKER)])
    }

    /// Fails if the disk has gone. Blocks.
    pub(crate) fn check(&self, disk: &dyn Disk) -> anyhow::Result<()> {
        for file in &self.0 {
            ensure!(
                disk.exists(file).unwrap_or(false),
                "{} has vanished: mount the disk of the metadata directory, or start again without it",
                file.display()
            );
        }
        Ok(())
    }
}
