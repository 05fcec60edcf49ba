//! The options that name a store to commands other than `serve` and `dev`.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::bail;
use clap::Args;
use control::StorePlace;
use host::metadata::{MetadataUrl, Wishes};
use host::places::Mode;
use runtime::Runtime;
use runtime::disk::RealDisk;
use settings::refusal;
use tenancy::Secret;
use types::NodeId;

use crate::help::STORE_HEADING;
use crate::machine::{Machine, machines_of};
use crate::places::{absolute, serve_places};
use crate::running::{self, HOW_TO_NAME};

/// Options that say which store is meant.
#[derive(Clone, Debug, Args)]
pub(crate) struct StoreArgs {
    /// Drive of `serve`; repeat it for each drive.
    ///
    /// Any one drive identifies a running server. In a stopped store, a drive that you omit counts as missing.
    #[arg(long = "data", value_name = "DIR", env = "UNDERCROFT_DATA", conflicts_with = "dir")]
    #[arg(help_heading = STORE_HEADING)]
    pub(crate) data: Vec<PathBuf>,
    /// Metadata directory, if `serve` uses --meta. [default: meta in the drive that has it]
    #[arg(long, value_name = "DIR", env = "UNDERCROFT_META", conflicts_with = "dir")]
    #[arg(help_heading = STORE_HEADING)]
    pub(crate) meta: Option<PathBuf>,
    /// Directory of `dev`.
    #[arg(long, value_name = "DIR")]
    #[arg(help_heading = STORE_HEADING)]
    pub(crate) dir: Option<PathBuf>,
    /// Cluster file, if `serve` uses --config.
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_CONFIG", conflicts_with_all = ["data", "dir"])]
    #[arg(help_heading = STORE_HEADING)]
    config: Option<PathBuf>,
    /// This machine's id in the cluster file. [default: the machine that runs here]
    #[arg(
        long,
        value_name = "ID",
        env = "UNDERCROFT_NODE",
        requires = "config",
        value_parser = crate::values::node_id
    )]
    #[arg(help_heading = STORE_HEADING)]
    node: Option<NodeId>,
    /// PostgreSQL, MongoDB or etcd URL, if `serve` uses --metadata.
    #[arg(
        long,
        value_name = "URL",
        env = "UNDERCROFT_METADATA",
        hide_env_values = true,
        value_parser = crate::values::secret
    )]
    #[arg(help_heading = STORE_HEADING)]
    pub(crate) metadata: Option<Secret>,
}

/// The subject of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RequestScope {
    /// Every machine of a cluster gives the same answer.
    #[default]
    Cluster,
    /// The request concerns the machine that receives it.
    Machine,
}

impl StoreArgs {
    /// The store that the settings name, else that of the only server that runs on this machine.
    ///
    /// # Errors
    /// When there is no such store, or several.
    pub(crate) fn resolve_running(mut self, scope: RequestScope) -> anyhow::Result<StorePlace> {
        if let Some(config) = self.config.as_ref().filter(|_| self.node.is_none()) {
            let mut machines = machines_of(config, None, self.meta.as_deref())?;
            machines.retain(|machine| {
                running::socket_dir(Some(&machine.meta), &machine.data).is_some()
            });
            if scope == RequestScope::Cluster {
                machines.truncate(1);
            }
            let ids = machines.iter().filter_map(|machine| machine.id).collect();
            self.node = running::only(ids, |id: &NodeId| format!("--node {}", id.get()))?;
        } else if !self.is_named() {
            self.meta = Some(running::only_server()?.meta);
        }
        self.resolve()
    }

    /// This machine's id in the cluster file.
    pub(crate) fn node(&self) -> Option<NodeId> {
        self.node
    }

    fn is_named(&self) -> bool {
        !self.data.is_empty()
            || [&self.meta, &self.dir, &self.config].iter().any(|path| path.is_some())
    }

    /// The store that the settings name, with absolute paths. If it runs and its metadata directory is away, another
    /// directory with a control socket stands in.
    ///
    /// # Errors
    /// When they name none, or a path or the URL is not usable.
    pub(crate) fn resolve(mut self) -> anyhow::Result<StorePlace> {
        if !self.is_named() {
            bail!(refusal(HOW_TO_NAME.to_owned()));
        }
        if let Some(config) = &self.config {
            let machines = machines_of(config, self.node, self.meta.as_deref())?;
            let Ok([Machine { data, meta, cluster, .. }]) = <[_; 1]>::try_from(machines) else {
                bail!("{} has several machines: choose one with --node", config.display());
            };
            (self.data, self.meta) = (data, Some(meta));
            self.metadata = self.metadata.or(cluster.metadata);
        }
        let url = self.metadata.as_ref().map(|url| MetadataUrl::parse(url.expose())).transpose()?;
        let (mode, meta) = match self.dir {
            Some(dir) => {
                let meta = dir.join("meta");
                let meta = running::socket_dir(Some(&meta), &[]).unwrap_or(meta);
                // No node more than there is.
                (Mode::Dev { dir, nodes: Some(0) }, meta)
            }
            None => {
                let data = self.data.iter().map(|path| absolute(&running::drive_in(path)));
                let data = data.collect::<anyhow::Result<Vec<_>>>()?;
                let meta = match running::socket_dir(self.meta.as_deref(), &data) {
                    Some(meta) => meta,
                    None => serve_places(&data, self.meta.as_deref())?.1,
                };
                (Mode::Serve { data, accept_empty: Vec::new() }, meta)
            }
        };
        let wishes = Wishes { url, ..Wishes::default() };
        Ok(StorePlace { mode, meta, wishes, disk: Arc::new(RealDisk), runtime: Runtime::real() })
    }
}
