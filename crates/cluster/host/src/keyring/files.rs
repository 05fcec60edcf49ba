//! Keeps the keyring of a running server and its files in step. A keyring is durable before the process uses it.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bucket_keys::BucketKeys;
use keys::Keyring;
use runtime::Runtime;
use runtime::disk::Disk;
use tenancy::{Keychain, RotationError, RotationKind};
use types::ErrorKind;

use super::copies::{DriveList, KeyringCopies};
use super::places;
use super::traces::KeyringTraces;
use crate::holders::CopyHolders;
use crate::home::{KEYRING, MARKER, MachineFiles};

/// The keyring's file on this machine, and its copies.
pub struct KeyringFiles {
    path: PathBuf,
    copies: KeyringCopies,
    traces: KeyringTraces,
    fault: Mutex<Option<String>>,
    bucket_keys: BucketKeys,
    disk: Arc<dyn Disk>,
    runtime: Runtime,
    home: Option<MachineFiles>,
    /// [`MachineFiles::home_arrivals`] when the file was last known to be current.
    written_at: AtomicU64,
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
    /// Tells the caller what to do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Rotation(error) => error.kind(),
            Self::File(_) => ErrorKind::Unavailable,
        }
    }
}

impl KeyringFiles {
    pub(crate) fn new(
        path: PathBuf,
        is_own: bool,
        drives: DriveList,
        bucket_keys: BucketKeys,
        disk: Arc<dyn Disk>,
        runtime: Runtime,
    ) -> Self {
        let own_file = is_own.then(|| path.clone());
        let copies = KeyringCopies::new(own_file, drives, disk.clone(), runtime.clock.clone());
        let (traces, fault) = (KeyringTraces::default(), Mutex::default());
        Self {
            path,
            copies,
            traces,
            fault,
            bucket_keys,
            disk,
            runtime,
            home: None,
            written_at: AtomicU64::new(0),
        }
    }

    /// Lets a default file follow the metadata directory of `files`.
    pub(crate) fn in_home(self, files: &MachineFiles) -> Self {
        Self { home: Some(files.clone()), ..self }
    }

    /// The machine's files, if the keyring's file lies among them.
    fn home_of_file(&self) -> Option<&MachineFiles> {
        self.home.as_ref().filter(|home| !self.is_own() && self.path == home.path(KEYRING))
    }

    /// Writes the sealed copies that waited for the keyring. Their worker repeats and reports a failure.
    pub(super) async fn seal_home(&self) {
        if let Some(home) = &self.home {
            let _ = home.refresh().await;
        }
    }

    /// The file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the operator named the file, so that the drives have no copies.
    pub fn is_own(&self) -> bool {
        self.copies.has_own_file()
    }

    /// While the process lacks the keyring: why the file does not serve. `None` if it is absent.
    pub fn fault(&self) -> Option<String> {
        self.fault.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The keyrings on the drives, although the operator named a file. Does not block.
    pub fn leftovers(&self) -> Vec<PathBuf> {
        let (mut found, own) = (self.traces.leftovers(), std::path::absolute(&self.path).ok());
        found.retain(|path| std::path::absolute(path).ok() != own);
        found
    }

    /// The directories of the open drives.
    pub fn drive_dirs(&self) -> Vec<PathBuf> {
        self.copies.open_drives().into_iter().map(|drive| drive.path).collect()
    }

    /// The keychain that these files feed.
    pub fn keychain(&self) -> &Keychain {
        self.bucket_keys.keychain()
    }

    pub(super) fn bucket_keys(&self) -> &BucketKeys {
        &self.bucket_keys
    }

    /// The places that hold this process's keyring; none while it is missing. Does not block.
    pub fn holders(&self) -> CopyHolders {
        self.keychain().keyring().map(|keyring| self.copies.holders(&keyring)).unwrap_or_default()
    }

    /// The places that hold the machine's own files. Does not block.
    pub(crate) fn home_holders(&self) -> CopyHolders {
        self.home.as_ref().map(MachineFiles::holders).unwrap_or_default()
    }

    /// Gives the keychain the cluster's keyring, if this machine has it. Creates one only for a cluster that never had one.
    ///
    /// # Errors
    /// When the file cannot be used or written, or the metadata store does not answer.
    pub(super) async fn open(&self) -> anyhow::Result<()> {
        if self.keychain().has_keyring().await? {
            // A copy or another machine may replace a damaged file.
            if let Err(error) = places::read(&self.path) {
                tracing::error!("the keyring cannot be used: {error:#}");
            }
            for keyring in self.usable() {
                if self.keep(keyring).await? {
                    break;
                }
            }
            self.note_fault();
            return Ok(());
        }
        places::read(&self.path)?;
        let keyring = match self.usable().into_iter().next() {
            Some(found) => found,
            // Only damage takes the record of the keyring away and leaves keys that it wraps.
            None if self.bucket_keys.has_keys().await? => return Ok(()),
            None => Keyring::random(&*self.runtime.entropy),
        };
        self.adopt(keyring).await.map(drop)
    }

    /// Call this after the file's keyring was offered to [`Self::keep`].
    pub(super) fn note_fault(&self) {
        if self.keychain().keyring().is_some() {
            return;
        }
        let stale = |_| {
            format!(
                "{} lacks the keys in use: it is stale since a rotation, or belongs to another cluster, or is damaged. \
             Replace it with the copy that was saved last, or after a restore with that of the backup's time",
                self.path.display()
            )
        };
        let fault = places::read(&self.path)
            .map_or_else(|error| Some(format!("{error:#}")), |found| found.map(stale));
        *self.fault.lock().unwrap_or_else(PoisonError::into_inner) = fault;
    }

    /// The keyrings in the file and its copies.
    pub(super) fn usable(&self) -> Vec<Keyring> {
        places::usable(&self.path, &self.copies.paths())
    }

    /// The keyring in the file, if it is usable. Touches no copy.
    pub(super) fn in_file(&self) -> Vec<Keyring> {
        places::usable(&self.path, &[])
    }

    /// Stores and uses `keyring` if it is the cluster's, and returns whether it is.
    pub(super) async fn keep(&self, keyring: Keyring) -> anyhow::Result<bool> {
        Ok(self.keychain().wants(&keyring).await? && self.adopt(keyring).await?)
    }

    async fn adopt(&self, keyring: Keyring) -> anyhow::Result<bool> {
        self.store(&keyring)?;
        let is_adopted = self.keychain().adopt(keyring).await?;
        self.spread().await;
        Ok(is_adopted)
    }

    /// Brings the copies up to date.
    pub(super) async fn spread(&self) {
        if let Some(keyring) = self.keychain().keyring() {
            self.copies.spread(&keyring).await;
            let (drives, clock) = (self.copies.open_drives(), &*self.runtime.clock);
            self.traces.refresh(drives, (&keyring, self.is_own()), &self.disk, clock).await;
        }
    }

    /// Writes the file again after its disk has returned or was replaced.
    pub(super) fn follow_home(&self) {
        let arrivals = self.home_of_file().and_then(MachineFiles::home_arrivals);
        if let (Some(arrivals), Some(keyring)) = (arrivals, self.keychain().keyring())
            && self.written_at.swap(arrivals, Ordering::Relaxed) != arrivals
            && let Err(error) = self.store(&keyring)
        {
            tracing::warn!("only the copies have the keyring: {error:#}");
        }
    }

    /// Makes `keyring` durable: in the file, or in a copy while the file's disk is away.
    fn store(&self, keyring: &Keyring) -> anyhow::Result<()> {
        let exists =
            |path: &Path| runtime::off_the_runtime(|| self.disk.exists(path).unwrap_or(false));
        let mut path = self.path.clone();
        if self.home_of_file().is_some_and(|home| !exists(&home.path(MARKER))) {
            self.written_at.store(0, Ordering::Relaxed);
            let copy = self.copies.paths().into_iter().find(|copy| exists(copy));
            path =
                copy.ok_or_else(|| anyhow::anyhow!("{} and its copies are away", path.display()))?;
        }
        if !matches!(places::read(&path), Ok(Some(kept)) if kept.to_text() == keyring.to_text()) {
            places::write(&path, keyring, &*self.disk)?;
            tracing::info!("wrote the keyring to {}", path.display());
        }
        Ok(())
    }

    /// Creates new keys, stores them, and announces them as the next ones.
    ///
    /// # Errors
    /// When another rotation is under way, or the file cannot be written. Nothing has changed then.
    pub(super) async fn renew(&self, kind: RotationKind) -> Result<(), RenewError> {
        let keychain = self.keychain();
        let keyring = keychain.keyring().ok_or(RotationError::NoKeyring)?;
        keychain.admit_rotation(kind).await?;
        let renewed = keyring.renewed(&*self.runtime.entropy);
        self.store(&renewed).map_err(RenewError::File)?;
        keychain.announce(renewed, kind).await?;
        self.spread().await;
        Ok(())
    }
}
