//! Verification of a running store's records.

use host::cluster::on_thread;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;

use super::ShardSearch;
use super::error::MetadataError;
use crate::check::{Document, RunningStore};
use crate::handles::Control;
use crate::operation::{Operation, Progress};

/// Checks every record, reference and counter, and that the drives list each blob's shards.
#[derive(Debug, Serialize, Deserialize)]
pub struct Verify;

/// The result of [`Verify`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Verification {
    /// The exit code, as for `undercroft check`.
    pub exit_code: u8,
    /// The report in sentences.
    pub text: String,
    /// The report for programs.
    pub document: Document,
}

impl Operation for Verify {
    const NAME: &'static str = "verify";
    type Reply = Verification;
    type Error = MetadataError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        ShardSearch::new(control).finished(progress).await?;
        let store = RunningStore {
            engine: control.engine.clone(),
            kv: control.kv.clone(),
            keychain: control.keyring.keychain.clone(),
            runtime: control.runtime.clone(),
            metadata: control.store.dir.display().to_string(),
        };
        let executor = Handle::current();
        // The check's future is not `Send`.
        let checked = on_thread("meta-verify", move || runtime::block_on(&executor, store.check()));
        let document = checked.await.ok().and_then(Result::ok).ok_or(MetadataError::NoThread)??;
        Ok(Verification { exit_code: document.exit_code(), text: document.text(), document })
    }
}
