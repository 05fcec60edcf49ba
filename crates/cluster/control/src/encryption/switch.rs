//! Operations on the switch of default encryption, for operators whose disks are already encrypted.

use objects::{Engine, Failure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::audit::ChangeEvent;
use tenancy::{Gate, RequestContext};
use types::{ErrorKind, UnixMillis};

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};

/// Shows whether new objects are encrypted by default.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetEncryption;

/// Encrypts all new objects. Stored objects stay as they are.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct EnableEncryption;

/// Stores new objects unencrypted, unless their request or their bucket asks for encryption. Stored objects stay as they are.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DisableEncryption;

/// The switch of default encryption.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct EncryptionStatus {
    /// Whether an object gets SSE-S3 if neither its request nor its bucket names an encryption.
    pub is_on: bool,
}

/// The switch was not read or not changed.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct EncryptionError(#[from] Failure);

impl OperationError for EncryptionError {
    fn kind(&self) -> ErrorKind {
        self.0.kind()
    }
}

impl Operation for GetEncryption {
    const NAME: &'static str = "encryption";
    type Reply = EncryptionStatus;
    type Error = EncryptionError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let is_on = match control.engine.require_format_2("encryption").await {
            Err(Failure::NotFinalized(_)) => false,
            Err(failure) => return Err(failure.into()),
            Ok(()) => !control.engine.is_encryption_off().await?,
        };
        Ok(EncryptionStatus { is_on })
    }
}

impl Operation for EnableEncryption {
    const NAME: &'static str = "enable_encryption";
    type Reply = EncryptionStatus;
    type Error = EncryptionError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        control.engine.set_default_encryption(true).await?;
        Ok(EncryptionStatus { is_on: true })
    }
}

impl Operation for DisableEncryption {
    const NAME: &'static str = "disable_encryption";
    type Reply = EncryptionStatus;
    type Error = EncryptionError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        control.engine.set_default_encryption(false).await?;
        Ok(EncryptionStatus { is_on: false })
    }
}

/// Applies a server's setting, unless the cluster has recorded a choice: a restart must not undo an operator's command.
///
/// # Errors
/// Those of the store.
pub async fn apply_setting(
    engine: &Engine,
    gate: &Gate,
    is_on: bool,
    now: UnixMillis,
) -> Result<(), Failure> {
    match engine.init_default_encryption(is_on).await {
        Ok(true) => gate.report_change(&ChangeEvent {
            operator: "settings",
            operation: if is_on { EnableEncryption::NAME } else { DisableEncryption::NAME },
            target: "",
            context: &RequestContext::at(now),
            error: None,
        }),
        Ok(false) if engine.is_encryption_off().await? == is_on => tracing::warn!(
            "--default-encryption has no effect, because the cluster has recorded the opposite: see `undercroft encryption`"
        ),
        Ok(false) => {}
        // The server must run for `upgrade finalize`.
        Err(error @ Failure::NeedsFormat3(_)) => tracing::warn!("{error}"),
        Err(failure) => return Err(failure),
    }
    Ok(())
}
