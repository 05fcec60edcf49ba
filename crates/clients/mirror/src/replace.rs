//! Puts a version of the source in the place of one that the target has.

use crate::content;
use crate::copy::VersionCopy;
use crate::fault::{FaultKind, MirrorFault, MirrorResult};
use crate::key::KeyPair;
use crate::plan::objects::{Counterpart, Mismatch, Replacement, TagSet};
use crate::plan::{Harm, Permit, Refusal};
use crate::report::Severity;
use crate::stores::{ListedVersion, NULL_ID, StoreKind};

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
        match self.ask(harm).await {
            Err(refusal) => pair.keep(&refusal, &replacement.difference(), version),
            Ok(permit) if harm == Harm::Repair => Box::pin(self.repair(&permit)).await?,
            Ok(permit) => Box::pin(self.overwrite(harm, &permit)).await?,
        }
        Ok(())
    }

    /// A lost version counts like a removal: one pass surveys it, and the next overwrites it.
    async fn ask(&self, harm: Harm) -> Result<Permit, Refusal> {
        let verdict = self.pair.ask(harm).await;
        if harm != Harm::Loss {
            return verdict;
        }
        verdict
            .and_then(|permit| self.pair.job.budget.lock().spend_on_overwrite(permit))
            .inspect_err(|_| self.pair.pass.count_overwrite())
    }

    /// A bucket with versioning never rewrites a version, so the old one must go first.
    fn removes_first(&self) -> bool {
        self.id.is_some() && self.pair.is_versioned
    }

    async fn overwrite(&self, harm: Harm, permit: &Permit) -> MirrorResult<()> {
        let Self { pair, version, id, other } = *self;
        if self.removes_first() && !version.is_marker {
            Box::pin(content::check_source(pair, version)).await?;
        }
        if !pair.job.mandate().allows_losses() {
            Box::pin(pair.require_unchanged(other)).await?;
        }
        if self.removes_first() {
            self.remove(permit).await?;
        }
        let name = pair.to.name(id);
        let copied = pair.copy(version, id, None, permit).await;
        match &copied {
            Ok(()) if harm == Harm::Loss => pair.job.progress.say(&format!("Overwrote {name}")),
            Err(_) if self.removes_first() => pair.job.progress.add_removed(&name),
            _ => {}
        }
        copied
    }

    async fn repair(&self, permit: &Permit) -> MirrorResult<()> {
        let Self { pair, version, id, other } = *self;
        let tags = self.stored_tags().await?;
        Box::pin(pair.require_unchanged(other)).await?;
        if self.removes_first() {
            Box::pin(self.repair_in_two_steps(&tags, permit)).await?;
        } else {
            pair.copy(version, id, Some(&tags), permit).await?;
        }
        pair.job.progress.say(&format!("Repaired {}", pair.to.name(id)));
        let cause = "its copy had wrong bytes, and was repaired from the source";
        pair.job.remark(Severity::Note, cause, &pair.name(Some(version)));
        Ok(())
    }

    /// These repairs take turns, so that a failure or a kill between the steps costs one version at most.
    async fn repair_in_two_steps(&self, tags: &TagSet, permit: &Permit) -> MirrorResult<()> {
        let Self { pair, version, id, other } = *self;
        let job = pair.job;
        if job.target_kind == StoreKind::Undercroft {
            // A rehearsal: the server checks this write like the real one, and then keeps the bytes that it has.
            job.writer
                .write_version(VersionCopy { pair, version, id, tags: Some(tags) }, permit)
                .await?;
        }
        let mut has_failed = job.has_failed_repair.lock().await;
        if *has_failed {
            let message = "its bytes differ, but it was kept, because an earlier repair has failed";
            return Err(MirrorFault::new(FaultKind::Refused, message));
        }
        Box::pin(pair.require_unchanged(other)).await?;
        self.remove(permit).await?;
        pair.copy(version, id, Some(tags), permit).await.inspect_err(|fault| {
            *has_failed = true;
            job.progress.add_removed(&pair.to.name(id));
            // The next pass sees only that the target lacks it.
            let cause =
                format!("its wrong copy was removed, and the right one then failed: {fault}");
            job.remark(Severity::Failed, &cause, &pair.name(Some(version)));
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
