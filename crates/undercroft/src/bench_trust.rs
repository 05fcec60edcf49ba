//! Which certificates `bench` trusts when it measures an https endpoint.

use std::path::PathBuf;

use anyhow::Context as _;
use bench::Endpoint;
use clap::Args;
use runtime::disk::{Disk as _, RealDisk};

/// A system's bundle of roots has about 200 KiB.
const BUNDLE_MAX_BYTES: u64 = 16 << 20;

/// Options for https endpoints.
#[derive(Args)]
pub(crate) struct TrustArgs {
    /// A PEM file with the certificates that an https endpoint is verified against.
    #[arg(
        long,
        value_name = "FILE",
        env = "AWS_CA_BUNDLE",
        default_value = "/etc/ssl/certs/ca-certificates.crt"
    )]
    ca_file: PathBuf,
}

impl TrustArgs {
    /// Gives an https endpoint its roots.
    ///
    /// # Errors
    /// When the file cannot be read or holds no certificate.
    pub(crate) fn apply(&self, endpoint: Endpoint) -> anyhow::Result<Endpoint> {
        if !endpoint.is_https() {
            return Ok(endpoint);
        }
        let unusable =
            || format!("cannot use {}; name another with --ca-file", self.ca_file.display());
        let file = RealDisk.open(&self.ca_file, false).with_context(unusable)?;
        let pem =
            file.len().and_then(|len| file.read_vec(len.min(BUNDLE_MAX_BYTES) as usize, 0, true));
        endpoint.trusting(&pem.with_context(unusable)?).with_context(unusable)
    }
}
