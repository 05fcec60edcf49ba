//! Compares the versions of one key on both sides, and makes the changes that the planner permits.
//!
//! Versions that only the target has wait for the [sweep](crate::sweep).

use std::collections::{HashMap, HashSet};

use crate::content;
use crate::copy::VersionCopy;
use crate::details::VersionDetails;
use crate::fault::{FaultKind, MirrorResult, retry};
use crate::pass::{MirrorPass, PassMode};
use crate::plan::objects::{Amendment, DetailGap, Mismatch, TagSet, detail_gaps};
use crate::plan::{Harm, Permit, Refusal};
use crate::replace::VersionSwap;
use crate::report::Severity;
use crate::run::MirrorJob;
use crate::stores::folder::FolderStore;
use crate::stores::{KeyAddress, ListedVersion, MirrorTarget, ObjectStore, StoreKind};
use crate::version_ids::{id_in_target, same_id};

const NANOS_PER_MILLI: i128 = 1_000_000;
const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// One key on both sides.
pub(crate) struct KeyPair<'a> {
    pub(crate) job: &'a MirrorJob,
    pub(crate) pass: &'a MirrorPass,
    pub(crate) from: KeyAddress,
    pub(crate) to: KeyAddress,
    /// Whether the target's bucket has versioning, even if suspended.
    pub(crate) is_versioned: bool,
}

/// Both sides' versions of one key, newest first.
pub(crate) struct KeyVersions {
    pub(crate) from: Vec<ListedVersion>,
    pub(crate) to: Vec<ListedVersion>,
}

/// Whether each of the source's versions of a key could be read and handled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyOutcome {
    Complete,
    Incomplete,
}

pub(crate) fn current(versions: &[ListedVersion]) -> Option<&ListedVersion> {
    versions.first().filter(|it| !it.is_marker)
}

/// Whether `other` is listed as a copy of `version` would be. Some listings cut dates to seconds.
fn is_listed_alike(version: &ListedVersion, other: &ListedVersion) -> bool {
    version.is_marker == other.is_marker
        && version.size == other.size
        && version.etag == other.etag
        && version.date_ns / NANOS_PER_SECOND == other.date_ns / NANOS_PER_SECOND
}

impl KeyPair<'_> {
    /// Such as `photos/a.jpg (version …)`.
    pub(crate) fn name(&self, version: Option<&ListedVersion>) -> String {
        self.from.name(version.map(|it| it.id.as_str()))
    }

    pub(crate) fn target_id(&self, version: &ListedVersion) -> String {
        id_in_target(&version.id, self.job.source.kind(), self.job.target_kind)
    }

    /// The ids of the versions that only the target lists, oldest first. `None` stands for the current object.
    pub(crate) fn extras(&self, KeyVersions { from, to }: &KeyVersions) -> Vec<Option<String>> {
        if to.is_empty() || !self.job.keeps_versions() {
            let is_extra = current(from).is_none() && current(to).is_some();
            return if is_extra { vec![None] } else { Vec::new() };
        }
        let ids: HashSet<_> = from.iter().map(|it| same_id(&self.target_id(it))).collect();
        let extras = to.iter().rev().filter(|it| !ids.contains(&same_id(&it.id)));
        extras.map(|it| Some(it.id.clone())).collect()
    }

    pub(crate) async fn reconcile(&self, KeyVersions { from, to }: KeyVersions) -> KeyOutcome {
        let mut is_readable = true;
        for version in &from {
            let Some(why) = &version.unreadable else { continue };
            is_readable = false;
            self.note(why.severity(), &why.message, version);
            if why.kind == FaultKind::Damaged {
                self.pass.doubt(self.job, "the source is damaged");
            }
        }
        let outcome = if self.job.keeps_versions() {
            Box::pin(self.reconcile_versions(from, &to)).await
        } else {
            Box::pin(self.reconcile_current(&from, &to)).await
        };
        if is_readable { outcome } else { KeyOutcome::Incomplete }
    }

    fn note(&self, severity: Severity, cause: &str, version: &ListedVersion) {
        self.pass.note(severity, cause, &self.name(Some(version)));
    }

    fn settle(&self, version: &ListedVersion, outcome: MirrorResult<()>) -> KeyOutcome {
        let Err(fault) = outcome else {
            self.pass.note_answer();
            return KeyOutcome::Complete;
        };
        self.pass.note_fault(&fault, &self.name(Some(version)));
        KeyOutcome::Incomplete
    }

    /// The planner's decision. A loss needs a source that is healthy now, because a pass can take hours.
    pub(crate) async fn ask(&self, harm: Harm) -> Result<Permit, Refusal> {
        if harm != Harm::Loss {
            return self.job.mandate().judge(harm);
        }
        if self.job.mandate().allows_losses() {
            self.pass.check_health(self.job).await;
        }
        // A loss counts like a removal: one pass surveys it, and the next carries it out.
        let verdict = self.job.mandate().judge(harm);
        verdict
            .and_then(|permit| self.job.budget.lock().spend_on_overwrite(permit))
            .inspect_err(|_| self.pass.count_overwrite())
    }

    /// Names a difference that stays.
    pub(crate) fn keep(&self, refusal: &Refusal, difference: &str, version: &ListedVersion) {
        self.pass.note_refusal(refusal, difference, &self.name(Some(version)));
    }

    async fn reconcile_versions(
        &self,
        mut from: Vec<ListedVersion>,
        to: &[ListedVersion],
    ) -> KeyOutcome {
        // Dates order the versions, and a listing cuts them to milliseconds.
        let mut before = i128::MIN;
        for version in from.iter_mut().rev() {
            version.date_ns = version.date_ns.max(before.saturating_add(1));
            before = version.date_ns;
        }
        let places: HashMap<_, _> =
            to.iter().enumerate().map(|(place, it)| (same_id(&it.id), place)).collect();
        let ids = Vec::from_iter(from.iter().map(|it| self.target_id(it)));
        let found = Vec::from_iter(ids.iter().map(|id| places.get(&same_id(id)).copied()));
        if !found.iter().flatten().is_sorted() {
            let cause = "its versions are in another order in the target";
            self.pass.note(Severity::Differs, cause, &self.name(None));
        }
        let mut outcome = KeyOutcome::Complete;
        let mut serves_older = false;
        for (place, version) in from.iter().enumerate().rev() {
            let id = &ids[place];
            let other = found[place].map(|place| &to[place]);
            let is_handled = version.unreadable.is_none() && {
                let handled = Box::pin(self.reconcile_version(version, id, other)).await;
                self.settle(version, handled) == KeyOutcome::Complete
            };
            if !is_handled {
                outcome = KeyOutcome::Incomplete;
            }
            if is_handled || other.is_some() {
                serves_older = place > 0 && !version.is_marker;
            }
        }
        if serves_older {
            let cause =
                "its newest version is missing, so the target serves an older one as current";
            self.pass.note(Severity::Differs, cause, &self.name(None));
        }
        outcome
    }

    async fn reconcile_version(
        &self,
        version: &ListedVersion,
        id: &str,
        other: Option<&ListedVersion>,
    ) -> MirrorResult<()> {
        if id != version.id && same_id(id) != same_id(&version.id) {
            self.pass.findings.lock().add_once(
                Severity::Left,
                "the source's version ids have another form, so the versions got new ones",
            );
        }
        let Some(other) = other else { return self.copy_missing(version, Some(id)).await };
        let mismatch = if version.is_marker && !other.is_marker {
            Some(Mismatch::Deleted)
        } else if !is_listed_alike(version, other) {
            self.name_rewritten_wrong_copy(version, other).await?;
            Some(Mismatch::Content)
        } else if version.is_marker {
            None
        } else if self.pass.mode == PassMode::Verify && !self.has_same_bytes(version, other).await?
        {
            Some(Mismatch::WrongBytes)
        } else {
            self.reconcile_details(version, other).await?
        };
        let Some(mismatch) = mismatch else { return Ok(()) };
        Box::pin(VersionSwap { pair: self, version, id: Some(id), other }.run(mismatch)).await
    }

    /// A copy onto itself gives a wrong copy a new date, and keeps its ETag. A repair would lose its new metadata.
    async fn name_rewritten_wrong_copy(
        &self,
        version: &ListedVersion,
        other: &ListedVersion,
    ) -> MirrorResult<()> {
        if self.pass.mode == PassMode::Verify
            && version.size > 0
            && version.etag == other.etag
            && !self.has_same_bytes(version, other).await?
        {
            let cause = "its bytes differ, but its metadata was replaced in the target since: upload it yourself";
            self.note(Severity::Differs, cause, version);
        }
        Ok(())
    }

    async fn reconcile_current(&self, from: &[ListedVersion], to: &[ListedVersion]) -> KeyOutcome {
        if from.len() > 1 || from.iter().any(|it| it.is_marker) {
            let cause = "the target keeps no old versions and delete markers";
            self.pass.note(Severity::Left, cause, &self.name(None));
        }
        let Some(version) = current(from).filter(|it| it.unreadable.is_none()) else {
            return KeyOutcome::Complete;
        };
        self.settle(version, Box::pin(self.reconcile_object(version, to.first())).await)
    }

    /// `other` may be a delete marker, which counts as a write with a date like any other.
    async fn reconcile_object(
        &self,
        version: &ListedVersion,
        other: Option<&ListedVersion>,
    ) -> MirrorResult<()> {
        let is_to_folder = self.job.target_kind == StoreKind::Folder;
        if is_to_folder && let MirrorTarget::Folder(folder) = &self.job.target {
            folder.path_of(&self.to)?;
            if self.to.key.ends_with('/') {
                return self.make_folder(folder, version);
            }
            if self.details(&*self.job.source, &self.from, version).await?.exceeds_file() {
                self.note(Severity::Left, "a file keeps no metadata, tags or lock", version);
            }
        }
        let Some(other) = other else { return self.copy_missing(version, None).await };
        let is_file_of_version = is_to_folder
            && version.size == other.size
            && version.date_ns / NANOS_PER_MILLI == other.date_ns / NANOS_PER_MILLI;
        let mismatch = if !other.is_marker && self.has_same_bytes(version, other).await? {
            self.reconcile_details(version, other).await?
        } else if is_file_of_version && self.pass.mode == PassMode::Verify {
            Some(Mismatch::WrongBytes)
        } else {
            Some(Mismatch::Content)
        };
        let Some(mismatch) = mismatch else { return Ok(()) };
        Box::pin(VersionSwap { pair: self, version, id: None, other }.run(mismatch)).await
    }

    fn make_folder(&self, folder: &FolderStore, version: &ListedVersion) -> MirrorResult<()> {
        let severity = if version.size > 0 { Severity::Left } else { Severity::Note };
        let cause =
            "a key that ends in a slash becomes a folder, which is no object on the way back";
        self.note(severity, cause, version);
        if self.job.options.is_dry { Ok(()) } else { folder.ensure_folder(&self.to) }
    }

    async fn has_same_bytes(
        &self,
        version: &ListedVersion,
        other: &ListedVersion,
    ) -> MirrorResult<bool> {
        Box::pin(content::is_same(self, version, other, self.pass.mode)).await
    }

    async fn copy_missing(&self, version: &ListedVersion, id: Option<&str>) -> MirrorResult<()> {
        match self.ask(Harm::None).await {
            Ok(permit) => self.copy(version, id, None, &permit).await?,
            Err(refusal) => {
                if self.pass.mode == PassMode::Verify && !version.is_marker {
                    Box::pin(content::check_source(self, version)).await?;
                }
                self.keep(&refusal, "the target lacks it", version);
            }
        }
        Ok(())
    }

    pub(crate) async fn copy(
        &self,
        version: &ListedVersion,
        id: Option<&str>,
        tags: Option<&TagSet>,
        permit: &Permit,
    ) -> MirrorResult<()> {
        self.job
            .writer
            .write_version(VersionCopy { pair: self, version, id, tags }, permit)
            .await?;
        self.note(Severity::Changed, "it was copied in the last pass", version);
        self.job.swaps.note_copy(&self.to, id);
        self.job.progress.add_copied(version.size);
        Ok(())
    }

    fn note_other_header(&self, name: &str, version: &ListedVersion) {
        self.note(Severity::Left, &format!("its header `{name}` differs in the target"), version);
    }

    /// The details from the listing, or else from the store.
    async fn details(
        &self,
        store: &dyn ObjectStore,
        at: &KeyAddress,
        version: &ListedVersion,
    ) -> MirrorResult<VersionDetails> {
        match version.details.as_deref() {
            Some(listed) => Ok(listed.clone().unexpired_at(self.job.now_ns())),
            None => self.describe(store, at, version).await,
        }
    }

    pub(crate) async fn describe(
        &self,
        store: &dyn ObjectStore,
        at: &KeyAddress,
        version: &ListedVersion,
    ) -> MirrorResult<VersionDetails> {
        let details = retry(&*self.job.clock, || store.describe(at, version)).await?;
        Ok(details.unexpired_at(self.job.now_ns()))
    }

    /// Brings the tags and the lock over. Returns a difference that only a new copy can mend.
    async fn reconcile_details(
        &self,
        version: &ListedVersion,
        other: &ListedVersion,
    ) -> MirrorResult<Option<Mismatch>> {
        let MirrorJob { source, target_store: target, .. } = self.job;
        if [source.kind(), self.job.target_kind].contains(&StoreKind::Folder) {
            return Ok(None);
        }
        let mut wanted = self.details(&**source, &self.from, version).await?;
        let mut stored = self.details(&**target, &self.to, other).await?;
        let is_rewritten = !self.job.keeps_versions() && version.date_ns > other.date_ns;
        // Listings omit some headers, and spell others otherwise than replies do.
        if is_rewritten
            || self.pass.mode == PassMode::Verify
            || !wanted.has_headers_of(&stored)
            || wanted.unlisted_difference(&stored).is_some()
        {
            if version.details.is_some() {
                wanted = self.describe(&**source, &self.from, version).await?;
            }
            if other.details.is_some() {
                stored = self.describe(&**target, &self.to, other).await?;
            }
            if self.job.target_kind.may_be_minio() {
                for name in wanted.take_dropped_by_minio(&stored) {
                    self.note_other_header(name, version);
                }
            }
            let header = wanted.unlisted_difference(&stored);
            let mendable = wanted.listed_difference(&stored).or(header.filter(|_| is_rewritten));
            if let Some(name) = mendable
                && !self.job.swaps.has_mended(&self.to, version)
            {
                return Ok(Some(Mismatch::Metadata(name.to_owned())));
            }
            // Some servers drop or respell a header, so another copy would not help.
            if let Some(name) = mendable.or(header) {
                self.note_other_header(name, version);
            }
        }
        if self.job.target_kind == StoreKind::S3 && wanted.class.is_some() && stored.class.is_none()
        {
            self.note(Severity::Note, "its copy has the target's default storage class", version);
        }
        if wanted.has_reserved_tags {
            self.note(Severity::Left, "its tags that begin with `aws:` are reserved", version);
        }
        for gap in detail_gaps(&wanted, &stored) {
            match gap {
                DetailGap::Amend(amendment, harm) => {
                    Box::pin(self.amend(version, other, &amendment, harm)).await?;
                }
                DetailGap::RetainedLonger => {
                    let cause = "the target retains it longer, and a mirror shortens no lock";
                    self.note(Severity::Differs, cause, version);
                }
                DetailGap::Unknown(cause) => self.note(Severity::Left, &cause, version),
            }
        }
        Ok(None)
    }

    async fn amend(
        &self,
        version: &ListedVersion,
        other: &ListedVersion,
        amendment: &Amendment,
        harm: Harm,
    ) -> MirrorResult<()> {
        let permit = match self.ask(harm).await {
            Ok(permit) => permit,
            Err(refusal) => {
                self.keep(&refusal, amendment.difference(), version);
                return Ok(());
            }
        };
        if !self.job.mandate().allows_losses() {
            Box::pin(self.require_unchanged(other)).await?;
        }
        match self.job.writer.amend_version(&self.to, &other.id, amendment, &permit).await {
            Ok(()) => {
                if harm == Harm::Loss {
                    let loss = match amendment {
                        Amendment::ReleaseHold => "its legal hold was released",
                        _ => "its tags were replaced",
                    };
                    self.job.progress.say(&format!("{}: {loss}", self.to.name(Some(&other.id))));
                    self.job.remark(Severity::Note, loss, &self.name(Some(version)));
                }
                let cause = "its tags or its lock were brought over in the last pass";
                self.note(Severity::Changed, cause, version);
            }
            Err(fault) if fault.kind == FaultKind::Unbuilt => {
                let cause = format!("{}, because the target keeps none", amendment.difference());
                self.note(Severity::Left, &cause, version);
            }
            Err(fault) => return Err(fault),
        }
        Ok(())
    }
}
