//! Operations that rewrite, in the background, the objects whose data keys a theft has exposed.

use std::time::Duration;

use kv::KvError;
use object_records::sealing_scan::{ScanKind, SealingScan};
use objects::Failure;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::Stage;
use types::{ErrorKind, UnixMillis};

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};

/// Each machine learns of new keys within this time: its worker `keyring` reads their record every 2 s.
const NOTICE_TIME: Duration = Duration::from_secs(5);

/// Starts to rewrite, in the background and under new data keys, every version from before the last rotation with `all`. Does nothing
/// while that rewrite runs.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StartRewrite;

/// Shows the progress of the rewrite that follows the last rotation with `all`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetRewrite;

/// The progress of a rewrite.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RewriteStatus {
    /// When it was started, in milliseconds since 1970; `null` if none was since the last rotation with `all`.
    #[schemars(with = "Option<u64>")]
    pub began_at_ms: Option<UnixMillis>,
    /// When it ended; `null` while it runs.
    #[schemars(with = "Option<u64>")]
    pub ended_at_ms: Option<UnixMillis>,
    /// Versions examined in the current pass. Passes repeat until one finds nothing to rewrite.
    pub examined: u64,
    /// Versions rewritten.
    pub rewritten_versions: u64,
    /// Their length.
    pub rewritten_bytes: u64,
    /// Versions that the current pass could not read or write. They keep their exposed keys, and the log names them.
    pub failed: u64,
    /// Unfinished multipart uploads that the current pass has found with an exposed key. Their objects need another rewrite.
    pub open_uploads: u64,
}

/// An operation on the rewrite failed.
#[derive(Debug, thiserror::Error)]
pub enum RewriteError {
    /// There has been no rotation after a theft.
    #[error(
        "the buckets have no new keys, so no object was rewritten: run `undercroft key rotate --all` first"
    )]
    NoNewKeys,
    /// The rewrite would use keys that are about to be replaced.
    #[error(
        "the keyring's new keys are not in use yet, so no object was rewritten: see `undercroft key rotations`, and try again"
    )]
    KeysSpreading,
    /// The scan's record could not be read or written.
    #[error(transparent)]
    Engine(#[from] Failure),
    /// The keyring's record could not be read.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl OperationError for RewriteError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NoNewKeys => ErrorKind::Invalid,
            Self::KeysSpreading => ErrorKind::Conflict,
            Self::Engine(failure) => failure.kind(),
            Self::Store(error) => error.kind(),
        }
    }
}

impl Operation for StartRewrite {
    const NAME: &'static str = "start_rewrite";
    type Reply = RewriteStatus;
    type Error = RewriteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let keychain = &control.keyring.keychain;
        // This read also makes the generation current.
        let stage = keychain.stage().await?;
        let generation = keychain.key_generation();
        match stage {
            Stage::Spreading(_) => return Err(RewriteError::KeysSpreading),
            _ if generation.is_first() => return Err(RewriteError::NoNewKeys),
            // The keys may have just come into use. A machine that still wrote under the former ones could do so behind the scan.
            Stage::Sealing => control.runtime.clock.sleep(NOTICE_TIME).await,
            Stage::Settled => {}
        }
        Ok(status(Some(control.engine.start_rewrite(generation).await?)))
    }
}

impl Operation for GetRewrite {
    const NAME: &'static str = "rewrite";
    type Reply = RewriteStatus;
    type Error = RewriteError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let sealer = control.keyring.keychain.sealer().await?;
        if sealer.is_some_and(|sealer| sealer.unexposed_since().is_none()) {
            return Ok(status(None));
        }
        let generation = control.keyring.keychain.key_generation().get();
        // The rewrite after an earlier theft says nothing about the last one.
        let is_current =
            |scan: &SealingScan| scan.rewrite.is_some_and(|it| it.key_generation >= generation);
        Ok(status(control.engine.sealing_progress(ScanKind::Exposed).await?.filter(is_current)))
    }
}

fn status(scan: Option<SealingScan>) -> RewriteStatus {
    let began_at_ms = scan.as_ref().map(|scan| scan.began_at_ms);
    let scan = scan.unwrap_or_default();
    RewriteStatus {
        began_at_ms,
        ended_at_ms: scan.ended_at_ms,
        examined: scan.examined,
        rewritten_versions: scan.sealed,
        rewritten_bytes: scan.sealed_bytes,
        failed: scan.failed,
        open_uploads: scan.rewrite.map_or(0, |rewrite| rewrite.uploads),
    }
}
