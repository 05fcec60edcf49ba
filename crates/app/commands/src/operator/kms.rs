//! `undercroft kms`.

use clap::{Args, Subcommand};
use control::encryption::kms;

use super::CallArgs;

/// `kms`.
#[derive(Debug, Subcommand)]
pub enum KmsCommand {
    /// Create an SSE-KMS key unless it exists.
    Create(KmsKeyArgs),
    /// List a tenant's SSE-KMS keys.
    List {
        /// Tenant name or account id. [default: the root tenant]
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Block reads and writes of a key's objects.
    ///
    /// Takes effect on every machine within 10 seconds.
    Disable(KmsKeyArgs),
    /// Enable a disabled key.
    Enable(KmsKeyArgs),
    /// Re-encrypt all bucket keys with the current key.
    ///
    /// That is the newest version of Vault's key, or the keyring.
    Rewrap(CallArgs),
}

/// One key of a tenant.
#[derive(Debug, Args)]
pub struct KmsKeyArgs {
    /// Name of the key, which clients send as the key id.
    name: String,
    /// Tenant name or account id. [default: the root tenant]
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
