//! The flags for outbound connections.

use std::io;
use std::path::PathBuf;

use runtime::disk::Disk;

use crate::wire::TlsClient;
use crate::{AllowedHost, ProxyRules, TrustedRoots};

/// The flags for outbound connections.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct OutboundOptions {
    /// Outside server that may be local or lack TLS.
    ///
    /// Other servers need TLS, and must not have a loopback or link-local address. Tenants' webhooks must not have a
    /// private one either.
    #[arg(
        long = "allow-outbound",
        id = "allow_outbound",
        value_name = "HOST[:PORT]",
        env = "UNDERCROFT_ALLOW_OUTBOUND",
        value_delimiter = ','
    )]
    pub allowed: Vec<AllowedHost>,

    /// PEM file with additional CAs for outside servers.
    #[arg(
        long = "outbound-ca-file",
        id = "outbound_ca_file",
        value_name = "FILE",
        env = "UNDERCROFT_OUTBOUND_CA_FILE"
    )]
    pub ca_file: Option<PathBuf>,

    /// Obey HTTPS_PROXY, HTTP_PROXY and NO_PROXY.
    ///
    /// They apply to OIDC, webhooks, functions, replication, the standby site, backups to S3, Vault, ACME and traces.
    // Off by default: releases 0.1 and 0.2 ignore the variables, and an upgrade must not cut a server off from Vault.
    #[arg(
        long = "outbound-use-proxy",
        id = "outbound_use_proxy",
        env = "UNDERCROFT_OUTBOUND_USE_PROXY"
    )]
    pub uses_proxy: bool,
}

impl OutboundOptions {
    /// The proxies of the environment, if the operator has turned them on.
    ///
    /// # Errors
    /// When a variable names no usable proxy.
    pub fn proxies(&self) -> io::Result<ProxyRules> {
        let variable = |name: &str| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
        if self.uses_proxy { ProxyRules::new(variable) } else { Ok(ProxyRules::default()) }
    }

    /// Trusts the system's authorities and the operator's.
    ///
    /// # Errors
    /// When the operator's file cannot be used.
    pub fn tls(&self, disk: &dyn Disk) -> io::Result<TlsClient> {
        let mut roots = TrustedRoots::system(disk);
        if let Some(path) = &self.ca_file {
            roots.add_file(disk, path).map_err(|error| {
                io::Error::other(format!("`outbound-ca-file` cannot be used: {error}"))
            })?;
        }
        roots.into_client()
    }
}
