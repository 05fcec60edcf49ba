//! Operations that seal the objects of format 1 in the background.

use object_records::sealing_scan::{ScanKind, SealingScan};
use objects::Failure;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{ErrorKind, UnixMillis};

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};

/// Starts to seal, in the background, every version that was stored without encryption. Does nothing while such a scan runs.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StartSealing;

/// Shows the progress of the running or the last sealing scan.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetSealing;

/// The progress of a sealing scan.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SealingStatus {
    /// When it was started, in milliseconds since 1970; `null` if no scan ever was.
    #[schemars(with = "Option<u64>")]
    pub began_at_ms: Option<UnixMillis>,
    /// When it ended; `null` while it runs.
    #[schemars(with = "Option<u64>")]
    pub ended_at_ms: Option<UnixMillis>,
    /// Versions examined in the current pass. Passes repeat until one finds nothing to seal.
    pub examined: u64,
    /// Versions sealed.
    pub sealed_versions: u64,
    /// Their length.
    pub sealed_bytes: u64,
    /// Versions that the current pass could not read or write; the log names them.
    pub failed: u64,
}

/// An operation on the sealing scan failed.
#[derive(Debug, thiserror::Error)]
pub enum SealingError {
    /// The scan would encrypt the objects that the operator wants unencrypted.
    #[error(
        "default encryption is off, so no object was sealed: run `undercroft encryption on` first"
    )]
    EncryptionOff,
    /// The upgrade is not finalized, or the store failed.
    #[error(transparent)]
    Engine(#[from] Failure),
}

impl OperationError for SealingError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::EncryptionOff => ErrorKind::Invalid,
            Self::Engine(failure) => failure.kind(),
        }
    }
}

impl Operation for StartSealing {
    const NAME: &'static str = "start_sealing";
    type Reply = SealingStatus;
    type Error = SealingError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        if control.engine.is_encryption_off().await? {
            return Err(SealingError::EncryptionOff);
        }
        Ok(status(Some(control.engine.start_sealing().await?)))
    }
}

impl Operation for GetSealing {
    const NAME: &'static str = "sealing";
    type Reply = SealingStatus;
    type Error = SealingError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(status(control.engine.sealing_progress(ScanKind::Plain).await?))
    }
}

fn status(scan: Option<SealingScan>) -> SealingStatus {
    let began_at_ms = scan.as_ref().map(|scan| scan.began_at_ms);
    let SealingScan { ended_at_ms, examined, sealed, sealed_bytes, failed, .. } =
        scan.unwrap_or_default();
    SealingStatus {
        began_at_ms,
        ended_at_ms,
        examined,
        sealed_versions: sealed,
        sealed_bytes,
        failed,
    }
}
