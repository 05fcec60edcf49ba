//! Operations that rotate the keys under which tables and secrets are sealed.

use host::keyring::{KeyringProgress, RenewError};
use kv::KvError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tables::engine::sealed_so_far;
use tenancy::{RotationError, RotationKind};
use types::{ErrorKind, NodeId, UnixMillis, limits};

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};
use crate::tenants::TenantsError;

/// Lists the key rotations in progress.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListRotations;

/// Starts a rotation of the keys that seal tables and secrets, while the cluster serves. Takes exactly one of the four fields.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Rotate {
    /// Rotates the table keys of this tenant, given by name or account number.
    pub tenant: Option<String>,
    /// Rotates the table keys of all tenants.
    #[serde(default)]
    pub all_tenants: bool,
    /// Rotates the keys in `keyring.json`, and with them the keys of all tenants.
    #[serde(default)]
    pub keyring: bool,
    /// After a theft: rotates the keyring, gives buckets and queues new keys for new data, and ends all sessions. Needs format 5.
    #[serde(default)]
    pub all: bool,
}

/// A key rotation in progress.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RotationInfo {
    /// `keyring`, or a tenant's account number.
    pub of: String,
    /// Its progress in words.
    pub state: String,
    /// Set while the keyring's new keys are not in use yet.
    #[serde(default)]
    pub is_waiting: bool,
    /// When a tenant's rotation began, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<u64>")]
    pub began_at_ms: Option<UnixMillis>,
}

/// An operation on rotations failed.
#[derive(Debug, thiserror::Error)]
pub enum RotationsError {
    /// The request sets none or several of its fields.
    #[error("say one of `tenant`, `all_tenants`, `keyring` and `all`")]
    Scope,
    /// The tenant was not found.
    #[error(transparent)]
    Tenant(#[from] TenantsError),
    /// A tenant's rotation did not start.
    #[error(transparent)]
    Rotation(#[from] RotationError),
    /// The keyring's rotation did not start.
    #[error(transparent)]
    Keyring(#[from] RenewError),
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl OperationError for RotationsError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Scope => ErrorKind::Invalid,
            Self::Tenant(error) => error.kind(),
            Self::Rotation(error) => error.kind(),
            Self::Keyring(error) => error.kind(),
            Self::Store(error) => error.kind(),
        }
    }
}

impl Operation for ListRotations {
    const NAME: &'static str = "rotations";
    type Reply = Vec<RotationInfo>;
    type Error = RotationsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        list(control).await
    }
}

impl Operation for Rotate {
    const NAME: &'static str = "rotate";
    type Reply = Vec<RotationInfo>;
    type Error = RotationsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let keychain = &control.keyring.keychain;
        match (self.tenant, self.all_tenants, self.keyring, self.all) {
            (Some(tenant), false, false, false) => {
                let account = control.tenants().show(&tenant).await?.tenant;
                keychain.rotate(account).await?;
            }
            (None, true, false, false) => keychain.rotate_all().await?,
            (None, false, true, false) => control.keyring.renew(RotationKind::Routine).await?,
            (None, false, false, true) => control.keyring.renew(RotationKind::AfterTheft).await?,
            _ => return Err(RotationsError::Scope),
        }
        list(control).await
    }
}

/// The keyring's rotation, then those of tenants.
async fn list(control: &Control) -> Result<Vec<RotationInfo>, RotationsError> {
    let keyring = control.keyring.progress().await?.map(|progress| RotationInfo {
        of: "keyring".to_owned(),
        state: describe(&progress),
        is_waiting: progress != KeyringProgress::Resealing,
        began_at_ms: None,
    });
    let tenants = control.keyring.keychain.rotations(None, limits::LIST_PAGE_MAX_KEYS).await?;
    let tenants = tenants.into_iter().map(|rotation| RotationInfo {
        of: rotation.tenant.to_string(),
        state: match &rotation.table {
            Some(table) => format!("table {table} is being resealed: {}", sealed_so_far(&rotation)),
            None => "begins".to_owned(),
        },
        is_waiting: false,
        began_at_ms: Some(rotation.began_at),
    });
    Ok(keyring.into_iter().chain(tenants).collect())
}

fn describe(progress: &KeyringProgress) -> String {
    match progress {
        KeyringProgress::MissingHere => {
            "this machine lacks the new keys. If that persists, the machine that made them is \
            lost: rotate again"
                .to_owned()
        }
        KeyringProgress::MissingOn(nodes) if nodes.is_empty() => {
            "every machine has the new keys: they are used within seconds".to_owned()
        }
        KeyringProgress::MissingOn(nodes) => {
            let nodes: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
            format!("waits for machines that lack the new keys: {}", nodes.join(", "))
        }
        KeyringProgress::Unsaved => {
            "waits until your saved copy has the new keys: run `undercroft key save FILE`"
                .to_owned()
        }
        KeyringProgress::Undone => {
            "keys from before a theft are in use. Their replacement begins within seconds, or `undercroft status` \
            says why not"
                .to_owned()
        }
        KeyringProgress::Resealing => "records under the old keys are being resealed".to_owned(),
    }
}
