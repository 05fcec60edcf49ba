//! `undercroft kms`.

use clap::{Args, Subcommand};
use control::kms;

use super::CallArgs;

/// `kms`.
#[derive(Debug, Subcommand)]
pub enum KmsCommand {
    /// Creates a key. A key that exists stays as it is.
    Create(KmsKeyArgs),
    /// Lists a tenant's keys.
    List {
        /// The tenant's name or account number. [default: the root account]
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Refuses reads and writes of the objects under a key, on every machine within 10 seconds.
    Disable(KmsKeyArgs),
    /// Enables a key again.
    Enable(KmsKeyArgs),
    /// Wraps all bucket keys as the server wraps new ones: under the newest version of Vault's key, or under the keyring.
    Rewrap(CallArgs),
}

/// One key of a tenant.
#[derive(Debug, Args)]
pub struct KmsKeyArgs {
    /// The name that clients send as the key id.
    name: String,
    /// The tenant's name or account number. [default: the root account]
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    #[command(flatten)]
    call: CallArgs,
}

impl KmsCommand {
    /// Sends the request to the running server and prints its reply.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create(it) => it.call.run(kms::CreateKmsKey { name: it.name, tenant: it.tenant }),
            Self::List { tenant, call } => call.run(kms::ListKmsKeys { tenant }),
            Self::Disable(it) => {
                it.call.run(kms::DisableKmsKey { name: it.name, tenant: it.tenant })
            }
            Self::Enable(it) => it.call.run(kms::EnableKmsKey { name: it.name, tenant: it.tenant }),
            Self::Rewrap(call) => call.run(kms::RewrapBucketKeys),
        }
    }
}
