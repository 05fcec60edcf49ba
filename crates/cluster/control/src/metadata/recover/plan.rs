//! The first half of a recovery: one stopped machine becomes the whole cluster of a backup.
//!
//! From the first change until the last, the machine's marker refuses every start. So a kill at any moment is harmless,
//! and the same command then begins again.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::cluster::{
    CLOSE_DEADLINE, DriveTakeover, Remake, STILL_TO_JOIN, Target, forget_machines,
};
use host::home::{HomePaths, KEYRING, KEYS, MachineFiles};
use host::places::Mode;
use host::recovery::answering_machines;
use kv::Kv;
use kv::transfer::restore;
use object_records::Record as _;
use object_records::hold::{self, Adoption, Orphans, Switch};
use runtime::Runtime;
use runtime::disk::Disk;
use serde::Serialize;
use tenancy::Secret;
use types::{NodeId, UnixMillis};

use super::backup::BackupFile;
use super::keyring::{BackupKeyring, KeyringSources, Keyrings};
use super::note::RecoveryNote;
use crate::metadata::error::{MetadataError, Outcome as _};
use crate::metadata::orphans::{self, SetBack};
use crate::metadata::{displayed, outbound, record_progress, require_stopped};
use crate::operation::Progress;
use crate::place::StorePlace;

const UNCHANGED: &str = "nothing was changed";

/// A recovery that has not changed anything yet.
pub struct RecoveryPlan<'a> {
    /// What the operator must accept, one paragraph each.
    pub warnings: Vec<String>,
    place: &'a StorePlace,
    backup: BackupFile<'a>,
    keyring: Option<BackupKeyring>,
    /// Where the server will look for the keyring.
    keyring_home: PathBuf,
    root_keys: Option<Secret>,
    takeover: DriveTakeover,
}

/// A cluster that was founded from a backup, and has not started yet.
#[derive(Debug, Serialize)]
pub struct Founded {
    /// The cluster's id, which it had before.
    pub cluster: String,
    /// When the backup was made.
    pub made_at_ms: UnixMillis,
    /// The number of records that were restored.
    pub records: u64,
    /// What has become of root's access keys.
    pub root_keys: RootKeys,
    /// The directories with the files of former machines.
    pub put_aside: Vec<String>,
}

/// What has become of `credentials.json`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RootKeys {
    /// The backup or an old drive had the file.
    Restored,
    /// The settings give the key, or else the first start makes one.
    Missing,
}

impl<'a> RecoveryPlan<'a> {
    /// Verifies the backup in `file` and its keyring, and locks the drives.
    ///
    /// # Errors
    /// When the backup is damaged, no keyring opens it, a directory holds anything but this cluster, or a machine of the
    /// cluster runs.
    pub async fn new(
        place: &'a StorePlace,
        file: &'a Path,
        sources: &KeyringSources,
        keyrings: Keyrings,
    ) -> Result<Self, MetadataError> {
        let data = match &place.mode {
            Mode::Serve { data, .. } if !data.is_empty() => data,
            Mode::Serve { .. } | Mode::Dev { .. } => return Err(MetadataError::NoDrives),
        };
        require_stopped(place).await?;
        let backup = BackupFile::verify(&*place.disk, file).or_outcome(UNCHANGED)?;
        let takeover = DriveTakeover::begin(&place.disk, data, &place.meta, backup.cluster())?;
        let keyring = keyrings.of(&backup, &place.runtime).await?;
        if let (Some(own), Some(found)) = (&sources.own, &keyring) {
            require_room_for_keyring(place, own, found)?;
        }
        require_stopped_machines(place, &backup).await?;

        let root_keys = find_root_keys(place, &backup, keyring.as_ref(), &takeover)?;
        let mut warnings = risks(&takeover, &backup)?;
        warnings.extend(outbound::warning(&*place.disk, file)?);
        let keyring_home = sources.own.clone().unwrap_or_else(|| place.meta.join(KEYRING));
        Ok(Self { warnings, place, backup, keyring, keyring_home, root_keys, takeover })
    }

    /// The backup's date and what every restore undoes.
    pub fn notice(&self) -> String {
        let now = self.place.runtime.clock.now();
        crate::metadata::restore::notice(self.backup.summary.header.made_at, now)
    }

    /// Founds the cluster. The machine gets the id `node`, or a random one, and notes the `source` of the backup.
    ///
    /// # Errors
    /// [`MetadataError`]; its message says whether anything was changed.
    pub async fn execute(
        self,
        node: Option<NodeId>,
        source: String,
        progress: &Progress,
    ) -> Result<Founded, MetadataError> {
        let place = self.place;
        // A database that cannot take the records is refused before the drives change.
        let mut database = None;
        if let Some(url) = &place.wishes.url {
            let opened = Target::in_database(url, self.backup.cluster(), &place.runtime).await;
            database = Some(opened.or_outcome(UNCHANGED)?);
        }
        let node = node.unwrap_or_else(|| NodeId::new(place.runtime.entropy.nonzero_u64()));
        self.found(node, source, database, progress).await.or_outcome(
            "the recovery did not finish, and no shard was deleted. Run the same command again",
        )
    }

    async fn found(
        self,
        node: NodeId,
        source: String,
        database: Option<Target>,
        progress: &Progress,
    ) -> Result<Founded, MetadataError> {
        let StorePlace { disk, runtime, meta, mode, wishes } = self.place;
        let header = &self.backup.summary.header;
        let put_aside = self.takeover.for_recovery(node, runtime)?;
        let remake = Remake::begin(disk, mode, meta)?;

        let files = MachineFiles::in_directory(disk.clone(), meta)?;
        if let Some(text) = &self.root_keys {
            files.put(KEYS, text.expose())?;
        }
        // The operator's own file may be read-only.
        if let Some(found) = self.keyring.filter(|found| found.file != self.keyring_home) {
            host::keyring::install(&self.keyring_home, &found.keyring, &**disk)?;
        }

        let target = match database {
            Some(database) => database,
            None => remake.prepare(&header.cluster, wishes, runtime).await?,
        };
        let store = remake.make(&header.cluster, target, runtime).await?;
        let filled = fill(&**disk, runtime, &self.backup, &store.kv(), progress).await;
        let closed = store.close(CLOSE_DEADLINE).await;
        filled?;
        closed?;
        RecoveryNote::write(self.place, source)?;
        // Last: from here on a server may start.
        remake.mark(&header.cluster, store.engine())?;
        Ok(Founded {
            cluster: header.cluster.clone(),
            made_at_ms: header.made_at,
            records: self.backup.summary.digest.count,
            root_keys: self.root_keys.map_or(RootKeys::Missing, |_| RootKeys::Restored),
            put_aside: displayed(&put_aside),
        })
    }
}

/// Fills the empty store `kv`. Its cluster has no machines, and deletes no shard.
pub(super) async fn fill(
    disk: &dyn Disk,
    runtime: &Runtime,
    backup: &BackupFile<'_>,
    kv: &Arc<dyn Kv>,
    progress: &Progress,
) -> Result<(), MetadataError> {
    let header = &backup.summary.header;
    let reason = format!("recovered from a backup as of revision {}", header.revision);
    let adoption = Adoption { awaited: [STILL_TO_JOIN].into(), ..Adoption::default() };
    let switch =
        Switch { v: 1, orphans: Orphans::Off, reason: reason.clone(), adoption: Some(adoption) };
    let on_top = vec![(hold::switch_key(), switch.encode())];
    let mut report = record_progress("restore", runtime, progress);
    restore(disk, backup.path, &**kv, on_top, &mut report).await?;
    orphans::keep(kv, reason, orphans::Occasion::SetBack(SetBack::Backup(header.made_at)), runtime)
        .await?;
    Ok(forget_machines(kv, runtime).await?)
}

/// The file of `--keyring` may serve another cluster.
fn require_room_for_keyring(
    place: &StorePlace,
    own: &Path,
    found: &BackupKeyring,
) -> Result<(), MetadataError> {
    if !place.disk.exists(own).map_err(anyhow::Error::from)? {
        return Ok(());
    }
    match host::keyring::read_saved(&*place.disk, own) {
        Ok(present) if present.to_text() == found.keyring.to_text() => Ok(()),
        _ => Err(MetadataError::KeyringInTheWay(own.display().to_string())),
    }
}

/// Two living clusters with one backup's targets would overwrite each other's replicas. Silence proves nothing, so this only
/// catches a mistake.
async fn require_stopped_machines(
    place: &StorePlace,
    backup: &BackupFile<'_>,
) -> Result<(), MetadataError> {
    let address =
        |node: &membership::nodes::Node| Some((node.id, node.facts.addresses.first()?.to_string()));
    let machines = backup.machines()?.iter().filter_map(address).collect();
    let running = answering_machines(machines, &place.runtime).await;
    if running.is_empty() { Ok(()) } else { Err(MetadataError::ClusterRuns(running.join(", "))) }
}

/// The text of `credentials.json`: from the backup, or else from the old drives.
fn find_root_keys(
    place: &StorePlace,
    backup: &BackupFile<'_>,
    keyring: Option<&BackupKeyring>,
    takeover: &DriveTakeover,
) -> Result<Option<Secret>, MetadataError> {
    let record = backup.cluster_record()?;
    if let Some(text) = keyring.and_then(|found| found.root_keys(&record)) {
        return Ok(Some(text));
    }
    // A drive that had left before the backup may have keys that were revoked since.
    let layout = backup.layout()?;
    let members = takeover.old_drives().filter(|(id, _)| layout.drive(*id).is_some());
    let paths = HomePaths {
        home: place.meta.clone(),
        drives: members.map(|(_, path)| path.to_owned()).collect(),
        keyring: keyring.map(|found| found.file.clone()),
        ..HomePaths::default()
    };
    // Files that do not open are put aside with the rest, and the result says that the keys are missing.
    let files = MachineFiles::load(place.disk.clone(), paths).ok();
    if let Some((files, found)) = files.as_ref().zip(keyring) {
        files.unlock(&found.keyring);
    }
    Ok(files.and_then(|files| files.get(KEYS)).map(|text| Secret::new(text.to_string())))
}

fn risks(takeover: &DriveTakeover, backup: &BackupFile<'_>) -> Result<Vec<String>, MetadataError> {
    let layout = backup.layout()?;
    let known = takeover.old_drives().filter(|(id, _)| layout.drive(*id).is_some()).count();
    let mut risks = vec![format!(
        "This machine becomes the only one of cluster {}, and has {known} of the backup's {} drives. The former machines \
         must stay off: they return only by joining again, with their drives.",
        backup.cluster(),
        layout.drives.len()
    )];
    if backup.machines()?.is_empty() {
        risks.push(
            "The former server had no --node-url, so this command cannot tell whether it still runs. Make sure that it is \
             off."
                .to_owned(),
        );
    }
    risks.extend(backup.other_site()?.map(|other| match other.is_primary {
        true => format!(
            "This backup is of the standby of {}. If that site runs, it is simpler to pair it with a new, empty cluster.",
            other.url
        ),
        false => format!(
            "This backup is of a primary, whose standby {} has newer data. If that site runs, decline, and run \
             `undercroft site promote` there.",
            other.url
        ),
    }));
    let empty: Vec<_> = takeover.empty_directories().map(|dir| dir.display().to_string()).collect();
    if !empty.is_empty() {
        risks.push(format!(
            "These directories are empty, and become new drives: {}. If a disk belongs there, mount it first.",
            empty.join(", ")
        ));
    }
    let metadata = displayed(&takeover.metadata());
    if !metadata.is_empty() {
        risks.push(format!(
            "There is metadata already, which may be newer than the backup: {}. It is put aside and not used. To keep its \
             writes, decline, and see `undercroft meta restore --force-from`.",
            metadata.join(", ")
        ));
    }
    Ok(risks)
}
