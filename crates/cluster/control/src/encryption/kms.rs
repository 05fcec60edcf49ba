//! Operations on the named keys of SSE-KMS, and on the wrapping of bucket keys. None deletes a key: that could destroy locked versions.

use bucket_keys::{KeyError, NamedKey};
use objects::{Engine, Failure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{AccountId, ErrorKind, UnixMillis};

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};
use crate::tenants::TenantsError;

/// Lists a tenant's keys for SSE-KMS.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListKmsKeys {
    /// The tenant's name or account number; the root account by default.
    pub tenant: Option<String>,
}

/// Creates a key for SSE-KMS. A key that exists stays as it is.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CreateKmsKey {
    /// The key's name.
    pub name: String,
    /// The tenant's name or account number; the root account by default.
    pub tenant: Option<String>,
}

/// Refuses reads and writes of the objects under a key until it is enabled again.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DisableKmsKey {
    /// The key's name.
    pub name: String,
    /// The tenant's name or account number; the root account by default.
    pub tenant: Option<String>,
}

/// Enables a key for SSE-KMS.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct EnableKmsKey {
    /// The key's name.
    pub name: String,
    /// The tenant's name or account number; the root account by default.
    pub tenant: Option<String>,
}

/// Wraps all bucket keys as this server wraps new ones: under the newest version of Vault's key, or under the keyring.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RewrapBucketKeys;

/// A key for SSE-KMS.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct KmsKeyInfo {
    /// The name that clients send as the key id.
    pub name: String,
    /// The account number of its tenant.
    #[schemars(with = "String")]
    pub tenant: AccountId,
    /// Whether objects can be written and read with it.
    pub is_enabled: bool,
    /// The time of its creation, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub created_at_ms: UnixMillis,
}

/// The result of rewrapping all bucket keys.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RewrappedKeys {
    /// The number of bucket keys.
    pub bucket_keys: u64,
    /// `vault` or `keyring`.
    pub wrapped_by: String,
}

/// An operation on these keys failed.
#[derive(Debug, thiserror::Error)]
pub enum KmsError {
    /// The tenant was not found.
    #[error(transparent)]
    Tenant(#[from] TenantsError),
    /// The key was not found or not changed.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The upgrade is not finalized, or the store failed.
    #[error(transparent)]
    Engine(#[from] Failure),
}

impl OperationError for KmsError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Tenant(error) => error.kind(),
            Self::Key(error) => error.kind(),
            Self::Engine(error) => error.kind(),
        }
    }
}

/// Creates a key of `tenant` unless it exists.
///
/// # Errors
/// [`KmsError`].
pub async fn create(
    engine: &Engine,
    tenant: AccountId,
    name: &str,
) -> Result<KmsKeyInfo, KmsError> {
    let name = name.parse()?;
    engine.require_format_2("a KMS key").await?;
    Ok(KmsKeyInfo::new(tenant, engine.bucket_keys().create_named(tenant, &name).await?))
}

impl Operation for ListKmsKeys {
    const NAME: &'static str = "kms_keys";
    type Reply = Vec<KmsKeyInfo>;
    type Error = KmsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let tenant = control.account_of(self.tenant.as_deref()).await?;
        let keys = control.engine.bucket_keys().list_named(tenant).await?;
        Ok(keys.into_iter().map(|key| KmsKeyInfo::new(tenant, key)).collect())
    }
}

impl Operation for CreateKmsKey {
    const NAME: &'static str = "create_kms_key";
    const PATH_FIELD: &'static str = "name";
    type Reply = KmsKeyInfo;
    type Error = KmsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        create(&control.engine, control.account_of(self.tenant.as_deref()).await?, &self.name).await
    }
}

impl Operation for DisableKmsKey {
    const NAME: &'static str = "disable_kms_key";
    const PATH_FIELD: &'static str = "name";
    type Reply = KmsKeyInfo;
    type Error = KmsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        set_enabled(control, self.tenant, &self.name, false).await
    }
}

impl Operation for EnableKmsKey {
    const NAME: &'static str = "enable_kms_key";
    const PATH_FIELD: &'static str = "name";
    type Reply = KmsKeyInfo;
    type Error = KmsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        set_enabled(control, self.tenant, &self.name, true).await
    }
}

impl Operation for RewrapBucketKeys {
    const NAME: &'static str = "rewrap_bucket_keys";
    type Reply = RewrappedKeys;
    type Error = KmsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let keys = control.engine.bucket_keys();
        let wrapped_by = if keys.uses_service() { "vault" } else { "keyring" }.to_owned();
        Ok(RewrappedKeys { bucket_keys: keys.rewrap_all().await? as u64, wrapped_by })
    }
}

impl KmsKeyInfo {
    fn new(tenant: AccountId, key: NamedKey) -> Self {
        let NamedKey { name, is_enabled, created_at_ms, .. } = key;
        Self { name: name.to_string(), tenant, is_enabled, created_at_ms }
    }
}

async fn set_enabled(
    control: &Control,
    tenant: Option<String>,
    name: &str,
    is_enabled: bool,
) -> Result<KmsKeyInfo, KmsError> {
    let tenant = control.account_of(tenant.as_deref()).await?;
    let key = control.engine.bucket_keys().set_enabled(tenant, &name.parse()?, is_enabled).await?;
    Ok(KmsKeyInfo::new(tenant, key))
}
