//! The handles that decide who may do what. A process has one gate, so that all faces share its caches and its audit log.

use host::cluster::Cluster;
use tenancy::Gate;

use crate::config::ServerConfig;

/// The handles of identities in this process.
#[derive(Clone)]
pub(crate) struct Identities {
    pub(crate) gate: Gate,
}

impl Identities {
    pub(crate) fn new(config: &ServerConfig, cluster: &Cluster) -> Self {
        let gate = Gate::new(cluster.kv.clone()).in_region(&config.region);
        Self { gate }
    }
}
