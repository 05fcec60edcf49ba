//! The directories of a store that this process does not serve.

use std::path::PathBuf;
use std::sync::Arc;

use host::cluster::{AtRest, metadata_at_rest};
use host::metadata::Wishes;
use host::places::Mode;
use runtime::Runtime;
use runtime::disk::Disk;

/// A store, running or stopped, as `serve` or `dev` would find it.
pub struct StorePlace {
    /// Where its drives are.
    pub mode: Mode,
    /// Its metadata directory.
    pub meta: PathBuf,
    /// The URL of its metadata, if that is in an outside store.
    pub wishes: Wishes,
    /// The disk of its directories.
    pub disk: Arc<dyn Disk>,
    /// Clock and entropy.
    pub runtime: Runtime,
}

impl StorePlace {
    /// Opens the metadata of the stopped store.
    pub(crate) async fn open(&self) -> anyhow::Result<AtRest> {
        self.open_as(&self.wishes).await
    }

    /// Opens the metadata that a start with `wishes` would use.
    pub(crate) async fn open_as(&self, wishes: &Wishes) -> anyhow::Result<AtRest> {
        metadata_at_rest(&self.disk, &self.mode, &self.meta, wishes, self.runtime.clone()).await
    }
}
