//! A client of the transit engine of HashiCorp Vault and compatible servers, as a [`bucket_keys::KeyService`].
//!
//! Calls are rare, so each reads the token file again: an agent may have replaced the token.
//!
//! Not here: caching (crate `bucket-keys`), and logging in to Vault.

mod address;
#[cfg(test)]
mod tests;
mod transit;
mod watch;

pub use address::VaultAddress;
pub use transit::{VaultOptions, VaultTransit};
pub use watch::{TokenLife, VaultCondition, VaultWatch};

/// The settings for Vault cannot be used. No message quotes a value, which may be a misplaced secret.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// The address is malformed.
    #[error("expected a URL such as https://vault.example.com:8200, without user, path and query")]
    Address,
    /// The address would send keys and the token over the network in plain.
    #[error("http:// is accepted only for a loopback address; use https://")]
    NotHttps,
    /// The mount or the key's name is malformed.
    #[error(
        "`vault-mount` and `vault-key` consist of letters, digits, `-`, `_` and `.`; only the mount may contain `/`"
    )]
    Name,
    /// The file of trusted certificates cannot be used.
    #[error("`vault-ca-file` cannot be used: {0}")]
    CaFile(std::io::Error),
    /// The token's file cannot be used.
    #[error("`vault-token-file` cannot be used: {0}")]
    TokenFile(std::io::Error),
}
