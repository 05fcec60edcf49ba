//! Restoring the metadata of a stopped store from a backup or from one replica.
//!
//! Both take two steps, so that the operator can refuse in between: a plan locks the drives and lists the risks, and executing it renames the existing metadata and writes the new.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::cluster::{CLOSE_DEADLINE, Remake, ReplicaStanding, Target};
use host::metadata::{Engine, MetadataUrl, Wishes};
use host::recovery::{RestoreOrigin, removed_machines};
use kv::Kv;
use kv::transfer::{Summary, read_record, restore, verify_file};
use object_records::Record as _;
use object_records::hold::{self, Orphans, Switch};
use placement::Layout;
use serde::Serialize;
use time::macros::format_description;
use types::units::TimeSpan;
use types::{NodeId, Revision, UnixMillis};

use super::error::{MetadataError, Outcome as _};
use super::orphans::SetBack;
use super::{displayed, orphans, outbound, record_progress, require_stopped};
use crate::operation::Progress;
use crate::place::StorePlace;

const UNCHANGED: &str = "nothing was changed";

/// A restore from a verified backup that has not changed anything yet.
pub struct RestorePlan<'a> {
    /// Risks that the operator must accept, one paragraph each.
    pub warnings: Vec<String>,
    place: &'a StorePlace,
    file: &'a Path,
    wishes: Wishes,
    summary: Summary,
    remake: Remake<'a>,
    origin: Option<RestoreOrigin>,
}

/// Metadata restored from a backup.
#[derive(Debug, Serialize)]
pub struct Restored {
    /// The cluster's id.
    pub cluster: String,
    /// The backup's revision.
    pub revision: Revision,
    /// When the backup was made.
    pub made_at_ms: UnixMillis,
    /// The number of records.
    pub records: u64,
    /// The new names of the directories with the previous metadata.
    pub put_aside: Vec<String>,
}

/// A restart from one replica that has not changed anything yet.
pub struct ForcePlan<'a> {
    /// Risks that the operator must accept, one paragraph each.
    pub warnings: Vec<String>,
    place: &'a StorePlace,
    dir: PathBuf,
    remake: Remake<'a>,
    origin: Option<RestoreOrigin>,
}

/// A replica that is now the only valid one.
#[derive(Debug, Serialize)]
pub struct ForcedReplica {
    /// Its directory.
    pub replica: String,
    /// Its revision.
    pub revision: Revision,
    /// The new names of the other replicas' directories.
    pub put_aside: Vec<String>,
}

impl<'a> RestorePlan<'a> {
    /// Verifies the backup in `file` and locks the drives. The restored store gets `replicas` replicas, or as many as a first start would create.
    ///
    /// # Errors
    /// When the store is running, the backup is damaged or belongs to another cluster, or this machine could not start with it.
    pub async fn new(
        place: &'a StorePlace,
        file: &'a Path,
        replicas: Option<usize>,
        lost: &[NodeId],
    ) -> Result<Self, MetadataError> {
        require_stopped(place).await?;
        let summary = verify_file(&*place.disk, file).or_outcome(UNCHANGED)?;
        let remake = Remake::begin(&place.disk, &place.mode, &place.meta)?;
        let matches = remake.check_cluster(&summary.header.cluster);
        matches.or_outcome("the backup does not belong to these drives; nothing was changed")?;
        let wishes = Wishes { replicas, url: place.wishes.url.clone(), ..Wishes::default() };
        let origin = find_origin(place, lost).await?;
        let plan = Self { warnings: Vec::new(), place, file, wishes, summary, remake, origin };
        let layout = plan.layout()?.unwrap_or_else(Layout::empty);
        if plan.origin.is_none() && plan.is_of_several_machines(&layout)? {
            return Err(MetadataError::NoIdentity);
        }
        let mut warnings = plan.find_risks(layout);
        warnings.extend(outbound::warning(&*place.disk, file)?);
        Ok(Self { warnings, ..plan })
    }

    /// The backup's date and what every restore undoes. Unlike a warning, this needs no consent.
    pub fn notice(&self) -> String {
        notice(self.summary.header.made_at, self.place.runtime.clock.now())
    }

    /// Restores the metadata, with the collection of orphans stopped.
    ///
    /// # Errors
    /// [`MetadataError`]; its message names the directories that were renamed.
    pub async fn execute(mut self, progress: &Progress) -> Result<Restored, MetadataError> {
        let (header, runtime) = (&self.summary.header, &self.place.runtime);
        let target = self.remake.prepare(&header.cluster, &self.wishes, runtime).await;
        let mut target = target.or_outcome(UNCHANGED)?;
        if let Target::Local { is_shared, .. } = &mut target {
            *is_shared = self.origin.is_some();
        }
        if let Some(origin) = &mut self.origin {
            origin.begin(&self.remake, runtime)?;
        }
        let put_aside = displayed(&self.remake.put_aside(runtime, None)?);
        self.fill(target, progress).await.or_outcome(format!(
            "the metadata was not restored; restore it again. The former metadata is kept under new names: [{}]",
            put_aside.join(", ")
        ))?;
        let (cluster, records) = (header.cluster.clone(), self.summary.digest.count);
        Ok(Restored {
            cluster,
            revision: header.revision,
            made_at_ms: header.made_at,
            records,
            put_aside,
        })
    }

    /// The drives of `dev` are nodes too, but no record lists them as machines.
    fn is_of_several_machines(&self, layout: &Layout) -> Result<bool, MetadataError> {
        let nodes = BTreeSet::from_iter(layout.drives.iter().map(|drive| drive.node));
        let Some(second) = nodes.iter().nth(1) else { return Ok(false) };
        let key = kv::control::NODE.key(&[second]).map_err(anyhow::Error::from)?;
        Ok(read_record(&*self.place.disk, self.file, &key).or_outcome(UNCHANGED)?.is_some())
    }

    fn find_risks(&self, mut layout: Layout) -> Vec<String> {
        let (remake, revision) = (&self.remake, self.summary.header.revision);
        let mut risks = Vec::from_iter(self.origin.as_ref().and_then(cluster_warning));
        let in_the_way = displayed(&remake.in_the_way()).join(", ");
        if !in_the_way.is_empty() {
            risks.push(format!(
                "There is metadata already: {in_the_way}. The restore renames it and does not use it, so all writes \
                 after the backup (revision {revision}) are lost."
            ));
        }
        let wanted = self.wishes.url.as_ref().map(MetadataUrl::shown);
        if let Some(url) = remake.outside().filter(|url| Some(*url) != wanted) {
            risks.push(format!(
                "The store uses the metadata in {url}. The restore leaves that database unchanged and stops using it, \
                 so all writes after the backup (revision {revision}) are lost."
            ));
        }
        layout.drives.retain(|drive| self.origin.as_ref().is_none_or(|it| it.node() == drive.node));
        let missing = remake.missing(&layout);
        if !missing.is_empty() {
            risks.push(format!(
                "The backup knows drives of this machine that were not found: {} are missing. That is fine if they \
                 were removed or lost since: the next start looks for their shards on the other drives. Otherwise \
                 mount or name them first.",
                missing.join(", ")
            ));
        }
        risks
    }

    /// The layout in the backup.
    fn layout(&self) -> Result<Option<Layout>, MetadataError> {
        let key = kv::control::LAYOUT.key(&[]).map_err(anyhow::Error::from)?;
        let record = read_record(&*self.place.disk, self.file, &key).or_outcome(UNCHANGED)?;
        let layout = record.map(|record| serde_json::from_slice(&record)).transpose();
        layout.map_err(MetadataError::BackupLayout)
    }

    /// Creates the store, fills it, and marks it as the valid one.
    async fn fill(&self, target: Target, progress: &Progress) -> Result<(), MetadataError> {
        let (header, StorePlace { disk, runtime, .. }) = (&self.summary.header, self.place);
        let store = self.remake.make(&header.cluster, target, runtime).await?;
        let reason = format!("restored from a backup as of revision {}", header.revision);
        let switch = Switch { v: 1, orphans: Orphans::Off, reason: reason.clone(), adoption: None };
        let on_top = vec![(hold::switch_key(), switch.encode())];
        let mut progress = record_progress("restore", runtime, progress);
        let restored = async {
            restore(&**disk, self.file, &*store.kv(), on_top, &mut progress).await?;
            let set_back = SetBack::Backup(header.made_at);
            orphans::keep(&store.kv(), reason, orphans::Occasion::SetBack(set_back), runtime)
                .await?;
            Ok::<_, MetadataError>(removed_machines(&*store.kv()).await?)
        }
        .await;
        let closed = store.close(CLOSE_DEADLINE).await;
        let removed = restored?;
        closed?;
        Ok(match &self.origin {
            Some(origin) => origin.finish(&self.remake, store.engine(), &removed, runtime),
            None => self.remake.mark(&header.cluster, store.engine()),
        }?)
    }
}

impl<'a> ForcePlan<'a> {
    /// Locks the drives and finds `replica`.
    ///
    /// # Errors
    /// When the store is running, the directory holds no replica, or that has lost its vote and a voter is here.
    pub async fn new(
        place: &'a StorePlace,
        replica: &Path,
        lost: &[NodeId],
    ) -> Result<Self, MetadataError> {
        require_stopped(place).await?;
        let remake = Remake::begin(&place.disk, &place.mode, &place.meta)?;
        let dir = remake.replica(replica)?;
        let mut warnings = vec![format!(
            "This rebuilds the metadata from the replica in {} alone, and renames the other replicas. This replica may \
             lack the newest acknowledged writes: new objects may be missing, and deleted objects and revoked keys may \
             return. If a majority of the replicas can still return, bring them back instead.",
            dir.display()
        )];
        match runtime::off_the_runtime(|| remake.standing(&dir, &place.runtime)) {
            // A warning would not do, because `--yes` passes over it.
            Some(ReplicaStanding::Retired { voter: Some(voter) }) => {
                return Err(MetadataError::RetiredReplica { chosen: dir, voter });
            }
            Some(ReplicaStanding::Retired { voter: None }) => warnings.push(
                "This replica had lost its vote, and lacks all writes since then. A replica on another machine, or a \
                 backup, may be much newer."
                    .to_owned(),
            ),
            Some(ReplicaStanding::Behind { newest, entries }) => warnings.push(format!(
                "The replica in {} has {entries} log entries that this one lacks. Prefer that one.",
                newest.display()
            )),
            Some(ReplicaStanding::Newest) | None => {}
        }
        if let Some(to) = remake.moved(&dir).or_else(|| remake.outside()) {
            warnings.push(format!(
                "The metadata was moved to {to} earlier. This replica lacks all writes since that move."
            ));
        }
        let origin = find_origin(place, lost).await?;
        warnings.extend(origin.as_ref().and_then(cluster_warning));
        Ok(Self { warnings, place, dir, remake, origin })
    }

    /// Makes the replica the only valid one, with the collection of orphans stopped.
    ///
    /// # Errors
    /// [`MetadataError`]; its message names the directories that were renamed.
    pub async fn execute(mut self) -> Result<ForcedReplica, MetadataError> {
        if let Some(origin) = &mut self.origin {
            origin.begin(&self.remake, &self.place.runtime)?;
        }
        let (Self { remake, dir, .. }, runtime) = (&self, &self.place.runtime);
        let put_aside = displayed(&remake.put_aside(runtime, Some(dir))?);
        let (cluster, renamed) = (remake.cluster().unwrap_or_default(), put_aside.join(", "));
        let forced = async {
            // The marker refuses starts until the collection of orphans has stopped.
            remake.mark(cluster, Engine::BeginningAgain)?;
            remake.force_from(dir, runtime).await
        };
        // The first error matters; a marker that stays only makes a start ask for this command again.
        let (history, _) = forced.await.inspect_err(|_| drop(remake.unmark())).or_outcome(format!(
            "no new metadata was made. The other replicas were renamed; undo that if you need them: [{renamed}]"
        ))?;
        // Shards that only the other replicas knew look like orphans.
        let kept = async {
            let alone = remake.open_alone(dir, history, runtime).await?;
            let kv: Arc<dyn Kv> = alone.clone();
            let reason = format!("a new beginning from the replica in {} alone", dir.display());
            let kept =
                orphans::keep(&kv, reason, orphans::Occasion::SetBack(SetBack::Replica), runtime)
                    .await;
            let removed = removed_machines(&*kv).await;
            let closed = alone.close(CLOSE_DEADLINE).await;
            let revision = kept?.revision;
            let removed = removed?;
            closed?;
            Ok::<_, MetadataError>((revision, removed))
        };
        let (revision, removed) = kept.await.or_outcome(format!(
            "the restore did not finish: run the same command again. The other replicas were renamed: [{renamed}]"
        ))?;
        remake.unmove(dir)?;
        match &self.origin {
            Some(origin) => origin.finish(remake, Engine::Replicas(history), &removed, runtime)?,
            None => remake.mark(cluster, Engine::Replicas(history))?,
        }
        Ok(ForcedReplica { replica: dir.display().to_string(), revision, put_aside })
    }
}

/// Machines that a restore does not wait for.
#[derive(Debug, Serialize)]
pub struct LostMachines {
    /// Their ids.
    pub lost: Vec<NodeId>,
}

/// Lets the restore that waits on this stopped machine go on without the `lost` machines.
///
/// # Errors
/// When a machine serves, or no restore waits here.
pub async fn declare_lost(
    place: &StorePlace,
    lost: Vec<NodeId>,
) -> Result<LostMachines, MetadataError> {
    let _locks = Remake::begin(&place.disk, &place.mode, &place.meta)?;
    find_origin(place, &lost).await?.map(RestoreOrigin::declare_lost).transpose()?;
    Ok(LostMachines { lost })
}

async fn find_origin(
    place: &StorePlace,
    lost: &[NodeId],
) -> Result<Option<RestoreOrigin>, MetadataError> {
    let origin = RestoreOrigin::find(&place.disk, &place.mode, &place.meta, lost)?;
    if let Some(origin) = &origin {
        origin.require_stopped_peers(&place.runtime).await?;
    }
    Ok(origin)
}

pub(super) fn notice(made_at: UnixMillis, now: UnixMillis) -> String {
    let format = format_description!("[year]-[month]-[day] [hour]:[minute]:[second] UTC");
    let date = made_at.to_date_time().and_then(|date| date.format(format).ok());
    let age =
        now.0.checked_sub(made_at.0).map(|ms| format!("{} ago", TimeSpan::from_secs(ms / 1000)));
    format!(
        "This backup was made on {} ({}). The restore undoes every later change.\n\
         Access keys, users, policies and join tokens that you revoked since then become valid again, and disabled KMS \
         keys are enabled: revoke them again before you let clients in, and check `undercroft node list` for machines that you removed.\n\
         The keys of that time come into use again. After a later theft, the server replaces them if its keyring is from \
         after that theft; otherwise repeat `undercroft key rotate --all`.",
        date.as_deref().unwrap_or("an invalid date"),
        age.as_deref().unwrap_or("ahead of this machine's clock")
    )
}

fn cluster_warning(origin: &RestoreOrigin) -> Option<String> {
    let peers = origin.peers().join(", ");
    (!peers.is_empty()).then(|| {
        format!(
            "This rolls the whole cluster back. When the other machines connect to this one, they replace their \
             metadata with the restored copy: {peers}. Do not restore on them. All machines need release 0.3 or later until the cluster serves again: \
             an older one refuses to start here, and the --force-from that it suggests would split the cluster."
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notice_has_the_date_and_the_age_of_the_backup() {
        let made_at = UnixMillis(1_700_000_000_000);
        let text = notice(made_at, UnixMillis(made_at.0 + 3 * 86_400_000));
        assert!(text.contains("on 2023-11-14 22:13:20 UTC (3 days ago)"), "{text}");
        let text = notice(UnixMillis(u64::MAX), made_at);
        assert!(text.contains("an invalid date (ahead of this machine's clock)"), "{text}");
    }
}
