//! Reports the directories that lack a current copy of this machine's files.

use host::home::MachineFiles;

use super::{Findings, HealthCheck};

#[async_trait::async_trait]
impl HealthCheck for MachineFiles {
    async fn findings(&self) -> Option<Findings> {
        let problems = self.failures().into_iter().map(|(dir, error)| {
            format!(
                "this machine cannot copy its identity and secrets to {}: {error}. Check the space and the \
                 permissions there; the server retries",
                dir.display()
            )
        });
        Some(Findings { problems: problems.collect(), ..Findings::default() })
    }
}
