//! The stored progress of a link's passes. Release 0.3 ignores it, and a link that has lost it is compared again.

use serde::{Deserialize, Serialize};

use crate::walk::ListingMark;

const REASONS_MAX: usize = 10;
const TEXT_MAX_CHARS: usize = 300;

/// The passes of one link: those under way, or else the last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkRecovery {
    /// The epoch of restores in which the link was added, or last checked.
    pub(crate) verified_epoch: u64,
    /// The refill.
    pub refill: Option<RefillPass>,
    /// The check.
    pub check: Option<CheckPass>,
}

/// A pass over the bucket's versions that lack their bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RefillPass {
    pub(super) epoch: u64,
    pub(super) stage: RefillStage,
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
    pub undecided: u64,
    /// The causes of all.
    pub reasons: FailureReasons,
    /// The reason why it makes no progress now.
    pub error: Option<String>,
}

/// A stage with its position.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum RefillStage {
    Counting(Option<String>),
    Filling(Option<String>),
    #[default]
    Ended,
}

/// A comparison of both sides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CheckPass {
    pub(super) epoch: u64,
    pub(super) stage: CheckStage,
    /// Whether it fetches the later versions, and does not only count them.
    pub fetches: bool,
    /// The versions and delete markers that this site wrote after its backup, and lacked.
    pub later: u64,
    /// Those that it has stored.
    pub fetched: u64,
    /// Those that it has failed to store.
    pub unfetched: u64,
    /// Versions that only the target has, and that this site may have deleted long ago, or never had.
    pub too_old: u64,
    /// This site's versions that the target lacks.
    pub missing: u64,
    /// This site's versions that the target has deleted, and refuses.
    pub deleted: u64,
    /// This site's versions that differ there, or could not be compared.
    pub differing: u64,
    /// The causes of the last four.
    pub reasons: FailureReasons,
    /// The reason why it makes no progress now.
    pub error: Option<String>,
}

/// A stage with its position.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum CheckStage {
    /// It waits for the end of a resync, and then begins again.
    Queued,
    Target(ListingMark),
    Source(ListingMark),
    #[default]
    Ended,
}

/// The first ten causes, each with a count and an example.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureReasons(Vec<FailureReason>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FailureReason {
    cause: String,
    count: u64,
    example: String,
}

pub(super) fn shortened(text: &str) -> String {
    text.chars().take(TEXT_MAX_CHARS).collect()
}

impl FailureReasons {
    pub(super) fn note(&mut self, cause: &str, key: &str, version: &str) {
        let cause = shortened(cause);
        if let Some(known) = self.0.iter_mut().find(|known| known.cause == cause) {
            known.count += 1;
        } else if self.0.len() < REASONS_MAX {
            let example = format!("{:?} (version {})", shortened(key), shortened(version));
            self.0.push(FailureReason { cause, count: 1, example });
        }
    }

    /// One sentence for each cause.
    pub fn lines(&self) -> Vec<String> {
        let line =
            |it: &FailureReason| format!("{} ({}), such as {}", it.cause, it.count, it.example);
        self.0.iter().map(line).collect()
    }
}

impl RefillPass {
    /// Whether it has work left.
    pub fn is_running(&self) -> bool {
        self.stage != RefillStage::Ended
    }
}

impl CheckPass {
    /// Whether it has work left.
    pub fn is_running(&self) -> bool {
        self.stage != CheckStage::Ended
    }

    /// Whether the sides differed at its end.
    pub(super) fn has_findings(&self) -> bool {
        self.later > self.fetched || self.missing + self.deleted + self.differing > 0
    }

    /// Whether it is a fetch that has left versions at the target. Its repetition must fetch too: `recover` may not have seen
    /// this result yet, and would take a count without failures for a success.
    pub(super) fn has_left_versions(&self) -> bool {
        self.fetches && self.unfetched + self.too_old > 0
    }

    pub(super) fn counting(epoch: u64) -> Self {
        Self { epoch, stage: CheckStage::Target(None), ..Self::default() }
    }

    /// A pass from the start that remembers what this one has fetched.
    pub(super) fn repeated(&self, fetches: bool) -> Self {
        Self { fetches, later: self.fetched, fetched: self.fetched, ..Self::counting(self.epoch) }
    }
}

impl LinkRecovery {
    /// The state of a link that is added in `epoch`.
    pub(crate) fn verified(epoch: u64) -> Self {
        Self { verified_epoch: epoch, ..Self::default() }
    }

    /// Drops the passes that a restore has brought back. Their findings are stale, and a request to fetch must not
    /// undo a restore that an operator has chosen since.
    pub(crate) fn enter(&mut self, epoch: u64) {
        self.refill.take_if(|pass| pass.epoch != epoch);
        self.check.take_if(|pass| pass.epoch != epoch);
    }

    /// Begins the passes that a restore makes necessary.
    pub(super) fn follow_restore(&mut self, epoch: u64) {
        self.enter(epoch);
        if self.verified_epoch != epoch && self.check.is_none() {
            self.check = Some(CheckPass::counting(epoch));
            self.begin_refill(epoch);
        }
    }

    pub(super) fn begin_refill(&mut self, epoch: u64) {
        self.enter(epoch);
        if self.refill.as_ref().is_some_and(RefillPass::is_running) {
            return;
        }
        let refilled = self.refill.as_ref().map_or(0, |last| last.refilled);
        let stage = RefillStage::Counting(None);
        self.refill = Some(RefillPass { epoch, stage, refilled, ..RefillPass::default() });
    }

    pub(super) fn request_fetch(&mut self, epoch: u64) {
        self.begin_refill(epoch);
        if !self.check.as_ref().is_some_and(|pass| pass.is_running() && pass.fetches) {
            self.check = Some(CheckPass { fetches: true, ..CheckPass::counting(epoch) });
        }
    }

    /// Follows a change of the target's address, key or options. It drops the findings of a check that has ended.
    pub(crate) fn follow_replacement(&mut self, epoch: u64) {
        self.enter(epoch);
        let running = self.check.take().filter(CheckPass::is_running);
        self.check = running.map(|pass| pass.repeated(pass.fetches));
        if self.refill.as_ref().is_some_and(|last| last.unavailable > 0) {
            self.begin_refill(epoch);
        }
    }

    /// Has the last check repeated, if it has found differences.
    pub(crate) fn queue_check(&mut self) {
        if let Some(last) = self.check.as_mut().filter(|it| !it.is_running() && it.has_findings()) {
            last.stage = CheckStage::Queued;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_drops_a_request_to_fetch_and_only_counts() {
        let mut recovery = LinkRecovery::verified(1);
        recovery.follow_restore(1);
        assert_eq!(recovery, LinkRecovery::verified(1));
        recovery.request_fetch(1);
        recovery.follow_restore(2);
        assert_eq!(recovery.check, Some(CheckPass::counting(2)));
        assert!(recovery.refill.is_some_and(|pass| pass.epoch == 2 && pass.is_running()));
    }

    #[test]
    fn a_repeated_request_keeps_the_progress() {
        let mut recovery = LinkRecovery::default();
        recovery.follow_restore(1);
        recovery.request_fetch(1);
        let check = recovery.check.as_mut().unwrap();
        assert!(check.fetches);
        check.fetched = 7;
        let before = recovery.clone();
        recovery.request_fetch(1);
        assert_eq!(recovery, before);
    }

    #[test]
    fn the_reasons_are_bounded() {
        let mut reasons = FailureReasons::default();
        for number in 0..100 {
            reasons.note(&format!("cause {}", number % 20), "key", "null");
        }
        assert_eq!(reasons.lines().len(), REASONS_MAX);
        assert_eq!(reasons.lines()[0], "cause 0 (5), such as \"key\" (version null)");
    }
}
