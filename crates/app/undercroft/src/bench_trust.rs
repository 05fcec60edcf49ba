//! Which certificates `bench` trusts when it measures an https endpoint.

use std::path::PathBuf;

use anyhow::Context as _;
use bench::Endpoint;
use clap::Args;
use outbound::TrustedRoots;
use runtime::disk::RealDisk;

/// Options for https endpoints.
#[derive(Args)]
pub(crate) struct TrustArgs {
    /// PEM file with the CAs of an https endpoint. [default: the system's]
    #[arg(long, value_name = "FILE", env = "AWS_CA_BUNDLE")]
    ca_file: Option<PathBuf>,
}

impl TrustArgs {
    /// Gives https endpoints their roots, and returns the first endpoint and the others.
    ///
    /// # Errors
    /// When the file cannot be read or holds no certificate.
    pub(crate) fn apply_to_all(
        &self,
        endpoints: Vec<Endpoint>,
    ) -> anyhow::Result<(Endpoint, Vec<Endpoint>)> {
        let mut trusting = endpoints.into_iter().map(|endpoint| self.apply(endpoint));
        let first = trusting.next().context("name an --endpoint")??;
        Ok((first, trusting.collect::<Result<_, _>>()?))
    }

    fn apply(&self, endpoint: Endpoint) -> anyhow::Result<Endpoint> {
        if !endpoint.is_https() {
            return Ok(endpoint);
        }
        let file = self.ca_file.as_deref();
        let roots = TrustedRoots::file_or_system(&RealDisk, file).with_context(|| match file {
            Some(file) => format!("cannot use {}; name another with --ca-file", file.display()),
            None => "cannot verify the endpoint without --ca-file".to_owned(),
        })?;
        Ok(endpoint.trusting(roots.into_client()?))
    }
}
