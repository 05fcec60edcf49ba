//! The cluster's keyring on this machine: `keyring.json`. The first machine makes it; the others fetch it from their peers and serve everything
//! but sealed data meanwhile. `rotation.rs` fetches it and replaces its keys.
//! `tenancy/src/keychain/keyring.rs` says why the keyring is a file.

mod rotation;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use keys::Keyring;
use kv::Kv;
use kv::lease::BatchIds;
use runtime::disk::Disk;
use runtime::{Entropy, Runtime};
use tenancy::access_keys::AccessKeys;
use tenancy::{Credentials, Keychain, RotationError, Stage};
use types::ErrorKind;

pub use rotation::{Alone, KeyringProgress, KeyringRotation, OtherMachines};

use crate::secrets::PrivateFile;

/// Name of a copy, in the metadata directory of a drive.
pub const COPY: &str = "keyring.copy.json";

/// Where it is.
pub struct KeyringPlaces {
    /// The file.
    pub path: PathBuf,
    /// Its copies, one on each drive; none when the file is one of the operator's own.
    pub copies: Vec<PathBuf>,
    /// The disk.
    pub disk: Arc<dyn Disk>,
}

impl KeyringPlaces {
    fn file(&self) -> PrivateFile<'_, Keyring> {
        PrivateFile {
            path: &self.path,
            copies: &self.copies,
            what: "a keyring",
            parse: |text| Ok(Keyring::parse(text)?),
        }
    }

    /// Gives the keychain the keyring that is here; whether it is the cluster's. Where the cluster has none, it is made.
    ///
    /// # Errors
    /// When the file cannot be used or written, or the metadata store does not answer.
    pub async fn open(&self, keychain: &Keychain, entropy: &dyn Entropy) -> anyhow::Result<bool> {
        let (file, disk) = (self.file(), &*self.disk);
        if !keychain.has_keyring().await? {
            let keyring = match file.read()? {
                Some(found) => found,
                None => {
                    let made = Keyring::random(entropy);
                    // Before anything is sealed under it.
                    file.write(&made.to_text(), disk)?;
                    made
                }
            };
            keychain.adopt(keyring).await?;
        } else {
            // What is wrong with the file is no reason not to serve objects, and a copy may be right.
            let found = file.read().unwrap_or_else(|error| {
                tracing::error!("the keyring cannot be used: {error:#}");
                None
            });
            for keyring in found.into_iter().chain(file.copies_newest_first()) {
                if self.keep(keychain, keyring).await? {
                    break;
                }
            }
        }
        let is_here = keychain.keyring().is_some();
        if is_here {
            file.spread(disk);
        }
        Ok(is_here)
    }

    /// Keeps a keyring, if it is the cluster's, and uses it then; whether it is. It is on the disk before it is used: else nobody would
    /// look for it any more.
    async fn keep(&self, keychain: &Keychain, keyring: Keyring) -> anyhow::Result<bool> {
        if !keychain.wants(&keyring).await? {
            return Ok(false);
        }
        let (file, text) = (self.file(), keyring.to_text());
        if !matches!(file.read(), Ok(Some(kept)) if *kept.to_text() == *text) {
            file.write(&text, &*self.disk)?;
            tracing::info!("{} is made again", self.path.display());
        }
        let is_adopted = keychain.adopt(keyring).await?;
        // A drive may hang: last.
        file.spread(&*self.disk);
        Ok(is_adopted)
    }

    /// The keyring that the file has now, if it is there.
    ///
    /// # Errors
    /// When it cannot be used.
    pub fn read(&self) -> anyhow::Result<Option<Keyring>> {
        self.file().read()
    }

    /// All keyrings that can be used, that of the file first. Nothing is written.
    pub fn usable(&self) -> Vec<Keyring> {
        let file = self.file();
        self.read().ok().flatten().into_iter().chain(file.copies_newest_first()).collect()
    }

    /// Makes new keys, and names them as those that are to be used next. They are on the disk before anybody hears of them.
    ///
    /// # Errors
    /// When others are still being replaced, or the file cannot be written: then nothing has changed.
    async fn renew(&self, keychain: &Keychain, entropy: &dyn Entropy) -> Result<(), RenewError> {
        let keyring = keychain.keyring().ok_or(RotationError::NoKeyring)?;
        if keychain.stage().await.map_err(RotationError::from)? == Stage::Sealing {
            return Err(RotationError::UnderWay.into());
        }
        let (file, renewed) = (self.file(), keyring.renewed(entropy));
        file.write(&renewed.to_text(), &*self.disk).map_err(RenewError::File)?;
        keychain.announce(renewed).await?;
        file.spread(&*self.disk);
        Ok(())
    }
}

/// A rotation of the keyring did not start.
#[derive(Debug, thiserror::Error)]
pub enum RenewError {
    /// The cluster's records refuse it.
    #[error(transparent)]
    Rotation(#[from] RotationError),
    /// The keyring's file could not be written.
    #[error(transparent)]
    File(anyhow::Error),
}

impl RenewError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Rotation(error) => error.kind(),
            Self::File(_) => ErrorKind::Unavailable,
        }
    }
}

/// What is sealed, and what opens it.
pub struct Secrets {
    /// Ids for batches of this process.
    pub writer: BatchIds,
    /// The keyring, if it is here, and the keys of tenants.
    pub keychain: Keychain,
    /// The access keys that were made while the cluster ran.
    pub access_keys: AccessKeys,
    /// Where the keyring is.
    pub places: KeyringPlaces,
}

impl Secrets {
    /// Opens what can be opened now; `credentials` learn of the access keys.
    ///
    /// # Errors
    /// When the keyring cannot be used or written, or the metadata store does not answer.
    pub async fn open(
        kv: Arc<dyn Kv>,
        runtime: &Runtime,
        writer: BatchIds,
        credentials: Credentials,
        places: KeyringPlaces,
    ) -> anyhow::Result<Self> {
        let keychain = Keychain::new(kv.clone(), runtime.clone(), writer.clone());
        places.open(&keychain, &*runtime.entropy).await?;
        let (known, of) = (keychain.clone(), writer.clone());
        let access_keys = AccessKeys::new(kv, runtime.clone(), of, known, credentials);
        access_keys.load().await.context("the access keys cannot be read")?;
        Ok(Self { writer, keychain, access_keys, places })
    }
}

#[cfg(test)]
mod tests {
    use kv::memory::Memory;
    use runtime::disk::RealDisk;
    use types::{BatchId, SessionId, UnixMillis};

    use super::*;

    #[allow(clippy::disallowed_methods, reason = "tests prepare files")]
    #[tokio::test]
    async fn a_keyring_is_made_once_and_comes_back_from_its_copies() {
        let (kv, runtime) = (Memory::new(), Runtime::real());
        let session = SessionId::new(1);
        kv.open_session(session, "test", UnixMillis(0)).await.expect("it opens");
        let sequence = std::sync::atomic::AtomicU64::new(1);
        let next = move || sequence.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let writer: BatchIds = Arc::new(move || BatchId { session, sequence: next() });
        let keychain = || Keychain::new(kv.clone(), runtime.clone(), writer.clone());
        let dir = tempfile::tempdir().expect("a directory");
        let places = KeyringPlaces {
            path: dir.path().join("meta/keyring.json"),
            copies: vec![dir.path().join("drive/keyring.copy.json")],
            disk: Arc::new(RealDisk),
        };
        let entropy = &*runtime.entropy;
        assert!(places.open(&keychain(), entropy).await.expect("made"));
        let text = std::fs::read_to_string(&places.path).expect("the file");
        std::fs::remove_dir_all(dir.path().join("meta")).expect("removed");
        assert!(places.open(&keychain(), entropy).await.expect("brought back"));
        assert_eq!(std::fs::read_to_string(&places.path).expect("the file"), text);
        // Another one is never made for the same cluster.
        std::fs::remove_dir_all(dir.path().join("meta")).expect("removed");
        std::fs::remove_dir_all(dir.path().join("drive")).expect("removed");
        let new = keychain();
        assert!(!places.open(&new, entropy).await.expect("answers"));
        assert!(!places.path.exists() && new.keyring().is_none());
        let other = Keyring::random(entropy);
        assert!(!places.keep(&new, other).await.expect("answers") && !places.path.exists());
        let right = Keyring::parse(&text).expect("a keyring");
        assert!(places.keep(&new, right).await.expect("answers") && places.path.exists());
        assert!(new.is_current().await.expect("answers"));
        // A file that is damaged, or another cluster's, gives way to a copy that is right.
        for wrong in ["damaged".to_owned(), Keyring::random(entropy).to_text().to_string()] {
            std::fs::write(&places.path, wrong).expect("written");
            assert!(places.open(&keychain(), entropy).await.expect("answers"));
            assert_eq!(std::fs::read_to_string(&places.path).expect("the file"), text);
        }
    }
}
