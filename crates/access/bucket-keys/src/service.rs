//! The interface to an outside service that wraps bucket keys in place of the keyring.

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// Encrypts small secrets under a key that never leaves the service. The caller sets the deadline.
#[async_trait::async_trait]
pub trait KeyService: Send + Sync + 'static {
    /// Whether new bucket keys go to this service. If not, it only opens those that it wrapped earlier.
    fn wraps_new_keys(&self) -> bool;

    /// Encrypts `plaintext` under the newest version of the configured key.
    async fn encrypt(&self, plaintext: &[u8]) -> Result<ServiceCiphertext, ServiceError>;

    /// Reverses [`Self::encrypt`], also for a key that was configured earlier.
    async fn decrypt(
        &self,
        wrapped: &ServiceCiphertext,
    ) -> Result<Zeroizing<Vec<u8>>, ServiceError>;
}

/// A secret that a [`KeyService`] has encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceCiphertext {
    /// The name of the service's key.
    pub key: String,
    /// The service's own form of the ciphertext.
    pub ciphertext: String,
}

/// The reason why a [`KeyService`] failed. S3 clients read it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ServiceError(pub String);
