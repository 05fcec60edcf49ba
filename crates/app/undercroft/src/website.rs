//! The flags of the website endpoint.

use std::net::SocketAddr;

use clap::Args;
use settings::listen_address;

/// The hosts and the port of static websites. Without either flag the server serves none.
#[derive(Clone, Debug, Args)]
pub(crate) struct WebsiteArgs {
    /// Address that serves only static websites.
    ///
    /// The host name is BUCKET, BUCKET.localhost, or BUCKET.DOMAIN for a --website-domain. [default: none]
    #[arg(long, value_name = "ADDR:PORT", env = "UNDERCROFT_WEBSITE_LISTEN", value_parser = listen_address)]
    pub(crate) website_listen: Option<SocketAddr>,
    /// Domain for static websites (BUCKET.DOMAIN), on the S3 and website listeners.
    ///
    /// On the S3 listener, an equal or more specific --domain takes precedence.
    #[arg(long, value_name = "DOMAIN", env = "UNDERCROFT_WEBSITE_DOMAIN", value_delimiter = ',')]
    pub(crate) website_domain: Vec<String>,
}

impl WebsiteArgs {
    /// Refuses a website domain that no listener would serve.
    pub(crate) fn checked(self, api_domains: &[String]) -> anyhow::Result<Self> {
        let is_taken = |own: &&String| api_domains.iter().any(|api| api.eq_ignore_ascii_case(own));
        if let (Some(domain), None) =
            (self.website_domain.iter().find(is_taken), self.website_listen)
        {
            anyhow::bail!(
                "{domain} is both --domain and --website-domain: give websites another domain, or a port with --website-listen"
            );
        }
        Ok(self)
    }
}
