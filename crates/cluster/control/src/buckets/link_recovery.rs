//! The way back of a link: the refill of lost versions, and the check after a restore.

use replication::{CheckPass, RefillPass, ReplicationError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::links::LinkInfo;
use crate::handles::Control;
use crate::health::Findings;
use crate::operation::{Operation, Progress};

/// Starts to fetch from a target the lost bytes of versions, and the versions that were written after a restored backup.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct FetchLink {
    /// The bucket on this site.
    pub bucket: String,
    /// The target; needed if the bucket has several.
    pub name: Option<String>,
}

/// The running or last pass that fetches lost bytes from a target.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LinkRefill {
    /// Whether it has work left.
    pub is_running: bool,
    /// The unreadable versions that it has counted.
    pub lost: u64,
    /// The versions that all passes since the last restore have refilled.
    pub refilled: u64,
    /// The counted versions that it has yet to try.
    pub remaining: u64,
    /// Those that wait for drives which may return.
    pub offline: u64,
    /// Those that the target could not supply.
    pub unavailable: u64,
    /// Those of them that it may have all the same, because the attempt has failed.
    #[serde(default)]
    pub undecided: u64,
    /// The first ten causes of all, each with a count and an example.
    pub reasons: Vec<String>,
    /// The reason why it makes no progress now.
    pub error: Option<String>,
}

/// The running or last comparison of both sides after a restore or a request to fetch.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LinkCheckResult {
    /// Whether it has work left.
    pub is_running: bool,
    /// Whether it fetches the later versions, and does not only count them.
    pub fetches: bool,
    /// The versions and delete markers that this site wrote after its backup, and lacked.
    pub later: u64,
    /// Those that it has stored.
    pub fetched: u64,
    /// Those that it has failed to store.
    pub unfetched: u64,
    /// Versions that only the target has, and that this site may have deleted, or never had.
    pub too_old: u64,
    /// This site's versions that the target lacks.
    pub missing: u64,
    /// This site's versions that the target has deleted, and refuses.
    pub deleted: u64,
    /// Versions that differ, or could not be compared.
    pub differing: u64,
    /// The first ten causes, each with a count and an example.
    pub reasons: Vec<String>,
    /// The reason why it makes no progress now.
    pub error: Option<String>,
}

impl Operation for FetchLink {
    const NAME: &'static str = "fetch_replicas";
    const PATH_FIELD: &'static str = "bucket";
    type Reply = LinkInfo;
    type Error = ReplicationError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let replication = control.replication();
        let link = replication.link(&self.bucket, self.name.as_deref()).await?;
        replication.fetch(&link).await?;
        Ok(LinkInfo::new(&replication.link(&self.bucket, Some(&link.target.name)).await?))
    }
}

impl LinkRefill {
    pub(super) fn new(pass: &RefillPass) -> Self {
        Self {
            is_running: pass.is_running(),
            lost: pass.lost,
            refilled: pass.refilled,
            remaining: pass.remaining,
            offline: pass.offline,
            unavailable: pass.unavailable,
            undecided: pass.undecided,
            reasons: pass.reasons.lines(),
            error: pass.error.clone(),
        }
    }
}

impl LinkCheckResult {
    pub(crate) fn new(pass: &CheckPass) -> Self {
        Self {
            is_running: pass.is_running(),
            fetches: pass.fetches,
            later: pass.later,
            fetched: pass.fetched,
            unfetched: pass.unfetched,
            too_old: pass.too_old,
            missing: pass.missing,
            deleted: pass.deleted,
            differing: pass.differing,
            reasons: pass.reasons.lines(),
            error: pass.error.clone(),
        }
    }
}

impl LinkInfo {
    /// Whether a refill or a fetch is under way, or the check after a restore.
    pub fn is_recovering(&self) -> bool {
        let is_fetching = self.check.as_ref().is_some_and(|it| it.is_running && it.fetches);
        let is_refilling = self.refill.as_ref().is_some_and(|it| it.is_running);
        self.state != "unused" && (self.is_unverified || is_fetching || is_refilling)
    }

    /// The reason why a running pass makes no progress. It retries without end.
    pub fn recovery_error(&self) -> Option<&str> {
        let of_check = self.check.as_ref().and_then(|it| it.error.as_deref());
        of_check.or(self.refill.as_ref().and_then(|it| it.error.as_deref()))
    }

    /// Describes what has come back, and then what is left to do.
    pub fn recovery_summary(&self) -> Vec<String> {
        let Self { bucket, url, .. } = self;
        let refilled = self.refill.as_ref().map_or(0, |it| it.refilled);
        let fetched = self.check.as_ref().map_or(0, |it| it.fetched);
        let mut lines = Vec::new();
        if refilled + fetched > 0 {
            lines.push(format!(
                "{bucket} has got versions back from {url}: {refilled} refilled, {fetched} fetched"
            ));
        }
        lines.extend(self.recovery_notes.iter().cloned());
        lines
    }

    /// The sentences of [`Self::recovery_notes`].
    pub(super) fn describe_recovery(&self) -> Vec<String> {
        let Self { bucket, url, .. } = self;
        let mut notes = Vec::new();
        if self.state == "unused" {
            return notes;
        }
        if self.is_unverified {
            notes.push(format!(
                "the replication of {bucket} to {url} is unverified after a restore, until both sides are compared"
            ));
        }
        if let Some(cause) = self.recovery_error() {
            notes.push(format!(
                "the recovery of {bucket} from {url} pauses, and retries by itself: {cause}"
            ));
        }
        notes.extend(self.refill.iter().flat_map(|refill| self.refill_notes(refill)));
        notes.extend(self.check.iter().flat_map(|check| self.check_notes(check)));
        notes
    }

    fn refill_notes(&self, refill: &LinkRefill) -> Vec<String> {
        let Self { bucket, url, .. } = self;
        let LinkRefill { remaining, offline, unavailable, .. } = *refill;
        let mut notes = Vec::new();
        if remaining > 0 {
            notes.push(format!(
                "lost versions of {bucket} are being refilled from {url} ({remaining} to go)"
            ));
        }
        if offline > 0 {
            notes.push(format!(
                "unreadable versions of {bucket} wait for their drives ({offline}); they are refilled from {url} once the \
                 drives count as lost"
            ));
        }
        if unavailable > 0 {
            let reasons = refill.reasons.join("; ");
            notes.push(format!(
                "lost versions of {bucket} cannot be refilled from {url} ({unavailable}): {reasons}"
            ));
        }
        notes
    }

    fn check_notes(&self, check: &LinkCheckResult) -> Vec<String> {
        let Self { bucket, url, .. } = self;
        let LinkCheckResult { too_old, missing, deleted, differing, .. } = *check;
        let left = check.later.saturating_sub(check.fetched);
        let mut notes = Vec::new();
        if left > 0 {
            notes.push(format!(
                "{url} holds versions of {bucket} that were written after the restored backup ({left}): \
                 `undercroft replicate fetch {bucket}` brings them back"
            ));
        }
        if too_old > 0 && check.fetches {
            notes.push(format!(
                "versions that only {url} has were not fetched, because this site may have deleted them, or never had \
                 them ({too_old}): `undercroft mirror` copies them"
            ));
        }
        if deleted > 0 {
            notes.push(format!(
                "{url} has deleted versions of {bucket} that the restore has brought back ({deleted}), so they have no \
                 second copy: delete them here too, or send them with `undercroft replicate resync {bucket} --revive`"
            ));
        }
        if missing + differing > 0 {
            notes.push(format!(
                "versions of {bucket} are missing ({missing}) or differ ({differing}) at {url}: \
                 `undercroft replicate verify {bucket}` lists them, and `undercroft replicate resync {bucket}` sends them"
            ));
        }
        if !check.reasons.is_empty() {
            notes.push(format!(
                "the comparison of {bucket} with {url} has found: {}",
                check.reasons.join("; ")
            ));
        }
        notes
    }

    /// An unverified link proves no second copy, so it degrades health. The other findings need an operator's choice.
    pub(super) fn add_recovery_findings(&self, found: &mut Findings) {
        let mut notes = self.recovery_notes.iter().cloned();
        if self.is_unverified {
            found.problems.extend(notes.next());
        }
        found.notes.extend(notes);
    }
}
