//! The flags of the website endpoint.

use std::net::SocketAddr;

use clap::Args;
use settings::listen_address;

/// The hosts and the port of static websites. Without either flag the server serves none.
#[derive(Clone, Debug, Args)]
pub(crate) struct WebsiteArgs {
    /// Address of an endpoint that serves only static websites; port 0 picks a free one. A host there is a bucket's name,
    /// BUCKET.localhost, or BUCKET.DOMAIN of --website-domain. [default: none]
    #[arg(long, value_name = "ADDR:PORT", env = "UNDERCROFT_WEBSITE_LISTEN", value_parser = listen_address)]
    pub(crate) website_listen: Option<SocketAddr>,
    /// A domain under which buckets are static websites (BUCKET.DOMAIN), on the S3 endpoint and on --website-listen. On the S3
    /// endpoint, a --domain that is the same or lies under it stays with the API. Repeatable, or with commas.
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
