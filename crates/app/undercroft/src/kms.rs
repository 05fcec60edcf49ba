//! The settings for default encryption, Vault, named keys and the outside holder of a share.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use bucket_keys::KeyName;
use clap::{Args, ValueEnum};
use control::encryption::kms::{self, KmsError};
use objects::{Engine, Failure};
use outbound::ProxyRules;
use runtime::Runtime;
use runtime::disk::RealDisk;
use types::AccountId;
use vault::{VaultAddress, VaultOptions, VaultTransit};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SwitchState {
    On,
    Off,
}

/// Options for the keys of objects.
#[derive(Clone, Debug, Args)]
pub(crate) struct KmsArgs {
    /// Encrypt objects whose request and bucket name no encryption.
    ///
    /// Turn it off only if all drives are encrypted. The cluster records the first value that a machine starts with;
    /// after that only `undercroft encryption` changes it. [default: on]
    #[arg(long, value_name = "on|off", env = "UNDERCROFT_DEFAULT_ENCRYPTION")]
    default_encryption: Option<SwitchState>,
    /// SSE-KMS keys to create at each start.
    ///
    /// The tenant of the first access key owns them.
    #[arg(long, value_name = "NAME", env = "UNDERCROFT_KMS_KEYS", value_delimiter = ',')]
    kms_keys: Vec<KeyName>,
    /// Vault server that encrypts new bucket keys in place of the keyring.
    ///
    /// It needs HTTPS, except on loopback.
    #[arg(long, value_name = "URL", env = "UNDERCROFT_VAULT_ADDRESS")]
    vault_address: Option<VaultAddress>,
    /// File with the Vault token, read for each request.
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_VAULT_TOKEN_FILE")]
    vault_token_file: Option<PathBuf>,
    /// Path of Vault's transit engine, including any namespace.
    #[arg(long, value_name = "PATH", env = "UNDERCROFT_VAULT_MOUNT", default_value = "transit")]
    vault_mount: String,
    /// Name of the transit key.
    #[arg(long, value_name = "NAME", env = "UNDERCROFT_VAULT_KEY", default_value = "undercroft")]
    vault_key: String,
    /// PEM file with the CAs of Vault. [default: the system's]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_VAULT_CA_FILE")]
    vault_ca_file: Option<PathBuf>,
    /// Use Vault only for existing bucket keys, and the keyring for new ones.
    #[arg(long, env = "UNDERCROFT_VAULT_DECRYPT_ONLY")]
    vault_decrypt_only: bool,
    /// File with a random secret that holds a share of the keyring.
    ///
    /// A server with fewer than three drives needs it, or --unlock-vault, for shares. Keep it off the drives, or pass it as
    /// a systemd credential. Make it with `openssl rand -hex 32`.
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_UNLOCK_FILE")]
    pub(crate) unlock_file: Option<PathBuf>,
    /// Let Vault hold a share of the keyring.
    #[arg(long, env = "UNDERCROFT_UNLOCK_VAULT")]
    pub(crate) unlock_vault: bool,
}

impl KmsArgs {
    /// The client for Vault, if these settings name one.
    pub(crate) fn vault(
        &self,
        proxies: ProxyRules,
        runtime: &Runtime,
    ) -> anyhow::Result<Option<Arc<VaultTransit>>> {
        let (address, token_file) =
            match (self.vault_address.clone(), self.vault_token_file.clone()) {
                (Some(address), Some(token_file)) => (address, token_file),
                (None, None) => return Ok(None),
                _ => bail!("set both `vault-address` and `vault-token-file`, or neither"),
            };
        let (mount, key) = (self.vault_mount.clone(), self.vault_key.clone());
        let (ca_file, is_decrypt_only) = (self.vault_ca_file.clone(), self.vault_decrypt_only);
        let options =
            VaultOptions { address, token_file, ca_file, proxies, mount, key, is_decrypt_only };
        let transit = VaultTransit::new(options, Arc::new(RealDisk), runtime.clock.clone())?;
        Ok(Some(Arc::new(transit)))
    }

    /// The setting `default-encryption`.
    pub(crate) fn encrypts_by_default(&self) -> Option<bool> {
        self.default_encryption.map(|state| state == SwitchState::On)
    }

    /// Creates the keys of the setting `kms-keys`.
    pub(crate) async fn create_keys(
        &self,
        engine: &Engine,
        tenant: AccountId,
    ) -> anyhow::Result<()> {
        for name in &self.kms_keys {
            match kms::create(engine, tenant, &name.to_string()).await {
                // The server must run for `upgrade finalize`.
                Err(KmsError::Engine(error @ Failure::NotFinalized(_))) => {
                    tracing::warn!("{error}")
                }
                created => {
                    drop(created.with_context(|| format!("cannot create the KMS key {name}"))?)
                }
            }
        }
        Ok(())
    }
}
