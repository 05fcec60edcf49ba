//! Keeps the keyring of a running server and its files in step. A keyring is durable before the process uses it.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bucket_keys::BucketKeys;
use key_shares::{Holder, SHARES_NEEDED};
use keys::{KeyId, Keyring, Purpose};
use membership::nodes::KeyCustody;
use placement::Layout;
use runtime::Runtime;
use runtime::disk::Disk;
use tenancy::{Keychain, RotationError, RotationKind};
use types::{DriveId, ErrorKind, NodeId};

use super::copies::{DriveList, KeyringCopies};
use super::places;
use super::shares::{HomePlace, MachineShares, SHARES, ShareHoldings, SharePlaces};
use super::traces::KeyringTraces;
use crate::holders::CopyHolders;
use crate::home::{KEYRING, MARKER, MachineFiles};
use crate::places::META_INSIDE;

/// The keyring's file on this machine and its copies, or the shares that replace them.
pub struct KeyringFiles {
    path: PathBuf,
    copies: KeyringCopies,
    shares: Arc<MachineShares>,
    /// `None` with `dev`.
    share_places: Option<SharePlaces>,
    traces: KeyringTraces,
    fault: Mutex<Option<String>>,
    bucket_keys: BucketKeys,
    disk: Arc<dyn Disk>,
    runtime: Runtime,
    home: Option<MachineFiles>,
    /// [`MachineFiles::home_arrivals`] when the file was last known to be current.
    written_at: AtomicU64,
    /// The control key of this process's last rotation, until its announcement has succeeded.
    unannounced: parking_lot::Mutex<Option<KeyId>>,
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
        shares: Arc<MachineShares>,
        drives: DriveList,
        bucket_keys: BucketKeys,
        disk: Arc<dyn Disk>,
        runtime: Runtime,
    ) -> Self {
        let own_file = (shares.custody() == KeyCustody::OwnFile).then(|| path.clone());
        let copies = KeyringCopies::new(own_file, drives, disk.clone(), runtime.clock.clone());
        let (traces, fault) = (KeyringTraces::default(), Mutex::default());
        Self {
            path,
            copies,
            shares,
            share_places: None,
            traces,
            fault,
            bucket_keys,
            disk,
            runtime,
            home: None,
            written_at: AtomicU64::new(0),
            unannounced: parking_lot::Mutex::default(),
        }
    }

    /// Lets a default file follow the metadata directory of `files`.
    pub(crate) fn in_home(self, files: &MachineFiles) -> Self {
        Self { home: Some(files.clone()), ..self }
    }

    /// Lets the machine `node` of `cluster` hold shares. Blocks.
    pub(crate) fn with_share_places(self, cluster: String, node: NodeId) -> Self {
        let home = self.home.as_ref().and_then(|files| {
            let paths = files.paths();
            let inode = |dir: &Path| dir.metadata().ok().map(|dir| (dir.dev(), dir.ino()));
            let is_meta = |drive: &PathBuf| {
                let meta = drive.join(META_INSIDE);
                meta == paths.home || inode(&meta).is_some_and(|it| Some(it) == inode(&paths.home))
            };
            let is_apart = runtime::off_the_runtime(|| !paths.drives.iter().any(is_meta));
            let is_off_the_drives = !paths.is_on_a_drive(&paths.home);
            is_apart.then(|| HomePlace { dir: paths.home.clone(), is_off_the_drives })
        });
        let places = SharePlaces::new(cluster, node, home, self.disk.clone(), self.runtime.clone());
        Self { share_places: Some(places), ..self }
    }

    /// This machine's part in the shares.
    pub fn shares(&self) -> &Arc<MachineShares> {
        &self.shares
    }

    pub(super) fn share_places(&self) -> Option<&SharePlaces> {
        self.share_places.as_ref()
    }

    /// The shares on this machine's disks. Does not block.
    pub fn share_holdings(&self) -> ShareHoldings {
        let keyring = self.keychain().keyring();
        let holdings = self.share_places.as_ref().zip(keyring).map(|(places, keyring)| {
            places.holdings(&self.shares, &keyring, self.copies.open_drives())
        });
        let is_sealed = self.shares.is_sealed();
        let has_plain = !self.holders().drives.is_empty();
        ShareHoldings { is_sealed, has_plain, ..holdings.unwrap_or_default() }
    }

    /// A sentence for each place that cannot take its share. Does not block.
    pub fn share_failures(&self) -> Vec<String> {
        self.share_places.iter().flat_map(SharePlaces::failures).collect()
    }

    /// The share files that were damaged lately, and replaced. Does not block.
    pub fn replaced_shares(&self) -> Vec<PathBuf> {
        self.share_places.iter().flat_map(SharePlaces::replaced_files).collect()
    }

    /// Whether the shares need no drive that has left `layout`. Does not block.
    pub(crate) fn has_shares_within(&self, layout: &Layout) -> bool {
        let is_member = |holder| match holder {
            Holder::Drive(id) => layout.drive(id).is_some(),
            Holder::Machine(id) | Holder::Outside(id) => {
                layout.drives.iter().any(|it| it.node == id)
            }
        };
        let epochs = self.share_holdings().epochs;
        let stays = |copies: &CopyHolders| {
            copies.is_off_the_drives || copies.drives.iter().any(|id| layout.drive(*id).is_some())
        };
        // The operator may pull the disk at once, and two such disks would open the keyring. So it loses its share as soon
        // as the staying drives have the machine's share, or two of their own.
        let is_spared = |holders: &BTreeMap<Holder, CopyHolders>| {
            let staying: Vec<_> = holders.iter().filter(|(_, copies)| stays(copies)).collect();
            staying.len() >= SHARES_NEEDED
                || staying.iter().any(|(it, _)| matches!(it, Holder::Machine(_)))
        };
        if self.shares.is_sealed() && !epochs.is_empty() && epochs.values().all(is_spared) {
            return true;
        }
        let is_stored = !epochs.is_empty() || self.drive_ids().is_empty();
        is_stored && self.shares.has_settled_with(is_member)
    }

    pub(super) fn drive_ids(&self) -> Vec<DriveId> {
        self.copies.open_drives().into_iter().map(|drive| drive.id).collect()
    }

    pub(super) fn remade_drives(&self) -> BTreeMap<DriveId, u64> {
        self.home.as_ref().map(MachineFiles::remade_drives).unwrap_or_default()
    }

    /// Whether a start would find the keyring in plain: on each open drive, or in the operator's file.
    pub(super) fn has_plain_copy(&self) -> bool {
        let holders = self.holders();
        match self.is_own() {
            true => holders != CopyHolders::default(),
            false => self.drive_ids().iter().all(|id| holders.drives.contains(id)),
        }
    }

    /// Writes the keyring in plain from now on.
    pub(super) async fn return_to_plain(&self) -> anyhow::Result<()> {
        if let Some(keyring) = self.keychain().keyring() {
            self.store_plain(&keyring)?;
            self.shares.unseal();
            self.spread().await;
        }
        Ok(())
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

    /// The secrets on the drives in plain, although the operator named a file, or shares hold the keyring. Does not block.
    pub fn leftovers(&self) -> Vec<PathBuf> {
        let (mut found, own) = (self.traces.leftovers(), std::path::absolute(&self.path).ok());
        found.retain(|path| std::path::absolute(path).ok() != own);
        found.extend(self.share_places.iter().flat_map(SharePlaces::leftovers));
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

    /// The places that hold this process's keyring in plain; none while it is missing. Does not block.
    pub fn holders(&self) -> CopyHolders {
        let keyring = self.keychain().keyring().filter(|_| !self.shares.is_sealed());
        keyring.map(|keyring| self.copies.holders(&keyring)).unwrap_or_default()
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
            if let Some(unlocked) = self.shares.keyring() {
                // Shares or a peer have it durably, and a machine with full disks must start.
                if !self.shares.is_sealed() {
                    self.store_plain(&unlocked)?;
                }
                if self.use_keyring(Keyring::clone(&unlocked)).await? {
                    return Ok(());
                }
            }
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
        self.store(&keyring).await?;
        self.use_keyring(keyring).await
    }

    async fn use_keyring(&self, keyring: Keyring) -> anyhow::Result<bool> {
        let is_adopted = self.keychain().adopt(keyring).await?;
        self.spread().await;
        Ok(is_adopted)
    }

    /// Brings the copies and the shares up to date.
    pub(super) async fn spread(&self) {
        let Some(keyring) = self.keychain().keyring() else { return };
        self.shares.set_keyring(keyring.clone());
        if !self.shares.is_sealed() {
            self.copies.spread(&keyring).await;
        }
        self.spread_shares(&keyring).await;
        let drives = self.copies.open_drives();
        let clock = &*self.runtime.clock;
        self.traces.refresh(drives, (&keyring, self.is_own()), &self.disk, clock).await;
    }

    async fn spread_shares(&self, keyring: &Keyring) {
        if let Some(places) = &self.share_places {
            places.spread(&self.shares, keyring, self.copies.open_drives()).await;
        }
    }

    /// Writes the file again after its disk has returned or was replaced.
    pub(super) fn follow_home(&self) {
        let arrivals = self.home_of_file().and_then(MachineFiles::home_arrivals);
        if let (Some(arrivals), Some(keyring)) = (arrivals, self.keychain().keyring())
            && self.written_at.swap(arrivals, Ordering::Relaxed) != arrivals
            && !self.shares.is_sealed()
            && let Err(error) = self.store_plain(&keyring)
        {
            tracing::warn!("only the copies have the keyring: {error:#}");
        }
    }

    /// Makes `keyring` durable, unless this machine holds neither it nor a share.
    async fn store(&self, keyring: &Keyring) -> anyhow::Result<()> {
        let Some(places) = self.share_places.as_ref().filter(|_| self.shares.is_sealed()) else {
            return self.store_plain(keyring);
        };
        let is_holder = !self.share_holdings().epochs.is_empty();
        self.spread_shares(keyring).await;
        let holdings = places.holdings(&self.shares, keyring, self.copies.open_drives());
        anyhow::ensure!(
            !is_holder || !holdings.epochs.is_empty(),
            "no drive takes the sealed keyring: {}",
            places.failures().join("; ")
        );
        Ok(())
    }

    /// Writes `keyring` into the file, or into a copy while the file's disk is away.
    fn store_plain(&self, keyring: &Keyring) -> anyhow::Result<()> {
        let exists =
            |path: &Path| runtime::off_the_runtime(|| self.disk.exists(path).unwrap_or(false));
        let mut path = self.path.clone();
        if self.home_of_file().is_some_and(|home| !exists(&home.path(MARKER))) {
            self.written_at.store(0, Ordering::Relaxed);
            // Either file shows that its drive is mounted. Shares have erased the copies.
            let is_usable = |copy: &PathBuf| exists(copy) || exists(&copy.with_file_name(SHARES));
            let copy = self.copies.paths().into_iter().find(is_usable);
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
    /// When another rotation is under way, or the file or the record cannot be written. The keys in use stay then.
    pub(super) async fn renew(&self, kind: RotationKind) -> Result<(), RenewError> {
        let keychain = self.keychain();
        let keyring = keychain.keyring().ok_or(RotationError::NoKeyring)?;
        let kind = keychain.admit_rotation(kind).await?;
        let entropy = &*self.runtime.entropy;
        let renewed = match kind {
            RotationKind::Routine => keyring.renewed(entropy),
            RotationKind::AfterTheft => keyring.renewed_after_theft(entropy),
        };
        self.store(&renewed).await.map_err(RenewError::File)?;
        // Now, because the announcement may fail or be dropped. Shares never erase a file with keys that the process lacks.
        keychain.hold(renewed.clone());
        self.announce(renewed, kind).await
    }

    /// Repeats a rotation after a theft. It reuses the keys of a failed announcement, or each attempt would grow the keyring.
    pub(super) async fn renew_stolen(&self) -> Result<(), RenewError> {
        let keyring = self.keychain().keyring().ok_or(RotationError::NoKeyring)?;
        let unannounced = *self.unannounced.lock();
        match unannounced == Some(keyring.newest(Purpose::Control).id()) {
            true => self.announce(Keyring::clone(&keyring), RotationKind::AfterTheft).await,
            false => self.renew(RotationKind::AfterTheft).await,
        }
    }

    async fn announce(&self, renewed: Keyring, kind: RotationKind) -> Result<(), RenewError> {
        *self.unannounced.lock() = Some(renewed.newest(Purpose::Control).id());
        let announced = self.keychain().announce(renewed, kind).await;
        self.spread().await;
        announced?;
        *self.unannounced.lock() = None;
        Ok(())
    }
}
