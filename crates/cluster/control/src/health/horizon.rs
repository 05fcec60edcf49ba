//! Reports how long open reads have held back the collection of all deleted data.

use std::time::Duration;

use objects::Engine;

use super::{Findings, HealthCheck};

/// Reads are pinned within seconds, so a horizon of this age is stuck.
const NOTE_AFTER: Duration = Duration::from_secs(60);

/// Adds the age of the horizon as a gauge, and as a note once it is old.
pub struct HorizonCheck(pub Engine);

#[async_trait::async_trait]
impl HealthCheck for HorizonCheck {
    async fn findings(&self) -> Option<Findings> {
        let age = self.0.metrics_snapshot().horizon_age;
        let note = (age >= NOTE_AFTER).then(|| {
            format!(
                "the space of data that was deleted in the last {} s is not freed yet: collection waits for a machine \
                 that is down, for thousands of slow downloads, or for any slow download until `undercroft upgrade \
                 finalize`",
                age.as_secs()
            )
        });
        Some(Findings {
            notes: note.into_iter().collect(),
            gauges: vec![("undercroft_collection_horizon_age_seconds", age.as_secs())],
            ..Findings::default()
        })
    }
}
