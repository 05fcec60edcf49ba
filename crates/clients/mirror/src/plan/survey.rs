//! Judges the removals of a whole pass, before the first of them is made. Either all may go, or none.

use super::{Permit, Refusal};

/// The operator confirms the removal of more than one in this many of a bucket's versions.
const LARGE_SHARE: u64 = 4;
/// Fewer removals are never a large share.
const LARGE_COUNT_MIN: u64 = 5;

/// The counts of one bucket in one pass.
#[derive(Clone, Debug, Default)]
pub(crate) struct BucketSurvey {
    pub(crate) name: String,
    /// Empty folders do not count, because set-up scripts create them.
    pub(crate) source_keys: u64,
    pub(crate) target_versions: u64,
    /// The versions that only the target has.
    pub(crate) extras: u64,
    /// The target's own versions, sets of tags and legal holds that the source's would replace.
    pub(crate) overwrites: u64,
}

/// The facts of a pass that has ended, and the operator's limits.
#[derive(Default)]
pub(crate) struct PassSurvey {
    pub(crate) buckets: Vec<BucketSurvey>,
    /// The first sign that the source is incomplete or unhealthy.
    pub(crate) doubt: Option<String>,
    /// Set if the source was unhealthy earlier in this run, so that it may have lost what it now lacks.
    pub(crate) had_outage: bool,
    pub(crate) allows_empty_source: bool,
    /// The rest of `--max-delete`.
    pub(crate) removals_left: Option<u64>,
}

/// Proof that a survey has allowed losses.
#[derive(Debug)]
pub(crate) struct Clearance {
    overwrites: u64,
}

/// The versions that the target may still lose.
pub(crate) struct LossBudget {
    /// The rest of `--max-delete`.
    pub(crate) left: Option<u64>,
    /// The overwrites that the last survey has cleared.
    overwrites: u64,
}

#[derive(Debug)]
pub(crate) enum SurveyVerdict {
    Cleared(Clearance),
    /// An operator at a terminal must first agree to this question.
    LargeShare(String, Clearance),
    Withheld(String),
}

impl LossBudget {
    pub(crate) fn new(left: Option<u64>) -> Self {
        Self { left, overwrites: 0 }
    }

    pub(crate) fn accept(&mut self, clearance: &Clearance) {
        self.overwrites = clearance.overwrites;
    }

    pub(crate) fn has_overwrites(&self) -> bool {
        self.overwrites > 0
    }

    pub(crate) fn spend(&mut self) {
        self.left = self.left.map(|left| left.saturating_sub(1));
    }

    /// An overwrite that no survey has counted waits for the next one.
    pub(crate) fn spend_on_overwrite(&mut self, permit: Permit) -> Result<Permit, Refusal> {
        self.overwrites = self.overwrites.checked_sub(1).ok_or(Refusal::Postponed)?;
        self.spend();
        Ok(permit)
    }
}

impl BucketSurvey {
    pub(crate) fn losses(&self) -> u64 {
        self.extras + self.overwrites
    }

    fn loses_large_share(&self) -> bool {
        self.losses() >= LARGE_COUNT_MIN && self.losses() > self.target_versions / LARGE_SHARE
    }
}

impl PassSurvey {
    /// One suspect bucket holds back all: swapped arguments and lost drives concern the others too.
    pub(crate) fn judge(&self) -> SurveyVerdict {
        if let Some(doubt) = &self.doubt {
            return SurveyVerdict::Withheld(doubt.clone());
        }
        if !self.allows_empty_source
            && let Some(empty) = self.buckets.iter().find(|it| it.source_keys == 0 && it.extras > 0)
        {
            return SurveyVerdict::Withheld(format!(
                "{} is empty in the source. Check the order of the arguments, the prefix and the \
                 mounts; --allow-empty-source accepts it",
                empty.name
            ));
        }
        let losses: u64 = self.buckets.iter().map(BucketSurvey::losses).sum();
        if self.had_outage && losses > 0 {
            let reason = "the source was unhealthy during this run, and may have lost objects. \
                          Make sure that it has not, before you start a new run with --delete";
            return SurveyVerdict::Withheld(reason.to_owned());
        }
        if let Some(left) = self.removals_left.filter(|left| losses > *left) {
            return SurveyVerdict::Withheld(format!(
                "{losses} versions would be removed or overwritten, and --max-delete allows {left}"
            ));
        }
        let clearance = Clearance { overwrites: self.buckets.iter().map(|it| it.overwrites).sum() };
        let large = self.buckets.iter().filter(|it| it.loses_large_share());
        let Some(largest) = large.max_by_key(|it| it.losses()) else {
            return SurveyVerdict::Cleared(clearance);
        };
        let question = format!(
            "Permanently remove or overwrite {losses} versions in the target, including {} of the {} in {}?",
            largest.losses(),
            largest.target_versions,
            largest.name
        );
        SurveyVerdict::LargeShare(question, clearance)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(extras: u64, target_versions: u64) -> SurveyVerdict {
        let bucket = BucketSurvey {
            name: "app".into(),
            source_keys: 1,
            target_versions,
            extras,
            overwrites: 0,
        };
        let untouched = BucketSurvey { target_versions: 1 << 30, extras: 0, ..bucket.clone() };
        PassSurvey { buckets: vec![untouched, bucket], ..PassSurvey::default() }.judge()
    }

    #[test]
    fn a_large_share_of_any_bucket_needs_consent() {
        assert!(matches!(verdict(4, 5), SurveyVerdict::Cleared(_)));
        assert!(matches!(verdict(25, 100), SurveyVerdict::Cleared(_)));
        let SurveyVerdict::LargeShare(question, _) = verdict(26, 100) else {
            panic!("26 of 100 go without a question")
        };
        assert!(question.contains("26 of the 100 in app"), "{question}");
    }
}
