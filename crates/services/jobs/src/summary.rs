//! The *summary* of a kind with subjects: the job that has only the kind's name.
//!
//! Release 0.3 ran all work of a kind in that job, so programs wait for it, cancel it and start it. It has no steps. Its
//! record runs while the kind has work, and a reader takes the progress and the error from the jobs of the subjects.

use crate::{Job, JobState};

/// Completes a summary from `all`, which has the newest job first. Returns any other job unchanged.
pub(crate) fn summarize(mut job: Job, all: &[Job]) -> Job {
    if !job.subject.is_empty() {
        return job;
    }
    let parts: Vec<&Job> = all.iter().filter(|part| is_part_of(part, &job)).collect();
    // The oldest job gives the unit, because a clean-up with another unit may follow it.
    if let Some(oldest) = parts.iter().rfind(|part| !part.progress.unit.is_empty()) {
        let alike = parts.iter().filter(|part| part.progress.unit == oldest.progress.unit);
        job.progress.done = alike.map(|part| part.progress.done).sum();
        job.progress.unit.clone_from(&oldest.progress.unit);
    }
    let running = parts.iter().filter(|part| part.state == JobState::Running);
    if let Some(worst) = running.max_by_key(|part| part.failures) {
        job.failures = worst.failures;
        job.error.clone_from(&worst.error);
    }
    job
}

fn is_part_of(part: &Job, summary: &Job) -> bool {
    let is_earlier = part.ended_at_ms.is_some_and(|ended| ended < summary.began_at_ms);
    part.kind == summary.kind && !part.subject.is_empty() && !is_earlier
}
