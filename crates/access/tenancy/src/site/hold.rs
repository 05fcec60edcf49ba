//! Holds back the writes of one process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{NotPrimary, SiteRole};

/// On while a primary's process has started and has not asked the other site yet, which may have been promoted
/// meanwhile. The gate then answers each write as unavailable. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct WriteHold(Arc<AtomicBool>);

impl WriteHold {
    /// Holds writes back.
    pub fn begin(&self) {
        self.0.store(true, Ordering::SeqCst);
    }

    /// Lets writes pass.
    pub fn end(&self) {
        self.0.store(false, Ordering::SeqCst);
    }

    /// Whether writes are held back.
    pub fn is_on(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }

    /// The answer to a write while they are held back.
    pub fn refusal(&self) -> Option<NotPrimary> {
        self.is_on().then(|| NotPrimary { role: SiteRole::Primary, other_url: String::new() })
    }
}
