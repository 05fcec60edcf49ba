//! The cluster's keyring on this machine: `keyring.json`. The first machine creates it, and the others fetch it from their peers.
//!
//! `places.rs` reads and writes a file, `files.rs` decides which keyring the process uses, `copies.rs` keeps a copy on each drive, and
//! `rotation.rs` fetches and replaces keys. Once `shares` hold the keyring, no file has it in plain. `tenancy/src/keychain/keyring.rs` says why the keyring is a file.

mod copies;
mod files;
mod places;
mod root_keys;
mod rotation;
mod secret_fields;
mod shares;
#[cfg(test)]
mod tests;
mod traces;

use std::sync::Arc;

use anyhow::Context as _;
use kv::Kv;
use kv::lease::BatchIds;
use runtime::Runtime;
use tenancy::access_keys::AccessKeys;
use tenancy::{Credentials, Keychain};

pub(crate) use copies::{DriveMount, OpenDrive};
pub use files::{KeyringFiles, RenewError};
pub use places::{COPY, at_rest, parse, read, read_saved, usable, write as install, write_copy};
pub use root_keys::{record_root_keys, recorded_root_keys};
pub use rotation::{Alone, KeyringProgress, KeyringRotation, OtherMachines};
pub use shares::{
    AllHoldings, FoundShares, HolderPlan, HolderShortage, KeyReply, KeyRequest, MachineShares,
    SHARES, SavedCopy, ShareHoldings, SharesError, SharesProgress, SharesRecord, UnlockFile,
    open_at_rest,
};
pub use traces::{keyrings_on, last_key_ids};

/// The keyring, and the secrets that it opens.
pub struct Secrets {
    /// Ids for batches of this process.
    pub writer: BatchIds,
    /// The keyring, if it is here, and the keys of tenants.
    pub keychain: Keychain,
    /// The access keys that were made while the cluster ran.
    pub access_keys: AccessKeys,
    /// The keyring's file and its copies.
    pub files: Arc<KeyringFiles>,
}

impl Secrets {
    /// Opens what can be opened now; `credentials` learn of the access keys.
    ///
    /// # Errors
    /// When the keyring cannot be used or written, or the metadata store does not answer.
    #[runtime::boxed]
    pub async fn open(
        kv: Arc<dyn Kv>,
        runtime: &Runtime,
        writer: BatchIds,
        credentials: Credentials,
        files: KeyringFiles,
    ) -> anyhow::Result<Self> {
        files.open().await?;
        let keychain = files.keychain().clone();
        let (known, of) = (keychain.clone(), writer.clone());
        let access_keys = AccessKeys::new(kv, runtime.clone(), of, known, credentials);
        access_keys.load().await.context("the access keys cannot be read")?;
        Ok(Self { writer, keychain, access_keys, files: Arc::new(files) })
    }
}
