//! Puts a version of the source in the place of one that the target has.

use std::collections::HashSet;

use crate::content;
use crate::copy::VersionCopy;
use crate::fault::{FaultKind, MirrorFault, MirrorResult};
use crate::key::KeyPair;
use crate::plan::objects::{Counterpart, Mismatch, Replacement, TagSet};
use crate::plan::{Harm, Permit};
use crate::report::Severity;
use crate::stores::{KeyAddress, ListedVersion, NULL_ID, StoreKind};

/// Whether Undercroft has refused a write only because it has that version. It checks the permissions first.
fn is_id_taken(fault: &MirrorFault) -> bool {
    // An upload in parts gets the first answer, and other content the second.
    ["the target answered 412", "Another object has this version id"]
        .iter()
        .any(|it| fault.message.contains(it))
}

/// Swaps in two steps take turns, so that a failure or a kill between the steps costs one version at most.
#[derive(Default)]
pub(crate) struct SwapTurns {
    turn: tokio::sync::Mutex<()>,
    /// The name of a version that was removed, and whose successor has not arrived.
    unfinished: parking_lot::Mutex<Option<String>>,
    /// The versions that this run has copied again for their headers.
    mended: parking_lot::Mutex<HashSet<MendedVersion>>,
}

#[derive(PartialEq, Eq, Hash)]
struct MendedVersion {
    name: String,
    /// The date at the source, which a client's new headers change.
    date_ns: i128,
}

impl MendedVersion {
    fn new(to: &KeyAddress, version: &ListedVersion) -> Self {
        Self { name: to.name(Some(&version.id)), date_ns: version.date_ns }
    }
}

impl SwapTurns {
    /// Whether this run has already copied `version` again for its headers.
    pub(crate) fn has_mended(&self, to: &KeyAddress, version: &ListedVersion) -> bool {
        self.mended.lock().contains(&MendedVersion::new(to, version))
    }

    pub(crate) fn note_copy(&self, to: &KeyAddress, id: Option<&str>) {
        self.unfinished.lock().take_if(|name| *name == to.name(id));
    }
}

pub(crate) struct VersionSwap<'a> {
    pub(crate) pair: &'a KeyPair<'a>,
    pub(crate) version: &'a ListedVersion,
    /// Its id in the target, if that takes versions.
    pub(crate) id: Option<&'a str>,
    /// The target's version.
    pub(crate) other: &'a ListedVersion,
}

impl VersionSwap<'_> {
    /// Replaces the target's version if the planner permits it, and else names the difference.
    pub(crate) async fn run(&self, mismatch: Mismatch) -> MirrorResult<()> {
        let Self { pair, version, id, other } = *self;
        let counterpart = match id {
            Some(NULL_ID) => Counterpart::DatedBySource,
            Some(_) => Counterpart::SameId,
            None if pair.job.target_kind == StoreKind::Folder => Counterpart::DatedBySource,
            None => Counterpart::DatedByUpload,
        };
        let replacement = Replacement {
            mismatch,
            counterpart,
            source_date_ns: version.date_ns,
            target_date_ns: other.date_ns,
        };
        let harm = replacement.harm();
        match pair.ask(harm).await {
            Err(refusal) => pair.keep(&refusal, &replacement.difference(), version),
            Ok(permit) if harm == Harm::Repair => Box::pin(self.repair(&permit)).await?,
            Ok(permit) => {
                Box::pin(self.overwrite(harm, &permit)).await?;
                if let Mismatch::Metadata(_) = replacement.mismatch {
                    pair.job.swaps.mended.lock().insert(MendedVersion::new(&pair.to, version));
                }
            }
        }
        Ok(())
    }

    /// A bucket with versioning never rewrites a version, so the old one must go first.
    fn removes_first(&self) -> bool {
        self.id.is_some() && self.pair.is_versioned
    }

    async fn overwrite(&self, harm: Harm, permit: &Permit) -> MirrorResult<()> {
        let Self { pair, version, id, .. } = *self;
        if self.removes_first() && !version.is_marker {
            Box::pin(content::check_source(pair, version)).await?;
        }
        Box::pin(self.swap(None, permit)).await?;
        if harm == Harm::Loss {
            pair.job.progress.say(&format!("Overwrote {}", pair.to.name(id)));
        } else if self.removes_first() {
            let cause = "its version `null` was replaced as in the source, without a history";
            pair.job.remark(Severity::Note, cause, &pair.name(None));
        }
        Ok(())
    }

    async fn repair(&self, permit: &Permit) -> MirrorResult<()> {
        let Self { pair, version, id, .. } = *self;
        let tags = self.stored_tags().await?;
        Box::pin(self.swap(Some(&tags), permit)).await?;
        pair.job.progress.say(&format!("Repaired {}", pair.to.name(id)));
        let cause = "its copy had wrong bytes, and was repaired from the source";
        pair.job.remark(Severity::Note, cause, &pair.name(Some(version)));
        Ok(())
    }

    async fn swap(&self, tags: Option<&TagSet>, permit: &Permit) -> MirrorResult<()> {
        let Self { pair, version, id, other } = *self;
        let job = pair.job;
        if !job.mandate().allows_losses() {
            Box::pin(pair.require_unchanged(other)).await?;
        }
        if !self.removes_first() {
            return pair.copy(version, id, tags, permit).await;
        }
        if job.target_kind == StoreKind::Undercroft && !version.is_marker {
            // A rehearsal: the server checks this write like the real one, and then keeps the bytes that it has.
            let rehearsed =
                job.writer.write_version(VersionCopy { pair, version, id, tags }, permit).await;
            rehearsed.or_else(|fault| is_id_taken(&fault).then_some(()).ok_or(fault))?;
        }
        let _turn = job.swaps.turn.lock().await;
        let unfinished = job.swaps.unfinished.lock().clone();
        if let Some(name) = unfinished {
            let message = format!("its copy differs, but is kept until {name} has been replaced");
            return Err(MirrorFault::new(FaultKind::Refused, message));
        }
        Box::pin(pair.require_unchanged(other)).await?;
        self.remove(permit).await?;
        pair.copy(version, id, tags, permit).await.inspect_err(|fault| {
            job.progress.add_removed(&pair.to.name(id));
            if !fault.is_gone() {
                *job.swaps.unfinished.lock() = Some(pair.to.name(id));
            }
            // The next pass sees only that the target lacks it, and cannot restore the tags that a repair keeps.
            let severity = if tags.is_some() { Severity::Failed } else { Severity::Note };
            let cause = format!("its old copy was removed, and the new one then failed: {fault}");
            job.remark(severity, &cause, &pair.name(Some(version)));
        })
    }

    /// Removes the target's version, unless its id could not be used again.
    async fn remove(&self, permit: &Permit) -> MirrorResult<()> {
        let KeyPair { job, to, .. } = self.pair;
        if self.other.id != NULL_ID && job.writer.has_snapshots(&to.bucket).await? {
            let message =
                "its copy differs, but cannot be replaced while the target's bucket has snapshots";
            return Err(MirrorFault::new(FaultKind::Refused, message));
        }
        job.writer.remove_version(to, Some(&self.other.id), permit).await
    }

    /// The tags of a wrong copy. A repair keeps them, because applications may have changed them since.
    async fn stored_tags(&self) -> MirrorResult<TagSet> {
        let pair = self.pair;
        // The listing may be hours old.
        let unlisted = ListedVersion { details: None, ..self.other.clone() };
        let details = pair.describe(&*pair.job.target_store, &pair.to, &unlisted).await?;
        details.tags.known().map(Option::unwrap_or_default).map_err(|cause| {
            let message = format!("its bytes differ, but a repair would lose its tags: {cause}");
            MirrorFault::new(FaultKind::Refused, message)
        })
    }
}
