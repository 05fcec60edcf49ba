//! The operator's copy of the keyring: `undercroft key save`, and `/keyring-copy`, which says which keys the copy has.
//!
//! The command writes the file, because a confined server reaches no safe place. It then reads the file back, and the
//! server compares that text with its keys. These operations carry secrets, so only the control socket offers them.

mod check;

pub use check::KeyringCheck;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use host::keyring::SavedCopy;
use keys::Keyring;
use kv::{Batch, KvError, commit_known};
use serde::{Deserialize, Serialize};
use types::ErrorKind;

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};

/// Returns the keyring for a copy.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExportKeyring {
    /// The copy's absolute path, or `-`.
    pub file: PathBuf,
}

/// Verifies a copy of the keyring, and records it.
#[derive(Debug, Serialize, Deserialize)]
pub struct ConfirmKeyringCopy {
    /// The copy's absolute path, or `-`.
    pub file: PathBuf,
    /// Its content.
    pub text: KeyringText,
}

/// Gives a machine that is locked, or lacks the keyring, the operator's saved copy.
#[derive(Debug, Serialize, Deserialize)]
pub struct UnlockKeyring {
    /// The content of the copy.
    pub text: KeyringText,
}

/// The machine has the keyring.
#[derive(Debug, Serialize, Deserialize)]
pub struct Unlocked {
    /// Unset if it had it before.
    pub was_locked: bool,
}

/// The text of a keyring. `Debug` hides it.
#[derive(Serialize, Deserialize)]
pub struct KeyringText(pub String);

/// A verified copy.
#[derive(Debug, Serialize, Deserialize)]
pub struct SavedKeyring {
    /// As requested.
    pub file: PathBuf,
    /// Whether the cluster remembers the copy; it does from format 3 on.
    pub is_recorded: bool,
    /// Set if shares begin because of this copy, and so replace the keyring in plain within seconds.
    #[serde(default)]
    pub begins_shares: bool,
}

/// A copy was not made, or not accepted.
#[derive(Debug, thiserror::Error)]
pub enum KeyringCopyError {
    /// The machine has nothing to copy or to compare.
    #[error(
        "this machine lacks the current keyring: see `undercroft status`, or ask another machine"
    )]
    NoKeyring,
    /// The copy would share the fate of this file or directory.
    #[error("a copy in {} is lost with the store: choose a place apart from it", .0.display())]
    InStore(PathBuf),
    /// The text does not parse.
    #[error("the copy is no keyring")]
    Malformed(#[source] anyhow::Error),
    /// A key is missing or differs.
    #[error(
        "the copy does not open this cluster's data: it is stale, damaged or of another cluster. Make a new one with \
         `undercroft key save FILE`"
    )]
    Stale,
    /// The cluster was recovered with an older copy.
    #[error(
        "this copy is from after a theft, and the cluster uses keys from before it. The server now replaces those, which \
         makes this copy stale: save a new one with `undercroft key save FILE`"
    )]
    ShowsTheft,
    /// The machine's disks do not take it.
    #[error(transparent)]
    Unstored(anyhow::Error),
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl fmt::Debug for KeyringText {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("KeyringText(…)")
    }
}

impl OperationError for KeyringCopyError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NoKeyring | Self::Unstored(_) => ErrorKind::Unavailable,
            Self::InStore(_) | Self::Malformed(_) | Self::Stale | Self::ShowsTheft => {
                ErrorKind::Invalid
            }
            Self::Store(error) => error.kind(),
        }
    }
}

impl Operation for ExportKeyring {
    const NAME: &'static str = "export_keyring";
    type Reply = KeyringText;
    type Error = KeyringCopyError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(KeyringText(original(control, self.file).await?.to_text().to_string()))
    }
}

impl Operation for ConfirmKeyringCopy {
    const NAME: &'static str = "confirm_keyring_copy";
    type Reply = SavedKeyring;
    type Error = KeyringCopyError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let original = original(control, self.file.clone()).await?;
        let copy = host::keyring::parse(&self.text.0).map_err(KeyringCopyError::Malformed)?;
        let keys = control.keyring.keychain.needed_keys().await?;
        if !keys.iter().all(|id| copy.shares(&original, *id)) {
            return Err(KeyringCopyError::Stale);
        }
        if control.keyring.learn_of_theft(&copy).await.map_err(KeyringCopyError::Unstored)? {
            return Err(KeyringCopyError::ShowsTheft);
        }
        let is_recorded = tenancy::formats::is_format_3(&*control.kv).await?;
        if is_recorded {
            let mut batch = Batch::default();
            SavedCopy::record(&mut batch, keys, control.runtime.clock.now())?;
            commit_known(&*control.kv, (control.writer)(), batch).await?;
        }
        // The copy is recorded, whatever this read says.
        let begins_shares = control.keyring.shares_progress().await.is_ok_and(|shares| {
            shares.is_wanted && !shares.record.is_sealed && shares.obstacle.is_none()
        });
        Ok(SavedKeyring { file: self.file, is_recorded, begins_shares })
    }
}

/// A server that is locked answers it in [`crate::transport::locked`].
impl Operation for UnlockKeyring {
    const NAME: &'static str = "unlock_keyring";
    type Reply = Unlocked;
    type Error = KeyringCopyError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let copy = host::keyring::parse(&self.text.0).map_err(KeyringCopyError::Malformed)?;
        let was_locked = !control.keyring.keychain.is_current().await?;
        match control.keyring.take_saved(copy).await.map_err(KeyringCopyError::Unstored)? {
            true => Ok(Unlocked { was_locked }),
            false => Err(KeyringCopyError::Stale),
        }
    }
}

/// The keyring of which `copy` may be a copy.
async fn original(control: &Control, copy: PathBuf) -> Result<Arc<Keyring>, KeyringCopyError> {
    let own = std::path::absolute(control.keyring.files.path()).ok().filter(|own| *own == copy);
    if let Some(place) = control.store_dir_around(&copy).or(own) {
        return Err(KeyringCopyError::InStore(place));
    }
    let keychain = &control.keyring.keychain;
    let is_current = keychain.is_current().await?;
    keychain.keyring().filter(|_| is_current).ok_or(KeyringCopyError::NoKeyring)
}
