//! Reports a single metadata store that the next start would not find.

use host::cluster::{SingleStore, on_thread};
use host::metadata::Whereabouts;

use super::{Findings, HealthCheck};

/// The check of a server that started on a single store.
pub struct SingleStoreCheck {
    /// That store.
    pub store: SingleStore,
    /// The records may have left it since.
    pub whereabouts: Whereabouts,
}

#[async_trait::async_trait]
impl HealthCheck for SingleStoreCheck {
    async fn findings(&self) -> Option<Findings> {
        let store = self.store.clone();
        let is_gone = self.whereabouts.now().is_single()
            && on_thread("store-look", move || store.is_gone()).await.ok()?;
        let problem = format!(
            "{} is gone, with the only copy of the metadata, so the next start will fail. Run `undercroft meta backup FILE` \
             while the server still runs, and mount that disk again",
            self.store.dir().display()
        );
        Some(Findings {
            problems: Vec::from_iter(is_gone.then_some(problem)),
            ..Findings::default()
        })
    }
}
