//! The options that name a store to commands other than `serve` and `dev`.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use control::StorePlace;
use host::metadata::{MetadataUrl, Wishes};
use host::places::Mode;
use runtime::Runtime;
use runtime::disk::RealDisk;
use tenancy::Secret;

use crate::config::serve_places;

/// Options that say which store is meant.
#[derive(Clone, Debug, Args)]
pub(crate) struct StoreArgs {
    /// A drive of `serve`. Repeat it for each drive: one that is left out counts as missing.
    #[arg(
        long = "data",
        value_name = "DIR",
        required_unless_present_any = ["dir", "meta"],
        conflicts_with = "dir"
    )]
    pub(crate) data: Vec<PathBuf>,
    /// The metadata directory, where it was given to `serve`. [default: meta inside the --data directory that has one]
    #[arg(long, value_name = "DIR", conflicts_with = "dir")]
    pub(crate) meta: Option<PathBuf>,
    /// The directory of `dev`, with all drives and the metadata.
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Where metadata is when it is in a PostgreSQL or etcd cluster of yours; as for `serve`.
    #[arg(
        long,
        value_name = "URL",
        env = "UNDERCROFT_METADATA",
        hide_env_values = true,
        value_parser = crate::values::secret
    )]
    pub(crate) metadata: Option<Secret>,
}

impl StoreArgs {
    /// With absolute paths.
    ///
    /// # Errors
    /// When a path or the URL is not usable.
    pub(crate) fn resolve(self) -> anyhow::Result<StorePlace> {
        let url = self.metadata.as_ref().map(|url| MetadataUrl::parse(url.expose())).transpose()?;
        let (mode, meta) = match self.dir {
            Some(dir) => {
                let meta = dir.join("meta");
                // No node more than there is.
                (Mode::Dev { dir, nodes: Some(0) }, meta)
            }
            None => {
                let (data, meta) = serve_places(&self.data, self.meta.as_deref())?;
                (Mode::Serve { data, accept_empty: Vec::new() }, meta)
            }
        };
        let wishes = Wishes { url, ..Wishes::default() };
        Ok(StorePlace { mode, meta, wishes, disk: Arc::new(RealDisk), runtime: Runtime::real() })
    }
}
