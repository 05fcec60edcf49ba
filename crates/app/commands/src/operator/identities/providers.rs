//! `undercroft provider`.

use clap::Subcommand;
use control::identities::providers::{CreateProvider, IssuerUrl, ListProviders, RemoveProvider};

use super::TenantArgs;

/// `provider`.
#[derive(Debug, Subcommand)]
pub enum ProviderCommand {
    /// Register an OIDC provider.
    ///
    /// A role can then trust its tokens: see `role create --trust-provider`.
    Create {
        /// Issuer URL, as in the tokens' `iss` claim.
        url: String,
        /// Audience to accept, as in the tokens' `aud` claim.
        #[arg(long = "client-id", value_name = "ID", required = true)]
        client_ids: Vec<String>,
        #[command(flatten)]
        of: TenantArgs,
    },
    /// List a tenant's OIDC providers.
    List(TenantArgs),
    /// Delete an OIDC provider.
    ///
    /// Its tokens can no longer start sessions.
    Delete {
        /// Issuer URL or ARN of the provider.
        url: String,
        #[command(flatten)]
        of: TenantArgs,
    },
}

impl ProviderCommand {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { url, client_ids, of } => {
                of.run(|tenant| CreateProvider { url: IssuerUrl(url), client_ids, tenant })
            }
            Self::List(of) => of.run(|tenant| ListProviders { tenant }),
            Self::Delete { url, of } => {
                of.run(|tenant| RemoveProvider { name: IssuerUrl(url), tenant })
            }
        }
    }
}
