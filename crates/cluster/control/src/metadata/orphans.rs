//! Reconciling drives with metadata that went back to an older state.
//!
//! Shards written after that state are orphans: no record names them. [`KeepOrphans`] stops their collection (a restore does the same), [`FindOrphans`] counts them, and
//! [`ReleaseOrphans`] resumes collection once the operator has agreed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use host::cluster::{RECOVERY_HOLD, is_recovering, on_thread};
use host::records::commit_as;
use kv::lease::BatchIds;
use kv::{Batch, Kv};
use object_records::Record as _;
use object_records::hold::{self, Adoption, Orphans, Switch};
use objects::{Audit, Tally};
use runtime::Runtime;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use types::{DriveId, Revision, SessionId, UnixMillis};

use super::error::{MetadataError, Outcome as _};
use super::{ShardSearch, with_stopped};
use crate::handles::Control;
use crate::operation::{Operation, Progress};
use crate::place::StorePlace;
use crate::transport::client;
use crate::words::counted;

/// Stops the collection of orphans until they are released.
#[derive(Debug, Serialize, Deserialize)]
pub struct KeepOrphans {
    /// The reason, which the record keeps.
    pub reason: String,
}

/// Counts the shards on the drives that no record names.
#[derive(Debug, Serialize, Deserialize)]
pub struct FindOrphans;

/// Resumes the collection of orphans, including those of the given unknown writers.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReleaseOrphans {
    /// The sessions that [`FindOrphans`] reported and the operator agreed to.
    pub sessions: BTreeSet<SessionId>,
}

/// Whether orphans are collected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OrphanCollection {
    /// They are collected.
    On,
    /// They are kept.
    Off,
    /// The store did not answer.
    Unknown,
}

/// The collection of orphans has stopped.
#[derive(Debug, Serialize, Deserialize)]
pub struct OrphansKept {
    /// Always `Off`.
    pub orphan_collection: OrphanCollection,
    /// The revision of the change.
    pub revision: Revision,
}

/// The shards that no record names.
#[derive(Debug, Serialize, Deserialize)]
pub struct OrphanReport {
    /// The revision of the records that were compared.
    pub revision: Revision,
    /// Shards of requests in flight.
    pub in_flight: ShardTally,
    /// Copies of shards that their blob has nowhere else. They are never collected.
    #[serde(default)]
    pub usable: ShardTally,
    /// Spare copies, and the remains of failed writes.
    pub collectable: ShardTally,
    /// Shards that were written after the backup.
    pub unknown: ShardTally,
    /// Their writers.
    pub sessions: BTreeSet<SessionId>,
    /// Drives that did not answer.
    pub drives_away: Vec<DriveId>,
    /// The report in sentences.
    pub text: String,
}

/// A number of shards and their size.
#[derive(Debug, Serialize, Deserialize, Default)]
pub struct ShardTally {
    /// The number.
    pub shards: u64,
    /// The size.
    pub bytes: u64,
}

/// The collection of orphans has resumed.
#[derive(Debug, Serialize, Deserialize)]
pub struct OrphansReleased {
    /// The number of unknown writers whose shards are now collected.
    pub settled: usize,
}

/// How a stopped store came to an older state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SetBack {
    /// It was restored from a backup of this date.
    Backup(UnixMillis),
    /// It was rebuilt from one replica.
    Replica,
    /// The operator put back a copy of its files or of its database.
    OtherMeans,
}

/// Why orphans are kept.
pub(crate) enum Occasion {
    /// The store is stopped, and has come to an older state.
    SetBack(SetBack),
    /// A running server, which writes under these ids, searches its drives again.
    Running(BatchIds),
}

/// Stops the collection of orphans. A stopped store counts as set back; a running one only searches its drives again.
///
/// # Errors
/// When the store cannot be changed.
pub async fn keep_orphans(
    place: &StorePlace,
    request: KeepOrphans,
) -> Result<OrphansKept, MetadataError> {
    match client::call(&place.meta, &request, &|_| {}).await? {
        Some(kept) => Ok(kept),
        None => {
            with_stopped(place, async |store| {
                keep(
                    &store.kv(),
                    request.reason,
                    Occasion::SetBack(SetBack::OtherMeans),
                    &place.runtime,
                )
                .await
            })
            .await
        }
    }
}

/// Counts the orphans of a running store.
///
/// # Errors
/// When the store is stopped, or its records cannot be read.
pub async fn find_orphans(
    place: &StorePlace,
    progress: &Progress,
) -> Result<OrphanReport, MetadataError> {
    client::call(&place.meta, &FindOrphans, progress).await?.ok_or(MetadataError::Stopped)
}

/// Lets a running store collect the orphans in `report`.
///
/// # Errors
/// When the store has stopped, or cannot be changed.
pub async fn release_orphans(
    place: &StorePlace,
    report: OrphanReport,
) -> Result<OrphansReleased, MetadataError> {
    let request = ReleaseOrphans { sessions: report.sessions };
    client::call(&place.meta, &request, &|_| {}).await?.ok_or(MetadataError::StoppedMeanwhile)
}

impl Operation for KeepOrphans {
    const NAME: &'static str = "keep_orphans";
    type Reply = OrphansKept;
    type Error = MetadataError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        keep(&control.kv, self.reason, Occasion::Running(control.writer.clone()), &control.runtime)
            .await
    }
}

impl Operation for FindOrphans {
    const NAME: &'static str = "find_orphans";
    type Reply = OrphanReport;
    type Error = MetadataError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        ShardSearch::new(control).finished(progress).await?;
        let (engine, executor) = (control.engine.clone(), Handle::current());
        // The audit's future is not `Send`.
        let audit = on_thread("meta-audit", move || {
            runtime::block_on(&executor, engine.audit(&mut |_| {}))
        });
        let audit = audit.await.ok().and_then(Result::ok).ok_or(MetadataError::NoThread)?;
        Ok(audit.or_outcome("the shards could not be counted; nothing was changed")?.into())
    }
}

impl Operation for ReleaseOrphans {
    const NAME: &'static str = "release_orphans";
    type Reply = OrphansReleased;
    type Error = MetadataError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        if ShardSearch::new(control).awaits_joining().await? {
            return Err(MetadataError::RecoveryUnfinished);
        }
        let settled = control.engine.settle_strays_of(&self.sessions).await;
        settled.or_outcome("reconciling did not finish; run it again")?;
        if is_recovering(&*control.kv).await? {
            let removed = control.engine.remove_hold(RECOVERY_HOLD).await;
            removed.or_outcome("reconciling did not finish; run it again")?;
        }
        Ok(OrphansReleased { settled: self.sessions.len() })
    }
}

/// Stops the collection of orphans, and begins a search for moved shards. A restore also ends all writer sessions.
///
/// Every procedure that sets the metadata back ends here, so this commit tells all features about it.
pub(crate) async fn keep(
    kv: &Arc<dyn Kv>,
    reason: String,
    occasion: Occasion,
    runtime: &Runtime,
) -> Result<OrphansKept, MetadataError> {
    let (set_back, writer) = match occasion {
        Occasion::SetBack(set_back) => (Some(set_back), None),
        Occasion::Running(writer) => (None, Some(writer)),
    };
    let is_restore = matches!(set_back, Some(SetBack::Backup(_) | SetBack::Replica));
    let found = kv.get(&hold::switch_key()).await?;
    let former = found.as_ref().and_then(|found| Switch::decode(&found.value).ok()?.adoption);
    let mut adoption = former.unwrap_or_default();
    adoption = Adoption {
        id: runtime.entropy.nonzero_u64(),
        is_first_start: adoption.is_first_start || is_restore,
        cursors: BTreeMap::new(),
        searched: BTreeSet::new(),
        ..adoption
    };
    for session in kv.sessions().await?.into_iter().filter(|session| session.ended.is_none()) {
        adoption.writers.insert(session.id);
        if is_restore {
            kv.end_session(session.id).await?;
        }
    }
    let switch = Switch { v: 1, orphans: Orphans::Off, reason, adoption: Some(adoption) };
    let mut batch = Batch::default();
    batch.unchanged(hold::switch_key(), found.map(|found| found.revision));
    batch.put(hold::switch_key(), switch.encode());
    if let Some(set_back) = set_back {
        announce(&**kv, &mut batch, set_back, runtime.clock.now()).await?;
    }
    let revision = commit_as(kv.clone(), runtime.clone(), writer, batch).await?;
    Ok(OrphansKept { orphan_collection: OrphanCollection::Off, revision })
}

/// Makes `batch` jump over the revisions of the lost history, and record the restore.
async fn announce(
    kv: &dyn Kv,
    batch: &mut Batch,
    set_back: SetBack,
    now: UnixMillis,
) -> Result<(), MetadataError> {
    let kept = kv.revision().await?;
    batch.jump_above(kv::jump::above_lost_history(kept, now));
    // An older format has no feature that reads the record, and its programs refuse it.
    if tenancy::formats::is_format_3(kv).await? {
        let from_ms = match set_back {
            SetBack::Backup(made_at) => Some(made_at),
            SetBack::Replica | SetBack::OtherMeans => None,
        };
        feed::mark_restore(kv, batch, feed::LostSpan { kept, from_ms, until_ms: now }).await?;
    }
    Ok(())
}

/// An unreadable record keeps orphans, too.
pub(super) async fn collection(kv: &dyn Kv) -> OrphanCollection {
    match kv.get(&hold::switch_key()).await {
        Ok(None) => OrphanCollection::On,
        Ok(Some(found)) => match Switch::decode(&found.value) {
            Ok(switch) if switch.orphans == Orphans::On => OrphanCollection::On,
            _ => OrphanCollection::Off,
        },
        Err(_) => OrphanCollection::Unknown,
    }
}

impl From<Audit> for OrphanReport {
    fn from(audit: Audit) -> Self {
        let tally = |tally: &Tally| ShardTally { shards: tally.shards, bytes: tally.bytes };
        Self {
            text: describe(&audit),
            revision: audit.revision,
            in_flight: tally(&audit.strays.in_flight),
            usable: tally(&audit.strays.usable),
            collectable: tally(&audit.strays.collectable),
            unknown: tally(&audit.strays.unknown),
            sessions: audit.strays.unknown_sessions,
            drives_away: audit.away,
        }
    }
}

fn describe(Audit { revision, strays, away, .. }: &Audit) -> String {
    let line = |tally: &Tally, what: &str| {
        format!("  {} shards, {} bytes: {what}\n", tally.shards, tally.bytes)
    };
    let mut text = format!("Unreferenced shards on the drives, as of revision {}:\n", revision.0);
    text += &line(&strays.in_flight, "uploads in progress; they stay");
    text += &line(
        &strays.collectable,
        "spare copies and the remains of failed writes; no object needs them",
    );
    text +=
        &line(&strays.unknown, "written after the backup was made; they are kept until you agree");
    if strays.usable.shards > 0 {
        text += &line(&strays.usable, "needed by damaged objects; they stay even if you agree");
    }
    text += "Once you agree, no restore can bring back the objects that were written after the backup.\n";
    if !away.is_empty() {
        text += &format!(
            "{} did not answer; reconcile again when all drives are online.\n",
            counted(away.len(), "drive", "drives")
        );
    }
    text
}
