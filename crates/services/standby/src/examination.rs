//! A standby's own examination of its copy. It outranks the primary's report, which may be older than a loss.

use std::time::Duration;

use copy_verdict::{CopyDoubt, CopyVerdict};

use crate::part::{CopyExamination, Shortfall};
use crate::report::bounded;
use crate::site::LocalSite;

/// The pause before another look at a site that is counting its shards.
const COUNTING_PAUSE: Duration = Duration::from_millis(250);

/// The end of the wait for an examination.
pub(crate) enum ExaminationEnd {
    /// `None` if no part has anything to examine.
    InTime(Option<CopyExamination>),
    Overdue,
}

impl CopyExamination {
    fn without_result(doubt: CopyDoubt, cause: &str) -> Self {
        let missing = Shortfall {
            what: "the check for lost bytes".to_owned(),
            place: "this site".to_owned(),
            count: None,
            cause: format!("its result is unknown: {cause}"),
        };
        Self { verdict: CopyVerdict::unknown(doubt), missing: vec![missing] }
    }

    /// The result of an examination that has not ended in time.
    pub(crate) fn overdue() -> Self {
        Self::without_result(CopyDoubt::NotExamined, "it takes long")
    }
}

impl LocalSite {
    /// Examines all parts, and waits for a census that is under way.
    pub(crate) async fn examine_copy(&self, limit: Duration) -> ExaminationEnd {
        let mut last = ExaminationEnd::Overdue;
        let examine = async {
            loop {
                let found = self.examine_parts().await;
                let doubt = found.as_ref().and_then(|it| it.verdict.doubt());
                last = ExaminationEnd::InTime(found);
                if doubt != Some(CopyDoubt::Uncounted) {
                    return;
                }
                self.sleep(COUNTING_PAUSE).await;
            }
        };
        runtime::timeout(&*self.config.runtime.clock, limit, examine).await;
        last
    }

    async fn examine_parts(&self) -> Option<CopyExamination> {
        let mut all: Option<CopyExamination> = None;
        for part in &self.config.parts {
            let failed = |error: crate::PartError| {
                Some(CopyExamination::without_result(CopyDoubt::NoAnswer, &error.message))
            };
            let Some(mut found) = part.examine().await.unwrap_or_else(failed) else { continue };
            if let Some(earlier) = all {
                found.verdict = earlier.verdict.and(found.verdict);
                found.missing.extend(earlier.missing);
            }
            all = Some(CopyExamination { missing: bounded(found.missing), ..found });
        }
        all
    }
}
