//! `--watch`: repeats passes, and says when the target is up to date.

use std::sync::Arc;
use std::time::Duration;

use crate::fault::MirrorFault;
use crate::pass::PassMode;
use crate::report::{Findings, Severity};
use crate::run::{MirrorJob, OVERLAP};

const ADVICE: &str = "Stop the source's writers, then end this with Ctrl-C.";

/// Returns only a fault that no repetition can mend.
pub(crate) async fn follow(job: &Arc<MirrorJob>, pause: Duration) -> MirrorFault {
    let mut last = None;
    loop {
        let before = job.progress.changes();
        let line = match Box::pin(job.pass(PassMode::Listings)).await {
            Ok(outcome) => status(job, &outcome.findings, job.progress.changes() - before),
            Err(fault) if fault.code == OVERLAP => return fault,
            Err(fault) => Some(format!("A pass has failed, and is repeated: {fault}")),
        };
        if line != last {
            line.iter().for_each(|line| job.progress.say(line));
            last = line;
        }
        // Over weeks, ordinary deletes would use up any limit.
        job.budget.lock().left = job.options.max_removals;
        job.clock.sleep(pause).await;
    }
}

/// The line after a pass that has copied or removed `changes` versions. "Up to date" is the operator's cue to stop the
/// applications, so it needs a pass that found no difference.
pub(crate) fn status(job: &MirrorJob, findings: &Findings, changes: u64) -> Option<String> {
    let first = |kind| findings.first(kind).or_else(|| job.remarks.lock().first(kind));
    if let Some(failure) = first(Severity::Failed) {
        Some(format!("A pass has failed, and is repeated: {failure}"))
    } else if let Some(difference) = first(Severity::Differs) {
        Some(format!("The sides differ: {difference}"))
    } else if let Some(change) = first(Severity::Changed) {
        (changes == 0).then(|| format!("The target is still behind: {change}"))
    } else if let Some(left) = first(Severity::Left) {
        Some(format!(
            "The target is up to date, except for what cannot be carried over: {left}. {ADVICE}"
        ))
    } else {
        Some(format!("The target is up to date. {ADVICE}"))
    }
}
