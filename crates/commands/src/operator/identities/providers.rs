//! `undercroft provider`.

use clap::Subcommand;
use control::identities::providers::{CreateProvider, IssuerUrl, ListProviders, RemoveProvider};

use super::TenantArgs;

/// `provider`.
#[derive(Debug, Subcommand)]
pub enum ProviderCommand {
    /// Registers an OIDC provider. Roles can then trust its tokens: `role create --trust-provider URL`.
    Create {
        /// The issuer's URL, as in the claim `iss` of its tokens.
        url: String,
        /// An accepted audience: the claim `aud` of its tokens. Repeatable.
        #[arg(long = "client-id", value_name = "ID", required = true)]
        client_ids: Vec<String>,
        #[command(flatten)]
        of: TenantArgs,
    },
    /// Lists a tenant's OIDC providers.
    List(TenantArgs),
    /// Removes an OIDC provider. Its tokens start no more sessions.
    Delete {
        /// The issuer's URL, or the provider's ARN.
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
