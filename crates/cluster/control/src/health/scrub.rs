//! Reports when each drive of the cluster was last scrubbed, from the positions that its machine saves.

use objects::Engine;

use super::{Findings, HealthCheck};

const NAMED_MAX: usize = 6;

/// Adds the time of the last scrub to each drive, and a note on those that are overdue.
pub struct ScrubCheck(pub Engine);

#[async_trait::async_trait]
impl HealthCheck for ScrubCheck {
    async fn findings(&self) -> Option<Findings> {
        let scrubs = self.0.drive_scrubs().await.ok()?;
        let overdue = scrubs.iter().filter(|scrub| scrub.is_overdue);
        let overdue: Vec<String> = overdue.map(|scrub| scrub.drive.to_string()).collect();
        let more = if overdue.len() > NAMED_MAX { " and others" } else { "" };
        let drives = if overdue.len() == 1 { "drive" } else { "drives" };
        let note = overdue.chunks(NAMED_MAX).next().map(|named| {
            format!(
                "the scrub of {drives} {}{more} is overdue, so damage may go unnoticed: check the worker `scrub` on \
                 each such machine, or raise --scrub-pass",
                named.join(", ")
            )
        });
        Some(Findings {
            notes: note.into_iter().collect(),
            gauges: vec![("undercroft_scrub_overdue_drives", overdue.len() as u64)],
            scrubbed_at: scrubs.iter().filter_map(|it| Some((it.drive, it.ended_at?.0))).collect(),
            ..Findings::default()
        })
    }
}
