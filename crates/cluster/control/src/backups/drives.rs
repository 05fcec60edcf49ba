//! The default backups, in `meta/backups` on this machine's drives.
//!
//! The backups on all drives form one series, so it goes on when a drive fails or fills. They are always encrypted: the
//! operator may keep the keyring off the drives, now or later. They have no holds, and so keep no deleted data.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use host::metadata::replica_dir;
use host::places::{BACKUPS, META_INSIDE, SINGLE};
use kv::transfer::PART_SUFFIX;
use placement::{DriveRole, Layout};
use runtime::disk::Space;
use shards::Store;
use types::units::ByteSize;
use types::{DriveId, UnixMillis};

use super::drive_file::{self, DriveFile};
use super::fingerprint::Fingerprint;
use super::name::{BackupForm, BackupName};
use super::schedule::{BackupFolder, BackupOrder, Written};
use super::state::{DriveBackups, KnownBackup};
use super::writer::{BackupWriter, detached};

/// Each backup has all records, so in a large cluster only this many machines write one.
const MACHINES_MAX: usize = 3;
/// A drive that takes longer to list is left out of the round.
const PATIENCE: Duration = Duration::from_secs(30);
/// The metadata's reserve, and as much again, below which health warns. Its merges need further room.
const METADATA_FREE_BYTES: u64 = 512 << 20;
const HOUR_MS: u64 = 3_600_000;

/// This machine's drives, as far as the server knows them without touching a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DriveView {
    open: Vec<PathBuf>,
    /// The metadata directory.
    home: PathBuf,
    members: BTreeMap<DriveId, Membership>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Membership {
    /// Cleared for a drive that is disabled or leaving.
    is_in_service: bool,
    is_of_first_machines: bool,
}

/// The backups on the drives that have answered.
pub(super) struct DriveFolders<'a> {
    writer: &'a BackupWriter,
    settings: DriveBackups,
    drives: Vec<ListedDrive>,
    backups: Vec<BackupName>,
    home: PathBuf,
}

struct ListedDrive {
    path: PathBuf,
    id: DriveId,
    membership: Membership,
    space: Space,
    device: Option<u64>,
    has_metadata: bool,
    whole: Vec<BackupName>,
    partial: Vec<BackupName>,
}

/// A drive that may take the next backup.
struct Candidate<'a> {
    drive: &'a ListedDrive,
    shares_metadata_device: bool,
    /// The space that the backup must leave.
    floor_bytes: u64,
}

/// The backup would use space that is kept free.
#[derive(Debug, thiserror::Error)]
#[error("no drive has room for {0} above the space that stays free")]
pub(super) struct NoRoom(pub(super) ByteSize);

impl NoRoom {
    pub(super) fn is_cause_of(error: &anyhow::Error) -> bool {
        let inside = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        error.is::<Self>() || inside.is_some_and(|inside| inside.is::<Self>())
    }
}

impl DriveView {
    pub(super) fn new(open: Vec<PathBuf>, home: PathBuf, layout: &Layout) -> Self {
        // Drives are listed by age, so a machine that joins displaces none.
        let mut first_machines = BTreeSet::new();
        let mut members = BTreeMap::new();
        for drive in &layout.drives {
            let is_in_service = matches!(drive.state, DriveRole::Active | DriveRole::Metadata);
            if is_in_service && first_machines.len() < MACHINES_MAX {
                first_machines.insert(drive.node);
            }
            let is_of_first_machines = first_machines.contains(&drive.node);
            members.insert(drive.id, Membership { is_in_service, is_of_first_machines });
        }
        Self { open, home, members }
    }
}

/// The directory of the backups on the drive at `drive`.
pub(super) fn folder_on(drive: &Path) -> PathBuf {
    drive.join(META_INSIDE).join(BACKUPS)
}

impl ListedDrive {
    async fn ask(writer: &BackupWriter, view: &DriveView, path: &Path) -> Option<Self> {
        let read = {
            let writer = writer.clone();
            let view = view.clone();
            let path = path.to_owned();
            move || Self::read(&writer, &view, path)
        };
        let listed = runtime::timeout(&*writer.runtime.clock, PATIENCE, detached(read)).await?;
        let warn = |error| tracing::warn!("backups leave out {}: {error:#}", path.display());
        listed.ok()?.map_err(warn).ok()?
    }

    /// `None` if the directory is not a drive of the cluster, as an empty mount point is not. Blocks.
    fn read(
        writer: &BackupWriter,
        view: &DriveView,
        path: PathBuf,
    ) -> anyhow::Result<Option<Self>> {
        let BackupWriter { disk, cluster, .. } = writer;
        let identity = Store::identity(disk.clone(), &path)?;
        let Some(id) = identity.filter(|it| it.cluster == *cluster).map(|it| it.drive) else {
            return Ok(None);
        };
        let Some(membership) = view.members.get(&id).copied() else { return Ok(None) };
        let entries = match disk.list(&folder_on(&path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            entries => entries?,
        };
        let own = |name: &str| BackupName::parse_own(name, cluster, BackupForm::Encrypted);
        let has_single_store =
            view.home.starts_with(&path) && disk.exists(&view.home.join(SINGLE))?;
        Ok(Some(Self {
            id,
            membership,
            space: disk.space(&path)?,
            device: disk.device(&path)?,
            has_metadata: has_single_store || disk.exists(&replica_dir(&path))?,
            whole: entries.iter().filter_map(|it| own(&it.name)).collect(),
            partial: entries
                .iter()
                .filter_map(|it| own(it.name.strip_suffix(PART_SUFFIX)?))
                .collect(),
            path,
        }))
    }
}

impl<'a> DriveFolders<'a> {
    /// Only reads. Leaves out a drive that fails or hangs, which health reports anyway.
    pub(super) async fn open(
        writer: &'a BackupWriter,
        view: &DriveView,
        settings: DriveBackups,
    ) -> Self {
        let listings = view.open.iter().map(|path| ListedDrive::ask(writer, view, path));
        let listings = Vec::from_iter(listings);
        let drives = Vec::from_iter(join_all(listings).await.into_iter().flatten());
        let backups = BTreeSet::from_iter(drives.iter().flat_map(|drive| drive.whole.clone()));
        let backups = Vec::from_iter(backups);
        Self { writer, settings, drives, backups, home: view.home.clone() }
    }

    /// Whether this machine writes backups. Without an answer from any drive it does, so that the failure shows.
    pub(super) fn is_in_charge(&self) -> bool {
        let is_chosen = |drive: &ListedDrive| drive.membership.is_of_first_machines;
        self.settings.is_requested || self.drives.is_empty() || self.drives.iter().any(is_chosen)
    }

    fn files_of(&self, name: &BackupName) -> impl Iterator<Item = PathBuf> {
        let holders = self.drives.iter().filter(|drive| drive.whole.contains(name));
        holders.map(|drive| folder_on(&drive.path).join(name.as_str()))
    }

    async fn remove(&self, path: PathBuf) -> anyhow::Result<()> {
        let disk = self.writer.disk.clone();
        let context = format!("cannot delete {}", path.display());
        detached(move || disk.remove(&path)).await?.context(context)
    }

    /// Whether the newest backup has these records, and is still whole.
    async fn has_backup_of(&self, records: &Fingerprint) -> bool {
        let newest = self.backups.last().filter(|name| name.id == records.hash);
        let Some(path) = newest.and_then(|name| self.files_of(name).next()) else { return false };
        let disk = self.writer.disk.clone();
        let keyring = self.writer.keychain.keyring();
        let verified = detached(move || drive_file::verify(&*disk, &path, keyring.as_deref()));
        matches!(verified.await, Ok(Ok(())))
    }

    /// The drives with room for `len_bytes`, the best first.
    async fn candidates(&self, len_bytes: u64) -> anyhow::Result<Vec<Candidate<'_>>> {
        let status = self.writer.kv.status().await?;
        let largest_replica = status.members.iter().filter_map(|member| member.disk_bytes).max();
        let metadata_floor = METADATA_FREE_BYTES + largest_replica.unwrap_or(status.disk_bytes);
        let holders = self.drives.iter().filter(|drive| drive.has_metadata);
        let mut devices = BTreeSet::from_iter(holders.filter_map(|drive| drive.device));
        devices.extend(self.device_of_single_store().await);
        let mut candidates = Vec::new();
        for drive in self.drives.iter().filter(|drive| drive.membership.is_in_service) {
            let shares_metadata_device =
                drive.has_metadata || drive.device.is_some_and(|it| devices.contains(&it));
            let share_bytes = (drive.space.total as f64 * self.settings.free_share) as u64;
            let floor_bytes = share_bytes
                .max(self.settings.free_bytes)
                .max(if shares_metadata_device { metadata_floor } else { 0 });
            if drive.space.available >= floor_bytes.saturating_add(len_bytes) {
                candidates.push(Candidate { drive, shares_metadata_device, floor_bytes });
            }
        }
        // The series stays on one drive while it can, so that the operator finds the newest backup there.
        candidates.sort_by_key(|Candidate { drive, shares_metadata_device, .. }| {
            let lacks_newest = self.backups.last().is_none_or(|name| !drive.whole.contains(name));
            (
                *shares_metadata_device,
                drive.has_metadata,
                lacks_newest,
                Reverse(drive.space.available),
            )
        });
        Ok(candidates)
    }

    /// The metadata directory may lie outside the drives and still share a disk with one.
    async fn device_of_single_store(&self) -> Option<u64> {
        let disk = self.writer.disk.clone();
        let store = self.home.join(SINGLE);
        let device = detached(move || disk.device(&store));
        runtime::timeout(&*self.writer.runtime.clock, PATIENCE, device).await?.ok()?.ok()?
    }

    async fn write_on(
        &self,
        candidate: &Candidate<'_>,
        name: &BackupName,
        now: UnixMillis,
    ) -> anyhow::Result<()> {
        let Candidate { drive, floor_bytes, .. } = *candidate;
        let mut file =
            DriveFile::create(self.writer, &drive.path, drive.id, name, floor_bytes).await?;
        let sent = self.writer.send_encrypted(now, &mut file).await;
        file.finish(sent).await
    }
}

#[async_trait::async_trait]
impl BackupFolder for DriveFolders<'_> {
    fn backups(&self) -> &[BackupName] {
        &self.backups
    }

    fn location(&self, name: &BackupName) -> String {
        self.files_of(name).next().unwrap_or_default().display().to_string()
    }

    async fn made_at(&self, name: &BackupName) -> Option<UnixMillis> {
        Some(name.made_at)
    }

    async fn remove_leftovers(&self) -> anyhow::Result<()> {
        for drive in self.drives.iter().filter(|drive| !drive.partial.is_empty()) {
            if !self.writer.is_reconciled().await? {
                break;
            }
            for name in &drive.partial {
                self.remove(folder_on(&drive.path).join(format!("{name}{PART_SUFFIX}"))).await?;
            }
        }
        Ok(())
    }

    async fn write(&self, order: BackupOrder) -> anyhow::Result<Written> {
        anyhow::ensure!(!self.drives.is_empty(), "no drive of this machine answers");
        // The fingerprint precedes the backup's snapshot, so a write in between causes another backup.
        let records = Fingerprint::of(&*self.writer.kv).await?;
        if !order.is_asked && self.has_backup_of(&records).await {
            return Ok(Written::Unchanged);
        }
        // The backups on an absent drive are unknown. Counting hours keeps them older when it returns.
        let number = order.number.max(u32::try_from(order.now.0 / HOUR_MS).unwrap_or(0));
        let cluster = &self.writer.cluster;
        let name =
            BackupName::new(cluster, number, order.now, records.hash, BackupForm::Encrypted)?;
        let mut failure = anyhow::Error::new(NoRoom(ByteSize(records.len_bytes)));
        // A second drive covers for a failing one. A cause that is not the drive's would only repeat on the rest.
        for candidate in self.candidates(records.len_bytes).await?.iter().take(2) {
            let path = folder_on(&candidate.drive.path).join(name.as_str());
            match self.write_on(candidate, &name, order.now).await {
                Ok(()) => {
                    let location = path.display().to_string();
                    return Ok(Written::Backup(KnownBackup { name, location, made_at: order.now }));
                }
                Err(error) => failure = error.context(format!("cannot write {}", path.display())),
            }
        }
        Err(failure)
    }

    async fn delete(&self, name: &BackupName) -> anyhow::Result<()> {
        for path in Vec::from_iter(self.files_of(name)) {
            self.remove(path).await?;
        }
        Ok(())
    }
}
